import DequeModule
import Primitives

extension PartitionState {
    private var hasSlots: Bool { format > PartitionFormat.first }
    private var hasIdentity: Bool { format >= PartitionFormat.identity }

    /// Encodes the state at `applied`, without the messages. Equal replicas produce equal bytes.
    ///
    /// Formats:
    /// - 1 can only be read.
    /// - 2 stores for each cursor whether it belongs to a former epoch.
    /// - 3 adds eras and free room slots, and stores for each anchor whether its messages were moved.
    /// - 4 stores for each cursor whether it has no user yet.
    /// - 5 adds former epochs, the details of cursors, schedule receipts, and the users of rooms, producers,
    ///   idempotency keys and scheduled messages.
    /// - 6 adds the state of durable streams.
    /// - 7 adds how far the streams of key partitions have got.
    /// - 8 adds the folded messages of editable rooms.
    /// - 9 adds the erasures.
    /// - 10 adds the claims and receipts of PostgreSQL outboxes.
    /// - 11 adds when the rows of those receipts were created.
    /// - 12 adds who last changed each folded message.
    /// - 13 adds which erasures are finished.
    /// - 14 adds the folded messages that are spilled to the log, and the offsets that have yet to be folded.
    /// - 15 adds the rooms that have copies.
    /// - 16 adds the limit for idempotency keys, and the eras of plain channels.
    /// - 17 adds read markers, the messages that they count, and each room's latest `MessageVersion`.
    ///
    /// The schedule and the tables follow at the end once they are used, which requires feature level 3.
    ///
    /// - Parameter withIndex: appends the index by room, which requires feature level 5 and differs between replicas.
    package func encodeSnapshot(withIndex: Bool = false) -> [UInt8] {
        var writer = ByteWriter(capacity: 64 + roomCount * 96 + tableBytes + tableBytes / 4 + idempotencyBytes / 2)
        encode(withIndex: withIndex, into: &writer) { _ in }
        return writer.bytes
    }

    /// Hands the bytes of `encodeSnapshot` over piece by piece, so that they are never all in memory.
    package func encodeSnapshot(withIndex: Bool = false, _ take: ([UInt8]) -> Void) {
        var writer = ByteWriter()
        encode(withIndex: withIndex, into: &writer) { writer in
            guard writer.count >= 1 << 17 else { return }
            take(writer.bytes)
            writer.bytes.removeAll(keepingCapacity: true)
        }
        take(writer.bytes)
    }

    private func encode(withIndex: Bool, into writer: inout ByteWriter, wrote: (inout ByteWriter) -> Void) {
        assertDerivedState()
        copy.encode(into: &writer)
        writer.write(format)
        writer.writeVarint(UInt64(partition.rawValue))
        writer.writeVarint(applied)
        writer.writeVarint(now)
        writer.write(epochSeed)
        writer.write(UInt8(namespaces == nil ? 0 : 1))
        namespaces?.encode(into: &writer)
        if keepsAllKeys { writer.writeVarint(UInt64(idempotencyLimit)) }
        writer.writeVarint(UInt64(rooms.count))
        if hasSlots {
            writer.writeVarint(UInt64(freeSlots.count))
            for slot in freeSlots { writer.writeVarint(UInt64(slot)) }
            eras.encode(into: &writer)
            if format >= PartitionFormat.idempotency { writer.writeVarint(eras.channelEras) }
            milestones.encode(into: &writer)
        }
        let kinds = StateKind.allCases
        for slot in rooms.occupied {
            let room = rooms[slot]
            for kind in kinds { encode(kind, of: room, in: slot, into: &writer) }
            wrote(&writer)
        }
        for kind in kinds {
            encode(kind, isLast: !withIndex, into: &writer)
            wrote(&writer)
        }
        if withIndex { encodeIndex(into: &writer, wrote: wrote) }
    }

    /// A hash of the whole state. Replicas with the same applied index must agree (check j of the history checker).
    package var digest: UInt64 {
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        encodeSnapshot { for byte in $0 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 } }
        return hash
    }

    /// A replica that starts from the snapshot derives these from its rooms, and must reach the same decisions.
    private func assertDerivedState() {
        assert(roomIndex.count + freeSlots.count == rooms.count, "each slot has a room or is free")
        assert(rooms.occupied.allSatisfy { roomIndex[roomIndex.name(of: $0)] == $0 }, "a name leads to its room")
        assert(rooms.reduce(0) { $0 + $1.retainedBytes } == retainedBytes, "each retained message is counted once")
        assert(
            rooms.reduce(into: IdempotencyUsage()) { $0.replace(IdempotencyUsage(), with: $1.producers.usage) }
                == idempotencyUsage,
            "each idempotency key is counted once"
        )
        assert(
            rooms.indices.allSatisfy { logStarts.key(of: $0) == rooms[$0].logStart },
            "the log's floor accounts for every room"
        )
    }

    private func encode(_ kind: StateKind, of room: Room, in slot: Int, into writer: inout ByteWriter) {
        switch kind {
        case .rooms:
            writer.writeBytes(roomIndex.name(of: slot).bytes)
            writer.write(room.epoch)
        case .messages:
            writer.writeVarint(room.first)
            writer.writeVarint(room.next)
            writer.writeVarint(room.bytes)
            writer.writeVarint(room.lastTime)
            writer.writeVarint(UInt64(room.anchors.count))
            for anchor in room.anchors {
                writer.writeVarint(anchor.offset)
                writer.writeVarint(anchor.index)
                writer.writeVarint(UInt64(anchor.ordinal))
                writer.writeVarint(anchor.timestamp)
                writer.writeVarint(anchor.bytesBefore)
                if hasSlots { writer.write(UInt8(anchor.isMoved ? 1 : 0)) }
            }
            if hasIdentity {
                room.lineage.encode(into: &writer)
                writer.writeVarint(room.creator.rawValue)
            }
            if format >= PartitionFormat.stream {
                writer.write(UInt8(room.stream == nil ? 0 : 1))
                room.stream?.encode(into: &writer)
            }
        case .deduplication:
            room.producers.encode(into: &writer, withUsers: hasIdentity)
            if format >= PartitionFormat.markers {
                writer.write(UInt8(room.version == nil ? 0 : 1))
                room.version?.encode(into: &writer)
            }
        case .cursors:
            writer.writeVarint(UInt64(room.cursors.count))
            for cursor in room.cursors.rows {
                writer.writeBytes(cursor.consumer)
                writer.writeVarint(cursor.offset)
                writer.writeVarint(cursor.lastTime)
                writer.write(UInt8(cursor.isOfFormerEpoch ? 1 : 0) | (cursor.isUnowned ? 2 : 0))
                if hasIdentity { cursor.details.encode(into: &writer) }
            }
            if room.policy.keepsReadMarkers { readRooms[slot].encode(into: &writer) }
        case .scheduled, .tableKeys, .keys, .functions, .users, .revocations: break
        }
    }

    /// Encodes what the partition keeps for all rooms together. Unused parts are left out if nothing follows them.
    private func encode(_ kind: StateKind, isLast: Bool, into writer: inout ByteWriter) {
        switch kind {
        case .deduplication:
            relays.encode(into: &writer)
            if format >= PartitionFormat.forward { forwarded.encode(into: &writer) }
            if format >= PartitionFormat.outbox { outboxes.encode(into: &writer, format: format) }
            writer.writeVarint(UInt64(rejected.count))
            for row in rejected {
                writer.writeVarint(row.index)
                writer.writeVarint(UInt64(row.ordinal))
            }
        case .scheduled:
            if hasIdentity { receipts.encode(into: &writer) }
            if !schedule.isUnused || !tables.isEmpty || !isLast {
                schedule.encode(into: &writer, withUsers: hasIdentity)
            }
        case .tableKeys: if !tables.isEmpty || !isLast { encodeTables(into: &writer) }
        case .messages:
            if mayHaveChanges { folds.encode(into: &writer, format: format) }
            if format >= PartitionFormat.erasure { erasures.encode(into: &writer) }
            if format >= PartitionFormat.finish { erasures.encodeStages(into: &writer) }
            if format >= PartitionFormat.origin {
                writer.writeVarint(UInt64(roomsWithCopies.count))
                for room in roomsWithCopies.sorted(by: RoomName.precedes) { writer.writeBytes(room.bytes) }
            }
        case .rooms, .cursors, .keys, .functions, .users, .revocations: break
        }
    }

    package init(
        partition: PartitionID,
        snapshot: [UInt8],
        tailBytesMax: Int = 4 << 20,
        hashSeed: UInt64 = 0
    ) throws(DecodeError) {
        self.init(partition: partition, tailBytesMax: tailBytesMax, hashSeed: hashSeed)
        var decoded = self
        let outcome = snapshot.withUnsafeBytes { raw -> Result<Void, DecodeError> in
            do throws(DecodeError) {
                try decoded.restore(raw)
                return .success(())
            } catch {
                return .failure(error)
            }
        }
        try outcome.get()
        self = decoded
    }

    private mutating func restore(_ raw: UnsafeRawBufferPointer) throws(DecodeError) {
        var reader = ByteReader(raw)
        copy = try CopyState(from: &reader)
        let version = try reader.readByte()
        guard (1...PartitionFormat.newest).contains(version) else {
            throw .unknown(field: "partition snapshot version", value: UInt64(version))
        }
        format = max(version, PartitionFormat.first)
        guard try reader.readVarint() == UInt64(partition.rawValue) else { throw .malformed("snapshot's partition") }
        applied = try reader.readVarint()
        now = try reader.readVarint()
        epochSeed = try reader.read()
        if try reader.readByte() == 1 { namespaces = try NamespaceTable(from: &reader) }
        if keepsAllKeys { idempotencyLimit = try reader.readCount(limit: .max, "idempotency limit") }
        // A room takes several bytes, a free slot at least one.
        let count = try reader.readCount(limit: min(1 << 30, reader.remaining), "rooms")
        rooms = SlotMap(blank: .free, slots: count)
        var isFree = [Bool](repeating: false, count: count)
        if hasSlots {
            for _ in 0..<(try reader.readCount(limit: count, "free slots")) {
                let slot = try reader.readCount(limit: count, "free slot")
                guard slot < count, !isFree[slot] else { throw .malformed("free slot") }
                isFree[slot] = true
                freeSlots.append(Int32(slot))
            }
            eras = try RoomEras(from: &reader)
            if format >= PartitionFormat.idempotency { try eras.readChannelEras(from: &reader) }
            milestones = try LogMilestones(from: &reader)
        }
        for slot in rooms.indices where !isFree[slot] {
            let name = RoomName(try reader.readBytes(limit: 1024, "room"))
            var room = Room(name: name, epoch: try reader.read(), policy: sharedPolicy(for: name))
            room.first = try reader.readVarint()
            room.next = try reader.readVarint()
            room.bytes = try reader.readVarint()
            room.lastTime = try reader.readVarint()
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "anchors")) {
                let (offset, index) = (try reader.readVarint(), try reader.readVarint())
                let ordinal = UInt32(clamping: try reader.readVarint())
                room.anchors.append(
                    Anchor(
                        offset: offset,
                        timestamp: try reader.readVarint(),
                        bytesBefore: try reader.readVarint(),
                        index: index,
                        ordinal: ordinal,
                        isMoved: hasSlots ? try reader.readByte() != 0 : false
                    )
                )
            }
            if hasIdentity {
                room.lineage = try EpochLineage(from: &reader)
                room.creator = UserKey(rawValue: try reader.readVarint())
                countRooms(of: room.creator, by: 1)
            }
            if format >= PartitionFormat.stream, try reader.readByte() != 0 {
                room.stream = try StreamState(from: &reader)
            }
            room.producers = try ProducerRegistry(from: &reader, withUsers: hasIdentity, hashSeed: hashSeed)
            if format >= PartitionFormat.markers, try reader.readByte() != 0 {
                room.version = try MessageVersion(from: &reader)
            }
            for _ in 0..<(try reader.readCount(limit: PartitionState.cursorsPerRoom, "cursors")) {
                let consumer = try reader.readBytes(limit: ConsumerName.limit, "consumer")
                let offset = try reader.readVarint()
                let lastTime = try reader.readVarint()
                let flags = version == 1 ? 0 : try reader.readByte()
                room.cursors.append(
                    RoomCursors.Cursor(
                        consumer: consumer,
                        offset: offset,
                        lastTime: lastTime,
                        isOfFormerEpoch: flags & 1 != 0,
                        isUnowned: flags & 2 != 0,
                        details: hasIdentity ? try CursorDetails(from: &reader) : CursorDetails()
                    )
                )
            }
            if room.policy.keepsReadMarkers { readRooms.insert(try ReadRoom(from: &reader), at: slot) }
            let isSound =
                room.epoch != 0 && room.first <= room.next && room.next < 1 << 40 && room.bytes < 1 << 50
                && room.anchors.allSatisfy { $0.offset < room.next && $0.bytesBefore <= room.bytes }
            guard isSound, roomIndex[name] == nil else { throw .malformed("room") }
            roomIndex.insert(name, at: slot)
            rooms.insert(room, at: slot)
            noteLogStart(slot)
            // The next housekeeping finds everything that is due, by time or by new rules.
            expiries.set(slot, to: 0)
            if room.isEmpty { vacancies.set(slot, to: now) }
            retainedBytes += room.retainedBytes
            idempotencyUsage.replace(IdempotencyUsage(), with: room.producers.usage)
        }
        reviewReadRooms()
        if mayHaveChanges { folds = try FoldedRooms(from: &reader, of: rooms, format: format) }
        if format >= PartitionFormat.erasure { erasures = try ErasureLedger(from: &reader) }
        if format >= PartitionFormat.finish { try erasures.restoreStages(from: &reader) }
        if format >= PartitionFormat.origin {
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "rooms with copies")) {
                roomsWithCopies.insert(RoomName(try reader.readBytes(limit: 1024, "room")))
            }
        }
        relays = try RelayStreams(from: &reader)
        if format >= PartitionFormat.forward { forwarded = try ForwardedMessages(from: &reader) }
        if format >= PartitionFormat.outbox { outboxes = try OutboxLedger(from: &reader, format: format) }
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "rejected")) {
            rejected.append(
                Rejected(index: try reader.readVarint(), ordinal: UInt32(clamping: try reader.readVarint()))
            )
        }
        if hasIdentity { receipts = try ScheduleReceipts(from: &reader, hashSeed: hashSeed) }
        if !reader.isAtEnd { schedule = try Schedule(from: &reader, withUsers: hasIdentity) }
        if !reader.isAtEnd { try restoreTables(from: &reader) }
        restoreIndex(from: &reader)
    }
}
