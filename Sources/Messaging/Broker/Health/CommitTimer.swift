import Primitives

/// Measures the time from proposing an entry to applying it. It follows one entry at a time.
struct CommitTimer {
    private(set) var latest = Interval.zero
    private var pending: (index: LogIndex, term: Term, since: Instant)?

    mutating func proposed(_ index: LogIndex, in term: Term, at now: Instant) {
        if pending?.term != term { pending = (index, term, now) }
    }

    /// Returns the measurement that this entry completes, if any.
    mutating func applied(upTo entry: Entry, at now: Instant) -> Interval? {
        guard let (index, term, since) = pending, entry.term == term, entry.index >= index else { return nil }
        latest = now - since
        pending = nil
        return latest
    }
}
