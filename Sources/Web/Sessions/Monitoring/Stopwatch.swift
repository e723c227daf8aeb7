import Primitives

/// Measures up to 71 minutes, to the microsecond, in half the space of an `Instant`.
struct Stopwatch {
    private let start: UInt32

    init(startedAt time: Instant) { start = UInt32(truncatingIfNeeded: time.nanoseconds / 1000) }

    func elapsed(at now: Instant) -> Interval {
        Interval(nanoseconds: UInt64(Stopwatch(startedAt: now).start &- start) * 1000)
    }
}
