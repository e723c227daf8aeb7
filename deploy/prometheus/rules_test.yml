# Generated from ConditionCatalogue.swift by ConditionTests.
rule_files: [rules.yml, rules-extra.yml]
evaluation_interval: 30s
tests:
  - name: NodeUnreachable
    interval: 30s
    input_series:
      - series: 'mesh_link_up{job="vencejo", instance="n1:9000", node="n1", peer="n2"}'
        values: 1+0x13 0+0x13
      - series: 'replication_lag_entries{job="vencejo", instance="n1:9000", node="n1", peer="n2"}'
        values: 0+0x13 900+0x13
      - series: 'log_entries_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+30x13 420+30x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoNodeUnreachable", node="n1"}', value: 1}]

  - name: LinkDegraded
    interval: 30s
    input_series:
      - series: 'mesh_link_up{job="vencejo", instance="n1:9000", node="n1", peer="n2"}'
        values: 1+0x13 0+0x13
      - series: 'mesh_link_usable{job="vencejo", instance="n1:9000", node="n1", peer="n2"}'
        values: 1+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoLinkDegraded", node="n1"}', value: 1}]

  - name: GossipBlocked
    interval: 30s
    input_series:
      - series: 'gossip_udp_blocked{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'mesh_link_up{job="vencejo", instance="n1:9000", node="n1", peer="n2"}'
        values: 1+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoGossipBlocked", node="n1"}', value: 1}]

  - name: AddressLost
    interval: 30s
    input_series:
      - series: 'address_lost{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoAddressLost", node="n1"}', value: 1}]

  - name: NodeIsolated
    interval: 30s
    input_series:
      - series: 'mesh_link_up{job="vencejo", instance="n1:9000", node="n1", peer="n2"}'
        values: 1+0x13 0+0x13
      - series: 'mesh_link_up{job="vencejo", instance="n1:9000", node="n1", peer="n3"}'
        values: 1+0x13 0+0x13
      - series: 'cluster_members{job="vencejo", instance="n1:9000", node="n1"}'
        values: 3+0x13 3+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoNodeIsolated", node="n1"}', value: 1}]

  - name: NodeFailing
    interval: 30s
    input_series:
      - series: 'node_failing{job="vencejo", instance="n1:9000", node="n1", reason="descriptors"}'
        values: 0+0x13 1+0x13
      - series: 'node_failing{job="vencejo", instance="n1:9000", node="n1", reason="unanswered_requests"}'
        values: 0+0x13 0+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoNodeFailing", node="n1"}', value: 1}]

  - name: NodeLeftDrained
    interval: 30s
    input_series:
      - series: 'drain_state{job="vencejo", instance="n1:9000", node="n1", state="empty"}'
        values: 0+0x13 1+0x13
      - series: 'drain_state{job="vencejo", instance="n1:9000", node="n1", state="serving"}'
        values: 1+0x13 0+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 720s
        exp_samples: [{labels: '{alertname="VencejoNodeLeftDrained", node="n1"}', value: 1}]

  - name: RestartLoop
    interval: 30s
    input_series:
      - series: 'unclean_restarts{job="vencejo", instance="n1:9000", node="n1"}'
        values: 2+0x13 3+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoRestartLoop", node="n1"}', value: 1}]

  - name: TargetsMissing
    interval: 30s
    input_series:
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 stale _x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoTargetsMissing"}', value: 1}]

  - name: QuorumLost
    interval: 30s
    input_series:
      - series: 'partitions_degraded{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 2+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoQuorumLost", node="n1"}', value: 1}]

  - name: FailoversFrequent
    interval: 30s
    input_series:
      - series: 'failovers_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 0+1x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 630s
        exp_samples: [{labels: '{alertname="VencejoFailoversFrequent", node="n1"}', value: 1}]

  - name: ReplicaLagging
    interval: 30s
    input_series:
      - series: 'replication_lag_entries{job="vencejo", instance="n1:9000", node="n1", peer="n2", partition="1"}'
        values: 40+0x13 60+0x13
      - series: 'replication_lag_entries{job="vencejo", instance="n1:9000", node="n1", peer="n2", partition="2"}'
        values: 50+0x13 50+0x13
      - series: 'log_entries_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+3000x13 42000+3000x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoReplicaLagging", node="n1"}', value: 1}]

  - name: ReplicasMissing
    interval: 30s
    input_series:
      - series: 'copies_missing{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'mesh_link_up{job="vencejo", instance="n1:9000", node="n1", peer="n2"}'
        values: 1+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 780s
        exp_samples: [{labels: '{alertname="VencejoReplicasMissing", node="n1"}', value: 1}]

  - name: ReplicasDiverged
    interval: 30s
    input_series:
      - series: 'copies_differing_total{job="vencejo", instance="n1:9000", node="n1", peer="n2", partition="1"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoReplicasDiverged", node="n1"}', value: 1}]

  - name: WritesReplaced
    interval: 30s
    input_series:
      - series: 'replaced_write_files{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoWritesReplaced", node="n1"}', value: 1}]

  - name: SplitBrain
    interval: 30s
    input_series:
      - series: 'split_brain_nodes{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoSplitBrain", node="n1"}', value: 1}]

  - name: ClusterReplaced
    interval: 30s
    input_series:
      - series: 'cluster_info{job="vencejo", instance="n1:9000", node="n1", id="a"}'
        values: 1+0x13 stale _x13
      - series: 'cluster_info{job="vencejo", instance="n1:9000", node="n1", id="b"}'
        values: stale _x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoClusterReplaced", node="n1"}', value: 1}]

  - name: ClockSkewed
    interval: 30s
    input_series:
      - series: 'clock_skew_seconds{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0.9+0x13 -1.1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoClockSkewed", node="n1"}', value: 1}]

  - name: SecretsDiffer
    interval: 30s
    input_series:
      - series: 'secret_differs{job="vencejo", instance="n1:9000", node="n1", setting="auth.api_key"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoSecretsDiffer", node="n1"}', value: 1}]

  - name: SettingsDiffer
    interval: 30s
    input_series:
      - series: 'settings_differing{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 660s
        exp_samples: [{labels: '{alertname="VencejoSettingsDiffer", node="n1"}', value: 1}]

  - name: ReloadFailed
    interval: 30s
    input_series:
      - series: 'reloads_failing{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoReloadFailed", node="n1"}', value: 1}]

  - name: BackupFailed
    interval: 30s
    input_series:
      - series: 'backup_last_run_failed{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoBackupFailed", node="n1"}', value: 1}]

  - name: BackupOverdue
    interval: 30s
    input_series:
      - series: 'backup_last_success_timestamp_seconds{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 100+0x13
      - series: 'slo_seconds{job="vencejo", instance="n1:9000", node="n1", objective="backup_age"}'
        values: 300+0x13 300+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoBackupOverdue", node="n1"}', value: 1}]

  - name: CertificatesRejected
    interval: 30s
    input_series:
      - series: 'tls_certificate_errors_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+9x13 126+11x13
      - series: 'tls_handshakes_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+20x13 280+20x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoCertificatesRejected", node="n1"}', value: 1}]

  - name: CertificateExpiring
    interval: 30s
    input_series:
      - series: 'tls_certificate_seconds_left{job="vencejo", instance="n1:9000", node="n1"}'
        values: 700000+0x13 700000+0x13
      - series: 'mesh_certificate_seconds_left{job="vencejo", instance="n1:9000", node="n1"}'
        values: 700000+0x13 600000+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoCertificateExpiring", node="n1"}', value: 1}]

  - name: RecordsNearLimit
    interval: 30s
    input_series:
      - series: 'records_usage_ratio{job="vencejo", instance="n1:9000", node="n1", kind="revocations"}'
        values: 0.79+0x13 0.81+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoRecordsNearLimit", node="n1"}', value: 1}]

  - name: StandbyLagging
    interval: 30s
    input_series:
      - series: 'region_lag_seconds{job="vencejo", instance="n1:9000", node="n1"}'
        values: 9+0x13 11+0x13
      - series: 'region_lag_objective_seconds{job="vencejo", instance="n1:9000", node="n1"}'
        values: 10+0x13 10+0x13
      - series: 'region_paired{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoStandbyLagging", node="n1"}', value: 1}]

  - name: NoRegionWritable
    interval: 30s
    input_series:
      - series: 'region_role{job="vencejo", instance="n1:9000", node="n1", role="primary"}'
        values: 0+0x13 0+0x13
      - series: 'region_paired{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
      - series: 'region_in_contact{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 0+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoNoRegionWritable", node="n1"}', value: 1}]

  - name: RegionFenced
    interval: 30s
    input_series:
      - series: 'region_role{job="vencejo", instance="n1:9000", node="n1", role="fenced"}'
        values: 0+0x13 1+0x13
      - series: 'region_role{job="vencejo", instance="n1:9000", node="n1", role="primary"}'
        values: 1+0x13 0+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoRegionFenced", node="n1"}', value: 1}]

  - name: DiskSlow
    interval: 30s
    input_series:
      - series: 'log_sync_seconds_sum{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+9x13 126+11x13
      - series: 'log_sync_seconds_count{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+100x13 1400+100x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoDiskSlow", node="n1"}', value: 1}]

  - name: DiskFilling
    interval: 30s
    input_series:
      - series: 'disk_free_bytes{job="vencejo", instance="n1:9000", node="n1"}'
        values: 10000000000+0x13 10000000000+0x13
      - series: 'rooms_bytes{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+10000000x13 140000000+1000000000x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoDiskFilling", node="n1"}', value: 1}]

  - name: DiskFull
    interval: 30s
    input_series:
      - series: 'disk_has_room{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 0+0x13
      - series: 'disk_free_bytes{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1000000000+0x13 1000000+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoDiskFull", node="n1"}', value: 1}]

  - name: InodesLow
    interval: 30s
    input_series:
      - series: 'disk_free_inodes{job="vencejo", instance="n1:9000", node="n1"}'
        values: 256+0x13 255+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoInodesLow", node="n1"}', value: 1}]

  - name: FlushFailing
    interval: 30s
    input_series:
      - series: 'log_flush_failing{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoFlushFailing", node="n1"}', value: 1}]

  - name: TelemetryDropped
    interval: 30s
    input_series:
      - series: 'telemetry_dropped_total{job="vencejo", instance="n1:9000", node="n1", kind="spans"}'
        values: 0+0x13 0+1x13
      - series: 'telemetry_dropped_total{job="vencejo", instance="n1:9000", node="n1", kind="log"}'
        values: 7+0x13 7+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoTelemetryDropped", node="n1"}', value: 1}]

  - name: MemoryGrowing
    interval: 30s
    input_series:
      - series: 'memory_held_bytes{job="vencejo", instance="n1:9000", node="n1", holder="scheduled_messages"}'
        values: 100000000+0x13 300000000+0x13
      - series: 'memory_held_bytes{job="vencejo", instance="n1:9000", node="n1", holder="keys"}'
        values: 0+20000000x13 280000000+20000000x13
      - series: 'process_resident_memory_bytes{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1000000000+0x13 1000000000+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoMemoryGrowing", node="n1"}', value: 1}]

  - name: MemoryHigh
    interval: 30s
    input_series:
      - series: 'process_resident_memory_bytes{job="vencejo", instance="n1:9000", node="n1"}'
        values: 84+0x13 86+0x13
      - series: 'process_memory_limit_bytes{job="vencejo", instance="n1:9000", node="n1"}'
        values: 100+0x13 100+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoMemoryHigh", node="n1"}', value: 1}]

  - name: OpenFilesHigh
    interval: 30s
    input_series:
      - series: 'process_open_fds{job="vencejo", instance="n1:9000", node="n1"}'
        values: 800+0x13 830+0x13
      - series: 'process_max_fds{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1024+0x13 1024+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoOpenFilesHigh", node="n1"}', value: 1}]

  - name: ShardSaturated
    interval: 30s
    input_series:
      - series: 'event_loop_busy_seconds_total{job="vencejo", instance="n1:9000", node="n1", shard="0"}'
        values: 0+23x13 322+25x13
      - series: 'event_loop_busy_seconds_total{job="vencejo", instance="n1:9000", node="n1", shard="1"}'
        values: 0+20x13 280+20x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoShardSaturated", node="n1"}', value: 1}]

  - name: NodeStalling
    interval: 30s
    input_series:
      - series: 'event_loop_stalled_seconds_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+5.5x13 77+6.5x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoNodeStalling", node="n1"}', value: 1}]

  - name: ScaleOutOverdue
    interval: 30s
    input_series:
      - series: 'active_connections{job="vencejo", instance="n1:9000", node="n1"}'
        values: 79+0x13 81+0x13
      - series: 'max_connections{job="vencejo", instance="n1:9000", node="n1"}'
        values: 100+0x13 100+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 660s
        exp_samples: [{labels: '{alertname="VencejoScaleOutOverdue", node="n1"}', value: 1}]

  - name: ConnectionsUneven
    interval: 30s
    input_series:
      - series: 'connection_imbalance_ratio{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0.3+0x13 0.3+0x13
      - series: 'active_connections{job="vencejo", instance="n1:9000", node="n1"}'
        values: 49+0x13 51+0x13
      - series: 'max_connections{job="vencejo", instance="n1:9000", node="n1"}'
        values: 100+0x13 100+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 660s
        exp_samples: [{labels: '{alertname="VencejoConnectionsUneven", node="n1"}', value: 1}]

  - name: RolesUneven
    interval: 30s
    input_series:
      - series: 'role_connections{job="vencejo", instance="n1:9000", node="n1", role="a"}'
        values: 119+0x13 121+0x13
      - series: 'role_connections{job="vencejo", instance="n2:9000", node="n2", role="a"}'
        values: 81+0x13 79+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 780s
        exp_samples: [{labels: '{alertname="VencejoRolesUneven", node="n1"}', value: 1}]

  - name: LatencyHigh
    interval: 30s
    input_series:
      - series: 'namespace_message_latency_seconds_bucket{job="vencejo", instance="n1:9000", node="n1", namespace="chat", le="0.5"}'
        values: 0+96x13 1344+94x13
      - series: 'namespace_message_latency_seconds_bucket{job="vencejo", instance="n1:9000", node="n1", namespace="chat", le="1"}'
        values: 0+100x13 1400+100x13
      - series: 'namespace_message_latency_seconds_bucket{job="vencejo", instance="n1:9000", node="n1", namespace="chat", le="+Inf"}'
        values: 0+100x13 1400+100x13
      - series: 'slo_seconds{job="vencejo", instance="n1:9000", node="n1", objective="message_p95"}'
        values: 0.5+0x13 0.5+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoLatencyHigh", node="n1"}', value: 1}]

  - name: HandshakesSlow
    interval: 30s
    input_series:
      - series: 'handshake_latency_seconds_bucket{job="vencejo", instance="n1:9000", node="n1", le="5"}'
        values: 0+0x13 0+0x13
      - series: 'handshake_latency_seconds_bucket{job="vencejo", instance="n1:9000", node="n1", le="+Inf"}'
        values: 0+0x13 0+10x13
      - series: 'slo_seconds{job="vencejo", instance="n1:9000", node="n1", objective="handshake_p95"}'
        values: 0.25+0x13 0.25+0x13
      - series: 'slo_seconds{job="vencejo", instance="n1:9000", node="n1", objective="client_recovery"}'
        values: 10+0x13 10+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoHandshakesSlow", node="n1"}', value: 1}]

  - name: BroadcastSpike
    interval: 30s
    input_series:
      - series: 'broadcasts_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+4000x13 56000+21000x13
      - series: 'process_uptime_seconds{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+30x13 420+30x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoBroadcastSpike", node="n1"}', value: 1}]

  - name: RequestsRefused
    interval: 30s
    input_series:
      - series: 'requests_refused_total{job="vencejo", instance="n1:9000", node="n1", reason="publishRole"}'
        values: 0+1x13 14+1x13
      - series: 'publishes_refused_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+9x13 126+11x13
      - series: 'messages_received_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+10000x13 140000+10000x13
      - series: 'slo_ratio{job="vencejo", instance="n1:9000", node="n1", objective="errors"}'
        values: 0.001+0x13 0.001+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoRequestsRefused", node="n1"}', value: 1}]

  - name: ClientErrorsHigh
    interval: 30s
    input_series:
      - series: 'client_errors_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+49x13 686+51x13
      - series: 'messages_received_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+1000x13 14000+1000x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoClientErrorsHigh", node="n1"}', value: 1}]

  - name: PublishesDuplicated
    interval: 30s
    input_series:
      - series: 'publishes_duplicate_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+24x13 336+26x13
      - series: 'publishes_accepted_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+100x13 1400+100x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoPublishesDuplicated", node="n1"}', value: 1}]

  - name: RequestsFailing
    interval: 30s
    input_series:
      - series: 'requests_failed_total{job="vencejo", instance="n1:9000", node="n1", reason="timeout"}'
        values: 0+9x13 126+11x13
      - series: 'requests_served_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+10000x13 140000+10000x13
      - series: 'slo_ratio{job="vencejo", instance="n1:9000", node="n1", objective="errors"}'
        values: 0.001+0x13 0.001+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoRequestsFailing", node="n1"}', value: 1}]

  - name: CredentialsRefused
    interval: 30s
    input_series:
      - series: 'credentials_refused_total{job="vencejo", instance="n1:9000", node="n1", kind="api_key"}'
        values: 0+9x13 126+11x13
      - series: 'credentials_accepted_total{job="vencejo", instance="n1:9000", node="n1", kind="api_key"}'
        values: 0+10x13 140+10x13
      - series: 'credentials_accepted_total{job="vencejo", instance="n1:9000", node="n1", kind="token"}'
        values: 0+1000x13 14000+1000x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoCredentialsRefused", node="n1"}', value: 1}]

  - name: ClientsRefused
    interval: 30s
    input_series:
      - series: 'clients_turned_away{job="vencejo", instance="n1:9000", node="n1", reason="origin"}'
        values: 0+0x13 1+0x13
      - series: 'clients_turned_away{job="vencejo", instance="n1:9000", node="n1", reason="limit"}'
        values: 0+0x13 0+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoClientsRefused", node="n1"}', value: 1}]

  - name: HookFailing
    interval: 30s
    input_series:
      - series: 'hook_failures_total{job="vencejo", instance="n1:9000", node="n1", hook="auth.connect_url"}'
        values: 0+9x13 126+11x13
      - series: 'hook_calls_total{job="vencejo", instance="n1:9000", node="n1", hook="auth.connect_url"}'
        values: 0+20x13 280+20x13
      - series: 'hook_calls_total{job="vencejo", instance="n1:9000", node="n1", hook="gateway.rpc_url"}'
        values: 0+1000x13 14000+1000x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoHookFailing", node="n1"}', value: 1}]

  - name: HookSlow
    interval: 30s
    input_series:
      - series: 'hook_seconds_total{job="vencejo", instance="n1:9000", node="n1", hook="auth.connect_url"}'
        values: 0+9x13 126+11x13
      - series: 'hook_calls_total{job="vencejo", instance="n1:9000", node="n1", hook="auth.connect_url"}'
        values: 0+20x13 280+20x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoHookSlow", node="n1"}', value: 1}]

  - name: ConsumersStalled
    interval: 30s
    input_series:
      - series: 'consumers_stalled{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoConsumersStalled", node="n1"}', value: 1}]

  - name: ConsumersLoseMessages
    interval: 30s
    input_series:
      - series: 'consumer_missed_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 3+0x13 4+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoConsumersLoseMessages", node="n1"}', value: 1}]

  - name: RecoveriesFailing
    interval: 30s
    input_series:
      - series: 'recoveries_total{job="vencejo", instance="n1:9000", node="n1", result="incomplete"}'
        values: 0+9x13 126+11x13
      - series: 'recoveries_total{job="vencejo", instance="n1:9000", node="n1", result="complete"}'
        values: 0+10x13 140+10x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoRecoveriesFailing", node="n1"}', value: 1}]

  - name: DeadLettersGrowing
    interval: 30s
    input_series:
      - series: 'dead_letters_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 0+1x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoDeadLettersGrowing", node="n1"}', value: 1}]

  - name: ReconnectStorm
    interval: 30s
    input_series:
      - series: 'connection_churn_rate{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0.04+0x13 2+0x13
      - series: 'handshake_attempts_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+99x13 1386+99x13
      - series: 'slo_ratio{job="vencejo", instance="n1:9000", node="n1", objective="churn"}'
        values: 0.05+0x13 0.05+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoReconnectStorm", node="n1"}', value: 1}]

  - name: ChurnHigh
    interval: 30s
    input_series:
      - series: 'connection_churn_rate{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0.04+0x13 0.06+0x13
      - series: 'handshake_attempts_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+99x13 1386+99x13
      - series: 'slo_ratio{job="vencejo", instance="n1:9000", node="n1", objective="churn"}'
        values: 0.05+0x13 0.05+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 660s
        exp_samples: [{labels: '{alertname="VencejoChurnHigh", node="n1"}', value: 1}]

  - name: SlowClients
    interval: 30s
    input_series:
      - series: 'reconnects_total{job="vencejo", instance="n1:9000", node="n1", cause="slow"}'
        values: 0+0x13 1+0x13
      - series: 'reconnects_total{job="vencejo", instance="n1:9000", node="n1", cause="deploy"}'
        values: 0+5x13 70+5x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoSlowClients", node="n1"}', value: 1}]

  - name: MessagesDropped
    interval: 30s
    input_series:
      - series: 'messages_dropped_total{job="vencejo", instance="n1:9000", node="n1", class="best_effort", reason="size"}'
        values: 0+0x13 0+1x13
      - series: 'messages_dropped_total{job="vencejo", instance="n1:9000", node="n1", class="best_effort", reason="slow"}'
        values: 0+1x13 14+1x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoMessagesDropped", node="n1"}', value: 1}]

  - name: SocketsUnhealthy
    interval: 30s
    input_series:
      - series: 'socket_health{job="vencejo", instance="n1:9000", node="n1", check="queues"}'
        values: 1+0x13 0+0x13
      - series: 'congested_sessions{job="vencejo", instance="n1:9000", node="n1", profile="standard"}'
        values: 0+0x13 50+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoSocketsUnhealthy", node="n1"}', value: 1}]

  - name: SendErrors
    interval: 30s
    input_series:
      - series: 'send_errors_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+9x13 126+11x13
      - series: 'messages_sent_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+1000x13 14000+1000x13
      - series: 'slo_ratio{job="vencejo", instance="n1:9000", node="n1", objective="send_errors"}'
        values: 0.01+0x13 0.01+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoSendErrors", node="n1"}', value: 1}]

  - name: WebhookFailing
    interval: 30s
    input_series:
      - series: 'webhook_receiver_failures_total{job="vencejo", instance="n1:9000", node="n1", webhook="a"}'
        values: 0+1x13 14+1x13
      - series: 'webhook_receiver_events_total{job="vencejo", instance="n1:9000", node="n1", webhook="a"}'
        values: 0+5x13 70+0x13
      - series: 'webhook_receiver_events_total{job="vencejo", instance="n1:9000", node="n1", webhook="b"}'
        values: 0+5x13 70+5x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoWebhookFailing", node="n1"}', value: 1}]

  - name: WebhookLagging
    interval: 30s
    input_series:
      - series: 'webhook_receiver_backlog_bytes{job="vencejo", instance="n1:9000", node="n1", webhook="a"}'
        values: 500+0x13 500+600x13
      - series: 'webhook_receiver_events_total{job="vencejo", instance="n1:9000", node="n1", webhook="a"}'
        values: 0+5x13 70+5x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 660s
        exp_samples: [{labels: '{alertname="VencejoWebhookLagging", node="n1"}', value: 1}]

  - name: PostgresOutboxStalled
    interval: 30s
    input_series:
      - series: 'postgres_outbox_lag_seconds{job="vencejo", instance="n1:9000", node="n1", outbox="a"}'
        values: 29+0x13 31+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoPostgresOutboxStalled", node="n1"}', value: 1}]

  - name: PostgresOutboxShared
    interval: 30s
    input_series:
      - series: 'postgres_outbox_shared{job="vencejo", instance="n1:9000", node="n1", outbox="a"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoPostgresOutboxShared", node="n1"}', value: 1}]

  - name: PostgresOutboxRowsFailed
    interval: 30s
    input_series:
      - series: 'postgres_outbox_failed_rows_total{job="vencejo", instance="n1:9000", node="n1", outbox="a"}'
        values: 3+0x13 4+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoPostgresOutboxRowsFailed", node="n1"}', value: 1}]

  - name: RedisUnavailable
    interval: 30s
    input_series:
      - series: 'backplane_up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 0+0x13
      - series: 'node_info{job="vencejo", instance="n1:9000", node="n1", mode="redis"}'
        values: 1+0x13 1+0x13
      - series: 'backplane_breaker{job="vencejo", instance="n1:9000", node="n1", state="open"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoRedisUnavailable", node="n1"}', value: 1}]

  - name: RedisServersDiffer
    interval: 30s
    input_series:
      - series: 'backplane_foreign_peers{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoRedisServersDiffer", node="n1"}', value: 1}]

  - name: RedisLostRooms
    interval: 30s
    input_series:
      - series: 'backplane_resets_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 3+0x13 4+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoRedisLostRooms", node="n1"}', value: 1}]

  - name: RedisCommandsDenied
    interval: 30s
    input_series:
      - series: 'resp_clients_refused_total{job="vencejo", instance="n1:9000", node="n1", reason="permission"}'
        values: 0+49x13 686+51x13
      - series: 'total_commands_processed{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+1000x13 14000+1000x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoRedisCommandsDenied", node="n1"}', value: 1}]

  - name: RedisCommandsFailing
    interval: 30s
    input_series:
      - series: 'resp_commands_failed_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+49x13 686+51x13
      - series: 'total_commands_processed{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+1000x13 14000+1000x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoRedisCommandsFailing", node="n1"}', value: 1}]

  - name: RedisCommandsSlow
    interval: 30s
    input_series:
      - series: 'resp_commands_slow_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+1x13 14+2x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 600s
        exp_samples: [{labels: '{alertname="VencejoRedisCommandsSlow", node="n1"}', value: 1}]

  - name: KeysMemoryHigh
    interval: 30s
    input_series:
      - series: 'keys_memory_usage_ratio{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0.79+0x13 0.81+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 510s
        exp_samples: [{labels: '{alertname="VencejoKeysMemoryHigh", node="n1"}', value: 1}]

  - name: KeysMemoryFull
    interval: 30s
    input_series:
      - series: 'keys_memory_usage_ratio{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0.79+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoKeysMemoryFull", node="n1"}', value: 1}]

  - name: KeysEvicted
    interval: 30s
    input_series:
      - series: 'keys_evicted_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+240x13 3360+260x13
      - series: 'keys{job="vencejo", instance="n1:9000", node="n1"}'
        values: 10000+0x13 10000+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoKeysEvicted", node="n1"}', value: 1}]

  - name: KeysFlushed
    interval: 30s
    input_series:
      - series: 'resp_flushes_total{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+0x13 0+1x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 480s
        exp_samples: [{labels: '{alertname="VencejoKeysFlushed", node="n1"}', value: 1}]

  - name: RedisClientsGrowing
    interval: 30s
    input_series:
      - series: 'connected_clients{job="vencejo", instance="n1:9000", node="n1"}'
        values: 200+0x13 200+20x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 660s
        exp_samples: [{labels: '{alertname="VencejoRedisClientsGrowing", node="n1"}', value: 1}]

  - name: ChannelsGrowing
    interval: 30s
    input_series:
      - series: 'pubsub_channels{job="vencejo", instance="n1:9000", node="n1"}'
        values: 500+0x13 500+100x13
      - series: 'connected_clients{job="vencejo", instance="n1:9000", node="n1"}'
        values: 10+0x13 10+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 660s
        exp_samples: [{labels: '{alertname="VencejoChannelsGrowing", node="n1"}', value: 1}]

  - name: RedisClientsBlocked
    interval: 30s
    input_series:
      - series: 'blocked_clients{job="vencejo", instance="n1:9000", node="n1"}'
        values: 3+0x13 3+0x13
      - series: 'total_commands_processed{job="vencejo", instance="n1:9000", node="n1"}'
        values: 0+8x13 112+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 660s
        exp_samples: [{labels: '{alertname="VencejoRedisClientsBlocked", node="n1"}', value: 1}]

  - name: TrafficFell
    interval: 30s
    input_series:
      - series: 'traffic_fell{job="vencejo", instance="n1:9000", node="n1", kind="deliveries", what="these"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 540s
        exp_samples: [{labels: '{alertname="VencejoTrafficFell", node="n1"}', value: 1}]

  - name: TrafficRose
    interval: 30s
    input_series:
      - series: 'traffic_rose{job="vencejo", instance="n1:9000", node="n1", kind="redis_commands", what="these"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoTrafficRose", node="n1"}', value: 1}]

  - name: ErrorsRose
    interval: 30s
    input_series:
      - series: 'errors_rose{job="vencejo", instance="n1:9000", node="n1", kind="refused_http", what="these"}'
        values: 0+0x13 1+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoErrorsRose", node="n1"}', value: 1}]

  - name: ClusterTrafficFell
    interval: 30s
    input_series:
      - series: 'active_sessions{job="vencejo", instance="n1:9000", node="n1"}'
        values: 100+0x13 19+0x13
      - series: 'up{job="vencejo", instance="n1:9000", node="n1"}'
        values: 1+0x13 1+0x13
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 390s
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 570s
        exp_samples: [{labels: '{alertname="VencejoClusterTrafficFell"}', value: 1}]
