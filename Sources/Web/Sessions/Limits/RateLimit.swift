import Access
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

    /// Takes tokens from the bucket that is full at `fullAt`. Returns false, and takes none, if it has too few.
    package func take(_ fullAt: inout UInt64, count: Int = 1, now: Instant) -> Bool {
        let next = max(fullAt, now.nanoseconds) + interval * UInt64(count)
        guard next - now.nanoseconds <= tolerance + interval else { return false }
        fullAt = next
        return true
    }
}

/// A token bucket that all shards of a node share.
package protocol NodeBucket: Sendable {
    func take(_ rate: RateLimit, at now: Instant) -> Bool
}

/// The buckets of one connection: one for each rate-limited namespace to which it has published. A proxy sends the
/// requests of many clients over one HTTP connection, so there each client has its own.
///
/// Copies share the buckets that a session has so far, so a session's allowance can be used without writing it back.
struct PublishAllowance {
    private final class Bucket {
        let namespace: Int32
        var fullAt: UInt64 = 0
        let next: Bucket?

        init(namespace: Int32, before next: Bucket?) { (self.namespace, self.next) = (namespace, next) }
    }

    /// A user, or a guest or backend at one address.
    private struct Owner: Hashable {
        let namespace: Int32
        let user: [UInt8]
        let address: String
        let key: String?

        func _rawHashValue(seed: Int) -> Int {
            // Backends' keys are few, so they need not tell hashes apart.
            var address = address
            let hash = user.withUnsafeBytes { QuickHash.key($0, seed: seed &+ Int(namespace)) }
            return address.isEmpty ? hash : address.withUTF8 { QuickHash.key(UnsafeRawBufferPointer($0), seed: hash) }
        }
    }

    private var buckets: Bucket?
    private var bucketsByOwner: [Owner: UInt64]?
    /// With this many owners, the full buckets are removed.
    private var sweepAt: Int32 = 64
    /// The load shedder's decision on the last publish, until the session has acted on it.
    var admission: LoadShedder.Admission?
    /// False for HTTP requests, which the load shedder can reject but not slow down.
    var isOfSession = false
    /// A session's bucket was added, which other copies do not have.
    var hasGrown = false

    var isUnused: Bool { buckets == nil && bucketsByOwner == nil }

    mutating func take(_ count: Int, _ rate: RateLimit, namespace: Int32, by identity: Identity, now: Instant) -> Bool {
        func take(from fullAt: inout UInt64) -> Bool {
            // A reload may have changed the rate. A bucket from before that is at worst empty.
            fullAt = min(fullAt, now.nanoseconds + rate.tolerance + rate.interval)
            return rate.take(&fullAt, count: count, now: now)
        }
        if isOfSession {
            var known = buckets
            while let other = known, other.namespace != namespace { known = other.next }
            let bucket = known ?? Bucket(namespace: namespace, before: buckets)
            if known == nil { (buckets, hasGrown) = (bucket, true) }
            return take(from: &bucket.fullAt)
        }
        var owners = bucketsByOwner.take() ?? [:]
        defer { bucketsByOwner = owners }
        if owners.count >= sweepAt {
            owners = owners.filter { $0.value > now.nanoseconds }
            sweepAt = Int32(clamping: max(64, 2 * owners.count))
        }
        let address = identity.user.isEmpty ? identity.address : ""
        let owner = Owner(namespace: namespace, user: identity.user, address: address, key: identity.key?.name)
        return take(from: &owners[owner, default: 0])
    }
}
