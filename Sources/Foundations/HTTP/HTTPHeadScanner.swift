/// Finds the end of an HTTP/1.1 head that arrives in pieces. Each byte is only checked once, and an invalid byte (such
/// as in a TLS hello on a plain port) is refused immediately.
struct HTTPHeadScanner: Sendable {
    let byteLimit: Int
    private var scanned = 0
    private var hasFirstLine = false

    init(byteLimit: Int) { self.byteLimit = byteLimit }

    /// Returns the length of the head with its empty line, or nil if it is not complete. `buffer` starts with the head,
    /// and has at least the bytes of the last call.
    mutating func end(in buffer: UnsafeRawBufferPointer) throws(HTTPError) -> Int? {
        let end = min(buffer.count, byteLimit)
        while scanned < end {
            if scanned == 0 || buffer[scanned - 1] != Octet.carriageReturn {
                scanned = HTTPHeadScanner.skipText(in: buffer, from: scanned, to: end)
                if scanned == end { break }
            }
            let byte = buffer[scanned]
            if scanned > 0, buffer[scanned - 1] == Octet.carriageReturn, byte != Octet.lineFeed {
                throw .bareLineBreak
            }
            if byte == Octet.lineFeed {
                guard scanned > 0, buffer[scanned - 1] == Octet.carriageReturn else { throw .bareLineBreak }
                guard scanned > 1 else { throw .malformedStartLine }
                scanned += 1
                if hasFirstLine, buffer[scanned - 3] == Octet.lineFeed { return scanned }
                hasFirstLine = true
                continue
            }
            let isAllowed = byte >= 0x20 ? byte != 0x7F : byte == 0x09 || byte == Octet.carriageReturn
            guard isAllowed else { throw .controlCharacter }
            scanned += 1
        }
        guard buffer.count < byteLimit else {
            throw hasFirstLine ? .headTooLarge(limit: byteLimit) : .targetTooLong(limit: byteLimit)
        }
        return nil
    }

    /// Returns the index of the next byte that is not printable ASCII, or `end`.
    private static func skipText(in buffer: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int {
        var index = start
        while index < end, buffer[index] &- 0x20 < 0x5F { index &+= 1 }
        return index
    }
}
