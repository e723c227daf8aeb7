import Primitives
import Synchronization

/// Statistics about late ticks of a loop. If a tick is late, something has blocked the loop, and all sockets of the
/// shard have waited as long.
package struct LoopLag: Equatable, Sendable {
    /// The upper bounds of the buckets. One more bucket counts ticks above the last bound.
    package static let bounds: [Interval] = [
        .milliseconds(1), .milliseconds(2), .milliseconds(5), .milliseconds(10), .milliseconds(20), .milliseconds(50),
        .milliseconds(100), .milliseconds(250), .milliseconds(1000),
    ]

    /// Less than the usual pause of a container that has used up its CPU quota.
    private static let shortestStall = Interval.milliseconds(40)

    /// The number of ticks per bucket.
    package private(set) var counts: [UInt64] = Array(repeating: 0, count: bounds.count + 1)
    /// The sum of all delays.
    package private(set) var total = Interval.zero
    /// The largest delay.
    package private(set) var max = Interval.zero
    /// The sum of the delays that no ordinary scheduling explains.
    package private(set) var stalled = Interval.zero

    package init() {}

    package var ticks: UInt64 { counts.reduce(0, +) }

    package mutating func record(_ lateness: Interval) {
        var bucket = 0
        while bucket < LoopLag.bounds.count && lateness > LoopLag.bounds[bucket] { bucket += 1 }
        counts[bucket] += 1
        total = Interval(nanoseconds: total.nanoseconds &+ lateness.nanoseconds)
        if lateness > max { max = lateness }
        if lateness > LoopLag.shortestStall {
            stalled = Interval(nanoseconds: stalled.nanoseconds &+ lateness.nanoseconds)
        }
    }

    /// Returns the upper bound of the bucket that contains the given percentile, or `max` for the last bucket.
    /// `percent` is 0...100.
    package func percentile(_ percent: UInt64) -> Interval {
        let all = ticks
        guard all > 0 else { return .zero }
        let wanted = Swift.max(1, (all * percent + 99) / 100)
        var seen: UInt64 = 0
        for (bucket, count) in counts.enumerated() {
            seen += count
            if seen >= wanted { return bucket < LoopLag.bounds.count ? LoopLag.bounds[bucket] : max }
        }
        return max
    }
}

/// A loop's heartbeat, which any thread can read. A health check that had to ask the loop itself would block together
/// with it.
package final class LoopPulse: Sendable {
    /// When the loop last ticked, or when it is due to tick again. Zero while it is not ticking.
    private let lastBeat = Atomic<UInt64>(0)
    private let busy = Atomic<UInt64>(0)
    /// Taken before the loop starts, so that its idle time never exceeds the time since.
    private let started = MonotonicClock.now()
    private let lag = Published(LoopLag())

    init() {}

    /// Called by the loop on each tick.
    func beat(at now: Instant, lateness: Interval, idleTime: Interval) {
        lastBeat.store(now.nanoseconds, ordering: .relaxed)
        busy.store((now - started).nanoseconds - idleTime.nanoseconds, ordering: .relaxed)
        lag.update { $0.record(lateness) }
    }

    /// An idle loop may sleep for longer than a health check waits, so its silence only counts from `due`.
    func expectBeat(at due: Instant) {
        if lastBeat.load(ordering: .relaxed) != 0 { lastBeat.store(due.nanoseconds, ordering: .relaxed) }
    }

    /// The loop stops ticking on purpose.
    func stop() { lastBeat.store(0, ordering: .relaxed) }

    /// How long a tick has been running or overdue. Zero before the first tick and after `stop`.
    package func silence(at now: Instant) -> Interval {
        let beat = lastBeat.load(ordering: .relaxed)
        return beat == 0 ? .zero : now - Instant(nanoseconds: beat)
    }

    /// The loop's total working time as of its last tick, excluding idle time.
    package var busyTime: Interval { Interval(nanoseconds: busy.load(ordering: .relaxed)) }

    /// A copy of the lateness statistics.
    package var lateness: LoopLag { lag.load() }
}
