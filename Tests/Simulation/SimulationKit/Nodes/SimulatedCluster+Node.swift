import Broker
import DequeModule
import Detours
import DiskSimulation
import Hubs
import Keys
import LogStorage
import PeerProtocol
import PostgresOutbox
import Primitives
import RESPServer
import Raft
import Rooms
import Sessions

/// A node's lifecycle: startup, events and crashes.
extension SimulatedCluster {
    /// Starts the node's process from what its disk holds.
    func start(_ node: SimulatedNode) {
        guard !node.isRunning, node.bootstrap == nil, !node.isOutside, !node.isAbandoned else { return }
        node.life += 1
        node.starts = node.history.number(after: node.starts)
        let recovery: Recovery
        do throws(StorageError) {
            let opened = try LogStore.open(
                disk: node.disk,
                directory: "/disk/data",
                settings: swarm.log,
                seed: SplitMix64.mix(seed ^ UInt64(node.index) << 32 ^ UInt64(node.life))
            )
            node.store = opened.store
            recovery = opened.recovery
            let found = opened.store.durableLSN - (recovery.report.isFull ? 0 : 1)
            node.history.begin(DiskWatermark(incarnation: node.process.incarnation, record: found))
        } catch {
            if case .full = error {
                let life = node.life
                after(.milliseconds(100)) { [unowned self] in if node.life == life { start(node) } }
                return
            }
            return fail("node \(node.id) cannot open its log: \(error)")
        }
        noteRecovery(node, recovery.report)
        oracle.checkRecovery(node, recovery)
        let verdict = node.directory.open(hasLogHoles: recovery.hasHoles)
        if verdict.record.doubt == .all { node.history.distrust() }
        node.watermarks = PeerWatermarks(decoding: node.savedWatermarks)
        search(node, recovery, verdict)
    }

    /// Makes the brokers of a node that has found its cluster.
    func begin(_ node: SimulatedNode, _ recovery: Recovery) {
        var restored: [(GroupID, RestoredReplica)] = []
        node.faultyGroups = []
        for (group, replica) in recovery.replicas {
            if replica.isFaulty { node.faultyGroups.append(group) }
            if replica.snapshot != nil { sometimes.note(.restartedFromSnapshot) }
            restored.append((group, replica))
        }
        let shards = swarm.shards[(node.index + Int(node.life)) % swarm.shards.count]
        node.sessions = Array(repeating: [], count: shards)
        chooseConfiguration(of: node)
        for shard in 0..<shards {
            var settings = swarm.broker
            settings.node = node.id
            settings.run = node.run
            settings.hub.shard = shard
            settings.hub.map = PartitionMap(partitions: swarm.partitions, shards: shards, hasMesh: true)
            settings.seed = SplitMix64.mix(seed &+ UInt64(node.index) << 40 &+ UInt64(node.life) << 8 &+ UInt64(shard))
            if node.isSpare {
                settings.nodes = [ClusterNode(id: node.id, name: "n\(node.id)")]
                settings.controlVoters = []
                settings.isJoining = true
            }
            // Some nodes hold the level back with a pin instead of an old binary.
            if SplitMix64.mix(seed &+ 8 &+ UInt64(node.index)) % 3 == 0 {
                settings.highestFeatureLevel = node.supportedLevel
            } else {
                settings.featureLevel = node.supportedLevel
            }
            if !node.isSpare {
                let founded = settings.region.startsAsStandby ? FeatureLevel.oldestServed : swarm.firstLevel
                node.agreedLevel = max(node.agreedLevel, founded)
            }
            settings.agreedFeatureLevel = node.agreedLevel
            settings.lastAgreed = node.hasHadPeers ? node.agreed : nil
            if node.hasOldConfiguration {
                settings.hub.namespaces = NamespaceTable([
                    NamespacePolicy(deliveryClass: .bestEffort, retentionCount: 1)
                ])
                settings.keyMemory = MemoryLimit(bytes: 1, policy: .allKeysRandom)
            }
            if node.isInDoubt {
                settings.doubt = node.directory.doubt
                settings.hasLostRecords = settings.doubt == .all
            }
            // To a lease, this is the same as a clock that runs up to 5 % faster or slower than the true time.
            let speed = 95 + SplitMix64.mix(seed &+ UInt64(node.index)) % 11
            settings.leasePromise = Interval(nanoseconds: settings.leasePromise.nanoseconds / 100 * speed)
            do {
                node.brokers.append(
                    try Broker(settings: settings, restored: restored, now: now, wall: node.wall)
                )
            } catch {
                return fail("node \(node.id) cannot begin from its log: \(error)")
            }
        }
        let inFlight = (commands: SimulatedCount(), bytes: SimulatedCount())
        for broker in node.brokers { broker.hub.inFlight.share(commands: inFlight.commands, bytes: inFlight.bytes) }
        node.routes = nodes.indices.map { Route(timeout: detourAfter, isDialler: node.index < $0, now: now) }
        openGateway(node)
        log { "node \(node.id) started" }
        schedule(node, .tick, after: networkRandom.microseconds(1...10_000))
        schedule(node, .flush, after: diskRandom.microseconds(1...50_000))
        for peer in nodes where peer !== node {
            connect(node.index, peer.index, after: networkRandom.microseconds(100...20_000))
        }
        drain(node)
    }

    /// One node at a time may have an outdated configuration, once the cluster has agreed on its settings.
    private func chooseConfiguration(of node: SimulatedNode) {
        node.hasOldConfiguration = false
        guard swarm.nodes > 2, node.agreed != nil, !nodes.contains(where: \.hasOldConfiguration) else { return }
        // The agreement on editable namespaces, plain channels and read markers comes last.
        if scenario.has(.edits), node.agreed?.settings.namespaces.hasEditableRooms != true { return }
        if scenario.has(.plainChannels), node.agreed?.settings.namespaces.hasPlainChannels != true { return }
        if scenario.has(.sidebar), node.agreed?.settings.namespaces.needsLevel7 != true { return }
        node.hasOldConfiguration = SplitMix64.mix(seed &+ UInt64(node.index) << 40 &+ UInt64(node.life)) % 3 == 0
        if node.hasOldConfiguration { sometimes.note(.oldFile) }
    }

    private func openGateway(_ node: SimulatedNode) {
        var configuration = GatewayConfiguration()
        configuration.node = node.id
        configuration.run = node.run
        configuration.broadcastRoom = ""
        // Small enough that slow browsers are behind all the time.
        configuration.writeLimit = 4096
        configuration.pingInterval = .milliseconds(700)
        configuration.pingTimeout = .seconds(2)
        configuration.slowTimeout = .seconds(2)
        configuration.closeTimeout = .milliseconds(200)
        if scenario.has(.lifecycle) { LifecycleCheck.configure(&configuration) }
        if swarm.habits.contains(.delta) {
            if configuration.namespaces.isEmpty { configuration.namespaces = [GatewayNamespace()] }
            configuration.namespaces[0].hasDeltas = true
        }
        if scenario.has(.sidebar) {
            var namespace = GatewayNamespace(prefix: Array(SidebarModel.prefix.utf8))
            (namespace.keepsReadMarkers, namespace.allowsPrefixes, namespace.isEditable) = (true, true, true)
            configuration.namespaces.insert(namespace, at: 0)
        }
        if scenario.has(.revocations) || scenario.has(.sidebar) { configuration.tokens = SimulatedTokens() }
        let actions = RESPActions(
            save: { _, done in done(.done) },
            process: { ProcessStatistics() },
            persistence: { RESPPersistence(lastSave: 0) },
            digest: { $0 }
        )
        let redis = RESPNode(settings: RESPSettings(), actions: actions, now: now)
        for (shard, broker) in node.brokers.enumerated() {
            configuration.shard = shard
            let seed = SplitMix64.mix(~seed &+ UInt64(node.index) << 40 &+ UInt64(node.life) << 8 &+ UInt64(shard))
            let loop = SimulatedLoop(node, shard: shard, seed: seed)
            node.loops.append(loop)
            let log = SimulatedDirectLog(node, seed: ~seed)
            broker.directLog = log
            node.edges.append(
                ShardEdges(
                    browsers: ClientEdge(configuration: configuration, loop: loop, broker: broker.hub),
                    redis: RESPEdge(node: redis, loop: loop, broker: broker),
                    log: log
                )
            )
        }
        for edge in node.edges { edge.redis.start() }
        node.records.serve(node)
        for case let backend as WebhookBackend in simulation.clients { backend.install(on: node) }
        for case let backend as PusherBackend in simulation.clients { backend.install(on: node) }
        for case let writer as OutboxWriter in simulation.clients { writer.install(on: node) }
    }

    private func noteRecovery(_ node: SimulatedNode, _ report: RecoveryReport) {
        if let torn = report.tornTail {
            sometimes.note(.tornTailCut)
            log { "node \(node.id): \(torn)" }
        }
        for damage in report.damages { log { "node \(node.id): \(damage)" } }
        if !report.damages.isEmpty, !node.wasTampered {
            fail("node \(node.id) reports damage that was not injected: \(report.damages)")
        }
    }

    // MARK: Crashes

    enum Death {
        /// `kill -9`: the operating system keeps what was written.
        case kill
        /// Unsynced writes may be lost, partly lost or torn.
        case powerCut
    }

    func crash(_ node: SimulatedNode, _ death: Death, isSilent: Bool = false) {
        guard node.isRunning || node.store != nil else { return }
        oracle.examine(node)
        log { "node \(node.id) dies: \(death)" }
        let connections = node.connections
        noteCounters(node)
        simulation.keys.noteKeysAhead(node, isDying: true)
        node.die()
        switch death {
        case .kill: node.disk.crash(keeping: .everything)
        case .powerCut:
            switch diskRandom.below(4) {
            case 0: node.disk.crash(keeping: .nothing)
            case 1: node.disk.crash(keeping: .prefix(seed: diskRandom.next()))
            default: node.disk.crash(keeping: .anySectors(seed: diskRandom.next()))
            }
        }
        for connection in connections {
            after(simulation.clientRandom.microseconds(100...20_000)) { connection.breakOff() }
        }
        for peer in nodes where peer !== node {
            network.believesUp[network.link(node.index, peer.index)] = false
            let delay: Interval =
                isSilent ? .milliseconds(networkRandom.pick(300...1500)) : networkRandom.microseconds(50...3000)
            drop(node.index, peer.index, tellFirst: nil, tellSecond: delay)
        }
        for (a, b) in detours(through: node.index) {
            let delay: Interval = isSilent ? .seconds(1) : networkRandom.microseconds(50...3000)
            drop(a, b, tellFirst: delay, tellSecond: delay)
        }
    }

    /// Records the coverage events that show only in the node's own counters.
    func noteCounters(_ node: SimulatedNode) {
        for edge in node.edges {
            sometimes.note(.sessionPaused, Int(edge.browsers.metrics.pauses))
            sometimes.note(.sessionMoved, Int(edge.browsers.metrics.moved))
            sometimes.note(.redisClientMoved, Int(edge.redis.metrics.moved))
        }
        for broker in node.brokers {
            let counters = broker.counters
            sometimes.note(.shortcutTaken, Int(counters.keyShortcuts))
            // A stream begins once with each partition's first owner.
            let first = UInt64(swarm.allPartitions)
            if counters.streamsRestarted > first {
                sometimes.note(.streamRestarted, Int(counters.streamsRestarted - first))
            }
        }
    }

    func pause(_ node: SimulatedNode) {
        guard node.isRunning, !node.isPaused else { return }
        log { "node \(node.id) paused" }
        node.isPaused = true
        node.pausedAt = (now, simulation.nextMessage)
    }

    func resume(_ node: SimulatedNode) {
        guard node.isPaused else { return }
        node.isPaused = false
        node.absence = Absence(endingAt: node)
        log { "node \(node.id) resumed with \(node.deferred.count) events" }
        releaseFrames(ofDetours: detours(through: node.index))
        if oracle.leadsStaleGroup(node) { sometimes.note(.staleLeaderResumed) }
        var events = exchange(&node.deferred, with: [])
        // The pause may have begun between reading the clock and reading the sockets.
        if faultRandom.chance(1, in: 2) {
            var waiting: [Connection] = []
            for case .request(let connection, _) in events where !waiting.contains(where: { $0 === connection }) {
                waiting.append(connection)
            }
            // Sockets are read in any order. The one that became readable last is the most likely to see stale state.
            for next in waiting.reversed() {
                for case .request(let connection, let body) in events where connection === next { next.handle(body) }
            }
            events.removeAll { if case .request = $0 { true } else { false } }
            // A shard reads the clock again at the end of its turn.
            for broker in node.brokers { broker.advance(now: node.now, wall: node.wall) }
            drain(node)
        }
        for event in events { schedule(node, event, after: .zero) }
    }

    // MARK: Events

    func handle(_ event: NodeEvent, at node: SimulatedNode) {
        for broker in node.brokers { broker.advance(now: node.now, wall: node.wall) }
        switch event {
        case .tick:
            trace.note(2, now.nanoseconds, UInt64(node.index))
            if stopIfRemoved(node) { return }
            let told = nodes.filter(\.isRunning).map { ($0.id, $0.supportedLevel) }
            node.brokers[0].onNodesSeen(
                nodesSeen,
                joining: nodesSeen.map(\.id),
                levels: Dictionary(uniqueKeysWithValues: told)
            )
            for broker in node.brokers where broker.isTickDue {
                if broker.needsFullTick {
                    broker.tick()
                } else {
                    broker.tickLightly()
                    sometimes.note(.lightTick)
                }
                node.edges[broker.settings.hub.shard].webhook?.tick()
                node.edges[broker.settings.hub.shard].pusher?.tick()
                if let outbox = node.edges[broker.settings.hub.shard].outbox {
                    outbox.tick(isOwner: broker.owns(outbox.settings.failedRoom))
                }
            }
            exchangeWatermarks(node)
            followRoutes(of: node)
            for edge in node.edges {
                edge.browsers.tick(now: node.now, wall: node.wall)
                edge.redis.tick(now: node.now, wall: node.wall)
            }
            drain(node)
            guard node.isRunning else { return }
            oracle.examine(node)
            oracle.sample(node)
            schedule(node, .tick, after: swarm.tick + networkRandom.microseconds(0...500))
            return
        case .deliver(let from, let epoch, let lane): deliver(from, epoch, lane, to: node)
        case .peerUp(let peer):
            trace.note(3, now.nanoseconds, UInt64(node.index << 8 | peer))
            let waiting = SimulatedLinkQueue(self, row: network.link(node.index, peer))
            for broker in node.brokers { broker.onPeerUp(nodes[peer].id, waiting: waiting) }
        case .peerDown(let peer):
            trace.note(4, now.nanoseconds, UInt64(node.index << 8 | peer))
            network.believesUp[network.link(node.index, peer)] = false
            node.routes[peer].linkWentDown(at: now)
            for broker in node.brokers { broker.onPeerDown(nodes[peer].id) }
        case .lossy(let peer, let isOn):
            node.lossyPeers = node.lossyPeers.filter { $0 != peer } + (isOn ? [peer] : [])
            for broker in node.brokers { broker.onLossyLinks(node.lossyPeers) }
        case .synced: finishWrite(node)
        case .retryAppend:
            node.isWriting = false
        case .shardResumes: node.shardMail.endDelay()
        case .work: work(node)
        case .flush: flush(node)
        case .request(let connection, let body): connection.handle(body)
        case .edge(let shard, let body): body(node.edges[shard])
        case .close(let connection):
            if let session = connection.session { node.brokers[connection.shard].hub.closeSession(session) }
        }
        drain(node)
    }

    /// Lets the node's brokers settle and carries out everything that they ask for.
    func drain(_ node: SimulatedNode) {
        for broker in node.brokers { broker.resumeApplying() }
        var isBusy = true
        var turns = 0
        var cutShort = 0
        while isBusy, node.isRunning, simulation.failures.isEmpty {
            isBusy = false
            turns = turns + 1
            if turns > 10_000 { return fail("node \(node.id) is never done with one event: a livelock") }
            for shard in node.brokers.indices {
                let broker = node.brokers[shard]
                broker.settle()
                // Reading a long history from the shard's own cache, a message at a time, takes several turns.
                if broker.isCutShort { (isBusy, cutShort) = (true, cutShort + 1) }
                if cutShort > 16 { return fail("node \(node.id) is never done with one turn: a livelock") }
                guard !broker.output.isEmpty else { continue }
                isBusy = true
                let output = broker.output
                broker.output = BrokerOutput()
                simulation.regions?.carry(output, from: node, shard: shard)
                for tail in output.tails where tail.forkedTerm != nil {
                    if !oracle.mayRewind { fail("node \(node.id): \(tail.partition) has forked") }
                    schedule(node, .edge(shard: shard) { _ in broker.onTailSaved(tail) }, after: .milliseconds(1))
                }
                for event in output.events { note(event, at: node) }
                for decision in output.decisions { execute(decision, at: node) }
                for request in output.storage { store(request, shard: shard, at: node) }
                output.peers.forEachBatch { send($0, from: node) }
                for (to, message) in output.shards { send(message, toShard: to, of: node) }
                for directive in output.edge { ClientDispatch(node, shard: shard).deliver(directive) }
                if !output.edge.isEmpty {
                    node.edges[shard].browsers.handle(output.edge)
                    node.edges[shard].redis.handle(output.edge)
                    node.edges[shard].webhook?.forwarder.handle(output.edge)
                    node.edges[shard].pusher?.forwarder.handle(output.edge)
                }
            }
            for (shard, loop) in node.loops.enumerated() where loop.isFlushDue {
                loop.isFlushDue = false
                node.edges[shard].browsers.endTurn()
                node.edges[shard].redis.flush()
                isBusy = true
            }
            while let (to, message) = node.shardMail.next() {
                isBusy = true
                node.brokers[to].onShardMessage(message)
            }
        }
        pumpWriter(node)
    }

    private func send(_ message: ShardMessage, toShard shard: Int, of node: SimulatedNode) {
        if case .request(.publish) = message { sometimes.note(.shardCrossed) }
        if swarm.hasSlowShards, !node.shardMail.hasSlowShard, networkRandom.chance(1, in: 4) {
            node.shardMail.delay(shard)
            schedule(node, .shardResumes, after: networkRandom.microseconds(20...20_000))
            sometimes.note(.shardDelayed)
        }
        node.shardMail.send(message, to: shard)
    }

    private func execute(_ decision: BrokerDecision, at node: SimulatedNode) {
        switch decision {
        case .end(let group, let index, let reason):
            fail("node \(node.id), group \(group), entry \(index): \(reason)")
        case .caughtUp(let shard):
            log { "node \(node.id): shard \(shard) has caught up" }
            node.settledShards.insert(shard)
            guard node.settledShards.count == node.brokers.count else { return }
            node.directory.endDoubt()
            sometimes.note(.caughtUp)
        case .agreed(let agreed): if agreed.revision > node.agreed?.revision ?? 0 { node.agreed = agreed }
        case .members(let members, _, let level):
            node.agreedLevel = max(node.agreedLevel, level)
            if members.count > 1 { node.hasHadPeers = true }
        case .records(let records, let overrules): node.records.adopt(records, overrules: overrules, at: node)
        case .cluster, .leave: break
        }
    }

    private func note(_ event: BrokerEvent, at node: SimulatedNode) {
        log { "node \(node.id): \(event)" }
        switch event {
        case .becameOwner(let partition, let term, _): oracle.becameOwner(node, partition, term)
        case .snapshotInstalled(let group, _):
            sometimes.note(.snapshotInstalled)
            if let row = node.faultyGroups.firstIndex(of: group) {
                node.faultyGroups.remove(at: row)
                sometimes.note(.replicaRepaired)
            }
        case .replicaFaulty: sometimes.note(.replicaFaulty)
        case .replicaOutvoted(_, node.id) where oracle.mayRewind:
            // A restored learner may have committed entries that all voters have lost.
            break
        case .replicaOutvoted(let group, let outvoted):
            if changedNode(in: group) != outvoted {
                fail("node \(node.id): \(outvoted)'s replica of \(group) is said to differ, and nobody changed it")
            }
        case .replicasDiffer(let group, _):
            if changedNode(in: group) == nil {
                fail("node \(node.id): the replicas of \(group) are said to differ, and nobody changed one")
            }
        case .replicaAdded: sometimes.note(.replicaAdded)
        case .replicaRemoved: sometimes.note(.replicaRemoved)
        case .placementApplied(let version, _): if version > 1 { sometimes.note(.replaced) }
        case .endsMayBeMissing(let partitions): reportedLosses.formUnion(partitions)
        case .lostOwnership, .controlLeader, .peerSuspected, .peerRecovered, .degraded, .restored, .joinRefused,
            .recovered, .replicaRemains, .partitionHot, .partitionCool, .loadUneven, .loadEven,
            .leadershipMoved, .clockWrong, .clockRight, .scheduleBlocked, .scriptFlushed, .awaitsVoters,
            .clientsStranded:
            break
        }
    }
}
