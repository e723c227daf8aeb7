import Primitives

/// Decides whether an idle loop briefly polls for input before it sleeps.
///
/// Sleeping and waking up takes 10 µs or more, especially on virtual machines. A client that sends one command after
/// another would wait that long for each, which is a third of the time of an `INCR`.
///
/// A loop only polls after several short waits in a row, so little CPU time is wasted when some waits are long.
///
/// It yields before each poll, because the thread that it is waiting for may need the same processor. However, a
/// CPU-bound thread such as a compiler then keeps the processor for milliseconds, and new input does not preempt it as
/// it would for a sleeping loop. When that happens, the loop stops polling for a while, backing off further each time.
struct BusyPolling {
    /// How long to poll for input, and the longest wait that counts as short. It covers a write's round trip through
    /// three nodes on one machine.
    static let limit = Interval.microseconds(120)
    static let row = 8
    /// A thread that keeps the processor this long is CPU-bound, not just replying to us.
    static let displacement = Interval.microseconds(700)
    static let shortestPause = Interval.milliseconds(2)
    static let longestPause = Interval.seconds(4)

    private var shortWaits = 0
    private var pause = Interval.zero
    private var pausedUntil = Instant.zero

    func isWorthwhile(at now: Instant) -> Bool { shortWaits == BusyPolling.row && now >= pausedUntil }

    /// Records how long the loop waited for input, whether polling or asleep.
    mutating func waited(_ time: Interval) {
        shortWaits = time <= BusyPolling.limit ? min(shortWaits + 1, BusyPolling.row) : 0
    }

    /// Records that the loop polled for input from `start` to `end`.
    mutating func polled(from start: Instant, to end: Instant) {
        guard end - start >= BusyPolling.displacement else {
            // About 200 undisturbed polls halve the next pause.
            return pause.nanoseconds -= pause.nanoseconds / 256
        }
        pause = min(max(pause * 2, BusyPolling.shortestPause), BusyPolling.longestPause)
        pausedUntil = end + pause
    }
}
