import Primitives

/// Decides what the state machine gets next, and when: a restored snapshot, or a batch of committed entries from memory
/// or from disk.
struct ApplyQueue: Sendable {
    private enum Postponement {
        case none
        case postponed
        /// A batch that was postponed once is not postponed again, however busy the group is.
        case resumed
    }

    /// A follower that defers applying collects this many entries, so only one acknowledgement per batch has to wait
    /// for the state machine.
    private static let followerBatch: LogIndex = 16

    private let id: NodeID
    private let maxBytes: Int
    private let defersOnFollowers: Bool
    /// A follower does not defer applying the entries up to here.
    private var urgentThrough: LogIndex
    /// See `RaftNode.expectRun`.
    var run: ClosedRange<LogIndex>?
    private var postponement = Postponement.none
    /// A restored snapshot that was not handed out yet.
    private var snapshot: SnapshotDescriptor?
    /// The index of the last restored snapshot. The state machine may not contain it yet.
    private(set) var snapshotIndex: LogIndex = 0
    private var isReadPending = false
    /// The entries to apply could not be read from disk. The next tick retries.
    private var hasReadFailed = false
    private var entriesFromDisk: [Entry] = []

    init(id: NodeID, settings: RaftSettings, lastIndex: LogIndex) {
        self.id = id
        maxBytes = settings.maxCommittedBytesPerReady
        defersOnFollowers = settings.deferral == .entries
        urgentThrough = lastIndex
    }

    var hasSnapshot: Bool { if case .some = snapshot { true } else { false } }

    /// The last entry that may be handed out now.
    @inline(__always)
    private func end(in log: RaftLog, role: Role) -> LogIndex {
        guard defersOnFollowers, role == .follower else { return log.appliableEnd }
        guard let run, log.applying < run.upperBound else {
            let mayWait = log.applying >= urgentThrough && log.appliableEnd - log.applying < Self.followerBatch
            return mayWait ? log.applying : log.appliableEnd
        }
        if log.applying + 1 < run.lowerBound { return min(log.appliableEnd, run.lowerBound - 1) }
        return log.appliableEnd >= run.upperBound ? run.upperBound : log.applying
    }

    /// Whether `takeEntries` would hand out entries, or request them from disk.
    @inline(__always)
    func hasEntries(in log: RaftLog, role: Role) -> Bool {
        guard log.applied == log.applying, log.applying < log.appliableEnd, !hasSnapshot, postponement != .postponed,
            log.applying < end(in: log, role: role)
        else { return false }
        return log.applying + 1 >= log.memoryFirst || !entriesFromDisk.isEmpty || !isReadPending
    }

    mutating func takeSnapshot() -> SnapshotDescriptor? { snapshot.take() }

    /// Call it only if `hasEntries` is true.
    mutating func takeEntries(into ready: inout Ready, log: inout RaftLog, role: Role) {
        if !entriesFromDisk.isEmpty {
            swap(&ready.committed, &entriesFromDisk)
            entriesFromDisk.removeAll(keepingCapacity: true)
            if let last = ready.committed.last { log.applyingTo(last.index) }
        } else if log.applying + 1 >= log.memoryFirst {
            log.takeCommitted(into: &ready.committed, through: end(in: log, role: role), maxBytes: maxBytes)
        } else {
            isReadPending = true
            ready.logReads.append(LogRead(peer: id, from: log.applying + 1, maxBytes: maxBytes))
            return
        }
        let first = ready.committed[0].index
        invariant(first == log.applied + 1, "entries are applied without gaps", "entry \(first) after \(log.applied)")
        assert(ready.committed.last?.index == log.applying, "each entry is applied once")
        invariant(
            log.applying <= log.appliableEnd,
            "only committed, durable entries are applied",
            "entry \(log.applying), commit \(log.commit), durable \(log.stable)"
        )
    }

    /// The log was replaced with this snapshot, which makes entries read from the old log useless.
    mutating func restore(_ descriptor: SnapshotDescriptor) {
        entriesFromDisk.removeAll()
        isReadPending = false
        snapshotIndex = descriptor.index
        snapshot = descriptor
    }

    // MARK: - Pacing

    /// A follower has appended this entry. Only small commands may be deferred.
    @inline(__always)
    mutating func noteAppended(_ entry: Entry) {
        if entry.kind != .command || entry.footprint > 512 { urgentThrough = entry.index }
    }

    mutating func releaseDeferred(through index: LogIndex) { urgentThrough = max(urgentThrough, index) }

    mutating func pause() { postponement = .postponed }

    mutating func resume() { postponement = .resumed }

    /// Returns true once after each `resume`.
    mutating func takeResumed() -> Bool {
        guard postponement == .resumed else { return false }
        postponement = .none
        return true
    }

    // MARK: - Reading from disk

    mutating func receive(_ entries: [Entry], for read: LogRead, log: RaftLog, anomalies: inout RaftAnomalies) {
        guard isReadPending, entriesFromDisk.isEmpty, read.from == log.applying + 1 else { return }
        // From `memoryFirst` on, the disk may still contain entries that were replaced in the log.
        let end = min(log.appliableEnd, log.memoryFirst - 1)
        let entries = entries.prefix { $0.index <= end }
        guard !entries.isEmpty, log.contains(entries, from: read.from) else {
            if !entries.isEmpty { anomalies.mismatchedReads += 1 }
            hasReadFailed = true
            return
        }
        isReadPending = false
        entriesFromDisk.append(contentsOf: entries)
    }

    mutating func retryFailedRead() {
        guard hasReadFailed else { return }
        hasReadFailed = false
        isReadPending = false
    }
}
