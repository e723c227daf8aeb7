import Primitives

/// The scheduled messages of one partition. They are kept in memory and in snapshots rather than in the log, because a
/// reminder for next year must not retain a year of the log.
package struct Schedule: Sendable {
    /// The limit for all messages of a partition, each counted with `overhead`. It decides outcomes, so it may only
    /// change with a feature level.
    package static let bytesMax = 64 << 20
    private static let overhead = 256

    struct Row: Sendable {
        var room: RoomName
        var message: ScheduledMessage
        /// Distinguishes the message from one that replaces it.
        var serial: UInt64

        var position: SchedulePosition { SchedulePosition(due: message.due, serial: serial) }
        fileprivate var weight: Int {
            room.count + message.id.count + message.idempotencyKey.count + message.body.count + Schedule.overhead
        }
    }

    /// By slot. Slots may differ between replicas, so nothing may depend on them.
    private var rows: [Row?] = []
    private var freeSlots: [Int] = []
    private var slots: [RoomName: [[UInt8]: Int]] = [:]
    /// By time. An owner takes messages out when it proposes to publish them.
    private var queue = SlotQueue()
    /// The messages that an owner has found due while their rooms could not be created. They are not in `queue`.
    private var blocked = SlotQueue()
    private var lastSerial: UInt64 = 0
    private(set) var bytes = 0

    var count: Int { rows.count - freeSlots.count }
    var blockedCount: Int { blocked.count }
    var rooms: [RoomName] { Array(slots.keys) }
    var isUnused: Bool { lastSerial == 0 }
    /// The due time of the first message in `queue`.
    var nextDue: Timestamp? { queue.first?.key }

    /// Adds a message, or replaces the one with its id. Returns false, and changes nothing, if the schedule is full.
    mutating func add(_ message: ScheduledMessage, to room: RoomName) -> Bool {
        let row = Row(room: room, message: message, serial: lastSerial + 1)
        let replaced = slots[room]?[message.id].flatMap { rows[$0]?.weight } ?? 0
        guard bytes - replaced + row.weight <= Schedule.bytesMax else { return false }
        lastSerial += 1
        _ = remove(message.id, from: room)
        insert(row)
        return true
    }

    private mutating func insert(_ row: Row) {
        assert(serial(of: row.message.id, in: row.room) == nil, "a room has one message with each id")
        let slot = freeSlots.popLast() ?? rows.count
        if slot == rows.count { rows.append(row) } else { rows[slot] = row }
        slots[row.room, default: [:]][row.message.id] = slot
        bytes += row.weight
        enqueue(row, slot)
    }

    private mutating func enqueue(_ row: Row, _ slot: Int) {
        queue.set(slot, to: row.message.due, rank: UInt32(truncatingIfNeeded: row.serial))
    }

    func hasMessages(for room: RoomName) -> Bool { slots[room] != nil }

    func bytes(of room: RoomName) -> Int { slots[room]?.values.reduce(0) { $0 + (rows[$1]?.weight ?? 0) } ?? 0 }

    /// Looks at all messages.
    func ids(where isChosen: (Row) -> Bool) -> [(room: RoomName, id: [UInt8])] {
        var found: [(room: RoomName, id: [UInt8])] = []
        for case let row? in rows where isChosen(row) { found.append((row.room, row.message.id)) }
        return found
    }

    func serial(of id: [UInt8], in room: RoomName) -> UInt64? { slots[room]?[id].flatMap { rows[$0]?.serial } }

    /// Returns the message if it was there.
    mutating func remove(_ id: [UInt8], from room: RoomName) -> ScheduledMessage? {
        guard let slot = slots[room]?.removeValue(forKey: id), let row = rows[slot].take() else { return nil }
        if slots[room]?.isEmpty == true { slots[room] = nil }
        queue.remove(slot)
        blocked.remove(slot)
        freeSlots.append(slot)
        bytes -= row.weight
        assert((count == 0) == (bytes == 0), "each message is counted once")
        assert(queue.count + blocked.count <= count, "a message is due or blocked, and never both")
        if count == 0 { (rows, freeSlots, slots, queue, blocked) = ([], [], [:], SlotQueue(), SlotQueue()) }
        return row.message
    }

    // MARK: For the owner

    /// Returns the first message that is due. It stays in the schedule, but is not returned again.
    mutating func takeDue(at time: Timestamp) -> Row? {
        guard let first = queue.first, first.key <= time else { return nil }
        queue.remove(first.slot)
        return rows[first.slot]
    }

    /// The room of the message that `takeDue` would return.
    func dueRoom(at time: Timestamp) -> RoomName? { queue.first.flatMap { $0.key <= time ? rows[$0.slot]?.room : nil } }

    /// Sets the first message aside until it is unblocked.
    mutating func blockFirst() {
        guard let (slot, due) = queue.first, let row = rows[slot] else { return }
        queue.remove(slot)
        blocked.set(slot, to: due, rank: UInt32(truncatingIfNeeded: row.serial))
    }

    /// Unblocks the room of the first blocked message, unless another message comes before that one.
    mutating func unblockFirst() {
        guard let row = blocked.first.flatMap({ rows[$0.slot] }) else { return }
        if let other = queue.first.flatMap({ rows[$0.slot] }), other.position < row.position { return }
        unblock(row.room)
    }

    mutating func unblock(_ room: RoomName) {
        guard blocked.count > 0, let all = slots[room] else { return }
        for slot in all.values where blocked.key(of: slot) != nil {
            blocked.remove(slot)
            if let row = rows[slot] { enqueue(row, slot) }
        }
    }

    /// Makes the messages that were taken or blocked due again.
    mutating func putBack() {
        blocked = SlotQueue()
        guard queue.count < count else { return }
        for slot in rows.indices where queue.key(of: slot) == nil {
            if let row = rows[slot] { enqueue(row, slot) }
        }
    }

    /// Looks at all messages of the room once, but sorts no more than twice `limit` at a time.
    func page(of room: RoomName, after position: SchedulePosition, limit: Int) -> SchedulePage {
        let all = slots[room] ?? [:]
        let limit = min(max(limit, 1), SchedulePage.limitMax)
        var first: [(position: SchedulePosition, slot: Int)] = []
        var bound = SchedulePosition(due: .max, serial: .max)
        var later = 0
        func trim() {
            first.sort { $0.position < $1.position }
            first.removeLast(max(0, first.count - limit))
        }
        for slot in all.values {
            guard let own = rows[slot]?.position, own > position else { continue }
            later += 1
            guard own < bound else { continue }
            first.append((own, slot))
            guard first.count == 2 * limit else { continue }
            trim()
            bound = first[limit - 1].position
        }
        trim()
        var page = SchedulePage(total: UInt64(all.count), messages: [])
        var size = 0
        for (own, slot) in first where size < SchedulePage.bytesMax {
            guard let row = rows[slot] else { continue }
            size += row.weight
            page.messages.append(row.message)
            page.next = page.messages.count < later ? own : nil
        }
        return page
    }

    // MARK: Encoding

    func encode(into writer: inout ByteWriter, withUsers: Bool) {
        writer.writeVarint(lastSerial)
        writer.writeVarint(UInt64(count))
        for row in rows.compactMap({ $0 }).sorted(by: { $0.serial < $1.serial }) {
            writer.writeVarint(row.serial)
            writer.writeBytes(row.room.bytes)
            row.message.encode(into: &writer)
            if withUsers { row.message.author.encode(into: &writer) }
        }
    }

    init() {}

    init(from reader: inout ByteReader, withUsers: Bool) throws(DecodeError) {
        lastSerial = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "scheduled messages")) {
            let number = try reader.readVarint()
            let room = RoomName(try reader.readBytes(limit: 1024, "room"))
            var message = try ScheduledMessage(from: &reader)
            if withUsers { message.author = try Author(from: &reader) }
            guard number <= lastSerial, serial(of: message.id, in: room) == nil else { throw .malformed("schedule") }
            insert(Row(room: room, message: message, serial: number))
        }
    }
}
