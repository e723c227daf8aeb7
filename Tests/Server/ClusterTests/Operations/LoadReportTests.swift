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
}
