import Primitives

/// Decides whether an idle loop first looks for input for a moment, or sleeps at once.
///
/// To fall asleep and be woken takes 10 µs or more, most of all on virtual machines. A client that sends one command
/// after another would wait that long for each, which is a third of the time of an `INCR`.
///
/// A loop only looks after several short waits in a row. If there are long waits as well, looking in vain takes little
/// processor time.
///
/// Before each look, it offers its processor to other threads: the one whose answer it waits for may need the very
/// same. A thread that computes, such as a compiler, keeps the processor for milliseconds, and input does not get it
/// back as it would for a loop that sleeps. The loop therefore stops looking for a while, and for longer each time.
struct BusyPolling {
    /// How long to look for input, and the longest wait that counts as short. It covers a write's way through three
    /// nodes of one machine.
    static let limit = Interval.microseconds(120)
    static let row = 8
    /// Whoever keeps the processor for so long was not just answering.
    static let displacement = Interval.microseconds(700)
    static let shortestPause = Interval.milliseconds(2)
    static let longestPause = Interval.seconds(4)

    private var shortWaits = 0
    private var pause = Interval.zero
    private var pausedUntil = Instant.zero

    func isWorthwhile(at now: Instant) -> Bool { shortWaits == BusyPolling.row && now >= pausedUntil }

    /// Records how long the loop has waited for input, whether it has looked or slept.
    mutating func waited(_ time: Interval) {
        shortWaits = time <= BusyPolling.limit ? min(shortWaits + 1, BusyPolling.row) : 0
    }

    /// Records that the loop has looked for input from `start` to `end`.
    mutating func looked(from start: Instant, to end: Instant) {
        guard end - start >= BusyPolling.displacement else {
            // About 200 looks without trouble halve the next pause.
            return pause.nanoseconds -= pause.nanoseconds / 256
        }
        pause = min(max(pause * 2, BusyPolling.shortestPause), BusyPolling.longestPause)
        pausedUntil = end + pause
    }
}
