import Primitives

/// Decides what each `Ready` writes and whether it needs a sync, and tracks the writes until storage confirms them.
struct StorageHandoff: Sendable {
    private var writes = PendingWrites()
    /// The hard state that was last handed out, with or without a write.
    private var emitted: HardState
    /// The hard state that was last handed out with a write.
    private var written: HardState
    /// A joint membership has ended since the last Ready, so the commit index has to be written.
    private var hasLeftJoint = false
    /// The shell is replacing the log with a snapshot.
    private(set) var isInstallingSnapshot = false

    /// `commit` is the commit index of the restored log, which may differ from the stored one.
    init(restored: HardState, commit: LogIndex) {
        emitted = HardState(term: restored.term, vote: restored.vote, commit: commit)
        written = restored
    }

    var isIdle: Bool { writes.isEmpty && !isInstallingSnapshot }

    /// Whether there are entries to write. False while a snapshot is being installed, because on disk they would come
    /// after it.
    @inline(__always)
    func hasUnwritten(in log: RaftLog) -> Bool { !isInstallingSnapshot && log.handed < log.lastIndex }

    @inline(__always)
    func mustEmit(_ hardState: HardState) -> Bool { hardState != emitted || hasLeftJoint }

    /// Fills in `hardState` and `mustSync`. `ready` must already have its entries and messages.
    @inline(__always)
    mutating func take(into ready: inout Ready, hardState: HardState, log: inout RaftLog) {
        if hardState != emitted {
            invariant(
                hardState.term >= emitted.term && hardState.commit >= emitted.commit,
                "the term and the commit index never decrease",
                "\(hardState) after \(emitted)"
            )
            invariant(
                hardState.term > emitted.term || emitted.vote == nil || hardState.vote == emitted.vote,
                "a vote stands for the whole term",
                "\(hardState) after \(emitted)"
            )
            ready.mustSync = hardState.term != emitted.term || hardState.vote != emitted.vote
            emitted = hardState
            ready.hardState = hardState
        }
        assert(ready.entries.last?.term ?? 0 <= hardState.term, "a term is stored no later than its entries")
        // Replies may depend on entries of an earlier write that has not finished. They must wait for it.
        if !ready.entries.isEmpty || (!ready.messagesAfterAppend.isEmpty && !writes.isEmpty) { ready.mustSync = true }
        // An idle group would otherwise restart with the joint membership, and need a majority of voters that are gone.
        if hasLeftJoint, hardState != written { ready.mustSync = true }
        hasLeftJoint = false
        if ready.mustSync {
            // Write the commit index no later than the entries, because the membership depends on it. A leader proposes
            // `.leaveJoint` only once the matching `.enterJoint` is committed. A replica that has the former on disk
            // must also know, after a crash, that the latter is committed, or it would campaign with the old members.
            if hardState != written {
                ready.hardState = hardState
                written = hardState
            }
            writes.begin(term: hardState.term, vote: hardState.vote, index: log.lastIndex, validThrough: log.handed)
        } else if !ready.messagesAfterAppend.isEmpty, !isInstallingSnapshot {
            assert(log.stable == log.lastIndex, "a reply skips the sync only if the whole log is durable")
        }
    }

    /// See `PendingWrites.complete`.
    mutating func complete(term: Term, index: LogIndex) -> PendingWrites.Write? {
        writes.complete(term: term, index: index)
    }

    /// Removes the entries above `index` from the log. Pending writes no longer vouch for them.
    mutating func truncate(_ log: inout RaftLog, after index: LogIndex) {
        log.truncate(after: index)
        writes.truncate(after: index)
    }

    /// A snapshot has replaced the log. Pending writes say nothing about the new one.
    mutating func noteLogReplaced() { writes.truncate(after: 0) }

    mutating func noteLeftJoint() { hasLeftJoint = true }

    /// Leaves a new commit index to the next write of the hard state. It is not worth a Ready of its own.
    mutating func deferCommit(_ commit: LogIndex) { emitted.commit = commit }

    mutating func beginSnapshot() {
        precondition(!isInstallingSnapshot, "snapshots are installed one at a time")
        isInstallingSnapshot = true
    }

    mutating func endSnapshot() { isInstallingSnapshot = false }
}
