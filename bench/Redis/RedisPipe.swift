import Glibc

/// Commands in RESP, with the number of lines that their replies have together.
struct RedisBatch {
    private var text = ""
    private(set) var replyLines = 0

    init() {}

    init(_ words: [String], replyLines: Int = 1) { append(words, replyLines: replyLines) }

    mutating func append(_ words: [String], replyLines: Int = 1) {
        text += "*\(words.count)\r\n"
        for word in words { text += "$\(word.utf8.count)\r\n\(word)\r\n" }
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

    fileprivate func send(to descriptor: Int32) -> Bool {
        Glibc.send(descriptor, text, text.utf8.count, Int32(MSG_NOSIGNAL)) == text.utf8.count
    }
}

/// A blocking connection that only counts the lines of replies, so that it costs next to nothing even in a debug build.
/// Values must therefore have no line breaks, and must not begin with a minus, which is parsed as an error.
final class RedisPipe {
    private static let capacity = 65536
    private let descriptor: Int32
    private let buffer: UnsafeMutableRawPointer

    convenience init(port: UInt16) throws {
        self.init(descriptor: try connectBlocking(port: port, timeoutMilliseconds: 60_000))
    }

    /// Takes ownership of a connected socket.
    init(descriptor: Int32) {
        self.descriptor = descriptor
        buffer = .allocate(byteCount: Self.capacity, alignment: 16)
        sendWithoutDelay(descriptor)
    }

    deinit {
        close(descriptor)
        buffer.deallocate()
    }

    /// Sends the commands and waits for all replies. Throws if one is an error, after which the pipe is unusable.
    func exchange(_ batch: RedisBatch) throws {
        guard batch.send(to: descriptor) else { throw BenchError("cannot send a command: \(lastError())") }
        var missing = batch.replyLines
        var beginsLine = true
        while missing > 0 {
            let count = recv(descriptor, buffer, Self.capacity, 0)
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
