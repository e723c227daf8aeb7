import Primitives

/// The id of a message, which is our extension of the protocols. Its text needs no escapes.
package enum MessageID: Equatable, Sendable {
    /// `<epoch>-<offset>`: the position at which the message was stored.
    case stored(epoch: UInt64, offset: UInt64)
    /// `<node>.<shard>.<start>-<number>`: the shard that delivers the message, and its number there.
    case unstored(node: UInt64, shard: UInt32, start: UInt64, number: UInt64)

    package var text: [UInt8] {
        var out = ByteWriter()
        write(to: &out)
        return out.take()
    }

    package func write(to out: inout ByteWriter) {
        switch self {
        case .stored(let epoch, let offset):
            EpochText.write(epoch, to: &out)
            out.writeLiteral("-")
            out.writeDecimal(offset)
        case .unstored(let node, let shard, let start, let number):
            EpochText.write(node, to: &out)
            out.writeLiteral(".")
            EpochText.write(UInt64(shard), to: &out)
            out.writeLiteral(".")
            EpochText.write(start, to: &out)
            out.writeLiteral("-")
            out.writeDecimal(number)
        }
    }
}
