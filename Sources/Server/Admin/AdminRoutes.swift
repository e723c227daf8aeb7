import Primitives

/// The closures that answer the admin service's requests. Each is called once per request and must return soon.
package struct AdminRoutes: Sendable {
    /// The name of this node.
    package var node: String
    /// Metrics in the Prometheus text format, see `MetricSnapshot`.
    package var metrics: @Sendable () async -> String
    /// Whether the process works at all. If not, it should be restarted.
    package var live: @Sendable () async -> HealthReport
    /// Whether the node should get traffic. False while it starts, drains, is full or reaches no majority.
    package var ready: @Sendable (ReadinessPolicy) async -> HealthReport
    /// Whether the cluster accepts writes, unlike a standby. Only a ready node is asked.
    package var primary: @Sendable () async -> HealthReport = { .healthy }
    /// Whether messages reach the node's sockets in time.
    package var socket: @Sendable () async -> SocketHealth = { SocketHealth(failed: "ready", "the node is starting") }
    /// Whether the whole cluster is healthy, and the same JSON object as `status`, which says what is wrong.
    package var cluster: @Sendable () async -> (isHealthy: Bool, json: String)
    /// The state of the external Redis, as a JSON object. `AdminRoutes.redisDisabled` if there is none.
    package var redis: @Sendable () async -> String
    /// Everything about the node, as a JSON object.
    package var status: @Sendable () async -> String
    /// Reads or changes the gossip's keyring. Nil if the node does not gossip.
    package var gossipKeys: (@Sendable (GossipKeysRequest) async -> GossipKeysAnswer)?
    /// Starts to drain the node within the given budget (nil: the configured one), unless a drain is in progress.
    /// Returns soon: the status shows the progress.
    package var drain: @Sendable (_ budget: String?) async -> CommandOutcome
    /// Puts the node back into service.
    package var undrain: @Sendable () async -> CommandOutcome
    /// Rereads the node's file. Nil if it has none.
    package var reload: (@Sendable (_ isDryRun: Bool) async -> ReloadReport)?
    /// Sends one of `ControlCommands.all`, with its parameters, to the control group's leader.
    package var control: @Sendable (_ command: String, _ parameters: [String: String]) async -> CommandOutcome
    /// Forwards a request to another node. Nil if the node has no peers.
    package var pass: (@Sendable (_ node: String, AdminRequest) async -> AdminReply)?
    /// Answers `/backup/<operation>`. Nil if the node keeps no data.
    package var backup: (@Sendable (_ operation: String, [String: String]) async -> Result<[UInt8], BackupRefusal>)?
    /// Answers the calls of `vencejo restore --rooms`. Nil if the node keeps no data.
    package var rooms: (@Sendable (_ body: [UInt8]) async -> Result<[UInt8], BackupRefusal>)?
    /// Answers `/erasure/<operation>`. Nil if the node keeps no data.
    package var erasure: (@Sendable (_ operation: String, [String: String]) async -> CommandOutcome)?
    /// Reports the progress of the takeover from Redis. With `begins`, also starts its final phase. Nil in Redis mode.
    package var takeover: (@Sendable (_ begins: Bool) async -> TakeoverReport)?
    /// Reports the use of the cluster-wide quotas, with one user or those who have the most connections.
    package var quotas: @Sendable (_ user: String?) -> QuotaReport = { _ in QuotaReport() }
    /// Lists the cluster's clients, or disconnects some.
    package var clients: (@Sendable (_ disconnects: Bool, [String: String]) async -> CommandOutcome)?
    /// Answers `/sessions/<method>`, this node's part of a call about connections. Returns nil for an invalid call.
    package var sessions: (@Sendable (_ method: String, _ body: [UInt8], _ withRoundTrips: Bool) async -> [UInt8]?)?
    /// Answers `/trace`, `/rooms`, `/events` and `/settings`.
    package var diagnostics: (@Sendable (DiagnosticQuery) async -> CommandOutcome)?
    /// Says which rule allows or denies a client's request.
    package var explain: (@Sendable ([String: String], _ token: [UInt8]?) async -> CommandOutcome)?
    /// The node's `RecentMetrics`, as a JSON object.
    package var history: @Sendable () -> String = { RecentMetrics().json(at: .zero) }
    /// Carries out the call of an operator who has the right to it.
    package var roomCall: (@Sendable (RoomCall) async -> AdminReply)?
    /// Answers another node's `ConsumerList.Query`.
    package var consumers: (@Sendable (_ body: [UInt8]) async -> CommandOutcome)?
    /// The file of the console at a path, if there is one.
    package var consoleFile: @Sendable (_ path: String) -> (type: String, body: [UInt8])? = { _ in nil }
    /// Why the node has not joined its cluster yet. If set, it is the reply to all but liveness and readiness checks.
    private(set) var waitingReason: (@Sendable () async -> String)?

    package init(
        node: String,
        metrics: @escaping @Sendable () async -> String,
        live: @escaping @Sendable () async -> HealthReport,
        ready: @escaping @Sendable (ReadinessPolicy) async -> HealthReport,
        cluster: @escaping @Sendable () async -> (isHealthy: Bool, json: String),
        redis: @escaping @Sendable () async -> String,
        status: @escaping @Sendable () async -> String,
        drain: @escaping @Sendable (_ budget: String?) async -> CommandOutcome,
        undrain: @escaping @Sendable () async -> CommandOutcome,
        control: @escaping @Sendable (String, [String: String]) async -> CommandOutcome = { _, _ in
            .refused("there is no control group: this node does not run in cluster mode")
        },
        gossipKeys: (@Sendable (GossipKeysRequest) async -> GossipKeysAnswer)? = nil,
        pass: (@Sendable (_ node: String, AdminRequest) async -> AdminReply)? = nil
    ) {
        self.node = node
        self.metrics = metrics
        self.live = live
        self.ready = ready
        self.cluster = cluster
        self.redis = redis
        self.status = status
        self.gossipKeys = gossipKeys
        self.drain = drain
        self.undrain = undrain
        self.control = control
        self.pass = pass
    }

    /// The routes of a node that waits for other nodes: it is alive, and refuses everything else with `reason`.
    package init(node: String, waitingBecause reason: @escaping @Sendable () async -> String) {
        self.init(
            node: node,
            metrics: { "" },
            live: { .healthy },
            ready: { _ in .unhealthy(await reason()) },
            cluster: { (false, "") },
            redis: { "" },
            status: { "" },
            drain: { _ in .unavailable(await reason()) },
            undrain: { .unavailable(await reason()) },
            pass: { _, _ in AdminReply(refusing: 503, await reason(), by: node) }
        )
        waitingReason = reason
    }

    /// The prefix by which commands recognize a waiting node's reason.
    package static func waiting(_ node: String) -> String { "\(node) is waiting" }

    /// The answer to `/health/redis` if Redis is disabled. In standalone mode it has the text that existing monitors
    /// expect.
    package static func redisDisabled(standalone: Bool) -> String {
        standalone
            ? #"{"status":"disabled","fallback_mode":true,"message":"Redis is disabled, using single-instance mode"}"#
            : #"{"status":"disabled","fallback_mode":false,"message":"Redis is not used in cluster mode"}"#
    }
}

/// The commands that create or change the control group's state, which every node accepts.
package enum ControlCommands {
    package static let all = [
        "move", "rebalance", "leave", "stay", "forget", "weight", "revoke", "bootstrap", "promote", "follow", "detach",
        "activate",
    ]
}

/// The result of a command to the node.
package enum CommandOutcome: Sendable, Equatable {
    /// A JSON object.
    case done(String)
    /// The request is wrong, for this reason.
    case invalid(String)
    /// The command cannot be carried out in the current state, for this reason.
    case refused(String)
    /// This node cannot carry out the command, for this reason, but another one may.
    case unavailable(String)
}

/// Why a node does not do its part of a backup.
package struct BackupRefusal: Error, Sendable, Equatable {
    /// The HTTP status code.
    package var status: UInt16
    package var reason: String

    package init(status: UInt16, reason: String) {
        self.status = status
        self.reason = reason
    }
}

/// The answer to a health check.
package struct HealthReport: Sendable, Equatable {
    package var isHealthy: Bool
    /// Why the check failed, for operators. Empty if healthy.
    package var reason: String

    package init(isHealthy: Bool, reason: String = "") {
        self.isHealthy = isHealthy
        self.reason = reason
    }

    package static let healthy = HealthReport(isHealthy: true)
    package static func unhealthy(_ reason: String) -> HealthReport { HealthReport(isHealthy: false, reason: reason) }
}
