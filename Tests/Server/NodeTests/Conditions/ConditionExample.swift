import Admin

/// Metrics that are just healthy at first, and then raise exactly one condition. Both the node's evaluator and
/// Prometheus are tested with them.
struct ConditionExample {
    struct Series {
        let name: String
        let labels: [(name: String, value: String)]
        /// Linear in each phase.
        let healthy, faulty: (start: Double, step: Double)

        /// Parses `name,label=value HEALTHY FAULTY`. A value is a level, or with `+` the growth per sample. Without
        /// the second value, the first continues. With `nan`, the series ends. It is of n1, unless it names a `node`.
        init(_ text: Substring) {
            let words = text.split(separator: " ")
            let parts = words[0].split(separator: ",")
            name = String(parts[0])
            labels = parts.dropFirst().map { $0.split(separator: "=") }.map { (String($0[0]), String($0[1])) }
            func phase(_ word: Substring, from level: Double) -> (start: Double, step: Double) {
                word.first == "+" ? (level, Double(word)!) : (Double(word)!, 0)
            }
            healthy = phase(words[1], from: 0)
            faulty = phase(words.last!, from: healthy.start + healthy.step * Double(ConditionExample.samples))
        }

        func value(at sample: Int) -> Double {
            let phase = sample < ConditionExample.samples ? healthy : faulty
            return phase.start + phase.step * Double(sample % ConditionExample.samples)
        }
    }

    /// Seconds between samples.
    static let interval = 30
    /// Samples in each phase.
    static let samples = 14

    let series: [Series]
    /// The sample by which the condition must be active.
    let due: Int

    init?(_ condition: Condition) {
        guard let text = ConditionExample.all[condition.name] else { return nil }
        let listed = text.split { $0 == ";" || $0 == "\n" }.map(Series.init)
        series = listed.contains { $0.name == "up" } ? listed : listed + [Series("up 1")]
        due = ConditionExample.samples + (condition.seconds + 60) / ConditionExample.interval
    }

    private static let all: [String: String] = [
        "NodeUnreachable": "mesh_link_up,peer=n2 1 0; replication_lag_entries,peer=n2 0 900; log_entries_total +30",
        "LinkDegraded": "mesh_link_up,peer=n2 1 0; mesh_link_usable,peer=n2 1",
        "GossipBlocked": "gossip_udp_blocked 0 1; mesh_link_up,peer=n2 1",
        "AddressLost": "address_lost 0 1",
        "NodeIsolated": "mesh_link_up,peer=n2 1 0; mesh_link_up,peer=n3 1 0; cluster_members 3",
        "NodeFailing": "node_failing,reason=descriptors 0 1; node_failing,reason=unanswered_requests 0",
        "NodeLeftDrained": "drain_state,state=empty 0 1; drain_state,state=serving 1 0",
        "RestartLoop": "unclean_restarts 2 3",
        "TargetsMissing": "up 1 nan",
        "QuorumLost": "partitions_degraded 0 2",
        "FailoversFrequent": "failovers_total +0 +1",
        "ReplicaLagging": """
        replication_lag_entries,peer=n2,partition=1 40 60; replication_lag_entries,peer=n2,partition=2 50
        log_entries_total +3000
        """,
        "ReplicasMissing": "copies_missing 0 1; mesh_link_up,peer=n2 1",
        "ReplicasDiverged": "copies_differing_total,peer=n2,partition=1 0 1",
        "WritesReplaced": "replaced_write_files 0 1",
        "SplitBrain": "split_brain_nodes 0 1",
        "ClusterReplaced": "cluster_info,id=a 1 nan; cluster_info,id=b nan 1",
        "ClockSkewed": "clock_skew_seconds 0.9 -1.1",
        "SecretsDiffer": "secret_differs,setting=auth.api_key 0 1",
        "SettingsDiffer": "settings_differing 0 1",
        "ReloadFailed": "reloads_failing 0 1",
        "BackupFailed": "backup_last_run_failed 0 1",
        "BackupOverdue": "backup_last_success_timestamp_seconds 0 100; slo_seconds,objective=backup_age 300",
        "CertificatesRejected": "tls_certificate_errors_total +9 +11; tls_handshakes_total +20",
        "CertificateExpiring": "tls_certificate_seconds_left 700000; mesh_certificate_seconds_left 700000 600000",
        "RecordsNearLimit": "records_usage_ratio,kind=revocations 0.79 0.81",
        "StandbyLagging": "region_lag_seconds 9 11; region_lag_objective_seconds 10; region_paired 1",
        "NoRegionWritable": "region_role,role=primary 0; region_paired 1; region_in_contact 1 0",
        "RegionFenced": "region_role,role=fenced 0 1; region_role,role=primary 1 0",
        "DiskSlow": "log_sync_seconds_sum +9 +11; log_sync_seconds_count +100",
        "DiskFilling": "disk_free_bytes 1e10; rooms_bytes +1e7 +1e9",
        "DiskFull": "disk_has_room 1 0; disk_free_bytes 1e9 1e6",
        "InodesLow": "disk_free_inodes 256 255",
        "FlushFailing": "log_flush_failing 0 1",
        "TelemetryDropped": "telemetry_dropped_total,kind=spans +0 +1; telemetry_dropped_total,kind=log 7",
        "MemoryGrowing": """
        memory_held_bytes,holder=scheduled_messages 1e8 3e8; memory_held_bytes,holder=keys +2e7
        process_resident_memory_bytes 1e9
        """,
        "MemoryHigh": "process_resident_memory_bytes 84 86; process_memory_limit_bytes 100",
        "OpenFilesHigh": "process_open_fds 800 830; process_max_fds 1024",
        "ShardSaturated": "event_loop_busy_seconds_total,shard=0 +23 +25; event_loop_busy_seconds_total,shard=1 +20",
        "NodeStalling": "event_loop_stalled_seconds_total +5.5 +6.5",
        "ScaleOutOverdue": "active_connections 79 81; max_connections 100",
        "ConnectionsUneven": "connection_imbalance_ratio 0.3; active_connections 49 51; max_connections 100",
        "RolesUneven": "role_connections,role=a 119 121; role_connections,node=n2,role=a 81 79",
        "LatencyHigh": """
        namespace_message_latency_seconds_bucket,namespace=chat,le=0.5 +96 +94
        namespace_message_latency_seconds_bucket,namespace=chat,le=1 +100
        namespace_message_latency_seconds_bucket,namespace=chat,le=+Inf +100; slo_seconds,objective=message_p95 0.5
        """,
        "HandshakesSlow": """
        handshake_latency_seconds_bucket,le=5 +0; handshake_latency_seconds_bucket,le=+Inf +0 +10
        slo_seconds,objective=handshake_p95 0.25; slo_seconds,objective=client_recovery 10
        """,
        "BroadcastSpike": "broadcasts_total +4000 +21000; process_uptime_seconds +30",
        "TrafficFell": "traffic_fell,kind=deliveries,what=these 0 1",
        "TrafficRose": "traffic_rose,kind=redis_commands,what=these 0 1",
        "ErrorsRose": "errors_rose,kind=refused_http,what=these 0 1",
        "ClusterTrafficFell": "active_sessions 100 19",
        "RequestsRefused": """
        requests_refused_total,reason=publishRole +1; publishes_refused_total +9 +11; messages_received_total +10000
        slo_ratio,objective=errors 0.001
        """,
        "ClientErrorsHigh": "client_errors_total +49 +51; messages_received_total +1000",
        "PublishesDuplicated": "publishes_duplicate_total +24 +26; publishes_accepted_total +100",
        "RequestsFailing": """
        requests_failed_total,reason=timeout +9 +11; requests_served_total +10000; slo_ratio,objective=errors 0.001
        """,
        "CredentialsRefused": """
        credentials_refused_total,kind=api_key +9 +11; credentials_accepted_total,kind=api_key +10
        credentials_accepted_total,kind=token +1000
        """,
        "ClientsRefused": "clients_turned_away,reason=origin 0 1; clients_turned_away,reason=limit 0",
        "HookFailing": """
        hook_failures_total,hook=auth.connect_url +9 +11; hook_calls_total,hook=auth.connect_url +20
        hook_calls_total,hook=gateway.rpc_url +1000
        """,
        "HookSlow": "hook_seconds_total,hook=auth.connect_url +9 +11; hook_calls_total,hook=auth.connect_url +20",
        "ConsumersStalled": "consumers_stalled 0 1",
        "ConsumersLoseMessages": "consumer_missed_total 3 4",
        "RecoveriesFailing": "recoveries_total,result=incomplete +9 +11; recoveries_total,result=complete +10",
        "DeadLettersGrowing": "dead_letters_total +0 +1",
        "ReconnectStorm": "connection_churn_rate 0.04 2; handshake_attempts_total +99; slo_ratio,objective=churn 0.05",
        "ChurnHigh": "connection_churn_rate 0.04 0.06; handshake_attempts_total +99; slo_ratio,objective=churn 0.05",
        "SlowClients": "reconnects_total,cause=slow 0 1; reconnects_total,cause=deploy +5",
        "MessagesDropped": """
        messages_dropped_total,class=best_effort,reason=size +0 +1
        messages_dropped_total,class=best_effort,reason=slow +1
        """,
        "SocketsUnhealthy": "socket_health,check=queues 1 0; congested_sessions,profile=standard 0 50",
        "SendErrors": "send_errors_total +9 +11; messages_sent_total +1000; slo_ratio,objective=send_errors 0.01",
        "WebhookFailing": """
        webhook_receiver_failures_total,webhook=a +1; webhook_receiver_events_total,webhook=a +5 +0
        webhook_receiver_events_total,webhook=b +5
        """,
        "WebhookLagging": """
        webhook_receiver_backlog_bytes,webhook=a 500 +600
        webhook_receiver_events_total,webhook=a +5
        """,
        "PostgresOutboxStalled": "postgres_outbox_lag_seconds,outbox=a 29 31",
        "PostgresOutboxShared": "postgres_outbox_shared,outbox=a 0 1",
        "PostgresOutboxRowsFailed": "postgres_outbox_failed_rows_total,outbox=a 3 4",
        "RedisUnavailable": "backplane_up 1 0; node_info,mode=redis 1; backplane_breaker,state=open 0 1",
        "RedisServersDiffer": "backplane_foreign_peers 0 1",
        "RedisLostRooms": "backplane_resets_total 3 4",
        "RedisCommandsDenied": "resp_clients_refused_total,reason=permission +49 +51; total_commands_processed +1000",
        "RedisCommandsFailing": "resp_commands_failed_total +49 +51; total_commands_processed +1000",
        "RedisCommandsSlow": "resp_commands_slow_total +1 +2",
        "KeysMemoryHigh": "keys_memory_usage_ratio 0.79 0.81",
        "KeysMemoryFull": "keys_memory_usage_ratio 0.79 1",
        "KeysEvicted": "keys_evicted_total +240 +260; keys 10000",
        "KeysFlushed": "resp_flushes_total +0 +1",
        "RedisClientsGrowing": "connected_clients 200 +20",
        "ChannelsGrowing": "pubsub_channels 500 +100; connected_clients 10",
        "RedisClientsBlocked": "blocked_clients 3; total_commands_processed +8 +0",
    ]
}
