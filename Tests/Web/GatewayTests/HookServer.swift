import Foundation
import Glibc
import Locks
import Testing

/// A backend on loopback that records its requests and computes each response from the request's text.
final class HookServer: Sendable {
    let port: Int
    private let listener: Int32
    private let requests = RankedLock(.registry, [String]())

    /// - Parameter answer: the whole response. It is called on a thread of the server.
    init(_ answer: @escaping @Sendable (_ request: String) -> String) throws {
        let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        self.listener = listener
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isListening = withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(listener, $0, length) == 0 && listen(listener, 128) == 0 && getsockname(listener, $0, &length) == 0
            }
        }
        try #require(isListening)
        port = Int(in_port_t(bigEndian: address.sin_port))
        Thread.detachNewThread { [weak self] in
            while case let client = accept(listener, nil, nil), client >= 0 {
                while let request = HookServer.read(client) {
                    self?.requests.withLock { $0.append(request) }
                    let response = answer(request)
                    guard send(client, response, response.utf8.count, Int32(MSG_NOSIGNAL)) > 0 else { break }
                    if response.contains("Connection: close") { break }
                }
                close(client)
            }
        }
    }

    deinit { shutdown(listener, Int32(SHUT_RDWR)) }

    var received: [String] { requests.withLock { $0 } }

    /// Returns one request with its body, or nil at the end of the connection.
    private static func read(_ client: Int32) -> String? {
        var bytes: [UInt8] = []
        while true {
            let text = String(decoding: bytes, as: UTF8.self)
            if let end = text.range(of: "\r\n\r\n") {
                let length = text.lowercased().split(separator: "\r\n").first { $0.hasPrefix("content-length: ") }
                let wanted = length.flatMap { Int($0.dropFirst(16)) } ?? 0
                if text[end.upperBound...].utf8.count >= wanted { return text }
            }
            var part = [UInt8](repeating: 0, count: 4096)
            let count = recv(client, &part, part.count, 0)
            guard count > 0 else { return nil }
            bytes += part[..<count]
        }
    }

    static func response(_ body: String, status: String = "200 OK", headers: String = "") -> String {
        "HTTP/1.1 \(status)\r\n\(headers)Content-Length: \(body.utf8.count)\r\nConnection: close\r\n\r\n\(body)"
    }
}
