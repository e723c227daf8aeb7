import Primitives

/// The named cursors of one room, in order of first use.
struct RoomCursors: Sendable {
    struct Cursor: Sendable {
        var consumer: [UInt8]
        var offset: UInt64
        var lastTime: Timestamp
        /// The room has begun a new epoch since this cursor last moved.
        var isOfFormerEpoch = false
        /// Stored before cursors belonged to users. The first user to use it becomes its owner.
        var isUnowned = false
        var details = CursorDetails()
    }

    /// Where a new cursor goes.
    enum Space: Equatable {
        case free
        case replacing([UInt8])
        case full
    }

    /// Up to this many cursors are searched linearly, without an index.
    private static let searchMax = 16

    private(set) var rows: [Cursor] = []
    /// Row numbers by consumer. Empty while there are few cursors.
    private var indices: [[UInt8]: Int] = [:]
    /// The numbers of the rows with a backlog limit.
    private var holding: [Int] = []

    var count: Int { rows.count }
    var hasHolders: Bool { !holding.isEmpty }
    /// The cursors that keep messages beyond the room's retention.
    var holders: some Sequence<Cursor> { holding.lazy.map { [rows] in rows[$0] } }

    subscript(consumer: [UInt8]) -> Cursor? { (index(of: consumer) ?? unowned(consumer)).map { rows[$0] } }

    /// The cursor that has been unused for the longest time.
    var idlest: Cursor? { rows.min { $0.lastTime < $1.lastTime } }

    /// At the room's `limit`, a new cursor replaces the idlest one if that was last used before `idleBefore`. At the
    /// user's limit, the same goes for the user's own cursors.
    func space(for author: Author, limit: Int, idleBefore: Timestamp) -> Space {
        func replace(_ idlest: Cursor?) -> Space {
            if let idlest, idlest.lastTime < idleBefore { .replacing(idlest.consumer) } else { .full }
        }
        if author.limits.cursors > 0 {
            let own = rows.filter { $0.details.author.user == author.user }
            if own.count >= author.limits.cursors { return replace(own.min { $0.lastTime < $1.lastTime }) }
        }
        return rows.count < limit ? .free : replace(idlest)
    }

    private func index(of consumer: [UInt8]) -> Int? {
        indices.isEmpty ? rows.firstIndex { $0.consumer == consumer } : indices[consumer]
    }

    /// The index of a cursor with the consumer's name that was stored without a user.
    private func unowned(_ consumer: [UInt8]) -> Int? {
        let name = ConsumerName.withoutUser(consumer)
        guard name.count < consumer.count, let index = index(of: name), rows[index].isUnowned else { return nil }
        return index
    }

    /// Updates a cursor, which only moves forward within an epoch. Returns whether it has moved, or nil if it does not
    /// exist.
    ///
    /// - Parameter restarts: whether a cursor moves back when its room has begun a new epoch.
    mutating func use(_ update: CursorUpdate, at now: Timestamp, restarts: Bool) -> Bool? {
        let (consumer, offset) = (update.consumer, update.position.offset)
        guard let index = index(of: consumer) ?? unowned(consumer) else { return nil }
        rows[index].lastTime = now
        rows[index].details.failures = max(rows[index].details.failures, update.details.failures)
        setBacklogLimit(update.details.backlogLimit, at: index)
        if rows[index].isUnowned {
            if !indices.isEmpty {
                indices[rows[index].consumer] = nil
                indices[consumer] = index
            }
            rows[index].isUnowned = false
            rows[index].consumer = consumer
        }
        guard offset > rows[index].offset || (restarts && rows[index].isOfFormerEpoch) else { return false }
        rows[index].offset = offset
        rows[index].isOfFormerEpoch = false
        return true
    }

    private mutating func setBacklogLimit(_ limit: UInt64, at index: Int) {
        guard rows[index].details.backlogLimit != limit else { return }
        rows[index].details.backlogLimit = limit
        holding.removeAll { $0 == index }
        if limit > 0 { holding.append(index) }
    }

    /// Cursors that were not used since `time` no longer keep messages.
    mutating func releaseHolds(unusedSince time: Timestamp) {
        for index in holding where rows[index].lastTime < time { setBacklogLimit(0, at: index) }
    }

    mutating func append(_ cursor: Cursor) {
        if cursor.details.backlogLimit > 0 { holding.append(rows.count) }
        rows.append(cursor)
        if !indices.isEmpty {
            indices[cursor.consumer] = rows.count - 1
        } else if rows.count > RoomCursors.searchMax {
            rebuildIndex()
        }
    }

    /// Imports a cursor from another system, unless the one with the same name is further ahead, or the limit is
    /// reached.
    mutating func adopt(_ cursor: Cursor, limit: Int) {
        if let index = index(of: cursor.consumer) {
            guard cursor.offset >= rows[index].offset || rows[index].isOfFormerEpoch else { return }
            setBacklogLimit(cursor.details.backlogLimit, at: index)
            rows[index] = cursor
        } else if rows.count < limit {
            append(cursor)
        }
    }

    /// Removes cursors that were not used since `time`.
    mutating func removeUnused(since time: Timestamp) {
        guard rows.contains(where: { $0.lastTime < time }) else { return }
        rows.removeAll { $0.lastTime < time }
        rebuildIndex()
    }

    mutating func remove(_ consumer: [UInt8]) {
        rows.removeAll { $0.consumer == consumer }
        rebuildIndex()
    }

    mutating func beginEpoch() {
        for row in rows.indices { rows[row].isOfFormerEpoch = true }
    }

    /// Marks all existing cursors as unowned. Called when the partition adopts the format in which cursors belong to
    /// users.
    mutating func disown() {
        for row in rows.indices { rows[row].isUnowned = true }
    }

    private mutating func rebuildIndex() {
        holding = rows.indices.filter { rows[$0].details.backlogLimit > 0 }
        indices = [:]
        guard rows.count > RoomCursors.searchMax else { return }
        for (index, row) in rows.enumerated() { indices[row.consumer] = index }
    }
}
