import Locks
import Primitives
import Sessions

/// How much of the node's limits its shards use together.
package struct NodeUsage: Sendable {
    package let connections = AtomicCount()
    package let refusedConnections = AtomicCount()
    package let subscriptions = AtomicCount()
    package let syncs = AtomicCount()
    package let comparers = AtomicCount()
    package let upgrades: any NodeBucket = LockedBucket()

    package init() {}
}

private final class LockedBucket: NodeBucket {
    private let fullAt = RankedLock(.registry, UInt64(0))

    func take(_ rate: RateLimit, at now: Instant) -> Bool { fullAt.withLock { rate.take(&$0, now: now) } }
}
