/// All conditions. `ConditionTests` generates deploy/prometheus from them, and requires an example, a runbook section
/// and a drill for each.
///
/// Conditions on a one-minute window must hold for longer than that, so that a single burst, such as a failover or a
/// restart, stays quiet. Where one cause has several symptoms, `unless` leaves the most specific.
package enum ConditionCatalogue {
    package static let all: [Condition] = [cluster, regions, resources, clients, redis].flatMap { $0 }

    /// A disk with fewer free inodes is about to fail the log.
    package static let fewInodes = 256
    /// This many unclean restarts within ten minutes are a loop.
    package static let restartLoop = 3
    /// The share of their limit at which Redis keys get a warning.
    package static let keysNearLimit = 0.8
    package static let busyRoomsCommand = "vencejo rooms --sort rate"

    private static let cluster: [Condition] = [
        Condition(
            "NodeUnreachable",
            .critical,
            "Node {peer} cannot be reached",
            when: linkDown.unless(linkUsable, on: "peer").unless(isolated).or(.failedScrapes),
            for: 120,
            run: "vencejo status"
        ),
        Condition(
            "LinkDegraded",
            .warning,
            "The link from {node} to {peer} is slow, loses packets or takes a detour",
            when: linkDown.and(linkUsable, on: "peer").unless(isolated)
                .or(.metric("mesh_link_round_trip_seconds").above(seconds("message_p95").times(0.5))),
            for: 120,
            run: "vencejo status"
        ),
        Condition(
            "GossipBlocked",
            .warning,
            "The gossip of {node} is not answered over UDP",
            when: .metric("gossip_udp_blocked").above(0).unless(linkDown),
            for: 120,
            run: "vencejo status"
        ),
        Condition(
            "AddressLost",
            .critical,
            "The machine of {node} no longer has the node's address",
            when: .metric("address_lost").above(0),
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "NodeIsolated",
            .critical,
            "Node {node} has no working link to any other node",
            when: isolated,
            for: 120,
            run: "vencejo status"
        ),
        Condition(
            "NodeFailing",
            .critical,
            "Node {node} cannot serve its clients ({reason})",
            when: failing.unless(degraded),
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "NodeLeftDrained",
            .info,
            "Node {node} was drained, and has been neither restarted nor undrained",
            when: .metric("drain_state", ["state": ["empty"]]).above(0),
            for: 240,
            run: "vencejo status"
        ),
        Condition(
            "RestartLoop",
            .warning,
            "Node {node} keeps crashing and restarting",
            when: .metric("unclean_restarts").above(Double(restartLoop - 1)),
            for: 0,
            run: "vencejo status"
        ),
        Condition(
            "TargetsMissing",
            .critical,
            "Prometheus has no node to scrape",
            when: .acrossNodes(#"absent(up{job="vencejo"})"#),
            for: 120,
            run: "vencejo status"
        ),
        Condition(
            "QuorumLost",
            .critical,
            "Some partitions have no owner that {node} can reach",
            when: degraded,
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "ReplicaLagging",
            .warning,
            "The replicas on {peer} are more than a second behind",
            when: .metric("replication_lag_entries").summed(over: "partition").above(20)
                .above(.increase("log_entries_total").over(.constant(60))).unless(linkDown, on: "peer"),
            for: 120,
            run: "vencejo status"
        ),
        Condition(
            "ReplicasMissing",
            .warning,
            "The cluster has not restored all its replicas",
            when: .metric("copies_missing").above(0).unless(linkDown),
            for: 300,
            run: "vencejo status"
        ),
        Condition(
            "ReplicasDiverged",
            .warning,
            "A replica on {peer} has diverged since {node} started",
            when: .metric("copies_differing_total").summed(over: "partition").above(0),
            for: 0,
            run: "vencejo events --kind damage"
        ),
        Condition(
            "SplitBrain",
            .critical,
            "Some nodes run as a separate cluster",
            when: .metric("split_brain_nodes").above(0),
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "ClockSkewed",
            .warning,
            "The clock of {node} is off by more than a second",
            when: .metric("clock_skew_seconds").above(1).or(.metric("clock_skew_seconds").below(-1)),
            for: 60,
            run: "vencejo status"
        ),
        Condition(
            "SecretsDiffer",
            .warning,
            "Node {node} differs from most nodes in {setting}",
            when: .metric("secret_differs").above(0),
            for: 120,
            run: "vencejo status"
        ),
        Condition(
            "SettingsDiffer",
            .warning,
            "The settings of {node} differ from those of most nodes",
            when: .metric("settings_differing").above(0),
            for: 180,
            run: "vencejo status"
        ),
        Condition(
            "ReloadFailed",
            .warning,
            "Node {node} cannot reload a certificate, signing keys or its configuration",
            when: .metric("reloads_failing").above(0),
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "BackupFailed",
            .warning,
            "The last backup failed",
            when: .metric("backup_last_run_failed").above(0),
            for: 0,
            run: "vencejo events --kind backup"
        ),
        Condition(
            "BackupOverdue",
            .warning,
            "The last successful backup is older than slo.backup_age",
            when: .time.minus(.metric("backup_last_success_timestamp_seconds").above(0)).above(seconds("backup_age"))
                .unless(.metric("backup_last_run_failed").above(0)),
            for: 60,
            run: "vencejo events --kind backup"
        ),
        Condition(
            "CertificatesRejected",
            .warning,
            "Most TLS handshakes at {node} fail, because a certificate is rejected",
            when: .increase("tls_certificate_errors_total").above(5).above(
                .increase("tls_handshakes_total").times(0.5)
            ),
            for: 90,
            run: "vencejo doctor"
        ),
        Condition(
            "CertificateExpiring",
            .warning,
            "A certificate of {node} has less than a week left",
            when: .metric("tls_certificate_seconds_left").below(604_800)
                .or(.metric("mesh_certificate_seconds_left").below(604_800))
                .or(.metric("region_certificate_seconds_left").below(604_800)),
            for: 60,
            run: "vencejo status"
        ),
    ]

    private static let regions: [Condition] = [
        Condition(
            "StandbyLagging",
            .warning,
            "The standby cluster is too far behind, or not paired",
            when: .metric("region_lag_seconds").above(.metric("region_lag_objective_seconds"))
                .or(.metric("region_paired").below(1)),
            for: 30,
            run: "vencejo region status"
        ),
        Condition(
            "NoRegionWritable",
            .critical,
            "No region accepts writes, as far as {node} knows",
            when: .metric("region_role", ["role": ["primary"]]).below(1).and(.metric("region_paired").above(0))
                .and(.metric("region_in_contact").below(1)),
            for: 30,
            run: "vencejo region status"
        ),
        Condition(
            "RegionFenced",
            .critical,
            "This cluster was replaced as the primary, and does not follow its successor",
            when: .metric("region_role", ["role": ["fenced"]]).above(0),
            for: 0,
            run: "vencejo region status"
        ),
    ]

    private static let resources: [Condition] = [
        Condition(
            "DiskSlow",
            .warning,
            "Disk syncs on {node} take more than 100 ms on average",
            when: .increase("log_sync_seconds_sum").over(.increase("log_sync_seconds_count")).above(0.1),
            for: 90,
            run: "vencejo status"
        ),
        Condition(
            "DiskFilling",
            .warning,
            "The disk of {node} is nearly full, or rooms will fill it within four hours",
            when: freeDisk.below(.delta("rooms_bytes", window: 600).times(24))
                .or(freeDisk.below(.metric("log_segment_bytes").times(0.25)))
                .or(freeDisk.below(512 * mebibyte)).unless(diskFull),
            for: 120,
            run: "vencejo rooms --sort size"
        ),
        Condition(
            "DiskFull",
            .critical,
            "The disk of {node} is full",
            when: diskFull,
            for: 30,
            run: "vencejo events --kind disk"
        ),
        Condition(
            "InodesLow",
            .critical,
            "The disk of {node} has almost no inodes left",
            when: .metric("disk_free_inodes").below(Double(fewInodes)),
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "FlushFailing",
            .critical,
            "Node {node} cannot flush its log",
            when: .metric("log_flush_failing").above(0),
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "TelemetryDropped",
            .warning,
            "Node {node} cannot write its output ({kind}), and drops it",
            when: .increase("telemetry_dropped_total").above(0),
            for: 90,
            run: "vencejo status"
        ),
        Condition(
            "MemoryGrowing",
            .warning,
            "Memory on {node} is growing fast, held by {holder}",
            when: .delta("memory_held_bytes", ["holder": uncachedHolders], window: 1800).above(32 * mebibyte)
                .above(.metric("process_resident_memory_bytes").times(0.15)),
            for: 120,
            run: "vencejo rooms --sort size"
        ),
        Condition(
            "MemoryHigh",
            .critical,
            "Node {node} uses more than 85% of its memory",
            when: memoryHigh,
            for: 60,
            run: "vencejo events --kind memory"
        ),
        Condition(
            "OpenFilesHigh",
            .warning,
            "Node {node} uses more than 80% of its open-file limit",
            when: .metric("process_open_fds").over(.metric("process_max_fds")).above(0.8),
            for: 60,
            run: "vencejo status"
        ),
        Condition(
            "ShardSaturated",
            .warning,
            "Shard {shard} of {node} is busy more than 80% of the time",
            when: saturated,
            for: 120,
            run: busyRoomsCommand
        ),
        Condition(
            "NodeStalling",
            .warning,
            "Node {node} stands still more than 20% of the time: it is paused, or lacks CPU time",
            when: .increase("event_loop_stalled_seconds_total").above(12).unless(saturated),
            for: 90,
            run: "vencejo status"
        ),
        Condition(
            "ScaleOutOverdue",
            .warning,
            "Node {node} stays above 80% of limits.max_connections",
            when: occupancy.above(0.8),
            for: 180,
            run: "vencejo status"
        ),
        Condition(
            "ConnectionsUneven",
            .info,
            "Clients are more than 20% out of balance, and {node} is over half full",
            when: .metric("connection_imbalance_ratio").above(0.2).and(occupancy.above(0.5)),
            for: 180,
            run: "vencejo status"
        ),
        Condition(
            "RolesUneven",
            .info,
            "Clients with the role {role} are more than 20% above the average on {node}",
            when: .acrossNodes(
                """
                (role_connections{job="vencejo"} > 50)
                > on (role) group_left () (avg by (role) (role_connections{job="vencejo"}) * 1.2)
                """
            ),
            for: 300,
            run: "vencejo status"
        ),
    ]

    private static let clients: [Condition] = [
        Condition(
            "LatencyHigh",
            .warning,
            "Messages in namespace {namespace} miss slo.message_p95 on {node}",
            when: .p95("namespace_message_latency_seconds").above(seconds("message_p95")),
            for: 120,
            run: busyRoomsCommand
        ),
        Condition(
            "HandshakesSlow",
            .warning,
            "Handshakes on {node} miss slo.handshake_p95",
            when: .p95("handshake_latency_seconds").above(seconds("handshake_p95")),
            for: 120,
            run: "vencejo trace --for 10s"
        ),
        Condition(
            "BroadcastSpike",
            .info,
            "Broadcasts on {node} have risen fivefold within two minutes",
            when: .increase("broadcasts_total").above(6000)
                .above(.increase("broadcasts_total", offset: 120).above(0).times(5))
                .and(.metric("process_uptime_seconds").above(180))
                .unless(.delta("active_connections", window: 180).above(10).above(connections.times(0.2))),
            for: 30,
            run: busyRoomsCommand
        ),
        Condition(
            "RequestsRefused",
            .warning,
            "Node {node} refuses more requests than slo.error_ratio allows",
            when: .increase("requests_refused_total").summed(over: "reason").above(0)
                .or(.increase("publishes_refused_total").above(0)).or(.increase("api_calls_invalid_total").above(0))
                .above(.increase("messages_received_total").times(ratio("errors"))),
            for: 120,
            run: "vencejo events --kind refusals"
        ),
        Condition(
            "RequestsFailing",
            .warning,
            "More requests at {node} fail than slo.error_ratio allows ({reason})",
            when: .increase("requests_failed_total").above(5)
                .above(.increase("requests_served_total").times(ratio("errors")))
                .unless(degraded.or(failing).or(diskFull).or(redisDown)),
            for: 90,
            run: "vencejo status"
        ),
        Condition(
            "CredentialsRefused",
            .warning,
            "Node {node} refuses most credentials of the kind {kind}",
            when: .increase("credentials_refused_total").above(5)
                .above(.increase("credentials_accepted_total"), on: "kind"),
            for: 90,
            run: "vencejo status"
        ),
        Condition(
            "ClientsRefused",
            .warning,
            "Node {node} turns new clients away ({reason})",
            when: .metric("clients_turned_away").above(0).unless(failing),
            for: 60,
            run: "vencejo status"
        ),
        Condition(
            "HookFailing",
            .warning,
            "Most calls of {node} to {hook} fail",
            when: hookFailing,
            for: 90,
            run: "vencejo events --kind refusals"
        ),
        Condition(
            "HookSlow",
            .warning,
            "Calls of {node} to {hook} take more than half a second on average",
            when: .increase("hook_seconds_total").above(1).above(.increase("hook_calls_total").times(0.5), on: "hook")
                .unless(hookFailing, on: "hook"),
            for: 120,
            run: "vencejo status"
        ),
        Condition(
            "ConsumersStalled",
            .info,
            "Named consumers of the rooms of {node} exceed slo.consumer_idle",
            when: .metric("consumers_stalled").above(0),
            for: 60,
            run: "vencejo status"
        ),
        Condition(
            "ConsumersLoseMessages",
            .warning,
            "Named consumers at {node} lose messages to retention",
            when: .increase("consumer_missed_total", window: 300).above(0),
            for: 0,
            run: "vencejo events --kind gaps"
        ),
        Condition(
            "DeadLettersGrowing",
            .warning,
            "Consumers or webhooks at {node} keep giving up on messages",
            when: .increase("dead_letters_total").above(0).or(.increase("webhook_dead_letters_total").above(0)),
            for: 120,
            run: "vencejo events --kind dead_letters --kind webhook"
        ),
        Condition(
            "ReconnectStorm",
            .warning,
            "More than half of the clients of {node} reconnect every minute",
            when: storm,
            for: 90,
            run: "vencejo events --kind reconnects"
        ),
        Condition(
            "ChurnHigh",
            .info,
            "Clients of {node} come and go faster than slo.churn_ratio allows",
            when: .metric("connection_churn_rate").above(ratio("churn"))
                .and(.increase("handshake_attempts_total").above(20)).unless(storm),
            for: 180,
            run: "vencejo trace --problems --for 10s"
        ),
        Condition(
            "SlowClients",
            .info,
            "Some clients of {node} cannot keep up with their messages",
            when: .metric("congested_sessions").summed(over: "profile").above(0)
                .or(.increase("reconnects_total", ["cause": ["slow"]], window: 300).summed(over: "cause").above(0))
                .or(slowRedisClients)
                .unless(socketsUnhealthy),
            for: 60,
            run: "vencejo events --kind slow_clients"
        ),
        Condition(
            "MessagesDropped",
            .warning,
            "Node {node} drops messages for its clients ({reason})",
            when: .increase("messages_dropped_total", ["reason": ["size", "overload"]]).summed(over: "class").above(0),
            for: 120,
            run: "vencejo trace --problems --for 10s"
        ),
        Condition(
            "SocketsUnhealthy",
            .critical,
            "Node {node} fails the {check} check of /health/socket",
            when: socketsUnhealthy,
            for: 60,
            run: "vencejo clients --sort lag"
        ),
        Condition(
            "SendErrors",
            .warning,
            "More writes to clients of {node} fail than slo.send_error_ratio allows",
            when: .increase("send_errors_total").above(5)
                .above(.increase("messages_sent_total").times(ratio("send_errors"))),
            for: 90,
            run: "vencejo trace --problems --for 10s"
        ),
        Condition(
            "WebhookFailing",
            .warning,
            "Webhook {webhook} cannot deliver its events",
            when: .increase("webhook_receiver_failures_total").above(0)
                .unless(.increase("webhook_receiver_events_total").above(0), on: "webhook")
                .or(.increase("webhook_receiver_missed_total", window: 300).above(0)),
            for: 90,
            run: "vencejo events --kind webhook"
        ),
        Condition(
            "WebhookLagging",
            .warning,
            "The receiver of webhook {webhook} is too slow, so its backlog keeps growing",
            when: .delta("webhook_receiver_backlog_bytes").above(1024).and(
                .increase("webhook_receiver_events_total").above(0),
                on: "webhook"
            ),
            for: 180,
            run: "vencejo status"
        ),
        Condition(
            "PostgresOutboxStalled",
            .critical,
            "PostgreSQL outbox {outbox} is more than 30 seconds behind",
            when: .metric("postgres_outbox_lag_seconds").above(30),
            for: 60,
            run: "vencejo events --kind outbox"
        ),
        Condition(
            "PostgresOutboxShared",
            .critical,
            "Something outside this cluster reads PostgreSQL outbox {outbox} too",
            when: .metric("postgres_outbox_shared").above(0),
            for: 0,
            run: "vencejo events --kind outbox"
        ),
        Condition(
            "PostgresOutboxRowsFailed",
            .warning,
            "PostgreSQL outbox {outbox} had rows that can never be published",
            when: .increase("postgres_outbox_failed_rows_total", window: 300).above(0),
            for: 0,
            run: "vencejo rooms"
        ),
    ]

    private static let redis: [Condition] = [
        Condition(
            "RedisUnavailable",
            .critical,
            "Node {node} cannot use its Redis server",
            when: redisDown.or(.metric("backplane_breaker", ["state": ["open"]]).summed(over: "state").above(0)),
            for: 30,
            run: "vencejo events --kind redis"
        ),
        Condition(
            "RedisServersDiffer",
            .warning,
            "Other nodes do not use the Redis server of {node}, so their messages do not reach it",
            when: .metric("backplane_foreign_peers").above(0),
            for: 60,
            run: "vencejo events --kind redis"
        ),
        Condition(
            "RedisLostRooms",
            .warning,
            "The Redis server of {node} has lost the history of rooms",
            when: .increase("backplane_resets_total", window: 300).above(0),
            for: 0,
            run: "vencejo events --kind redis"
        ),
        Condition(
            "RedisCommandsDenied",
            .warning,
            "Node {node} denies more than 5% of Redis commands for lack of permission",
            when: .increase("resp_clients_refused_total", ["reason": ["permission"]]).summed(over: "reason").above(5)
                .above(.increase("total_commands_processed").times(0.05)),
            for: 90,
            run: "vencejo events --kind refusals"
        ),
        Condition(
            "RedisCommandsFailing",
            .warning,
            "More than 5% of the Redis commands at {node} get an error",
            when: .increase("resp_commands_failed_total").above(5).above(
                .increase("total_commands_processed").times(0.05)
            ).unless(degraded.or(failing).or(diskFull).or(keysFull)),
            for: 90,
            run: "vencejo events --kind redis_errors"
        ),
        Condition(
            "RedisCommandsSlow",
            .warning,
            "Redis commands at {node} keep taking over 100 ms",
            when: .increase("resp_commands_slow_total").above(2).unless(degraded.or(failing)),
            for: 120,
            run: "vencejo events --kind slow_commands"
        ),
        Condition(
            "KeysMemoryHigh",
            .warning,
            "The Redis keys on {node} use more than 80% of the memory that they may have",
            when: keysUsage.above(keysNearLimit).below(1),
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "KeysMemoryFull",
            .critical,
            "Node {node} refuses writes, because the Redis keys have no memory left",
            when: keysFull.unless(memoryHigh),
            for: 20,
            run: "vencejo status"
        ),
        Condition(
            "KeysEvicted",
            .warning,
            "Node {node} evicts more than 5% of its keys per minute",
            when: .increase("keys_evicted_total").above(100).above(.metric("keys").times(0.05)),
            for: 90,
            run: "redis-cli INFO memory"
        ),
        Condition(
            "RedisClientsGrowing",
            .info,
            "The number of Redis clients of {node} keeps growing",
            when: growth(of: "connected_clients", atLeast: 20),
            for: 180,
            run: "redis-cli CLIENT LIST"
        ),
        Condition(
            "ChannelsGrowing",
            .info,
            "Pub/Sub channels on {node} keep growing faster than their clients",
            when: growth(of: "pubsub_channels", atLeast: 100).above(.delta("connected_clients").times(10)),
            for: 180,
            run: "redis-cli PUBSUB CHANNELS"
        ),
        Condition(
            "RedisClientsBlocked",
            .info,
            "Redis clients of {node} stay blocked, and it gets almost no commands",
            when: .metric("blocked_clients").above(0).and(.increase("total_commands_processed").below(10)),
            for: 180,
            run: "redis-cli CLIENT LIST"
        ),
    ]

    // MARK: Shared terms

    private static let mebibyte = 1_048_576.0
    /// Keys and recent messages are meant to grow until they reach their limits.
    private static let uncachedHolders = [
        "scheduled_messages", "keyed_rooms", "client_queues", "pending_requests", "mesh_queues",
    ]
    private static let linkDown = Signal.metric("mesh_link_up").below(1)
    private static let linkUsable = Signal.metric("mesh_link_usable").above(0)
    /// Such a node cannot tell whether the others are well, so it must not blame them. With two members, either may be
    /// at fault.
    private static let isolated = Signal.metric("mesh_link_up").summed(over: "peer").below(1)
        .and(.metric("cluster_members").above(2))
    private static let degraded = Signal.metric("partitions_degraded").above(0)
    private static let failing = Signal.metric("node_failing").above(0)
    private static let redisDown = Signal.metric("backplane_up").below(1).and(.metric("node_info", ["mode": ["redis"]]))
    private static let freeDisk = Signal.metric("disk_free_bytes")
    private static let diskFull = Signal.metric("disk_has_room").below(1)
    private static let memoryHigh = Signal.metric("process_resident_memory_bytes")
        .over(.metric("process_memory_limit_bytes")).above(0.85)
    private static let keysUsage = Signal.metric("keys_memory_usage_ratio")
    private static let keysFull = keysUsage.unless(keysUsage.below(1))
    private static let saturated = Signal.increase("event_loop_busy_seconds_total").over(.constant(60)).above(0.8)
    private static let hookFailing = Signal.increase("hook_failures_total").above(5).above(
        .increase("hook_calls_total").times(0.5),
        on: "hook"
    )
    private static let connections = Signal.metric("active_connections")
    private static let occupancy = connections.over(.metric("max_connections"))
    private static let slowRedisClients = Signal.increase(
        "resp_clients_refused_total",
        ["reason": ["slow"]],
        window: 300
    ).summed(over: "reason").above(0)
    private static let socketsUnhealthy = Signal.metric("socket_health", ["check": ["loop", "queues"]]).below(1)
    private static let storm = Signal.metric("connection_churn_rate").above(0.5)
        .and(.increase("handshake_attempts_total").above(60))

    private static func seconds(_ objective: String) -> Signal { .metric("slo_seconds", ["objective": [objective]]) }
    private static func ratio(_ objective: String) -> Signal { .metric("slo_ratio", ["objective": [objective]]) }

    /// More than 5% per minute.
    private static func growth(of gauge: String, atLeast minimum: Double) -> Signal {
        .delta(gauge).above(minimum).above(.metric(gauge).times(0.05))
    }
}
