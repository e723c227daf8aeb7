import Admin
import Cluster
import ClusterConfiguration
import Hubs
import LogStorage
import PeerProtocol
import Primitives
import RESPServer
import Testing

@testable import BackupEngine
@testable import Broker
@testable import Node
@testable import NodeKit
@testable import NodeMonitoring
@testable import Sessions

/// The metrics, events and warnings of a node show the figures that their names promise.
@Suite(.ownThread) struct NodeFigureTests {
    private func expect<Source>(_ metrics: [Metric<Source>], of source: Source, _ expected: [String: Double]) {
        #expect(NodeScene.figures(metrics, of: source).filter { expected[$0.key] != nil } == expected)
    }

    @Test func `the live lane of a link counts what the bulk lane does not`() {
        var link = LinkStatistics(name: "n2")
        link.bytesIn = 1
        link.bytesOut = 10
        link.bulkBytesOut = 3
        link.messagesOut = 6
        link.bulkMessagesOut = 2
        let lanes: [String: Double] = [
            "mesh_link_up n2": 0, "mesh_link_bytes_in_total n2": 1, "mesh_lane_bytes_out_total live n2": 7,
            "mesh_lane_bytes_out_total bulk n2": 3, "mesh_lane_messages_out_total live n2": 4,
        ]
        expect(NodeMetrics.links, of: NodeMetrics.Mesh(links: [link], failedHandshakes: 0), lanes)
        link.messagesIn = 11
        link.queuedBytes = 12
        link.bulkQueuedBytes = 13
        link.bulkQueuedMessages = 14
        link.bulkDropped = 15
        link.connects = 16
        link.overflows = 17
        let rest: [String: Double] = [
            "mesh_link_messages_in_total n2": 11, "mesh_link_queue_bytes n2": 12, "mesh_lane_queue_bytes live n2": 12,
            "mesh_lane_queue_bytes bulk n2": 13, "mesh_bulk_queue_messages n2": 14, "mesh_bulk_dropped_total n2": 15,
            "mesh_link_connects_total n2": 16, "mesh_link_overflows_total n2": 17, "mesh_handshakes_failed_total": 18,
            "mesh_link_bytes_out_total n2": 10, "mesh_link_messages_out_total n2": 6,
        ]
        expect(NodeMetrics.links, of: NodeMetrics.Mesh(links: [link], failedHandshakes: 18), rest)
        #expect(NodeMetrics.Mesh(links: [link], failedHandshakes: 0).queuedBytes == 12 + 13)
    }

    @Test("reconnects add up over the shards, and the clients of failed nodes count under the cause broker only")
    func reconnectCauses() {
        var shard = GatewayMetrics()
        let causes: [ReconnectCause?] = [.broker, .network, .network, nil]
        for cause in causes { shard.turnover.recordClose(cause, at: .zero) }
        var sessions = SessionMetrics([shard, shard], [], ClusterConfiguration())
        var expected: [String: Double] = [
            "reconnects_total broker": 2, "reconnects_total network": 4, "reconnects_total other": 0,
        ]
        expect(SessionMetrics.all, of: sessions, expected)
        sessions.lostByOthers = 5
        expected["reconnects_total broker"] = 7
        expect(SessionMetrics.all, of: sessions, expected)
    }

    @Test("heartbeat profiles with the same timing are counted once, under the name standard if it is one of them")
    func equalHeartbeats() {
        var configuration = ClusterConfiguration()
        configuration.heartbeats = [.standard, .standard, .standard]
        configuration.heartbeats[0].name = "alias"
        configuration.heartbeats[1].name = "patient"
        configuration.heartbeats[1].pingTimeout = .seconds(11)
        var shard = GatewayMetrics()
        var pings = PingStatistics()
        pings.timeouts = 3
        shard.pings[.init(pingInterval: .seconds(15), pingTimeout: .seconds(10))] = pings
        let figures = NodeScene.figures(SessionMetrics.all, of: SessionMetrics([shard, shard], [], configuration))
        let errors: [String: Double] = figures.filter { $0.key.hasPrefix("heartbeat_errors_total") }
        #expect(errors == ["heartbeat_errors_total standard": 6, "heartbeat_errors_total patient": 0])
    }

    @Test func `a region has a lag only while it has a standby`() {
        var report = RegionReport(role: .primary)
        var links = RegionLinkStatistics()
        report.generation = 2
        report.peerID = "peer"
        report.progress.copying = 3
        report.progress.lagMilliseconds = 1500
        report.progress.lagBytes = 4
        links.linkedNodes = 5
        links.bytesSent = 6
        links.bytesReceived = 7
        links.dropped = 8
        var metrics: RegionMetrics { RegionMetrics(report: report, links: links, expiry: nil, objective: .seconds(9)) }
        let expected: [String: Double] = [
            "region_role primary": 1, "region_role fenced": 0, "region_generation": 2, "region_paired": 1,
            "region_lag_seconds": 1.5, "region_lag_bytes": 4, "region_partitions_copying": 3, "region_linked_nodes": 5,
            "region_sent_bytes_total": 6, "region_received_bytes_total": 7, "region_dropped_messages_total": 8,
            "region_lag_objective_seconds": 9,
        ]
        expect(RegionMetrics.all, of: metrics, expected)
        for (role, peer) in [(RegionReport.Role.fenced, "peer"), (.primary, nil)] {
            report.role = role
            report.peerID = peer
            #expect(NodeScene.figures(RegionMetrics.all, of: metrics)["region_lag_seconds"] == nil)
        }
    }

    @Test func `records that the cluster has lost make way for older ones`() async throws {
        try await NodeScene().run { node in
            let rows = BackupHistory.rows(for: .init(finished: 9000, milliseconds: 1500, bytes: 7), .success)
            node.records.adopt(try #require(ClusterRecords().changed(by: .init(revision: 0, rows: rows))))
            node.records.adopt(ClusterRecords(), overrules: true)
            #expect(node.records.backups.withLock { $0.success == nil })
        }
    }

    @Test func `the figures of backups, Redis clients and the process`() async throws {
        try await NodeScene().run { node in
            let rows = BackupHistory.rows(for: .init(finished: 9000, milliseconds: 1500, bytes: 7), .success)
            let old = try #require(ClusterRecords().changed(by: .init(revision: 0, rows: rows)))
            let failed = BackupHistory.rows(for: .init(finished: 9500, milliseconds: 0, bytes: 0), .failure)
            for records in [old, try #require(old.changed(by: .init(revision: 1, rows: failed))), old] {
                node.records.adopt(records)
            }
            let backups: [String: Double] = [
                "backup_last_success_timestamp_seconds": 9, "backup_duration_seconds": 1.5, "backup_size_bytes": 7,
                "backup_last_run_failed": 1,
            ]
            expect(ClusterMetrics.backups, of: node.records.backups.withLock { $0 }, backups)
            #expect(node.events.latest(9).dropFirst().map(\.time) == [9000, 9500])
            var shard = RESPMetrics()
            shard.connections = 2
            shard.blocked = 3
            shard.commandsTotal = 4
            shard.bigReplies = 5
            let info: [String: Double] = [
                "connected_clients": 4, "blocked_clients": 6, "total_commands_processed": 8, "memory_used": 1,
                "resp_big_key_replies_total": 10,
            ]
            let server = RedisInfoMetrics(shards: [shard, shard], server: node.respServer.node, memory: 1)
            expect(RedisInfoMetrics.all, of: server, info)
            var clients = MetricSnapshot(node: "n1")
            for name in ["active_connections", "resp_clients"] {
                clients.add([Metric<Int>(name, .gauge, "") { $0 }], of: 2)
            }
            let process = NodeScene.figures(ProcessMetrics.all, of: ProcessMetrics(node.setup, clients))
            #expect(process["memory_per_connection_bytes"] == process["process_resident_memory_bytes"].map { $0 / 4 })
        }
    }

    @Test func `memory that cannot be measured is left out, rather than reported as zero`() async throws {
        try await NodeScene().run { node in
            var clients = MetricSnapshot(node: "n1")
            clients.add([Metric<Int>("active_connections", .gauge, "") { $0 }], of: 2)
            let process = ProcessMetrics(node.setup, clients, usage: ProcessStatistics())
            let names: [String] = Array(NodeScene.figures(ProcessMetrics.all, of: process).keys)
            let ofMemory: [String] = names.filter { $0.hasSuffix("_bytes") }
            #expect(names.contains("process_uptime_seconds"))
            #expect(ofMemory.isEmpty)
        }
    }

    @Test func `a failed save leaves the changes unsaved`() {
        let saves = KeySaves()
        let group = GroupID(rawValue: 1)
        let reports = [true, false].map { isGood in
            saves.observe(shard: 0, changes: [(group, 10)], isBlocked: isGood)
            saves.began(group, changes: isGood ? 4 : 9)
            saves.ended(group, isGood: isGood)
            let now = saves.report
            return "\(now.saves) \(now.changes) \(now.isLastSaveGood) \(now.isLogWritten) \(now.savingFor == nil)"
        }
        #expect(reports == ["1 6 true false true", "1 6 false true true"])
        saves.observe(shard: 1, changes: [(GroupID(rawValue: 2), 5)], isBlocked: false)
        #expect(saves.report.changes == 11)
    }

    @Test func `a new cluster is pointed out for an hour`() async throws {
        try await NodeScene().run { node in
            node.execute(.cluster(ClusterID(high: 1, low: 2)), controlVersion: 1)
            let directory = node.storage.directory
            let members = node.members.list.nodes
            for (seconds, age) in [(119, "119 s"), (3599, "59 min"), (3600, nil)] as [(UInt64, String?)] {
                let time = directory.record.founded + seconds * 1000
                let all = NodeWarnings.now(node.configuration, members: members, directory: directory, at: time)
                let warning = all.first { $0.hasPrefix("this cluster is new") }
                #expect(age.map { warning?.contains("founded \($0) ago") == true } ?? (warning == nil))
            }
            #expect([0, 0, 1].map { directory.caughtUp($0, of: 2) } == [false, false, true])
        }
    }

    @Test func `events survive a restart, which says how the node had stopped, and the oldest make room`() throws {
        let scene = try NodeScene()
        let setup = try scene.setup()
        for text in [EventLog.shutdown, "killed"] {
            let log = EventLog(setup)
            log.append(kind: "node", text)
            log.flush()
        }
        let log = EventLog(setup)
        #expect(log.history.map { $0.text.hasSuffix("unclean exit") } == [false, false, false, false, true])
        for number in 1...2048 { log.append(kind: "peer", "\(number)") }
        log.flush()
        withExtendedLifetime(scene) { #expect(log.history.map(\.text) == (512...2048).map { "\($0)" }) }
    }

    @Test func `each figure of web clients adds up its own counter over the shards`() {
        let counters: [String: WritableKeyPath<GatewayMetrics, UInt64>] = [
            "connections_total": \.connectionsTotal, "redirects_total": \.redirects, "clients_moved_total": \.moved,
            "clients_cut_total": \.cut, "messages_sent_total": \.messagesSent,
            "messages_received_total": \.messagesReceived, "acknowledged_total": \.acknowledged,
            "redeliveries_total": \.redeliveries, "dead_letters_total": \.deadLetters,
            "send_errors_total": \.sendErrors, "connection_resets_total": \.resets, "client_bytes_in_total": \.bytesIn,
            "client_bytes_out_total": \.bytesOut, "deflate_plain_bytes_total": \.plainBytes,
            "deflate_bytes_total": \.deflatedBytes, "subscription_pauses_total": \.pauses,
            "read_pauses_total": \.readPauses, "tokens_total accepted": \.tokensAccepted,
            "handshake_attempts_total": \.handshakeAttempts, "client_flushes_total": \.flushes,
            "messages_replayed_total": \.replayed,
        ]
        NodeScene.expectSums(NodeMetrics.gateway, of: GatewayMetrics(), counters)
        var shard = GatewayMetrics()
        var hook = ForwarderMetrics()
        hook.delivered = 1
        hook.failures = 2
        hook.deadLetters = 3
        hook.missed = 4
        hook.backlogBytes = 5
        shard.forwarders = ["a": hook, "b": hook]
        shard.lastPong = 9000
        shard.recoveries.complete = 1
        shard.recoveries.incomplete = 2
        shard.closedByCode = [1000: 3]
        shard.refusedByStatus = [503: 4]
        shard.deflateTime = .seconds(5)
        shard.handshakes.add(Interval.seconds(1), count: 3)
        shard.cleanups.add(Interval.seconds(1), count: 4)
        let expected: [String: Double] = [
            "webhook_events_total": 4, "webhook_failures_total": 8, "webhook_dead_letters_total": 12,
            "webhook_missed_total": 16, "webhook_backlog_bytes": 20, "webhook_receiver_failures_total b": 4,
            "heartbeat_last_timestamp": 9, "recoveries_total complete": 2, "recoveries_total incomplete": 4,
            "connections_closed_total 1000": 6, "handshakes_refused_total 503": 8, "deflate_seconds_total": 10,
            "handshake_successes_total": 6, "resource_cleanup_time_count": 8, "auth_latency_seconds_count": 0,
        ]
        expect(NodeMetrics.gateway, of: [GatewayMetrics(), shard, shard], expected)
    }

    @Test func `each figure of Redis clients adds up its own counter over the shards`() {
        let counters: [String: WritableKeyPath<RESPMetrics, UInt64>] = [
            "resp_connections_total": \.connectionsTotal, "resp_connections_rejected_total": \.rejectedConnections,
            "resp_patterns_refused_total": \.patternsRefused, "resp_commands_per_second": \.commandsPerSecond,
            "resp_publishes_total": \.publishes, "resp_deliveries_total": \.deliveries,
            "resp_clients_moved_total": \.moved, "resp_clients_cut_total slow_subscriber": \.slowSubscribers,
            "resp_bytes_in_total": \.bytesIn, "resp_clients_cut_total slow_reader": \.slowNormal,
            "resp_clients_cut_total protocol_error": \.protocolErrors,
            "resp_clients_cut_total query_buffer": \.queryBufferOverflows, "resp_bytes_out_total": \.bytesOut,
            "resp_clients_cut_total unknown_outcome": \.unknownOutcomes, "resp_clients_cut_total drain": \.cut,
        ]
        let gauges: [String: WritableKeyPath<RESPMetrics, Int>] = [
            "resp_clients": \.connections, "resp_subscribers": \.subscribers, "resp_blocked_clients": \.blocked,
        ]
        NodeScene.expectSums(NodeMetrics.redisClients, of: RESPMetrics(), counters)
        NodeScene.expectSums(NodeMetrics.redisClients, of: RESPMetrics(), gauges)
    }

    @Test func `health, outcomes and objectives are reported under their own labels`() {
        let health = HealthMetrics(isFailing: true, isOutOfDescriptors: false, uncleanRestarts: 2, failedReloads: 3)
        expect(HealthMetrics.all, of: health, ["node_failing unanswered_requests": 1, "node_failing descriptors": 0])
        expect(HealthMetrics.all, of: health, ["unclean_restarts": 2, "reloads_failing": 3])
        let differing = ["auth.api_key", "auth.origins"]
        expect(HealthMetrics.settings, of: differing, ["secret_differs auth.api_key": 1, "settings_differing": 1])
        let outcomes = Outcomes([.served: 1, .failed(.timeout): 2, .accepted(.token): 3, .refused(.token): 4])
        expect(Outcomes.metrics, of: outcomes, ["requests_served_total": 1, "credentials_accepted_total token": 3])
        expect(Outcomes.metrics, of: outcomes, ["requests_failed_total timeout": 2])
        expect(Outcomes.metrics, of: outcomes, ["credentials_refused_total token": 4])
        let objectives: [String: Double] = [
            "slo_seconds handshake_p95": 0.25, "slo_seconds message_p95": 0.5, "slo_seconds ping_p95": 0.03,
            "slo_seconds client_recovery": 10, "slo_seconds cluster_recovery": 60, "slo_seconds backup_age": 93_600,
            "slo_ratio errors": 0.001, "slo_ratio send_errors": 0.01, "slo_ratio churn": 0.05,
            "max_connections": 50_000,
        ]
        expect(NodeMetrics.node, of: ClusterConfiguration(), objectives)
    }

    @Test func `the log reports each of its statistics`() async throws {
        var all = LogStatistics()
        all.syncs = 1
        all.records = 2
        all.entries = 3
        all.plainBytes = 4
        all.storedBytes = 5
        all.segmentBytes = 6
        all.segmentFiles = 7
        all.unflushedBytes = 8
        let expected: [String: Double] = [
            "log_syncs_total": 1, "log_records_total": 2, "log_entries_total": 3, "log_plain_bytes_total": 4,
            "log_stored_bytes_total": 5, "log_segment_bytes": 6, "log_segment_files": 7, "log_unflushed_bytes": 8,
            "log_pending_appends": 9, "log_flush_failing": 1, "disk_has_room": 1,
        ]
        try await NodeScene().run { node in
            let log = NodeMetrics.Log(
                statistics: all,
                syncTimes: .latency,
                pendingAppends: 9,
                disk: node.disk,
                isFlushFailing: true
            )
            expect(NodeMetrics.log, of: log, expected)
        }
    }
}
