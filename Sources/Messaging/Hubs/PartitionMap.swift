import Primitives
import Rooms

/// Maps rooms to partitions, and partitions to shards.
package struct PartitionMap: Equatable, Sendable {
    /// The number of room partitions.
    package var partitions: Int
    /// The number of shards of each node.
    package var shards: Int

    package init(partitions: Int, shards: Int = 1) {
        self.partitions = partitions
        self.shards = shards
    }

    package func shard(of partition: PartitionID) -> Int { Int(partition.rawValue) % shards }

    /// Returns the partition of a room. Each partition has a contiguous range of hash slots.
    package func partition(of room: RoomName) -> PartitionID {
        // Key events share one owner, because Redis keeps their order across all their channels.
        if room.bytes.first == UInt8(ascii: "_"), room.bytes.starts(with: "__key".utf8) { return PartitionID(0) }
        return PartitionID(room.slot * UInt32(partitions) / HashSlot.count)
    }
}
