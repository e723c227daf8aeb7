import Admin
import BackupEngine
import Broker
import NodeData
import PeerProtocol
import Primitives

/// Replication, failovers and backups, as one node sees them.
package struct ClusterMetrics {
    /// A cluster can have thousands of partitions. Only this many series with the highest values are reported.
    private static let seriesLimit = 256

    let shards: [BrokerStatus]
    let members: any MemberView
    var id: String?

    package init(shards: [BrokerStatus], members: any MemberView, id: String? = nil) {
        self.shards = shards
        self.members = members
        self.id = id
    }

    private var owned: [BrokerStatus.Partition] { shards.flatMap(\.partitions).filter { $0.load != nil } }

    package static var forks: [Metric<Int>] {
        [
            Metric("replaced_write_files", .gauge, "Files in `diverged` with writes that a restored disk has undone.") {
                $0
            }
        ]
    }

    package static var replication: [Metric<ClusterMetrics>] {
        [
            Metric("cluster_info", .gauge, "Always 1. The label gives the cluster's id.", by: "id") {
                node -> [(String, Int)] in
                node.id.map { [($0, 1)] } ?? []
            },
            Metric("cluster_members", .gauge, "Members of the cluster, reachable or not.") {
                $0.members.list.nodes.count
            },
            Metric("cluster_members_reachable", .gauge, "Members that this node reaches, itself included.") {
                node -> Int? in
                let reached = node.shards.first?.peers.filter { $0.isUp && !$0.isSuspected }.map(\.id) ?? []
                return 1 + node.members.list.nodes.count { reached.contains($0.id) }
            },
            Metric("split_brain_nodes", .gauge, "Nodes that run as a separate cluster.") {
                $0.members.splitBrain.count
            },
            Metric("placement_version", .gauge, "Version of the placement table.") {
                $0.shards.map(\.placementVersion).max()
            },
            Metric("failovers_total", .counter, "Partitions taken over from an unreachable owner.") {
                $0.shards.sum(\.counters.failovers.count)
            },
            Metric(histogram: "failover_duration_seconds", "Time from losing an owner to serving its partition here.") {
                $0.shards.map(\.counters.failovers)
            },
            Metric(
                "replication_lag_entries",
                .gauge,
                "Committed entries that a replica has not confirmed. Reported by the owner.",
                by: ["peer", "partition"]
            ) { node -> [([String], UInt64)] in
                let lags: [([String], UInt64)] = node.owned.flatMap { partition in
                    partition.lags.map { ([node.members.name(of: $0.node), "\(partition.id)"], $0.entries) }
                }
                return highest(lags)
            },
            Metric(histogram: "commit_latency_seconds", "Time from proposing an entry to applying it, sampled.") {
                $0.shards.map(\.counters.commits)
            },
            byPartition("partition_commit_seconds", "Latest commit latency") { $0.commitLatency.seconds },
            byPartition("partition_term", "Raft term") { $0.term },
            byPartition("partition_pending_entries", "Entries waiting to be committed or applied") {
                $0.lastIndex - min($0.lastIndex, $0.applied)
            },
            byPartition("partition_rooms_bytes", "Size of the retained messages") { $0.roomBytes },
        ]
    }

    private static func byPartition<Number: MetricNumber & Comparable>(
        _ name: String,
        _ help: String,
        _ value: @escaping (BrokerStatus.Partition) -> Number
    ) -> Metric<ClusterMetrics> {
        Metric(name, .gauge, "\(help), by owned partition (the highest \(seriesLimit)).", by: "partition") {
            highest($0.owned.map { ("\($0.id)", value($0)) })
        }
    }

    private static func highest<Label, Number: Comparable>(_ series: [(Label, Number)]) -> [(Label, Number)] {
        Array(series.sorted { $0.1 > $1.1 }.prefix(seriesLimit))
    }

    package static var backups: [Metric<BackupHistory>] {
        [
            Metric("backup_last_success_timestamp_seconds", .gauge, "When the last successful backup finished, or 0.") {
                ($0.success?.finished ?? 0) / 1000
            },
            Metric("backup_duration_seconds", .gauge, "Duration of the last successful backup.") {
                $0.success.map { Double($0.milliseconds) / 1000 }
            },
            Metric("backup_size_bytes", .gauge, "Size of the last successful backup.") { $0.success?.bytes },
            Metric("backup_last_run_failed", .gauge, "1 if the last backup that reached the cluster failed.") {
                $0.failure == nil ? 0 : 1
            },
        ]
    }
}
