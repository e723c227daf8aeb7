import ClusterConfiguration
import Hubs
import Primitives

/// Keeps the first Redis clients of a two-core node on the shard of the keys. With only one other shard, passing
/// commands back and forth costs it about as much as it saves, unless there is TLS to offload.
package struct RESPAffinity {
    /// Enough for a few connection pools. Larger crowds tend to be subscribers, which gain from using all shards.
    package static let connections = 128

    package let shard: Int

    /// Returns nil if clients are spread evenly.
    package init?(_ configuration: ClusterConfiguration, shards: Int) {
        guard shards == 2, configuration.cluster.threads == .automatic, configuration.keys.partitions == 1,
            configuration.tls.certificates.isEmpty
        else { return nil }
        let map = PartitionMap(configuration, shards: shards)
        shard = map.shard(of: PartitionID(UInt32(map.partitions)))
    }
}
