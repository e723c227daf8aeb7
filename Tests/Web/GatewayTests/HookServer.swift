import Foundation
import Locks
import TestKit

/// A backend on loopback that records its requests and computes each response from the request's text.
final class HookServer: Sendable {
    let port: Int
    private let listener: RawSocket
    private let requests = RankedLock(.registry, [String]())

    /// - Parameter answer: the whole response. It is called on a thread of the server.
    init(_ answer: @escaping @Sendable (_ request: String) -> String) throws {
        let listener = try RawSocket(listeningOn: 0)
        self.listener = listener
        port = listener.localPort
        Thread.detachNewThread { [weak self] in
            while let client = listener.accept() {
                while let request = HookServer.read(client) {
                    self?.requests.withLock { $0.append(request) }
                    let response = answer(request)
                    guard !response.isEmpty, client.send(response), !response.contains("Connection: close") else {
                        break
                    }
                }
            }
        }
    }

    deinit { listener.shutDown() }

    var received: [String] { requests.withLock { $0 } }

    /// Returns one request with its body, or nil at the end of the connection.
    private static func read(_ client: RawSocket) -> String? {
        var bytes: [UInt8] = []
        while true {
            let text = String(decoding: bytes, as: UTF8.self)
            if let end = text.range(of: "\r\n\r\n") {
                let length = text.lowercased().split(separator: "\r\n").first { $0.hasPrefix("content-length: ") }
                let wanted = length.flatMap { Int($0.dropFirst(16)) } ?? 0
                if text[end.upperBound...].utf8.count >= wanted { return text }
            }
            guard let part = client.receive(), !part.isEmpty else { return nil }
            bytes += part
        }
    }

    static func response(_ body: String, status: String = "200 OK", headers: String = "") -> String {
        "HTTP/1.1 \(status)\r\n\(headers)Content-Length: \(body.utf8.count)\r\nConnection: close\r\n\r\n\(body)"
    }
}
