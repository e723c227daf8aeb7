import DequeModule
import Primitives

/// Applies `RoomOperation`s, and publishes scheduled messages.
///
/// When a message is due, the owner writes it to the log once more, as a `release`, because histories are read from
/// there. Whether that becomes a publication is decided when it is applied: the message may have been cancelled or
/// replaced meanwhile, or a former owner may have released it already.
extension PartitionState {
    /// How long a message is postponed if the partition reached its room limit while the release was in flight.
    private static let postponement: UInt64 = 1000

    /// - Parameter ordinal: the number of the entry's publishes so far.
    mutating func applyOperation(
        _ operation: RoomOperation,
        from origin: Origin,
        index: LogIndex,
        ordinal: inout UInt32,
        into effects: inout [Effect]
    ) {
        if case .markRead(let room, let user, _) = operation {
            let before = marker(of: user, in: room)
            applyOnce(in: room, from: origin, into: &effects) { $0.decide(operation) }
            if marker(of: user, in: room) != before { effects.append(.marked(room, user)) }
            return
        }
        guard case .stream(let room, let command) = operation else {
            return applyOnce(in: operation.room, from: origin, into: &effects) { $0.decide(operation) }
        }
        let write = StreamWrite(command: command, room: room, index: index, ordinal: ordinal)
        write.apply(to: &self, from: origin, into: &effects)
        ordinal += UInt32(command.messages.count)
    }

    mutating func decide(_ operation: RoomOperation) -> PublishOutcome {
        switch operation {
        case .schedule(let room, let message, let delay): return decide(message, in: room, delay: delay)
        case .cancel(let room, let id):
            guard schedule.remove(id, from: room) != nil else { return .removed(0) }
            // The message may have kept its room from being deleted.
            if let slot = roomIndex[room], rooms[slot].isEmpty { vacancies.set(slot, to: now) }
            return .removed(1)
        case .clearTable(let room): return .removed(UInt64(clearTable(of: room)))
        case .clear(let room): return .removed(roomIndex[room].map { clearMessages(of: $0) } ?? 0)
        case .erase(let room, let scope, let epoch): return erase(scope, in: room, epoch: epoch)
        case .advanceErasures(_, let stage, let mark): return advanceErasures(to: stage, upTo: mark)
        case .refuse(_, let growth): return .noMemory(growth)
        case .markRead(let room, let user, let position): return mark(room, for: user, upTo: position)
        case .stream: preconditionFailure("`StreamWrite` decides these")
        }
    }

    /// Returns the number of messages that were removed.
    @discardableResult
    mutating func clearMessages(of slot: Int) -> UInt64 {
        let next = rooms[slot].next
        let count = next - rooms[slot].first
        let retained = rooms[slot].retainedBytes
        rooms[slot].skip(to: next)
        forgetExpiredCounts(in: slot)
        noteRetained(slot, before: retained)
        noteLogStart(slot)
        expire(slot)
        return count
    }

    private mutating func decide(_ request: ScheduledMessage, in name: RoomName, delay: UInt64) -> PublishOutcome {
        if let imitation = refusal(ofImitation: request.body[...], in: name) { return imitation }
        let author = request.author
        if author.isKnown { adopt(PartitionFormat.identity) }
        // The request is a retry, and its message has been published in the meantime.
        if let slot = roomIndex[name],
            let offset = rooms[slot].producers.offset(ofKey: request.idempotencyKey[...], of: author.user)
        {
            return .duplicate(Position(epoch: rooms[slot].epoch, offset: offset))
        }
        receipts.expire(now: now, window: limits.keyWindow)
        let hasReceipts = format >= PartitionFormat.identity
        let fingerprint = hasReceipts ? ScheduleReceipts.fingerprint(of: request, in: name, delay: delay) : nil
        if let fingerprint, let due = receipts[fingerprint] { return .scheduled(due) }
        guard admitsReceipt(of: .schedule(name, request, delay: delay)) else { return .idempotencyFull }
        // Create the room now, so that it counts against the user's limit while the request can still be refused.
        if author.limits.rooms > 0, room(name, by: author) == nil { return refusalOfRoom(by: author) ?? .limitReached }
        var message = request
        message.due = max(message.due, now + min(delay, .max - now))
        guard schedule.add(message, to: name) else { return .scheduleFull }
        if let fingerprint { receipts.add(fingerprint, due: message.due, at: now, hashSeed: hashSeed) }
        if !keepsAllKeys {
            receipts.expire(now: now, window: limits.keyWindow, countMax: ScheduleReceipts.formerCountMax)
        }
        return .scheduled(message.due)
    }

    /// - Parameter ordinal: the position of the release among the entry's publishes.
    mutating func applyRelease(_ release: Release, index: LogIndex, ordinal: UInt32, into effects: inout [Effect]) {
        let command = release.command
        if schedule.serial(of: release.id, in: command.room) == release.serial,
            var message = schedule.remove(release.id, from: command.room)
        {
            if let slot = room(command.room) {
                if rooms[slot].producers.offset(ofKey: command.idempotencyKey, of: command.author.user) == nil {
                    let publication = append(command, to: slot, index: index, ordinal: ordinal)
                    return effects.append(.released(command.room, epoch: rooms[slot].epoch, publication))
                }
            } else {
                message.due = now + PartitionState.postponement
                let fits = schedule.add(message, to: command.room.compacted())
                assert(fits, "removing the message has just freed this space")
            }
        }
        rejected.append(Rejected(index: index, ordinal: ordinal))
    }

    // MARK: For the owner

    /// The rooms that have scheduled messages. They need not exist yet.
    package var scheduledRooms: [RoomName] { schedule.rooms }
    package var scheduledCount: Int { schedule.count }

    /// The size of the scheduled messages in memory.
    package var scheduledBytes: Int { schedule.bytes }
    /// The messages that are due, but wait because the partition cannot take another room.
    package var blockedCount: Int { schedule.blockedCount }

    package func isReleaseDue(at time: Timestamp) -> Bool {
        schedule.nextDue ?? .max <= time || schedule.blockedCount > 0 && roomCount < roomLimit
    }

    /// Returns releases of due messages, until `limit` units of work are reached. The releases from the previous call
    /// should have been applied by now. A message whose room cannot be created waits for capacity without writing to
    /// the log.
    ///
    /// - Parameter cost: receives each release and its due time, and returns its cost beyond the one unit that every
    ///   release takes.
    package mutating func takeReleases(
        at time: Timestamp,
        limit: Int,
        cost: (Release, Timestamp) -> Int
    ) -> (releases: [Release], units: Int) {
        var (releases, units): ([Release], Int) = ([], 0)
        var newRooms: Set<RoomName> = []
        while units < limit {
            let hasSpace = roomCount + newRooms.count < roomLimit
            if hasSpace { schedule.unblockFirst() }
            guard let room = schedule.dueRoom(at: time), let due = schedule.nextDue else { break }
            units += 1
            if roomIndex[room] == nil, !newRooms.contains(room) {
                guard hasSpace else {
                    schedule.blockFirst()
                    continue
                }
                newRooms.insert(room)
                schedule.unblock(room)
            }
            guard let release = takeRelease(at: time) else { break }
            releases.append(release)
            units += cost(release, due)
        }
        return (releases, units)
    }

    /// Returns the command that publishes the first scheduled message that is due at `time`. Which messages were taken
    /// is local to the owner, and not part of the replicated state.
    package mutating func takeRelease(at time: Timestamp) -> Release? {
        schedule.takeDue(at: time).map { row in
            let key = row.message.idempotencyKey[...]
            let body = row.message.body[...]
            let command = PublishCommand(room: row.room, idempotencyKey: key, body: body, author: row.message.author)
            return Release(id: row.message.id, serial: row.serial, command: command)
        }
    }

    /// Makes the taken messages due again, because their releases may never reach the log.
    package mutating func forgetReleases() { schedule.putBack() }

    package func scheduled(in room: RoomName, after position: SchedulePosition, limit: Int) -> SchedulePage {
        schedule.page(of: room, after: position, limit: limit)
    }
}

/// The command that publishes a scheduled message.
package struct Release: Sendable {
    let id: [UInt8]
    let serial: UInt64
    package let command: PublishCommand
}

extension Release {
    func encode(into writer: inout ByteWriter) {
        writer.writeBytes(id)
        writer.writeVarint(serial)
        writer.writeBytes(command.encoded())
    }

    /// `reader` reads `data`, of which the command's fields are slices.
    init(from reader: inout ByteReader, of data: [UInt8]) throws(DecodeError) {
        id = try reader.readBytes(limit: ScheduledMessage.idLimit, "schedule id")
        serial = try reader.readVarint()
        command = try PublishCommand(from: &reader, of: data)
    }
}
