import Glibc
import RESP

/// Commands in RESP, with the number of lines that their replies have together.
struct RedisBatch {
    private(set) var bytes: [UInt8] = []
    private(set) var replyLines = 0

    init() {}

    init(_ words: [String], replyLines: Int = 1) { append(words, replyLines: replyLines) }

    mutating func append(_ words: [String], replyLines: Int = 1) {
        append(words.map { Array($0.utf8) }, replyLines: replyLines)
    }

    mutating func append(_ words: [[UInt8]], replyLines: Int = 1) {
        RESPCommandEncoder.append(words, to: &bytes)
        self.replyLines += replyLines
    }

    /// Returns `count` commands in batches that are small enough for their replies to fit into a socket's buffer.
    static func batches(count: Int, size: Int = 1000, replyLines: Int = 1, _ command: (Int) -> [String]) -> [Self] {
        stride(from: 0, to: count, by: size).map { start in
            var batch = RedisBatch()
            for number in start..<min(count, start + size) { batch.append(command(number), replyLines: replyLines) }
            return batch
        }
    }
}

/// A blocking connection to a Redis server.
final class RedisPipe {
    private static let capacity = 65536
    private let socket: BlockingSocket
    private let buffer = UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: 16)
    private var parser = RESPReplyParser()

    convenience init(port: UInt16, timeoutMilliseconds: Int = 60_000) throws {
        self.init(try BlockingSocket(port: port, timeoutMilliseconds: timeoutMilliseconds))
    }

    init(_ socket: BlockingSocket) {
        self.socket = socket
        sendWithoutDelay(socket.descriptor)
    }

    deinit { buffer.deallocate() }

    /// Sends a command and returns the lines of its reply, without lengths and type markers. Errors keep their minus.
    func call(_ words: [String]) throws -> [String] {
        guard socket.send(RedisBatch(words).bytes) else { throw BenchError("cannot send to Redis: \(lastError())") }
        guard let reply = try receive() else { throw BenchError("no answer to \(words[0])") }
        return reply
    }

    /// Sends the commands at once, and waits for all replies. Throws if one is an error.
    func pipeline(_ commands: [[String]]) throws {
        guard socket.send(commands.flatMap { RedisBatch($0).bytes }) else {
            throw BenchError("cannot send to Redis: \(lastError())")
        }
        for command in commands {
            guard let reply = try receive(), reply.first?.hasPrefix("-ERR") != true else {
                throw BenchError("no answer, or an error, to \(command.prefix(2).joined(separator: " "))")
            }
        }
    }

    /// Returns the lines of the next value, or nil after a timeout. Throws if the connection is closed.
    func receive() throws -> [String]? {
        while true {
            var used = 0
            let value = try socket.input.withUnsafeBytes { try parser.next($0, from: &used) }
            socket.input.removeFirst(used)
            if let value { return Self.lines(of: value) }
            let count = socket.receive()
            if count < 0, errno == EAGAIN || errno == EINTR { return nil }
            guard count > 0 else { throw BenchError("Redis closed the connection") }
        }
    }

    private static func lines(of value: RESPValue) -> [String] {
        switch value {
        case .error(let text): ["-" + text]
        case .integer(let number): [String(number)]
        case .array(let elements): elements.flatMap(lines)
        default: (value.text ?? "").split(whereSeparator: \.isNewline).map(String.init)
        }
    }

    /// Sends the commands and waits for all replies. Throws if one is an error, after which the connection is unusable.
    ///
    /// This is timed, so it only counts lines, which costs next to nothing even in a debug build. Values must therefore
    /// have no line breaks, and must not begin with a minus, which is parsed as an error.
    func exchange(_ batch: RedisBatch) throws {
        guard socket.send(batch.bytes) else { throw BenchError("cannot send a command: \(lastError())") }
        var missing = batch.replyLines
        var beginsLine = true
        while missing > 0 {
            let count = recv(socket.descriptor, buffer, Self.capacity, 0)
            guard count > 0 else {
                throw BenchError(count == 0 ? "the server closed a connection" : "no reply: \(lastError())")
            }
            let end = buffer + count
            var at = buffer
            while at < end {
                if beginsLine, at.load(as: UInt8.self) == UInt8(ascii: "-") {
                    let line = UnsafeRawBufferPointer(start: at, count: end - at).prefix { $0 != UInt8(ascii: "\r") }
                    throw BenchError(String(decoding: line, as: UTF8.self))
                }
                let lineEnd = memchr(at, 10, end - at)
                beginsLine = lineEnd != nil
                guard let lineEnd else { break }
                missing -= 1
                at = lineEnd + 1
            }
        }
        guard missing == 0 else { throw BenchError("a reply is longer than expected") }
    }

    func exchange(_ batches: [RedisBatch]) throws { for batch in batches { try exchange(batch) } }
}
