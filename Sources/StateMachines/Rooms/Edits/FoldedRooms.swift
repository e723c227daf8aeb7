import Primitives

/// The folded messages of a partition's editable rooms, by the rooms' slots. A room without any has no entry.
struct FoldedRooms: Sendable {
    /// A place in the log, and the log's time there.
    struct LogStart: Sendable {
        var index: LogIndex
        var clock: Timestamp
    }

    /// Below feature level 6, messages cannot be spilled. Above this size, those whose latest change is oldest are
    /// dropped instead. Replicas must agree on it.
    private static let formerBytesMax = 64 << 20
    /// Every append to a spilled message writes its body again. A larger one therefore stays while it is growing.
    private static let growingBytes = 16 << 10
    private static let growingTime: UInt64 = 5000

    private var rooms: [Int: FoldedRoom] = [:]
    /// By room: the time of its oldest resident message. Slots break ties, so that all replicas drop the same message.
    private var oldest = SlotQueue()
    /// The rooms with unfolded offsets, by slot.
    private var incomplete = SlotQueue()
    private(set) var residentMemory = 0
    /// For finding the spilled messages.
    private(set) var spilledMemory = 0
    private(set) var spilledLogBytes = 0
    /// No spilled body is in an earlier entry. Nil if there is none. Only a sweep advances it.
    private(set) var logStart: LogStart?
    /// Valid for the rest of the entry that is being applied.
    var loaded: LoadedMessage?

    var isEmpty: Bool { rooms.isEmpty }
    var slots: [Int] { rooms.keys.sorted() }
    var firstIncomplete: Int? { incomplete.first?.slot }

    subscript(slot: Int) -> FoldedRoom? { rooms[slot] }

    mutating func dropBeyondFormerLimit() {
        while residentMemory > FoldedRooms.formerBytesMax, let next = oldest.first {
            change(next.slot) { $0.dropOldest() }
        }
    }

    mutating func remove(_ slot: Int) { change(slot) { $0 = FoldedRoom(after: 0) } }

    /// Changes a room in place, because a copy would make each append cost as much as the whole message.
    ///
    /// - Parameter floor: for a room that has no entry yet.
    mutating func change(_ slot: Int, after floor: UInt64 = 0, _ body: (inout FoldedRoom) -> Void) {
        var (resident, spilled, logged) = (residentMemory, spilledMemory, spilledLogBytes)
        func tally(_ room: inout FoldedRoom, _ sign: Int) {
            resident += sign * room.resident.memory
            spilled += sign * room.spilled.memory
            logged += sign * room.spilled.logBytes
        }
        func measure(_ room: inout FoldedRoom) -> (time: Timestamp?, isComplete: Bool, isEmpty: Bool) {
            tally(&room, -1)
            body(&room)
            tally(&room, 1)
            return (room.resident.oldest?.time, room.unfolded == nil, room.isEmpty)
        }
        let room = measure(&rooms[slot, default: FoldedRoom(after: floor)])
        residentMemory = resident
        spilledMemory = spilled
        spilledLogBytes = logged
        if let time = room.time { oldest.set(slot, to: time, rank: UInt32(slot)) } else { oldest.remove(slot) }
        if room.isComplete { incomplete.remove(slot) } else { incomplete.set(slot, to: UInt64(slot)) }
        if room.isEmpty { rooms[slot] = nil }
        if spilledLogBytes == 0 { logStart = nil }
    }

    // MARK: Spilling

    /// Returns the least recently changed messages that take about `bytes` of memory, in groups that fit a record.
    func evictable(bytes: Int, at time: Timestamp) -> [(slot: Int, messages: [FoldedMessage])] {
        var groups: [(slot: Int, messages: [FoldedMessage])] = []
        var (queue, freed) = (oldest, 0)
        var nextVersions: [Int: UInt64] = [:]
        while freed < bytes, let slot = queue.first?.slot, let room = rooms[slot] {
            queue.remove(slot)
            var (messages, size): ([FoldedMessage], Int) = ([], 0)
            for message in room.resident.messages(in: .versions, from: nextVersions[slot] ?? 0) {
                let isRecent = message.time.later(by: FoldedRooms.growingTime) > time
                if message.isGrowing, isRecent, message.size > FoldedRooms.growingBytes { break }
                guard messages.count < SpillRecord.messagesMax, size < SpillRecord.bytesMax else {
                    nextVersions[slot] = message.version
                    queue.set(slot, to: message.time, rank: UInt32(slot))
                    break
                }
                messages.append(message)
                size += message.size
            }
            freed += size + messages.count * ResidentMessages.overheadPerMessage
            if !messages.isEmpty { groups.append((slot, messages)) }
        }
        return groups
    }

    /// Call it after a record in this entry was applied.
    mutating func noteSpill(at start: LogStart) { if logStart == nil, spilledLogBytes > 0 { logStart = start } }

    /// A sweep has relocated all bodies before this entry.
    mutating func noteSweep(upTo start: LogStart) { if logStart?.index ?? .max < start.index { logStart = start } }

    /// The state has come into another log.
    mutating func renumberEntries(_ local: (LogIndex) -> LogIndex) {
        guard let start = logStart else { return }
        logStart?.index = local(start.index)
        for slot in slots { rooms[slot]?.renumberEntries(local) }
    }

    // MARK: Snapshots

    func encode(into writer: inout ByteWriter, format: UInt8) {
        writer.writeVarint(UInt64(rooms.count))
        for slot in slots {
            writer.writeVarint(UInt64(slot))
            rooms[slot]?.encode(into: &writer, format: format)
        }
        if let logStart { writer.writeVarints(logStart.index, logStart.clock) }
    }

    init() {}

    init(from reader: inout ByteReader, of all: SlotMap<PartitionState.Room>, format: UInt8) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: all.count, "folded rooms")) {
            let slot = try reader.readCount(limit: all.count, "folded room")
            guard all.isOccupied(slot) else { throw .malformed("folded room") }
            let room = try FoldedRoom(from: &reader, next: all[slot].next, format: format)
            change(slot) { $0 = room }
        }
        if spilledLogBytes > 0 { logStart = try LogStart(index: reader.readVarint(), clock: reader.readVarint()) }
    }
}
