/// Appends fields in Protobuf's wire format to a buffer. It writes every value that it is given, so callers must leave
/// out default values themselves.
package enum ProtobufWriter {
    @inlinable package static func field(_ number: UInt64, varint value: UInt64, _ out: inout [UInt8]) {
        append(varint: number << 3, to: &out)
        append(varint: value, to: &out)
    }

    package static func field(_ number: UInt64, fixed value: UInt64, _ out: inout [UInt8]) {
        append(varint: number << 3 | 1, to: &out)
        withUnsafeBytes(of: value.littleEndian) { out.append(contentsOf: $0) }
    }

    @inlinable package static func field(_ number: UInt64, bytes: ArraySlice<UInt8>, _ out: inout [UInt8]) {
        tagWithLength(number, &out)
        append(varint: UInt64(bytes.count), to: &out)
        out.append(contentsOf: bytes)
    }

    package static func field(_ number: UInt64, text: String, _ out: inout [UInt8]) {
        field(number, bytes: Array(text.utf8)[...], &out)
    }

    /// Writes a field with a nested message, whose fields `body` appends.
    package static func message(_ number: UInt64, _ out: inout [UInt8], _ body: (inout [UInt8]) -> Void) {
        tagWithLength(number, &out)
        let start = beginMessage(&out)
        body(&out)
        endMessage(from: start, &out)
    }

    /// Begins a field whose value follows after its length: bytes, a string or a message.
    @inlinable package static func tagWithLength(_ number: UInt64, _ out: inout [UInt8]) {
        append(varint: number << 3 | 2, to: &out)
    }

    /// Reserves one byte for the length of a message; `endMessage` inserts more for a message of 128 bytes or more.
    /// Returns the index in `out` at which the message's first field will begin.
    @inlinable package static func beginMessage(_ out: inout [UInt8]) -> Int {
        out.append(0)
        return out.count
    }

    /// Fills in the length of the message whose first field is at `start`.
    @inlinable package static func endMessage(from start: Int, _ out: inout [UInt8]) {
        var length = out.count - start
        var position = start - 1
        while length >= 0x80 {
            out.insert(UInt8(truncatingIfNeeded: length) | 0x80, at: position)
            position += 1
            length >>= 7
        }
        out[position] = UInt8(length)
    }

    @inlinable static func append(varint value: UInt64, to out: inout [UInt8]) {
        var rest = value
        while rest >= 0x80 {
            out.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        out.append(UInt8(truncatingIfNeeded: rest))
    }
}
