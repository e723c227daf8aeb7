import ClusterConfiguration
import EventLoops

/// Divides a node's memory among its queues and caches. What is left is for keys, rooms and connections.
package struct MemoryBudget {
    /// Publishes and commands that wait for their owners' answers.
    package let pendingBytes: Int
    /// The newest messages of one partition.
    package let tailBytes: Int
    /// The entries of one write-ahead file, which stay in memory until they are in segments.
    package let walFileBytes: Int
    /// The same while the disk keeps up easily. It grows with the partitions, so that segments do not get tiny.
    package let walTargetBytes: Int
    /// How many full write-ahead files may wait to be moved to segments.
    package let sealedFiles: Int
    /// One group's entries on their way to a follower, which keeps them until its disk has them.
    package let inflightBytes: Int
    /// The longest reply to a Redis command. Those that wait in the node may take three times as much.
    package let replyBytes: Int

    private static let ownLimit = Int(clamping: MemoryHeadroom.total())

    package init(_ configuration: ClusterConfiguration, memory: Int = MemoryBudget.ownLimit) {
        let log = configuration.log
        let partitions = configuration.cluster.partitions
        let pending = configuration.limits.pendingBytes
        pendingBytes = pending > 0 ? pending : min(max(memory / 16, 4 << 20), 1 << 30)
        // Whatever one command can store, it can return.
        replyBytes = min(max(memory / 16, configuration.resp.maxBulk + (1 << 20)), 1 << 30)
        let cache = log.cacheSize > 0 ? log.cacheSize : memory / 4
        tailBytes = min(log.tailRingBytes, cache / 2 / partitions)
        sealedFiles = cache < 1 << 30 ? 2 : 4
        walFileBytes = max(1 << 20, cache / 2 / (sealedFiles + 1))
        walTargetBytes = max(64, partitions) * (96 << 10)
        inflightBytes = min(configuration.raft.maxInflightBytes, max(256 << 10, memory / 8 / partitions))
    }
}
