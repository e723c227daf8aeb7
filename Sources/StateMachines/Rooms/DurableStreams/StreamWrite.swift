import Primitives

/// Applies one `StreamCommand` of a log entry to a partition.
struct StreamWrite {
    let command: StreamCommand
    let room: RoomName
    let index: LogIndex
    /// The position of the command's first message among the entry's publishes.
    let ordinal: UInt32

    func apply(
        to state: inout PartitionState,
        from origin: PartitionState.Origin,
        into effects: inout [PartitionState.Effect]
    ) {
        state.adopt(PartitionFormat.stream)
        var changes: [PartitionState.Effect] = []
        var repeats: [Int]?
        state.applyOnce(in: room, from: origin, into: &effects) { decide(&$0, &changes, &repeats) }
        // See `CommandReader.commandOrdinal`.
        let listed = command.keys.isEmpty ? min(1, command.messages.count) : command.keys.count
        for number in repeats ?? Array(0..<listed) {
            state.rejected.append(.init(index: index, ordinal: ordinal + UInt32(number)))
        }
        effects += changes
    }

    /// - Parameter repeats: see `appendMessages`. It stays nil if the write is refused.
    private func decide(
        _ state: inout PartitionState,
        _ changes: inout [PartitionState.Effect],
        _ repeats: inout [Int]?
    ) -> PublishOutcome {
        for body in command.messages where state.mayHaveChanges {
            if let refusal = state.refusal(ofImitation: body, in: room) { return refusal }
        }
        let next = state.head(of: room).next
        let status = state.stream(of: room, at: state.now)
        let isUnused = status == nil && next == 1
        let exists = !isUnused && status?.isDeleted != true
        guard exists || command.action == .create || command.action == .appendOrCreate && isUnused else {
            return receipt(.notFound, &state)
        }
        guard let slot = state.room(room, by: command.author) else {
            return state.refusalOfRoom(by: command.author) ?? .limitReached
        }
        var stream = StreamState(createdBy: command, next: next)
        if exists {
            stream = state.rooms[slot].stream.flatMap { $0.keepsRoom ? $0 : nil } ?? StreamState()
        } else {
            // An expired stream may still have its messages.
            state.expire(slot)
        }
        let verdict = exists ? stream.verdict(on: command, next: next) : .applied
        if let refusal = producerRefusal(&state, slot, isClosed: verdict == .closed) { return refusal }
        guard verdict == .applied else { return receipt(verdict, &state) }
        guard !hasNewKey(among: state.rooms[slot].producers) || state.admitsKeys(of: command.author.user, in: room)
        else {
            return .idempotencyFull
        }
        if command.action == .delete {
            state.changeKeys(in: slot) { $0.deleteStream() }
            state.clearMessages(of: slot)
        } else {
            // Otherwise the stream could expire between two of the messages.
            state.rooms[slot].stream = nil
            repeats = appendMessages(to: slot, &state, &changes)
            stream.record(command, offsets: next..<state.rooms[slot].next, at: state.now)
            record(stream, in: slot, &state)
        }
        if !exists || command.closes || command.action == .delete {
            changes.append(.streamed(room, epoch: state.rooms[slot].epoch, nil))
        }
        return receipt(.applied, &state, command.producer?.sequence ?? 0)
    }

    /// Returns nil if the command has no producer, or is the next one of its producer.
    private func producerRefusal(_ state: inout PartitionState, _ slot: Int, isClosed: Bool) -> PublishOutcome? {
        guard let stamp = command.producer else { return nil }
        let producers = state.rooms[slot].producers
        let user = command.author.user
        switch producers.verdict(producer: stamp, key: [], of: user, epoch: 0, limits: state.limits) {
        case .duplicate, .duplicateUnknownOffset:
            return receipt(.unchanged, &state, producers.lastSequence(ofProducer: stamp.id, of: user))
        case .fenced(let generation): return receipt(.fenced, &state, generation)
        case _ where isClosed: return nil
        case .sequenceGap(expected: 0): return receipt(.generationWithoutStart, &state)
        case .sequenceGap(let expected): return receipt(.sequenceGap, &state, expected)
        case .unknownProducer: return receipt(.sequenceGap, &state, 0)
        case let other: return other
        }
    }

    private func hasNewKey(among producers: ProducerRegistry) -> Bool {
        command.keys.contains { !$0.isEmpty && producers.offset(ofKey: $0, of: command.author.user) == nil }
    }

    /// Returns the numbers of the messages that are left out, because their idempotency keys are known.
    private func appendMessages(to slot: Int, _ state: inout PartitionState, _ changes: inout [PartitionState.Effect])
        -> [Int]
    {
        var repeats: [Int] = []
        for (number, body) in command.messages.enumerated() {
            var publish = PublishCommand(room: room, body: body)
            if !command.keys.isEmpty {
                let key = command.keys[number]
                guard state.rooms[slot].producers.offset(ofKey: key, of: command.author.user) == nil else {
                    repeats.append(number)
                    continue
                }
                publish = PublishCommand(room: room, idempotencyKey: key, body: body, author: command.author)
            }
            let publication = state.append(publish, to: slot, index: index, ordinal: ordinal + UInt32(number))
            changes.append(.streamed(room, epoch: state.rooms[slot].epoch, publication))
        }
        return repeats
    }

    private func record(_ stream: StreamState, in slot: Int, _ state: inout PartitionState) {
        state.rooms[slot].stream = stream
        let last = state.rooms[slot].next - 1
        let now = state.now
        state.remember(producer: command.producer, key: [], of: command.author.user, offset: last, time: now, in: slot)
        state.vacancies.remove(slot)
        var due = state.rooms[slot].streamExpiry
        if command.producer != nil { due = min(due, now.later(by: ProducerRegistry.producerIdle)) }
        if due < state.expiries.key(of: slot) ?? .max { state.expiries.set(slot, to: due) }
    }

    /// Changes nothing. Without `inout`, the compiler copies the whole state for the call.
    private func receipt(_ verdict: StreamReceipt.Verdict, _ state: inout PartitionState, _ number: UInt64 = 0)
        -> PublishOutcome
    {
        let head = state.head(of: room)
        let end = state.stream(of: room, at: state.now)?.end
        let tail = Position(epoch: head.epoch, offset: end ?? head.next - 1)
        return .stream(StreamReceipt(tail: tail, producerNumber: number, verdict: verdict, isClosed: end != nil))
    }
}
