import DequeModule
import Primitives

/// A replica's view of its log: the newest entries in memory, the terms of all retained entries, and the indices up to
/// which entries were handed to storage, are durable, committed and applied.
///
///     firstIndex - 1 <= applied <= applying <= commit <= lastIndex
///     stable <= handed <= lastIndex
///
/// After `restore`, `applied` lags behind `firstIndex - 1` until the snapshot is applied. Retained entries below
/// `memoryFirst` are only on disk. Entries at or below `commit` never change.
package struct RaftLog: Sendable {
    /// The first retained entry, or `lastIndex + 1` if the log is empty.
    package private(set) var firstIndex: LogIndex
    package private(set) var lastIndex: LogIndex
    package private(set) var commit: LogIndex
    /// The last entry that was handed out to be applied.
    package private(set) var applying: LogIndex
    package private(set) var applied: LogIndex
    /// The last entry that was handed to storage.
    package private(set) var handed: LogIndex
    /// The last durable entry.
    package private(set) var stable: LogIndex
    /// The first index of each run of entries with the same term. Covers `firstIndex - 1 ... lastIndex`.
    package private(set) var termStarts: [TermStart]
    /// The latest runs that `compact` has removed from `termStarts`. A restart forgets them.
    private var droppedStarts: [TermStart] = []
    private var memory: Deque<Entry>
    /// Entries up to here need not be in memory.
    private var evictable: LogIndex = 0

    /// Uses the consistent part of the restored state. If `restored.entries` does not end at `lastIndex`, entries are
    /// read from disk later. A log that ends before the snapshot is replaced by the snapshot.
    package init(_ restored: RestoredReplica) {
        firstIndex = max(restored.firstIndex, 1)
        lastIndex = max(restored.lastIndex, firstIndex - 1)
        termStarts = restored.termStarts
        memory = Deque(minimumCapacity: 64)
        if let snapshot = restored.snapshot, lastIndex < snapshot.index {
            firstIndex = snapshot.index + 1
            lastIndex = snapshot.index
            termStarts = [TermStart(index: snapshot.index, term: snapshot.term)]
        } else if let snapshot = restored.snapshot, termStarts.isEmpty {
            termStarts = [TermStart(index: snapshot.index, term: snapshot.term)]
        }
        applied = min(restored.snapshot?.index ?? (firstIndex - 1), lastIndex)
        applying = applied
        commit = max(min(restored.hardState.commit, lastIndex), applied)
        handed = lastIndex
        stable = lastIndex
        if Self.isSuffix(restored.entries, of: lastIndex) {
            for entry in restored.entries where entry.index >= firstIndex { memory.append(entry) }
            let isTermless = termStarts.isEmpty
            for entry in memory where isTermless && termStarts.last?.term != entry.term {
                termStarts.append(TermStart(index: entry.index, term: entry.term))
            }
        }
        assertInvariants()
    }

    @inline(__always)
    func assertInvariants() {
        assert(firstIndex >= 1 && firstIndex - 1 <= lastIndex, "the retained range is valid")
        invariant(
            applied <= applying && applying <= commit && commit <= lastIndex,
            "only committed entries of the log are applied",
            "applied \(applied), applying \(applying), commit \(commit), last \(lastIndex)"
        )
        invariant(
            stable <= handed && handed <= lastIndex,
            "only entries of the log that storage has received are durable",
            "durable \(stable), handed over \(handed), last \(lastIndex)"
        )
        assert(lastIndex - stable <= LogIndex(memory.count), "entries stay in memory until they are durable")
    }

    private static func isSuffix(_ entries: [Entry], of lastIndex: LogIndex) -> Bool {
        guard let last = entries.last, let first = entries.first, last.index == lastIndex else { return false }
        return last.index - first.index + 1 == LogIndex(entries.count)
            && entries.indices.allSatisfy { entries[$0].index == first.index + LogIndex($0) }
    }

    /// The first entry in memory, or `lastIndex + 1` if there is none.
    package var memoryFirst: LogIndex { lastIndex + 1 - LogIndex(memory.count) }

    package var lastTerm: Term { term(at: lastIndex) ?? 0 }

    /// The term of an entry in `firstIndex - 1 ... lastIndex`, or nil outside of this range. Index 0 has term 0.
    @inline(__always)
    package func term(at index: LogIndex) -> Term? {
        guard index <= lastIndex, index + 1 >= firstIndex else { return nil }
        if index == 0 { return 0 }
        if let last = termStarts.last, last.index <= index { return last.term }
        return Self.term(at: index, in: termStarts)
    }

    @inline(never)
    private static func term(at index: LogIndex, in termStarts: [TermStart]) -> Term? {
        var low = 0
        var high = termStarts.count
        while low < high {
            let middle = (low + high) / 2
            if termStarts[middle].index <= index { low = middle + 1 } else { high = middle }
        }
        return low == 0 ? nil : termStarts[low - 1].term
    }

    private static let droppedStartsMax = 64

    /// The run of entries with the same term that includes `index`, even if the entry has been dropped. If that run is
    /// no longer known, the earliest one that is.
    func run(nearestTo index: LogIndex) -> TermStart? {
        // After a restart, storage may report the term 0 for the entry before its first one.
        let known = (droppedStarts + termStarts).filter { $0.term > 0 }
        return known.last { $0.index <= index } ?? known.first
    }

    /// Whether a candidate's log with this last entry is at least as complete as this log (Raft, 5.4.1).
    package func isUpToDate(lastIndex: LogIndex, lastTerm: Term) -> Bool {
        lastTerm > self.lastTerm || (lastTerm == self.lastTerm && lastIndex >= self.lastIndex)
    }

    /// Whether the candidate has every entry that this replica may have helped to commit.
    ///
    /// A replica that is no longer a voter may also vote for a shorter log. Example: a partition with a single replica
    /// moves from node 1 to node 2, and entry 101 is the change. Node 1 led until then and has written entry 102. Node
    /// 2 has entry 101, but does not know that it is committed, so it still needs the vote of node 1. If node 1
    /// insisted on entry 102, it would refuse forever.
    func isCovered(by request: VoteRequest, isVoter: Bool) -> Bool {
        if isUpToDate(lastIndex: request.lastIndex, lastTerm: request.lastTerm) { return true }
        guard !isVoter, !hasMembershipAhead else { return false }
        // Only if the same leader wrote both logs: the candidate's log then contains everything that this replica has
        // applied. Entries that a leader of another term wrote after the change may already be committed.
        return request.lastTerm == lastTerm && request.lastIndex >= applied
    }

    /// Whether the entries are consecutive from `from` on, and have the same terms as in the log.
    func contains(_ entries: ArraySlice<Entry>, from: LogIndex) -> Bool {
        var index = from
        for entry in entries {
            guard entry.index == index, term(at: index) == entry.term else { return false }
            index += 1
        }
        return true
    }

    /// Whether the leader has other entries than those that this log has committed. That happens if the voters' disks
    /// were restored to an earlier time than this one.
    @inline(__always)
    func committedEntriesConflict(with request: AppendRequest) -> Bool {
        guard request.previousIndex <= commit else { return false }
        // If two logs agree on an entry, they agree on all before it.
        let index = min(request.lastIndex, commit)
        let count = Int(index - request.previousIndex)
        let leaders = count == 0 ? request.previousTerm : request.entries[count - 1].term
        // After a restart, storage may not know the term of the entry before its first one, and reports 0.
        guard let own = term(at: index), own != 0, leaders != 0 else { return false }
        return own != leaders
    }

    /// The reply to an append whose previous entry is not in this log.
    func rejection(of request: AppendRequest) -> AppendReply {
        let hint = lastPossibleMatch(index: request.previousIndex, term: request.previousTerm)
        return AppendReply(index: request.previousIndex, rejected: true, hintIndex: hint.index, hintTerm: hint.term)
    }

    /// The reply that makes the leader forget what this replica has acknowledged, and start over at the end of this
    /// log.
    var repairRequest: AppendReply { AppendReply(index: 0, rejected: true, hintIndex: lastIndex, hintTerm: lastTerm) }

    /// The largest index up to `index` whose term is at most `term`, and its term. Two logs can match at most up to
    /// there. The term is 0 if the result is below the retained log.
    package func lastPossibleMatch(index: LogIndex, term limit: Term) -> (index: LogIndex, term: Term) {
        var index = min(index, lastIndex)
        let floor = firstIndex >= 2 ? firstIndex - 2 : 0
        for start in termStarts.reversed() where start.index <= index {
            if index + 1 < firstIndex { break }
            if start.term <= limit { return (index, start.term) }
            index = max(start.index == 0 ? 0 : start.index - 1, floor)
        }
        return (index, 0)
    }

    /// Appends the entry `lastIndex + 1`.
    @inline(__always)
    package mutating func append(_ entry: consuming Entry) {
        let (term, index) = (entry.term, entry.index)
        invariant(index == lastIndex + 1, "entries are contiguous", "entry \(index), last \(lastIndex)")
        assert(term >= termStarts.last?.term ?? 0, "terms never decrease along the log")
        if termStarts.last?.term != term { termStarts.append(TermStart(index: index, term: term)) }
        memory.append(entry)
        lastIndex = index
    }

    /// Appends an entry that is already durable, committed and applied. Nothing before it may be in flight.
    mutating func appendApplied(_ entry: Entry) {
        invariant(
            applied == lastIndex && stable == lastIndex,
            "an entry is applied directly only if none is in flight",
            "applied \(applied), durable \(stable), last \(lastIndex)"
        )
        append(entry)
        handed = lastIndex
        stable = lastIndex
        commit = lastIndex
        applying = lastIndex
        applied = lastIndex
    }

    /// Removes all entries above `index`, which must not be below the commit index.
    package mutating func truncate(after index: LogIndex) {
        invariant(index >= commit, "committed entries never change", "truncating after \(index), commit \(commit)")
        guard index < lastIndex else { return }
        memory.removeLast(min(memory.count, Int(lastIndex - index)))
        while let last = termStarts.last, last.index > index { termStarts.removeLast() }
        lastIndex = index
        handed = min(handed, index)
        stable = min(stable, index)
        assertInvariants()
    }

    /// Entries in memory from `from` on, up to `maxBytes` but at least one.
    @inline(__always)
    package func entries(from: LogIndex, maxBytes: Int) -> [Entry] {
        guard from >= memoryFirst, from <= lastIndex else { return [] }
        let start = Int(from - memoryFirst)
        var end = start
        var bytes = 0
        while end < memory.count {
            bytes += memory[end].footprint
            if bytes > maxBytes, end > start { break }
            end += 1
        }
        return end == start + 1 ? [memory[start]] : Array(memory[start..<end])
    }

    /// Appends the entries that storage has not received yet to `ready`.
    @inline(__always)
    package mutating func takeUnwritten(into ready: inout [Entry]) {
        guard handed < lastIndex else { return }
        for position in Int(handed + 1 - memoryFirst)..<memory.count { ready.append(memory[position]) }
        handed = lastIndex
    }

    package mutating func stableTo(_ index: LogIndex) { stable = max(stable, min(index, handed)) }

    /// Raises the commit index to `index`, or to the end of the log if that is lower. Returns false if nothing changes.
    @discardableResult
    package mutating func commitTo(_ index: LogIndex) -> Bool {
        let index = min(index, lastIndex)
        guard index > commit else { return false }
        commit = index
        return true
    }

    /// The last entry that may be applied. It must be committed and also durable on this node, so that no snapshot is
    /// ahead of the log.
    package var appliableEnd: LogIndex { min(commit, stable) }

    /// Whether at least `bytes` of entries are in memory and ready to be applied.
    @inline(__always)
    func hasUnapplied(bytes: Int) -> Bool {
        var left = bytes
        var index = max(applying + 1, memoryFirst)
        while left > 0, index <= appliableEnd {
            left -= memory[Int(index - memoryFirst)].footprint
            index += 1
        }
        return left <= 0
    }

    /// Appends the next batch of entries to apply to `ready`, from memory.
    @inline(__always)
    package mutating func takeCommitted(into ready: inout [Entry], through last: LogIndex = .max, maxBytes: Int) {
        let end = min(last, appliableEnd)
        guard applying < end, applying + 1 >= memoryFirst else { return }
        var position = Int(applying + 1 - memoryFirst)
        var bytes = 0
        while applying < end {
            bytes += memory[position].footprint
            if bytes > maxBytes, !ready.isEmpty { return }
            ready.append(memory[position])
            position += 1
            applying += 1
        }
    }

    /// Entries up to `index` were handed out to be applied after they were read from disk.
    package mutating func applyingTo(_ index: LogIndex) { applying = max(applying, min(index, commit)) }

    package mutating func appliedTo(_ index: LogIndex) { applied = max(applied, min(index, applying)) }

    /// Whether an entry in `applied + 1 ... commit` changes the membership. Also true if some of these entries are not
    /// in memory.
    package var hasUnappliedMembership: Bool { hasMembership(upTo: commit) }

    /// The same for all entries that are not applied yet, committed or not.
    package var hasMembershipAhead: Bool { hasMembership(upTo: lastIndex) }

    private func hasMembership(upTo last: LogIndex) -> Bool {
        guard applied < last else { return false }
        guard applied + 1 >= memoryFirst else { return true }
        let start = Int(applied + 1 - memoryFirst)
        let end = Int(last + 1 - memoryFirst)
        return memory[start..<end].contains { $0.kind == .membership }
    }

    /// Bytes of the entries in `from ... through` that have the term `term` and are in memory.
    @inline(__always)
    package func footprint(from: LogIndex, through: LogIndex, term: Term) -> Int {
        var bytes = 0
        var index = max(from, memoryFirst)
        while index <= through {
            let position = Int(index - memoryFirst)
            if memory[position].term == term { bytes += memory[position].footprint }
            index += 1
        }
        return bytes
    }

    /// Maximum number of entries that are evicted in one step. A write-ahead file can hold several hundred thousand
    /// small ones, and freeing them all together would stall every client for a few tenths of a second.
    package static let evictionBatch = 1024

    /// Removes durable, committed entries up to `index` from memory: one batch now, and the rest through `evictMore`.
    /// Their terms are kept.
    package mutating func evict(upTo index: LogIndex) {
        evictable = max(evictable, min(index, stable, commit))
        evictMore(atMost: RaftLog.evictionBatch)
    }

    /// Returns how many entries were removed.
    @discardableResult
    package mutating func evictMore(atMost limit: Int) -> Int {
        guard evictable >= memoryFirst else { return 0 }
        let count = min(Int(evictable + 1 - memoryFirst), limit)
        memory.removeFirst(count)
        assertInvariants()
        return count
    }

    /// Removes entries up to `index` from the retained log, but only if they are applied and durable.
    package mutating func compact(upTo index: LogIndex) {
        let index = min(index, applied, stable)
        guard index >= firstIndex else { return }
        evict(upTo: index)
        let covering = termStarts.lastIndex { $0.index <= index } ?? 0
        if covering > 0 { droppedStarts = (droppedStarts + termStarts[..<covering]).suffix(RaftLog.droppedStartsMax) }
        termStarts.removeFirst(covering)
        firstIndex = index + 1
        assertInvariants()
    }

    /// Whether the snapshot ends above the commit index, at an entry that is not in this log.
    func needs(_ snapshot: SnapshotDescriptor) -> Bool {
        snapshot.index > commit && snapshot.index <= LogIndex.max / 2 && term(at: snapshot.index) != snapshot.term
    }

    /// Commits up to a snapshot that ends inside this log. Later entries stay, because they may be acknowledged.
    mutating func fastForward(to snapshot: SnapshotDescriptor) {
        if term(at: snapshot.index) == snapshot.term { commitTo(snapshot.index) }
    }

    /// Replaces the log with a durable snapshot, and the retained entries that lead up to it.
    package mutating func restore(_ descriptor: SnapshotDescriptor, firstRetained: LogIndex, termStarts: [TermStart]) {
        invariant(
            descriptor.index > commit,
            "a snapshot never rolls back committed entries",
            "snapshot \(descriptor.index), commit \(commit)"
        )
        let isCovered =
            firstRetained >= 1 && firstRetained <= descriptor.index
            && (termStarts.first.map { $0.index <= firstRetained } ?? false)
        firstIndex = isCovered ? firstRetained : descriptor.index + 1
        lastIndex = descriptor.index
        droppedStarts = []
        self.termStarts = isCovered ? termStarts.filter { $0.index <= descriptor.index } : []
        if self.termStarts.last?.term != descriptor.term {
            self.termStarts.append(TermStart(index: descriptor.index, term: descriptor.term))
        }
        memory.removeAll()
        commit = lastIndex
        applying = lastIndex
        handed = lastIndex
        stable = lastIndex
        assertInvariants()
    }
}

extension Entry {
    /// Size of the entry for limits and windows: its data and a fixed overhead.
    package var footprint: Int { data.count + 24 }

    @inline(__always)
    static func footprint(of entries: [Entry]) -> Int { entries.indices.reduce(0) { $0 + entries[$1].footprint } }
}
