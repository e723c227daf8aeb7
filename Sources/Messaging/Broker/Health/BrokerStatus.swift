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
        /// The owner is in reach, but has not said for some seconds that it is the owner.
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
        package var lacksRoom: Bool
        /// The number of up-to-date copies that are missing. Nil below feature level 3.
        package var missingCopies: Int?
        /// Nil unless this node is the owner.
        package var load: PartitionLoad?
    }

    /// Sums over the key replicas of this shard. Counters start at zero when the node starts.
    package struct Keys: Sendable {
        package var count = 0
        /// Estimated.
        package var memory = 0
        package var maxMemory: Int64 = 0
        package var uses = KeyUseCounts()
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
    package var placementEpoch: UInt64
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
    /// That of the whole node.
    package var backlog: Backlog.Amount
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
}

extension [BrokerStatus] {
    /// The number of up-to-date copies that the groups of the cluster lack, as a node's shards know it. Nil if some
    /// shard does not know.
    package var missingCopies: Int? {
        var sum = first { $0.missingOfControl != nil }?.missingOfControl
        for partition in flatMap(\.partitions) { sum = sum.flatMap { sum in partition.missingCopies.map { sum + $0 } } }
        return sum
    }
}

extension Broker {
    /// Only the state of the links to other nodes, for callers that poll often.
    package var peerStatus: [BrokerStatus.Peer] {
        peers.map { BrokerStatus.Peer(id: $0.id, isUp: $0.isUp, isSuspected: $0.isSuspected) }
    }

    package func status() -> BrokerStatus {
        var partitions: [BrokerStatus.Partition] = []
        for row in 0..<settings.allPartitions {
            let partition = PartitionID(UInt32(row))
            guard let relay = context.relays[partition] else { continue }
            let replica = context.replicas[GroupID(partition: partition)]
            partitions.append(
                BrokerStatus.Partition(
                    id: partition,
                    owner: relay.owner,
                    isOwnerSilent: relay.isOwnerSilent,
                    term: relay.ownerTerm,
                    replicas: placement?.replicas[row] ?? [],
                    isLocal: replica != nil,
                    role: replica?.raft.role,
                    commit: replica?.raft.commitIndex ?? 0,
                    applied: replica?.raft.appliedIndex ?? 0,
                    lastIndex: replica?.raft.lastIndex ?? 0,
                    firstIndex: replica?.raft.firstIndex ?? 0,
                    rooms: replica?.roomOwner?.state.roomCount ?? 0,
                    roomBytes: replica?.roomOwner?.state.retainedBytes ?? 0,
                    isDegraded: relay.isDegraded,
                    isFaulty: replica?.isFaulty ?? false,
                    lacksRoom: context.lacksRoom(partition),
                    missingCopies: copies.missing(of: relay),
                    load: replica?.owner.flatMap { $0.isServing ? $0.meter.load(of: partition) : nil }
                )
            )
        }
        return BrokerStatus(
            node: settings.node,
            readiness: readiness.verdict,
            partitions: partitions,
            keys: keysStatus(),
            peers: peerStatus,
            controlLeader: context.replicas.control?.raft.leader,
            missingOfControl: copies.missingOfControl,
            placementEpoch: placement?.epoch ?? 0,
            featureLevel: control.featureLevel,
            differences: comparison.differences,
            openDifferences: comparison.open,
            sessions: hub.sessionCount,
            presenceMembers: presenceMembers,
            scheduledMessages: context.replicas.all.reduce(0) { $0 + ($1.roomOwner?.scheduledCount ?? 0) },
            blockedMessages: context.replicas.all.reduce(0) { $0 + ($1.roomOwner?.blockedCount ?? 0) },
            largestTables: context.replicas.all.reduce(0) { max($0, $1.roomOwner?.withState { $0.tableBytes } ?? 0) },
            gapsAnnounced: hub.gapsAnnounced,
            counters: counters,
            backlog: hub.backlog.total,
            disk: context.disk,
            clockSkews: clock.skews(of: settings.node),
            logTimeLead: logTimeLead,
            busiest: context.busyNames.busiest,
            hot: hotPartitions.hot,
            imbalance: controlLeader?.imbalance
        )
    }

    private var logTimeLead: Interval {
        let times = context.replicas.all.compactMap { $0.isServing ? $0.owner?.newestTime : nil }
        return .milliseconds(max(times.max() ?? 0, wall) - wall)
    }

    private func keysStatus() -> BrokerStatus.Keys {
        var sum = BrokerStatus.Keys()
        for replica in context.replicas.all {
            guard let keys = replica.keyOwner?.state.keyspace else { continue }
            for database in 0..<Keyspace.databaseCount { sum.count += keys.keyCount(database) }
            sum.memory += keys.memoryEstimate
            sum.maxMemory += keys.configuration.maxMemory
            sum.uses.add(keys.statistics.total)
            for (category, uses) in zip(keys.categories.rows, keys.statistics.categories) {
                sum.categories[category.name, default: KeyUseCounts()].add(uses)
            }
        }
        return sum
    }

    /// True if some partition has no owner that this node can reach.
    package var isDegraded: Bool { context.relays.all.contains(where: \.isDegraded) }

    /// True if every partition of this shard has a reachable owner.
    package var isReady: Bool {
        placement != nil && context.relays.all.allSatisfy { $0.owner != nil }
    }

    /// The state machine of a local replica, for tests that compare replicas.
    package func partitionState(_ partition: PartitionID) -> PartitionState? {
        context.replicas[GroupID(partition: partition)]?.roomOwner?.state
    }

    package func keyPartition(_ partition: PartitionID) -> KeyPartition? {
        context.replicas[GroupID(partition: partition)]?.keyOwner?.state
    }

    package func raftNode(_ group: GroupID) -> RaftNode? { context.replicas[group]?.raft }

    package func isServing(_ partition: PartitionID) -> Bool {
        context.replicas[GroupID(partition: partition)]?.isServing ?? false
    }
}
