import Hubs
import Primitives
import Rooms

/// How far one replica has got with its partition's erasures, which are numbered from 1.
package struct ErasureProgress: Codable, Equatable, Sendable {
    package let partition: Int
    /// An owner has applied every erasure that was acknowledged.
    package let isOwner: Bool
    package let applied: UInt64
    /// The erasures up to this one have left the replica's files.
    package let purged: UInt64
    /// Nil in the primary. A standby's owner has everything that the primary had committed at this time.
    package let completeUntil: Timestamp?
}

extension Broker {
    /// The answer to `.purge`.
    package func onPurged(group: GroupID, isComplete: Bool) {
        context.replicas[group]?.purge?.answered(isComplete: isComplete)
    }

    /// One row for each of this shard's replicas of rooms.
    package var erasureProgress: [ErasureProgress] {
        var rows: [ErasureProgress] = []
        for replica in context.replicas.all {
            guard let owner = replica.roomOwner, let purge = replica.purge else { continue }
            let applied: UInt64 = owner.withState { $0.erasures.count }
            let row = ErasureProgress(
                partition: Int(owner.partition.rawValue),
                isOwner: owner.isServing,
                applied: applied,
                purged: purge.purged,
                completeUntil: copiedUntil(replica)
            )
            rows.append(row)
        }
        return rows
    }

    /// See `ErasureProgress.completeUntil`.
    func copiedUntil(_ replica: Replica) -> Timestamp? {
        guard !context.acceptsWrites, let region = context.control.region else { return nil }
        return replica.region?.status(region)?.completeUntil ?? 0
    }

    /// The ids of this cluster and of the one in the other region.
    package var regionIDs: (own: String?, peer: String?) {
        (context.control.cluster?.description, context.control.region?.peer?.description)
    }

    /// See `PartitionState.erased`. Nil unless this shard has a replica of the room.
    package func erased(in room: RoomName) -> ErasedMessages? {
        guard let owner = context.replicas[GroupID(partition: partition(of: room))]?.roomOwner else { return nil }
        return owner.withState { $0.erased(in: room) }
    }
}
