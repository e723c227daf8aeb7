import Hubs
import Primitives

/// A token bucket, implemented as the generic cell rate algorithm (ITU-T I.371). The only state of a bucket is the time
/// at which it is full again.
package struct RateLimit: Equatable, Sendable {
    /// The nanoseconds until one token is refilled.
    package let interval: UInt64
    /// The nanoseconds until a bucket with one token is full.
    let tolerance: UInt64

    package init(perSecond: Int, burst: Int) {
        interval = max(1, 1_000_000_000 / UInt64(max(1, perSecond)))
        tolerance = interval * UInt64(max(1, burst) - 1)
    }

    var burst: Int { Int(tolerance / interval) + 1 }

    /// Takes a token from the bucket that is full at `fullAt`. Returns false if there is none.
    package func take(_ fullAt: inout UInt64, now: Instant) -> Bool {
        let base = max(fullAt, now.nanoseconds)
        guard base - now.nanoseconds <= tolerance else { return false }
        fullAt = base + interval
        return true
    }
}

/// A token bucket that all shards of a node share.
package protocol NodeBucket: Sendable {
    func take(_ rate: RateLimit, at now: Instant) -> Bool
}

/// The buckets of one connection: one for each rate-limited namespace to which it has published.
struct PublishAllowance {
    private var buckets: [(namespace: Int32, fullAt: UInt64)] = []
    /// The load shedder's decision on the last publish, until the session has acted on it.
    var admission: LoadShedder.Admission?
    /// False for HTTP requests, which the load shedder can reject but not slow down.
    var canPause = false

    var isUnused: Bool { buckets.isEmpty }

    mutating func take(_ rate: RateLimit, namespace: Int32, now: Instant) -> Bool {
        var row = 0
        while row < buckets.count, buckets[row].namespace != namespace { row += 1 }
        if row == buckets.count { buckets.append((namespace, 0)) }
        // A reload may have changed the rate. A bucket from before that is at worst empty.
        buckets[row].fullAt = min(buckets[row].fullAt, now.nanoseconds + rate.tolerance + rate.interval)
        return rate.take(&buckets[row].fullAt, now: now)
    }
}
