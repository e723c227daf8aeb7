import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Gateway
import Hubs
import NodeKit
import NodeMonitoring
import NodeSettings
import Primitives
import RedisAdapter
import RedisBackplane
import Sessions

/// Collects the state of the shards of a node in Redis mode for the admin port.
struct RedisNodeReport: NodeReporting {
    let name: String
    let identity: String
    let runtimes: [RedisShard]
    let bridge: RedisBridge
    let events: EventLog
    let started: Instant
    let shards: Shards
    let setup: NodeSetup

    private struct ShardReport: Sendable {
        var sessions: Int
        var gateway: GatewayMetrics
        var census: SessionCensus?
        var isFull = false
    }

    private var configuration: ClusterConfiguration { bridge.configuration }

    private func collect(withCensus: Bool = false) async -> [ShardReport] {
        let requests = runtimes.map { runtime in Task { await inspect(runtime, withCensus: withCensus) } }
        var reports: [ShardReport] = []
        for request in requests { reports.append(await request.value) }
        return reports
    }

    private func inspect(_ runtime: RedisShard, withCensus: Bool) async -> ShardReport {
        await withCheckedContinuation { continuation in
            let isPosted = runtime.inbox.post(
                .call { runtime in
                    var report = ShardReport(
                        sessions: runtime.hub.sessionCount,
                        gateway: runtime.gateway.metrics,
                        isFull: runtime.gateway.isFull
                    )
                    guard withCensus else { return continuation.resume(returning: report) }
                    CensusTaker.count(runtime.gateway) {
                        report.census = $0
                        continuation.resume(returning: report)
                    }
                }
            )
            if !isPosted { continuation.resume(returning: ShardReport(sessions: 0, gateway: GatewayMetrics())) }
        }
    }

    func live() -> HealthReport { NodeReport.liveness(shards) }

    /// The node is ready once it is known whether Redis is reachable. Without Redis, it serves its own clients.
    func ready(_ policy: ReadinessPolicy = ReadinessPolicy()) async -> HealthReport {
        let health = await readiness()
        guard health.isHealthy else { return health }
        if policy.needsRedis, case let status = await bridge.status(), !status.isUp {
            return .unhealthy("Redis: \(status.reason)")
        }
        return await collect().contains(where: \.isFull) ? NodeReport.full : health
    }

    private func readiness() async -> HealthReport {
        let status = await bridge.status()
        // Stay ready if Redis hangs later: all nodes are affected, so clients gain nothing by moving.
        let isReady = bridge.hasBegun(isKnown: status.isUp || status.isFallback)
        return isReady ? .healthy : .unhealthy("Redis: \(status.reason)")
    }

    func status() async -> StatusReport {
        let reports = await collect()
        let connections = reports.sum(\.gateway.activeConnections)
        let readiness = await readiness()
        let redis = await bridge.status()
        var report = StatusReport(
            node: name,
            mode: configuration.mode.rawValue,
            version: BuildInfo.version,
            cluster: configuration.cluster.name,
            uptimeSeconds: Int((MonotonicClock.now() - started).seconds),
            ready: readiness.isHealthy,
            reason: readiness.reason,
            degraded: !redis.isUp,
            diskHealthy: true,
            controlLeader: nil,
            placementEpoch: 0,
            connections: connections,
            sessions: reports.sum(\.sessions),
            publishesAccepted: redis.counters.appended + redis.counters.published,
            messagesSent: reports.sum(\.gateway.messagesSent),
            logBytes: 0,
            nodes: configuration.nodes.filter { $0.id == name }.map { own in
                StatusReport.Node(
                    name: own.id,
                    id: identity,
                    state: "self",
                    host: own.host,
                    gatewayPort: own.gatewayPort,
                    zone: own.zone,
                    owned: 0
                )
            },
            partitions: [],
            events: events.latest(200),
            warnings: configuration.warnings + redis.foreignPeers.map(RedisBridge.foreignPeerWarning)
                + redis.otherDeployments.map(RedisBridge.sharedChannelsWarning) + setup.expiryWarnings
        )
        async let problem = bridge.problem()
        report.redis = await bridge.report(connections: connections)
        report.causes = NodeCauses(node: name).redis(
            roundTrip: redis.probeLatency,
            objective: configuration.slo.messageP95
        )
        report.health = StatusReport.Health(await problem.map { [$0] } ?? [], missingCopies: nil)
        return report
    }

    func metrics() async -> MetricSnapshot {
        let reports = await collect(withCensus: true)
        let gateway = reports.map(\.gateway)
        var metrics = MetricSnapshot(node: name)
        metrics.add(NodeMetrics.node, of: configuration)
        metrics.add(NodeMetrics.gateway, of: gateway)
        metrics.add(NodeMetrics.fanOut, of: await bridge.broadcasts())
        await bridge.addMetrics(to: &metrics)
        metrics.add(NodeMetrics.loops, of: shards)
        let sessions = SessionMetrics(gateway, reports.compactMap(\.census), setup.live.running)
        metrics.add(SessionMetrics.all, of: sessions)
        metrics.add(ProcessMetrics.memory, of: [("client_queues", sessions.queuedBytes)])
        return metrics
    }
}
