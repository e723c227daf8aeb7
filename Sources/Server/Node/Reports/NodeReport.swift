import Admin
import Broker
import Cluster
import ClusterConfiguration
import EventLoops
import Gateway
import Hubs
import Locks
import LogStorage
import NodeData
import NodeKit
import NodeLimits
import NodeMonitoring
import NodeSettings
import Primitives
import RESPGateway
import RESPServer
import Raft
import Rooms
import SWIM
import Sessions

/// Collects the state of the shards for the admin port.
struct NodeReport: NodeReporting {
    let node: NodeRuntime
    let shards: Shards
    /// The Redis pool of a node whose rooms do not go through Redis.
    let redis: RedisBridge?

    private struct ShardReport: Sendable {
        var broker: BrokerStatus
        var isDegraded: Bool
        var gateway: GatewayMetrics
        var census: SessionCensus?
        var isFull: Bool
        var resp: RESPMetrics
        var respNode: RESPNode
        var links: [LinkStatistics]
        var failedHandshakes: UInt64
        var pendingAppends: Int
    }

    /// Asks every shard, on its loop.
    private func collect(withCensus: Bool = false) async -> [ShardReport] {
        let requests = node.inboxes.indices.map { shard in Task { await inspect(shard, withCensus: withCensus) } }
        var reports: [ShardReport] = []
        for request in requests { reports.append(await request.value) }
        return reports
    }

    private func inspect(_ shard: Int, withCensus: Bool) async -> ShardReport {
        // The mesh belongs to shard 0.
        let links = shard == 0 ? node.mesh?.links : nil
        return await withCheckedContinuation { continuation in
            node.inboxes.post(
                .call { runtime in
                    var report = ShardReport(
                        broker: runtime.broker.status(),
                        isDegraded: runtime.broker.isDegraded,
                        gateway: runtime.gateway.metrics,
                        isFull: runtime.gateway.isFull,
                        resp: runtime.resp.metrics,
                        respNode: runtime.resp.edge.node,
                        links: links?.linkStatistics ?? [],
                        failedHandshakes: links?.failedHandshakes ?? 0,
                        pendingAppends: runtime.pendingAppends
                    )
                    guard withCensus else { return continuation.resume(returning: report) }
                    CensusTaker.count(runtime.gateway) {
                        report.census = $0
                        continuation.resume(returning: report)
                    }
                },
                to: shard
            )
        }
    }

    // MARK: Health

    func live() -> HealthReport { NodeReport.liveness(shards) }

    static func liveness(_ shards: Shards, timeout: Interval = .seconds(5)) -> HealthReport {
        let stalled = shards.stalled(longerThan: timeout, at: MonotonicClock.now())
        return stalled.isEmpty
            ? .healthy : .unhealthy("event loop \(stalled.map(String.init).joined(separator: ", ")) has stalled")
    }

    func ready(_ policy: ReadinessPolicy = ReadinessPolicy()) async -> HealthReport {
        let reports = await collect()
        let health = unadmitted ?? NodeReport.readiness(reports.map(\.broker), needsQuorum: policy.needsQuorum)
        return health.isHealthy && reports.contains(where: \.isFull) ? NodeReport.full : health
    }

    /// Nil unless the node is still looking for its cluster through `gossip.discovery`.
    private var unadmitted: HealthReport? {
        guard let name = node.configuration.discoveryName, !node.members.hasCluster else { return nil }
        return .unhealthy(NodeReport.waitingToJoin(name))
    }

    static func waitingToJoin(_ name: String) -> String {
        "the node waits to join the cluster at \(name). If there is none yet, run `vencejo bootstrap`"
    }

    /// New clients would get status 503, so load balancers are told that the node is not ready. The node itself is
    /// healthy, and its status says so.
    static let full = HealthReport.unhealthy("the node is at its connection limit")

    /// The partitions that no reachable node currently claims to own.
    func ownerless() async -> [PartitionID] {
        await collect().flatMap(\.broker.partitions).filter { $0.activeOwner == nil }.map(\.id).sorted()
    }

    /// Runs a `DeliveryProbe`, and returns its problem.
    func probe() async -> DeliveryProbe.Problem? {
        // Until a takeover has finished, rooms go through Redis.
        guard await node.takeover.record() == nil else { return nil }
        let partitions = await collect().flatMap(\.broker.partitions)
        let owners: [PartitionID: NodeID] = partitions.reduce(into: [:]) { $0[$1.id] = $1.owner }
        // The probe only visits the owners that are known.
        guard owners.count * 2 > partitions.count else {
            return DeliveryProbe.Problem(text: "most partitions have no owner", isLost: true)
        }
        return await withCheckedContinuation { continuation in
            node.inboxes.post(.call { $0.probe.start(owners: owners) { continuation.resume(returning: $0) } }, to: 0)
        }
    }

    /// Each shard judges by its own links and partitions.
    private static func readiness(_ shards: [BrokerStatus], needsQuorum: Bool = true) -> HealthReport {
        let verdicts = shards.map(\.readiness)
        if verdicts.contains(.unplaced) { return .unhealthy(unplaced) }
        for case .cutOff(let reached, let members) in verdicts where needsQuorum {
            return .unhealthy(
                "the node reaches \(reached) of \(members) members of the cluster, which is not a majority"
            )
        }
        if needsQuorum, verdicts.contains(.lossy) {
            return .unhealthy(StatusReport.lossyLinks)
        }
        var replaying = 0
        for case .replaying(let partitions) in verdicts { replaying += partitions }
        if replaying > 0 { return .unhealthy("the node is starting: it replays the logs of \(replaying) partitions") }
        if verdicts.contains(.stuck) {
            return .unhealthy("the node refuses publishes: its backlog is full, and other nodes do not answer it")
        }
        guard verdicts.contains(.starting) else { return .healthy }
        return .unhealthy("the node is starting: \(ownerless(shards) ?? "some partitions had no reachable owner")")
    }

    private static let unplaced = "the placement of partitions is not known yet"

    private static func ownerless(_ shards: [BrokerStatus]) -> String? {
        let partitions = shards.flatMap(\.partitions)
        let count = partitions.count { $0.activeOwner == nil }
        return count == 0 ? nil : "\(count) of \(partitions.count) partitions have no reachable owner"
    }

    /// Cluster-wide problems. They do not affect readiness, because no other node would serve clients better.
    private static func health(_ shards: [BrokerStatus], splitBrain: String?, detours: [String]) -> StatusReport.Health
    {
        let missing = shards.missingCopies
        var problems = (splitBrain.map { [$0] } ?? []) + detours
        if shards.contains(where: { $0.placementVersion == 0 }) { problems.append(unplaced) }
        if let ownerless = ownerless(shards) { problems.append(ownerless) }
        let full = shards.flatMap(\.partitions).count(where: \.lacksDiskSpace)
        if full > 0 { problems.append("the disks of all nodes that keep \(full) partitions are full") }
        let differing = shards.flatMap(\.openDifferences)
        if !differing.isEmpty {
            problems.append("the replicas of \(differing.map(\.description).joined(separator: ", ")) differ")
        }
        if let missing, missing > 0 { problems.append("\(missing) \(missing == 1 ? "replica" : "replicas") to go") }
        var health = StatusReport.Health(
            problems,
            missingCopies: missing,
            hasConflict: splitBrain != nil || !differing.isEmpty,
            hasFullDisks: full > 0
        )
        health.hasDetour = !detours.isEmpty
        return health
    }

    // MARK: Status

    func status() async -> StatusReport {
        let reports = await collect()
        let configuration = node.setup.live.running
        let partitions = reports.flatMap(\.broker.partitions).sorted { $0.id < $1.id }
        let readiness = unadmitted ?? NodeReport.readiness(reports.map(\.broker))
        let members = node.members.list.nodes
        let seen = node.members.seen
        let peers = reports.first?.broker.peers ?? []
        let skews = reports.first?.broker.clockSkews ?? []
        func name(_ id: NodeID?) -> String? { id.map(node.members.name(of:)) }
        func state(_ id: NodeID?) -> String {
            guard let id else { return "unknown" }
            if id == node.identity.node { return "self" }
            guard let peer = peers.first(where: { $0.id == id }) else { return "down" }
            return !peer.isUp ? "down" : peer.isSuspected ? "suspected" : "up"
        }
        let connections = reports.sum(\.gateway.activeConnections)
        let time = WallClock.now()
        var report = StatusReport(
            node: node.name,
            mode: configuration.mode.rawValue,
            version: BuildInfo.version,
            cluster: configuration.cluster.name,
            uptimeSeconds: Int((MonotonicClock.now() - node.setup.started).seconds),
            ready: readiness.isHealthy,
            reason: readiness.reason,
            degraded: reports.contains { $0.isDegraded },
            diskHealthy: reports.allSatisfy { $0.broker.disk == .well },
            controlLeader: name(reports.first?.broker.controlLeader),
            placementEpoch: reports.map(\.broker.placementVersion).max() ?? 0,
            featureLevel: node.members.hasCluster ? (reports.first?.broker.featureLevel).map(Int.init) : nil,
            connections: connections,
            sessions: reports.sum(\.broker.sessions),
            publishesAccepted: reports.sum(\.broker.counters.publishesAccepted)
                + reports.sum(\.broker.counters.bestEffortPublishes),
            messagesSent: reports.sum(\.gateway.messagesSent),
            logBytes: node.writer.statistics.segmentBytes + node.writer.statistics.unflushedBytes,
            nodes: members.sorted { $0.name < $1.name }.map { member in
                let metadata = seen.first { $0.node == member.id }?.metadata
                let listed = configuration.node(id: member.name)
                let adminPort = metadata.map { Int($0.adminPort) } ?? listed?.adminPort ?? 0
                return StatusReport.Node(
                    name: member.name,
                    id: "\(member.id)",
                    state: member.isLeaving ? "leaving" : state(member.id),
                    host: member.host,
                    gatewayPort: metadata.map { Int($0.gatewayPort) } ?? listed?.gatewayPort ?? 0,
                    zone: member.zone,
                    admin: adminPort == 0
                        ? nil : hostAndPort(member.host, adminPort),
                    owned: partitions.count { $0.activeOwner == member.id },
                    clockSkewMilliseconds: skews.first { $0.node == member.id }?.milliseconds
                )
            },
            partitions: partitions.map { partition in
                var row = StatusReport.Partition(
                    id: Int(partition.id.rawValue),
                    owner: name(partition.activeOwner),
                    term: partition.term,
                    replicas: partition.replicas.map { name($0) ?? "?" },
                    role: partition.role.map { "\($0)" } ?? "none",
                    commit: partition.commit,
                    applied: partition.applied,
                    firstIndex: partition.firstIndex,
                    lastIndex: partition.lastIndex,
                    rooms: partition.rooms,
                    degraded: partition.isDegraded,
                    faulty: partition.isFaulty
                )
                row.missingCopies = partition.missingCopies
                return row
            },
            events: node.events.latest(200),
            warnings: NodeWarnings.now(configuration, members: members, directory: node.storage.directory, at: time)
                + node.agreement.warnings + NodeWarnings.blocked(messages: reports.sum(\.broker.blockedMessages))
                + node.setup.expiryWarnings
        )
        let awaited = Set(reports.flatMap(\.broker.awaitedVoters)).map(node.members.name(of:))
        if !awaited.isEmpty { report.warnings.append(NodeWarnings.awaited(voters: awaited, by: node.name)) }
        if let error = node.writer.flushError { report.warnings.append(NodeStorage.flushWarning(for: error)) }
        if report.placementEpoch > 0 {
            report.warnings += NodeWarnings.lowLevel(
                node.members.list.featureLevel,
                configuration,
                members: members.filter { $0.id != node.identity.node }.map { member in
                    let metadata = seen.first { $0.node == member.id && !$0.metadata.isJoining }?.metadata
                    return (member.name, metadata?.featureLevel, metadata?.version)
                }
            )
        }
        report.warnings += OverloadReport.warnings(of: node.name, reports.map(\.broker))
        report.warnings += NodeWarnings.unreachablePeers(reports.flatMap(\.links), at: node.name)
        if await node.takeover.record() != nil {
            report.warnings.append(
                "the rooms are still in Redis: when all nodes have joined, run vencejo takeover finish"
            )
        }
        if !report.diskHealthy {
            let isFull = reports.contains { $0.broker.disk == .full }
            report.diskProblem = node.disk.isGone ? "lost" : isFull ? "full" : "slow"
        }
        let advice = NodeWarnings.trialAdvice(
            configuration,
            members: members,
            directory: node.storage.directory,
            connections: connections + reports.sum(\.resp.connections),
            at: time
        )
        report.advice = report.warnings.filter { advice.contains($0) }
        report.clusterID = node.storage.directory.record.cluster?.description
        report.health = NodeReport.health(
            reports.map(\.broker),
            splitBrain: SplitBrainDetector.problem(node.members.splitBrain, own: node.name),
            detours: reports.flatMap(\.links).filter(\.isDetour).map {
                "\(node.name) needs a third node to reach \($0.name)"
            }
        )
        report.load = LoadReport.load(reports.map(\.broker), configuration)
        let stopped: [String] = members.filter { state($0.id) == "down" && node.members.isDraining($0.id) }.map(\.name)
        for (index, member) in report.nodes.enumerated() where stopped.contains(member.name) {
            report.nodes[index].hasStopped = true
        }
        report.causes = causes(links: reports.flatMap(\.links), reports.map(\.broker), stopped: stopped)
        report.disk = node.disk.space.map {
            StatusReport.Disk(path: $0.path, freeBytes: $0.freeBytes, totalBytes: $0.totalBytes)
        }
        report.roomBytes = partitions.sum(\.roomBytes)
        if let redis {
            report.redis = await redis.report(connections: connections)
        } else if configuration.mode != .cluster {
            report.redis = RedisReport(
                status: RedisReport.Status(
                    isEnabled: false,
                    isPubSubEnabled: false,
                    localConnections: connections,
                    isFallback: true
                ),
                stats: .disabled
            )
        }
        return report
    }

    /// The causes that only a node with a log can have. `NodeMonitor` adds the others.
    private func causes(links: [LinkStatistics], _ brokers: [BrokerStatus], stopped: [String]) -> [Cause] {
        let causes = NodeCauses(node: node.name)
        var all = causes.disk(node.disk.space, flushError: node.writer.flushError)
        all += causes.secrets(differing: node.agreement.differingSecrets)
        let shortage = causes.memory(node.memory.pressure, node.memory.use)
        all += shortage.isEmpty ? keyMemory(brokers).map(causes.keys) ?? [] : shortage
        all += causes.clientPause(node.respServer.node.pause, at: MonotonicClock.now())
        all += causes.links(links, stopped: stopped)
        all += causes.slowLinks(links, objective: node.configuration.slo.messageP95)
        all += causes.backups(node.records.backups.withLock { $0 })
        return all
    }

    /// Nil if the cluster has no keys.
    private func keyMemory(_ brokers: [BrokerStatus]) -> KeyMemory? {
        guard node.configuration.keys.partitions > 0 else { return nil }
        return KeyMemory(
            shareOfMaxmemory: brokers.map(\.keys.limitUsage).max() ?? 0,
            shareOfNode: node.memory.usage(ofKeys: brokers.sum(\.keys.memory))
        )
    }

    // MARK: Metrics

    func metrics() async -> MetricSnapshot {
        let reports = await collect(withCensus: true)
        let brokers = reports.map(\.broker)
        let log = NodeMetrics.Log(
            statistics: node.writer.statistics,
            syncTimes: node.writer.syncTimes().histogram,
            pendingAppends: reports.sum(\.pendingAppends),
            disk: node.disk,
            isFlushFailing: node.writer.flushError != nil
        )
        let mesh = NodeMetrics.Mesh(links: reports.flatMap(\.links), failedHandshakes: reports.sum(\.failedHandshakes))
        var metrics = MetricSnapshot(node: node.name)
        metrics.add(NodeMetrics.node, of: node.configuration)
        metrics.add(NodeMetrics.gateway, of: reports.map(\.gateway))
        metrics.add(NodeMetrics.fanOut, of: reports.sum(\.broker.counters.broadcasts))
        metrics.add(NodeMetrics.partitions, of: brokers)
        let differences = brokers.flatMap(\.differences).map { (node.members.name(of: $0.node), $0.group, $0.count) }
        metrics.add(NodeMetrics.differences, of: differences)
        metrics.add(NodeMetrics.log, of: log)
        if let memory = keyMemory(brokers) {
            metrics.add(NodeMetrics.keys, of: brokers)
            metrics.add(HealthMetrics.keys, of: memory)
        }
        metrics.add(NodeMetrics.redisClients, of: reports.map(\.resp))
        metrics.add(NodeMetrics.links, of: mesh)
        metrics.add(HealthMetrics.settings, of: node.agreement.differingSettings)
        metrics.add(NodeMetrics.loops, of: shards)
        await redis?.addMetrics(to: &metrics)
        var sessions = SessionMetrics(reports.map(\.gateway), reports.compactMap(\.census), node.setup.live.running)
        sessions.lostByOthers = UInt64(node.members.lostClients)
        metrics.add(SessionMetrics.all, of: sessions)
        let id = node.storage.directory.record.cluster?.description
        metrics.add(ClusterMetrics.replication, of: ClusterMetrics(shards: brokers, members: node.members, id: id))
        metrics.add(ClusterMetrics.forks, of: node.tails.forkFileCount)
        metrics.add(ClusterMetrics.backups, of: node.records.backups.withLock { $0 })
        let keyBytes = brokers.sum(\.keys.memory)
        let info = RedisInfoMetrics(shards: reports.map(\.resp), server: reports[0].respNode, memory: keyBytes)
        metrics.add(RedisInfoMetrics.all, of: info)
        let holders: [(String, Int)] = [
            ("client_queues", sessions.queuedBytes),
            ("keys", keyBytes),
            ("rooms", brokers.sum(\.roomMemory.rooms)),
            ("idempotency_keys", brokers.sum(\.roomMemory.idempotencyKeys)),
            ("keyed_rooms", brokers.sum(\.roomMemory.tables)),
            ("recent_messages", brokers.sum(\.roomMemory.recentMessages)),
            ("folded_messages", brokers.sum(\.roomMemory.foldedMessages)),
            ("scheduled_messages", brokers.sum(\.roomMemory.scheduledMessages)),
            ("pending_requests", brokers[0].inFlight.bytes),
            ("mesh_queues", mesh.queuedBytes),
        ]
        metrics.add(ProcessMetrics.memory, of: holders)
        metrics.add(ProcessMetrics.pressure, of: node.memory.pressure)
        return metrics
    }
}
