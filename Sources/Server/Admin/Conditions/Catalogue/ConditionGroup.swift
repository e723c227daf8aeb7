/// A part of the `ConditionCatalogue`. Its extension has the terms that conditions share.
protocol ConditionGroup {}

extension ConditionGroup {
    static var mebibyte: Double { 1_048_576.0 }
    /// Keys and recent messages are meant to grow until they reach their limits.
    static var uncachedHolders: [String] {
        [
            "scheduled_messages", "keyed_rooms", "client_queues", "pending_requests", "mesh_queues",
        ]
    }
    static var linkDown: Signal { Signal.metric("mesh_link_up").below(1) }
    static var linkUsable: Signal { Signal.metric("mesh_link_usable").above(0) }
    /// Such a node cannot tell whether the others are well, so it must not blame them. With two members, either may be
    /// at fault.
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
    }
    static var keysUsage: Signal { Signal.metric("keys_memory_usage_ratio") }
    static var keysFull: Signal { keysUsage.unless(keysUsage.below(1)) }
    static var refusing: Signal {
        Signal.increase("requests_refused_total").summed(over: "reason").above(0)
            .or(.increase("publishes_refused_total").above(0)).or(.increase("api_calls_invalid_total").above(0))
            .above(.increase("messages_received_total").times(ratio("errors")))
    }
    static var saturated: Signal { Signal.increase("event_loop_busy_seconds_total").over(.constant(60)).above(0.8) }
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
    static var storm: Signal {
        Signal.metric("connection_churn_rate").above(0.5)
            .and(.increase("handshake_attempts_total").above(60))
    }

    static func seconds(_ objective: String) -> Signal { .metric("slo_seconds", ["objective": [objective]]) }
    static func ratio(_ objective: String) -> Signal { .metric("slo_ratio", ["objective": [objective]]) }

    /// More than 5% per minute.
    static func growth(of gauge: String, atLeast minimum: Double) -> Signal {
        .delta(gauge).above(minimum).above(.metric(gauge).times(0.05))
    }
}
