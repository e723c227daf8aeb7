/// Appends fields in Protobuf's wire format to a buffer. It writes every value that it is given, so callers must leave
/// out default values themselves.
package enum ProtobufWriter {
    package static func field(_ number: UInt64, varint value: UInt64, _ out: inout ByteWriter) {
        out.writeVarint(number << 3)
        out.writeVarint(value)
    }

    package static func field(_ number: UInt64, fixed value: UInt64, _ out: inout ByteWriter) {
        out.writeVarint(number << 3 | 1)
        out.write(value)
    }

    package static func field(_ number: UInt64, bytes: ArraySlice<UInt8>, _ out: inout ByteWriter) {
        tagWithLength(number, &out)
        out.writeBytes(bytes)
    }

    package static func field(_ number: UInt64, text: String, _ out: inout ByteWriter) {
        tagWithLength(number, &out)
        out.writeString(text)
    }

    /// Writes a field with a nested message, or with bytes of a length that is not known yet, which `body` appends.
    package static func message(_ number: UInt64, _ out: inout ByteWriter, _ body: (inout ByteWriter) -> Void) {
        tagWithLength(number, &out)
        let start = beginMessage(&out)
        body(&out)
        endMessage(from: start, &out)
    }

    /// Begins a field whose value follows after its length: bytes, a string or a message.
    package static func tagWithLength(_ number: UInt64, _ out: inout ByteWriter) { out.writeVarint(number << 3 | 2) }

    /// Reserves one byte for the length of a message; `endMessage` inserts more for a message of 128 bytes or more.
    /// Returns the index in `out` at which the message's first field will begin.
    package static func beginMessage(_ out: inout ByteWriter) -> Int {
        out.write(UInt8(0))
        return out.count
    }

    /// Fills in the length of the message whose first field is at `start`.
    package static func endMessage(from start: Int, _ out: inout ByteWriter) {
        out.replaceByte(at: start - 1, withVarint: UInt64(out.count - start))
    }
}
