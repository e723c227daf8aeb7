import LogFormat
import Primitives

/// A complete and durable write-ahead file. It is kept until all its entries are in segments.
struct SealedFile: Sendable {
    var sequence: UInt64
    var name: String
    var bytes: Int
    /// By slot: the last index of the group in this file, or 0.
    var lastIndices: [LogIndex]
    /// Damaged files are renamed instead of removed.
    var isDamaged = false
    /// The file contains entries that retention has dropped, so it must not be reused.
    var mustErase = false
}

/// The state of a `LogStore` that its writer's side and its maintenance side share, under a lock.
struct LogState: Sendable {
    /// In order of appearance, which makes simulations repeatable. `slots` maps a group to its position.
    var groups: [GroupLog] = []
    var slots: [GroupID: Int] = [:]
    /// Oldest first.
    var sealed: [SealedFile] = []
    /// By slot: the last index of the group in the active file, or 0.
    var activeIndices: [LogIndex] = []
    /// The active write-ahead file and its used length in bytes. nil if the disk was too full to make one.
    var active: (name: String, sequence: UInt64, end: Int)?
    var writtenLSN: UInt64 = 0
    var durableLSN: UInt64 = 0
    /// The LSN of the last record that replaced entries of a log. Until that record is durable, a crash may bring the
    /// old entries back, so their files must stay.
    var replacedLSN: UInt64 = 0
    /// Some files contain entries that retention has dropped.
    var holdsDropped = false
    /// Set by `clean`: there may be segments that begin below their group's floor.
    var mayCut = false
    /// No write-ahead file has bytes that were written to one with a lower sequence number than this.
    var cleanFrom: UInt64 = 0
    /// The newest purge of each group.
    var purges: [GroupID: Purge] = [:]
    /// The logs that are arriving with leaders' snapshots. See `LogStore.appendIncoming`.
    var incoming: [GroupID: GroupLog] = [:]
    /// A segment was written since the last search for segments to merge.
    var mayMerge = false
    var poison: DiskError?
    var statistics = LogStatistics()

    /// Returns the slot of a group, and creates one for a new group.
    @inline(__always)
    mutating func slot(of group: GroupID, isFaulty: Bool = false) -> Int {
        slots[group] ?? addSlot(for: group, isFaulty: isFaulty)
    }

    private mutating func addSlot(for group: GroupID, isFaulty: Bool) -> Int {
        slots[group] = groups.count
        groups.append(GroupLog(group: group))
        groups[groups.count - 1].isFaulty = isFaulty
        activeIndices.append(0)
        precondition(activeIndices.count == groups.count && slots.count == groups.count, "each group has one slot")
        return groups.count - 1
    }

    func known(_ group: GroupID) throws(StorageError) -> Int {
        guard let slot = slots[group] else { throw .unknownGroup(group) }
        return slot
    }

    func checkUsable() throws(StorageError) {
        if let poison { throw .poisoned(poison) }
    }

    /// Notes a record that was written to the active file, which is used up to `end`.
    mutating func noteWritten(_ lsn: UInt64, end: Int, items: Int, entries: Int) {
        invariant(
            lsn == writtenLSN + 1 && lsn > durableLSN,
            "records are written in order, and never over a durable one",
            "record \(lsn), written \(writtenLSN), durable \(durableLSN)"
        )
        assert(end > active?.end ?? 0, "the active file only grows")
        writtenLSN = lsn
        active?.end = end
        statistics.items += UInt64(items)
        statistics.entries += UInt64(entries)
    }

    /// Applies one item of a record that was written or is being replayed: updates the group's log, and notes which
    /// file contains the entries.
    mutating func apply(_ item: ItemHead, entries: Span<Entry>, slot: Int) {
        if let state = item.hardState { groups[slot].hardState = state }
        if let floor = item.floor { groups[slot].floor = max(groups[slot].floor, floor) }
        switch item.change {
        case .repaired: groups[slot].isFaulty = false
        case .discarded:
            var empty = GroupLog(group: item.group, incarnation: item.incarnation)
            empty.isDiscarded = true
            replaceLog(slot, with: empty)
        case .newIncarnation, nil: break
        }
        guard !entries.isEmpty else { return }
        let (from, to) = (entries[0].index, entries[entries.count - 1].index)
        if from != groups[slot].last + 1 { unpin(slot, from: from) }
        groups[slot].accept(entries)
        activeIndices[slot] = to
    }

    /// Entries from `from` on were replaced, so sealed files no longer have to wait until these are in segments.
    mutating func unpin(_ slot: Int, from: LogIndex) {
        replacedLSN = writtenLSN
        for file in sealed.indices where slot < sealed[file].lastIndices.count {
            if sealed[file].lastIndices[slot] >= from { sealed[file].lastIndices[slot] = from - 1 }
        }
        if activeIndices[slot] >= from { activeIndices[slot] = from - 1 }
    }

    /// Replaces the whole log of a group, but keeps its term and vote.
    mutating func replaceLog(_ slot: Int, with log: GroupLog) {
        invariant(
            log.group == groups[slot].group,
            "a slot always belongs to the same group",
            "\(log.group) in the slot of \(groups[slot].group)"
        )
        assert(log.incarnation >= groups[slot].incarnation, "recovery finds the log in the highest incarnation")
        log.assertInvariants()
        for file in sealed.indices where slot < sealed[file].lastIndices.count { sealed[file].lastIndices[slot] = 0 }
        activeIndices[slot] = 0
        let state = groups[slot].hardState
        groups[slot] = log
        groups[slot].hardState = state
    }

    /// Moves the complete active file to the sealed files.
    mutating func seal() {
        guard let active else { return }
        assert(active.sequence > sealed.last?.sequence ?? 0, "files are sealed in order")
        sealed.append(
            SealedFile(
                sequence: active.sequence,
                name: active.name,
                bytes: active.end,
                lastIndices: activeIndices
            )
        )
        self.active = nil
        for slot in activeIndices.indices { activeIndices[slot] = 0 }
    }
}

extension LogState {
    /// Whether all replacements of entries are durable.
    var replacementsAreDurable: Bool { replacedLSN <= durableLSN }
}
