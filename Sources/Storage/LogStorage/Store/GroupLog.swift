import LogFormat
import Primitives

/// The log of one group: which indices it has, where they are stored, and which entries are only in the write-ahead log
/// and therefore also kept in memory.
///
/// Entries `first...flushedUpTo` are in segments, entries `flushedUpTo + 1...last` are in `memory`.
struct GroupLog: Sendable {
    let group: GroupID
    var incarnation: UInt64
    var hardState = HardState()
    var floor: LogIndex = 1
    var isFaulty = false
    var isDiscarded = false

    var first: LogIndex = 1
    var flushedUpTo: LogIndex = 0
    var memory = EntryQueue()
    /// Covers `first - 1` to `last`. Empty if nothing was ever appended.
    var termStarts: [TermStart] = []
    /// In index order. Each segment begins after the `end` of the one before.
    var segments: [Segment] = []
    var nextSequence: UInt64 = 1
    /// Segment files that newer segments have replaced. They are removed once the replacement is durable.
    var obsolete: [String] = []
    /// Newest first. Damaged snapshots that are newer than the newest readable one are left out.
    var snapshots: [(index: LogIndex, term: Term)] = []
    /// The lowest index that was replaced since the current flush copied its entries.
    var lowestReplaced: LogIndex = .max

    init(group: GroupID, incarnation: UInt64 = 0) {
        self.group = group
        self.incarnation = incarnation
    }

    var last: LogIndex { flushedUpTo + LogIndex(memory.count) }

    var snapshotIndex: LogIndex { snapshots.first?.index ?? 0 }

    var checkpoint: GroupCheckpoint {
        GroupCheckpoint(
            group: group,
            incarnation: incarnation,
            hardState: hardState,
            floor: floor,
            lastIndex: last,
            isFaulty: isFaulty,
            isDiscarded: isDiscarded
        )
    }

    /// Checks that the segments and `memory` hold the log without gaps or overlaps.
    func assertInvariants() {
        assert(first <= flushedUpTo + 1, "entries below the first index are not in memory")
        assert(segments.last?.end ?? flushedUpTo == flushedUpTo, "memory continues where the segments end")
        assert(zip(segments, segments.dropFirst()).allSatisfy { $0.end + 1 == $1.first }, "segments are contiguous")
        assert(segments.allSatisfy { $0.end <= $0.header.last }, "a segment is valid only as far as its file reaches")
        assert(memory.isEmpty || memory[0].index == flushedUpTo + 1, "memory begins with the first unflushed entry")
    }

    /// Call this before entries below `index` are removed from the disk.
    func checkSnapshotCovers(below index: LogIndex) {
        invariant(
            index <= snapshotIndex + 1,
            "only entries that a snapshot covers are dropped",
            "group \(group), dropping below \(index), snapshot \(snapshotIndex)"
        )
    }

    /// Whether entries from `index` on may be appended to a log that ends at `last`.
    @inline(__always)
    func accepts(_ index: LogIndex, after last: LogIndex) -> Bool {
        if index == last + 1 { return true }
        if index <= last { return index >= first && index > 0 }
        // The snapshot is ahead of the log, so the log restarts after it.
        return snapshotIndex > last && index == snapshotIndex + 1
    }

    /// The error for entries from `index` on that do not continue a log that ends at `last`.
    func refusal(of index: LogIndex, after last: LogIndex) -> StorageError {
        .notContiguous(group: group, first: first, last: last, given: index)
    }

    /// Appends one or more entries that the log `accepts`. They replace everything from their first index on.
    mutating func accept(_ entries: Span<Entry>) {
        let from = entries[0].index
        if from > last + 1 {
            restart(at: from)
        } else if from <= last {
            truncate(to: from - 1)
        }
        if termStarts.isEmpty { termStarts.append(TermStart(index: first - 1, term: 0)) }
        for row in entries.indices {
            let entry = entries[row]
            if termStarts[termStarts.count - 1].term != entry.term {
                termStarts.append(TermStart(index: entry.index, term: entry.term))
            }
            memory.append(entry)
        }
        assert(last == from + LogIndex(entries.count - 1), "the log ends with the appended entries")
        isDiscarded = false
    }

    /// Removes all entries above `index` from the log. Their files stay until their replacement is durable.
    mutating func truncate(to index: LogIndex) {
        guard index < last else { return }
        lowestReplaced = min(lowestReplaced, index + 1)
        if index >= flushedUpTo {
            memory.removeLast(Int(last - index))
        } else {
            memory.removeAll()
            flushedUpTo = index
            while let tail = segments.last, tail.first > index {
                obsolete.append(tail.name)
                segments.removeLast()
            }
            if let tail = segments.indices.last { segments[tail].end = min(segments[tail].end, index) }
        }
        while let start = termStarts.last, start.index > index, termStarts.count > 1 { termStarts.removeLast() }
        invariant(
            last == index,
            "truncation removes exactly the entries above the index",
            "group \(group), index \(index), last \(last)"
        )
        assertInvariants()
    }

    /// Restarts with an empty log at `index`, after a snapshot that is ahead of the old log.
    mutating func restart(at index: LogIndex) {
        invariant(
            index > last + 1,
            "a log restarts only after a snapshot that is ahead of it",
            "group \(group), index \(index), last \(last)"
        )
        lowestReplaced = 0
        obsolete.append(contentsOf: segments.map(\.name))
        segments = []
        memory.removeAll()
        first = index
        floor = max(floor, index)
        flushedUpTo = index - 1
        let covered = snapshots.first { $0.index == index - 1 }
        termStarts = [TermStart(index: index - 1, term: covered?.term ?? 0)]
    }

    /// The term of an entry in `first - 1...last`: nil outside of this range, 0 if it is unknown.
    func term(at index: LogIndex) -> Term? {
        guard index + 1 >= first, index <= last, !termStarts.isEmpty else { return nil }
        var low = 0
        var high = termStarts.count
        while high - low > 1 {
            let middle = (low + high) / 2
            if termStarts[middle].index <= index { low = middle } else { high = middle }
        }
        return termStarts[low].term
    }

    /// Counts the entries at the beginning of `entries` that need no replay, because they are in segments or below the
    /// first retained index. Entries with the same index and term are equal.
    func countStored(_ entries: [Entry]) -> Int {
        var count = 0
        for entry in entries {
            let isFlushed = entry.index <= flushedUpTo && term(at: entry.index) == entry.term
            guard entry.index < first || isFlushed else { break }
            count += 1
        }
        return count
    }

    /// Adds a segment that a flush has written, and removes its entries from `memory`. Entries that were replaced
    /// during the flush do not count.
    mutating func adopt(_ written: Segment) {
        var segment = written
        nextSequence = max(nextSequence, segment.header.sequence + 1)
        segment.end = min(segment.end, lowestReplaced == 0 ? 0 : lowestReplaced - 1)
        guard segment.end >= segment.first, segment.first == flushedUpTo + 1, segment.end <= last else {
            obsolete.append(segment.name)
            return
        }
        assert(
            segment.footer.termStarts.last(where: { $0.index <= segment.end })?.term == term(at: segment.end),
            "a segment has the entries that it replaces in memory"
        )
        memory.removeFirst(Int(segment.end - flushedUpTo))
        flushedUpTo = segment.end
        segments.append(segment)
        assertInvariants()
    }

    /// Removes whole segments below `index` from the log, and returns their names. If no segment is left, unflushed
    /// entries below `index` are removed from memory, too.
    mutating func drop(below index: LogIndex) -> [String] {
        checkSnapshotCovers(below: index)
        var names: [String] = []
        while let head = segments.first, head.end < index {
            names.append(head.name)
            segments.removeFirst()
            begin(at: head.end + 1)
        }
        let next = min(index, last + 1)
        if segments.isEmpty, next > first {
            begin(at: next)
            memory.removeFirst(Int(next - 1 - flushedUpTo))
            flushedUpTo = next - 1
        }
        assertInvariants()
        return names
    }

    /// Makes `index` the first index of the log.
    mutating func begin(at index: LogIndex) {
        guard index > first else { return }
        let term = term(at: index - 1) ?? 0
        first = index
        termStarts.removeAll { $0.index < index }
        termStarts.insert(TermStart(index: index - 1, term: term), at: 0)
    }

    /// Removes older snapshots that are useless because the log begins after the entry that follows them. Returns their
    /// names.
    mutating func dropSnapshots() -> [String] {
        let useless = snapshots.dropFirst().filter { $0.index + 1 < first }
        snapshots.removeAll { snapshot in useless.contains { $0.index == snapshot.index && $0.term == snapshot.term } }
        return useless.map { DataDirectory.snapshotName($0.index, $0.term) }
    }
}
