import Access
import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Gateway
import Hubs
import Keys
import LogStorage
import NodeAccess
import NodeData
import NodeKit
import PeerProtocol
import Primitives
import Rooms
import Sessions
import SystemOpenSSL

/// The metrics of a node's main parts. Each record is a metric family of `/metrics` and a row of
/// docs/reference/metrics.md.
package enum NodeMetrics {
    package static var node: [Metric<ClusterConfiguration>] {
        [
            Metric("node_info", .gauge, "Always 1. The labels give the mode and version.", by: ["mode", "version"]) {
                [([$0.mode.rawValue, BuildInfo.version], 1)]
            },
            Metric("log_lines_dropped_total", .counter, "Log lines dropped because standard error was blocked.") { _ in
                LogOutput.standardError.droppedLines
            },
            Metric("max_connections", .gauge, "The setting limits.max_connections.") { $0.limits.maxConnections },
            Metric("slo_seconds", .gauge, "Configured service level objectives that are times.", by: "objective") {
                [
                    ("handshake_p95", $0.slo.handshakeP95.seconds), ("message_p95", $0.slo.messageP95.seconds),
                    ("ping_p95", $0.slo.pingP95.seconds), ("client_recovery", $0.slo.clientRecovery.seconds),
                    ("cluster_recovery", $0.slo.clusterRecovery.seconds), ("backup_age", $0.slo.backupAge.seconds),
                ]
            },
            Metric("slo_ratio", .gauge, "Configured service level objectives that are ratios.", by: "objective") {
                [
                    ("errors", $0.slo.errorRatio), ("send_errors", $0.slo.sendErrorRatio),
                    ("churn", $0.slo.churnRatio),
                ]
            },
        ]
    }

    package static var fanOut: [Metric<UInt64>] {
        [Metric("broadcasts_total", .counter, "Room messages fanned out to this node's sessions.") { Double($0) }]
    }

    package static var certificates: [Metric<ClientCertificates?>] {
        [
            Metric(
                "tls_certificate_seconds_left",
                .gauge,
                "Time until the first certificate for clients expires. Missing without TLS for clients."
            ) { $0.map { Double($0.tls.current.expiry.secondsLeft) } },
            Metric("tls_handshakes_total", .counter, "TLS handshakes that clients have begun.") { $0?.tls.handshakes },
            Metric(
                "tls_certificate_errors_total",
                .counter,
                "Those in which one side rejected the other's certificate."
            ) {
                $0?.tls.certificateErrors
            },
        ]
    }

    package static var meshCertificates: [Metric<MeshCertificates?>] {
        [
            Metric(
                "mesh_certificate_seconds_left",
                .gauge,
                "Time until this node's mesh certificate or one of its CAs expires. Absent without mesh TLS."
            ) { $0.map { Double($0.current.expiry.secondsLeft) } }
        ]
    }

    package static var audit: [Metric<[AuditLog]>] {
        [
            Metric(
                "audit_lines_lost_total",
                .counter,
                "Lines that could not be written to the audit log. Missing without one."
            ) { $0.isEmpty ? nil : $0.sum(\.lost) }
        ]
    }

    package static var roles: [Metric<ConnectionCounts?>] {
        [
            Metric("role_connections", .gauge, "WebSockets of clients with each [[role]].", by: "role") {
                $0?.roleCounts.map { ($0.role, $0.count) } ?? []
            }
        ]
    }

    package static var rooms: [Metric<[(String, Int)]>] {
        let help = "WebSockets in this node's largest rooms. Missing without admin.room_metrics."
        return [Metric("room_connections", .gauge, help, by: "room") { $0 }]
    }

    package static var drain: [Metric<Drain.Phase>] {
        [
            Metric("drain_state", .gauge, "1 for the node's current drain state.", by: "state") { phase in
                Drain.Phase.allCases.map { ($0.rawValue, $0 == phase ? 1 : 0) }
            }
        ]
    }

    package static var loops: [Metric<Shards>] {
        [
            Metric(
                "event_loop_lag_seconds_max",
                .gauge,
                "Longest delay of a shard's event loop since startup.",
                by: "shard"
            ) {
                $0.all.map { (String($0.index), $0.pulse.lateness.max.seconds) }
            },
            Metric(
                histogram: "event_loop_lag_seconds",
                "How late the shards' event loops run their timers. Clients see the same delay.",
                bounds: LoopLag.bounds.map(\.seconds)
            ) { shards in
                let lags = shards.all.map(\.pulse.lateness)
                let counts = (0...LoopLag.bounds.count).map { bucket in lags.sum { $0.counts[bucket] } }
                return (counts, lags.reduce(0) { $0 + $1.total.seconds })
            },
            Metric(
                "event_loop_stalled_seconds_total",
                .counter,
                "Total length of event loop stalls that lasted over 40 ms, averaged over the shards."
            ) {
                shards -> Double in
                shards.all.reduce(0) { $0 + $1.pulse.lateness.stalled.seconds } / Double(shards.all.count)
            },
            Metric(
                "event_loop_busy_seconds_total",
                .counter,
                "Time that a shard has spent working. A rate of 1 means that it is saturated.",
                by: "shard"
            ) {
                $0.all.map { (String($0.index), $0.pulse.busyTime.seconds) }
            },
        ]
    }

    /// Summed over all shards. Each shard has its own counters.
    package static var gateway: [Metric<[GatewayMetrics]>] { clients + handshakes + deliveries + webhooks }

    private static var clients: [Metric<[GatewayMetrics]>] {
        [
            .gauge("active_connections", "Open client connections.", sum: \.activeConnections),
            .counter("connections_total", "Client connections accepted since start.", sum: \.connectionsTotal),
            Metric("connections_closed_total", .counter, "Sessions closed, by WebSocket close code.", by: "code") {
                total($0.map(\.closedByCode))
            },
            Metric("handshakes_refused_total", .counter, "Refused HTTP requests and upgrades, by status.", by: "status")
            {
                total($0.map(\.refusedByStatus))
            },
            Metric(
                "clients_refused_total",
                .counter,
                "Clients turned away or closed, by reason. The node's log has examples.",
                by: "reason"
            ) { shards in ClientRefusal.allCases.map { reason in ("\(reason)", shards.sum { $0.refused(reason) }) } },
            .counter("redirects_total", "New clients asked to reconnect to a less loaded node.", sum: \.redirects),
            .counter("clients_moved_total", "Sessions that a drain or an outage asked to reconnect.", sum: \.moved),
            .counter("clients_cut_total", "Clients cut off at the end of a drain's budget.", sum: \.cut),
            .counter("messages_sent_total", "Messages queued to client connections.", sum: \.messagesSent),
            .counter("messages_received_total", "Messages received from clients.", sum: \.messagesReceived),
            Metric("heartbeat_last_timestamp", .gauge, "When a client last answered a ping, in seconds since 1970.") {
                Double(($0.map(\.lastPong).max() ?? 0) / 1000)
            },
            .counter("acknowledged_total", "Messages that consumers have acknowledged.", sum: \.acknowledged),
            .counter("redeliveries_total", "Messages redelivered to consumers.", sum: \.redeliveries),
            .counter("dead_letters_total", "Messages that went to a dead-letter room.", sum: \.deadLetters),
            .counter(
                "consumer_missed_total",
                "Messages that retention removed before a named consumer got them.",
                sum: \.missedByConsumers
            ),
            .counter("client_errors_total", "Commands of connected clients that got an error.", sum: \.errorReplies),
            .counter("api_calls_invalid_total", "Malformed calls of backends to the HTTP API.", sum: \.invalidCalls),
            .counter("send_errors_total", "Sessions on which a write failed.", sum: \.sendErrors),
            .counter("connection_resets_total", "Sessions that the client or the network has reset.", sum: \.resets),
            .counter("client_bytes_in_total", "Bytes read from clients.", sum: \.bytesIn),
            .counter("client_bytes_out_total", "Bytes written to clients.", sum: \.bytesOut),
            .counter(
                "deflate_plain_bytes_total",
                "Original size of the messages that were compressed.",
                sum: \.plainBytes
            ),
            .counter("deflate_bytes_total", "Size of compressed messages, each counted once.", sum: \.deflatedBytes),
            .gauge("queue_size", "Bytes in the connections' outbound queues.", sum: \.queuedBytes),
            .counter(
                "subscription_pauses_total",
                "Subscriptions paused by a full queue, to catch up from the log later.",
                sum: \.pauses
            ),
            .counter(
                "read_pauses_total",
                "Times that backpressure paused reading from a client with unanswered requests.",
                sum: \.readPauses
            ),
            Metric(
                "messages_dropped_total",
                .counter,
                "Messages not delivered, by class and reason.",
                by: ["class", "reason"]
            ) { shards in
                let classes: [(String, DeliveryClass)] = [
                    ("best_effort", .bestEffort), ("guaranteed", .guaranteed), ("retained", .retained),
                ]
                return classes.flatMap { name, deliveryClass in
                    DropReason.allCases.map { reason in
                        ([name, "\(reason)"], shards.sum { $0.dropped(deliveryClass, reason) })
                    }
                }
            },
            Metric(
                "requests_refused_total",
                .counter,
                "Client requests refused by a namespace's policy, or shed under overload.",
                by: "reason"
            ) { shards in PolicyRefusal.allCases.map { reason in ("\(reason)", shards.sum { $0.refused(reason) }) } },
            Metric("tokens_total", .counter, "Tokens of clients that were checked, by result.", by: "result") {
                shards in
                [("accepted", shards.sum(\.tokensAccepted))]
                    + TokenRefusal.Reason.allCases.map { reason in ("\(reason)", shards.sum { $0.refused(reason) }) }
            },
        ]
    }

    private static var handshakes: [Metric<[GatewayMetrics]>] {
        [
            .counter("handshake_attempts_total", "Requests to open a session.", sum: \.handshakeAttempts),
            .counter("handshake_successes_total", "Sessions established.", sum: \.handshakes.count),
            Metric(histogram: "handshake_latency_seconds", "Time from the HTTP request to an established session.") {
                $0.map(\.handshakes)
            },
            Metric(histogram: "auth_latency_seconds", "Time to authenticate a client.") { $0.map(\.identification) },
            Metric(histogram: "resource_cleanup_time", "Time to release a closed session, in seconds.") {
                $0.map(\.cleanups)
            },
        ]
    }

    private static var deliveries: [Metric<[GatewayMetrics]>] {
        [
            Metric(histogram: "message_latency_seconds", "Time from accepting a publish to the socket write.") {
                $0.map(\.latency)
            },
            Metric(
                histograms: "namespace_message_latency_seconds",
                "Message latency by namespace prefix. Namespaces beyond 100 are combined as (other).",
                by: "namespace"
            ) { $0.flatMap(\.latencies.byLabel) },
            Metric(histogram: "message_size_bytes", "Size of broadcast messages, once per shard with subscribers.") {
                $0.map(\.messageSizes)
            },
            .counter(
                "client_flushes_total",
                "Writes to clients' sockets. One write can carry many messages.",
                sum: \.flushes
            ),
            .counter(
                "messages_replayed_total",
                "Stored messages passed to a single client: for recovery, to catch up, or as a consumer.",
                sum: \.replayed
            ),
            Metric("recoveries_total", .counter, "Subscriptions that resumed from a position.", by: "result") {
                [("complete", $0.sum(\.recoveries.complete)), ("incomplete", $0.sum(\.recoveries.incomplete))]
            },
            Metric("deflate_seconds_total", .counter, "Time spent compressing messages.") {
                Interval(nanoseconds: $0.sum(\.deflateTime.nanoseconds)).seconds
            },
        ]
    }

    /// Each figure as a total, and for each webhook.
    private static var webhooks: [Metric<[GatewayMetrics]>] {
        let figures: [(String, PrometheusText.Kind, String, (ForwarderMetrics) -> UInt64)] = [
            (
                "events_total", .counter, "Messages delivered to webhooks or to the Redis stream of lifecycle events",
                \.delivered
            ),
            (
                "failures_total", .counter, "Failed deliveries to webhooks or to the Redis stream of lifecycle events",
                \.failures
            ),
            ("dead_letters_total", .counter, "Messages that a webhook has given up on", \.deadLetters),
            ("missed_total", .counter, "Webhook messages deleted before they were sent", \.missed),
            ("backlog_bytes", .gauge, "Size of the undelivered webhook messages", { UInt64($0.backlogBytes) }),
        ]
        return figures.flatMap { name, kind, help, value -> [Metric<[GatewayMetrics]>] in
            [
                Metric("webhook_\(name)", kind, "\(help).") { $0.sum { $0.forwarders.values.sum(value) } },
                Metric("webhook_receiver_\(name)", kind, "\(help), by name.", by: "webhook") {
                    total($0.map { $0.forwarders.mapValues(value) })
                },
            ]
        }
    }

    /// Sums the counts of all shards by their label, and sorts them by it.
    private static func total<Label: Comparable>(_ shards: [[Label: UInt64]]) -> [(String, UInt64)] {
        shards.reduce(into: [:]) { $0.merge($1, uniquingKeysWith: &+) }.sorted { $0.key < $1.key }
            .map { ("\($0.key)", $0.value) }
    }

    package static var partitions: [Metric<[BrokerStatus]>] { brokers + OverloadReport.metrics }

    private static var brokers: [Metric<[BrokerStatus]>] {
        [
            .counter(
                "publishes_accepted_total",
                "Guaranteed publishes appended here as owner.",
                sum: \.counters.publishesAccepted
            ),
            .counter("publishes_refused_total", "Guaranteed publishes refused here.", sum: \.counters.publishesRefused),
            Metric("pending_bytes", .gauge, "Publishes and commands of this node's clients that wait for an owner.") {
                Double($0.first?.inFlight.bytes ?? 0)
            },
            .counter(
                "mesh_messages_shed_total",
                "Messages and replies for other nodes dropped because a link was full.",
                sum: \.counters.messagesShed
            ),
            .counter("publishes_duplicate_total", "Publishes recognized as duplicates.", sum: \.counters.duplicates),
            .counter(
                "publishes_best_effort_total",
                "Best-effort publishes ordered here.",
                sum: \.counters.bestEffortPublishes
            ),
            .counter(
                "publishes_scheduled_total",
                "Scheduled messages that this node has published.",
                sum: \.counters.scheduledPublishes
            ),
            Metric("scheduled_late_seconds_total", .counter, "Total delay of scheduled messages past their due time.") {
                $0.map(\.counters.scheduledLateness.sum).reduce(0.0, +)
            },
            Metric(histogram: "schedule_jitter_seconds", "Delay of scheduled messages past their due time.") {
                $0.map(\.counters.scheduledLateness)
            },
            Metric("load_hottest_operations", .gauge, "Operations per second on the busiest room or key owned here.") {
                $0.flatMap(\.busiest).map(\.rate).max() ?? 0
            },
            .counter(
                "lifecycle_dropped_total",
                "Connection and join events that did not reach the lifecycle room.",
                sum: \.counters.visitsDropped
            ),
            .counter("fanout_total", "Room messages sent to interested nodes as owner.", sum: \.counters.fannedOut),
            .counter("ownerships_won_total", "Partitions taken over.", sum: \.counters.ownershipsWon),
            .counter(
                "gaps_repaired_total",
                "Gaps in a room's stream that were filled from its log.",
                sum: \.counters.gapsRepaired
            ),
            .counter("gaps_announced_total", "Gaps announced to subscribers.", sum: \.gapsAnnounced),
            .counter(
                "snapshots_installed_total",
                "Replicas replaced by a snapshot.",
                sum: \.counters.snapshotsInstalled
            ),
            .gauge("partitions_owned", "Partitions that this node owns.") { shard in
                shard.partitions.count { $0.owner == shard.node }
            },
            .gauge("partitions_degraded", "Partitions without a reachable owner.") {
                $0.partitions.count { $0.isDegraded }
            },
            Metric(
                "copies_missing",
                .gauge,
                "Missing or lagging replicas in the cluster, control group included."
            ) { $0.missingCopies.map(Double.init) },
            .gauge("rooms", "Stored rooms in this node's replicas.") { $0.partitions.sum(\.rooms) },
            .gauge("rooms_bytes", "Approximate size of the messages retained on this node.") {
                $0.partitions.sum(\.roomBytes)
            },
            .gauge("presence_members", "Members of the rooms with presence that are owned here.") {
                $0.presenceMembers
            },
            .gauge("scheduled_messages", "Pending scheduled messages in the partitions that this node owns.") {
                $0.scheduledMessages
            },
            .gauge(
                "scheduled_messages_blocked",
                "Scheduled messages that are overdue because their partition has too many rooms."
            ) {
                $0.blockedMessages
            },
            Metric("table_bytes_max", .gauge, "Size of the keyed rooms in the fullest partition here.") {
                Double($0.map(\.largestTables).max() ?? 0)
            },
            // There are no skews until the cluster has agreed on a time.
            Metric("clock_skew_seconds", .gauge, "How far the node's clock is ahead of the cluster's time.") {
                ($0.first?.clockSkews.first).map { Double($0.milliseconds) / 1000 }
            },
            Metric(
                "log_time_lead_seconds",
                .gauge,
                "How far the timestamps in this node's partitions are ahead of the cluster's clock, at most."
            ) {
                ($0.map(\.logTimeLead).max() ?? .zero).seconds
            },
            Metric("load_operations", .gauge, "Publishes, command batches and key reads per second, as owner.") {
                $0.flatMap(\.partitions).compactMap(\.load).sum(\.operations)
            },
            Metric("load_bytes", .gauge, "Incoming bytes per second, as owner.") {
                $0.flatMap(\.partitions).compactMap(\.load).sum(\.bytes)
            },
            .gauge("partitions_hot", "Partitions with a large share of this node's load.", sum: \.hot.count),
            Metric(
                "load_imbalance_ratio",
                .gauge,
                "How far the busiest node is above the mean load. Reported by the control leader."
            ) { $0.compactMap(\.imbalance).first },
        ]
    }

    /// How often each node's replica of a group differed from others.
    package static var differences: [Metric<[(node: String, group: GroupID, count: UInt64)]>] {
        [
            Metric(
                "copies_differing_total",
                .counter,
                "Times that a partition's owner found a node's replica to have diverged.",
                by: ["peer", "partition"]
            ) { $0.map { ([$0.node, $0.group.description], $0.count) } }
        ]
    }

    package struct Log {
        var statistics: LogStatistics
        var syncTimes: Histogram
        var pendingAppends: Int
        var disk: DiskWatch
        var isFlushFailing: Bool

        package init(
            statistics: LogStatistics,
            syncTimes: Histogram,
            pendingAppends: Int,
            disk: DiskWatch,
            isFlushFailing: Bool
        ) {
            self.statistics = statistics
            self.syncTimes = syncTimes
            self.pendingAppends = pendingAppends
            self.disk = disk
            self.isFlushFailing = isFlushFailing
        }
    }

    package static var log: [Metric<Log>] {
        [
            Metric("log_syncs_total", .counter, "fsync calls of the write-ahead log.") { $0.statistics.syncs },
            Metric(histogram: "log_sync_seconds", "Duration of the write-ahead log's syncs.") { [$0.syncTimes] },
            Metric("log_records_total", .counter, "Batches written to the write-ahead log.") { $0.statistics.records },
            Metric("log_entries_total", .counter, "Entries written to the write-ahead log.") { $0.statistics.entries },
            Metric("log_plain_bytes_total", .counter, "Bytes of batches before compression.") {
                $0.statistics.plainBytes
            },
            Metric("log_stored_bytes_total", .counter, "Bytes of batches as stored.") { $0.statistics.storedBytes },
            Metric("log_segment_bytes", .gauge, "Bytes in segment files.") { $0.statistics.segmentBytes },
            Metric("log_segment_files", .gauge, "Segment files.") { $0.statistics.segmentFiles },
            Metric("log_unflushed_bytes", .gauge, "Bytes in write-ahead files not yet in segments.") {
                $0.statistics.unflushedBytes
            },
            Metric("log_pending_appends", .gauge, "Batches waiting for the disk.") { $0.pendingAppends },
            Metric("log_flush_failing", .gauge, "1 while write-ahead files cannot be moved to segments.") {
                $0.isFlushFailing ? 1 : 0
            },
            Metric("disk_free_inodes", .gauge, "Files that the log may still create. Absent if there is no limit.") {
                log -> Int? in log.disk.space?.freeInodes?.count
            },
            Metric("disk_free_bytes", .gauge, "Disk space available to the log.") { $0.disk.free },
            Metric("disk_has_room", .gauge, "0 while the node owns no partitions because its disk is full.") {
                $0.disk.hasSpace ? 1 : 0
            },
        ]
    }

    /// A counter of the keys in each `[[key_category]]`.
    private static func byCategory(
        _ name: String,
        _ help: String,
        _ count: any KeyPath<KeyUseCounts, UInt64> & Sendable
    ) -> Metric<[BrokerStatus]> {
        Metric(name, .counter, "\(help), for each [[key_category]].", by: "category") { shards in
            var sums: [String: UInt64] = [:]
            for (category, uses) in shards.flatMap(\.keys.categories) {
                sums[category, default: 0] += uses[keyPath: count]
            }
            return sums.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        }
    }

    /// The keys in this node's replicas. Every replica counts the expiries and evictions that it applies.
    package static var keys: [Metric<[BrokerStatus]>] {
        [
            .gauge("keys", "Redis keys in this node's replicas.", sum: \.keys.count),
            .gauge("keys_memory_bytes", "Memory used by Redis keys, as in INFO's used_memory.", sum: \.keys.memory),
            .gauge("keys_memory_limit_bytes", "Memory limit for Redis keys (maxmemory); 0: unlimited.") {
                Int($0.keys.maxMemory)
            },
            .counter("keys_evicted_total", "Keys evicted to free memory.", sum: \.keys.uses.evicted),
            .counter("keys_expired_total", "Keys that have expired.", sum: \.keys.uses.expired),
            .counter("keys_hits_total", "Lookups that found their key.", sum: \.keys.uses.hits),
            .counter("keys_misses_total", "Lookups of missing keys.", sum: \.keys.uses.misses),
            byCategory("key_category_hits_total", "Lookups that found their key", \.hits),
            byCategory("key_category_misses_total", "Lookups of missing keys", \.misses),
            byCategory("key_category_expired_total", "Keys that have expired", \.expired),
            byCategory("key_category_evicted_total", "Keys evicted to free memory", \.evicted),
            byCategory("key_category_invalidated_total", "Keys removed by invalidation", \.invalidated),
            .gauge(
                "key_invalidations_pending",
                "Invalidations that key partitions have yet to confirm.",
                sum: \.keys.pendingInvalidations
            ),
            .gauge(
                "key_messages_pending",
                "Messages of scripts, transactions and key events that stored rooms have yet to confirm.",
                sum: \.keys.pendingMessages
            ),
            .counter(
                "keys_unconfirmed_entries_total",
                "Entries acknowledged early that no quorum had confirmed when this node lost ownership.",
                sum: \.counters.keyEntriesUnconfirmed
            ),
            .counter(
                "keys_shortcuts_total",
                "Batches whose reads and scripts this node skipped as a follower.",
                sum: \.counters.keyShortcuts
            ),
            .counter(
                "keys_slow_commands_total",
                "Reads and batches of writes that were expected to take long, and ran on another thread.",
                sum: \.counters.slowCommands
            ),
            .counter(
                "keys_replica_reads_total",
                "Batches of reads answered here without being the owner.",
                sum: \.counters.replicaReads
            ),
        ]
    }
}
