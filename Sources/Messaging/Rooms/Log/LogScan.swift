import DequeModule
import Primitives

/// Reads messages of one room from log entries. The caller passes the entry at `index` until the scan is complete.
///
/// Log entries do not contain the offsets of publishes, because these are assigned when an entry is applied. The scan
/// therefore counts forward from an anchor, and skips publishes that were rejected. Moved messages carry their offsets,
/// but are in other parts of the log. The scan reads one such part, or *leg*, after another.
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
    private let rejected: [PartitionState.Rejected]
    let copy: CopyState
    private var bytes = 0
    private var clock: Timestamp
    package private(set) var publications: [Publication] = []
    /// Retention removes whole runs, so reads start among expired messages. Without these, they would miss the cache.
    private(set) var expired: [Publication] = []

    /// Returns nil if the room has no messages in the log.
    init?(
        _ room: PartitionState.Room,
        from: UInt64,
        horizon: Timestamp,
        limit: Int,
        maxBytes: Int,
        rejected: Deque<PartitionState.Rejected>,
        copy: CopyState
    ) {
        let anchors = room.anchors
        var low = 0
        var high = anchors.count
        while high - low > 1 {
            let middle = (low + high) / 2
            if anchors[middle].offset <= from { low = middle } else { high = middle }
        }
        guard !anchors.isEmpty else { return nil }
        var legs: Deque<Leg> = []
        for row in low..<anchors.count {
            let anchor = anchors[row]
            if let last = legs.indices.last {
                let isSameRun =
                    anchor.isMoved && legs[last].index == anchor.index && legs[last].ordinal == anchor.ordinal
                if isSameRun || !anchor.isMoved && !legs[last].isMoved { continue }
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
        }
        guard let first = legs.popFirst() else { return nil }
        self.room = room.name
        epoch = room.epoch
        self.from = from
        self.horizon = horizon
        self.end = legs.last?.end ?? first.end
        self.limit = limit
        self.maxBytes = maxBytes
        self.legs = legs
        self.copy = copy
        leg = first
        index = first.index
        nextOffset = first.offset
        clock = first.clock
        let oldest = legs.reduce(first.index) { min($0, $1.index) }
        self.rejected = rejected.filter { $0.index >= oldest }
    }

    private static let legsMax = 64

    /// The last entry that is worth reading ahead. After a moved run, the scan may continue anywhere. Runs that were
    /// moved one after the other are close to each other, though, with those of other rooms in between.
    package var furthest: LogIndex {
        guard leg.isMoved else { return .max }
        var last = index
        for next in legs {
            guard next.index >= last, next.index - last <= LogScan.nearby else { break }
            if !next.isMoved { return .max }
            last = next.index
        }
        return last
    }

    private static let nearby: LogIndex = 64

    /// The scan has covered all offsets below this one.
    package var reached: UInt64 { nextOffset }

    /// Whether no more entries are needed.
    package var isComplete: Bool {
        publications.count >= limit || nextOffset >= end || (bytes > 0 && bytes >= maxBytes)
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
            index += 1
        } else if let next = legs.popFirst() {
            leg = next
            index = next.index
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
        clock = max(clock, try reader.readTimestamp())
        while !isComplete, nextOffset < leg.end, let command = try reader.next() {
            switch command {
            case .publish(let ordinal, let command):
                if leg.isMoved || command.room != room {
                    try reader.skipInCommand(to: .max)
                } else if entryIndex == leg.index, ordinal < leg.ordinal {
                    try reader.skipInCommand(to: leg.ordinal)
                } else if rejected.contains(index: entryIndex, ordinal: reader.commandOrdinal) {
                    try reader.skipInCommand(to: .max)
                } else {
                    take(Publication(offset: nextOffset, timestamp: clock, body: command.body))
                }
            case .run(let ordinal, let name, let run):
                guard leg.isMoved, ordinal == leg.ordinal, name == room else { continue }
                for publication in run.publications where publication.offset >= nextOffset {
                    guard !isComplete, nextOffset < leg.end else { break }
                    take(publication)
                }
            }
        }
    }

    private mutating func take(_ publication: Publication) {
        if publication.offset >= from, publication.timestamp >= horizon {
            publications.append(publication)
            bytes += publication.body.count
        } else if publication.offset >= from, expired.count < PartitionState.anchorInterval {
            expired.append(publication)
        }
        nextOffset = publication.offset + 1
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
