import Primitives

/// Messages that another shard has encoded, to send them itself or to leave only the copying to the mesh's loop.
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

    package var isEmpty: Bool { frames.isEmpty }
    var areLive: Bool { frames.allSatisfy { $0.lane == .live } }

    package mutating func add(_ message: some LinkMessage, for receiver: NodeID) {
        let start = bytes.count
        var writer = ByteWriter()
        swap(&writer.bytes, &bytes)
        message.encode(into: &writer)
        swap(&writer.bytes, &bytes)
        let range = start..<bytes.count
        frames.append(Frame(receiver: receiver, range: range, lane: message.lane(), appendGroup: message.appendGroup))
    }

    /// Offers all frames of a receiver at once, and removes them if they are accepted.
    mutating func remove(for receiver: NodeID, if accept: (_ frames: [UInt8], _ count: Int) -> Bool) -> Bool {
        var (joined, count): ([UInt8], Int) = ([], 0)
        joined.reserveCapacity(bytes.count)
        for frame in frames where frame.receiver == receiver {
            joined += bytes[frame.range]
            count += 1
        }
        guard accept(joined, count) else { return false }
        frames.removeAll { $0.receiver == receiver }
        return true
    }
}
