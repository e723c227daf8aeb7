/// Finds the end of an HTTP/1.1 head that arrives in pieces. Each byte is only checked once, and an invalid byte (such
/// as in a TLS hello on a plain port) is refused immediately.
struct HTTPHeadScanner: Sendable {
    /// A complete head, in which every line ends with CR LF and there is no other control character than tabs.
    struct Outline {
        /// The index of the first carriage return.
        let startLineEnd: Int
        let fieldCount: Int
        /// Includes the empty line.
        let byteCount: Int
    }

    private let byteLimit: Int
    private var scanned = 0
    private var lineCount = 0

    init(byteLimit: Int) { self.byteLimit = byteLimit }

    /// Returns nil if the head is not complete. `buffer` starts with the head, and has at least the bytes of the last
    /// call.
    mutating func scan(_ buffer: ByteRun) throws(HTTPError) -> Outline? {
        let bytes = buffer.part(0, min(buffer.count, byteLimit))
        var (index, lines) = (scanned, lineCount)
        while true {
            index = bytes.searchForControl(from: index)
            guard index < bytes.count else { break }
            guard bytes[index] == Octet.carriageReturn else {
                try HTTPHeadScanner.check(control: bytes[index])
                index &+= 1
                continue
            }
            guard index &+ 1 < bytes.count else { break }
            guard bytes[index &+ 1] == Octet.lineFeed else { throw .bareLineBreak }
            guard index > 0 else { throw .malformedStartLine }
            if bytes[index &- 1] == Octet.lineFeed {
                let startLineEnd = bytes.search(for: Octet.carriageReturn, from: 0)
                return Outline(startLineEnd: startLineEnd, fieldCount: lines &- 1, byteCount: index &+ 2)
            }
            lines &+= 1
            index &+= 2
        }
        (scanned, lineCount) = (index, lines)
        guard buffer.count < byteLimit else {
            throw lines > 0 ? .headTooLarge(limit: byteLimit) : .targetTooLong(limit: byteLimit)
        }
        return nil
    }

    /// Not inlined, so that a line's end takes one comparison instead of a jump through a table.
    @inline(never)
    private static func check(control byte: UInt8) throws(HTTPError) {
        guard Octet.isBlank(byte) else { throw byte == Octet.lineFeed ? .bareLineBreak : .controlCharacter }
    }
}
