import Access
import Admin
import BackupEngine
import EventLoops
import LogStorage
import NodeData
import NodeKit
import NodeMonitoring
import NodeSettings

/// What serves a node's hubs (the brokers of a cluster, or Redis), as seen by the client listeners and the admin port.
struct NodeBackplane: Sendable {
    /// The client connections of each shard.
    let edges: [NodeDrain.Edge]
    let events: EventLog
    let diagnostics: NodeDiagnostics
    let stopRequest: StopRequest
    let report: any NodeReporting
    /// The answer to `/health/redis`.
    let redisHealth: @Sendable () async -> String
    let sessions: ClusterSessions
    /// Nil until a joining node knows them.
    let revocations: @Sendable () -> Revocations?
    /// True while the node still has to pass on what it has accepted from clients, and can expect to.
    let hasUnsaved: @Sendable () async -> Bool
    /// Carries out one of the `ControlCommands`.
    let command: @Sendable (String, _ parameters: [String: String]) async -> CommandOutcome

    // Nil in Redis mode.
    var identity: NodeIdentity?
    var log: LogWriter?
    var leadership: NodeDrain.Leadership?
    var control: NodeControl?
    var founding: FoundingRequest?
    var backup: NodeBackup?
    var erasure: NodeErasure?
    /// Returns why a message did not get from publish to receipt in time, or nil if it did.
    var probe: (@Sendable () async -> DeliveryProbe.Problem?)?
    /// Returns when the node may admit clients, or should open its ports to refuse them for now.
    var awaitCluster: (@Sendable () async -> Void)?
    var agreement: SettingsAgreement?
    var takeover: (@Sendable (_ begins: Bool) async -> TakeoverReport)?
    var region: NodeRegion?
    var outboxes: NodeOutboxes?
    var keySampler: KeySampler?
    /// See `ClusterRecords.usage`.
    var recordUsage: (@Sendable () -> Double)?

    // Nil unless the node has peers.
    var gossip: NodeGossip?
    var relay: AdminRelay?
}

/// Collects the state of a node's shards for the admin port.
protocol NodeReporting: Sendable {
    var shards: Shards { get }

    func live() -> HealthReport
    func ready(_ policy: ReadinessPolicy) async -> HealthReport
    func status() async -> StatusReport
    /// The metrics that depend on the mode. `NodeMonitor` adds the others.
    func metrics() async -> MetricSnapshot
}
