import Broker
import Hubs
import Keys
import LogStorage
import Primitives
import Raft
import Rooms

/// The shape of one cluster and its workload, drawn from the seed: sizes, limits and timers. The draws do not depend on
/// the scenario's features and faults, so that a scenario keeps its shape while it shrinks.
struct Swarm {
    static let bestEffortRoom = "be:a"

    var nodes: Int
    /// Nodes that may join later.
    var spares: Int
    var partitions: Int
    /// Partitions of Redis keys, numbered after the room partitions.
    var keyPartitions: Int { broker.keyPartitions }
    var allPartitions: Int { partitions + keyPartitions }
    /// Shard counts that nodes cycle through, moving to the next on a restart.
    var shards: [Int]
    var hasSlowShards = false
    var replicationFactor: Int
    /// The feature level of the binaries with which the cluster is founded.
    var firstLevel: UInt16
    /// The scenario's repeated faults, as far as this cluster can suffer them.
    var faults: [Fault]
    /// The typical time between faults.
    var faultSpacing: Interval
    var faultPhase: Interval
    var tick: Interval
    var latency: Interval
    var syncTime: Interval
    var log: LogSettings
    /// Nodes, partitions and seeds are filled in per node.
    var broker: BrokerSettings
    /// A majority of the clocks is correct at all times, so TTLs are accurate despite clock jumps.
    var agreesOnTime: Bool

    /// The stored rooms.
    var rooms: [String]
    var publishers: Int
    var subscribers: Int
    var kinds: [Publisher.Kind]
    var habits: [Habit]
    var publishSpacing: Interval
    var payload: Int

    /// What clients do now and then.
    enum Habit { case resubscribe, readSlowly, restartProducer, filter, delta }

    init(_ scenario: Scenario, standbyOf primary: Swarm? = nil) {
        var random = Xoshiro256(seed: SplitMix64.mix(primary == nil ? scenario.seed : ~scenario.seed) &+ 1)
        nodes = random.pick([1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 7])
        if primary == nil, Scenario.prefersOneNode(scenario.seed) { nodes = 1 }
        replicationFactor = min(nodes, random.pick([1, 2, 3, 3, 3, 3, 3, 3]))
        if scenario.faults.contains(where: \.needsMajority) { (nodes, replicationFactor) = (max(nodes, 3), 3) }
        spares = random.pick([1, 1, 2, 3]) * (scenario.has(.join) ? 1 : 0)
        partitions = random.pick([1, 1, 1, 1, 1, 2, 2, 2, 4, 4, 8, 16])
        shards = (0..<5).map { _ in random.pick([1, 2, 2, 3, 3, 8, 70]) }
        if random.chance(2, in: 3) { shards = [1] }
        hasSlowShards = SplitMix64.mix(scenario.seed &+ 4) % 3 != 0
        if scenario.has(.standby) {
            (partitions, shards) = (primary?.partitions ?? min(partitions, 4), shards.map { min($0, 3) })
        }
        let oldest = FeatureLevel.oldestServed
        firstLevel = UInt16(random.pick(Int(oldest)...Int(FeatureLevel.newest) - 1))
        // Either region may be upgraded first.
        if !scenario.has(.upgrade) || primary?.firstLevel ?? 0 == oldest && random.chance(1, in: 3) {
            firstLevel = FeatureLevel.newest
        }

        faults = scenario.faults.filter(\.isRepeated)
        if nodes == 1 { faults.removeAll(where: \.isBetweenNodes) }
        // A restored majority waits for the vote of every replica, and a damaged one has none.
        if scenario.has(.restoredMajority) { faults.removeAll { $0 == .bitFlip } }
        // Together with a clock that stands still, a wrong one could form a majority.
        if scenario.has(.suspension) { faults.removeAll { $0 == .clockJump } }
        agreesOnTime = nodes >= 3 && !faults.contains(.leave)
        if !agreesOnTime, scenario.has(.standby) { faults.removeAll { $0 == .clockJump } }
        faultSpacing = .milliseconds(random.pick([150, 300, 600, 900]))
        faultPhase = .milliseconds(random.pick([2000, 3000, 5000]))
        // A clone takes 4 s to conclude that its original is running, and a switch-over needs all groups of both
        // clusters to work at the same time.
        if scenario.has(.clonedDisk) || scenario.has(.standby) {
            faultSpacing = faultSpacing * 2
            faultPhase = faultPhase + .seconds(2)
        }
        if scenario.has(.longPause) || scenario.has(.suspension) { faultPhase = faultPhase + .seconds(4) }
        tick = random.pick([.milliseconds(10), .milliseconds(20)])
        latency = random.pick([.microseconds(100), .microseconds(500), .milliseconds(2), .milliseconds(5)])
        syncTime = random.pick([.microseconds(200), .milliseconds(1), .milliseconds(4), .milliseconds(10)])
        log = Swarm.drawLog(&random)

        var namespaces = Swarm.drawNamespaces(&random)
        if scenario.has(.edits) {
            namespaces = NamespaceTable(namespaces.policies + [EditModel.policy(seed: scenario.seed)])
        }
        if scenario.has(.sidebar) { namespaces = NamespaceTable(namespaces.policies + [SidebarModel.policy]) }
        if scenario.has(.plainChannels) { namespaces = NamespaceTable(namespaces.policies + [ChannelVisitor.policy]) }
        rooms = Swarm.drawRooms(&random)
        (publishers, subscribers) = (random.pick(2...7), random.pick(1...6))
        kinds = [.plain, .keyed, .stamped].filter { _ in random.chance(2, in: 3) }
        habits = [.resubscribe, .readSlowly, .restartProducer].filter { _ in random.chance(2, in: 3) }
        // Both regions agree on these.
        if SplitMix64.mix(scenario.seed &+ 2) % 3 == 0 { habits.append(.filter) }
        if SplitMix64.mix(scenario.seed &+ 3) % 3 == 0 { habits.append(.delta) }
        publishSpacing = random.pick([.milliseconds(5), .milliseconds(20), .milliseconds(50)])
        payload = random.pick([8, 40, 300])

        let defaults = Swarm.defaultBroker(nodes, partitions, replicationFactor, namespaces)
        broker = Swarm.drawBroker(&random, from: defaults)
        broker.foldedBytesPerPartition = [0, 400, 3000, 1 << 20][Int(SplitMix64.mix(scenario.seed &+ 7) % 4)]
        // With one chunk in flight, slow links or disks would need minutes for a snapshot in tiny chunks, and
        // for a sweep that moves one entry at a time.
        if latency + syncTime > .milliseconds(3) {
            broker.snapshotChunkBytes = max(broker.snapshotChunkBytes, 1000)
            broker.moveBytes = max(broker.moveBytes, 300)
        }
        // No run reaches these limits, but owners have to write them to their logs, and replicas have to keep them.
        if SplitMix64.mix(scenario.seed &+ 9).isMultiple(of: 2) {
            (broker.idempotencyLimit, broker.scriptInstructions) = (64 << 20, 50_000_000)
        }
        drawKeys(&random, scenario)
        if scenario.has(.standby) { drawRegion(&random, primary) }
        if scenario.has(.lifecycle) { broker.lifecycleRoom = LifecycleCheck.room }
        if !keepsTime {
            // A one-hour jump exceeds the lifetime of idempotency keys, so these runs cannot guarantee deduplication.
            kinds.removeAll { $0 == .keyed }
            // Also, messages that one owner reported as expired could reappear under an owner whose clock is behind.
            rooms.removeAll { $0.hasPrefix("short:") }
        }
        if kinds.isEmpty { kinds = [.stamped] }
    }

    /// A cluster of this size with the default settings, and one room.
    init(productionNodes count: Int, seed: UInt64) {
        self.init(Scenario(seed: seed, only: []))
        nodes = count
        shards = [1]
        replicationFactor = 3
        agreesOnTime = true
        // About ten for each node, as `cluster.partitions` advises.
        partitions = 1
        while partitions < 8 * count { partitions *= 2 }
        (habits, rooms) = ([], ["room-0"])
        tick = .milliseconds(20)
        latency = .microseconds(500)
        syncTime = .milliseconds(1)
        publishSpacing = .milliseconds(10)
        payload = 128
        log = LogSettings()
        // Simulated disks are in memory.
        log.walFileSize = 256 << 10
        broker = Swarm.defaultBroker(nodes, partitions, replicationFactor, broker.hub.namespaces)
        broker.keyPartitions = 0
    }

    private mutating func drawKeys(_ random: inout Xoshiro256, _ scenario: Scenario) {
        broker.keyPartitions =
            [Feature.keys, .scripts, .mirrors, .locks, .replicaReads].contains(where: scenario.has) ? 1 : 0
        if scenario.has(.replicaReads) { broker.replicaReadLag = ReplicaReader.lag }
        if scenario.has(.mirrors) { broker.mirrors = [MirrorSettings(prefix: [], room: MirrorCheck.room)] }
        broker.pollInterval = random.pick([.milliseconds(100), .milliseconds(500)])
        broker.waiterLease = random.pick([.milliseconds(300), .milliseconds(1500)])
        if random.chance(1, in: 3) { broker.keyAck = .owner }
        // Evict only keys with a TTL. The keys whose histories are checked have none, except for locks.
        let policies: [KeyspaceConfiguration.MemoryPolicy] = [
            .volatileLRU, .volatileLFU, .volatileRandom, .volatileTTL,
        ]
        if random.chance(1, in: 3) { broker.keyMemory = MemoryLimit(bytes: 60 << 10, policy: random.pick(policies)) }
        // Depending on this argument count, all commands, most writes or no commands count as slow.
        broker.slowElements = random.pick([2, 3, 20_000, 20_000])
        guard scenario.has(.locks) else { return }
        broker.keyAck = .quorum
        broker.keyMemory = MemoryLimit()
        broker.slowElements = LockClient.slowArguments
        // Leaves a log to replay.
        broker.snapshotEntries = 1000
        broker.snapshotBytes = 64 << 20
        broker.cleanup = .seconds(3)
    }

    private mutating func drawRegion(_ random: inout Xoshiro256, _ primary: Swarm?) {
        broker.region.address = primary == nil ? "east" : "west"
        broker.region.retainedBytes = random.pick([0, 5000, 1 << 30, 1 << 30])
        broker.region.batchBytes = random.pick([1000, 256 << 10])
        broker.region.windowBytes = random.pick([4000, 8 << 20])
        broker.region.batchInterval = .milliseconds(random.pick([10, 50]))
        broker.region.heartbeat = .milliseconds(150)
        broker.region.silenceLimit = .seconds(1)
        broker.region.streamTimeout = .milliseconds(random.pick([1200, 5000]))
        broker.region.switchOverTimeout = .milliseconds(random.pick([2000, 4000]))
        guard let primary else { return }
        broker.region.startsAsStandby = true
        (rooms, faultPhase, broker.hub.namespaces) = (primary.rooms, primary.faultPhase, primary.broker.hub.namespaces)
        (broker.keyAck, broker.keyMemory) = (primary.broker.keyAck, primary.broker.keyMemory)
        broker.hub.requestTimeout = primary.broker.hub.requestTimeout
    }

    private static let timelyFaults: [Fault] = [.kill, .reset, .resign, .diskStall]

    /// No fault makes owners disagree on the time by more than a few milliseconds.
    var keepsExactTime: Bool { nodes + spares == 1 ? keepsTime : faults.allSatisfy(Swarm.timelyFaults.contains) }
    /// The log's time is right, give or take a network delay.
    var keepsTime: Bool { (agreesOnTime || !faults.contains(.clockJump)) && !faults.contains(.suspension) }
    var restoresDisks: Bool { [Fault.restoredDisk, .clonedDisk, .suspension].contains(where: faults.contains) }

    var partitionIDs: [PartitionID] { (0..<UInt32(allPartitions)).map { PartitionID($0) } }

    func partition(of room: RoomName) -> PartitionID { broker.hub.map.partition(of: room) }

    var shape: String {
        "\(nodes) + \(spares) nodes, \(partitions) partitions, \(shards) shards, RF \(replicationFactor), "
            + "level \(firstLevel)"
    }

    /// Only its expiring messages keep the room alive, so it can be deleted and recreated with a new epoch.
    func mayEnd(_ room: String) -> Bool { room.hasPrefix("short:") }

    /// Such a room is only published to and read, so that it really gets deleted.
    func isLonely(_ room: String) -> Bool { mayEnd(room) && room.utf8.last! % 2 == 0 }

    private static func drawNamespaces(_ random: inout Xoshiro256) -> NamespaceTable {
        NamespaceTable([
            NamespacePolicy(prefix: Array("be:".utf8), deliveryClass: .bestEffort),
            NamespacePolicy(prefix: Array("few:".utf8), retentionCount: random.pick([1, 3, 10, 70])),
            NamespacePolicy(prefix: Array("short:".utf8), retentionMilliseconds: random.pick([300, 2000])),
            NamespacePolicy(prefix: Array("small:".utf8), retentionBytes: random.pick([500, 5000])),
            NamespacePolicy(deliveryClass: .guaranteed),
        ])
    }

    private static func drawRooms(_ random: inout Xoshiro256) -> [String] {
        var rooms = ["room-0"]
        for prefix in ["room-", "few:", "short:", "small:", "room-"] where random.chance(1, in: 2) {
            for _ in 0...random.below(2) { rooms.append("\(prefix)\(rooms.count)") }
        }
        return rooms
    }

    private static func drawLog(_ random: inout Xoshiro256) -> LogSettings {
        var log = LogSettings()
        log.walFileSize = random.pick([8 << 10, 32 << 10, 128 << 10])
        log.flushStepBytes = random.pick([1 << 10, 16 << 10, 1 << 20])
        log.mergeFanIn = random.pick([2, 4, 8])
        log.mergeLimit = random.pick([16 << 10, 1 << 20])
        log.spareFiles = random.pick([0, 1])
        log.snapshotsKept = random.pick([1, 2])
        log.restoreBudget = random.pick([0, 4 << 10, 64 << 20])
        return log
    }

    private static func defaultBroker(
        _ nodes: Int,
        _ partitions: Int,
        _ replicationFactor: Int,
        _ namespaces: NamespaceTable
    ) -> BrokerSettings {
        let ids = (1...nodes).map { NodeID(UInt64($0)) }
        return BrokerSettings(
            node: ids[0],
            nodes: ids.map { ClusterNode(id: $0, name: "n\($0)") },
            controlVoters: Array(ids.prefix(5)),
            hub: HubSettings(map: PartitionMap(partitions: partitions), namespaces: namespaces),
            replicationFactor: replicationFactor,
            seed: 0
        )
    }

    private static func drawBroker(_ random: inout Xoshiro256, from defaults: BrokerSettings) -> BrokerSettings {
        var settings = defaults
        let partitions = settings.hub.map.partitions
        // All timers are a third of the production ones or less, so that more happens in a virtual second.
        var raft = RaftSettings(electionTicks: random.pick([6, 10]), heartbeatTicks: 2)
        raft.maxEntriesBytesPerMessage = random.pick([1, 200, 4 << 10, 256 << 10])
        raft.maxInflightMessages = random.pick([1, 2, 8, 256])
        raft.maxInflightBytes = random.pick([400, 4 << 20])
        raft.maxUncommittedBytes = random.pick([1 << 10, 16 << 10, 16 << 20])
        raft.maxCommittedBytesPerReady = random.pick([1, 500, 1 << 20])
        settings.dataRaft = raft
        settings.controlRaft = raft
        settings.gossips = true
        settings.raftTick = .milliseconds(20)
        settings.keepalive = .milliseconds(40)
        settings.quiesceAfter = .milliseconds(150)
        settings.suspectAfter = .milliseconds(random.pick([100, 200]))
        settings.rankDelay = .milliseconds(random.pick([10, 30]))
        settings.ownersInterval = .milliseconds(300)
        settings.comparisonInterval = .seconds(2)
        settings.scrubInterval = .seconds(5)
        settings.degradedAfter = .milliseconds(500)
        settings.outage.delay = .milliseconds(200)
        settings.outage.calm = .seconds(1)
        settings.hub.requestTimeout = .milliseconds(random.pick([500, 2000]))
        settings.cursorFlush = .milliseconds(random.pick([50, 300]))
        // Housekeeping writes an entry per partition. If it ran too often, many partitions on a slow disk would never
        // all be idle together.
        settings.housekeeping = max(.milliseconds(random.pick([200, 1000])), .milliseconds(50 * UInt64(partitions)))
        settings.rebalanceInterval = .milliseconds(random.pick([300, 1000]))
        settings.publishWindow = random.pick([2, 16, 16_384])
        settings.batchBytes = random.pick([1, 300, 128 << 10])
        // Runs with small entries also have to spread their work over turns.
        if settings.batchBytes == 300 { settings.hub.workLimit = 16 }
        settings.hub.historyLimit = random.pick([1, 3, 20, 1000])
        settings.fetchBytes = random.pick([100, 2000, 256 << 10])
        settings.tailBytesPerPartition = random.pick([0, 500, 4000, 40 << 10, 4 << 20])
        settings.snapshotEntries = random.pick([3, 10, 50, 1000])
        settings.snapshotBytes = random.pick([1000, 64 << 20])
        settings.keySnapshotBytes = 0
        settings.snapshotChunkBytes = random.pick([50, 1000, 512 << 10])
        settings.vacancy = .milliseconds(random.pick([50, 200, 2000]))
        settings.registrationTime = .milliseconds(random.pick([200, 1000]))
        settings.cleanup = .milliseconds(random.pick([100, 500, 3000]))
        settings.erasureDelay = .milliseconds(400)
        settings.sweepBytes = random.pick([300, 5000, 8 << 20])
        settings.moveBytes = random.pick([1, 300, 128 << 10])
        settings.controlInterval = random.pick([.milliseconds(40), .milliseconds(200)])
        settings.replaceAfter = random.pick([.milliseconds(700), SimulatedCluster.longAway])
        settings.takeNameAfter = .milliseconds(300)
        settings.parallelSyncs = random.pick([1, 2, 8])
        settings.transferRate = random.pick([20_000, 1 << 20, 64 << 20])
        settings.catchUpEntries = random.pick([0, 4, 64])
        // With long leases, promises are still open when elections begin.
        settings.leasePromise = .milliseconds(random.pick([20, 20, 100, 500]))
        settings.longApplyBytes = random.pick([1, 200, 2048])
        settings.pendingBytes = random.pick([4 << 10, 64 << 20, 64 << 20])
        settings.link = LinkLimits(capacity: random.pick([2 << 10, 64 << 20, 64 << 20]))
        settings.link.smallPayload = 1
        // Even the smallest bulk message uses the bulk lane.
        settings.link.bulkBytes = 1
        return settings
    }
}
