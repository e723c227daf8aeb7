/// A group of alert conditions in the `ConditionCatalogue`, such as `ClusterConditions`. The extension below has the
/// `Signal` expressions that the conditions share. `increase` and `delta` cover the last minute unless they name a
/// `window` in seconds. As in PromQL, a comparison keeps the series for which it holds, with their values, so
/// `a.above(b).above(c)` means that `a` is above both.
protocol ConditionGroup {}

extension ConditionGroup {
    static var mebibyte: Double { 1_048_576.0 }
    /// The values of the label `holder` of `memory_held_bytes` whose growth raises an alert. Redis keys and recent
    /// messages are left out, because they are meant to grow until they reach their limits.
    static var alertingHolders: [String] {
        [
            "rooms", "scheduled_messages", "keyed_rooms", "client_queues", "pending_requests", "mesh_queues",
        ]
    }
    static var linkDown: Signal { Signal.metric("mesh_link_up").below(1) }
    static var linkUsable: Signal { Signal.metric("mesh_link_usable").above(0) }
    /// The node has no direct link to any peer, in a cluster of at least three. It cannot tell whether the others are
    /// well, so its alerts must not blame them. A cluster of two is excluded, because either node may be at fault.
    static var isolated: Signal {
        Signal.metric("mesh_link_up").summed(over: "peer").below(1)
            .and(.metric("cluster_members").above(2))
    }
    static var degraded: Signal { Signal.metric("partitions_degraded").above(0) }
    static var failing: Signal { Signal.metric("node_failing").above(0) }
    static var redisDown: Signal {
        Signal.metric("backplane_up").below(1).and(.metric("node_info", ["mode": ["redis"]]))
    }
    static var freeDisk: Signal { Signal.metric("disk_free_bytes") }
    static var diskFull: Signal { Signal.metric("disk_has_room").below(1) }
    static var memoryHigh: Signal {
        Signal.metric("process_resident_memory_bytes")
            .over(.metric("process_memory_limit_bytes")).above(0.85)
            .or(.metric("memory_pressure").above(0))
    }
    static var keysUsage: Signal { Signal.metric("keys_memory_usage_ratio") }
    /// `keysUsage` is at least 1. `Signal` has no `>=`.
    static var keysFull: Signal { keysUsage.unless(keysUsage.below(1)) }
    /// Refused or invalid requests exceed the share of received messages that `slo.error_ratio` allows.
    static var refusing: Signal {
        // Each counter is compared with `allowed` before `or` joins them. `a.or(b).above(allowed)` would never check
        // `b`, because `or` keeps only its left side where both have a value.
        let allowed = Signal.increase("messages_received_total").times(ratio("errors"))
        return Signal.increase("requests_refused_total").summed(over: "reason").above(allowed)
            .or(.increase("publishes_refused_total").above(allowed))
            .or(.increase("api_calls_invalid_total").above(allowed))
    }
    /// A shard was busy for more than 80% of the last minute.
    static var saturated: Signal { Signal.increase("event_loop_busy_seconds_total").over(.constant(60)).above(0.8) }
    /// A hook has failed more than five times in the last minute, and in more than half of its calls.
    static var hookFailing: Signal {
        Signal.increase("hook_failures_total").above(5).above(
            .increase("hook_calls_total").times(0.5),
            on: "hook"
        )
    }
    static var connections: Signal { Signal.metric("active_connections") }
    static var occupancy: Signal { connections.over(.metric("max_connections")) }
    static var slowRedisClients: Signal {
        Signal.increase(
            "resp_clients_refused_total",
            ["reason": ["slow"]],
            window: 300
        ).summed(over: "reason").above(0)
    }
    static var socketsUnhealthy: Signal { Signal.metric("socket_health", ["check": ["loop", "queues"]]).below(1) }
    /// A reconnect storm: in the last minute, more than half as many sessions closed as are open, and there were more
    /// than 60 attempts to open one.
    static var storm: Signal {
        Signal.metric("connection_churn_rate").above(0.5)
            .and(.increase("handshake_attempts_total").above(60))
    }

    /// The configured value of a service level objective that is a time. `ratio` is for those that are ratios.
    static func seconds(_ objective: String) -> Signal { .metric("slo_seconds", ["objective": [objective]]) }
    static func ratio(_ objective: String) -> Signal { .metric("slo_ratio", ["objective": [objective]]) }

    /// In the last minute, the gauge has grown by more than `minimum`, and by more than 5% of its current value.
    static func growth(of gauge: String, above minimum: Double) -> Signal {
        .delta(gauge).above(minimum).above(.metric(gauge).times(0.05))
    }
}
