import Primitives
import Rooms

/// Decides when the owner of a partition sweeps its whole log, so that erased messages leave it.
///
/// One such *rewrite* serves all erasures that were applied before it began. It moves everything that the partition
/// retains, so the more that is, the longer the owner rests afterwards.
struct RewriteSchedule {
    enum Step {
        /// Other sweeps may begin.
        case idle
        case wait
        case sweep
        /// The rewrite for the erasures up to this one is complete.
        case report(UInt64)
    }

    /// The rewrite in progress.
    private var round: (erasure: UInt64, end: LogIndex)?
    private var reported: UInt64 = 0
    private var dueAt: Instant?
    private var restsUntil = Instant.zero

    /// Call it only between sweeps: one that began before an erasure may move its messages to the end of the log.
    /// The state is only read. It is `inout` because that saves a copy of its fields.
    ///
    /// - Parameter settled: how many erasures precede all writes of folded messages that are in flight. The rewrite
    ///   serves only those, because such a write may contain a message that a later erasure has removed.
    mutating func next(
        _ state: inout PartitionState,
        at now: Instant,
        delay: Interval,
        cleanup: Interval,
        isDiskFull: Bool,
        settled: UInt64? = nil
    ) -> Step {
        let (count, rewritten) = (settled ?? state.erasures.count, state.erasures.rewritten)
        guard count > rewritten else { return .idle }
        guard reported <= rewritten else { return .wait }
        // A sweep that has stopped short is repeated.
        if let swept = round.take(), state.logFloor > swept.end {
            let mebibytes = UInt64(clamping: state.sweepBytes >> 20)
            restsUntil = now + min(delay * (1 + mebibytes), cleanup * 5)
            reported = swept.erasure
            return .report(swept.erasure)
        }
        let due = dueAt ?? max(now + delay, restsUntil)
        dueAt = due
        guard now >= due, !isDiskFull else { return .idle }
        dueAt = nil
        round = (count, state.applied)
        return .sweep
    }
}
