import Broker
import ClusterConfiguration
import LogStorage
import PeerProtocol
import Primitives
import SystemOpenSSL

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
        let directory = try NewDirectory(own.dataDirectory)
        do {
            let (store, _) = try LogStore<PosixDisk>.open(
                disk: PosixDisk(),
                directory: directory.path,
                settings: LogSettings(configuration),
                seed: SecureRandom.number()
            )
            let cluster = RestoredCluster(
                takingOverBy: ClusterNode(own, try NodeIdentity.load(from: store).node),
                partitions: configuration.cluster.partitions,
                keyPartitions: configuration.keys.partitions,
                replicationFactor: configuration.replicationFactor,
                time: time
            )
            let identity = try cluster.begin(in: store, after: 0)
            try store.close()
            try directory.finish()
            return identity
        } catch {
            directory.abandon()
            throw error
        }
    }
}
