/// Reads the fields of a Protobuf message without copying them (protobuf.dev, "Encoding").
struct ProtobufReader {
    struct Field {
        let number: UInt64
        /// The value of a number or boolean. 0 if the field has bytes.
        fileprivate(set) var scalar: UInt64 = 0
        /// Nil if the field is a number.
        fileprivate(set) var bytes: ArraySlice<UInt8>?
    }

    private(set) var rest: ArraySlice<UInt8>

    /// The fields share the message's storage.
    init(_ message: ArraySlice<UInt8>) { rest = message }

    /// Returns the next field, or nil at the end of the message.
    mutating func next() throws(ClientFrameError) -> Field? {
        guard !rest.isEmpty else { return nil }
        let tag = try varint()
        guard tag >> 3 > 0 else { throw malformed }
        var field = Field(number: tag >> 3)
        switch tag & 7 {
        case 0: field.scalar = try varint()
        case 1: field.bytes = try take(8)
        case 2: field.bytes = try message()
        case 5: field.bytes = try take(4)
        // Groups, which do not exist in proto3.
        default: throw malformed
        }
        return field
    }

    /// Reads a length and as many bytes: a string, a message, or a command of a frame.
    mutating func message() throws(ClientFrameError) -> ArraySlice<UInt8> { try take(varint()) }

    private mutating func take(_ count: UInt64) throws(ClientFrameError) -> ArraySlice<UInt8> {
        guard count <= UInt64(rest.count) else { throw malformed }
        defer { rest = rest.dropFirst(Int(count)) }
        return rest.prefix(Int(count))
    }

    private mutating func varint() throws(ClientFrameError) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while let byte = rest.popFirst() {
            guard shift < 63 || shift == 63 && byte <= 1 else { throw malformed }
            value |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return value }
            shift += 7
        }
        throw malformed
    }

    private var malformed: ClientFrameError { .protobuf(at: rest.startIndex) }
}
