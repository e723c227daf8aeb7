import Locks
import Primitives
import Sessions

/// The counters that all shards of a node share, so that a limit applies to the node as a whole.
package struct NodeUsage: Sendable {
    package let connections = AtomicCount()
    /// The number of open connections that were accepted only to tell their clients why they are refused.
    package let refusedConnections = AtomicCount()
    package let subscriptions = AtomicCount()
    /// The number of new replicas that the shards are filling with data (`BrokerSettings.parallelSyncsPerNode`).
    package let syncs = AtomicCount()
    /// The number of shards that are comparing replicas. They share one rate limit (`BrokerSettings.comparisonRate`).
    package let comparers = AtomicCount()
    /// See `BrokerSettings.nodeDeliveries`.
    package let deliveries = AtomicCount()
    /// See `ReplyMemory`.
    package let replies = (atOwners: AtomicCount(), forClients: AtomicCount())
    /// The token bucket for `limits.upgrades_per_second`. It counts WebSocket upgrades, and the requests that open a
    /// session on `/sse` or a fallback transport.
    package let upgrades: any NodeBucket = LockedBucket()

    package init() {}
}

private final class LockedBucket: NodeBucket {
    /// When the bucket will be full again, in nanoseconds of the monotonic clock.
    private let fullAt = RankedLock(.registry, UInt64(0))

    func take(_ rate: RateLimit, at now: Instant) -> Bool { fullAt.withLock { rate.take(&$0, now: now) } }
}
