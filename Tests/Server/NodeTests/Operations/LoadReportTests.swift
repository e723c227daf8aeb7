import Admin
import ClusterConfiguration
import Hubs
import PeerProtocol
import Primitives
import Rooms
import Testing

@testable import Broker
@testable import Keys
@testable import Node
@testable import NodeData
@testable import NodeMonitoring

/// How the figures of a node's shards are shown to operators.
@Suite struct LoadReportTests {
    /// A shard that owns one partition.
    private func shard(_ number: UInt32, operations: UInt64 = 0, busiest: String = "") -> BrokerStatus {
        let id = PartitionID(number)
        let partition = BrokerStatus.Partition(
            id: id,
            isOwnerSilent: false,
            term: 1,
            replicas: [],
            isLocal: true,
            commit: 0,
            applied: 0,
            lastIndex: 0,
            firstIndex: 0,
            rooms: 0,
            roomBytes: 0,
            isDegraded: false,
            isFaulty: false,
            lacksDiskSpace: false,
            load: PartitionLoad(partition: id, operations: operations, bytes: 0)
        )
        let name = NameLoad(name: Array(busiest.utf8), partition: id, rate: operations)
        return BrokerStatus(
            node: NodeID(1),
            readiness: .ready,
            partitions: [partition],
            keys: BrokerStatus.Keys(),
            peers: [],
            placementVersion: 1,
            featureLevel: 1,
            differences: [],
            openDifferences: [],
            sessions: 0,
            presenceMembers: 0,
            scheduledMessages: 0,
            blockedMessages: 0,
            largestTables: 0,
            gapsAnnounced: 0,
            counters: BrokerCounters(),
            inFlight: InFlight.Amount(),
            overload: OverloadStatus(),
            disk: .well,
            clockSkews: [],
            logTimeLead: .zero,
            busiest: [name],
            hot: []
        )
    }

    @Test("partitions with load are listed busiest first, each with its share and its rooms or keys")
    func partitions() {
        var configuration = ClusterConfiguration()
        configuration.cluster.partitions = 8
        var shards: [BrokerStatus] = [
            shard(6), shard(7, operations: 1, busiest: "a\nb"), shard(8, operations: 3, busiest: "key"),
        ]
        shards[0].hot = [PartitionID(8)]
        shards[1].imbalance = 0.5
        let load = LoadReport.load(shards, configuration)
        let rows: [String] = load.partitions.map { row in
            let rooms: String = row.rooms.map(\.name).joined()
            let keys: String = row.keys.map(\.name).joined()
            return "\(row.id) \(row.isKeys ? "keys" : "rooms") \(row.share) \(row.hot) [\(rooms)] [\(keys)]"
        }
        #expect(rows == ["8 keys 0.75 true [] [key]", "7 rooms 0.25 false [a\u{fffd}b] []"])
        #expect(load.imbalance == 0.5)
        let texts: [String] = [LoadReport.percent(0.256), LoadReport.skew(-1500), LoadReport.skew(2000)]
        #expect(texts == ["26 %", "1.5 s behind", "2.0 s ahead of"])
    }

    @Test("a node that sheds load names the limited priorities and the bottlenecks of all its shards")
    func overload() {
        var shards: [BrokerStatus] = [shard(0), shard(1)]
        shards[0].overload.bottlenecks = [.log]
        #expect(OverloadReport.warnings(of: "n1", shards).isEmpty)
        shards[0].overload.limited = [.low]
        shards[1].overload.limited = [.normal, .low]
        let warning: String = OverloadReport.warnings(of: "n1", shards).joined()
        #expect(warning.contains("of normal and low priority (bottleneck: log)"))
    }

    @Test("the metrics of brokers add up all shards, and those of replication cover owned partitions and members")
    func metrics() async throws {
        var shards: [BrokerStatus] = [shard(0, operations: 5), shard(1, operations: 2)]
        shards[0].overload.limited = [.low]
        shards[1].overload.bottlenecks = [.log]
        shards[1].overload.rejected = 3
        shards[0].largestTables = 4
        shards[1].largestTables = 9
        shards[0].clockSkews = [(NodeID(1), -1500)]
        shards[0].partitions[0].lastIndex = 9
        shards[0].partitions[0].applied = 3
        shards[1].partitions[0].load = nil
        shards[0].partitions[0].lags = [(NodeID(2), 8)]
        shards[0].peers = (2...4).map { BrokerStatus.Peer(id: NodeID($0), isUp: true, isSuspected: $0 == 3) }
        let expected: [String: Double] = [
            "overload_limited low": 1, "overload_limited high": 0, "overload_bottleneck log": 1, "table_bytes_max": 9,
            "overload_bottleneck cpu": 0, "publishes_shed_total": 3, "clock_skew_seconds": -1.5, "load_operations": 5,
            "load_hottest_operations": 5, "cluster_members": 3, "cluster_members_reachable": 2,
            "replication_lag_entries p0 n2": 8, "partition_pending_entries p0": 6,
        ]
        try await NodeScene().run { node in
            let others = (2...3).map { ClusterNode(id: NodeID($0), name: "n\($0)") }
            node.members.adopt(MemberList(nodes: node.members.list.nodes + others), version: 1)
            let cluster = ClusterMetrics(shards: shards, members: node.members)
            let figures = NodeScene.figures(ClusterMetrics.replication, of: cluster)
                .merging(NodeScene.figures(NodeMetrics.partitions, of: shards)) { $1 }
            #expect(figures.filter { expected[$0.key] != nil } == expected && figures["partition_term p1"] == nil)
        }
    }

    @Test func `each figure of rooms and keys adds up its own counter over the shards`() {
        let counters: [String: WritableKeyPath<BrokerStatus, UInt64>] = [
            "publishes_accepted_total": \.counters.publishesAccepted, "fanout_total": \.counters.fannedOut,
            "publishes_refused_total": \.counters.publishesRefused, "mesh_messages_shed_total": \.counters.messagesShed,
            "publishes_duplicate_total": \.counters.duplicates, "lifecycle_dropped_total": \.counters.visitsDropped,
            "publishes_best_effort_total": \.counters.bestEffortPublishes, "gaps_announced_total": \.gapsAnnounced,
            "publishes_scheduled_total": \.counters.scheduledPublishes, "gaps_repaired_total": \.counters.gapsRepaired,
            "ownerships_won_total": \.counters.ownershipsWon,
            "snapshots_installed_total": \.counters.snapshotsInstalled,
            "keys_unconfirmed_entries_total": \.counters.keyEntriesUnconfirmed,
            "keys_slow_commands_total": \.counters.slowCommands,
        ]
        let gauges: [String: WritableKeyPath<BrokerStatus, Int>] = [
            "rooms": \.partitions[0].rooms, "rooms_bytes": \.partitions[0].roomBytes,
            "presence_members": \.presenceMembers, "scheduled_messages": \.scheduledMessages,
            "scheduled_messages_blocked": \.blockedMessages, "keys": \.keys.count, "keys_memory_bytes": \.keys.memory,
            "key_invalidations_pending": \.keys.pendingInvalidations, "key_messages_pending": \.keys.pendingMessages,
        ]
        let metrics: [Metric<[BrokerStatus]>] = NodeMetrics.partitions + NodeMetrics.keys
        NodeScene.expectSums(metrics, of: shard(0), counters)
        NodeScene.expectSums(metrics, of: shard(0), gauges)

        var busy = shard(0)
        let events: [KeyUseCounts.Event] = [.hit, .miss, .expiry, .eviction, .invalidation]
        for (index, event) in events.enumerated() { for _ in 0...index { busy.keys.uses.add(event) } }
        busy.keys.categories = ["a": busy.keys.uses]
        busy.keys.maxMemory = 6
        busy.inFlight.bytes = 7
        busy.logTimeLead = .seconds(8)
        busy.hot = [PartitionID(0)]
        busy.partitions[0].owner = NodeID(1)
        busy.partitions[0].load?.bytes = 9
        busy.counters.scheduledLateness.add(Interval.seconds(10))
        var idle = shard(1)
        idle.partitions[0].owner = NodeID(2)
        idle.partitions[0].isDegraded = true
        // The shards share one in-flight budget, which therefore counts once.
        let expected: [String: Double] = [
            "keys_hits_total": 2, "keys_misses_total": 4, "keys_expired_total": 6, "keys_evicted_total": 8,
            "key_category_hits_total a": 2, "key_category_misses_total a": 4, "key_category_expired_total a": 6,
            "key_category_evicted_total a": 8, "key_category_invalidated_total a": 10, "keys_memory_limit_bytes": 12,
            "pending_bytes": 7, "log_time_lead_seconds": 8, "partitions_hot": 2, "partitions_owned": 2,
            "partitions_degraded": 1, "load_bytes": 18, "scheduled_late_seconds_total": 20,
        ]
        let figures = NodeScene.figures(metrics, of: [busy, busy, idle])
        for (name, value) in expected { #expect(figures[name] == value, "\(name)") }
    }

    @Test func `only the highest 256 partitions get a series, but all failovers count`() async throws {
        var shards: [BrokerStatus] = []
        for number in 0...256 {
            shards.append(shard(UInt32(number)))
            shards[number].partitions[0].roomBytes = number
            shards[number].counters.failovers.add(Interval.seconds(1), count: 2)
        }
        try await NodeScene().run { node in
            let cluster = ClusterMetrics(shards: shards, members: node.members)
            let figures = NodeScene.figures(ClusterMetrics.replication, of: cluster)
            #expect(figures["partition_rooms_bytes p0"] == nil)
            #expect(figures["partition_rooms_bytes p1"] == 1)
            #expect(figures["failovers_total"] == 514)
        }
    }
}
