import EventLoops
import Primitives

/// Measures how long a loop's own work has delayed each tick. A loop that still finds time to sleep is not saturated,
/// however late a busy machine wakes it.
struct LoopLateness {
    private var last = (tick: Instant.zero, busy: Interval.zero, late: Interval.zero)

    mutating func measure(_ pulse: LoopPulse, at now: Instant) -> Interval {
        let (busy, late) = (pulse.busyTime, pulse.lateness.total)
        defer { last = (now, busy, late) }
        guard busy.seconds - last.busy.seconds > 0.9 * (now - last.tick).seconds else { return .zero }
        return Interval(nanoseconds: late.nanoseconds &- last.late.nanoseconds)
    }
}
