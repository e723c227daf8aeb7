import Rooms

/// How far a reader has got with the rows that may still be in the table.
///
/// A migration of the table changes the digests of rows. The partitions recognize a migrated row only from feature
/// level 6, so the reader recognizes it too, by its `OutboxCreation`, and does not repeat its decided steps.
struct RowsInProgress {
    private struct Entry {
        let key: OutboxRowKey
        let creation: OutboxCreation?
        let progress: OutboxBatch.Progress
    }

    private var entries: [Int64: Entry] = [:]

    /// Returns what has been done for the row so far, and remembers it in its current form.
    mutating func progress(of row: OutboxRow) -> OutboxBatch.Progress {
        var progress = OutboxBatch.Progress()
        if let known = entries[row.key.id] {
            let isMigrated = known.creation.flatMap { row.creation?.isMigration(of: $0) } ?? false
            if isMigrated || known.key == row.key && !known.progress.isDone { progress = known.progress }
        }
        entries[row.key.id] = Entry(key: row.key, creation: row.creation, progress: progress)
        return progress
    }

    func repeatReceipts() { for entry in entries.values { entry.progress.repeatReceipts() } }

    /// Forgets the rows that are gone. A deletion names a row by its digest, so it misses one that has been migrated.
    mutating func note(_ page: OutboxPage, afterDeleting keys: [OutboxRowKey]) {
        for key in keys where !page.undeleted.contains(key.id) {
            guard let known = entries[key.id], known.key == key else { continue }
            let old = known.creation?.columns
            let new = page.columns
            // The columns are not compared as a whole, because their `ofTime` depends on the row.
            if old?.table == new?.table, old?.types == new?.types, old?.revision == new?.revision {
                entries[key.id] = nil
            }
        }
        entries = entries.filter { $0.key >= page.lowestID ?? .max }
    }
}
