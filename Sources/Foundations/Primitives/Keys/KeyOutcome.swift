/// The result of a batch of Redis commands.
package enum KeyOutcome: Equatable, Sendable, StreamOutcome {
    /// The replies, one after the other.
    case replied([UInt8])
    /// The replies to all commands except the last, which waits. The reply to it follows by its ticket.
    case waits([UInt8])
    /// The batch was executed, but its replies are too long to return inline. The owner may still have them (see
    /// `KeyBatch.Kind.part`). If the batch was sent again after a failover, they are lost.
    case unknown

    /// The maximum size in bytes of replies that replicas keep until the relay has them.
    package static let keptMax = 64 << 10

    package var byteCount: Int {
        switch self {
        case .replied(let bytes), .waits(let bytes): bytes.count
        case .unknown: 0
        }
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .replied(let bytes):
            writer.write(UInt8(0))
            writer.writeBytes(bytes)
        case .waits(let bytes):
            writer.write(UInt8(1))
            writer.writeBytes(bytes)
        case .unknown: writer.write(UInt8(2))
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        let tag = try reader.readByte()
        switch tag {
        case 0: self = .replied(try reader.readBytes(limit: Int(Int32.max), "replies"))
        case 1: self = .waits(try reader.readBytes(limit: Int(Int32.max), "replies"))
        case 2: self = .unknown
        default: throw .unknown(field: "key outcome", value: UInt64(tag))
        }
    }
}
