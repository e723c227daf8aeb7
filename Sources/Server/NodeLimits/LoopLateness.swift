import Primitives

/// Measures how long a loop's own work has delayed each tick. A loop that still finds time to sleep is not saturated,
/// however late a busy machine wakes it.
package struct LoopLateness {
    private var last = (tick: Instant.zero, busy: Interval.zero, late: Interval.zero)
    /// As of the last measurement.
    package private(set) var isSaturated = false

    package init() {}

    /// `busy` and `late` are the loop's totals since its start.
    package mutating func measure(busy: Interval, late: Interval, at now: Instant) -> Interval {
        defer { last = (now, busy, late) }
        isSaturated = busy.seconds - last.busy.seconds > 0.9 * (now - last.tick).seconds
        guard isSaturated else { return .zero }
        return Interval(nanoseconds: late.nanoseconds &- last.late.nanoseconds)
    }
}
