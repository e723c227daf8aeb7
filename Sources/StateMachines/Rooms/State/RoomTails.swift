import DequeModule
import Primitives

/// The newest messages of a partition's rooms, cached for clients that resume or catch up. Not replicated.
///
/// Every message passes through a short queue, from which a new owner can serve what was in flight during a failover.
/// After that, only rooms with readers keep their messages, each in its *tail*. Those that had to be read from the log
/// are put back. A read searches the short queue, so a room without readers needs nothing of its own.
struct RoomTails: Sendable {
    private struct Row {
        var slot: Int32
        var bytes: Int32
        var offset: UInt64
    }

    /// A message in the short queue. It counts until it leaves the queue, even if it was removed before.
    private struct Recent {
        /// Negative if the message was removed.
        var slot: Int32
        var bytes: Int32
        var offset: UInt64
        var timestamp: Timestamp
        var body: ArraySlice<UInt8>

        var publication: Publication { Publication(offset: offset, timestamp: timestamp, body: body) }
    }

    private struct Tail {
        /// Consecutive. The room's later messages are all in the short queue.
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
    }

    private static let recentLimit = 32 << 10
    private static let overheadPerMessage = 72
    /// A tail and its allocations, which take more than a short message.
    private static let overheadPerTail = 144

    let limit: Int
    /// Only those that have messages.
    private var tails = SlotMap(blank: Tail())
    private var recent = Ring<Recent>()
    private var recentBytes = 0
    /// What is in the tails, oldest first. A row may outlive its message, and counts until it leaves the queue.
    private var kept = Ring<Row>()
    private var keptBytes = 0

    init(limit: Int) { self.limit = limit }

    var bytes: Int { recentBytes + keptBytes }

    /// Passes the room's messages from the start of `offsets` on to `visit`, until that returns false. Returns false if
    /// the first one is not cached.
    ///
    /// - Parameter offsets: they end with the room's newest message.
    @inline(__always)
    func read(_ slot: Int, _ offsets: Range<UInt64>, visit: (consuming Publication) -> Bool) -> Bool {
        var next = offsets.lowerBound
        if let start = tails[slot].position(of: next) {
            for publication in tails[slot].messages[start...] {
                guard visit(publication) else { return true }
                next += 1
            }
        }
        var index = 0
        while next < offsets.upperBound, index < recent.count {
            if recent.read(index, { $0.slot == slot && $0.offset == next }) {
                guard visit(recent[index].publication) else { return true }
                next += 1
            }
            index += 1
        }
        assert(next == offsets.lowerBound || next == offsets.upperBound, "the cache ends with the newest message")
        return next > offsets.lowerBound
    }

    @inline(__always)
    mutating func append(_ body: ArraySlice<UInt8>, offset: UInt64, timestamp: Timestamp, to slot: Int) {
        let bytes = Int32(clamping: body.count + RoomTails.overheadPerMessage)
        recentBytes += Int(bytes)
        recent.append(Recent(slot: Int32(slot), bytes: bytes, offset: offset, timestamp: timestamp, body: body))
    }

    private func firstOffset(of slot: Int) -> UInt64? {
        guard tails[slot].messages.isEmpty else { return tails[slot].first }
        return (0..<recent.count).first { recent.read($0) { $0.slot == slot } }.map { recent[$0].offset }
    }

    /// Puts messages from the log in front of the cached ones, unless that would leave a gap before the room's `next`
    /// offset, or take more than half of the cache.
    mutating func refill(_ slot: Int, with found: [Publication], next: UInt64) {
        let end = firstOffset(of: slot) ?? next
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
        noteKept(slot, through: end - 1, bytes: cost)
        evict()
    }

    /// Remaining rows may evict messages of the slot's next room early, which only costs a read of the log.
    mutating func removeAll(of slot: Int) {
        tails.remove(slot)
        for index in 0..<recent.count where recent.read(index, { $0.slot == slot }) {
            recent[index] = Recent(slot: -1, bytes: recent[index].bytes, offset: 0, timestamp: 0, body: [])
        }
    }

    @inline(__always)
    mutating func trim(hasReaders: (_ slot: Int) -> Bool) {
        while recentBytes > min(limit, RoomTails.recentLimit) {
            let (slot, bytes) = recent.read(0) { (Int($0.slot), Int($0.bytes)) }
            if slot >= 0, limit > RoomTails.recentLimit, hasReaders(slot) {
                keep(recent[0].publication, in: slot)
            } else if slot >= 0, tails.isOccupied(slot) {
                tails.remove(slot)
            }
            recentBytes -= bytes
            _ = recent.popFirst()
        }
        if bytes > limit { evict() }
    }

    /// Copies the body out of its log entry, which would otherwise stay in memory with the messages of other rooms.
    private mutating func keep(_ publication: Publication, in slot: Int) {
        let isNew = !tails.isOccupied(slot)
        if isNew { tails.insert(Tail(), at: slot) }
        let body = publication.body.withUnsafeBytes { [UInt8]($0) }
        tails[slot].append(Publication(offset: publication.offset, timestamp: publication.timestamp, body: body[...]))
        let cost = body.count + RoomTails.overheadPerMessage + (isNew ? RoomTails.overheadPerTail : 0)
        noteKept(slot, through: publication.offset, bytes: cost)
    }

    private mutating func noteKept(_ slot: Int, through offset: UInt64, bytes: Int) {
        let row = Row(slot: Int32(slot), bytes: Int32(clamping: bytes), offset: offset)
        kept.append(row)
        keptBytes += Int(row.bytes)
    }

    /// Drops the oldest messages for as long as their rooms no longer retain them, so that a short retention does not
    /// slowly fill the cache with messages that nobody can read.
    @inline(__always)
    mutating func evictExpired(firstOffset: (_ slot: Int) -> UInt64) {
        while !kept.isEmpty, case let row = kept[0], case let slot = Int(row.slot),
            row.offset < firstOffset(slot) || tails[slot].position(of: row.offset) == nil
        {
            evictOldest()
        }
    }

    private mutating func evict() { while bytes > limit, !kept.isEmpty { evictOldest() } }

    /// Removes the message of the oldest row, and the earlier ones of its room.
    private mutating func evictOldest() {
        guard let row = kept.popFirst() else { return }
        keptBytes -= Int(row.bytes)
        let slot = Int(row.slot)
        guard let last = tails[slot].position(of: row.offset) else { return }
        guard last + 1 < tails[slot].messages.count else { return tails.remove(slot) }
        tails[slot].removeFirst(last + 1)
    }
}
