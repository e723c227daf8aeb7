import DequeModule

/// The newest messages of a partition's rooms, cached for clients that resume or catch up. Not replicated.
///
/// Every message passes through a short queue, from which a new owner can serve what was in flight during a failover.
/// After that, only rooms with readers keep their messages. Those that had to be read from the log are put back.
struct RoomTails: Sendable {
    private struct Row {
        var slot: Int32
        var bytes: Int32
        var offset: UInt64
    }

    /// Oldest first. A row may outlive its message, and counts until it leaves the queue.
    private struct Queue {
        private var rows: Deque<Row> = []
        private(set) var bytes = 0

        var oldest: Row? { rows.first }

        mutating func append(_ row: Row) {
            rows.append(row)
            bytes += Int(row.bytes)
        }

        mutating func pop(ifAbove limit: Int) -> Row? {
            guard bytes > limit, let row = rows.popFirst() else { return nil }
            bytes -= Int(row.bytes)
            return row
        }
    }

    private struct Tail {
        /// Consecutive, and ending with the room's newest message.
        var messages: Deque<Publication> = []
        /// The offset of `messages[0]`.
        var first: UInt64 = 0

        mutating func append(_ publication: Publication) {
            if publication.offset != first + UInt64(messages.count) { self = Tail(first: publication.offset) }
            messages.append(publication)
        }

        func position(of offset: UInt64) -> Int? {
            offset >= first && offset - first < UInt64(messages.count) ? Int(offset - first) : nil
        }

        mutating func removeFirst(_ count: Int) {
            for _ in 0..<count { messages.removeFirst() }
            first += UInt64(count)
        }

        /// Copies a body out of its log entry, which would otherwise stay in memory with the messages of other rooms.
        mutating func detach(at row: Int) { messages[row].body = Array(messages[row].body)[...] }
    }

    private static let recentLimit = 32 << 10
    private static let overheadPerMessage = 72
    /// A tail and its allocations, which take more than a short message.
    private static let overheadPerTail = 144

    let limit: Int
    /// Only those that have messages.
    private var tails = SlotMap(blank: Tail())
    private var recent = Queue()
    private var kept = Queue()

    init(limit: Int) { self.limit = limit }

    var bytes: Int { recent.bytes + kept.bytes }

    /// The room's messages from `offset` on, or nil if that one is not cached.
    func messages(of slot: Int, from offset: UInt64) -> Slice<Deque<Publication>>? {
        guard let start = tails[slot].position(of: offset) else { return nil }
        return tails[slot].messages[start...]
    }

    mutating func append(_ publication: Publication, to slot: Int) {
        if !tails.isOccupied(slot) { tails.insert(Tail(), at: slot) }
        tails[slot].append(publication)
        let bytes = Int32(clamping: publication.body.count + RoomTails.overheadPerMessage)
        recent.append(Row(slot: Int32(slot), bytes: bytes, offset: publication.offset))
    }

    /// Puts messages from the log in front of the cached ones, unless that would leave a gap before the room's `next`
    /// offset, or take more than half of the cache.
    mutating func refill(_ slot: Int, with found: [Publication], next: UInt64) {
        let end = tails[slot].messages.isEmpty ? next : tails[slot].first
        let missing = found.prefix { $0.offset < end }
        let bytes = missing.reduce(0) { $0 + $1.body.count + RoomTails.overheadPerMessage }
        guard let first = missing.first?.offset, bytes <= min(limit / 2, limit - RoomTails.recentLimit),
            missing.lazy.map({ $0.offset }).elementsEqual(first..<end)
        else { return }
        let isNew = !tails.isOccupied(slot)
        if isNew { tails.insert(Tail(), at: slot) }
        tails[slot].messages.prepend(contentsOf: missing)
        tails[slot].first = first
        let cost = bytes + (isNew ? RoomTails.overheadPerTail : 0)
        kept.append(Row(slot: Int32(slot), bytes: Int32(clamping: cost), offset: end - 1))
        evict()
    }

    /// Remaining rows may evict messages of the slot's next room early, which only costs a read of the log.
    mutating func removeAll(of slot: Int) { tails.remove(slot) }

    mutating func trim(hasReaders: (_ slot: Int) -> Bool) {
        while var row = recent.pop(ifAbove: min(limit, RoomTails.recentLimit)) {
            let slot = Int(row.slot)
            guard let position = tails[slot].position(of: row.offset) else { continue }
            if limit > RoomTails.recentLimit, hasReaders(slot) {
                tails[slot].detach(at: position)
                if position == 0 { row.bytes = Int32(clamping: Int(row.bytes) + RoomTails.overheadPerTail) }
                kept.append(row)
            } else {
                remove(through: row)
            }
        }
        evict()
    }

    /// Drops the oldest messages for as long as their rooms no longer retain them, so that a short retention does not
    /// slowly fill the cache with messages that nobody can read.
    mutating func evictExpired(firstOffset: (_ slot: Int) -> UInt64) {
        while let row = kept.oldest, case let slot = Int(row.slot),
            row.offset < firstOffset(slot) || tails[slot].position(of: row.offset) == nil
        {
            _ = kept.pop(ifAbove: 0)
            remove(through: row)
        }
    }

    private mutating func evict() {
        while let row = kept.pop(ifAbove: limit - recent.bytes) { remove(through: row) }
    }

    /// Removes the row's message, and the earlier ones of its room.
    private mutating func remove(through row: Row) {
        let slot = Int(row.slot)
        guard let last = tails[slot].position(of: row.offset) else { return }
        guard last + 1 < tails[slot].messages.count else { return tails.remove(slot) }
        tails[slot].removeFirst(last + 1)
    }
}
