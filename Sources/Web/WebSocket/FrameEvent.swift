import Primitives

/// A complete message or control frame that `FrameParser` has read.
package struct FrameEvent: Equatable, Sendable {
    package enum Kind: Sendable {
        /// Valid UTF-8. If the message is compressed, this is only checked by `inflated`.
        case text
        case binary
        case ping
        case pong
        case close
    }

    package let kind: Kind
    /// The range of the unmasked payload in the parsed buffer. For a close frame, it is the range of the reason. Not
    /// used if `assembled` is set.
    package let range: Range<Int>
    /// The payload of a message that was sent in several fragments.
    package let assembled: [UInt8]?
    /// The message is compressed. `inflated` returns the original.
    package let isDeflated: Bool
    /// The code of a close frame. Nil if it has none, which counts as 1005.
    package let closeCode: CloseCode?

    @inlinable init(
        kind: Kind,
        range: Range<Int>,
        assembled: [UInt8]? = nil,
        isDeflated: Bool = false,
        closeCode: CloseCode? = nil
    ) {
        self.kind = kind
        self.range = range
        self.assembled = assembled
        self.isDeflated = isDeflated
        self.closeCode = closeCode
    }

    /// Returns the decompressed message, which may have at most `limit` bytes. Text must be valid UTF-8.
    package func inflated(
        in buffer: UnsafeMutableRawBufferPointer,
        by inflater: MessageInflater,
        limit: Int
    ) throws(WebSocketError) -> FrameEvent {
        guard isDeflated else { return self }
        let message = try withPayload(in: buffer) { payload -> Result<[UInt8], WebSocketError> in
            do throws(WebSocketError) { return .success(try inflater.inflate(payload, limit: limit)) } catch {
                return .failure(error)
            }
        }.get()
        if kind == .text && !message.withUnsafeBytes(UTF8Text.isValid) { throw .invalidText }
        return FrameEvent(kind: kind, range: range, assembled: message)
    }

    /// The payload's length in bytes.
    @inlinable package var count: Int { assembled?.count ?? range.count }

    /// Calls `body` with the payload. `buffer` must be the one that was passed to `FrameParser.next`, still unchanged.
    @inlinable package func withPayload<Result>(
        in buffer: UnsafeMutableRawBufferPointer,
        _ body: (UnsafeRawBufferPointer) throws -> Result
    ) rethrows -> Result {
        guard let assembled else { return try body(UnsafeRawBufferPointer(rebasing: buffer[range])) }
        return try assembled.withUnsafeBytes(body)
    }

    /// Returns the payload as an array. A reassembled payload is not copied.
    package func payload(in buffer: UnsafeMutableRawBufferPointer) -> [UInt8] {
        assembled ?? [UInt8](buffer[range])
    }
}
