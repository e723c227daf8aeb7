import Admin
import Gateway
import NodeMonitoring

/// All metrics of a node, as the tables of docs/reference/metrics.md. `MetricsPageTests` compares the two.
package enum MetricsCatalogue {
    package static var sections: [(title: String, metrics: [MetricDescription])] {
        [
            (
                "The node",
                [
                    NodeMetrics.node.map(\.description), NodeMetrics.drain.map(\.description),
                    NodeMetrics.certificates.map(\.description),
                    NodeMetrics.meshCertificates.map(\.description),
                    NodeMetrics.audit.map(\.description), NodeMetrics.loops.map(\.description),
                ]
                .flatMap { $0 }
            ),
            (
                "Health",
                [
                    HealthMetrics.all.map(\.description), HealthMetrics.settings.map(\.description),
                    Outcomes.metrics.map(\.description),
                    TrafficJudge.metrics.map(\.description),
                ]
                .flatMap { $0 }
            ),
            (
                "The process",
                ProcessMetrics.all.map(\.description) + ProcessMetrics.memory.map(\.description)
                    + ProcessMetrics.pressure.map(\.description)
            ),
            (
                "Clients",
                NodeMetrics.gateway.map(\.description) + NodeMetrics.roles.map(\.description)
                    + NodeMetrics.rooms.map(\.description)
            ),
            ("Sessions", SessionMetrics.all.map(\.description) + SocketHealth.metrics.map(\.description)),
            ("Quotas", QuotaReport.metrics.map(\.description)),
            (
                "Rooms and partitions",
                NodeMetrics.fanOut.map(\.description) + NodeMetrics.partitions.map(\.description)
                    + NodeMetrics.differences.map(\.description)
            ),
            ("Replication", ClusterMetrics.replication.map(\.description) + ClusterMetrics.forks.map(\.description)),
            ("Regions", RegionMetrics.all.map(\.description)),
            ("PostgreSQL outboxes", OutboxSample.metrics.map(\.description)),
            ("Backups", ClusterMetrics.backups.map(\.description)),
            ("The log", NodeMetrics.log.map(\.description)),
            ("Keys", NodeMetrics.keys.map(\.description) + HealthMetrics.keys.map(\.description)),
            ("Redis clients", NodeMetrics.redisClients.map(\.description) + RedisInfoMetrics.all.map(\.description)),
            ("Links between nodes", NodeMetrics.links.map(\.description)),
            ("Gossip", NodeMetrics.gossip.map(\.description) + GossipFaults.metrics.map(\.description)),
            ("OpenTelemetry", SpanExporter.metrics.map(\.description)),
            ("An external Redis", RedisBridge.metrics.map(\.description)),
        ]
    }
}
