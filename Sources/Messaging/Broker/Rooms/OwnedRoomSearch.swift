import Primitives
import Rooms

/// Lists the stored rooms of each partition that a shard owns, once per ownership and a few at a time.
struct OwnedRoomSearch {
    private static let step = 1024

    private var searched: [PartitionID: Owner.WritePeriod] = [:]
    private var unsearched: [RoomName] = []

    var isRunning: Bool { !unsearched.isEmpty }

    /// Call it at every tick. The shard may no longer own the rooms that it returns.
    mutating func next(in context: ShardContext) -> [RoomName] {
        for replica in context.replicas.all where unsearched.count < OwnedRoomSearch.step {
            guard let owner = replica.roomOwner, owner.acceptsWrites, searched[owner.partition] != owner.writePeriod
            else {
                continue
            }
            searched[owner.partition] = owner.writePeriod
            unsearched = owner.withState { $0.roomNames } + unsearched
        }
        let rooms = Array(unsearched.suffix(OwnedRoomSearch.step))
        if rooms.count == unsearched.count { unsearched = [] } else { unsearched.removeLast(rooms.count) }
        return rooms
    }
}
