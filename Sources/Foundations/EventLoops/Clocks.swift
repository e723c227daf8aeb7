import Glibc
import Primitives
import Synchronization

/// The monotonic clock (CLOCK_MONOTONIC, as used for NIO's deadlines). It never goes back, and is unrelated to the
/// date.
package enum MonotonicClock {
    package static func now() -> Instant {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return Instant(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
    }
}

/// The date in milliseconds since 1970. It may jump in either direction.
///
/// At first, it is the machine's clock (CLOCK_REALTIME). Once the node knows the cluster's time, it is that time, so
/// that clients of a node with a wrong clock see the same time as all others.
package enum WallClock {
    /// Milliseconds that the cluster's time is ahead of the monotonic clock, or `unknown`.
    private static let lead = Atomic<Int64>(unknown)
    private static let unknown = Int64.min

    package static func now() -> Timestamp { time(at: MonotonicClock.now()) }

    /// The same for a caller that has just read the monotonic clock.
    package static func time(at now: Instant) -> Timestamp {
        let lead = lead.load(ordering: .relaxed)
        guard lead != unknown else { return ofMachine() }
        return Timestamp(clamping: Int64(now.nanoseconds / 1_000_000) &+ lead)
    }

    /// The time of the machine's own clock.
    package static func ofMachine() -> Timestamp {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return UInt64(max(0, time.tv_sec)) * 1000 + UInt64(time.tv_nsec) / 1_000_000
    }

    /// Sets how many milliseconds the cluster's time is ahead of the monotonic clock.
    package static func follow(lead milliseconds: Int64) { lead.store(milliseconds, ordering: .relaxed) }
}
