import Primitives

/// Token buckets by key. Full buckets are forgotten, so the memory depends only on the keys in recent use.
package struct RateBuckets<Key: Hashable & Sendable>: Sendable {
    private var fullAt: [Key: UInt64] = [:]
    /// With this many buckets, the full ones are removed.
    private var sweepAt = 4096

    package init() {}

    package func hasToken(_ rate: RateLimit, count: Int = 1, for key: Key, at now: Instant) -> Bool {
        var copy = fullAt[key] ?? 0
        return rate.take(&copy, count: count, now: now)
    }

    /// Returns false if there are too few tokens.
    package mutating func take(_ rate: RateLimit, count: Int = 1, for key: Key, at now: Instant) -> Bool {
        sweep(at: now)
        return rate.take(&fullAt[key, default: 0], count: count, now: now)
    }

    /// Removes tokens that take `nanoseconds` to refill, even if that leaves a debt. The bucket is full again within
    /// `longest`.
    package mutating func charge(_ nanoseconds: UInt64, to key: Key, longest: Interval, at now: Instant) {
        sweep(at: now)
        let base = max(fullAt[key] ?? 0, now.nanoseconds)
        fullAt[key] = min(base + min(nanoseconds, longest.nanoseconds), (now + longest).nanoseconds)
    }

    private mutating func sweep(at now: Instant) {
        guard fullAt.count >= sweepAt else { return }
        fullAt = fullAt.filter { $0.value > now.nanoseconds }
        sweepAt = max(4096, fullAt.count * 2)
    }
}
