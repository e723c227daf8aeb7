import Admin
import Broker
import ClusterConfiguration
import EventLoops
import PeerProtocol
import Primitives

/// Collects all metrics of a node, in any mode.
struct NodeMonitor: Sendable {
    private let setup: NodeSetup
    private let backplane: NodeBackplane
    private let drain: NodeDrain

    init(_ setup: NodeSetup, _ backplane: NodeBackplane, _ drain: NodeDrain) {
        self.setup = setup
        self.backplane = backplane
        self.drain = drain
    }

    /// Waits for every shard. It changes nothing, so any number of readers can call it.
    func snapshot() async -> MetricSnapshot { await snapshot(isReady: readiness().isHealthy) }

    func snapshot(isReady: Bool) async -> MetricSnapshot {
        var (metrics, health) = await inspectShards()
        if isReady { metrics.add(SocketHealth.metrics, of: health) }
        metrics.add(ProcessMetrics.all, of: ProcessMetrics(setup, metrics))
        metrics.add(NodeMetrics.drain, of: await drain.currentPhase)
        metrics.add(NodeMetrics.certificates, of: setup.certificates)
        metrics.add(NodeMetrics.meshCertificates, of: setup.meshCertificates)
        metrics.add(QuotaReport.metrics, of: quotas())
        metrics.add(NodeMetrics.roles, of: setup.quota)
        metrics.add(NodeMetrics.audit, of: setup.audit.all)
        if case let limit = setup.configuration.admin.roomMetrics, limit > 0 {
            metrics.add(NodeMetrics.rooms, of: await backplane.sessions.largestRooms(limit))
        }
        if let region = await backplane.region?.inspect() { metrics.add(RegionMetrics.all, of: region) }
        if let gossip = await backplane.gossip?.figures() { metrics.add(NodeMetrics.gossip, of: gossip) }
        return metrics
    }

    func readiness(_ policy: ReadinessPolicy = ReadinessPolicy()) async -> HealthReport {
        await drain.readiness { await backplane.report.ready(policy) }
    }

    func socketHealth() async -> SocketHealth {
        // Checked first, because the other checks would wait for a blocked loop.
        let loops = NodeReport.liveness(backplane.report.shards, timeout: SocketHealth.longestWait)
        guard loops.isHealthy else { return SocketHealth(failed: "loop", loops.reason) }
        let readiness = await readiness()
        guard readiness.isHealthy else { return SocketHealth(failed: "ready", readiness.reason) }
        var health = await inspectShards().health
        if let probe = backplane.probe { health.add(check: "probe", problem: await probe()) }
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
