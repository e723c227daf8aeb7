import Rooms

/// How far an `OutboxReader` has got with the rows that may still be in its table. Each row is an API call of one or
/// more *steps*, such as the publish to one room of a broadcast.
///
/// Below feature level 6, partitions identify a row by a digest of its bytes, which a schema migration can change. They
/// would then publish the row again. To prevent that, the reader remembers each row's *creation*: its `created_at` and
/// the version of the table's columns. The creation shows whether a migration explains a changed digest. If so, the
/// reader does not repeat the steps whose outcome it already knows.
struct RowsInProgress {
    private struct Entry {
        let key: OutboxRowKey
        let creation: OutboxCreation?
        let progress: OutboxBatch.Progress
    }

    /// By the row's ID.
    private var entries: [Int64: Entry] = [:]

    /// Returns what has been done for the row so far, and remembers the row's current key and creation.
    ///
    /// If an earlier read found a row with the same ID, the *known* row, its progress carries over in two cases:
    /// - The row is unchanged and unfinished.
    /// - The row is the known row after a schema migration, and `isAmbiguous` is false.
    ///
    /// Any other row starts from the beginning.
    mutating func progress(of row: OutboxRow) -> OutboxBatch.Progress {
        var progress = OutboxBatch.Progress()
        if let known = entries[row.key.id] {
            let isMigrated = known.creation.flatMap { row.creation?.mayBeMigration(of: $0) } ?? false
            if isMigrated ? !isAmbiguous(row) : known.key == row.key && !known.progress.isDone {
                progress = known.progress
                // The row was finished before the migration. The reader skips it, and logs it as a repeat.
                if isMigrated, progress.isDone { progress.isRepeat = true }
                // There may still be a small chance that this is a new row that reuses the ID. The reader then
                // publishes a record of the row for the operator, so that skipping its steps does not lose its content.
                if let earlier = known.creation, row.creation?.mayBeNewRow(after: earlier) == true {
                    progress.noteUncertainMatch()
                }
            }
        }
        entries[row.key.id] = Entry(key: row.key, creation: row.creation, progress: progress)
        return progress
    }

    /// Whether the reader cannot tell if a migration has moved an earlier row's `created_at`, or a new row reuses the
    /// ID. The reader then sends all the row's steps. The partitions decide, because they know whether the earlier row
    /// was published.
    ///
    /// For example, a move from 10:00:00 to 12:00:00 is ambiguous. A move from 10:00:00.123456 to 12:00:00.123456
    /// normally is not, because two different rows would hardly have the same microseconds.
    func isAmbiguous(_ row: OutboxRow) -> Bool {
        entries[row.key.id]?.creation.flatMap { row.creation?.isAmbiguous(with: $0) } ?? false
    }

    /// Called when the cluster reaches feature level 6, at which partitions begin to store each row's creation. Reopens
    /// the finished steps, so that the reader sends them again with the creation.
    ///
    /// Only steps for stored rooms are reopened. Their partition keeps a *receipt* for each step that it has answered
    /// (`OutboxReceipt`), and so recognizes the repeat. A step without a receipt would take effect twice.
    func repeatReceipts() { for entry in entries.values { entry.progress.repeatReceipts() } }

    /// Forgets the rows that are gone from the table, given the `page` that was read after deleting `keys`. A deletion
    /// names a row by its digest, so a row that has been migrated stays in the table, and must be remembered.
    mutating func note(_ page: OutboxPage, afterDeleting keys: [OutboxRowKey]) {
        for key in keys where !page.undeleted.contains(key.id) {
            guard let known = entries[key.id], known.key == key else { continue }
            // Forget the row only if no migration has happened since it was read.
            if known.creation?.columns == page.columns { entries[key.id] = nil }
        }
        entries = entries.filter { $0.key >= page.lowestID ?? .max }
    }
}
