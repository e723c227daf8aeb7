/// Reads the fields of a Protobuf message without copying them (protobuf.dev, "Encoding").
struct ProtobufReader {
    struct Field {
        let number: UInt64
        /// The value of a number or boolean. 0 if the field has bytes.
        fileprivate(set) var scalar: UInt64 = 0
        /// Nil if the field is a number.
        fileprivate(set) var bytes: ArraySlice<UInt8>?
    }

    private let bytes: ArraySlice<UInt8>
    /// The index of the next byte.
    private(set) var position: Int

    /// The fields share the message's storage.
    init(_ message: ArraySlice<UInt8>) { (bytes, position) = (message, message.startIndex) }

    var remaining: Int { bytes.endIndex - position }

    /// Returns the next field, or nil at the end of the message.
    mutating func next() throws(ClientFrameError) -> Field? {
        guard remaining > 0 else { return nil }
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
        guard count <= UInt64(remaining) else { throw malformed }
        defer { position += Int(count) }
        return bytes[position..<(position + Int(count))]
    }

    private mutating func varint() throws(ClientFrameError) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while position < bytes.endIndex {
            let byte = bytes[position]
            position += 1
            guard shift < 63 || shift == 63 && byte <= 1 else { throw malformed }
            value |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return value }
            shift += 7
        }
        throw malformed
    }

    private var malformed: ClientFrameError { .protobuf(at: position) }
}
