import Glibc

/// A blocking client of `bench counts`. It finds the ends of replies by a piece of text that each has once.
final class CountClient {
    static let timeoutMilliseconds: Int = 120_000

    private let socket: BlockingSocket
    /// The frames of a WebSocket's heartbeat. On a busy machine, a row lasts longer than the node waits for a pong.
    private var heartbeat: (ping: [UInt8], pong: [UInt8])?

    init(port: UInt16, tls: TLSClient? = nil) throws {
        socket = try BlockingSocket(port: port, timeoutMilliseconds: Self.timeoutMilliseconds)
        if let tls { try socket.startTLS(as: tls) }
    }

    /// Opens a WebSocket.
    ///
    /// - Parameter encoding: nil unless the protocol is Centrifugo's.
    convenience init(port: UInt16, upgrading path: String, encoding: Encoding? = nil, fields: String = "") throws {
        try self.init(port: port)
        let upgrade = "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
        let key = "Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\n"
        try send(Self.get(path, fields: upgrade + key + (encoding?.headers ?? "") + fields))
        try expect("\r\n\r\n")
        var pong: [UInt8] = []
        if let encoding {
            encoding.appendPong(to: &pong)
            heartbeat = (encoding.isProtobuf ? [0x82, 1, 0] : [0x81, 2] + "{}".utf8, pong)
        } else {
            ClientFrame.append("", opcode: 10, to: &pong)
            heartbeat = ([0x89, 0], pong)
        }
    }

    func send(_ bytes: [UInt8]) throws {
        guard socket.send(bytes) else { throw BenchError("the node has closed a connection") }
    }

    /// Reads up to the last of `count` marks, and returns what it has read. Throws if the node reports an error
    /// instead.
    @discardableResult
    func expect(_ mark: StaticString, count: Int = 1) throws -> [UInt8] {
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
            if let heartbeat, socket.input[start...].contains(heartbeat.ping) { try send(heartbeat.pong) }
        }
        defer { socket.input.removeFirst(position) }
        return Array(socket.input[..<position])
    }

    /// Reads up to `end`, and returns the text between it and `start`.
    func text(after start: StaticString, before end: StaticString) throws -> String {
        try expect(start)
        return String(decoding: try expect(end).dropLast(end.utf8CodeUnitCount), as: UTF8.self)
    }

    private static func isError(_ bytes: ArraySlice<UInt8>) -> Bool {
        bytes.starts(with: "-ERR".utf8) || bytes.starts(with: "HTTP/1.1 4".utf8)
            || bytes.withUnsafeBytes { Scan.contains("error\"", in: $0) }
    }

    // MARK: Requests

    static func command(_ words: [String]) -> [UInt8] { RedisBatch(words).bytes }

    static func frame(_ text: String) -> [UInt8] {
        var bytes: [UInt8] = []
        ClientFrame.append(text, to: &bytes)
        return bytes
    }

    /// - Parameter fields: more header fields, each with the end of its line.
    static func get(_ path: String, fields: String) -> [UInt8] {
        Array("GET \(path) HTTP/1.1\r\nHost: x\r\n\(fields)\r\n".utf8)
    }

    static func post(_ path: String, _ body: String, fields: String = "") -> [UInt8] {
        let content = "Content-Type: application/json\r\nContent-Length: \(body.utf8.count)\r\n"
        return Array("POST \(path) HTTP/1.1\r\nHost: x\r\n\(fields)\(content)\r\n\(body)".utf8)
    }
}
