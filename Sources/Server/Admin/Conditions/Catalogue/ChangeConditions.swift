/// The conditions (alert rules) that compare a figure with its own recent past. They catch faults that no other
/// condition anticipates, at the price of also reporting intended changes. `TrafficJudge` computes the metrics
/// `traffic_fell`, `traffic_rose` and `errors_rose`.
///
/// The kind of traffic that fell points to the cause. Clients: DNS, the balancer or the login. Publishes and commands:
/// a backend that has stopped. Deliveries: publishers and readers that disagree on rooms or tags. Acknowledgements:
/// workers that have exited. Keys and cache hits: a new prefix or database, or a shorter TTL.
enum ChangeConditions: ConditionGroup {
    static let all: [Condition] = [
        Condition(
            "TrafficFell",
            .info,
            "At {node}, {what} have fallen below a fifth of their usual level",
            when: .metric("traffic_fell").above(0).unless(isExplained),
            for: 60,
            run: "vencejo status",
            events: ["refusals", "errors", "redis_errors", "flushes"]
        ),
        Condition(
            "TrafficRose",
            .info,
            "At {node}, {what} have risen more than fivefold",
            when: .metric("traffic_rose").above(0).unless(isExplained),
            for: 90,
            run: "vencejo status"
        ),
        Condition(
            "ErrorsRose",
            .info,
            "At {node}, {what} have set in, or risen more than fivefold",
            when: .metric("errors_rose").above(0).unless(isExplained),
            for: 90,
            run: "vencejo status",
            events: ["refusals", "errors", "reconnects", "redis_errors", "webhook", "outbox"]
        ),
        Condition(
            "ClusterTrafficFell",
            .warning,
            "Steady traffic of the whole cluster has fallen below a fifth ({kind})",
            when: .acrossNodes(flows.joined(separator: "\nor ")),
            for: 90,
            run: "vencejo status"
        ),
    ]

    /// Holds while the node has a known fault that would explain the change, such as a link that is down.
    private static var isExplained: Signal { degraded.or(failing).or(redisDown).or(linkDown) }

    /// The PromQL expressions of `ClusterTrafficFell`, one for each kind of traffic. They sum over all nodes, because a
    /// fall at one node may only mean that traffic has moved. A node also forgets its usual traffic when it restarts,
    /// so `TrafficFell` misses a fault that comes with a rolling restart.
    private static let flows: [String] = [
        fall("clients", of: "active_sessions", from: 10),
        fall("publishes", of: "publishes_accepted_total"),
        fall("best_effort_publishes", of: "publishes_best_effort_total"),
        fall("scheduled", of: "publishes_scheduled_total"),
        fall("deliveries", of: "broadcasts_total"),
        fall("namespace_deliveries", of: "namespace_message_latency_seconds_count", by: "namespace"),
        fall("acknowledgements", of: "acknowledged_total"),
        fall("webhook_events", of: "webhook_receiver_events_total", by: "webhook"),
        fall("outbox_rows", of: "postgres_outbox_rows_total", by: "outbox"),
        fall("redis_commands", of: "total_commands_processed"),
        fall("redis_workers", of: "blocked_clients", from: 0),
        fall("redis_subscribers", of: "resp_subscribers", from: 0),
        fall("redis_deliveries", of: "resp_deliveries_total"),
        fall("cache_hits", of: "keys_hits_total", from: 60),
    ]

    /// Returns PromQL that holds while the cluster's total of `metric` is below a fifth of its usual level: the highest
    /// level that the total has kept up for three minutes within the last 15 minutes.
    ///
    /// - Parameter floor: a fall is ignored unless the usual level is above this. For counters, it is per minute.
    private static func fall(_ kind: String, of metric: String, by label: String = "", from floor: Int = 20) -> String {
        let series = "\(metric){job=\"vencejo\"}"
        let isGauge = ["active_sessions", "blocked_clients", "resp_subscribers"].contains(metric)
        let level = "sum by (\(label)) (\(isGauge ? series : "increase(\(series)[1m])"))"
        // A series that has only just appeared has not been steady.
        let isOld = label.isEmpty ? "" : " and count_over_time(\(level)[3m:30s]) >= 6"
        let usual = "max_over_time((min_over_time(\(level)[3m:30s])\(isOld))[15m:30s]) > \(floor)"
        return "label_replace(\(level) * 5\n  < (\(usual)), \"kind\", \"\(kind)\", \"\", \"\")"
    }
}
