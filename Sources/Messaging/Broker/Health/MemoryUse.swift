import Rooms

/// What the replicas of a shard, or of a node, keep in memory. All sizes are estimates in bytes.
package struct MemoryUse: Equatable, Sendable {
    package private(set) var rooms = 0
    /// The rooms with their indexes, tables, idempotency keys, and scheduled and folded messages.
    package private(set) var roomBytes = 0
    package private(set) var keyBytes = 0
    /// The largest partition. A restart and a transfer need as much again, for its snapshot.
    package private(set) var largestPartition = 0
    /// The same among the partitions whose snapshot is not in memory already.
    package private(set) var largestAtRest = 0

    package init() {}

    init(of replica: Replica) {
        if let owner = replica.roomOwner {
            (rooms, roomBytes) = (owner.withState { $0.roomCount }, replica.saver.roomFootprint)
        }
        keyBytes = replica.saver.keyFootprint
        largestPartition = max(roomBytes, keyBytes)
        largestAtRest = replica.sender.firstEntry != nil || replica.receiver.isReceiving ? 0 : largestPartition
    }

    package var summary: String {
        "\(rooms) rooms take about \(roomBytes >> 20) MiB, and Redis keys \(keyBytes >> 20) MiB"
    }

    package mutating func add(_ other: MemoryUse) {
        rooms += other.rooms
        roomBytes += other.roomBytes
        keyBytes += other.keyBytes
        largestPartition = max(largestPartition, other.largestPartition)
        largestAtRest = max(largestAtRest, other.largestAtRest)
    }
}
