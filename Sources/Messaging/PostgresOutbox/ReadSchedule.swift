import Primitives

/// Decides when an outbox's reader reads its table next. Only one read is under way at a time.
///
/// Each row of the table describes a call of the HTTP API, such as a publish. A row is *finished*, and may be deleted,
/// once its call has been carried out, or has failed for good and been reported.
///
/// A read follows the last one at once while there is work, and after `PollPace`'s pause otherwise. A notification from
/// PostgreSQL cuts that pause short. When the table cannot be read, or a row's API call must be repeated, the retries
/// back off exponentially.
struct ReadSchedule {
    private enum State: Equatable {
        /// The next read is due at `until`, or already at `ifWoken` if `isWoken` is set.
        case waiting(until: Instant, ifWoken: Instant)
        /// The table is being read, or the API calls in the fetched rows are running.
        case reading
    }

    private static let backoff = Backoff(first: .milliseconds(10), longest: .seconds(1))
    /// Bounds `retries`. The back-off reaches its longest pause well before this many.
    private static let maxRetries = 16
    /// The longest back-off once `wake` has been called. It is short, so that a row that has to be retried does not
    /// delay new rows for other rooms.
    private static let wokenBackoff = Interval.milliseconds(50)

    private var state = State.waiting(until: .zero, ifWoken: .zero)
    /// Something has happened since the last read began that may give the next one work.
    private var isWoken = false
    /// How many consecutive reads have ended in a back-off without finishing any row of the table.
    private var retries = 0
    private var pace: PollPace

    init(pollInterval: Interval) { pace = PollPace(pollInterval: pollInterval) }

    /// Brings the next read forward.
    mutating func wake() { isWoken = true }

    mutating func noteNotification(at now: Instant) {
        wake()
        pace.noteNotification(at: now)
    }

    /// A read has found rows.
    mutating func noteRows(at now: Instant) { pace.noteRows(at: now) }
    mutating func noteFinishedRow() { retries = 0 }

    /// Returns true if a read is due. The caller must end that read with `endRead` or `backOff`.
    mutating func beginRead(at now: Instant) -> Bool {
        guard case .waiting(let until, let ifWoken) = state, now >= (isWoken ? ifWoken : until) else { return false }
        state = .reading
        isWoken = false
        return true
    }

    /// Ends a read that need not be repeated. The next one is due at once, unless `isIdle`.
    ///
    /// - Parameter isIdle: the read has found no new rows, and no finished rows are ready for the next read to delete.
    mutating func endRead(isIdle: Bool, at now: Instant) {
        assert(state == .reading, "each read ends once")
        state = .waiting(until: isIdle ? now + pace.pause(at: now) : .zero, ifWoken: .zero)
        retries = 0
    }

    /// Ends a read that has to be repeated.
    mutating func backOff(at now: Instant) {
        assert(state == .reading, "each read ends once")
        let pause = ReadSchedule.backoff.pause(doubled: retries)
        state = .waiting(until: now + pause, ifWoken: now + min(pause, ReadSchedule.wokenBackoff))
        retries = min(retries + 1, ReadSchedule.maxRetries)
    }
}
