import Broker
import ClusterConfiguration
import LogStorage
import NodeData
import PeerProtocol
import Primitives

/// Makes the data directory of the first node of a cluster whose rooms are in Redis. The node founds the cluster alone,
/// because the others still serve clients in Redis mode.
package enum TakeoverFounding {
    /// The directory must exist and be empty. Returns the identity of the new cluster.
    package static func found(
        _ configuration: ClusterConfiguration,
        by own: ClusterConfiguration.Node,
        at time: Timestamp
    ) throws -> String {
        _ = try configuration.overRedis()
        let directory = try FounderDirectory(configuration, node: own)
        do {
            let store = try directory.openLog()
            let cluster = RestoredCluster(
                takingOverBy: try directory.member(in: store),
                partitions: configuration.cluster.partitions,
                keyPartitions: configuration.keys.partitions,
                replicationFactor: configuration.replicationFactor,
                featureLevel: configuration.allowedLevel,
                time: time
            )
            let identity = try directory.found(cluster, in: store, after: 0)
            try store.close()
            try directory.finish()
            return identity
        } catch {
            directory.abandon()
            throw error
        }
    }
}
