import Keys
import Primitives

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

extension Broker {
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
        replica.mark()
    }
}
