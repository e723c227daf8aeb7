/// A time of the monotonic clock, in nanoseconds since an arbitrary start. Cores get it as an argument, and never read
/// a clock.
@usableFromInline package struct Instant: Hashable, Comparable, Sendable {
    @usableFromInline package var nanoseconds: UInt64

    @inlinable package init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }

    @inlinable package static var zero: Instant { Instant(nanoseconds: 0) }
    @inlinable package static var distantFuture: Instant { Instant(nanoseconds: .max) }

    // `Comparable` would derive three of these, by a call through its witness table.
    @inlinable package static func < (a: Instant, b: Instant) -> Bool { a.nanoseconds < b.nanoseconds }
    @inlinable package static func <= (a: Instant, b: Instant) -> Bool { a.nanoseconds <= b.nanoseconds }
    @inlinable package static func > (a: Instant, b: Instant) -> Bool { a.nanoseconds > b.nanoseconds }
    @inlinable package static func >= (a: Instant, b: Instant) -> Bool { a.nanoseconds >= b.nanoseconds }

    /// The instant `interval` later, at most `distantFuture`.
    @inlinable package static func + (instant: Instant, interval: Interval) -> Instant {
        let (sum, overflow) = instant.nanoseconds.addingReportingOverflow(interval.nanoseconds)
        return Instant(nanoseconds: overflow ? .max : sum)
    }

    /// The time since `earlier`, or zero if `earlier` is later.
    @inlinable package static func - (later: Instant, earlier: Instant) -> Interval {
        Interval(nanoseconds: later.nanoseconds > earlier.nanoseconds ? later.nanoseconds - earlier.nanoseconds : 0)
    }
}

/// A duration in nanoseconds, never negative. `Duration` is signed and has 128 bits, which the cores do not need.
@usableFromInline package struct Interval: Hashable, Comparable, Sendable {
    @usableFromInline package var nanoseconds: UInt64

    @inlinable package init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }

    @inlinable package static var zero: Interval { Interval(nanoseconds: 0) }
    @inlinable package static func seconds(_ n: UInt64) -> Interval { Interval(nanoseconds: n &* 1_000_000_000) }
    @inlinable package static func milliseconds(_ n: UInt64) -> Interval { Interval(nanoseconds: n &* 1_000_000) }
    @inlinable package static func microseconds(_ n: UInt64) -> Interval { Interval(nanoseconds: n &* 1000) }

    @inlinable package var milliseconds: UInt64 { nanoseconds / 1_000_000 }
    @inlinable package var seconds: Double { Double(nanoseconds) / 1e9 }

    @inlinable package static func < (a: Interval, b: Interval) -> Bool { a.nanoseconds < b.nanoseconds }
    @inlinable package static func <= (a: Interval, b: Interval) -> Bool { a.nanoseconds <= b.nanoseconds }
    @inlinable package static func > (a: Interval, b: Interval) -> Bool { a.nanoseconds > b.nanoseconds }
    @inlinable package static func >= (a: Interval, b: Interval) -> Bool { a.nanoseconds >= b.nanoseconds }
    @inlinable package static func + (a: Interval, b: Interval) -> Interval {
        Interval(nanoseconds: a.nanoseconds &+ b.nanoseconds)
    }
    @inlinable package static func * (a: Interval, factor: UInt64) -> Interval {
        Interval(nanoseconds: a.nanoseconds &* factor)
    }
}

/// Wall-clock time in milliseconds since 1970, as written into the log. Replicas use the time in the log, never their
/// own clock.
public typealias Timestamp = UInt64
