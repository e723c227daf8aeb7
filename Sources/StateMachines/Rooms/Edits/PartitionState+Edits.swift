import Primitives

/// Decides changes to messages, and keeps the messages of editable rooms folded, in memory and in snapshots.
///
/// A change is an ordinary publication in the log, and its content exists nowhere else but in its `FoldedRoom`.
extension PartitionState {
    /// False if no namespace of the partition has ever been editable.
    package var mayHaveChanges: Bool { format >= PartitionState.editFormat }

    package func isEditable(_ room: RoomName) -> Bool { mayHaveChanges && namespaces?.policy(for: room).edits != nil }

    // MARK: Deciding

    /// Returns why a change is not appended, or a message that imitates one. The room need not exist.
    func editRefusal(of command: PublishCommand) -> PublishOutcome? {
        guard let terms = command.changeTerms else { return refusal(ofImitation: command.body, in: command.room) }
        guard let rules = namespaces?.policy(for: command.room).edits else { return .changeRefused(.notEditable) }
        guard let piece = try? MessageBody(decoding: command.body), let change = piece.change, change.kind != .folded,
            change.foldedVersion == 0, change.time == 0, !piece.imitatesChange
        else { return .changeRefused(.imitation) }
        let isFromBackend = command.author.user == .backend
        guard isFromBackend || rules.allowsSenders else { return .changeRefused(.backendsOnly) }
        let end = head(of: command.room)
        guard terms.epoch == 0 || terms.epoch == end.epoch else { return .changeRefused(.wrongEpoch) }
        guard change.message > 0, change.message < end.next else { return .changeRefused(.unknown) }
        // An expired stream loses its messages with the next append.
        guard let slot = roomIndex[command.room], rooms[slot].streamExpiry > now, let room = folds[slot] else {
            return .changeRefused(.expired)
        }
        return room.refusal(
            of: piece,
            to: change.message,
            version: terms.version,
            isFromBackend: isFromBackend,
            maxBytes: Int(rules.maxBytes),
            horizon: rooms[slot].horizon(at: now),
            now: now
        )
    }

    /// Other rooms take any message, because their readers expect no changes.
    func refusal(ofImitation body: ArraySlice<UInt8>, in room: RoomName) -> PublishOutcome? {
        guard isEditable(room) else { return nil }
        let imitates = MessageBody.isChange(body) || (try? MessageBody(decoding: body))?.imitatesChange == true
        return imitates ? .changeRefused(.imitation) : nil
    }

    // MARK: Folding

    /// Takes a publication that has just been appended to an editable room.
    @inline(never)
    mutating func fold(_ publication: Publication, in slot: Int) {
        if format < PartitionState.editorFormat, MessageBody.isChange(publication.body),
            (try? MessageBody(decoding: publication.body))?.change?.editor != nil
        {
            adopt(PartitionState.editorFormat)
        }
        let (policy, horizon) = (rooms[slot].policy, rooms[slot].horizon(at: now))
        folds.add(publication, to: slot, policy, horizon: horizon)
    }

    /// Call it when the rooms have their new policies.
    mutating func followEditRules(of table: NamespaceTable) {
        if table.hasEditableRooms { adopt(PartitionState.editFormat) }
        for slot in folds.slots where rooms[slot].policy.edits == nil { folds.remove(slot) }
    }

    /// Applies retention, and returns when the next folded message expires. None outlives the room's last publication,
    /// so clearing and deleting a room need no rules of their own.
    mutating func expireFolds(in slot: Int) -> Timestamp {
        guard !folds.isEmpty, folds[slot] != nil else { return .max }
        let (policy, horizon) = (rooms[slot].policy, rooms[slot].horizon(at: now))
        if rooms[slot].first == rooms[slot].next {
            folds.remove(slot)
        } else {
            folds.change(slot) { $0.trim(to: policy, horizon: horizon) }
        }
        guard policy.retentionMilliseconds > 0, let time = folds[slot]?.oldestTime else { return .max }
        return time.later(by: policy.retentionMilliseconds)
    }

    // MARK: Reading

    /// The size of the folded messages of all rooms.
    package var foldedBytes: Int { folds.size }

    /// Reads up to `limit` messages (and about `maxBytes`) as they are now, without those that have expired at `time`.
    package func readFolded(
        _ name: RoomName,
        _ order: FoldOrder,
        from: UInt64,
        limit: Int,
        maxBytes: Int,
        at time: Timestamp
    ) -> FoldedPage {
        guard let slot = roomIndex[name], let room = folds[slot] else { return FoldedPage(first: head(of: name).next) }
        return room.read(order, from: from, limit: limit, maxBytes: maxBytes, horizon: rooms[slot].horizon(at: time))
    }

    // MARK: Snapshots

    func encodeFolds(into writer: inout ByteWriter) {
        let slots = folds.slots
        writer.writeVarint(UInt64(slots.count))
        for slot in slots {
            writer.writeVarint(UInt64(slot))
            folds[slot]?.encode(into: &writer, format: format)
        }
    }

    mutating func restoreFolds(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: rooms.count, "folded rooms")) {
            let slot = try reader.readCount(limit: rooms.count, "folded room")
            guard slot < rooms.count, rooms[slot].epoch != 0 else { throw .malformed("folded room") }
            let room = try FoldedRoom(from: &reader, next: rooms[slot].next, format: format)
            folds.change(slot) { $0 = room }
        }
    }
}
