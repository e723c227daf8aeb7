import DequeModule
import Primitives

/// Finds the messages that are missing from the indexes of a partition's rooms, in one pass over the log.
/// It counts each room's messages from its first anchor that was not moved, as `LogSweep` does.
struct IndexRebuild: Sendable {
    /// The messages of a room that are older than its index.
    struct Gap {
        var start: PartitionState.Anchor
        /// The first offset in the room's index.
        var end: UInt64
        var found = MessageIndex()
    }

    private var gaps: [RoomName: Gap] = [:]
    /// The next entry that the rebuild needs.
    private(set) var next = LogIndex.max
    /// No missing message is in a later entry.
    let last: LogIndex
    /// The log's time at the entry that was read last.
    private var clock: Timestamp = 0

    init(_ state: PartitionState) {
        last = state.applied
        for slot in state.rooms.occupied {
            let room = state.rooms[slot]
            guard let start = room.firstInPlace, start.offset < room.firstIndexed else { continue }
            gaps[state.roomIndex.name(of: slot)] = Gap(start: start, end: room.firstIndexed)
            if start.index < next { (next, clock) = (start.index, start.timestamp) }
        }
    }

    var isComplete: Bool { gaps.isEmpty }

    /// Reads the entry at `next`, and completes the indexes whose gaps end there. Returns the number of its messages.
    mutating func consume(_ entry: Entry, _ state: inout PartitionState) throws(DecodeError) -> Int {
        precondition(entry.index == next, "a rebuild reads the log in order")
        next += 1
        guard state.copy.isData(entry) else { return 0 }
        return try entry.data.withUnsafeBytes { raw in
            Result { () throws(DecodeError) in try read(raw, of: entry, &state) }
        }.get()
    }

    private mutating func read(
        _ raw: UnsafeRawBufferPointer,
        of entry: Entry,
        _ state: inout PartitionState
    ) throws(DecodeError) -> Int {
        var reader = CommandReader(raw, entry.data)
        let time = try reader.readTimestamp()
        if time < clock { state.indexing.clocks[entry.index] = clock } else { clock = time }
        var visits = 0
        while let message = try reader.next() {
            visits += 1
            guard case .publish(let ordinal, let command) = message, let row = gaps.index(forKey: command.room),
                case let start = gaps.values[row].start, (start.index, start.ordinal) <= (entry.index, ordinal),
                !state.rejected.contains(index: entry.index, ordinal: reader.commandOrdinal)
            else { continue }
            gaps.values[row].found.append(entry.index)
            guard start.offset + UInt64(gaps.values[row].found.count) == gaps.values[row].end else { continue }
            let (name, gap) = gaps.remove(at: row)
            if let slot = state.roomIndex[name] { state.rooms[slot].close(gap) }
        }
        return visits
    }
}

extension PartitionState.Room {
    /// A room that was cleared or recreated in the meantime has no gap any more.
    fileprivate mutating func close(_ gap: IndexRebuild.Gap) {
        guard !isIndexed else { return }
        assert(gap.end == firstIndexed, "an index with a gap only grows at its end")
        var whole = gap.found
        for entry in index.entries(of: 0..<index.count) { whole.append(entry) }
        index = whole
        trimIndex()
    }
}
