import Primitives

/// Keeps the read markers of the rooms whose namespaces ask for them, and counts what a user has not read.
///
/// Each such room has a `ReadRoom`. Messages from before it got that count as read.
extension PartitionState {
    // MARK: Rooms

    /// Makes `readRooms` follow the rooms' policies, after those have changed.
    mutating func reviewReadRooms() {
        guard !readRoomsByName.isEmpty || namespaces?.hasReadMarkers == true else { return }
        var named: [(name: RoomName, slot: Int)] = []
        for slot in rooms.occupied {
            guard rooms[slot].policy.keepsReadMarkers else {
                readRooms.remove(slot)
                continue
            }
            if !readRooms.isOccupied(slot) { readRooms.insert(ReadRoom(), at: slot) }
            named.append((roomIndex.name(of: slot), slot))
        }
        readRoomsByName = named.sorted { RoomName.precedes($0.name, $1.name) }.map { Int32($0.slot) }
    }

    mutating func addReadRoom(_ name: RoomName, at slot: Int) {
        readRooms.insert(ReadRoom(), at: slot)
        readRoomsByName.insert(Int32(slot), at: rank(of: name))
    }

    mutating func removeReadRoom(at slot: Int) {
        guard readRooms.isOccupied(slot) else { return }
        let removed = readRoomsByName.remove(at: rank(of: roomIndex.name(of: slot)))
        assert(removed == slot, "the rooms are sorted by name")
        readRooms.remove(slot)
    }

    /// The number of rooms with markers whose names come before this one.
    private func rank(of name: RoomName) -> Int {
        readRoomsByName.firstSorted { !RoomName.precedes(roomIndex.name(of: Int($0)), name) }
    }

    // MARK: Messages

    /// Takes a publication that has just been appended, and folded if the room is editable.
    @inline(never)
    mutating func count(_ publication: Publication, in slot: Int) {
        forgetExpiredCounts(in: slot)
        readRooms[slot].messages.add(publication)
    }

    /// Call it when the room's history has lost messages. An editable room goes by its folded messages instead.
    mutating func forgetExpiredCounts(in slot: Int) {
        let first = rooms[slot].first
        guard readRooms.isOccupied(slot), rooms[slot].policy.edits == nil || first == rooms[slot].next else { return }
        readRooms[slot].messages.expire(below: first)
    }

    // MARK: Markers

    /// - Parameter position: an epoch of 0 accepts any, and an offset of `.max` stands for the room's end.
    mutating func mark(_ name: RoomName, for user: UserKey, upTo position: Position) -> PublishOutcome {
        guard namespaces?.policy(for: name).keepsReadMarkers == true else { return .markRefused(.notKept) }
        let head = head(of: name)
        let (last, slot) = (head.next - 1, roomIndex[name])
        let offset = position.offset == .max ? last : position.offset
        guard position.epoch == 0 || position.epoch == head.epoch else { return .markRefused(.wrongEpoch) }
        guard offset <= last else { return .markRefused(.beyondEnd) }
        let marker = marker(of: user, in: name)
        if let slot, offset > marker, !readRooms[slot].advance(user, to: offset, last: last) {
            return .markRefused(.full)
        }
        return .marked(Position(epoch: head.epoch, offset: max(marker, offset)))
    }

    /// 0 if the user has none.
    package func marker(of user: UserKey, in room: RoomName) -> UInt64 {
        roomIndex[room].map { readRooms[$0].marker(of: user) } ?? 0
    }

    // MARK: Counts

    /// Leaves the numbers of members to the owner.
    package func page(_ query: UnreadQuery, at time: Timestamp) -> UnreadPage {
        var page = UnreadPage()
        let (user, countsByTags) = (query.user, query.countsByTags)
        func count(in slot: Int) {
            let (position, first, clock) = rooms[slot].countedPart(at: time)
            var counts = RoomCounts(at: position)
            counts.marker = readRooms[slot].marker(of: user)
            let after = max(counts.marker, first - 1)
            counts.unread = readRooms[slot].messages.count(after: after, clock)
            if countsByTags { page.byTags.append(readRooms[slot].messages.countByTags(after: after, clock)) }
            page.counts.append(counts)
        }
        switch query.rooms {
        case .named(let names):
            page.counts.reserveCapacity(names.count)
            for row in names.indices {
                if let slot = roomIndex[names[row]] {
                    count(in: slot)
                } else {
                    page.counts.append(RoomCounts(at: Position(epoch: head(of: names[row]).epoch, offset: 0)))
                    if countsByTags { page.byTags.append(TaggedCounts()) }
                }
            }
        case .prefix(let prefix, let after):
            let all = readRoomsByName[rank(of: prefix)...]
            let matching = all[..<all.firstSorted { !roomIndex.name(of: Int($0)).bytes.starts(with: prefix.bytes) }]
            let start =
                after.count == 0
                ? matching.startIndex : matching.firstSorted { RoomName.precedes(after, roomIndex.name(of: Int($0))) }
            let slots = matching[start...].prefix(UnreadQuery.roomsMax)
            page.isCut = slots.endIndex < matching.endIndex
            page.names = slots.map { roomIndex.name(of: Int($0)) }
            page.counts.reserveCapacity(slots.count)
            for slot in slots { count(in: Int(slot)) }
        }
        return page
    }
}

extension PartitionState.Room {
    /// The room's end, and which of its messages have not expired. An editable room goes by its folded messages.
    @inline(__always)
    fileprivate func countedPart(at time: Timestamp) -> (end: Position, first: UInt64, clock: CountedMessages.Clock) {
        let clock = CountedMessages.Clock(now: time, horizon: horizon(at: time))
        return (Position(epoch: epoch, offset: next - 1), policy.edits == nil ? firstUnexpired(at: time) : 1, clock)
    }
}
