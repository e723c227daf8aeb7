import Primitives
import Rooms

/// Maps rooms to partitions, and partitions to shards.
package struct PartitionMap: Equatable, Sendable {
    /// The number of room partitions.
    package var partitions: Int
    /// The number of shards of each node.
    package var shards: Int
    /// Shard 0 carries the traffic to and from other nodes.
    private let hasMesh: Bool

    /// From this many shards on, the mesh is about as much work as a shard's share of the rooms.
    private static let shardsToSpareOne = 5
    /// From this many on, it is about as much as a shard's rooms and clients together.
    private static let shardsToDedicateOne = 8

    package init(partitions: Int, shards: Int = 1, hasMesh: Bool = false) {
        self.partitions = partitions
        self.shards = shards
        self.hasMesh = hasMesh
    }

    /// On a large node, the mesh's shard has no room partitions. It keeps its key partitions, whose writes are faster
    /// next to the links.
    package func shard(of partition: PartitionID) -> Int {
        let number = Int(partition.rawValue)
        guard hasMesh, shards >= PartitionMap.shardsToSpareOne, number < partitions else { return number % shards }
        return 1 + number % (shards - 1)
    }

    package func hasRooms(on shard: Int) -> Bool {
        (0..<UInt32(min(partitions, shards))).contains { self.shard(of: PartitionID($0)) == shard }
    }

    /// The shards that accept WebSocket and HTTP clients.
    package var webShards: Range<Int> { (hasMesh && shards >= PartitionMap.shardsToDedicateOne ? 1 : 0)..<shards }

    /// Returns the partition of a room. Each partition has a contiguous range of hash slots.
    package func partition(of room: RoomName) -> PartitionID {
        // Key events share one owner, because Redis keeps their order across all their channels.
        if room.bytes.first == UInt8(ascii: "_"), room.bytes.starts(with: "__key".utf8) { return PartitionID(0) }
        return PartitionID(room.slot * UInt32(partitions) / HashSlot.count)
    }
}
