import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms

/// Assembles a `BrokerStatus` from the parts of a broker, and tells the hubs about an `Outage`.
final class StatusReporter {
    private var readiness = Readiness()
    private var outage = Outage()
    /// The partitions of this shard that the hubs know as lost.
    private var unserved: Set<PartitionID> = []

    private let context: ShardContext
    private let timekeeper: Timekeeper
    private let controlAgent: ControlAgent
    private let replicaCount: ReplicaCount
    private let comparison: ReplicaComparison
    private let load: LoadMonitor
    private let overload: OverloadMonitor

    init(
        _ context: ShardContext,
        timekeeper: Timekeeper,
        controlAgent: ControlAgent,
        replicaCount: ReplicaCount,
        comparison: ReplicaComparison,
        load: LoadMonitor,
        overload: OverloadMonitor
    ) {
        self.context = context
        self.timekeeper = timekeeper
        self.controlAgent = controlAgent
        self.replicaCount = replicaCount
        self.comparison = comparison
        self.load = load
        self.overload = overload
    }

    func updateReadiness() {
        readiness.judge(context)
        updateOutage()
    }

    /// Which verdicts send clients to other nodes.
    private var standing: Outage.Standing {
        switch readiness.verdict {
        case .ready: .ready
        case .cutOff: .cutOff
        default: .other
        }
    }

    private func updateOutage() {
        let hadBeenDue = outage.hasBeenDue
        outage.note(standing, at: context.now, context.settings.outage)
        if outage.hasBeenDue, !hadBeenDue { context.output.events.append(.clientsStranded) }
        context.hub.isInOutage = outage.isOn
        let current: Set<PartitionID> = outage.isDue ? context.relays.unservedRoomPartitions : []
        guard current != unserved else { return }
        let change = HubMessage.outage(lost: current.subtracting(unserved), found: unserved.subtracting(current))
        unserved = current
        for hub in 0..<context.settings.shards { context.notify(change, to: hub) }
    }

    var peerStatus: [BrokerStatus.Peer] {
        context.peers.map { BrokerStatus.Peer(id: $0.id, isUp: $0.isUp, isSuspected: $0.isSuspected) }
    }

    func status() -> BrokerStatus {
        var partitions: [BrokerStatus.Partition] = []
        for row in 0..<context.settings.allPartitions {
            let partition = PartitionID(UInt32(row))
            guard let relay = context.relays[partition] else { continue }
            let replica = context.replicas[GroupID(partition: partition)]
            partitions.append(
                BrokerStatus.Partition(
                    id: partition,
                    owner: relay.owner,
                    isOwnerSilent: relay.isOwnerSilent,
                    term: relay.ownerTerm,
                    replicas: context.control.placement?.replicas[row] ?? [],
                    isLocal: replica != nil,
                    role: replica?.raft.role,
                    commit: replica?.raft.commitIndex ?? 0,
                    applied: replica?.raft.appliedIndex ?? 0,
                    lastIndex: replica?.raft.lastIndex ?? 0,
                    firstIndex: replica?.raft.firstIndex ?? 0,
                    rooms: replica?.roomOwner?.withState { $0.roomCount } ?? 0,
                    roomBytes: replica?.roomOwner?.withState { $0.retainedBytes } ?? 0,
                    isDegraded: relay.isDegraded,
                    isFaulty: replica?.isFaulty ?? false,
                    lacksDiskSpace: context.lacksDiskSpace(partition),
                    missingCopies: replicaCount.missing(of: relay),
                    load: replica?.owner.flatMap { $0.isServing ? $0.meter.load(of: partition) : nil },
                    lags: replica.map(lags) ?? [],
                    commitLatency: replica?.commitTimer.latest ?? .zero
                )
            )
        }
        return BrokerStatus(
            node: context.settings.node,
            readiness: readiness.verdict,
            partitions: partitions,
            keys: keysStatus(),
            peers: peerStatus,
            controlLeader: context.replicas.control?.raft.leader,
            missingOfControl: replicaCount.missingOfControl,
            placementVersion: context.control.placement?.version ?? 0,
            featureLevel: context.control.featureLevel,
            differences: comparison.differences,
            openDifferences: comparison.open,
            sessions: context.hub.sessionCount,
            presenceMembers: presenceMembers,
            scheduledMessages: context.replicas.all.reduce(0) { $0 + ($1.roomOwner?.scheduledCount ?? 0) },
            blockedMessages: context.replicas.all.reduce(0) { $0 + ($1.roomOwner?.blockedCount ?? 0) },
            largestTables: context.replicas.all.reduce(0) { max($0, $1.roomOwner?.withState { $0.tableBytes } ?? 0) },
            gapsAnnounced: context.hub.gapsAnnounced,
            counters: context.counters,
            inFlight: context.hub.inFlight.total,
            overload: overload.status,
            disk: context.disk,
            clockSkews: timekeeper.skews,
            logTimeLead: logTimeLead,
            busiest: context.busyNames.busiest,
            hot: load.hot,
            imbalance: controlAgent.controlLeader?.imbalance,
            roomMemory: roomMemory,
            awaitedVoters: context.replicas.awaitedVoters
        )
    }

    private func lags(of replica: Replica) -> [(node: NodeID, entries: UInt64)] {
        let commit = replica.raft.commitIndex
        let followers = replica.raft.status().peers.filter { $0.id != context.settings.node }
        return followers.map { ($0.id, commit - min(commit, $0.match)) }
    }

    private var roomMemory: BrokerStatus.RoomMemory {
        var memory = BrokerStatus.RoomMemory()
        for replica in context.replicas.all {
            replica.roomOwner?.withState { state in
                memory.rooms += state.roomCount * PartitionState.bytesPerRoom
                memory.idempotencyKeys += state.idempotencyBytes
                memory.recentMessages += state.tailBytes
                memory.foldedMessages += state.foldedBytes
                memory.scheduledMessages += state.scheduledBytes
                memory.tables += state.tableBytes
            }
        }
        return memory
    }

    /// The number of members in the rooms that this shard owns.
    private var presenceMembers: Int {
        context.replicas.all.reduce(0) { $0 + ($1.roomOwner?.presence?.memberCount ?? 0) }
    }

    private var logTimeLead: Interval {
        let times = context.replicas.all.compactMap { $0.isServing ? $0.owner?.newestTime : nil }
        return .milliseconds(max(times.max() ?? 0, context.wall) - context.wall)
    }

    private func keysStatus() -> BrokerStatus.Keys {
        var sum = BrokerStatus.Keys()
        sum.pendingInvalidations = context.roomInvalidator?.pendingCount ?? 0
        for replica in context.replicas.all {
            guard let keys = replica.keyOwner?.state.keyspace else { continue }
            for database in 0..<Keyspace.databaseCount { sum.count += keys.keyCount(database) }
            sum.memory += keys.memoryEstimate
            sum.maxMemory += keys.configuration.maxMemory
            sum.limitUsage = max(sum.limitUsage, keys.limitUsage)
            sum.uses.add(keys.statistics.total)
            if replica.isServing { sum.pendingInvalidations += replica.keyOwner?.state.pendingInvalidations.count ?? 0 }
            if replica.isServing { sum.pendingMessages += keys.messages.count }
            for (category, uses) in zip(keys.categories.rows, keys.statistics.categories) {
                sum.categories[category.name, default: KeyUseCounts()].add(uses)
            }
        }
        return sum
    }
}
