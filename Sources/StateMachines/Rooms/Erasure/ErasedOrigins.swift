import Primitives

/// Decides whether past erasures also apply to a *copy*: a message that the cluster has made from another, such as a
/// dead letter. A copy's `MessageOrigin` names its source messages and their users.
package struct ErasedOrigins: Sendable {
    private struct Room {
        /// For each erased offset, the epochs under which a copy may name that message. There can be several, because a
        /// room can get a new epoch and keep its messages.
        ///
        /// A source with one of these offsets and epochs counts as erased, even if its copy was made after the erasure.
        var epochs: [UInt64: Set<UInt64>] = [:]
        /// The time of the last erasure by offset. To be safe, a source whose offset is unknown counts as erased if it
        /// was published before this time.
        var lastOffsetErasure: Timestamp = 0
        /// The time of the last erasure of the whole room.
        var lastRoomErasure: Timestamp = 0
    }

    private var rooms: [RoomName: Room] = [:]
    /// The time of each user's last erasure.
    private var users: [UserKey: Timestamp] = [:]

    package init(_ records: [ErasureRecord]) {
        // `record.before` is the time of the erasure: everything that it has erased has an earlier timestamp.
        for record in records {
            if case .user(let user) = record.scope {
                users[user] = max(users[user] ?? 0, record.before)
                continue
            }
            // A copy can come from a source whose room is unknown (`anyRoom`), such as an outbox row with a syntax
            // error. That row may have been meant for the erased room, so erasing any whole room also erases the copy.
            if record.scope == .room {
                let latest = max(rooms[MessageOrigin.Source.anyRoom.room]?.lastRoomErasure ?? 0, record.before)
                rooms[MessageOrigin.Source.anyRoom.room] = Room(lastRoomErasure: latest)
            }
            var room = rooms.removeValue(forKey: record.room) ?? Room()
            if record.scope == .room { room.lastRoomErasure = max(room.lastRoomErasure, record.before) }
            for offset in record.offsets {
                room.epochs[offset, default: []].formUnion(record.epochs(at: offset))
                room.lastOffsetErasure = max(room.lastOffsetErasure, record.before)
            }
            rooms[record.room] = room
        }
    }

    /// Whether an erasure applies to the publication's origin. False if it has no origin.
    package func covers(_ publication: Publication) -> Bool {
        MessageBody.origin(of: publication.body).map { covers($0, copiedAt: publication.timestamp) } ?? false
    }

    /// Whether one of the origin's sources was erased, or one of its users was erased after the oldest source was
    /// published. False for an origin without sources.
    ///
    /// - Parameter copiedAt: when the copy was made. It stands in for the time of a source that has none.
    package func covers(_ origin: MessageOrigin, copiedAt: Timestamp) -> Bool {
        guard let published = origin.sources.map({ $0.time ?? copiedAt }).min() else { return false }
        if origin.users.contains(where: { published < users[$0] ?? 0 }) { return true }
        return origin.sources.contains { covers($0, publishedAt: $0.time ?? copiedAt) }
    }

    private func covers(_ source: MessageOrigin.Source, publishedAt time: Timestamp) -> Bool {
        guard let room = rooms[source.room] else { return false }
        if time < room.lastRoomErasure { return true }
        if source.position == MessageOrigin.Source.unknown { return time < room.lastOffsetErasure }
        guard let epochs = room.epochs[source.position.offset] else { return false }
        // Epoch 0 means that the source's epoch is unknown, so the offset alone decides.
        return source.position.epoch == 0 || epochs.contains(source.position.epoch)
    }
}
