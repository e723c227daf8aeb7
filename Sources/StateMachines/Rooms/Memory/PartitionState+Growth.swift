import Primitives

/// Tells an owner which commands to refuse while a replica is short of memory.
///
/// Replicas cannot decide that when they apply a command, because their memory differs. The owner judges by the entries
/// that it has applied, and logs a `RoomOperation.refuse` in the command's place.
extension PartitionState {
    /// About how much memory a room with one message takes.
    package static let bytesPerRoom = 300

    /// Returns the command that replaces a relay's command at this pressure, or nil if that one is admitted.
    ///
    /// - Parameter isExempt: true for the rooms in which the nodes keep their own records.
    package mutating func refusal(
        of command: ArraySlice<UInt8>,
        at pressure: MemoryPressure,
        isExempt: (RoomName) -> Bool
    ) -> RoomOperation? {
        guard let (room, growth) = command.withUnsafeBytes({ try? growth(ofEncoded: $0, of: command) }),
            !isExempt(room), let refused = growth.first(where: { $0.isRefused(at: pressure) })
        else { return nil }
        return .refuse(room, refused)
    }

    /// Whether a consumer that has no cursor in the room is refused one. Webhooks are not: without a cursor, the room
    /// would not keep their messages.
    package func refusesCursor(_ consumer: [UInt8], in room: RoomName, at pressure: MemoryPressure) -> Bool {
        Growth.cursor.isRefused(at: pressure) && !ConsumerName.isInternal(consumer) && cursor(consumer, in: room) == nil
    }

    /// The room that a publish is about to create, unless a limit of its user may forbid that.
    package func newRoom(of command: ArraySlice<UInt8>) -> RoomName? {
        guard case .publish(let publish)? = command.withUnsafeBytes({ try? content(ofEncoded: $0, of: command) }) else {
            return nil
        }
        let isNew = !contains(publish.room) && publish.changeTerms == nil && publish.author.limits.rooms == 0
        return isNew ? publish.room : nil
    }

    private func content(ofEncoded raw: UnsafeRawBufferPointer, of command: ArraySlice<UInt8>) throws(DecodeError)
        -> StampedCommand.Content
    {
        if RoomOperation.isEncoded(in: raw) { return .operation(try RoomOperation(decoding: raw)) }
        guard OutboxStamp.isEncoded(in: raw) else { return .publish(try PublishCommand(decoding: raw, of: command)) }
        let stamped = try StampedCommand(decoding: raw, of: command)
        return outboxes.hasOutcome(of: stamped.stamp) ? .nothing : stamped.content
    }

    /// Returns the command's room, and everything that the command would add to it.
    private mutating func growth(
        ofEncoded raw: UnsafeRawBufferPointer,
        of command: ArraySlice<UInt8>
    ) throws(DecodeError) -> (RoomName, [Growth])? {
        if RoomPart.isEncoded(in: raw) {
            let room = try RoomPart(decoding: raw, of: command).room
            return (room, contains(room) ? [.message] : [.room])
        }
        switch try content(ofEncoded: raw, of: command) {
        case .nothing: return nil
        case .publish(let publish): return (publish.room, growth(of: publish))
        case .operation(.schedule(let room, let message, let delay)):
            return (room, growth(of: message, in: room, delay: delay))
        case .operation(.stream(let room, let stream)): return (room, growth(of: stream, in: room))
        case .operation(.markRead(let room, let user, _)):
            return (room, marker(of: user, in: room) == 0 ? [.cursor] : [])
        case .operation: return nil
        }
    }

    private mutating func growth(of command: PublishCommand) -> [Growth] {
        let isChange = command.changeTerms != nil
        guard let slot = roomIndex[command.room] else { return isChange ? [] : [.room] }
        let user = command.author.user
        guard !isRepeat(command.producer, key: command.idempotencyKey, of: user, in: slot) else { return [] }
        var growth: [Growth] = []
        if isChange {
            guard (try? MessageBody(decoding: command.body))?.change?.kind != .remove else { return [] }
            growth.append(.change)
        } else if command.terms != nil, let key = MessageBody.key(of: command.body) {
            guard !MessageBody.isRemoval(command.body) else { return [] }
            let former = tables.table(in: slot)?.stored(key)
            if command.body.count > former?.bytes ?? 0 { growth.append(former == nil ? .row : .change) }
        }
        if isNew(command.producer, of: user, in: slot) { growth.append(.producer) }
        if !command.idempotencyKey.isEmpty { growth.append(.idempotencyKey) }
        return growth + [.message]
    }

    private func growth(of message: ScheduledMessage, in room: RoomName, delay: UInt64) -> [Growth] {
        let key = message.idempotencyKey[...]
        if let slot = roomIndex[room], isRepeat(nil, key: key, of: message.author.user, in: slot) { return [] }
        let fingerprint = ScheduleReceipts.fingerprint(of: message, in: room, delay: delay)
        if let fingerprint, receipts[fingerprint] != nil { return [] }
        return [schedule.serial(of: message.id, in: room) == nil ? .scheduledMessage : .change]
    }

    private func growth(of command: StreamCommand, in room: RoomName) -> [Growth] {
        guard let slot = roomIndex[room] else {
            return command.action == .create || command.action == .appendOrCreate ? [.room] : []
        }
        let user = command.author.user
        guard command.action != .delete, !isRepeat(command.producer, key: [], of: user, in: slot) else { return [] }
        var growth: [Growth] = isNew(command.producer, of: user, in: slot) ? [.producer] : []
        let newKeys = command.keys.filter { !isRepeat(nil, key: $0, of: user, in: slot) }
        if newKeys.contains(where: { !$0.isEmpty }) { growth.append(.idempotencyKey) }
        if command.keys.isEmpty ? !command.messages.isEmpty : !newKeys.isEmpty { growth.append(.message) }
        return growth
    }

    /// A retry adds nothing, and its client must learn that the first attempt has succeeded.
    private func isRepeat(_ producer: ProducerStamp?, key: ArraySlice<UInt8>, of user: UserKey, in slot: Int) -> Bool {
        guard producer != nil || !key.isEmpty else { return false }
        let verdict = rooms[slot].producers.verdict(producer: producer, key: key, of: user, epoch: 0, limits: limits)
        return verdict?.isRefusal == false
    }

    private func isNew(_ producer: ProducerStamp?, of user: UserKey, in slot: Int) -> Bool {
        producer.map { !rooms[slot].producers.knows(producer: $0.id, of: user) } ?? false
    }
}
