import Admin
import NodeSettings

/// Metrics for the known causes of trouble on a node. The alert conditions are evaluated on them.
package struct HealthMetrics {
    /// Most of the node's requests keep going unanswered, as `OutcomeJudge` has judged.
    var isFailing: Bool
    var isOutOfDescriptors: Bool
    var uncleanRestarts: Int
    var failedReloads: Int
    /// The reasons for which the node refuses nearly all new clients, as `RefusalJudge` has judged.
    var turnedAway: [RefusalJudge.Reason]
    var stalledConsumers: Int
    var records: RecordUsage
    /// The lines, spans and events that were meant for operators and got lost, by their kind.
    var droppedTelemetry: [(String, UInt64)]

    package init(
        isFailing: Bool,
        isOutOfDescriptors: Bool,
        uncleanRestarts: Int,
        failedReloads: Int,
        turnedAway: [RefusalJudge.Reason] = [],
        stalledConsumers: Int = 0,
        records: RecordUsage = RecordUsage(),
        droppedTelemetry: [(String, UInt64)] = []
    ) {
        self.isFailing = isFailing
        self.isOutOfDescriptors = isOutOfDescriptors
        self.uncleanRestarts = uncleanRestarts
        self.failedReloads = failedReloads
        self.turnedAway = turnedAway
        self.stalledConsumers = stalledConsumers
        self.records = records
        self.droppedTelemetry = droppedTelemetry
    }

    package static var all: [Metric<HealthMetrics>] {
        [
            Metric("node_failing", .gauge, "1 while the node cannot serve clients for this reason.", by: "reason") {
                node -> [(String, Int)] in
                [("unanswered_requests", node.isFailing ? 1 : 0), ("descriptors", node.isOutOfDescriptors ? 1 : 0)]
            },
            Metric("unclean_restarts", .gauge, "Starts after a crash or a kill in the last ten minutes.") {
                $0.uncleanRestarts
            },
            Metric("reloads_failing", .gauge, "Certificates, signing keys and configuration that failed to reload.") {
                $0.failedReloads
            },
            Metric("clients_turned_away", .gauge, "1 while the node refuses nearly all new clients.", by: "reason") {
                node -> [(String, Int)] in
                RefusalJudge.Reason.allCases.map { ($0.rawValue, node.turnedAway.contains($0) ? 1 : 0) }
            },
            Metric("consumers_stalled", .gauge, "Named consumers of rooms owned here that exceed slo.consumer_idle.") {
                $0.stalledConsumers
            },
            Metric("records_usage_ratio", .gauge, "Share of the limit for Redis users or revocations.", by: "kind") {
                node -> [(String, Double)] in
                [("users", node.records.users), ("revocations", node.records.revocations)]
            },
            Metric(
                "telemetry_dropped_total",
                .counter,
                "Log lines, audit lines, spans and lifecycle events lost.",
                by: "kind"
            ) {
                $0.droppedTelemetry
            },
        ]
    }

    package static var keys: [Metric<KeyMemory>] {
        [
            Metric(
                "keys_memory_usage_ratio",
                .gauge,
                "Share of maxmemory or of the node's memory. At 1, writes evict keys or fail."
            ) {
                $0.usage
            }
        ]
    }

    /// Metrics whose input is the names of this node's settings that differ from those of most nodes.
    package static var settings: [Metric<[String]>] {
        let help = "1 for each secret that differs from that of most nodes. Absent in Redis mode."
        return [
            Metric("secret_differs", .gauge, help, by: "setting") { settings -> [(String, Int)] in
                settings.filter { SettingsAgreement.secrets.contains($0) }.map { ($0, 1) }
            },
            Metric("settings_differing", .gauge, "Other settings that differ from those of most nodes.") {
                settings -> Int in
                settings.count { !SettingsAgreement.secrets.contains($0) }
            },
        ]
    }
}

/// The share of their limits that the Redis users and the token revocations (`ClusterRecords`) take.
package struct RecordUsage {
    var users: Double
    var revocations: Double

    package init(users: Double = 0, revocations: Double = 0) {
        self.users = users
        self.revocations = revocations
    }
}

/// How near the keys are to the two limits at which writes are refused.
package struct KeyMemory {
    /// The share of `maxmemory` in use, or 0 if there is no limit or keys can be evicted to stay below it. See
    /// `BrokerStatus.Keys.limitUsage`.
    var shareOfMaxmemory: Double
    /// The keys' size as a share of the most that the node's memory can hold. See `MemoryWatch.usage`.
    var shareOfNode: Double

    package init(shareOfMaxmemory: Double, shareOfNode: Double) {
        self.shareOfMaxmemory = shareOfMaxmemory
        self.shareOfNode = shareOfNode
    }

    var usage: Double { max(shareOfMaxmemory, shareOfNode) }
}
