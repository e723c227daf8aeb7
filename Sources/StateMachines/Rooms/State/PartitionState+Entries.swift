import Primitives

/// Decodes a log entry, and passes each command to the code that decides it.
extension PartitionState {
    /// A command's position in the log: its entry, and how many publishes and moved runs precede it there.
    private struct Place {
        let index: LogIndex
        var publishes: UInt32 = 0
        var movedRuns: UInt32 = 0
    }

    /// Applies one committed entry of kind `.command`. Throws if this build cannot decode the entry. The replica must
    /// then stop, because it would differ from others if it skipped the entry.
    ///
    /// - Parameter needsEffects: if false, the effects of publishes may be left out.
    /// - Parameter mayHaveReaders: false if `hasReaders` is false for all rooms, which saves looking up their names.
    /// - Parameter hasReaders: whether a room's messages are worth caching. It has no effect on the replicated state.
    package mutating func apply(
        index: LogIndex,
        data: [UInt8],
        into effects: inout AppliedEffects,
        needsEffects: Bool,
        mayHaveReaders: Bool,
        hasReaders: (RoomName) -> Bool
    ) throws(DecodeError) {
        // Whatever the entry contains, this can only fail on the node whose driver has gone wrong.
        invariant(
            index > applied,
            "entries are applied once, in order",
            "\(partition): entry \(index) after \(applied)"
        )
        applied = index
        guard !data.isEmpty, try admit(index: index, data: data) else { return }
        let outcome = data.withUnsafeBytes { raw -> Result<Void, DecodeError> in
            do throws(DecodeError) {
                try applyCommands(raw, of: data, index: index, needsEffects: needsEffects, into: &effects)
                return .success(())
            } catch {
                return .failure(error)
            }
        }
        try outcome.get()
        if canSpill, case .some = folds.loaded { folds.loaded = nil }
        tails.trim { mayHaveReaders && hasReaders(roomIndex.name(of: $0)) }
        tails.evictExpired { rooms[$0].first }
    }

    /// The same with a plain list of effects.
    package mutating func apply(
        index: LogIndex,
        data: [UInt8],
        into list: inout [Effect],
        needsEffects: Bool = true,
        hasReaders: (RoomName) -> Bool = { _ in true }
    ) throws(DecodeError) {
        var effects = AppliedEffects()
        swap(&effects.listed, &list)
        defer {
            effects.listAll()
            swap(&effects.listed, &list)
        }
        try apply(
            index: index,
            data: data,
            into: &effects,
            needsEffects: needsEffects,
            mayHaveReaders: true,
            hasReaders: hasReaders
        )
    }

    /// Marks entries without commands (no-ops, membership changes) up to `index` as applied.
    package mutating func skip(to index: LogIndex) {
        applied = max(applied, index)
    }

    private mutating func applyCommands(
        _ raw: UnsafeRawBufferPointer,
        of data: [UInt8],
        index: LogIndex,
        needsEffects: Bool,
        into effects: inout AppliedEffects
    ) throws(DecodeError) {
        var reader = ByteReader(raw)
        let version = try reader.readByte()
        guard version == RoomEntryWriter.version else {
            throw .unknown(field: "command batch version", value: UInt64(version))
        }
        let time = try reader.readVarintInline()
        if time < now { indexing.clocks[index] = now } else { now = time }
        if format > PartitionFormat.first { milestones.noteEntry(bytes: data.count, at: index, clock: now) }
        var place = Place(index: index)
        let row = effects.entries.count
        while !reader.isAtEnd {
            let tag = try reader.readByte()
            guard tag == RoomEntryWriter.Tag.publish.rawValue else {
                effects.listAll()
                try applyOwnCommand(tag, from: &reader, of: data, at: &place, into: &effects.listed)
                continue
            }
            let origin = Origin(
                relay: RelayID(rawValue: try reader.read()),
                sequence: try reader.readVarintInline(),
                acknowledgedBelow: try reader.readVarintInline()
            )
            let count = Int(clamping: try reader.readVarintInline())
            let bytes = try reader.readRaw(count: count)
            let end = reader.position
            guard let plain = try PlainPublish(bytes), let slot = slot(accepting: plain, from: origin) else {
                effects.listAll()
                try applyRelayed(bytes, of: data[(end - count)..<end], from: origin, at: &place, into: &effects.listed)
                continue
            }
            let body = (end - plain.bodyLength)..<end
            let position = append(body: data[body], to: slot, index: index, ordinal: place.publishes)
            place.publishes += 1
            record(.appended(position), from: origin)
            guard needsEffects else {
                roomsTouched += 1
                continue
            }
            let nameStart = raw.baseAddress.unsafelyUnwrapped.distance(to: plain.room.baseAddress.unsafelyUnwrapped)
            if effects.entries.count == row { effects.entries.append(data) }
            effects.appends.append(
                AppliedEffects.Append(
                    relay: origin.relay,
                    sequence: origin.sequence,
                    position: position,
                    timestamp: now,
                    entry: row,
                    room: nameStart..<(nameStart + plain.room.count),
                    body: body
                )
            )
        }
    }

    /// Applies a relay's command that needs more than an append.
    @inline(never)
    private mutating func applyRelayed(
        _ bytes: UnsafeRawBufferPointer,
        of data: ArraySlice<UInt8>,
        from origin: Origin,
        at place: inout Place,
        into effects: inout [Effect]
    ) throws(DecodeError) {
        let index = place.index
        if RoomPart.isEncoded(in: bytes) {
            let part = try RoomPart(decoding: bytes, of: data)
            applyPart(part, from: origin, index: index, ordinal: place.movedRuns, into: &effects)
            if !part.publications.isEmpty { place.movedRuns += 1 }
        } else if OutboxStamp.isEncoded(in: bytes) {
            let command = try StampedCommand(decoding: bytes, of: data)
            applyStamped(command, from: origin, index: index, ordinal: &place.publishes, into: &effects)
        } else if RoomOperation.isEncoded(in: bytes) {
            let operation = try RoomOperation(decoding: bytes)
            applyOperation(operation, from: origin, index: index, ordinal: &place.publishes, into: &effects)
        } else {
            let command = try PublishCommand(decoding: bytes, of: data)
            applyPublish(command, from: origin, index: index, ordinal: place.publishes, into: &effects)
            place.publishes += 1
        }
    }

    /// Applies a command that an owner has written itself.
    @inline(never)
    private mutating func applyOwnCommand(
        _ tag: UInt8,
        from reader: inout ByteReader,
        of data: [UInt8],
        at place: inout Place,
        into effects: inout [Effect]
    ) throws(DecodeError) {
        switch RoomEntryWriter.Tag(rawValue: tag) {
        case .release:
            applyRelease(
                try Release(from: &reader, of: data),
                index: place.index,
                ordinal: place.publishes,
                into: &effects
            )
            place.publishes += 1
        case .change:
            applyChange(
                try PublishCommand(from: &reader, of: data),
                index: place.index,
                ordinal: place.publishes,
                into: &effects
            )
            place.publishes += 1
        case .cursors, .detailedCursors:
            let hasDetails = tag == RoomEntryWriter.Tag.detailedCursors.rawValue
            if hasDetails { adopt(PartitionFormat.identity) }
            let updates = try [CursorUpdate](from: &reader, hasDetails: hasDetails)
            effects.append(.cursorsMoved(updates.count { applyCursor($0) }))
        case .configure:
            let seed = try reader.read(UInt64.self)
            if epochSeed == 0 { epochSeed = seed }
            let table = try NamespaceTable.read(from: &reader, expecting: expectedNamespaces)
            eras.noteChange(from: namespaces, to: table)
            (namespaces, policies) = (table, [:])
            if table.hasEditableRooms { adopt(PartitionFormat.edit) }
            if table.hasReadMarkers { adopt(PartitionFormat.markers) }
            roomsTouched += rooms.count
            for slot in rooms.occupied {
                setPolicy(sharedPolicy(for: roomIndex.name(of: slot)), of: slot)
                // The next housekeeping removes what the new rules no longer retain.
                expiries.set(slot, to: 0)
            }
            reviewReadRooms()
        case .housekeeping:
            while let due = expiries.first, due.key <= now { expire(due.slot) }
            finishExpiry()
        case .expire: try applyExpire(&reader)
        case .recover:
            beginEpochs(try reader.read(UInt64.self))
        case .adopt:
            let format = try reader.readByte()
            guard format <= PartitionFormat.newest else {
                throw .unknown(field: "partition format", value: UInt64(format))
            }
            adopt(format)
        case .end:
            try applyDeletion(&reader, into: &effects)
        case .newEra:
            adopt(PartitionFormat.idempotency)
            eras.advanceChannels()
            effects.append(.roomsDeleted(0))
        case .move:
            let (end, clock, rooms) = try MovedRoom.readMove(&reader, of: data)
            let upTo = copy.mode == .following ? copy.map.endOfCommands(below: end) : end
            milestones.noteMove(at: place.index, clock: now)
            for room in rooms {
                applyMove(room, to: place.index, ordinal: place.movedRuns, upTo: upTo, clock: clock)
                place.movedRuns += UInt32(room.runs.count)
            }
            folds.noteSweep(upTo: FoldedRooms.LogStart(index: upTo, clock: clock))
            dropBelowFloor()
            effects.append(.moved(upTo: upTo))
        case .rewritten:
            let number = try reader.readVarint()
            let floor = logFloor
            erasures.noteRewritten(number, at: place.index, floor: floor)
        case .spill: apply(try SpillRecord(from: &reader, in: place.index), at: place.index)
        case .load: folds.loaded = try LoadedMessage(from: &reader)
        case .idempotencyLimit:
            adopt(PartitionFormat.idempotency)
            idempotencyLimit = try reader.readCount(limit: .max, "idempotency limit")
        case .publish, nil:
            throw .unknown(field: "command", value: UInt64(tag))
        }
    }

    /// Returns the room's slot if the message only has to be appended. Otherwise `applyPublish` decides.
    @inline(__always)
    private mutating func slot(accepting publish: PlainPublish, from origin: Origin) -> Int? {
        guard format >= PartitionFormat.identity, let slot = roomIndex.slot(of: publish.room),
            rooms[slot].takesPlainPublishes, relays.isFresh(origin.relay, origin.sequence)
        else { return nil }
        relays.resumeLooks(now: now)
        return slot
    }
}
