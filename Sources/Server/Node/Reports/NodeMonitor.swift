import Access
import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Gateway
import NodeAccess
import NodeData
import NodeKit
import NodeLimits
import NodeMonitoring
import NodeSettings
import PeerProtocol
import Primitives
import RESPGateway
import RESPServer
import SWIM

/// Collects all metrics of a node and judges its health, in any mode.
struct NodeMonitor: Sendable {
    private static let outOfDescriptors = "the node has no file descriptors left for clients"
    private static let unanswered = "most requests at this node go unanswered"

    let outcomes = OutcomeWatch()
    private let consumers = ConsumerWatch()
    private let rooms = BusyRoomWatch()
    let traffic = TrafficWatch()
    private let setup: NodeSetup
    private let backplane: NodeBackplane
    private let drain: NodeDrain

    init(_ setup: NodeSetup, _ backplane: NodeBackplane, _ drain: NodeDrain) {
        self.setup = setup
        self.backplane = backplane
        self.drain = drain
    }

    /// Runs until the task is cancelled.
    func watch() async {
        let configuration = setup.configuration
        let probes = backplane.diagnostics.probes
        async let survey: Void = consumers.run(
            probes,
            partitions: configuration.cluster.partitions,
            limit: configuration.slo.consumerIdle
        )
        await outcomes.run(setup, backplane)
        await survey
    }

    /// Waits for every shard. It changes nothing, so any number of readers can call it.
    func snapshot() async -> MetricSnapshot { await snapshot(isReady: readiness().isHealthy) }

    func snapshot(isReady: Bool) async -> MetricSnapshot {
        var (metrics, health) = await inspectShards()
        if isReady { metrics.add(SocketHealth.metrics, of: health) }
        metrics.add(ProcessMetrics.all, of: ProcessMetrics(setup, metrics))
        let judge = outcomes.judge
        metrics.add(Outcomes.metrics, of: judge.total)
        metrics.add(TrafficJudge.metrics, of: traffic.changes)
        metrics.add(NodeMetrics.drain, of: await drain.currentPhase)
        metrics.add(NodeMetrics.certificates, of: setup.certificates)
        metrics.add(NodeMetrics.meshCertificates, of: setup.meshCertificates)
        metrics.add(QuotaReport.metrics, of: quotas())
        metrics.add(NodeMetrics.roles, of: setup.quota)
        metrics.add(NodeMetrics.audit, of: setup.audit.all)
        if let spans = backplane.diagnostics.spans { metrics.add(SpanExporter.metrics, of: spans.counts) }
        if case let limit = setup.configuration.admin.roomMetrics, limit > 0 {
            metrics.add(NodeMetrics.rooms, of: await backplane.sessions.largestRooms(limit))
        }
        if let region = await backplane.region?.inspect() { metrics.add(RegionMetrics.all, of: region) }
        let outboxes = await outboxSamples()
        if !outboxes.isEmpty { metrics.add(OutboxSample.metrics, of: outboxes) }
        if let gossip = await backplane.gossip?.figures() { metrics.add(NodeMetrics.gossip, of: gossip) }
        if let faults = await backplane.gossip?.faults { metrics.add(GossipFaults.metrics, of: faults) }
        let causes = HealthMetrics(
            isFailing: judge.isFailing,
            isOutOfDescriptors: isOutOfDescriptors,
            uncleanRestarts: backplane.events.uncleanRestarts(),
            failedReloads: setup.live.failures.count,
            turnedAway: await refusalTroubles(judge.recent(at: MonotonicClock.now())).map(\.reason),
            stalledConsumers: consumers.findings.count,
            records: recordUsage,
            droppedTelemetry: droppedTelemetry(metrics)
        )
        metrics.add(HealthMetrics.all, of: causes)
        return metrics
    }

    /// Spans above `max_spans_per_second` are dropped on purpose.
    private func droppedTelemetry(_ metrics: MetricSnapshot) -> [(String, UInt64)] {
        let counters = [
            ("audit_log", "audit_lines_lost_total"), ("lifecycle", "lifecycle_dropped_total"),
            ("log", "log_lines_dropped_total"),
        ]
        let spans = backplane.diagnostics.spans?.counts
        return counters.map { ($0, UInt64(metrics.sum($1) ?? 0)) } + [
            ("spans", UInt64(spans.map { $0.overQueue + $0.failed } ?? 0))
        ]
    }

    /// Looks for a busy room and samples the Redis keys, if these may explain one of the conditions.
    func investigate(_ conditions: [ActiveCondition]) async {
        await rooms.measure(backplane.diagnostics.probes, for: conditions)
        await backplane.keySampler?.sample(for: conditions)
    }

    private var recordUsage: RecordUsage {
        RecordUsage(users: backplane.recordUsage?() ?? 0, revocations: backplane.revocations()?.table.usage ?? 0)
    }

    private func outboxSamples() async -> [OutboxSample] { await backplane.outboxes?.samples() ?? [] }

    private func refusalTroubles(_ recent: Outcomes) async -> [RefusalJudge.Trouble] {
        var judge = RefusalJudge(
            recent: recent,
            differences: backplane.agreement?.differingSettings ?? [],
            hasClients: false
        )
        guard !judge.troubles.isEmpty else { return [] }
        let others = backplane.control?.members.seen.filter { $0.state.isLive && $0.metadata.name != setup.own.id }
        judge.connectionsElsewhere = others?.map { Int($0.metadata.connections) } ?? []
        for probe in backplane.diagnostics.probes where !judge.hasClients {
            judge.hasClients = (try? await probe.run { $0.hasClients }) ?? false
        }
        return judge.troubles
    }

    func readiness(_ policy: ReadinessPolicy = ReadinessPolicy()) async -> HealthReport {
        let health = await drain.readiness { await backplane.report.ready(policy) }
        guard health.isHealthy, let reason = unreadiness(policy) else { return health }
        return .unhealthy(reason)
    }

    private var isOutOfDescriptors: Bool { DescriptorReserve.isExhausted(limit: setup.descriptorLimit) }

    /// Why clients would not be served, although the node has started and has its backplane.
    private func unreadiness(_ policy: ReadinessPolicy) -> String? {
        if isOutOfDescriptors { return NodeMonitor.outOfDescriptors }
        // A balancer that does without a quorum accepts that stored rooms fail.
        return policy.needsQuorum && outcomes.judge.isOut ? NodeMonitor.unanswered : nil
    }

    func status(conditions: [ActiveCondition]) async -> StatusReport {
        var status = await drain.complete(await backplane.report.status())
        status.region = await backplane.region?.inspect()?.report
        if setup.isolation.isOn { status.warnings.insert(Isolation.explanation, at: 0) }
        if status.ready, let reason = unreadiness(ReadinessPolicy()) { (status.ready, status.reason) = (false, reason) }
        let causes = NodeCauses(node: setup.own.id)
        let judge = outcomes.judge
        let recent = judge.recent(at: MonotonicClock.now())
        var all = causes.descriptors(areExhausted: isOutOfDescriptors, limit: setup.descriptorLimit)
        all += causes.failures(recent, isFailing: judge.isFailing)
        all += causes.credentials(recent)
        all += causes.refusedClients(await refusalTroubles(recent), quotas: quotas())
        all += causes.hooks(recent)
        all += causes.outboxes(await outboxSamples())
        all += causes.consumers(consumers.findings)
        all += causes.gossip(await backplane.gossip?.faults ?? GossipFaults())
        all += causes.region(status.region)
        all += causes.records(recordUsage)
        all += causes.reloads(setup.live.failures)
        all += causes.restarts(backplane.events.uncleanRestarts())
        if !conditions.isEmpty { all += causes.traffic(traffic.changes) }
        all += causes.keySample(backplane.keySampler?.finding)
        all += status.causes ?? []
        let events = backplane.events.latest(200) + backplane.diagnostics.clientEvents.latest(20)
        status.causes = all + causes.evidence(for: conditions, in: events) + causes.load(rooms.busiest)
        status.conditions = conditions
        status.stalledConsumers = consumers.findings.count > 0 ? consumers.findings.worst : nil
        let usage = ProcessStatistics.read()
        status.process = StatusReport.Process(
            cpuSeconds: usage.userSeconds + usage.systemSeconds,
            openFiles: DescriptorLimit.inUse(),
            openFilesLimit: DescriptorLimit.current(),
            certificateSecondsLeft: setup.certificateSecondsLeft
        )
        return status
    }

    func socketHealth() async -> SocketHealth {
        // Checked first, because the other checks would wait for a blocked loop.
        let loops = NodeReport.liveness(backplane.report.shards, timeout: SocketHealth.longestWait)
        guard loops.isHealthy else { return SocketHealth(failed: "loop", loops.reason) }
        let readiness = await readiness()
        guard readiness.isHealthy else { return SocketHealth(failed: "ready", readiness.reason) }
        // Also while the node stays ready, because it must not be the witness for another one that leaves.
        guard !outcomes.judge.isFailing else { return SocketHealth(failed: "requests", NodeMonitor.unanswered) }
        var health = await inspectShards().health
        if let probe = backplane.probe { health.add(check: "probe", problem: await probe()?.text) }
        return health
    }

    func quotas() -> QuotaReport {
        let peers = backplane.control?.members.list.nodes.filter { $0.name != setup.own.id } ?? []
        return setup.clusterQuotas?.report(peers: peers) ?? QuotaReport()
    }

    private func inspectShards() async -> (metrics: MetricSnapshot, health: SocketHealth) {
        let start = MonotonicClock.now()
        let metrics = await backplane.report.metrics()
        return (metrics, SocketHealth(metrics, wait: MonotonicClock.now() - start))
    }
}
