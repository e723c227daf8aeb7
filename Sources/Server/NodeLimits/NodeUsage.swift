import Locks
import Primitives
import Sessions

/// How much of the node's limits its shards use together.
package struct NodeUsage: Sendable {
    package let connections = AtomicCount()
    package let refusedConnections = AtomicCount()
    package let subscriptions = AtomicCount()
    /// The number of replicas that the shards are filling with data.
    package let syncs = AtomicCount()
    /// The number of shards that are comparing replicas, and therefore share `comparisonRate`.
    package let comparers = AtomicCount()
    package let upgrades: any NodeBucket = LockedBucket()

    package init() {}
}

private final class LockedBucket: NodeBucket {
    private let fullAt = RankedLock(.registry, UInt64(0))

    func take(_ rate: RateLimit, at now: Instant) -> Bool { fullAt.withLock { rate.take(&$0, now: now) } }
}
