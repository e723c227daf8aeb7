import Primitives

/// Appends RFC 6455 frames to an array. A server passes no mask, and a client a new key for every frame. Lengths are
/// written in their shortest form.
package enum FrameWriter {
    /// The largest header: two bytes, a 64-bit length and a key.
    package static let maxHeaderSize = 14
    /// A `ByteWriter` collects a payload of this size without allocating.
    private static let longestStaged = 380

    /// Appends the header of a frame. The caller then appends the payload of `length` bytes, masked with `mask` if
    /// there is one.
    package static func appendHeader(
        _ opcode: Opcode,
        length: Int,
        isFinal: Bool = true,
        mask: MaskingKey? = nil,
        to out: inout [UInt8]
    ) {
        let header = FrameHeader(opcode, length: length, isFinal: isFinal, mask: mask)
        withUnsafeBytes(of: header.octets) {
            out.append(contentsOf: UnsafeRawBufferPointer(rebasing: $0[..<header.count]))
        }
    }

    /// Appends a complete frame.
    package static func append(
        _ opcode: Opcode,
        _ payload: UnsafeRawBufferPointer,
        isFinal: Bool = true,
        mask: MaskingKey? = nil,
        to out: inout [UInt8]
    ) {
        out.reserveFree(maxHeaderSize + payload.count)
        appendHeader(opcode, length: payload.count, isFinal: isFinal, mask: mask, to: &out)
        let start = out.count
        out.append(contentsOf: payload)
        if let mask { out.withUnsafeMutableBytes { mask.apply(to: .init(rebasing: $0[start...])) } }
    }

    /// Appends a complete frame.
    package static func append(
        _ opcode: Opcode,
        _ payload: ArraySlice<UInt8>,
        isFinal: Bool = true,
        mask: MaskingKey? = nil,
        to out: inout [UInt8]
    ) {
        payload.withUnsafeBytes { append(opcode, $0, isFinal: isFinal, mask: mask, to: &out) }
    }

    /// Appends a complete frame.
    package static func append(
        _ opcode: Opcode,
        _ payload: [UInt8],
        isFinal: Bool = true,
        mask: MaskingKey? = nil,
        to out: inout [UInt8]
    ) {
        append(opcode, payload[...], isFinal: isFinal, mask: mask, to: &out)
    }

    /// Returns a server's frame with the payload that `body` writes, or nothing if that is empty. A short frame is
    /// allocated once, with its exact size. So is a long one whose payload has at most `size` bytes.
    @inline(__always)
    package static func frame(_ opcode: Opcode, expecting size: Int = 0, _ body: (inout ByteWriter) -> Void) -> [UInt8]
    {
        var out = ByteWriter()
        if size > longestStaged { out.reserve(size + maxHeaderSize) }
        out.write(UInt32(0))
        body(&out)
        return finish(opcode, &out)
    }

    /// Puts the header where four bytes were left for it, which is the size for payloads of 126 to 65,535 bytes.
    private static func finish(_ opcode: Opcode, _ out: inout ByteWriter) -> [UInt8] {
        let length = out.count - 4
        guard length > 0 else { return [] }
        guard length <= 0xFFFF else {
            var header: [UInt8] = []
            appendHeader(opcode, length: length, to: &header)
            out.bytes.replaceSubrange(..<4, with: header)
            return out.take()
        }
        let first = UInt32(0x80 | opcode.rawValue)
        guard length <= 125 else {
            out.overwrite((first << 24 | 126 << 16 | UInt32(length)).byteSwapped, at: 0)
            return out.take()
        }
        out.overwrite((first << 8 | UInt32(length)).byteSwapped, at: 0)
        return out.withUnsafeBytes { [UInt8](UnsafeRawBufferPointer(rebasing: $0[2...])) }
    }

    /// Returns a server's complete data frame with a compressed payload, or nil if compression gains too little.
    package static func deflated(_ frame: UnsafeRawBufferPointer, by deflater: MessageDeflater) -> [UInt8]? {
        let headerSize = frame[1] < 126 ? 2 : frame[1] == 126 ? 4 : 10
        guard let opcode = Opcode(rawValue: frame[0] & 0x0F),
            let payload = deflater.deflate(UnsafeRawBufferPointer(rebasing: frame[headerSize...]))
        else { return nil }
        var out: [UInt8] = []
        out.reserveCapacity(payload.count + maxHeaderSize)
        appendHeader(opcode, length: payload.count, to: &out)
        out[0] |= 0x40
        out.append(contentsOf: payload)
        return out
    }

    /// Appends a close frame. Without a code, the payload is empty. The reason is cut to at most 123 bytes, between
    /// characters, because control frames are limited to 125 bytes.
    package static func appendClose(
        _ code: CloseCode?,
        reason: String = "",
        mask: MaskingKey? = nil,
        to out: inout [UInt8]
    ) {
        var payload: [UInt8] = []
        if let code {
            precondition(code.isAllowedOnWire, "a reserved close code cannot be sent")
            payload.append(UInt8(truncatingIfNeeded: code.rawValue >> 8))
            payload.append(UInt8(truncatingIfNeeded: code.rawValue))
            for scalar in reason.unicodeScalars {
                let encoded = UTF8.encode(scalar)!
                guard payload.count + encoded.count <= 125 else { break }
                payload.append(contentsOf: encoded)
            }
        }
        append(.close, payload, mask: mask, to: &out)
    }
}

/// A frame's header: the first `count` octets.
private struct FrameHeader {
    private(set) var octets = SIMD16<UInt8>()
    private(set) var count = 0

    init(_ opcode: Opcode, length: Int, isFinal: Bool, mask: MaskingKey?) {
        precondition(
            length >= 0 && (!opcode.isControl || (length <= 125 && isFinal)),
            "control frames are short and whole"
        )
        append((isFinal ? 0x80 : 0) | opcode.rawValue)
        let maskBit: UInt8 = mask == nil ? 0 : 0x80
        if length <= 125 {
            append(maskBit | UInt8(length))
        } else if length <= 0xFFFF {
            append(maskBit | 126)
            append(UInt64(length), size: 2)
        } else {
            append(maskBit | 127)
            append(UInt64(length), size: 8)
        }
        if let mask { append(UInt64(mask.rawValue), size: 4) }
    }

    private mutating func append(_ octet: UInt8) {
        octets[count] = octet
        count += 1
    }

    /// Appends the low `size` octets of `value` in network byte order.
    private mutating func append(_ value: UInt64, size: Int) {
        var shift = 8 * (size - 1)
        while shift >= 0 {
            append(UInt8(truncatingIfNeeded: value >> UInt64(shift)))
            shift -= 8
        }
    }
}

extension [UInt8] {
    /// Reserves capacity for `count` more bytes with geometric growth. Plain `reserveCapacity` would grow to the exact
    /// size, which makes repeated appends quadratic.
    @usableFromInline mutating func reserveFree(_ count: Int) {
        let needed = self.count + count
        if needed > capacity { reserveCapacity(Swift.max(needed, capacity * 2)) }
    }
}
