import Primitives

/// Lets the reader of a PostgreSQL outbox get past rows that are *held back*: their room refuses them for now, so they
/// stay in the table (see `OutboxBatch`). Every read begins at the table's first rows, so held rows would otherwise
/// fill every page and stop all other rooms.
///
/// Once rows have been held back for a second, a *pass* begins: a series of reads, each of which skips the rows that
/// the earlier ones have held back. Until the pass ends, later rows for the same rooms are held back too, which keeps
/// each room's rows in order. After the pass, the reader returns to the first rows for another second.
struct LookAhead {
    private struct Pass {
        let due: Instant
        var lastBatch: OutboxBatch
        var skipped: [Int64] = []
        var rowsRead = 0
    }

    private enum State {
        /// No row is held back.
        case idle
        /// Rows are held back, and a pass may begin at `due`.
        case scheduled(due: Instant)
        case passing(Pass)
    }

    private static let pause = Interval.seconds(1)
    /// A pass ends once it has read this many rows, because each read has to list the IDs of all rows that it skips.
    private static let rowLimit = 50_000

    private var state = State.idle

    var isSkippingHeldRows: Bool { pass != nil }
    /// The IDs of the rows that the next read skips.
    var skipped: [Int64] { pass?.skipped ?? [] }
    /// The latest batch of the pass. The next batch holds back the same rooms. Nil outside a pass.
    var lastBatch: OutboxBatch? { pass?.lastBatch }

    /// Schedules, begins or continues a pass, after a batch in which rows were held back. Returns true if the next read
    /// should skip those rows. If it returns false, call `endPass`.
    ///
    /// - Parameter maySkip: true if the table may have more rows, and those may overtake the held rows. For example,
    ///   it is false while a `disconnect` is held back. That call names no room, so all later rows must wait for it.
    mutating func advance(past batch: OutboxBatch, maySkip: Bool, at now: Instant) -> Bool {
        assert(batch.delay != nil, "only rows that are held back are skipped")
        var pass: Pass
        switch state {
        case .idle:
            state = .scheduled(due: now + LookAhead.pause)
            return false
        case .scheduled(let due): pass = Pass(due: due, lastBatch: batch)
        case .passing(let current): pass = current
        }
        guard maySkip, now >= pass.due else { return false }
        pass.lastBatch = batch
        pass.skipped += batch.rows.filter { !$0.progress.isDone }.map { $0.row.key.id }
        pass.rowsRead += batch.rows.count
        state = .passing(pass)
        return pass.rowsRead < LookAhead.rowLimit
    }

    /// Cancels the scheduled pass. Call it when a batch has held nothing back. That cannot happen during a pass, in
    /// which each batch inherits the held rooms of the one before.
    mutating func reset() {
        assert(!isSkippingHeldRows, "each batch of a pass inherits the delay of the one before")
        state = .idle
    }

    /// Ends the pass, if there is one. The next may begin after `pause`.
    mutating func endPass(at now: Instant) {
        if isSkippingHeldRows { state = .scheduled(due: now + LookAhead.pause) }
    }

    private var pass: Pass? { if case .passing(let pass) = state { pass } else { nil } }
}
