import Foundation
import TestKit

extension RawSocket {
    /// Answers HTTP requests by their targets and bodies, until the listener is shut down.
    package static func serveHTTP(_ answer: @escaping @Sendable (String, [UInt8]) -> (Int, [UInt8])) throws -> RawSocket
    {
        let listener = try RawSocket(listeningOn: 0)
        Thread.detachNewThread {
            while let client = listener.accept() {
                var head: [UInt8] = []
                while head.suffix(4) != [13, 10, 13, 10], let byte = client.receive(1)?.first { head.append(byte) }
                let words = String(decoding: head, as: UTF8.self).split(whereSeparator: \.isWhitespace)
                let length = words.firstIndex(of: "Content-Length:").flatMap { Int(words[$0 + 1]) } ?? 0
                let (status, body) = answer(words.count > 1 ? String(words[1]) : "", client.receiveExactly(length))
                client.send(Array("HTTP/1.1 \(status) OK\r\nContent-Length: \(body.count)\r\n\r\n".utf8) + body)
            }
        }
        return listener
    }
}
