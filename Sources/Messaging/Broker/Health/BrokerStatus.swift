import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms

/// The state of a broker for status pages and metrics.
package struct BrokerStatus: Sendable {
    package struct Partition: Sendable {
        package var id: PartitionID
        /// The owner, as far as this node knows.
        package var owner: NodeID?
        /// The owner is reachable, but has not repeated its claim for several seconds.
        package var isOwnerSilent: Bool
        package var term: Term
        package var replicas: [NodeID]
        package var isLocal: Bool
        package var role: Role?
        package var commit: LogIndex
        package var applied: LogIndex
        package var lastIndex: LogIndex
        package var firstIndex: LogIndex
        package var rooms: Int
        /// The approximate size of the retained messages in the log.
        package var roomBytes: Int
        package var isDegraded: Bool
        package var isFaulty: Bool
        /// The disks of all reachable nodes with a replica are full.
        package var lacksDiskSpace: Bool
        /// The number of up-to-date replicas that are missing. Nil until the members are known.
        package var missingCopies: Int?
        /// Nil unless this node is the owner.
        package var load: PartitionLoad?
        /// The committed entries that each other replica has not confirmed. Empty unless this node leads.
        package var lags: [(node: NodeID, entries: UInt64)] = []
        package var commitLatency = Interval.zero

        /// The owner, unless it is silent. An owner that loses its quorum steps down without telling the other nodes.
        package var activeOwner: NodeID? { isOwnerSilent ? nil : owner }
    }

    /// The bytes that this shard's replicas of rooms keep in memory.
    package struct RoomMemory: Sendable {
        /// The rooms themselves, without what the other fields count.
        package var rooms = 0
        package var idempotencyKeys = 0
        package var recentMessages = 0
        package var foldedMessages = 0
        package var scheduledMessages = 0
        package var tables = 0
    }

    /// Sums over the key replicas of this shard. Counters start at zero when the node starts.
    package struct Keys: Sendable {
        package var count = 0
        /// Estimated.
        package var memory = 0
        package var maxMemory: Int64 = 0
        /// The highest share of `maxmemory` among the partitions that can evict nothing. From 1 on, writes fail.
        package var limitUsage = 0.0
        package var uses = KeyUseCounts()
        /// Invalidations from this shard that key partitions have yet to confirm.
        package var pendingInvalidations = 0
        /// Messages of the key partitions that this shard serves, which stored rooms have yet to confirm.
        package var pendingMessages = 0
        /// By the names of the categories.
        package var categories: [String: KeyUseCounts] = [:]
    }

    package struct Peer: Sendable {
        package var id: NodeID
        package var isUp: Bool
        package var isSuspected: Bool
    }

    package var node: NodeID
    package var readiness: Readiness.Verdict
    package var partitions: [Partition]
    package var keys: Keys
    package var peers: [Peer]
    package var controlLeader: NodeID?
    /// As for partitions. Only the control group's shard reports it.
    package var missingOfControl: Int?
    package var placementVersion: UInt64
    package var featureLevel: UInt16
    /// Replicas that differed from others, as this node has found as their leader.
    package var differences: [ReplicaDifference]
    /// Groups whose replicas differ without a majority that says which of them are right.
    package var openDifferences: [GroupID]
    package var sessions: Int
    /// The members of the rooms with presence that this shard owns.
    package var presenceMembers: Int
    /// The scheduled messages of the partitions that this shard owns.
    package var scheduledMessages: Int
    /// Those of them that are due, but whose rooms cannot be created.
    package var blockedMessages: Int
    /// The size of the largest sum of tables in one of this shard's partitions.
    package var largestTables: Int
    /// Gaps that subscribers were told about.
    package var gapsAnnounced: UInt64
    package var counters: BrokerCounters
    /// What the whole node has in flight.
    package var inFlight: InFlight.Amount
    package var overload: OverloadStatus
    package var disk: DiskCondition
    /// Milliseconds that each member's clock is ahead of the cluster's time, as far as this shard knows.
    package var clockSkews: [(node: NodeID, milliseconds: Int64)]
    /// The most that the time of a log owned here is ahead of the cluster's time. Wrong clocks cause this.
    package var logTimeLead: Interval
    /// The busiest rooms and keys that this shard owns.
    package var busiest: [NameLoad]
    /// The node's hot partitions. Only the control group's shard reports them, for all shards.
    package var hot: [PartitionID]
    /// How far the most loaded node is above the mean. Nil unless this node is the control leader.
    package var imbalance: Double?
    package var roomMemory = RoomMemory()
    /// See `BrokerEvent.awaitsVoters`.
    package var awaitedVoters: [NodeID] = []
}

extension [BrokerStatus] {
    /// The number of up-to-date replicas that the groups of the cluster lack, as a node's shards know it. Nil if some
    /// shard does not know.
    package var missingCopies: Int? {
        var sum = first { $0.missingOfControl != nil }?.missingOfControl
        for partition in flatMap(\.partitions) { sum = sum.flatMap { sum in partition.missingCopies.map { sum + $0 } } }
        return sum
    }
}
