import Primitives

/// Reads RFC 6455 frames from a connection's byte stream, in place and without copying single-frame messages.
///
/// The caller owns the buffer. It passes the available bytes and takes events until `next` returns nil. It then keeps
/// the bytes after `consumed`, and passes them again at the start of a buffer, followed by new ones. A payload is only
/// unmasked when its frame is complete, so an unfinished frame can be moved. `bytesNeeded` says how many bytes the next
/// call needs to succeed, so that a large message which arrives in many small reads is only parsed twice.
///
///     var consumed = 0
///     while let event = try parser.next(buffer, consumed: &consumed) { … }
///
/// Rules beyond the frame grammar:
///
/// - Messages and frames above `maxMessageSize` are refused when their header is read (1009), so this size limits the
///   memory.
/// - Text is checked for UTF-8 when the message is complete, not for each fragment.
/// - A length that is not in its shortest form is accepted.
/// - After a close frame, further bytes are ignored (RFC 6455, 1.4). After an error, every call throws the same error.
package struct FrameParser: Sendable {
    /// The side that reads: a server requires masked frames, and a client refuses them.
    package enum Role: Sendable {
        case server
        case client
    }

    private enum Phase {
        case open
        case closed
        indirect case failed(WebSocketError)
    }

    /// The largest message, in payload bytes.
    package let maxMessageSize: Int
    /// The number of bytes after `consumed` that `next` needs to return another event. At least 2.
    package private(set) var bytesNeeded = 2
    private var phase = Phase.open
    private var fragments: [UInt8] = []

    package let role: Role
    /// permessage-deflate was negotiated, so RSV1 marks a compressed message (RFC 7692, 6).
    package var allowsDeflate = false

    /// The opcode of the unfinished fragmented message.
    private var opened: Opcode?
    private var openedIsDeflated = false

    package init(role: Role, maxMessageSize: Int) {
        precondition(maxMessageSize > 0 && maxMessageSize <= Int(Int32.max), "the message limit is 1 byte to 2 GiB")
        self.role = role
        self.maxMessageSize = maxMessageSize
    }

    /// True between the first and the last fragment of a message.
    package var isWithinMessage: Bool { opened != nil }

    /// The number of bytes that the parser holds for an unfinished fragmented message.
    package var bufferedBytes: Int { fragments.count }

    /// Returns the next message or control frame, or nil if more bytes are needed. Advances `consumed` past all bytes
    /// that are no longer needed. This includes fragments, which the parser copies.
    package mutating func next(
        _ buffer: UnsafeMutableRawBufferPointer,
        consumed: inout Int
    ) throws(WebSocketError) -> FrameEvent? {
        precondition(consumed >= 0 && consumed <= buffer.count)
        switch phase {
        case .open: break
        case .closed:
            consumed = buffer.count
            return nil
        case .failed(let error): throw error
        }
        do throws(WebSocketError) {
            while true {
                guard let frame = try readHeader(UnsafeRawBufferPointer(buffer), at: consumed) else { return nil }
                let payload = UnsafeMutableRawBufferPointer(rebasing: buffer[frame.range])
                frame.key?.apply(to: payload)
                consumed = frame.range.upperBound
                bytesNeeded = 2
                if let event = try accept(frame, UnsafeRawBufferPointer(payload)) { return event }
            }
        } catch {
            phase = .failed(error)
            fragments = []
            throw error
        }
    }

    private struct Frame {
        var opcode: Opcode
        var isDeflated: Bool
        var isFinal: Bool
        var key: MaskingKey?
        var range: Range<Int>
    }

    /// Reads the header at `start`. If the frame is not complete yet, sets `bytesNeeded` and returns nil.
    private mutating func readHeader(
        _ buffer: UnsafeRawBufferPointer,
        at start: Int
    ) throws(WebSocketError) -> Frame? {
        let available = buffer.count - start
        guard available >= bytesNeeded else { return nil }
        let first = buffer[start]
        let second = buffer[start + 1]
        let reserved = (first & 0x70) >> 4
        let known = Opcode(rawValue: first & 0x0F)
        let isDeflated = reserved == 4 && allowsDeflate && (known == .text || known == .binary)
        guard reserved == 0 || isDeflated else { throw .reservedBits(reserved) }
        guard let opcode = known else { throw .reservedOpcode(first & 0x0F) }
        let isFinal = first & 0x80 != 0
        let isMasked = second & 0x80 != 0
        if isMasked != (role == .server) { throw role == .server ? .maskRequired : .maskForbidden }
        let shortLength = Int(second & 0x7F)
        if opcode.isControl {
            guard isFinal else { throw .fragmentedControlFrame }
            guard shortLength <= 125 else { throw .controlFrameTooLong }
        } else if opcode == .continuation {
            guard opened != nil else { throw .unexpectedContinuation }
        } else {
            guard opened == nil else { throw .continuationExpected }
        }

        let lengthSize = shortLength < 126 ? 0 : shortLength == 126 ? 2 : 8
        let headerSize = 2 + lengthSize + (isMasked ? 4 : 0)
        guard available >= 2 + lengthSize else {
            bytesNeeded = headerSize
            return nil
        }
        var length = UInt64(shortLength)
        if lengthSize == 2 {
            length = UInt64(UInt16(bigEndian: buffer.loadUnaligned(fromByteOffset: start + 2, as: UInt16.self)))
        } else if lengthSize == 8 {
            length = UInt64(bigEndian: buffer.loadUnaligned(fromByteOffset: start + 2, as: UInt64.self))
            guard length >> 63 == 0 else { throw .lengthOutOfRange }
        }
        if !opcode.isControl {
            let total = length + UInt64(fragments.count)
            // Compression makes some messages a little larger. The size of the message itself is checked when it is
            // inflated.
            let growth = isDeflated || opcode == .continuation && openedIsDeflated ? maxMessageSize / 256 + 64 : 0
            guard total <= UInt64(maxMessageSize + growth) else {
                throw .messageTooBig(length: total, limit: maxMessageSize)
            }
        }
        let size = headerSize + Int(length)
        guard available >= size else {
            bytesNeeded = size
            return nil
        }
        var key: MaskingKey?
        if isMasked {
            let raw = buffer.loadUnaligned(fromByteOffset: start + headerSize - 4, as: UInt32.self)
            key = MaskingKey(rawValue: UInt32(bigEndian: raw))
        }
        return Frame(
            opcode: opcode,
            isDeflated: isDeflated,
            isFinal: isFinal,
            key: key,
            range: (start + headerSize)..<(start + size)
        )
    }

    /// Handles a complete, unmasked frame. Returns nil if it is a fragment and more follow.
    private mutating func accept(
        _ frame: Frame,
        _ payload: UnsafeRawBufferPointer
    ) throws(WebSocketError) -> FrameEvent? {
        switch frame.opcode {
        case .ping: return FrameEvent(kind: .ping, range: frame.range)
        case .pong: return FrameEvent(kind: .pong, range: frame.range)
        case .close: return try acceptClose(frame.range, payload)
        case .text, .binary:
            if frame.isFinal {
                let isText = frame.opcode == .text
                if isText && !frame.isDeflated && !UTF8Text.isValid(payload) { throw .invalidText }
                return FrameEvent(kind: isText ? .text : .binary, range: frame.range, isDeflated: frame.isDeflated)
            }
            opened = frame.opcode
            openedIsDeflated = frame.isDeflated
            fragments.append(contentsOf: payload)
            return nil
        case .continuation:
            fragments.append(contentsOf: payload)
            guard frame.isFinal else { return nil }
            let isText = opened == .text
            opened = nil
            var message: [UInt8] = []
            swap(&message, &fragments)
            let isDeflated = openedIsDeflated
            if isText && !isDeflated && !message.withUnsafeBytes(UTF8Text.isValid) { throw .invalidText }
            return FrameEvent(
                kind: isText ? .text : .binary,
                range: frame.range,
                assembled: message,
                isDeflated: isDeflated
            )
        }
    }

    private mutating func acceptClose(
        _ range: Range<Int>,
        _ payload: UnsafeRawBufferPointer
    ) throws(WebSocketError) -> FrameEvent {
        guard payload.count != 1 else { throw .truncatedCloseCode }
        var code: CloseCode?
        var reason = range
        if payload.count >= 2 {
            let received = CloseCode(UInt16(payload[0]) << 8 | UInt16(payload[1]))
            guard received.isAllowedOnWire else { throw .invalidCloseCode(received.rawValue) }
            guard UTF8Text.isValid(UnsafeRawBufferPointer(rebasing: payload[2...])) else {
                throw .invalidCloseReason
            }
            code = received
            reason = (range.lowerBound + 2)..<range.upperBound
        }
        phase = .closed
        opened = nil
        fragments = []
        return FrameEvent(kind: .close, range: reason, closeCode: code)
    }
}
