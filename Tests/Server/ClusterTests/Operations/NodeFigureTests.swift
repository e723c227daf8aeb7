import Admin
import Cluster
import PeerProtocol
import Primitives
import RESPServer
import Testing

@testable import BackupEngine
@testable import Broker
@testable import Node

/// The metrics, events and warnings of a node show the figures that their names promise.
@Suite(.ownThread) struct NodeFigureTests {
    private func expect<Source>(_ metrics: [Metric<Source>], of source: Source, _ expected: [String: Double]) {
        #expect(NodeScene.figures(metrics, of: source).filter { expected[$0.key] != nil } == expected)
    }

    @Test func `the live lane of a link counts what the bulk lane does not`() {
        var link = LinkStatistics(name: "n2")
        (link.bytesIn, link.bytesOut, link.bulkBytesOut, link.messagesOut, link.bulkMessagesOut) = (1, 10, 3, 6, 2)
        let lanes: [String: Double] = [
            "mesh_link_up n2": 0, "mesh_link_bytes_in_total n2": 1, "mesh_lane_bytes_out_total live n2": 7,
            "mesh_lane_bytes_out_total bulk n2": 3, "mesh_lane_messages_out_total live n2": 4,
        ]
        expect(NodeMetrics.links, of: NodeMetrics.Mesh(links: [link], failedHandshakes: 0), lanes)
    }

    @Test func `a region has a lag only while it has a standby`() {
        var (report, links) = (RegionReport(role: .primary), RegionLinkStatistics())
        (report.generation, report.peerID, report.progress.copying) = (2, "peer", 3)
        (report.progress.lagMilliseconds, report.progress.lagBytes) = (1500, 4)
        (links.linkedNodes, links.bytesSent, links.bytesReceived, links.dropped) = (5, 6, 7, 8)
        var metrics: RegionMetrics { RegionMetrics(report: report, links: links, expiry: nil, objective: .seconds(9)) }
        let expected: [String: Double] = [
            "region_role primary": 1, "region_role fenced": 0, "region_generation": 2, "region_paired": 1,
            "region_lag_seconds": 1.5, "region_lag_bytes": 4, "region_partitions_copying": 3, "region_linked_nodes": 5,
            "region_sent_bytes_total": 6, "region_received_bytes_total": 7, "region_dropped_messages_total": 8,
            "region_lag_objective_seconds": 9,
        ]
        expect(RegionMetrics.all, of: metrics, expected)
        for (role, peer) in [(RegionReport.Role.fenced, "peer"), (.primary, nil)] {
            (report.role, report.peerID) = (role, peer)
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
            (shard.connections, shard.blocked, shard.commandsTotal, shard.bigReplies) = (2, 3, 4, 5)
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
        let (saves, group) = (KeySaves(), GroupID(rawValue: 1))
        let reports = [true, false].map { isGood in
            saves.observe(shard: 0, changes: [(group, 10)], isBlocked: isGood)
            saves.began(group, changes: isGood ? 4 : 9)
            saves.ended(group, isGood: isGood)
            let now = saves.report
            return "\(now.saves) \(now.changes) \(now.isLastSaveGood) \(now.isLogWritten) \(now.savingFor == nil)"
        }
        #expect(reports == ["1 6 true false true", "1 6 false true true"])
    }

    @Test func `a new cluster is pointed out for an hour`() async throws {
        try await NodeScene().run { node in
            node.execute(.cluster(ClusterID(high: 1, low: 2)), controlVersion: 1)
            let (directory, members) = (node.storage.directory, node.members.list.nodes)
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
}
