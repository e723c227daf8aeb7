import Primitives

/// Moves folded messages (messages with their changes applied) between memory and the log. The owner proposes each
/// step, so all replicas take the same steps, however much memory each has. Since feature level 6.
///
/// A message is *spilled* if its body has moved to the log. It is *not folded yet* if a `FoldReplay` still has to build
/// it from the room's history.
extension PartitionState {
    /// Whether the partition's format allows spilling. If not, folded messages that do not fit into memory are dropped.
    package var canSpill: Bool { format >= PartitionFormat.spill }

    /// True if changing a message may require reading the log, because some message is spilled or not folded yet.
    package var mayNeedLoading: Bool { folds.logStart != nil || folds.firstIncomplete != nil }

    /// About how many bytes a `LogSweep` of the whole log would copy to the log's end: the retained messages and the
    /// spilled ones.
    package var sweepBytes: Int { retainedBytes + folds.spilledLogBytes }

    // MARK: Applying

    mutating func apply(_ record: SpillRecord, at index: LogIndex) {
        guard let slot = roomIndex[record.room], rooms[slot].epoch == record.epoch, folds[slot] != nil else { return }
        switch record.purpose {
        case .eviction: folds.change(slot) { $0.evict(record.messages, to: index) }
        case .relocation: folds.change(slot) { $0.relocate(record.messages, to: index) }
        case .replay(let unfolded, let end, let erasuresAtStart):
            // If the room has had an erasure since the replay began, the record may hold erased content. Ignore the
            // record: the owner will replay again.
            guard !erasures.mayConcern(record.room, after: erasuresAtStart) else { return }
            folds.change(slot) { $0.restore(record.messages, of: unfolded, upTo: end, in: index) }
            expire(slot)
        case .part(let bytes, let position, let erasuresAtStart):
            // One piece of a body that is too large for a record. The next `replay` record uses the joined pieces.
            if !erasures.mayConcern(record.room, after: erasuresAtStart) {
                folds.change(slot) { $0.receive(bytes, at: position) }
            }
        }
        // The log must be kept from the oldest entry with spilled bodies, which may be this one.
        folds.noteSpill(at: FoldedRooms.LogStart(index: index, clock: now))
        // `roomsTouched` measures the cost of applying entries, in rooms touched. Four messages count as one room.
        roomsTouched += record.messages.count / 4
    }

    /// Asks for a `FoldReplay` of the retained history that the room's folded messages do not cover, such as the
    /// messages from before the room became editable.
    mutating func reopenFold(of slot: Int) {
        guard canSpill, case .some = rooms[slot].policy.edits else { return }
        let first = rooms[slot].first
        folds.change(slot, after: rooms[slot].next - 1) { $0.reopen(from: first) }
    }

    // MARK: For the owner

    /// What the owner has to do before it proposes a change.
    package enum ChangeNeed {
        case nothing
        /// The message is in memory. If the owner has already proposed to evict this version, the change must wait,
        /// because the body will have left memory by the time the change is applied.
        case resident(version: UInt64)
        /// The message is spilled, so the owner must read its body from the log.
        case body(SpillPlace, version: UInt64)
        /// The message is not folded yet, so the change must wait for the room's `FoldReplay`.
        case replay
    }

    package func need(ofChanging target: ChangedMessage) -> ChangeNeed {
        guard let slot = roomIndex[target.room], let room = folds[slot] else { return .nothing }
        // A horizon of 0 ignores the message's age, which is checked later, when the change is applied.
        switch room.lookUp(target.offset, horizon: 0) {
        case .missing: return .nothing
        case .unfolded: return .replay
        case .found(let message):
            if let place = message.place { return .body(place, version: message.version) }
            return message.body == nil ? .nothing : .resident(version: message.version)
        }
    }

    package var residentFoldedBytes: Int { folds.residentMemory }

    /// Returns the records that free about `bytes` of memory.
    package func evictions(bytes: Int, at time: Timestamp) -> [SpillRecord] {
        folds.evictable(bytes: bytes, at: time).map { slot, messages in
            SpillRecord(
                room: roomIndex.name(of: slot),
                epoch: rooms[slot].epoch,
                purpose: .eviction,
                messages: messages
            )
        }
    }

    /// A room that needs a `FoldReplay`.
    package var incompletelyFoldedRoom: RoomName? { folds.firstIncomplete.map { roomIndex.name(of: $0) } }
    package var hasIncompleteFolds: Bool { folds.firstIncomplete != nil }

    package func unfoldedOffsets(of room: RoomName) -> Range<UInt64>? {
        roomIndex[room].flatMap { folds[$0]?.unfolded }
    }

    func hasFolded(_ offset: UInt64, in room: RoomName) -> Bool {
        roomIndex[room].flatMap { folds[$0]?[offset] } != nil
    }

    /// Returns the messages whose bodies are still read from `record`, with those bodies loaded. They must be moved
    /// before the record is dropped from the log.
    ///
    /// - Parameter data: the bytes of the log entry that contains `record`.
    func currentMessages(of record: SpillRecord, in data: [UInt8]) throws(DecodeError) -> [FoldedMessage] {
        guard let slot = roomIndex[record.room] else { return [] }
        var messages = folds[slot]?.spilled.current(among: record.messages) ?? []
        for row in messages.indices {
            if let place = messages[row].place { messages[row].content = .resident(try place.body(in: data)) }
        }
        return messages
    }
}
