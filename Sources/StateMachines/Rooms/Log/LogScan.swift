import DequeModule
import Primitives

/// Reads messages of one room from log entries. The caller passes the entry at `index` until the scan is complete.
///
/// Log entries do not contain the offsets of publishes, because these are assigned when an entry is applied. The scan
/// therefore counts forward from an anchor, and skips publishes that were rejected. Moved messages carry their offsets,
/// but are in other parts of the log. The scan reads one such part, or *leg*, after another.
///
/// With the room's `MessageIndex`, the scan begins at the entry of its first message, and skips all entries that have
/// none of the room.
package struct LogScan: Sendable {
    /// A contiguous part of the log that contains messages of the room.
    private struct Leg {
        var index: LogIndex
        var ordinal: UInt32
        var offset: UInt64
        /// The offset after the last one in this leg.
        var end: UInt64
        var clock: Timestamp
        var isMoved: Bool
    }

    package let room: RoomName
    let epoch: UInt64
    /// The next entry that the scan needs.
    package private(set) var index: LogIndex
    private var nextOffset: UInt64
    private let from: UInt64
    /// Messages with an earlier timestamp have expired.
    private let horizon: Timestamp
    /// The offset at which the scan ends.
    private let end: UInt64
    private let limit: Int
    private let maxBytes: Int
    private var leg: Leg
    private var legs: Deque<Leg>
    /// The entries of the messages in the leg that was not moved, from offset `firstIndexed` on.
    private var entries: [LogIndex] = []
    private var firstIndexed: UInt64 = 0
    /// False if the scan may have to search entries of other rooms.
    package private(set) var isIndexed = true
    private let averageBytes: Int
    private let rejected: Deque<PartitionState.Rejected>
    private let clocks: [LogIndex: Timestamp]
    let copy: CopyState
    /// The room's erased messages, and the partition's number of erasures, when the scan began.
    private let erased: ErasedMessages?
    private let erasureCount: UInt64
    private var bytes = 0
    private var clock: Timestamp
    package private(set) var publications: [Publication] = []
    /// Retention removes whole runs, so reads start among expired messages. Without these, they would miss the cache.
    private(set) var expired: [Publication] = []

    /// Returns nil if the room has no messages in the log.
    init?(
        _ slot: Int,
        of state: borrowing PartitionState,
        from: UInt64,
        horizon: Timestamp,
        limit: Int,
        maxBytes: Int
    ) {
        let (room, name) = (state.rooms[slot], state.roomIndex.name(of: slot))
        let anchors = room.anchors
        var low = 0
        var high = anchors.count
        while high - low > 1 {
            let middle = (low + high) / 2
            if anchors[middle].offset <= from { low = middle } else { high = middle }
        }
        guard !anchors.isEmpty else { return nil }
        var legs: Deque<Leg> = []
        var inPlace: Int?
        for row in low..<anchors.count {
            let anchor = anchors[row]
            if let last = legs.indices.last {
                let isSameRun =
                    anchor.isMoved && legs[last].index == anchor.index && legs[last].ordinal == anchor.ordinal
                if isSameRun { continue }
                legs[last].end = anchor.offset
                // This is enough for one scan. The caller can start another one.
                if legs.count == LogScan.legsMax { break }
            }
            legs.append(
                Leg(
                    index: anchor.index,
                    ordinal: anchor.ordinal,
                    offset: anchor.offset,
                    end: room.next,
                    clock: anchor.timestamp,
                    isMoved: anchor.isMoved
                )
            )
            if !anchor.isMoved {
                inPlace = row
                break
            }
        }
        guard let first = legs.popFirst() else { return nil }
        self.room = name
        epoch = room.epoch
        self.from = from
        self.horizon = horizon
        self.end = legs.last?.end ?? first.end
        self.limit = limit
        self.maxBytes = maxBytes
        self.legs = legs
        copy = state.copy
        erased = state.erased(in: name)
        erasureCount = state.erasures.count
        leg = first
        index = first.index
        nextOffset = first.offset
        clock = first.clock
        rejected = state.rejected
        clocks = state.indexing.clocks
        averageBytes = Int((room.bytes - anchors[low].bytesBefore) / (room.next - anchors[low].offset)) + 1
        if let inPlace { lookUp(in: room, fromAnchor: inPlace) }
    }

    private static let legsMax = 64

    /// Copies the part of the room's index that the scan can need.
    private mutating func lookUp(in room: PartitionState.Room, fromAnchor row: Int) {
        firstIndexed = room.anchors[row].offset
        isIndexed = firstIndexed >= room.firstIndexed
        guard isIndexed else { return }
        // Expired messages do not count towards the limit.
        let fresh = room.anchors[row...].first { $0.timestamp >= horizon }?.offset ?? room.next
        let start = max(from, fresh)
        let count = Int(start - firstIndexed) + min(limit, Int(room.next - start))
        let number = Int(firstIndexed - room.firstIndexed)
        entries = room.index.entries(of: number..<(number + count))
        guard !leg.isMoved, let wanted = entry(of: max(from, firstIndexed)) else { return }
        index = wanted
        nextOffset += UInt64(entries.firstIndex(of: wanted) ?? 0)
    }

    private func entry(of offset: UInt64) -> LogIndex? {
        offset >= firstIndexed && offset - firstIndexed < entries.count ? entries[Int(offset - firstIndexed)] : nil
    }

    /// Whether an error of `consume` may be due to the index.
    package var usesIndex: Bool { !entries.isEmpty }

    /// About how many more messages the scan will take.
    private var expectedCount: Int {
        guard !isComplete else { return 0 }
        return min(limit - publications.count, max(0, maxBytes - bytes - 1) / averageBytes + 1, Int(end - nextOffset))
    }

    /// About how much memory the messages will take when the scan is complete.
    package var expectedBytes: Int { bytes + expectedCount * (averageBytes + 64) }

    /// The most entries that `wanted` lists of a part of the log without an index.
    package static let wantedMax = 4096

    /// The entries that are worth reading together: `index`, and those that the scan expects to need after it, as long
    /// as they are in log order.
    package func wanted(upTo last: LogIndex) -> [LogIndex] {
        guard !isComplete, index <= last else { return [] }
        let mayBeExpired = clock < horizon ? PartitionState.anchorInterval : 0
        let stop = max(from, nextOffset) + UInt64(expectedCount) + mayBeExpired
        var list: [LogIndex] = []
        list.reserveCapacity(min(expectedCount + 1, 64))
        list.append(index)
        func add(_ entry: LogIndex) -> Bool {
            if entry > list[list.count - 1], entry <= last { list.append(entry) }
            return entry == list[list.count - 1]
        }
        for (number, leg) in ([leg] + legs).enumerated() where leg.offset < stop {
            let start = max(leg.offset, nextOffset)
            if leg.isMoved {
                guard add(leg.index) else { break }
            } else if entry(of: start) != nil {
                for offset in start..<max(start, stop) {
                    guard let entry = entry(of: offset), add(entry) else { break }
                }
            } else {
                var entry = number == 0 ? index : leg.index
                while list.count < LogScan.wantedMax, add(entry) { entry += 1 }
            }
        }
        return list
    }

    /// The scan has covered all offsets below this one.
    package var reached: UInt64 { nextOffset }

    /// Whether no more entries are needed.
    package var isComplete: Bool {
        publications.count >= limit || nextOffset >= end || (bytes > 0 && bytes >= maxBytes)
    }

    /// Hides what has been erased since the scan began. Returns false if the state no longer knows what that was.
    package mutating func hideLaterErasures(of state: PartitionState) -> Bool {
        guard state.erasures.count != erasureCount else { return true }
        guard state.erasures.rewritten <= erasureCount else { return false }
        let later = state.erased(in: room)
        publications = publications.map { $0.shown(hiding: later) }
        expired = expired.map { $0.shown(hiding: later) }
        return true
    }

    /// Reads those of the entries that it needs, in their order.
    package mutating func consume(_ entries: [Entry]) throws(DecodeError) {
        for entry in entries { while !isComplete, entry.index == index { try consume(entry) } }
    }

    /// Reads the entry at `index`.
    package mutating func consume(_ entry: Entry) throws(DecodeError) {
        guard entry.index == index else { throw .malformed("entry index in a log scan") }
        if copy.isData(entry) {
            let data = entry.data
            let outcome = data.withUnsafeBytes { raw -> Result<Void, DecodeError> in
                do throws(DecodeError) {
                    try scan(raw, data, entry.index)
                    return .success(())
                } catch {
                    return .failure(error)
                }
            }
            try outcome.get()
        }
        if nextOffset < leg.end {
            // An entry always contains the whole of a moved run.
            guard !leg.isMoved || isComplete else { throw .malformed("a moved run is not where it should be") }
            guard !isComplete else { return }
            index = self.entry(of: nextOffset) ?? index + 1
            guard index > entry.index else { throw .malformed("a message is not where the index has it") }
        } else if let next = legs.popFirst() {
            leg = next
            index = self.entry(of: next.offset) ?? next.index
            nextOffset = next.offset
            clock = next.clock
        }
    }

    private mutating func scan(
        _ raw: UnsafeRawBufferPointer,
        _ data: [UInt8],
        _ entryIndex: LogIndex
    ) throws(DecodeError) {
        var reader = CommandReader(raw, data, lookingFor: room)
        clock = max(clock, try reader.readTimestamp(), clocks[entryIndex] ?? 0)
        while !isComplete, nextOffset < leg.end, let command = try reader.next() {
            switch command {
            case .publish(let ordinal, let command):
                if leg.isMoved || command.room != room {
                    try reader.skipInCommand(to: .max)
                } else if entryIndex == leg.index, ordinal < leg.ordinal {
                    try reader.skipInCommand(to: leg.ordinal)
                } else if rejected.contains(index: entryIndex, ordinal: reader.commandOrdinal) {
                    try reader.skipInCommand(to: .max)
                } else if entry(of: nextOffset) ?? entryIndex != entryIndex {
                    throw .malformed("a message is missing from the index")
                } else {
                    take(Publication(offset: nextOffset, timestamp: clock, body: command.body))
                }
            case .run(let ordinal, let name, let run):
                guard leg.isMoved, ordinal == leg.ordinal, name == room else { continue }
                for publication in run.publications where publication.offset >= nextOffset {
                    guard !isComplete, nextOffset < leg.end else { break }
                    take(publication)
                }
            case .spill: break
            }
        }
    }

    private mutating func take(_ found: Publication) {
        nextOffset = found.offset + 1
        guard found.offset >= from else { return }
        var publication = found.shown(hiding: erased)
        // A slice would keep the whole entry in memory.
        publication.body = publication.body.withUnsafeBytes { [UInt8]($0) }[...]
        if publication.timestamp >= horizon {
            if publications.isEmpty { publications.reserveCapacity(min(expectedCount + 1, 256)) }
            bytes += publication.body.count
            publications.append(publication)
        } else if expired.count < PartitionState.anchorInterval {
            expired.append(publication)
        }
    }
}

extension RandomAccessCollection<PartitionState.Rejected> where Index == Int {
    /// Binary search. The rows are in log order.
    func contains(index: LogIndex, ordinal: UInt32) -> Bool {
        var low = startIndex
        var high = endIndex
        while low < high {
            let middle = (low + high) / 2
            let row = self[middle]
            if row.index < index || (row.index == index && row.ordinal < ordinal) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return low < endIndex && self[low] == PartitionState.Rejected(index: index, ordinal: ordinal)
    }
}
