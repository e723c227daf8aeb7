import Primitives
import Rooms

/// How far an `OutboxReader` has got with the rows that may still be in its table. Each row is an API call of one or
/// more *steps*, such as the publish to one room of a broadcast.
///
/// A schema migration or an `UPDATE` can rewrite a row that is already published, so that its deletion misses it. Each
/// row therefore comes with its *creation* (`OutboxCreation`): its `created_at`, a hash of its JSON value, and the
/// versions of the row and of the table's schema. When the row is read again, the creation shows that it is a known
/// row, and its finished steps are not repeated. The partitions make the same comparison, but only for stored rooms.
struct RowsInProgress {
    private struct Entry {
        let key: OutboxRowKey
        let creation: OutboxCreation?
        let progress: OutboxBatch.Progress
    }

    /// By the row's ID.
    private var entries: [Int64: Entry] = [:]

    /// Returns what has been done for the row so far, and remembers the row's current key and creation. An unknown row
    /// starts from the beginning, and gets a *ticket*: a random number by which the partitions tell it from an earlier
    /// row with the same bytes.
    mutating func progress(of row: OutboxRow, random: inout Xoshiro256) -> OutboxBatch.Progress {
        var progress = OutboxBatch.Progress(ticket: random.next())
        let match = match(row)
        if let known = entries[row.key.id], match == .same || match == .probable {
            progress = known.progress
            if progress.isDone { progress.isRepeat = true }
            if match == .probable { progress.noteRewrite() }
        }
        entries[row.key.id] = Entry(key: row.key, creation: row.creation, progress: progress)
        return progress
    }

    /// Whether the row may be a known one whose time a migration has moved, but may as well be new. The reader then
    /// sends all the row's steps. The partitions decide, because they know whether the known row was published.
    func isAmbiguous(_ row: OutboxRow) -> Bool { match(row) == .ambiguous }

    private func match(_ row: OutboxRow) -> OutboxCreation.Match {
        guard let known = entries[row.key.id] else { return .different }
        guard var creation = row.creation, let earlier = known.creation else {
            return known.key == row.key ? .same : .different
        }
        // The row has no ticket yet. It gets the known row's if they match, so compare them as if it had that one.
        creation.ticket = earlier.ticket
        return creation.match(earlier, hasSameBytes: known.key.digest == row.key.digest)
    }

    mutating func forget(_ key: OutboxRowKey) { entries[key.id] = nil }

    /// Forgets the rows that are gone from the table, given the `page` that was read after deleting `keys`.
    mutating func note(_ page: OutboxPage, afterDeleting keys: [OutboxRowKey]) {
        for key in keys where !page.remainingIDs.contains(key.id) { entries[key.id] = nil }
        entries = entries.filter { $0.key >= page.lowestID ?? .max }
    }
}
