import Primitives

/// Decides changes to messages, and keeps the messages of editable rooms folded.
///
/// A change is an ordinary publication in the log. Its content is also part of its message in the `FoldedRoom`.
extension PartitionState {
    /// False if no namespace of the partition has ever been editable.
    package var mayHaveChanges: Bool { format >= PartitionFormat.edit }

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
        let isOfErasure = terms.version == ChangeTerms.versionOfErasure && change.editor != nil
        if terms.epoch != 0, terms.epoch != end.epoch {
            guard isOfErasure, epochs(of: command.room, reachedBy: .messages([change.message])).contains(terms.epoch)
            else { return .changeRefused(.wrongEpoch) }
        }
        guard change.message > 0, change.message < end.next else { return .changeRefused(.unknown) }
        // An expired stream loses its messages with the next append.
        guard let slot = roomIndex[command.room], rooms[slot].streamExpiry > now, let room = folds[slot] else {
            return .changeRefused(.expired)
        }
        switch room.lookUp(change.message, horizon: rooms[slot].horizon(at: now)) {
        case .missing(let reason): return .changeRefused(reason)
        case .unfolded: return .changeRefused(.loading)
        case .found(var message):
            if message.place != nil, let loaded = folds.loaded, loaded.room == command.room,
                loaded.offset == message.offset, loaded.version == message.version
            {
                message.content = .resident(loaded.body)
            }
            // The owner could not write the message together with this change, so a retry would not help.
            if let place = message.place, !LoadedMessage.fits(messageBytes: place.size, beside: command) {
                return .changeRefused(.tooLarge, number: UInt64(rules.maxBytes))
            }
            return message.refusal(
                of: piece,
                expected: isOfErasure ? 0 : terms.version,
                isFromBackend: isFromBackend,
                maxBytes: Int(rules.maxBytes),
                now: now
            )
        }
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
        if format < PartitionFormat.editor, MessageBody.isChange(publication.body),
            (try? MessageBody(decoding: publication.body))?.change?.editor != nil
        {
            adopt(PartitionFormat.editor)
        }
        let policy = rooms[slot].policy
        let horizon = rooms[slot].horizon(at: now)
        let loaded = folds.loaded?.body
        var expired: [UInt64] = []
        folds.change(slot, after: publication.offset - 1) {
            $0.add(publication, loaded: loaded)
            $0.trim(to: policy, horizon: horizon) { if policy.keepsReadMarkers { expired.append($0) } }
        }
        if !expired.isEmpty { readRooms[slot].messages.expire(expired) }
        if !canSpill { folds.dropBeyondFormerLimit() }
    }

    /// Gives a room the policy of a new table of namespaces.
    mutating func setPolicy(_ policy: SharedPolicy, of slot: Int) {
        let wasEditable = rooms[slot].policy.edits != nil
        rooms[slot].sharedPolicy = policy
        guard wasEditable != (policy.value.edits != nil) else { return }
        if wasEditable { folds.remove(slot) } else { reopenFold(of: slot) }
    }

    /// Applies retention, and returns when the next folded message expires. None outlives the room's last publication,
    /// so clearing and deleting a room need no rules of their own.
    mutating func expireFolds(in slot: Int) -> Timestamp {
        guard !folds.isEmpty, folds[slot] != nil else { return .max }
        let policy = rooms[slot].policy
        let horizon = rooms[slot].horizon(at: now)
        if rooms[slot].first == rooms[slot].next {
            folds.remove(slot)
        } else {
            var expired: [UInt64] = []
            folds.change(slot) { $0.trim(to: policy, horizon: horizon) { expired.append($0) } }
            if policy.keepsReadMarkers, !expired.isEmpty { readRooms[slot].messages.expire(expired) }
        }
        guard policy.retentionMilliseconds > 0, let time = folds[slot]?.oldestTime else { return .max }
        return time.later(by: policy.retentionMilliseconds)
    }

    // MARK: Reading

    /// The memory that the folded messages of all rooms take.
    package var foldedBytes: Int { folds.residentMemory + folds.spilledMemory }

    /// A message from before its room was editable may look like a change. Readers get it as a `folded` message.
    package func unambiguous(_ publications: [Publication], in room: RoomName) -> [Publication] {
        guard isEditable(room) else { return publications }
        return publications.map { publication in
            guard !MessageBody.isChange(publication.body), var message = try? MessageBody(decoding: publication.body),
                message.imitatesChange
            else { return publication }
            message.change = MessageChange(.folded, of: publication.offset)
            var result = publication
            result.body = message.encoded()[...]
            return result
        }
    }

    /// Reads up to `limit` messages (and about `maxBytes`) as they are now, without those that have expired at `time`.
    package func readFolded(
        _ name: RoomName,
        _ order: FoldOrder,
        from: UInt64,
        limit: Int,
        maxBytes: Int,
        at time: Timestamp
    ) -> FoldedPage {
        guard let slot = roomIndex[name], let room = folds[slot] else {
            return FoldedPage(first: head(of: name).next, [], in: order)
        }
        return room.read(order, from: from, limit: limit, maxBytes: maxBytes, horizon: rooms[slot].horizon(at: time))
    }
}
