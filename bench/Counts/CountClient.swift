import Glibc

/// A blocking client of `bench counts`. It finds the ends of replies by a piece of text that each has once.
final class CountClient {
    private let socket: BlockingSocket

    init(port: UInt16) throws { socket = try BlockingSocket(port: port, timeoutMilliseconds: 120_000) }

    /// Opens a WebSocket.
    convenience init(port: UInt16, upgrading path: String, fields: String = "") throws {
        try self.init(port: port)
        let upgrade = "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
        let key = "Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\n"
        try send(Array("GET \(path) HTTP/1.1\r\nHost: x\r\n\(upgrade)\(key)\(fields)\r\n".utf8))
        try expect("\r\n\r\n")
    }

    func send(_ bytes: [UInt8]) throws {
        guard socket.send(bytes) else { throw BenchError("the node has closed a connection") }
    }

    /// Reads up to the last of `count` marks. Throws if the node reports an error instead.
    func expect(_ mark: StaticString, count: Int = 1) throws {
        var (left, position) = (count, 0)
        while left > 0 {
            if let found = socket.input.withUnsafeBytes({ Scan.position(of: mark, in: $0, from: position) }) {
                (left, position) = (left - 1, found + mark.utf8CodeUnitCount)
                continue
            }
            let start = socket.input.count
            guard socket.receive() > 0, !Self.isError(socket.input[start...]) else {
                throw BenchError(
                    "expected \(mark), but got: \(String(decoding: socket.input.suffix(300), as: UTF8.self))"
                )
            }
        }
        socket.input.removeFirst(position)
    }

    private static func isError(_ bytes: ArraySlice<UInt8>) -> Bool {
        bytes.starts(with: "-ERR".utf8) || bytes.starts(with: "HTTP/1.1 4".utf8)
            || bytes.withUnsafeBytes { Scan.contains("\"error\"", in: $0) }
    }

    // MARK: Requests

    static func command(_ words: [String]) -> [UInt8] { RedisBatch(words).bytes }

    static func frame(_ text: String) -> [UInt8] {
        var bytes: [UInt8] = []
        ClientFrame.append(text, to: &bytes)
        return bytes
    }

    /// - Parameter fields: more header fields, each with the end of its line.
    static func post(_ path: String, _ body: String, fields: String = "") -> [UInt8] {
        let content = "Content-Type: application/json\r\nContent-Length: \(body.utf8.count)\r\n"
        return Array("POST \(path) HTTP/1.1\r\nHost: x\r\n\(fields)\(content)\r\n\(body)".utf8)
    }
}
