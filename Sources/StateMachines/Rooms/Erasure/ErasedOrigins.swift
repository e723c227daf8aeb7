import Primitives

/// Tells from the records of erasures which copies have to be erased too.
package struct ErasedOrigins: Sendable {
    private struct Room {
        /// By offset: the epochs in which that offset was erased. An epoch and an offset never name a second message,
        /// so no time is compared. Even a copy made after the erasure is erased, such as a dead letter from a delivery
        /// that was still under way.
        var epochs: [UInt64: Set<UInt64>] = [:]
        /// The time of the last erasure of some messages, and of the last erasure of all.
        var someBefore: Timestamp = 0
        var allBefore: Timestamp = 0
    }

    private var rooms: [RoomName: Room] = [:]
    /// The time of each user's last erasure.
    private var users: [UserKey: Timestamp] = [:]

    package init(_ records: [ErasureRecord]) {
        for record in records {
            if case .user(let user) = record.scope {
                users[user] = max(users[user] ?? 0, record.before)
                continue
            }
            var room = rooms.removeValue(forKey: record.room) ?? Room()
            if record.scope == .room { room.allBefore = max(room.allBefore, record.before) }
            for offset in record.offsets {
                room.epochs[offset, default: []].formUnion(record.epochs)
                room.someBefore = max(room.someBefore, record.before)
            }
            rooms[record.room] = room
        }
    }

    package func covers(_ publication: Publication) -> Bool {
        MessageBody.origin(of: publication.body).map { covers($0, copiedAt: publication.timestamp) } ?? false
    }

    package func covers(_ origin: MessageOrigin, copiedAt: Timestamp) -> Bool {
        guard let published = origin.sources.map({ $0.time ?? copiedAt }).min() else { return false }
        if origin.users.contains(where: { published < users[$0] ?? 0 }) { return true }
        return origin.sources.contains { covers($0, publishedAt: $0.time ?? copiedAt) }
    }

    private func covers(_ source: MessageOrigin.Source, publishedAt time: Timestamp) -> Bool {
        guard let room = rooms[source.room] else { return false }
        if time < room.allBefore { return true }
        if source.position == MessageOrigin.Source.unknown { return time < room.someBefore }
        guard let epochs = room.epochs[source.position.offset] else { return false }
        return source.position.epoch == 0 || epochs.contains(source.position.epoch)
    }
}
