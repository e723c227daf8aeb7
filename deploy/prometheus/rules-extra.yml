# Generated from ConditionCatalogue.swift by ConditionTests.
groups:
  - name: vencejo-extra
    rules:
      - alert: VencejoLinkDegraded
        expr: |-
          (((mesh_link_up{job="vencejo"} < 1)
              and on (instance, peer) (mesh_link_usable{job="vencejo"} > 0))
            unless on (instance) ((sum without (peer) (mesh_link_up{job="vencejo"}) < 1)
              and on (instance) (cluster_members{job="vencejo"} > 2)))
          or (mesh_link_round_trip_seconds{job="vencejo"}
            > on (instance) group_left () (slo_seconds{job="vencejo", objective="message_p95"} * 0.5))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The link from {{ $labels.node }} to {{ $labels.peer }} is slow, loses packets or takes a detour"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#linkdegraded"

      - alert: VencejoGossipBlocked
        expr: |-
          (gossip_udp_blocked{job="vencejo"} > 0)
          unless on (instance) (mesh_link_up{job="vencejo"} < 1)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The gossip of {{ $labels.node }} is not answered over UDP"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#gossipblocked"

      - alert: VencejoNodeLeftDrained
        expr: |-
          drain_state{job="vencejo", state="empty"} > 0
        for: 4m
        labels:
          severity: info
        annotations:
          summary: "Node {{ $labels.node }} was drained, and has been neither restarted nor undrained"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#nodeleftdrained"

      - alert: VencejoRestartLoop
        expr: |-
          unclean_restarts{job="vencejo"} > 2
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} keeps crashing and restarting"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#restartloop"

      - alert: VencejoFailoversFrequent
        expr: |-
          (increase(failovers_total{job="vencejo"}[90s]) > 0)
          unless on (instance) (partitions_degraded{job="vencejo"} > 0)
        for: 150s
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} takes over partitions from unreachable owners again and again"
          command: "vencejo events --kind peer"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#failoversfrequent"

      - alert: VencejoReplicaLagging
        expr: |-
          ((sum without (partition) (replication_lag_entries{job="vencejo"}) > 20)
            > on (instance) group_left () (increase(log_entries_total{job="vencejo"}[1m]) / 60))
          unless on (instance, peer) (mesh_link_up{job="vencejo"} < 1)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The replicas on {{ $labels.peer }} are more than a second behind"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#replicalagging"

      - alert: VencejoReplicasMissing
        expr: |-
          (copies_missing{job="vencejo"} > 0)
          unless on (instance) (mesh_link_up{job="vencejo"} < 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The cluster has not restored all its replicas"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#replicasmissing"

      - alert: VencejoClockSkewed
        expr: |-
          (clock_skew_seconds{job="vencejo"} > 1)
          or (clock_skew_seconds{job="vencejo"} < -1)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.node }} is off by more than a second"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#clockskewed"

      - alert: VencejoSecretsDiffer
        expr: |-
          secret_differs{job="vencejo"} > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} differs from most nodes in {{ $labels.setting }}"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#secretsdiffer"

      - alert: VencejoSettingsDiffer
        expr: |-
          settings_differing{job="vencejo"} > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "The settings of {{ $labels.node }} differ from those of most nodes"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#settingsdiffer"

      - alert: VencejoReloadFailed
        expr: |-
          reloads_failing{job="vencejo"} > 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} cannot reload a certificate, signing keys or its configuration"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#reloadfailed"

      - alert: VencejoCertificatesRejected
        expr: |-
          (increase(tls_certificate_errors_total{job="vencejo"}[1m]) > 5)
          > on (instance) group_left () (increase(tls_handshakes_total{job="vencejo"}[1m]) * 0.5)
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Most TLS handshakes at {{ $labels.node }} fail, because a certificate is rejected"
          command: "vencejo doctor"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#certificatesrejected"

      - alert: VencejoRecordsNearLimit
        expr: |-
          records_usage_ratio{job="vencejo"} > 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.kind }} that {{ $labels.node }} knows are near their limit"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#recordsnearlimit"

      - alert: VencejoDiskSlow
        expr: |-
          (increase(log_sync_seconds_sum{job="vencejo"}[1m])
            / on (instance) group_left () increase(log_sync_seconds_count{job="vencejo"}[1m])) > 0.1
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Disk syncs on {{ $labels.node }} take more than 100 ms on average"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#diskslow"

      - alert: VencejoTelemetryDropped
        expr: |-
          increase(telemetry_dropped_total{job="vencejo"}[1m]) > 0
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} cannot write its output ({{ $labels.kind }}), and drops it"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#telemetrydropped"

      - alert: VencejoMemoryGrowing
        expr: |-
          (delta(memory_held_bytes{job="vencejo", holder=~"rooms|scheduled_messages|keyed_rooms|client_queues|pending_requests|mesh_queues"}[30m]) > 33554432)
          > on (instance) group_left () (process_resident_memory_bytes{job="vencejo"} * 0.15)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Memory on {{ $labels.node }} is growing fast, held by {{ $labels.holder }}"
          command: "vencejo rooms --sort size"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#memorygrowing"

      - alert: VencejoOpenFilesHigh
        expr: |-
          (process_open_fds{job="vencejo"}
            / on (instance) group_left () process_max_fds{job="vencejo"}) > 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} uses more than 80% of its open-file limit"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#openfileshigh"

      - alert: VencejoShardSaturated
        expr: |-
          (increase(event_loop_busy_seconds_total{job="vencejo"}[1m]) / 60) > 0.8
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.node }} is busy more than 80% of the time"
          command: "vencejo rooms --sort rate"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#shardsaturated"

      - alert: VencejoNodeStalling
        expr: |-
          (increase(event_loop_stalled_seconds_total{job="vencejo"}[1m]) > 12)
          unless on (instance) ((increase(event_loop_busy_seconds_total{job="vencejo"}[1m]) / 60) > 0.8)
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} stands still more than 20% of the time: it is paused, or lacks CPU time"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#nodestalling"

      - alert: VencejoScaleOutOverdue
        expr: |-
          (active_connections{job="vencejo"}
            / on (instance) group_left () max_connections{job="vencejo"}) > 0.8
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} stays above 80% of limits.max_connections"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#scaleoutoverdue"

      - alert: VencejoConnectionsUneven
        expr: |-
          (connection_imbalance_ratio{job="vencejo"} > 0.2)
          and on (instance) ((active_connections{job="vencejo"}
              / on (instance) group_left () max_connections{job="vencejo"}) > 0.5)
        for: 3m
        labels:
          severity: info
        annotations:
          summary: "Clients are more than 20% out of balance, and {{ $labels.node }} is over half full"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#connectionsuneven"

      - alert: VencejoRolesUneven
        expr: |-
          (role_connections{job="vencejo"} > 50)
          > on (role) group_left () (avg by (role) (role_connections{job="vencejo"}) * 1.2)
        for: 5m
        labels:
          severity: info
        annotations:
          summary: "Clients with the role {{ $labels.role }} are more than 20% above the average on {{ $labels.node }}"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#rolesuneven"

      - alert: VencejoLatencyHigh
        expr: |-
          histogram_quantile(0.95, increase(namespace_message_latency_seconds_bucket{job="vencejo"}[1m]))
          > on (instance) group_left () slo_seconds{job="vencejo", objective="message_p95"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Messages in namespace {{ $labels.namespace }} miss slo.message_p95 on {{ $labels.node }}"
          command: "vencejo rooms --sort rate"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#latencyhigh"

      - alert: VencejoHandshakesSlow
        expr: |-
          histogram_quantile(0.95, increase(handshake_latency_seconds_bucket{job="vencejo"}[1m]))
          > on (instance) group_left () slo_seconds{job="vencejo", objective="handshake_p95"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Handshakes on {{ $labels.node }} miss slo.handshake_p95"
          command: "vencejo trace --for 10s"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#handshakesslow"

      - alert: VencejoBroadcastSpike
        expr: |-
          (((increase(broadcasts_total{job="vencejo"}[1m]) > 6000)
              > on (instance) group_left () ((increase(broadcasts_total{job="vencejo"}[1m] offset 2m) > 0) * 5))
            and on (instance) (process_uptime_seconds{job="vencejo"} > 180))
          unless on (instance) ((delta(active_connections{job="vencejo"}[3m]) > 10)
            > on (instance) group_left () (active_connections{job="vencejo"} * 0.2))
        for: 30s
        labels:
          severity: info
        annotations:
          summary: "Broadcasts on {{ $labels.node }} have risen fivefold within two minutes"
          command: "vencejo rooms --sort rate"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#broadcastspike"

      - alert: VencejoRequestsRefused
        expr: |-
          ((sum without (reason) (increase(requests_refused_total{job="vencejo"}[1m]))
              > on (instance) group_left () (increase(messages_received_total{job="vencejo"}[1m])
                * on (instance) group_left () slo_ratio{job="vencejo", objective="errors"}))
            or (increase(publishes_refused_total{job="vencejo"}[1m])
              > on (instance) group_left () (increase(messages_received_total{job="vencejo"}[1m])
                * on (instance) group_left () slo_ratio{job="vencejo", objective="errors"})))
          or (increase(api_calls_invalid_total{job="vencejo"}[1m])
            > on (instance) group_left () (increase(messages_received_total{job="vencejo"}[1m])
              * on (instance) group_left () slo_ratio{job="vencejo", objective="errors"}))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} refuses more requests than slo.error_ratio allows"
          command: "vencejo events --kind refusals"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#requestsrefused"

      - alert: VencejoClientErrorsHigh
        expr: |-
          ((increase(client_errors_total{job="vencejo"}[1m]) > 5)
            > on (instance) group_left () (increase(messages_received_total{job="vencejo"}[1m]) * 0.05))
          unless on (instance) ((((((sum without (reason) (increase(requests_refused_total{job="vencejo"}[1m]))
                      > on (instance) group_left () (increase(messages_received_total{job="vencejo"}[1m])
                        * on (instance) group_left () slo_ratio{job="vencejo", objective="errors"}))
                    or (increase(publishes_refused_total{job="vencejo"}[1m])
                      > on (instance) group_left () (increase(messages_received_total{job="vencejo"}[1m])
                        * on (instance) group_left () slo_ratio{job="vencejo", objective="errors"})))
                  or (increase(api_calls_invalid_total{job="vencejo"}[1m])
                    > on (instance) group_left () (increase(messages_received_total{job="vencejo"}[1m])
                      * on (instance) group_left () slo_ratio{job="vencejo", objective="errors"})))
                or (partitions_degraded{job="vencejo"} > 0))
              or (node_failing{job="vencejo"} > 0))
            or ((increase(hook_failures_total{job="vencejo"}[1m]) > 5)
              > on (instance, hook) group_left () (increase(hook_calls_total{job="vencejo"}[1m]) * 0.5)))
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "More than 5% of the commands of clients at {{ $labels.node }} get an error"
          command: "vencejo events --kind errors"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#clienterrorshigh"

      - alert: VencejoPublishesDuplicated
        expr: |-
          (increase(publishes_duplicate_total{job="vencejo"}[1m]) > 20)
          > on (instance) group_left () (increase(publishes_accepted_total{job="vencejo"}[1m]) * 0.25)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Many publishes at {{ $labels.node }} reuse an idempotency key or a sequence number, and are not delivered"
          command: "vencejo trace --problems --for 10s"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#publishesduplicated"

      - alert: VencejoCredentialsRefused
        expr: |-
          (increase(credentials_refused_total{job="vencejo"}[1m]) > 5)
          > on (instance, kind) group_left () increase(credentials_accepted_total{job="vencejo"}[1m])
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} refuses most credentials of the kind {{ $labels.kind }}"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#credentialsrefused"

      - alert: VencejoClientsRefused
        expr: |-
          (clients_turned_away{job="vencejo"} > 0)
          unless on (instance) (node_failing{job="vencejo"} > 0)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} turns new clients away ({{ $labels.reason }})"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#clientsrefused"

      - alert: VencejoHookFailing
        expr: |-
          (increase(hook_failures_total{job="vencejo"}[1m]) > 5)
          > on (instance, hook) group_left () (increase(hook_calls_total{job="vencejo"}[1m]) * 0.5)
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Most calls of {{ $labels.node }} to {{ $labels.hook }} fail"
          command: "vencejo events --kind refusals"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#hookfailing"

      - alert: VencejoHookSlow
        expr: |-
          ((increase(hook_seconds_total{job="vencejo"}[1m]) > 1)
            > on (instance, hook) group_left () (increase(hook_calls_total{job="vencejo"}[1m]) * 0.5))
          unless on (instance, hook) ((increase(hook_failures_total{job="vencejo"}[1m]) > 5)
            > on (instance, hook) group_left () (increase(hook_calls_total{job="vencejo"}[1m]) * 0.5))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Calls of {{ $labels.node }} to {{ $labels.hook }} take more than half a second on average"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#hookslow"

      - alert: VencejoConsumersStalled
        expr: |-
          consumers_stalled{job="vencejo"} > 0
        for: 1m
        labels:
          severity: info
        annotations:
          summary: "Named consumers of the rooms of {{ $labels.node }} exceed slo.consumer_idle"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#consumersstalled"

      - alert: VencejoConsumersLoseMessages
        expr: |-
          increase(consumer_missed_total{job="vencejo"}[5m]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Named consumers at {{ $labels.node }} lose messages to retention"
          command: "vencejo events --kind gaps"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#consumerslosemessages"

      - alert: VencejoRecoveriesFailing
        expr: |-
          (increase(recoveries_total{job="vencejo", result="incomplete"}[1m]) > 5)
          > on (instance) group_left () increase(recoveries_total{job="vencejo", result="complete"}[1m])
        for: 90s
        labels:
          severity: info
        annotations:
          summary: "Most clients that reconnect to {{ $labels.node }} cannot get all the messages that they missed"
          command: "vencejo events --kind missed_messages"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#recoveriesfailing"

      - alert: VencejoDeadLettersGrowing
        expr: |-
          (increase(dead_letters_total{job="vencejo"}[1m]) > 0)
          or (increase(webhook_dead_letters_total{job="vencejo"}[1m]) > 0)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Consumers or webhooks at {{ $labels.node }} keep giving up on messages"
          command: "vencejo events --kind dead_letters --kind webhook"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#deadlettersgrowing"

      - alert: VencejoReconnectStorm
        expr: |-
          (connection_churn_rate{job="vencejo"} > 0.5)
          and on (instance) (increase(handshake_attempts_total{job="vencejo"}[1m]) > 60)
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} loses and regains more than half of its connections every minute"
          command: "vencejo events --kind reconnects"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#reconnectstorm"

      - alert: VencejoChurnHigh
        expr: |-
          ((connection_churn_rate{job="vencejo"}
              > on (instance) group_left () slo_ratio{job="vencejo", objective="churn"})
            and on (instance) (increase(handshake_attempts_total{job="vencejo"}[1m]) > 20))
          unless on (instance) ((connection_churn_rate{job="vencejo"} > 0.5)
            and on (instance) (increase(handshake_attempts_total{job="vencejo"}[1m]) > 60))
        for: 3m
        labels:
          severity: info
        annotations:
          summary: "Clients of {{ $labels.node }} come and go faster than slo.churn_ratio allows"
          command: "vencejo trace --problems --for 10s"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#churnhigh"

      - alert: VencejoSlowClients
        expr: |-
          (((sum without (profile) (congested_sessions{job="vencejo"}) > 0)
              or (sum without (cause) (increase(reconnects_total{job="vencejo", cause="slow"}[5m])) > 0))
            or (sum without (reason) (increase(resp_clients_refused_total{job="vencejo", reason="slow"}[5m])) > 0))
          unless on (instance) (socket_health{job="vencejo", check=~"loop|queues"} < 1)
        for: 1m
        labels:
          severity: info
        annotations:
          summary: "Some clients of {{ $labels.node }} cannot keep up with their messages"
          command: "vencejo events --kind slow_clients"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#slowclients"

      - alert: VencejoMessagesDropped
        expr: |-
          (sum without (class) (increase(messages_dropped_total{job="vencejo", reason=~"size|overload"}[1m])) > 0)
          or (increase(resp_clients_refused_total{job="vencejo", reason="slow"}[1m]) > 0)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} drops messages for its clients ({{ $labels.reason }})"
          command: "vencejo trace --problems --for 10s"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#messagesdropped"

      - alert: VencejoSendErrors
        expr: |-
          (increase(send_errors_total{job="vencejo"}[1m]) > 5)
          > on (instance) group_left () (increase(messages_sent_total{job="vencejo"}[1m])
            * on (instance) group_left () slo_ratio{job="vencejo", objective="send_errors"})
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "More writes to clients of {{ $labels.node }} fail than slo.send_error_ratio allows"
          command: "vencejo trace --problems --for 10s"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#senderrors"

      - alert: VencejoWebhookFailing
        expr: |-
          (((increase(webhook_receiver_failures_total{job="vencejo"}[1m]) > 0)
              or (webhook_receiver_backlog_bytes{job="vencejo"} > 0))
            unless on (instance, webhook) (increase(webhook_receiver_events_total{job="vencejo"}[1m]) > 0))
          or (increase(webhook_receiver_missed_total{job="vencejo"}[5m]) > 0)
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Webhook {{ $labels.webhook }} cannot deliver its events"
          command: "vencejo events --kind webhook"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#webhookfailing"

      - alert: VencejoWebhookLagging
        expr: |-
          (delta(webhook_receiver_backlog_bytes{job="vencejo"}[1m]) > 1024)
          and on (instance, webhook) (increase(webhook_receiver_events_total{job="vencejo"}[1m]) > 0)
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "The receiver of webhook {{ $labels.webhook }} is too slow, so its backlog keeps growing"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#webhooklagging"

      - alert: VencejoPostgresOutboxRowsFailed
        expr: |-
          increase(postgres_outbox_failed_rows_total{job="vencejo"}[5m]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "PostgreSQL outbox {{ $labels.outbox }} had rows that can never be published"
          command: "vencejo rooms"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#postgresoutboxrowsfailed"

      - alert: VencejoRedisServersDiffer
        expr: |-
          backplane_foreign_peers{job="vencejo"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Other nodes do not use the Redis server of {{ $labels.node }}, so their messages do not reach it"
          command: "vencejo events --kind redis"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#redisserversdiffer"

      - alert: VencejoRedisLostRooms
        expr: |-
          increase(backplane_resets_total{job="vencejo"}[5m]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "The Redis server of {{ $labels.node }} may have lost stored messages"
          command: "vencejo events --kind redis"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#redislostrooms"

      - alert: VencejoRedisCommandsDenied
        expr: |-
          (sum without (reason) (increase(resp_clients_refused_total{job="vencejo", reason="permission"}[1m])) > 5)
          > on (instance) group_left () (increase(total_commands_processed{job="vencejo"}[1m]) * 0.05)
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} denies more than 5% of Redis commands for lack of permission"
          command: "vencejo events --kind refusals"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#rediscommandsdenied"

      - alert: VencejoRedisCommandsFailing
        expr: |-
          ((increase(resp_commands_failed_total{job="vencejo"}[1m]) > 5)
            > on (instance) group_left () (increase(total_commands_processed{job="vencejo"}[1m]) * 0.05))
          unless on (instance) ((((partitions_degraded{job="vencejo"} > 0)
                or (node_failing{job="vencejo"} > 0))
              or (disk_has_room{job="vencejo"} < 1))
            or (keys_memory_usage_ratio{job="vencejo"}
              unless on (instance) (keys_memory_usage_ratio{job="vencejo"} < 1)))
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "More than 5% of the Redis commands at {{ $labels.node }} get an error"
          command: "vencejo events --kind redis_errors"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#rediscommandsfailing"

      - alert: VencejoRedisCommandsSlow
        expr: |-
          (increase(resp_commands_slow_total{job="vencejo"}[1m]) > 2)
          unless on (instance) ((partitions_degraded{job="vencejo"} > 0)
            or (node_failing{job="vencejo"} > 0))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Redis commands at {{ $labels.node }} keep taking over 100 ms"
          command: "vencejo events --kind slow_commands"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#rediscommandsslow"

      - alert: VencejoKeysMemoryHigh
        expr: |-
          (keys_memory_usage_ratio{job="vencejo"} > 0.8) < 1
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "The Redis keys on {{ $labels.node }} use more than 80% of the memory that they may have"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#keysmemoryhigh"

      - alert: VencejoKeysEvicted
        expr: |-
          (increase(keys_evicted_total{job="vencejo"}[1m]) > 100)
          > on (instance) group_left () (keys{job="vencejo"} * 0.05)
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} evicts more than 5% of its keys per minute"
          command: "redis-cli INFO memory"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#keysevicted"

      - alert: VencejoKeysFlushed
        expr: |-
          increase(resp_flushes_total{job="vencejo"}[5m]) > 0
        for: 0m
        labels:
          severity: info
        annotations:
          summary: "A Redis client of {{ $labels.node }} has sent FLUSHALL or FLUSHDB"
          command: "vencejo events --kind flushes"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#keysflushed"

      - alert: VencejoRedisClientsGrowing
        expr: |-
          (delta(connected_clients{job="vencejo"}[1m]) > 20)
          > on (instance) group_left () (connected_clients{job="vencejo"} * 0.05)
        for: 3m
        labels:
          severity: info
        annotations:
          summary: "The number of Redis clients of {{ $labels.node }} keeps growing"
          command: "redis-cli CLIENT LIST"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#redisclientsgrowing"

      - alert: VencejoChannelsGrowing
        expr: |-
          ((delta(pubsub_channels{job="vencejo"}[1m]) > 100)
            > on (instance) group_left () (pubsub_channels{job="vencejo"} * 0.05))
          > on (instance) group_left () (delta(connected_clients{job="vencejo"}[1m]) * 10)
        for: 3m
        labels:
          severity: info
        annotations:
          summary: "Pub/Sub channels on {{ $labels.node }} keep growing faster than their clients"
          command: "redis-cli PUBSUB CHANNELS"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#channelsgrowing"

      - alert: VencejoRedisClientsBlocked
        expr: |-
          (blocked_clients{job="vencejo"} > 0)
          and on (instance) (increase(total_commands_processed{job="vencejo"}[1m]) < 10)
        for: 3m
        labels:
          severity: info
        annotations:
          summary: "Redis clients of {{ $labels.node }} stay blocked, and it gets almost no commands"
          command: "redis-cli CLIENT LIST"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#redisclientsblocked"

      - alert: VencejoTrafficFell
        expr: |-
          (traffic_fell{job="vencejo"} > 0)
          unless on (instance) ((((partitions_degraded{job="vencejo"} > 0)
                or (node_failing{job="vencejo"} > 0))
              or ((backplane_up{job="vencejo"} < 1)
                and on (instance) node_info{job="vencejo", mode="redis"}))
            or (mesh_link_up{job="vencejo"} < 1))
        for: 1m
        labels:
          severity: info
        annotations:
          summary: "At {{ $labels.node }}, {{ $labels.what }} have fallen below a fifth of their usual level"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#trafficfell"

      - alert: VencejoTrafficRose
        expr: |-
          (traffic_rose{job="vencejo"} > 0)
          unless on (instance) ((((partitions_degraded{job="vencejo"} > 0)
                or (node_failing{job="vencejo"} > 0))
              or ((backplane_up{job="vencejo"} < 1)
                and on (instance) node_info{job="vencejo", mode="redis"}))
            or (mesh_link_up{job="vencejo"} < 1))
        for: 90s
        labels:
          severity: info
        annotations:
          summary: "At {{ $labels.node }}, {{ $labels.what }} have risen more than fivefold"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#trafficrose"

      - alert: VencejoErrorsRose
        expr: |-
          (errors_rose{job="vencejo"} > 0)
          unless on (instance) ((((partitions_degraded{job="vencejo"} > 0)
                or (node_failing{job="vencejo"} > 0))
              or ((backplane_up{job="vencejo"} < 1)
                and on (instance) node_info{job="vencejo", mode="redis"}))
            or (mesh_link_up{job="vencejo"} < 1))
        for: 90s
        labels:
          severity: info
        annotations:
          summary: "At {{ $labels.node }}, {{ $labels.what }} have set in, or risen more than fivefold"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#errorsrose"

      - alert: VencejoClusterTrafficFell
        expr: |-
          label_replace(sum by () (active_sessions{job="vencejo"}) * 5
            < (max_over_time((min_over_time(sum by () (active_sessions{job="vencejo"})[3m:30s]))[15m:30s]) > 10), "kind", "clients", "", "")
          or label_replace(sum by () (increase(publishes_accepted_total{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by () (increase(publishes_accepted_total{job="vencejo"}[1m]))[3m:30s]))[15m:30s]) > 20), "kind", "publishes", "", "")
          or label_replace(sum by () (increase(publishes_best_effort_total{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by () (increase(publishes_best_effort_total{job="vencejo"}[1m]))[3m:30s]))[15m:30s]) > 20), "kind", "best_effort_publishes", "", "")
          or label_replace(sum by () (increase(publishes_scheduled_total{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by () (increase(publishes_scheduled_total{job="vencejo"}[1m]))[3m:30s]))[15m:30s]) > 20), "kind", "scheduled", "", "")
          or label_replace(sum by () (increase(broadcasts_total{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by () (increase(broadcasts_total{job="vencejo"}[1m]))[3m:30s]))[15m:30s]) > 20), "kind", "deliveries", "", "")
          or label_replace(sum by (namespace) (increase(namespace_message_latency_seconds_count{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by (namespace) (increase(namespace_message_latency_seconds_count{job="vencejo"}[1m]))[3m:30s]) and count_over_time(sum by (namespace) (increase(namespace_message_latency_seconds_count{job="vencejo"}[1m]))[3m:30s]) >= 6)[15m:30s]) > 20), "kind", "namespace_deliveries", "", "")
          or label_replace(sum by () (increase(acknowledged_total{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by () (increase(acknowledged_total{job="vencejo"}[1m]))[3m:30s]))[15m:30s]) > 20), "kind", "acknowledgements", "", "")
          or label_replace(sum by (webhook) (increase(webhook_receiver_events_total{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by (webhook) (increase(webhook_receiver_events_total{job="vencejo"}[1m]))[3m:30s]) and count_over_time(sum by (webhook) (increase(webhook_receiver_events_total{job="vencejo"}[1m]))[3m:30s]) >= 6)[15m:30s]) > 20), "kind", "webhook_events", "", "")
          or label_replace(sum by (outbox) (increase(postgres_outbox_rows_total{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by (outbox) (increase(postgres_outbox_rows_total{job="vencejo"}[1m]))[3m:30s]) and count_over_time(sum by (outbox) (increase(postgres_outbox_rows_total{job="vencejo"}[1m]))[3m:30s]) >= 6)[15m:30s]) > 20), "kind", "outbox_rows", "", "")
          or label_replace(sum by () (increase(total_commands_processed{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by () (increase(total_commands_processed{job="vencejo"}[1m]))[3m:30s]))[15m:30s]) > 20), "kind", "redis_commands", "", "")
          or label_replace(sum by () (blocked_clients{job="vencejo"}) * 5
            < (max_over_time((min_over_time(sum by () (blocked_clients{job="vencejo"})[3m:30s]))[15m:30s]) > 0), "kind", "redis_workers", "", "")
          or label_replace(sum by () (resp_subscribers{job="vencejo"}) * 5
            < (max_over_time((min_over_time(sum by () (resp_subscribers{job="vencejo"})[3m:30s]))[15m:30s]) > 0), "kind", "redis_subscribers", "", "")
          or label_replace(sum by () (increase(resp_deliveries_total{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by () (increase(resp_deliveries_total{job="vencejo"}[1m]))[3m:30s]))[15m:30s]) > 20), "kind", "redis_deliveries", "", "")
          or label_replace(sum by () (increase(keys_hits_total{job="vencejo"}[1m])) * 5
            < (max_over_time((min_over_time(sum by () (increase(keys_hits_total{job="vencejo"}[1m]))[3m:30s]))[15m:30s]) > 60), "kind", "cache_hits", "", "")
        for: 90s
        labels:
          severity: warning
        annotations:
          summary: "Steady traffic of the whole cluster has fallen below a fifth ({{ $labels.kind }})"
          command: "vencejo status"
          runbook_url: "{{ $externalLabels.vencejo_docs }}docs/operations/runbooks.md#clustertrafficfell"
