import Primitives

/// Reads a message's body as it arrives, either with a Content-Length or in chunks (RFC 9112, 6 and 7.1).
///
/// Chunks are copied from the connection's buffer as they arrive, so a body only takes its own size in memory. Chunk
/// extensions and trailers are ignored, up to a limit.
package struct HTTPBodyReader: Sendable {
    /// The maximum number of bytes of chunk extensions and trailers in one body.
    static let overheadLimit = 16 << 10

    private enum State {
        case size
        case sizeExtension
        /// The line feed after the size of a chunk.
        case sizeEnd
        case data
        case dataReturn
        case dataEnd
        case trailerStart
        case trailer
        case trailerEnd
        case lastLineFeed
    }

    /// Nil if the body is sent in chunks.
    private let length: Int?
    private let limit: Int
    private var state = State.size
    /// The number of hexadecimal digits read of the chunk's size.
    private var digits = 0
    /// The size of the current chunk, and then the number of bytes that are left of it.
    private var left = 0
    private var overhead = 0
    private var bytes: [UInt8] = []

    /// `limit` only applies to chunks. With a Content-Length, the caller can refuse a body that is too large before it
    /// is read.
    package init(_ head: HTTPRequestHead, limit: Int) {
        length = head.isChunked ? nil : head.contentLength ?? 0
        self.limit = limit
    }

    /// Reads a body in chunks, as in a response.
    package init(chunksUpTo limit: Int) {
        length = nil
        self.limit = limit
    }

    /// The number of unread bytes that the next call needs to succeed.
    package var bytesNeeded: Int { max(1, length ?? 1) }

    /// The size of the chunks that were read so far.
    package var bufferedBytes: Int { bytes.count }

    /// Returns the complete body, or nil if more bytes are needed. `consumed` is the number of bytes of `raw` that are
    /// no longer needed. The caller passes the rest again, or it belongs to the next request.
    package mutating func read(
        _ raw: UnsafeRawBufferPointer,
        consumed: inout Int
    ) throws(HTTPError) -> [UInt8]? {
        if let length {
            guard raw.count >= length else { return nil }
            consumed = length
            return [UInt8](raw[..<length])
        }
        while consumed < raw.count {
            if state == .data {
                let count = min(left, raw.count - consumed)
                bytes.append(contentsOf: raw[consumed..<(consumed + count)])
                consumed += count
                left -= count
                if left == 0 { state = .dataReturn }
                continue
            }
            let byte = raw[consumed]
            consumed += 1
            if state == .lastLineFeed {
                guard byte == Octet.lineFeed else { throw .malformedChunk }
                return bytes
            }
            try step(byte)
        }
        return nil
    }

    private mutating func step(_ byte: UInt8) throws(HTTPError) {
        switch state {
        case .size:
            if let digit = Hex.value(byte) {
                digits += 1
                // Fifteen digits always fit into an integer. Larger numbers of leading zeros are refused.
                guard digits <= 15 else { throw .malformedChunk }
                left = left << 4 | Int(digit)
            } else {
                guard digits > 0 else { throw .malformedChunk }
                state = .sizeExtension
                guard byte == UInt8(ascii: ";") || Octet.isBlank(byte) || byte == Octet.carriageReturn else {
                    throw .malformedChunk
                }
                if byte == Octet.carriageReturn { state = .sizeEnd }
            }
        case .sizeExtension: if try isEndOfLine(byte) { state = .sizeEnd }
        case .sizeEnd:
            try expect(Octet.lineFeed, byte)
            guard left <= limit - bytes.count else { throw .bodyTooLarge(limit: limit) }
            digits = 0
            state = left == 0 ? .trailerStart : .data
        case .dataReturn:
            try expect(Octet.carriageReturn, byte)
            state = .dataEnd
        case .dataEnd:
            try expect(Octet.lineFeed, byte)
            state = .size
        case .trailerStart: state = try isEndOfLine(byte) ? .lastLineFeed : .trailer
        case .trailer: if try isEndOfLine(byte) { state = .trailerEnd }
        case .trailerEnd:
            try expect(Octet.lineFeed, byte)
            state = .trailerStart
        case .data, .lastLineFeed: preconditionFailure("read elsewhere")
        }
    }

    private func expect(_ expected: UInt8, _ byte: UInt8) throws(HTTPError) {
        guard byte == expected else { throw .malformedChunk }
    }

    /// Skips a byte of an extension or a trailer. Returns true at the carriage return.
    private mutating func isEndOfLine(_ byte: UInt8) throws(HTTPError) -> Bool {
        if byte == Octet.carriageReturn { return true }
        guard byte >= 0x20 && byte != 0x7F || byte == 0x09 else { throw .malformedChunk }
        overhead += 1
        guard overhead <= HTTPBodyReader.overheadLimit else {
            throw .trailersTooLarge(limit: HTTPBodyReader.overheadLimit)
        }
        return false
    }
}
