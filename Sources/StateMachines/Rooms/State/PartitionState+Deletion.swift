import Primitives

/// Deletes rooms that are no longer needed, so that an application can keep creating short-lived rooms, such as one per
/// purchase, for years.
///
/// Only the partition's owner knows which rooms have subscribers, and only the log's time tells which messages have
/// expired. The owner therefore proposes rooms, and the decision is made when the command is applied.
extension PartitionState {
    /// The epoch of a room that does not exist is kept for this many eras after a client has learned it.
    package static var erasKept: UInt64 { RoomEras.keptFor }

    /// How many times rooms of this partition have been deleted, or its plain channels have got new epochs.
    package var era: UInt64 { eras.current }

    /// Whether something in a room has expired at `time`.
    package func isExpiryDue(at time: Timestamp) -> Bool { expiries.first.map { $0.key <= time } ?? false }

    /// Whether there are relays that a housekeeping command must forget if they stay silent.
    package var remembersRelays: Bool { relays.isRemembering }

    /// Whether a housekeeping command at `time` may have more to remove than relays.
    package func isHousekeepingDue(at time: Timestamp) -> Bool {
        isExpiryDue(at: time) || remembersRelays && !receipts.isEmpty
    }

    /// Returns the slots of rooms in which something has expired at `time`, until `limit` units of work are reached.
    package func expiredRoomSlots(at time: Timestamp, limit: Int) -> (slots: [Int], units: Int) {
        var (slots, units): ([Int], Int) = ([], 0)
        for slot in expiries.slots(upTo: time, limit: limit) where units < limit {
            slots.append(slot)
            units += 1 + rooms[slot].producers.expiryWork / 16
        }
        return (slots, units)
    }

    /// The owner lists the rooms in the command, because the order of `expiries` may differ between replicas.
    mutating func applyExpire(_ reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "rooms")) {
            let slot = try reader.readVarint()
            guard slot < rooms.count else { throw .malformed("slot of a room") }
            // The room may have been deleted in the meantime.
            if rooms.isOccupied(Int(slot)) { expire(Int(slot)) }
        }
        finishExpiry()
    }

    /// Approximate size of all entries so far that no room needs any more.
    package var bytesBelowFloor: Int { milestones.bytes(below: logFloor) }

    /// Whether less than a quarter of the maximum number of rooms is free.
    package var isCrowded: Bool { roomCount >= roomLimit - roomLimit / 4 }

    /// Up to `limit` rooms that have been empty since `time`.
    package func vacantRooms(since time: Timestamp, limit: Int) -> [RoomName] {
        guard let first = vacancies.first, first.key <= time else { return [] }
        return vacancies.slots(upTo: time, limit: limit).map { roomIndex.name(of: $0) }
    }

    /// Up to `limit` rooms whose whole content has expired at `time`, although no entry has removed it yet.
    package func overdueRooms(at time: Timestamp, limit: Int) -> [RoomName] {
        guard isExpiryDue(at: time) else { return [] }
        return expiries.slots(upTo: time, limit: limit).compactMap { slot in
            let room = rooms[slot]
            let hasExpired = room.lastTime < room.horizon(at: time) && room.producers.hasExpired(at: time, limits)
            return hasExpired && !room.hasTable && room.stream?.keepsRoom != true ? roomIndex.name(of: slot) : nil
        }
    }

    /// Makes an empty room count as vacant only from `time` on. This is local to the owner and not part of the
    /// replicated state.
    package mutating func delayVacancy(of room: RoomName, until time: Timestamp) {
        guard let slot = roomIndex[room], vacancies.key(of: slot) != nil else { return }
        vacancies.set(slot, to: time)
    }

    /// Whether the room does not exist, or is empty and may be removed by an `end` command that is in flight. A client
    /// that registers now could find the room gone.
    package func isVacant(_ room: RoomName) -> Bool {
        guard let slot = roomIndex[room] else { return true }
        return vacancies.key(of: slot) != nil
    }

    package func contains(_ room: RoomName) -> Bool { roomIndex[room] != nil }

    /// Whether the room exists, or keeps its epoch because a client was told it.
    package func hasLastingEpoch(_ room: RoomName) -> Bool { contains(room) || eras.isKept(room) }

    /// An epoch that the room never has. A standby gives it out for a plain channel, because the primary would not know
    /// of a position in the real one.
    package func provisionalEpoch(of room: RoomName) -> UInt64 { epoch(of: room, in: .max) }

    mutating func applyDeletion(_ reader: inout ByteReader, into effects: inout [Effect]) throws(DecodeError) {
        func names() throws(DecodeError) -> [RoomName] {
            var list: [RoomName] = []
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "rooms")) {
                list.append(RoomName(try reader.readBytes(limit: 1024, "room")))
            }
            return list
        }
        for name in try names() where roomIndex[name] == nil { eras.keep(name, namespaces) }
        let named = try names()
        guard !named.isEmpty else { return }
        var deleted = 0
        for name in named {
            if let slot = roomIndex[name], delete(slot) { deleted += 1 }
        }
        if deleted > 0 { eras.advance() }
        effects.append(.roomsDeleted(deleted))
    }

    /// Returns false if the room contains something that is still needed.
    private mutating func delete(_ slot: Int) -> Bool {
        expire(slot)
        guard rooms[slot].isEmpty else { return false }
        let name = roomIndex.name(of: slot)
        if rooms[slot].creator != .unknown, schedule.hasMessages(for: name) {
            vacancies.remove(slot)
            return false
        }
        let idle = max(PartitionState.cursorIdle, rooms[slot].policy.retentionMilliseconds)
        rooms[slot].cursors.removeUnused(since: now - min(now, idle))
        if let oldest = rooms[slot].cursors.idlest {
            vacancies.set(slot, to: oldest.lastTime.later(by: idle))
            return false
        }
        assert(rooms[slot].anchors.isEmpty, "a deleted room needs no part of the log")
        removeReadRoom(at: slot)
        roomIndex.remove(slot)
        erasures.roomWasDeleted(name)
        countRooms(of: rooms[slot].creator, by: -1)
        expiries.remove(slot)
        logStarts.remove(slot)
        vacancies.remove(slot)
        tails.removeAll(of: slot)
        rooms.remove(slot)
        freeSlots.append(Int32(slot))
        return true
    }

    /// The room's retained messages below `upTo` are now in entry `index`.
    mutating func applyMove(
        _ moved: MovedRoom,
        to index: LogIndex,
        ordinal: UInt32,
        upTo: LogIndex,
        clock: Timestamp
    ) {
        // The room may have been deleted in the meantime, and may even have been recreated.
        guard let slot = roomIndex[moved.room], rooms[slot].epoch == moved.epoch else { return }
        // Expire messages first. Otherwise, some before the moved ones could stay although those in between are gone.
        expire(slot)
        let retained = rooms[slot].retainedBytes
        rooms[slot].move(moved, to: index, ordinal: ordinal, upTo: upTo, clock: clock)
        noteRetained(slot, before: retained)
        noteLogStart(slot)
        expire(slot)
    }
}
