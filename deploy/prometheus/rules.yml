# Generated from ConditionCatalogue.swift by ConditionTests.
groups:
  - name: vencejo
    rules:
      - alert: VencejoNodeUnreachable
        expr: |-
          (((mesh_link_up{job="vencejo"} < 1)
              unless on (instance, peer) (mesh_link_usable{job="vencejo"} > 0))
            unless on (instance) ((sum without (peer) (mesh_link_up{job="vencejo"}) < 1)
              and on (instance) (cluster_members{job="vencejo"} > 2)))
          or label_replace(up{job="vencejo"} == 0, "peer", "$1", "instance", "(.*)")
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.peer }} cannot be reached"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#nodeunreachable"

      - alert: VencejoAddressLost
        expr: |-
          address_lost{job="vencejo"} > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The machine of {{ $labels.node }} no longer has the node's address"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#addresslost"

      - alert: VencejoNodeIsolated
        expr: |-
          (sum without (peer) (mesh_link_up{job="vencejo"}) < 1)
          and on (instance) (cluster_members{job="vencejo"} > 2)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} has no working link to any other node"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#nodeisolated"

      - alert: VencejoNodeFailing
        expr: |-
          (node_failing{job="vencejo"} > 0)
          unless on (instance) (partitions_degraded{job="vencejo"} > 0)
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} cannot serve its clients ({{ $labels.reason }})"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#nodefailing"

      - alert: VencejoTargetsMissing
        expr: |-
          absent(up{job="vencejo"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus has no node to scrape"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#targetsmissing"

      - alert: VencejoQuorumLost
        expr: |-
          partitions_degraded{job="vencejo"} > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Some partitions have no owner that {{ $labels.node }} can reach"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#quorumlost"

      - alert: VencejoReplicasDiverged
        expr: |-
          sum without (partition) (copies_differing_total{job="vencejo"}) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "A replica on {{ $labels.peer }} has diverged since {{ $labels.node }} started"
          command: "vencejo events --kind damage"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#replicasdiverged"

      - alert: VencejoWritesReplaced
        expr: |-
          replaced_write_files{job="vencejo"} > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "A restored disk has undone acknowledged writes, which {{ $labels.node }} has saved"
          command: "vencejo events --kind damage"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#writesreplaced"

      - alert: VencejoSplitBrain
        expr: |-
          split_brain_nodes{job="vencejo"} > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Some nodes run as a separate cluster"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#splitbrain"

      - alert: VencejoClusterReplaced
        expr: |-
          count by (instance, node) (count_over_time(cluster_info{job="vencejo"}[15m])) > 1
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} belongs to another cluster than before: its data directory was lost or replaced"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#clusterreplaced"

      - alert: VencejoBackupFailed
        expr: |-
          backup_last_run_failed{job="vencejo"} > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "The last backup failed"
          command: "vencejo events --kind backup"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#backupfailed"

      - alert: VencejoBackupOverdue
        expr: |-
          ((time() - (backup_last_success_timestamp_seconds{job="vencejo"} > 0))
            > on (instance) group_left () slo_seconds{job="vencejo", objective="backup_age"})
          unless on (instance) (backup_last_run_failed{job="vencejo"} > 0)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The last successful backup is older than slo.backup_age"
          command: "vencejo events --kind backup"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#backupoverdue"

      - alert: VencejoCertificateExpiring
        expr: |-
          ((tls_certificate_seconds_left{job="vencejo"} < 604800)
            or (mesh_certificate_seconds_left{job="vencejo"} < 604800))
          or (region_certificate_seconds_left{job="vencejo"} < 604800)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A certificate of {{ $labels.node }} has less than a week left"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#certificateexpiring"

      - alert: VencejoStandbyLagging
        expr: |-
          (region_lag_seconds{job="vencejo"}
            > on (instance) group_left () region_lag_objective_seconds{job="vencejo"})
          or (region_paired{job="vencejo"} < 1)
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "The standby cluster is too far behind, or not paired"
          command: "vencejo region status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#standbylagging"

      - alert: VencejoNoRegionWritable
        expr: |-
          ((region_role{job="vencejo", role="primary"} < 1)
            and on (instance) (region_paired{job="vencejo"} > 0))
          and on (instance) (region_in_contact{job="vencejo"} < 1)
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "No region accepts writes, as far as {{ $labels.node }} knows"
          command: "vencejo region status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#noregionwritable"

      - alert: VencejoRegionFenced
        expr: |-
          region_role{job="vencejo", role="fenced"} > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "This cluster was replaced as the primary, and does not follow its successor"
          command: "vencejo region status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#regionfenced"

      - alert: VencejoDiskFilling
        expr: |-
          (((disk_free_bytes{job="vencejo"}
                < on (instance) group_left () (delta(rooms_bytes{job="vencejo"}[10m]) * 24))
              or (disk_free_bytes{job="vencejo"}
                < on (instance) group_left () (log_segment_bytes{job="vencejo"} * 0.25)))
            or (disk_free_bytes{job="vencejo"} < 536870912))
          unless on (instance) (disk_has_room{job="vencejo"} < 1)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.node }} is nearly full, or rooms will fill it within four hours"
          command: "vencejo rooms --sort size"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#diskfilling"

      - alert: VencejoDiskFull
        expr: |-
          disk_has_room{job="vencejo"} < 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.node }} is full"
          command: "vencejo events --kind disk"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#diskfull"

      - alert: VencejoInodesLow
        expr: |-
          disk_free_inodes{job="vencejo"} < 256
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.node }} has almost no inodes left"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#inodeslow"

      - alert: VencejoFlushFailing
        expr: |-
          log_flush_failing{job="vencejo"} > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} cannot flush its log"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#flushfailing"

      - alert: VencejoMemoryHigh
        expr: |-
          ((process_resident_memory_bytes{job="vencejo"}
              / on (instance) group_left () process_memory_limit_bytes{job="vencejo"}) > 0.85)
          or (memory_pressure{job="vencejo"} > 0)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} is running out of memory"
          command: "vencejo events --kind memory"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#memoryhigh"

      - alert: VencejoRequestsFailing
        expr: |-
          ((increase(requests_failed_total{job="vencejo"}[1m]) > 5)
            > on (instance) group_left () (increase(requests_served_total{job="vencejo"}[1m])
              * on (instance) group_left () slo_ratio{job="vencejo", objective="errors"}))
          unless on (instance) ((((partitions_degraded{job="vencejo"} > 0)
                or (node_failing{job="vencejo"} > 0))
              or (disk_has_room{job="vencejo"} < 1))
            or ((backplane_up{job="vencejo"} < 1)
              and on (instance) node_info{job="vencejo", mode="redis"}))
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "More requests at {{ $labels.node }} fail than slo.error_ratio allows ({{ $labels.reason }})"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#requestsfailing"

      - alert: VencejoSocketsUnhealthy
        expr: |-
          socket_health{job="vencejo", check=~"loop|queues"} < 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} fails the {{ $labels.check }} check of /health/socket"
          command: "vencejo clients --sort lag"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#socketsunhealthy"

      - alert: VencejoPostgresOutboxStalled
        expr: |-
          postgres_outbox_lag_seconds{job="vencejo"} > 30
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "PostgreSQL outbox {{ $labels.outbox }} is more than 30 seconds behind"
          command: "vencejo events --kind outbox"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#postgresoutboxstalled"

      - alert: VencejoPostgresOutboxShared
        expr: |-
          postgres_outbox_shared{job="vencejo"} > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Something outside this cluster reads PostgreSQL outbox {{ $labels.outbox }} too"
          command: "vencejo events --kind outbox"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#postgresoutboxshared"

      - alert: VencejoRedisUnavailable
        expr: |-
          ((backplane_up{job="vencejo"} < 1)
            and on (instance) node_info{job="vencejo", mode="redis"})
          or (sum without (state) (backplane_breaker{job="vencejo", state="open"}) > 0)
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} cannot use its Redis server"
          command: "vencejo events --kind redis"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#redisunavailable"

      - alert: VencejoKeysMemoryFull
        expr: |-
          (keys_memory_usage_ratio{job="vencejo"}
            unless on (instance) (keys_memory_usage_ratio{job="vencejo"} < 1))
          unless on (instance) (((process_resident_memory_bytes{job="vencejo"}
                / on (instance) group_left () process_memory_limit_bytes{job="vencejo"}) > 0.85)
            or (memory_pressure{job="vencejo"} > 0))
        for: 20s
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} refuses writes, because the Redis keys have no memory left"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#keysmemoryfull"
