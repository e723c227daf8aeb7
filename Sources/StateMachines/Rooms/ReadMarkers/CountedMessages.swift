import Primitives

/// The newest messages of a room that can be unread: no changes, and none that was removed or erased.
struct CountedMessages: Sendable {
    /// A count stops here.
    static let rowsMax = 1000
    /// The limits of a room's distinct sets of tags. Beyond them, the set that was used longest ago is forgotten.
    private static let tagSetsMax = 128
    private static let tagBytesMax = 16 << 10

    private struct Row {
        private static let deadlineBit: UInt64 = 256

        /// The offset above `deadlineBit` and the number of the tags.
        var packed: UInt64
        /// When its time to live ends, or without one, when it was published or last changed.
        var time: Timestamp

        init(packed: UInt64, time: Timestamp) { (self.packed, self.time) = (packed, time) }

        init(offset: UInt64, time: Timestamp, timeToLive: UInt64) {
            packed = offset << 9 | (timeToLive > 0 ? Row.deadlineBit : 0)
            self.time = time + min(timeToLive, .max - time)
        }

        var offset: UInt64 { packed >> 9 }
        var hasDeadline: Bool { packed & Row.deadlineBit != 0 }

        /// 0 for none, or else the index in `tagSets` plus 1.
        var tags: Int {
            get { Int(packed & 255) }
            set { packed = packed & ~255 | UInt64(newValue) }
        }

        func isLive(_ clock: Clock) -> Bool { time >= (hasDeadline ? clock.now : clock.horizon) }
    }

    private struct TagSet {
        /// Empty if the slot is free.
        var tags: [UInt8] = []
        var lastOffset: UInt64 = 0
    }

    /// Decides which messages have expired.
    struct Clock {
        let now: Timestamp
        /// See `PartitionState.horizon`.
        let horizon: Timestamp
    }

    /// Sorted by offset.
    private var rows: [Row] = []
    private var tagSets: [TagSet] = []
    /// Messages up to this offset may be missing for lack of space.
    private var forgottenThrough: UInt64 = 0
    /// The same for the tags of `rows`.
    private var tagsForgottenThrough: UInt64 = 0
    /// No row has an earlier time or deadline. These only save a scan, and may differ between replicas.
    private var earliestTime = Timestamp.max
    private var earliestDeadline = Timestamp.max

    init() {}

    /// A marker up to this offset is as good as none. Nil if that goes for every marker.
    var floor: UInt64? { forgottenThrough > 0 ? 0 : rows.first.map { $0.offset - 1 } }

    private func firstRow(after offset: UInt64) -> Int { rows.firstSorted { $0.offset > offset } }

    private func row(of offset: UInt64) -> Int? {
        let row = firstRow(after: offset) - 1
        return row >= 0 && rows[row].offset == offset ? row : nil
    }

    // MARK: Changing

    /// Takes the room's next publication.
    mutating func add(_ publication: Publication) {
        let (layout, now) = (MessageLayout(of: publication.body), publication.timestamp)
        guard let change = layout.change else {
            append(Row(offset: publication.offset, time: now, timeToLive: layout.timeToLive), at: now)
            return setTags(publication.body[layout.tags], ofRow: rows.count - 1)
        }
        guard let row = row(of: change.message) else { return }
        guard change.kind != .remove else { return remove(change.message) }
        if !rows[row].hasDeadline { rows[row].time = now }
        if change.replacesTags { setTags(publication.body[layout.tags], ofRow: row) }
    }

    private mutating func append(_ row: Row, at now: Timestamp) {
        if rows.count == CountedMessages.rowsMax {
            let oldest = rows.removeFirst()
            if !oldest.hasDeadline || oldest.time >= now { forgottenThrough = oldest.offset }
        }
        rows.append(row)
        noteTime(of: row)
    }

    private mutating func noteTime(of row: Row) {
        if row.hasDeadline {
            earliestDeadline = min(earliestDeadline, row.time)
        } else {
            earliestTime = min(earliestTime, row.time)
        }
    }

    private mutating func setTags(_ published: ArraySlice<UInt8>, ofRow row: Int) {
        // Each connection would make a set of its own.
        let (offset, tags) = (rows[row].offset, ExclusionTag.removed(from: published))
        rows[row].tags = 0
        guard !tags.isEmpty, offset > tagsForgottenThrough else { return }
        guard tags.count <= CountedMessages.tagBytesMax else { return tagsForgottenThrough = offset }
        let number = tagSets.firstIndex { $0.tags[...] == tags } ?? addTagSet(tags)
        tagSets[number].lastOffset = max(tagSets[number].lastOffset, offset)
        rows[row].tags = number + 1
    }

    private mutating func addTagSet(_ tags: ArraySlice<UInt8>) -> Int {
        while true {
            if tagSets.reduce(tags.count, { $0 + $1.tags.count }) <= CountedMessages.tagBytesMax {
                let slot = tagSets.firstIndex { $0.tags.isEmpty } ?? tagSets.count
                if slot < CountedMessages.tagSetsMax {
                    if slot == tagSets.count { tagSets.append(TagSet()) }
                    tagSets[slot].tags = Array(tags)
                    return slot
                }
            }
            let used = tagSets.indices.lazy.filter { [tagSets] in !tagSets[$0].tags.isEmpty }
            guard let oldest = used.min(by: { tagSets[$0].lastOffset < tagSets[$1].lastOffset }) else {
                preconditionFailure("one set always fits")
            }
            tagsForgottenThrough = max(tagsForgottenThrough, tagSets[oldest].lastOffset)
            tagSets[oldest] = TagSet()
        }
    }

    private mutating func remove(_ offset: UInt64) { if let row = row(of: offset) { rows.remove(at: row) } }

    /// Retention has removed the messages below this offset.
    mutating func expire(below offset: UInt64) {
        if forgottenThrough < offset { forgottenThrough = 0 }
        guard let oldest = rows.first, oldest.offset < offset else { return }
        rows.removeFirst(firstRow(after: offset - 1))
        didExpire()
    }

    /// Retention has removed these folded messages. Forgotten ones are taken to have gone before any that had a row.
    mutating func expire(_ offsets: [UInt64]) {
        for offset in offsets where offset >= forgottenThrough {
            remove(offset)
            forgottenThrough = 0
        }
        didExpire()
    }

    private mutating func didExpire() {
        guard !rows.isEmpty || forgottenThrough > 0 else { return self = CountedMessages() }
        (earliestTime, earliestDeadline) = (.max, .max)
        for row in rows { noteTime(of: row) }
    }

    /// Also forgets the tags that no remaining message has.
    mutating func erase(_ offsets: [UInt64]) {
        for offset in offsets { remove(offset) }
        let used = Set(rows.lazy.filter { [tagsForgottenThrough] in $0.offset > tagsForgottenThrough }.map(\.tags))
        for slot in tagSets.indices where !used.contains(slot + 1) { tagSets[slot] = TagSet() }
    }

    // MARK: Counting

    func count(after offset: UInt64, _ clock: Clock) -> UnreadCount {
        let start = firstRow(after: offset)
        let areAllLive = clock.horizon <= earliestTime && clock.now <= earliestDeadline
        let count = areAllLive ? rows.count - start : rows[start...].count { $0.isLive(clock) }
        let isCapped = offset < forgottenThrough && (start == rows.count || rows[start].isLive(clock))
        return UnreadCount(count, isCapped: isCapped)
    }

    /// The same count for each set of tags, so that the reader can apply a filter.
    func countByTags(after offset: UInt64, _ clock: Clock) -> TaggedCounts {
        let start = firstRow(after: max(offset, tagsForgottenThrough))
        var counts = [Int](repeating: 0, count: tagSets.count + 1)
        for row in rows[start...] where row.isLive(clock) { counts[row.tags] += 1 }
        let groups = counts.indices.filter { counts[$0] > 0 }.map {
            TaggedCounts.Group(tags: $0 == 0 ? [] : tagSets[$0 - 1].tags, count: counts[$0])
        }
        let all = count(after: offset, clock)
        return TaggedCounts(groups: groups, isCapped: all.isCapped || counts.reduce(0, +) < all.count)
    }

    // MARK: Snapshots

    func encode(into writer: inout ByteWriter) {
        writer.writeVarints(forgottenThrough, tagsForgottenThrough, UInt64(tagSets.count))
        for set in tagSets {
            writer.writeBytes(set.tags)
            writer.writeVarint(set.lastOffset)
        }
        writer.writeVarint(UInt64(rows.count))
        var previous = Row(packed: 0, time: 0)
        for row in rows {
            writer.writeVarints(row.packed - previous.packed, row.time &- previous.time)
            previous = row
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        (forgottenThrough, tagsForgottenThrough) = try (reader.readVarint(), reader.readVarint())
        for _ in 0..<(try reader.readCount(limit: CountedMessages.tagSetsMax, "sets of tags")) {
            let tags = try reader.readBytes(limit: CountedMessages.tagBytesMax, "tags")
            tagSets.append(TagSet(tags: tags, lastOffset: try reader.readVarint()))
        }
        var previous = Row(packed: 0, time: 0)
        for _ in 0..<(try reader.readCount(limit: CountedMessages.rowsMax, "counted messages")) {
            let row = try Row(
                packed: previous.packed &+ reader.readVarint(),
                time: previous.time &+ reader.readVarint()
            )
            guard row.offset > previous.offset, row.tags <= tagSets.count else { throw .malformed("counted message") }
            rows.append(row)
            noteTime(of: row)
            previous = row
        }
    }
}
