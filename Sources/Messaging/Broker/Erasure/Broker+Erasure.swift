import Hubs
import Keys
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
    /// See `ErasureLedger.finished`.
    package var finished: UInt64?
}

/// How far one replica of keys has got with dropping the commands that have published to stored rooms.
package struct KeyPurgeProgress: Codable, Equatable, Sendable {
    package let partition: Int
    package let isOwner: Bool
    /// The number of messages that the partition has published.
    package let published: UInt64
    /// The messages up to this one have left the replica's files.
    package let purged: UInt64
    /// The `erasures` of the last request, once that is fulfilled. Otherwise 0.
    package let erasures: UInt64
    /// As in `ErasureProgress`.
    package let completeUntil: Timestamp?
}

/// How far one replica has got with dropping the log from before its state was replaced. That log may have writes which
/// a forced promotion has lost, and of which the state knows nothing.
package struct FormerLogProgress: Codable, Equatable, Sendable {
    package let partition: Int
    /// See `CopyState.resetAt`.
    package let resetAt: LogIndex
    /// The last `resetAt` whose former log has left the replica's files.
    package let purged: LogIndex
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
                completeUntil: copiedUntil(replica),
                finished: owner.withState { $0.erasures.finished }
            )
            rows.append(row)
        }
        return rows
    }

    /// Changes whenever the partitions that this shard owns may have new erasures to finish. 0 if they have none.
    package var erasureVersion: UInt64 {
        var version: UInt64 = 0
        for replica in context.replicas.all {
            guard let owner = replica.roomOwner, owner.isServing else { continue }
            let count: UInt64 = owner.withState { $0.erasures.count }
            if count > 0 {
                version &+= SplitMix64.mix(count &+ UInt64(owner.term) << 32 &+ (context.acceptsWrites ? 1 << 31 : 0))
            }
        }
        return version
    }

    /// See `ErasureProgress.completeUntil`.
    private func copiedUntil(_ replica: Replica) -> Timestamp? {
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

    // MARK: Keys

    /// One row for each of this shard's replicas of keys.
    package var keyPurgeProgress: [KeyPurgeProgress] {
        var rows: [KeyPurgeProgress] = []
        for replica in context.replicas.all {
            guard let owner = replica.keyOwner, let purge = replica.purge else { continue }
            let published: UInt64 = owner.withState { $0.keyspace.messages.lastNumber }
            let row = KeyPurgeProgress(
                partition: Int(owner.partition.rawValue),
                isOwner: owner.isServing,
                published: published,
                purged: purge.purged,
                erasures: purge.servedErasures,
                completeUntil: copiedUntil(replica)
            )
            rows.append(row)
        }
        return rows
    }

    /// See `KeyPurgeSchedule`. A replica that lags behind ignores the request, and one that restarts or gets another
    /// state forgets it, so repeat it until `keyPurgeProgress` is satisfactory.
    package func purgeKeys(of partition: PartitionID, messages: UInt64, erasures: UInt64) {
        guard let replica = context.replicas[GroupID(partition: partition)], let owner = replica.keyOwner else {
            return
        }
        let published: UInt64 = owner.withState { $0.keyspace.messages.lastNumber }
        guard messages <= published else { return }
        replica.purge?.request(messages: messages, erasures: erasures)
        replica.scheduleWork()
    }

    // MARK: Former logs

    /// One row for each of this shard's replicas of rooms or keys.
    package var formerLogProgress: [FormerLogProgress] {
        var rows: [FormerLogProgress] = []
        for replica in context.replicas.all {
            guard let owner = replica.owner, let purge = replica.purge else { continue }
            let number = Int(owner.partition.rawValue)
            rows.append(FormerLogProgress(partition: number, resetAt: owner.copy.resetAt, purged: purge.purgedReset))
        }
        return rows
    }

    /// Repeat it until `formerLogProgress` is satisfactory, because a replica may lag behind or restart.
    package func purgeFormerLog(of partition: PartitionID) {
        guard let replica = context.replicas[GroupID(partition: partition)] else { return }
        replica.purge?.requestFormerLog()
        replica.scheduleWork()
    }
}
