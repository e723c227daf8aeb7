import Primitives

/// The messages that a room keeps for a consumer with a backlog limit.
package struct ConsumerBacklog: Equatable, Sendable {
    package var messages: UInt64
    /// Their approximate size in the log.
    package var bytes: UInt64
    /// Retention would have removed some of them.
    package var exceedsRetention: Bool

    package init(messages: UInt64 = 0, bytes: UInt64 = 0, exceedsRetention: Bool = false) {
        self.messages = messages
        self.bytes = bytes
        self.exceedsRetention = exceedsRetention
    }
}

/// How far a named consumer has got in a room.
package struct ConsumerProgress: Equatable, Sendable {
    /// See `ConsumerName`.
    package let name: [UInt8]
    /// The last message that it has acknowledged.
    package let offset: UInt64
    /// The number of messages after that one, including those that retention has removed.
    package let lag: UInt64
    /// The failed attempts at the next message.
    package let attempts: Int

    package init(name: [UInt8], offset: UInt64, lag: UInt64, attempts: Int) {
        self.name = name
        self.offset = offset
        self.lag = lag
        self.attempts = attempts
    }
}

/// A named consumer for which messages wait.
package struct LaggingConsumer: Sendable {
    package struct ID: Hashable, Sendable {
        package let room: RoomName
        /// See `ConsumerName`.
        package let name: [UInt8]
    }

    package let id: ID
    package let offset: UInt64
    package let lag: UInt64
    /// When it last used its cursor.
    package let lastUsed: Timestamp
}

/// Creates, moves and looks up the cursors of named consumers.
extension PartitionState {
    /// Returns whether the cursor has moved or is new.
    mutating func applyCursor(_ update: CursorUpdate) -> Bool {
        var update = update
        update.consumer = knownName(of: update.consumer)
        let position = update.position
        // An acknowledgement that arrives after its room was deleted must not create the room again.
        if format > PartitionFormat.first, head(of: update.room).epoch != position.epoch { return false }
        // A consumer may have a cursor in a room that never had a message.
        guard let slot = room(update.room, by: update.details.author), rooms[slot].epoch == position.epoch,
            position.offset < rooms[slot].next
        else { return false }
        let changesHolds = update.details.backlogLimit > 0 || rooms[slot].isHeld
        // A hold must not bring back expired messages, which a sweep may have skipped already.
        if changesHolds { expire(slot) }
        defer { if changesHolds { expire(slot) } }
        if let hasMoved = rooms[slot].cursors.use(update, at: now, restarts: format >= PartitionFormat.user) {
            return hasMoved
        }
        switch space(forCursorOf: update.details.author, in: slot) {
        case .full: return false
        case .replacing(let idle): rooms[slot].cursors.remove(idle)
        case .free: break
        }
        rooms[slot].cursors.append(
            RoomCursors.Cursor(
                consumer: update.consumer,
                offset: position.offset,
                lastTime: now,
                details: update.details
            )
        )
        assert(rooms[slot].cursors.count <= PartitionState.cursorsPerRoom, "a snapshot can hold the room's cursors")
        return true
    }

    private func space(forCursorOf author: Author, in slot: Int) -> RoomCursors.Space {
        let idleBefore = format > PartitionFormat.first ? now - min(now, PartitionState.cursorReplaceableAfter) : 0
        return rooms[slot].cursors.space(for: author, limit: PartitionState.cursorsPerRoom, idleBefore: idleBefore)
    }

    private func knownName(of consumer: [UInt8]) -> [UInt8] {
        format < PartitionFormat.user ? ConsumerName.withoutUser(consumer) : consumer
    }

    private func row(_ consumer: [UInt8], in room: RoomName) -> RoomCursors.Cursor? {
        guard let slot = roomIndex[room] else { return nil }
        return rooms[slot].cursors[knownName(of: consumer)]
    }

    /// The offset of a named consumer's durable cursor, or nil if there is none.
    package func cursor(_ consumer: [UInt8], in room: RoomName) -> UInt64? { row(consumer, in: room)?.offset }

    /// At most `cursorsPerRoom`, in order of first use.
    package func consumers(of room: RoomName) -> [ConsumerProgress] {
        guard let slot = roomIndex[room] else { return [] }
        let last: UInt64 = rooms[slot].next - 1
        return rooms[slot].cursors.rows.map { (row: RoomCursors.Cursor) -> ConsumerProgress in
            let lag: UInt64 = last - min(last, row.offset)
            let attempts: Int = row.details.failures.count(at: row.offset &+ 1)
            return ConsumerProgress(name: row.consumer, offset: row.offset, lag: lag, attempts: attempts)
        }
    }

    /// The `limit` consumers for which most messages wait. The nodes' own are left out.
    package func laggingConsumers(limit: Int) -> [LaggingConsumer] {
        var found: [LaggingConsumer] = []
        func keepWorst() { found = Array(found.sorted { $0.lag > $1.lag }.prefix(limit)) }
        for slot in rooms.indices where rooms[slot].cursors.count > 0 {
            let last: UInt64 = rooms[slot].next - 1
            for row in rooms[slot].cursors.rows where row.offset < last && !ConsumerName.isInternal(row.consumer) {
                let id = LaggingConsumer.ID(room: roomIndex.name(of: slot), name: row.consumer)
                found.append(
                    LaggingConsumer(id: id, offset: row.offset, lag: last - row.offset, lastUsed: row.lastTime)
                )
                if found.count >= 2 * limit { keepWorst() }
            }
        }
        keepWorst()
        return found
    }

    package func cursorDetails(_ consumer: [UInt8], in room: RoomName) -> CursorDetails {
        row(consumer, in: room)?.details ?? CursorDetails()
    }

    /// Whether the room has begun a new epoch since the consumer's cursor last moved. The consumer may then have missed
    /// messages.
    package func isCursorOfFormerEpoch(_ consumer: [UInt8], in room: RoomName) -> Bool {
        row(consumer, in: room)?.isOfFormerEpoch ?? false
    }

    /// Returns the update that assigns an unowned cursor to the first user who subscribes with it, or nil if none is
    /// needed. A cursor of a former epoch is claimed later, when the subscription that announces the new epoch stores
    /// it.
    package func claim(of consumer: [UInt8], in room: RoomName) -> CursorUpdate? {
        guard let cursor = row(consumer, in: room), cursor.isUnowned, !cursor.isOfFormerEpoch else { return nil }
        let position = Position(epoch: head(of: room).epoch, offset: cursor.offset)
        return CursorUpdate(room: room, consumer: consumer, position: position)
    }

    /// Whether the room has no space for a new cursor of this user.
    package func refusesCursor(in room: RoomName, of author: Author = .unknown) -> Bool {
        guard let slot = roomIndex[room] else { return refusalOfRoom(by: author) != nil }
        return space(forCursorOf: author, in: slot) == .full
    }

    package func backlog(of consumer: [UInt8], in name: RoomName) -> ConsumerBacklog {
        guard let slot = roomIndex[name], let cursor = cursor(consumer, in: name) else { return ConsumerBacklog() }
        return rooms[slot].backlog(after: cursor, at: now)
    }
}
