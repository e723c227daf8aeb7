import Primitives

/// Decides erasures. Their content leaves the state at once, and the log when the owner has rewritten it.
extension PartitionState {
    /// The messages of a room that are erased, but may still be in the log.
    package func erased(in room: RoomName) -> ErasedMessages? { erasures.hidden[room] }

    /// The room's epoch, and the former ones of its messages.
    package func epochs(of room: RoomName) -> [UInt64] { [head(of: room).epoch] + lineage(of: room).ends.map(\.epoch) }

    /// The room's `epochs`, without those that ended before the messages that an erasure names.
    package func epochs(of room: RoomName, reachedBy scope: ErasureScope) -> [UInt64] {
        let record = makeRecord(scope, in: room)
        return record.epochs(at: record.offsets.min() ?? 0)
    }

    /// Returns a refusal, or `removed` with the number of messages that an erasure would remove.
    ///
    /// - Parameter epoch: one of the room's `epochs`, or 0 for any.
    package func outcome(ofErasing scope: ErasureScope, in room: RoomName, epoch: UInt64) -> PublishOutcome {
        let end = head(of: room)
        let record = makeRecord(scope, in: room)
        var last = end.next - 1
        if epoch != 0, epoch != end.epoch {
            guard record.epochs.contains(epoch) else { return .changeRefused(.wrongEpoch) }
            last = lineage(of: room).end(of: epoch)
        }
        if case .messages(let offsets) = scope, offsets.count == 1 {
            guard offsets[0] > 0, offsets[0] <= last else { return .changeRefused(.unknown) }
            let folded = roomIndex[room].flatMap { folds[$0] }
            if let refusal = folded?.refusal(ofErasing: offsets[0], isInHistory: offsets[0] >= end.first) {
                // Callers repeat an accepted erasure to learn whether it is complete.
                if refusal == .changeRefused(.notAMessage) || !erasures.has(record) { return refusal }
            }
        }
        guard erasures.hasSpace(for: record, isFromSearch: scope.isFromSearch) || erasures.has(record) else {
            return .changeRefused(.tooManyErasures)
        }
        let retained: UInt64 = scope == .room ? end.next - end.first : UInt64(record.offsets.count)
        return .removed(retained + UInt64(scheduledIDs(erasedBy: record).count))
    }

    mutating func erase(_ scope: ErasureScope, in room: RoomName, epoch: UInt64) -> PublishOutcome {
        adopt(PartitionFormat.erasure)
        let result = outcome(ofErasing: scope, in: room, epoch: epoch)
        guard case .removed = result else { return result }
        let record = makeRecord(scope, in: room)
        if let number = erasures.number(of: record) {
            return number <= erasures.finished && record.offsets.count == 1 ? .erasureFinished : result
        }
        erasures.add(record)
        for (name, id) in scheduledIDs(erasedBy: record) { _ = decide(.cancel(name, id: id)) }
        guard let slot = roomIndex[record.room], let hidden = erased(in: record.room) else { return result }
        tails.removeAll(of: slot)
        if scope == .room { clearMessages(of: slot) }
        if folds[slot] != nil { folds.change(slot) { $0.erase(record.offsets) } }
        if readRooms.isOccupied(slot) { readRooms[slot].messages.erase(record.offsets) }
        if rooms[slot].hasTable {
            roomsTouched += (tables.table(in: slot)?.count ?? 0) / 16
            tables.erase(hidden, in: slot)
            keyExpiries.set(slot, to: 0)
        }
        return result
    }

    /// A restored state may refuse to erase a single offset, although a later state has erased it. Returns the erasure
    /// in a form that this state accepts, or nil if the erased content may then stay in a folded message.
    package func acceptedForm(ofLaterErasure operation: RoomOperation) -> RoomOperation? {
        guard case .erase(let room, .messages(let offsets), _) = operation, offsets.count == 1,
            outcome(ofErasing: .messages(offsets), in: room, epoch: 0).isRefusal
        else { return operation }
        guard roomIndex[room].flatMap({ folds[$0] })?.message(mayHaveChangeAt: offsets[0]) == nil else { return nil }
        // Several offsets are not checked one by one, and no message has offset 0.
        return .erase(room, .messages([0] + offsets), epoch: 0)
    }

    mutating func advanceErasures(to stage: ErasureLedger.Stage, upTo mark: ErasureLedger.Mark) -> PublishOutcome {
        adopt(PartitionFormat.finish)
        return erasures.advance(to: stage, upTo: mark) ? .erasureFinished : .changeRefused(.unknown)
    }

    private func makeRecord(_ scope: ErasureScope, in room: RoomName) -> ErasureRecord {
        let before = now.later(by: 0)
        let next = head(of: room).next
        var reached = scope
        switch scope {
        case .user: return ErasureRecord(room: RoomName([UInt8]()), scope: scope, epochs: [], before: before)
        case .messages(let offsets): reached = .messages(offsets.filter { $0 > 0 && $0 < next })
        case .room: break
        }
        var record = ErasureRecord(room: room.compacted(), scope: reached, epochs: epochs(of: room), before: before)
        record.lineage = lineage(of: room)
        if contains(room) { record.hidesBelow = next }
        return record
    }

    private func scheduledIDs(erasedBy record: ErasureRecord) -> [(room: RoomName, id: [UInt8])] {
        switch record.scope {
        case .messages: return []
        case .room: return schedule.ids { $0.room == record.room }
        case .user(let user):
            var erased = ErasedMessages()
            erased.senders = [user: Timestamp.max]
            return schedule.ids { [erased] in erased.covers($0.message, at: 0) }
        }
    }

    // MARK: Finding messages

    /// Takes a message with an origin that is about to be appended.
    @inline(never)
    mutating func noteOrigin(of body: ArraySlice<UInt8>, in slot: Int) {
        guard !roomsWithCopies.contains(roomIndex.name(of: slot)), MessageBody.origin(of: body)?.isOfCopy == true else {
            return
        }
        adopt(PartitionFormat.origin)
        roomsWithCopies.insert(roomIndex.name(of: slot).compacted())
    }

    /// The offsets at which this state has, or had, the messages that a later record names.
    package func offsets(erasedBy record: ErasureRecord) -> [UInt64] {
        let current = head(of: record.room)
        let ends: [Position] =
            lineage(of: record.room).ends + [Position(epoch: current.epoch, offset: current.next - 1)]
        // Both have the same messages up to where the first of them has left their last common epoch.
        var shared: UInt64 = 0
        for own in ends where record.epochs.contains(own.epoch) {
            let other: Position? = record.lineage.ends.first(where: { $0.epoch == own.epoch })
            shared = max(shared, min(own.offset, other?.offset ?? UInt64.max))
        }
        return record.offsets.filter { $0 <= shared }
    }
}
