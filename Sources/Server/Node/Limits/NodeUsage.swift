import Locks
import Primitives
import Sessions

/// How much of the node's limits its shards use together.
struct NodeUsage: Sendable {
    let connections = AtomicCount()
    let refusedConnections = AtomicCount()
    let subscriptions = AtomicCount()
    let syncs = AtomicCount()
    let comparers = AtomicCount()
    let upgrades: any NodeBucket = LockedBucket()
}

private final class LockedBucket: NodeBucket {
    private let fullAt = RankedLock(.registry, UInt64(0))

    func take(_ rate: RateLimit, at now: Instant) -> Bool { fullAt.withLock { rate.take(&$0, now: now) } }
}
