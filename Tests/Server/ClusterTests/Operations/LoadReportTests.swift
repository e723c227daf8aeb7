import Admin
import ClusterConfiguration
import Hubs
import PeerProtocol
import Primitives
import Rooms
import Testing

@testable import Broker
@testable import Node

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
            backlog: Backlog.Amount(),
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
        let load = NodeReport.load(shards, configuration)
        let rows: [String] = load.partitions.map { row in
            let rooms: String = row.rooms.map(\.name).joined()
            let keys: String = (row.keys ?? []).map(\.name).joined()
            return "\(row.id) \(row.isKeys ? "keys" : "rooms") \(row.share) \(row.hot) [\(rooms)] [\(keys)]"
        }
        #expect(rows == ["8 keys 0.75 true [] [key]", "7 rooms 0.25 false [a\u{fffd}b] []"])
        #expect(load.imbalance == 0.5)
        let texts: [String] = [NodeReport.percent(0.256), NodeReport.skew(-1500), NodeReport.skew(2000)]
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
        (shards[0].overload.limited, shards[1].overload.bottlenecks, shards[1].overload.rejected) = ([.low], [.log], 3)
        (shards[0].largestTables, shards[1].largestTables, shards[0].clockSkews) = (4, 9, [(NodeID(1), -1500)])
        (shards[0].partitions[0].lastIndex, shards[0].partitions[0].applied, shards[1].partitions[0].load) = (9, 3, nil)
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
}
