import Primitives

/// The rows of a PostgreSQL outbox that have been published, but are still in the table. Each *read* of the table
/// by `OutboxReader` first deletes some of these rows, and then fetches new rows while it skips the remaining ones.
///
/// Complications:
/// - With `wait_for_standby`, a row is kept until the standby cluster has its messages. In one *round*, the standby is
///   asked about all kept rows at once. Rows that finish meanwhile wait for the next round.
/// - A round may release more rows than one SQL statement can delete in time, so a read deletes only some.
/// - A lock, a rule or a trigger can leave a row in the table. Its deletion is repeated after a pause.
struct PendingDeletions {
    private static let retryPause = Interval.seconds(1)

    /// Rows whose messages the standby may lack, oldest first.
    private var kept: [OutboxRowKey] = []
    /// How many of the first rows of `kept` the standby is being asked about.
    private var awaited = 0
    /// Rows that the next reads delete, in this order.
    private var ready: [OutboxRowKey] = []
    /// Rows that a deletion has left in the table. They are ready again at `nextRetry`.
    private var undeleted: [OutboxRowKey] = []
    private var nextRetry = Instant.zero

    var keptForStandby: Int { kept.count }
    var hasReadyRows: Bool { !ready.isEmpty }

    mutating func add(_ key: OutboxRowKey, waitsForStandby: Bool) {
        if waitsForStandby { kept.append(key) } else { ready.append(key) }
    }

    /// Ends the current round, if there is one, and begins a round for the remaining kept rows. Returns true if the
    /// round that ended has released any rows for deletion.
    ///
    /// Call it to begin the first round, and whenever the standby has the messages that it was asked about.
    mutating func releaseAwaited() -> Bool {
        assert(awaited <= kept.count, "a row stays kept while the standby is asked about it")
        let released = awaited
        ready += kept.prefix(released)
        kept.removeFirst(released)
        awaited = kept.count
        return released > 0
    }

    /// Returns at most `limit` rows for the next read to delete, and the IDs of all other rows, which the read skips.
    /// `overdue` counts the skipped rows that exceed `limit` or wait for a retry.
    mutating func plan(limit: Int, at now: Instant) -> (deleting: [OutboxRowKey], skipping: [Int64], overdue: Int) {
        if now >= nextRetry { ready += exchange(&undeleted, with: []) }
        let overdue: [OutboxRowKey] = undeleted + ready.dropFirst(limit)
        return (Array(ready.prefix(limit)), (kept + overdue).map(\.id), overdue.count)
    }

    /// Takes the result of deleting `keys`, which the last `plan` has returned.
    mutating func note(_ page: OutboxPage, afterDeleting keys: [OutboxRowKey], at now: Instant) {
        assert(ready.starts(with: keys), "during a read, rows only join the end of the queue")
        ready.removeFirst(keys.count)
        guard !page.undeleted.isEmpty else { return }
        // Later rows must not postpone the retry of earlier ones.
        if undeleted.isEmpty { nextRetry = now + PendingDeletions.retryPause }
        for var key in keys where page.undeleted.contains(key.id) {
            key.version = page.newVersions[key.id] ?? key.version
            undeleted.append(key)
        }
    }
}
