import Broker
import Hubs
import Keys
import LogStorage
import Primitives
import Raft
import Rooms

/// The shape of one run, drawn from its seed: cluster, limits, timers, which faults and operations take part.
struct Swarm {
    var nodes: Int
    /// Nodes that may join later.
    var spares = 0
    var partitions: Int
    /// Partitions of Redis keys, numbered after the room partitions.
    var keyPartitions = 0
    var allPartitions: Int { partitions + keyPartitions }
    /// Shard counts that nodes cycle through, moving to the next on a restart.
    var shards: [Int]
    var replicationFactor: Int
    var namespaces: NamespaceTable
    var rooms: [String]
    var faults: [Fault]
    var operations: [Operation]
    /// The typical time between faults.
    var faultSpacing: Interval
    var faultPhase: Interval
    var tick: Interval
    var latency: Interval
    var syncTime: Interval
    var publishers: Int
    var subscribers: Int
    var publishSpacing: Interval
    var payload: Int
    var log = LogSettings()
    /// Nodes, partitions and seeds are filled in per node.
    var broker: BrokerSettings

    /// A majority of the clocks is correct at all times, so TTLs are accurate despite clock jumps.
    var agreesOnTime: Bool

    init(random: inout Xoshiro256, options: SimulationOptions, standbyOf primary: Swarm?) {
        nodes = random.pick([1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 6, 7])
        let needsThree = options.isLiveness || options.planted != nil || options.changesLog || options.rollsBack
        if needsThree { nodes = max(nodes, 3) }
        partitions = random.pick([1, 1, 1, 2, 2, 4, 8, 16])
        if options.hasStandby { partitions = primary?.partitions ?? min(partitions, 4) }
        let isSharded = partitions > 1 && random.chance(1, in: 4)
        // Draw from a copy of the generator, so that the rest of the seed's run is unaffected.
        var aside = random
        shards = isSharded || aside.chance(1, in: 6) ? (0..<5).map { _ in aside.pick([1, 2, 2, 3, 3, 8, 70]) } : [1]
        replicationFactor = min(nodes, random.pick([1, 2, 3, 3, 3, 3, 3, 3]))
        if needsThree { replicationFactor = 3 }
        namespaces = primary?.namespaces ?? Swarm.drawNamespaces(&random)
        rooms = primary?.rooms ?? Swarm.drawRooms(&random)

        faults = Fault.allCases.filter { $0 != .rollBack && $0 != .cloneDisk && random.chance(1, in: 2) }
        operations = Operation.allCases.filter { _ in random.chance(2, in: 3) }
        if nodes == 1 { faults.removeAll { $0.isBetweenNodes } }
        if replicationFactor < 3 || nodes < 3 { faults.removeAll { $0 == .bitFlip } }
        agreesOnTime = nodes >= 3 && !faults.contains(.leave)
        // A one-hour jump exceeds the lifetime of idempotency keys, so these runs cannot guarantee deduplication.
        if faults.contains(.clockJump), !agreesOnTime {
            operations.removeAll { $0 == .keyedPublish }
            // Also, messages that one owner reported as expired could reappear under an owner whose clock is behind.
            rooms.removeAll { $0.hasPrefix("short:") }
        }
        if !operations.contains(where: { $0.rawValue <= Operation.stampedPublish.rawValue }) {
            operations.append(.stampedPublish)
        }
        switch options.planted {
        case .skipFsync: Swarm.add([.powerCut, .blackout], to: &faults)
        case .countOldTerm: Swarm.add([.leaderChurn, .slowLink, .oneWay, .kill], to: &faults)
        case .forgetProducers:
            Swarm.add([.kill, .leaderChurn], to: &faults)
            Swarm.add([.stampedPublish], to: &operations)
        case .serveBeforeNoop:
            Swarm.add([.leaderChurn, .kill, .slowLink, .pause], to: &faults)
            Swarm.add([.readHead], to: &operations)
        case .ignoreDamage: Swarm.add([.bitFlip, .kill], to: &faults)
        case .trustOldDisk, .trustCopy, .readAheadOfLog, .stampOnArrival, .ignoreReplay, nil: break
        }
        // No node may leave between an image and its use.
        if options.rollsBack {
            faults = [.rollBack, .rollBack, .cloneDisk, .kill, .pause, .isolate, .split, .slowLink]
            // With other faults, a clone's original would rarely stay up long enough for the clone to be refused.
            if random.chance(1, in: 4) { faults = [.cloneDisk, .slowLink] }
        }
        if options.planted == nil, faults.contains(.join) { spares = random.pick([1, 1, 2, 3]) }
        faultSpacing = random.pick([.milliseconds(150), .milliseconds(300), .milliseconds(600)])
        // A clone takes 4 s to conclude that its original is running.
        let phases: [UInt64] = options.rollsBack ? [4000, 8000] : [3000, 4000, 6000]
        faultPhase = options.faultPhase ?? .milliseconds(random.pick(phases))
        tick = random.pick([.milliseconds(10), .milliseconds(20)])
        latency = random.pick([.microseconds(100), .microseconds(500), .milliseconds(2), .milliseconds(5)])
        syncTime = random.pick([.microseconds(200), .milliseconds(1), .milliseconds(4), .milliseconds(10)])
        publishers = random.pick(2...7)
        subscribers = random.pick(1...6)
        publishSpacing = random.pick([.milliseconds(5), .milliseconds(20), .milliseconds(50)])
        payload = random.pick([8, 40, 300])
        log = Swarm.drawLog(&random)
        broker = Swarm.drawBroker(&random, from: Swarm.defaultBroker(nodes, partitions, replicationFactor, namespaces))
        if operations.contains(.keys) { keyPartitions = 1 }
        broker.keyPartitions = keyPartitions
        broker.pollInterval = random.pick([.milliseconds(100), .milliseconds(500)])
        broker.waiterLease = random.pick([.milliseconds(300), .milliseconds(1500)])
        if options.planted == nil, random.chance(1, in: 3) { broker.keyAck = .owner }
        broker.controlInterval = random.pick([.milliseconds(40), .milliseconds(200)])
        broker.replaceAfter = random.pick([.milliseconds(700), Simulation.longAway])
        broker.takeNameAfter = .milliseconds(300)
        broker.parallelSyncs = random.pick([1, 2, 8])
        broker.transferRate = random.pick([20_000, 1 << 20, 64 << 20])
        broker.catchUpEntries = random.pick([0, 4, 64])
        // Evict only keys with a TTL. The keys whose histories are checked have none.
        if random.chance(1, in: 3) {
            let policy: KeyspaceConfiguration.MemoryPolicy = random.pick([
                .volatileLRU, .volatileLFU, .volatileRandom, .volatileTTL,
            ])
            broker.keyMemory = MemoryLimit(bytes: 60 << 10, policy: policy)
        }
        // With long leases, promises are still open when elections begin.
        broker.leasePromise = .milliseconds(random.pick([20, 20, 100, 250]))
        // Depending on this argument count, all commands, most writes or no commands count as slow.
        broker.slowElements = random.pick([2, 3, 20_000, 20_000])
        broker.longApplyBytes = random.pick([1, 200, 2048])
        broker.pendingBytes = aside.pick([4 << 10, 64 << 20, 64 << 20])
        broker.link = LinkLimits(capacity: aside.pick([2 << 10, 64 << 20, 64 << 20]))
        broker.link.smallPayload = 1
        if options.hasLocks { prepareForLocks(&random) }
        if options.hasStandby { prepareForRegions(&random, isStandby: primary != nil) }
        if let count = options.productionNodes { useProductionSettings(nodes: count) }
    }

    private mutating func useProductionSettings(nodes count: Int) {
        (nodes, spares, shards, replicationFactor, agreesOnTime) = (count, 0, [1], 3, true)
        // About ten for each node, as `cluster.partitions` advises.
        (partitions, keyPartitions) = (1, 0)
        while partitions < 8 * count { partitions *= 2 }
        (faults, operations, rooms) = ([], [.stampedPublish, .subscribe], ["room-0"])
        (tick, latency, syncTime) = (.milliseconds(20), .microseconds(500), .milliseconds(1))
        (publishSpacing, payload, log) = (.milliseconds(10), 128, LogSettings())
        // Simulated disks are in memory.
        log.walFileSize = 256 << 10
        broker = Swarm.defaultBroker(nodes, partitions, replicationFactor, namespaces)
        broker.keyPartitions = 0
    }

    private mutating func prepareForRegions(_ random: inout Xoshiro256, isStandby: Bool) {
        (keyPartitions, broker.keyPartitions) = (1, 1)
        shards = shards.map { min($0, 3) }
        // A switch-over needs all groups of both clusters to work at the same time.
        faultSpacing = faultSpacing * random.pick([1, 2, 4])
        (broker.region.startsAsStandby, broker.region.address) = (isStandby, isStandby ? "west" : "east")
        broker.region.retainedBytes = random.pick([0, 5000, 1 << 30, 1 << 30])
        broker.region.batchBytes = random.pick([1000, 256 << 10])
        broker.region.windowBytes = random.pick([4000, 8 << 20])
        broker.region.batchInterval = .milliseconds(random.pick([10, 50]))
        broker.region.heartbeat = .milliseconds(150)
        broker.region.silenceLimit = .seconds(1)
        broker.region.streamTimeout = .milliseconds(random.pick([1200, 5000]))
        broker.region.switchOverTimeout = .milliseconds(random.pick([2000, 4000]))
    }

    private static let timelyFaults: [Fault] = [.kill, .reset, .resign, .diskStall]
    /// No fault makes owners disagree on the time by more than a few milliseconds.
    var keepsExactTime: Bool { faults.allSatisfy { Swarm.timelyFaults.contains($0) } }

    private mutating func prepareForLocks(_ random: inout Xoshiro256) {
        (keyPartitions, broker.keyPartitions) = (1, 1)
        (broker.keyAck, broker.keyMemory) = (.quorum, MemoryLimit())
        broker.slowElements = LockClient.slowArguments
        // Leaves a log to replay.
        (broker.snapshotEntries, broker.snapshotBytes, broker.cleanup) = (1000, 64 << 20, .seconds(3))
        guard random.chance(2, in: 3) else { return }
        faults = Swarm.timelyFaults.filter { nodes > 1 || !$0.isBetweenNodes }
        faultSpacing = .milliseconds(900)
    }

    /// Only its expiring messages keep the room alive, so it can be deleted and recreated with a new epoch.
    func mayEnd(_ room: String) -> Bool { room.hasPrefix("short:") }

    /// Such a room is only published to and read, so that it really gets deleted.
    func isLonely(_ room: String) -> Bool { mayEnd(room) && room.utf8.last! % 2 == 0 }

    private static func add<T: Equatable>(_ wanted: [T], to list: inout [T]) {
        for value in wanted where !list.contains(value) { list.append(value) }
    }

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
        settings.raftTick = .milliseconds(20)
        settings.keepalive = .milliseconds(40)
        settings.quiesceAfter = .milliseconds(150)
        settings.suspectAfter = .milliseconds(random.pick([100, 200]))
        settings.rankDelay = .milliseconds(random.pick([10, 30]))
        settings.ownersInterval = .milliseconds(300)
        settings.comparisonInterval = .seconds(2)
        settings.scrubInterval = .seconds(5)
        settings.degradedAfter = .milliseconds(500)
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
        settings.sweepBytes = random.pick([300, 5000, 8 << 20])
        settings.moveBytes = random.pick([1, 300, 128 << 10])
        return settings
    }
}

extension Fault {
    /// Needs a second node.
    var isBetweenNodes: Bool {
        switch self {
        case .split, .isolate, .oneWay, .blackhole, .reset, .slowLink, .swizzle, .leaderChurn, .resign: true
        default: false
        }
    }
}
