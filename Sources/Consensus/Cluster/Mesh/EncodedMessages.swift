import PeerProtocol
import Primitives

/// Messages that another shard has encoded, so that the mesh's loop only has to copy their bytes to the links.
package struct EncodedMessages: Sendable {
    struct Frame {
        let receiver: NodeID
        let range: Range<Int>
        let lane: PeerLane
        let appendGroup: GroupID?
    }

    private(set) var frames: [Frame] = []
    private(set) var bytes: [UInt8] = []

    package init(capacity messages: Int) {
        frames.reserveCapacity(messages)
        bytes.reserveCapacity(256 * messages)
    }

    package mutating func add(_ message: PeerMessage, for receiver: NodeID) {
        let start = bytes.count
        var writer = ByteWriter()
        swap(&writer.bytes, &bytes)
        message.encode(into: &writer)
        swap(&writer.bytes, &bytes)
        let range = start..<bytes.count
        frames.append(Frame(receiver: receiver, range: range, lane: message.lane(), appendGroup: message.appendGroup))
    }
}
