/// The alerts (`Condition`) about nodes, their links, replicas, settings, backups and certificates. `for:` is how many
/// seconds a condition must hold before it is reported, and `run:` is the command that shows the cause. Shared signals,
/// such as `linkDown` and `isolated`, are defined in `ConditionGroup`. `.failedScrapes` and `.acrossNodes` work only in
/// Prometheus: when a node checks the conditions itself, they never hold.
enum ClusterConditions: ConditionGroup {
    static let all: [Condition] = [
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
            when: .metric("unclean_restarts").above(Double(ConditionCatalogue.restartLoop - 1)),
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
            "FailoversFrequent",
            .warning,
            "Node {node} takes over partitions from unreachable owners again and again",
            when: .increase("failovers_total", window: 90).above(0).unless(degraded),
            for: 150,
            run: "vencejo events --kind peer"
        ),
        Condition(
            "ReplicaLagging",
            .warning,
            "The replicas on {peer} are more than a second behind",
            // More than 20 entries behind, and more than one second's worth at the last minute's rate.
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
            "WritesReplaced",
            .critical,
            "A restored disk has undone acknowledged writes, which {node} has saved",
            when: .metric("replaced_write_files").above(0),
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
            "ClusterReplaced",
            .warning,
            "Node {node} belongs to another cluster than before: its data directory was lost or replaced",
            when: .acrossNodes(#"count by (instance, node) (count_over_time(cluster_info{job="vencejo"}[15m])) > 1"#),
            for: 0,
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
        Condition(
            "RecordsNearLimit",
            .warning,
            "The {kind} that {node} knows are near their limit",
            when: .metric("records_usage_ratio").above(0.8),
            for: 60,
            run: "vencejo status"
        ),
    ]
}
