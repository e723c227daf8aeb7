import Primitives

// The shell's side: what it takes out, and what it reports about storage, applied entries, snapshots and members.
extension RaftNode {
    // MARK: - Ready

    /// Whether `takeReady` would return anything.
    package var hasReady: Bool {
        !messages.isEmpty || !messagesAfterAppend.isEmpty || hasUnwritten || !readStates.isEmpty
            || !logReads.isEmpty || !snapshotNeeded.isEmpty || restoredSnapshot != nil || isReplicationDue
            || reads.isRoundDue || softState != emittedSoftState || hardState != emittedHardState || canApply
            || hasLeftJoint
    }

    /// Whether there are entries to write. False while a snapshot is being installed, because on disk they would come
    /// after it.
    private var hasUnwritten: Bool { installing == nil && log.handed < log.lastIndex }

    /// Calls `takeReady` if there is anything to take. This is a mutating method so that a replica in a class's
    /// property is used in place. A getter would copy the whole value, which would be the main cost of polling many
    /// groups.
    package mutating func takeReadyIfAny(into ready: inout Ready) -> Bool {
        guard hasReady else { return false }
        takeReady(into: &ready)
        return true
    }

    /// The number of entries that are not committed yet. Mutating for the same reason.
    package mutating func uncommittedEntries() -> UInt64 { log.lastIndex - min(log.commit, log.lastIndex) }

    private var canApply: Bool {
        guard log.applied == log.applying, log.applying < log.appliableEnd, restoredSnapshot == nil, !defersApplying,
            postponement != .postponed
        else { return false }
        return log.applying + 1 >= log.memoryFirst || !applyBuffer.isEmpty || !isApplyReadPending
    }

    private var defersApplying: Bool {
        settings.deferral == .entries && role == .follower && log.applying >= urgentThrough
            && log.appliableEnd - log.applying < RaftNode.appliedTogether
    }

    /// The acknowledgement of one entry in so many waits until the follower has applied them.
    private static let appliedTogether: LogIndex = 16

    enum Postponement {
        case none
        case postponed
        /// What was postponed once is not postponed again, however busy the group is.
        case resumed
    }

    /// If there are entries to write, and `bytes` or more to apply, hands out nothing to apply until `resumeApplying`,
    /// and returns true. Disks and followers can then work on the new entries while the shell applies the old ones.
    package mutating func postponeApplying(ofAtLeast bytes: Int) -> Bool {
        if postponement == .resumed {
            postponement = .none
        } else if hasUnwritten, canApply, log.hasBacklog(of: bytes) {
            postponement = .postponed
            return true
        }
        return false
    }

    /// Hands out nothing to apply until `resumeApplying`. Returns false if there is nothing to apply anyway.
    package mutating func pauseApplying() -> Bool {
        guard canApply else { return false }
        postponement = .postponed
        return true
    }

    package mutating func resumeApplying() { postponement = .resumed }

    /// Moves all pending work into `ready`, and replaces its previous content. Nothing is handed out twice.
    ///
    /// After a Ready with `mustSync`, call `onAppended(term:index:)` once the write is durable, with the values that
    /// `term` and `lastIndex` have when this method returns.
    package mutating func takeReady(into ready: inout Ready) {
        ready.removeAll()
        if role == .leader {
            if reads.isRoundDue { beginReadRound() }
            if isReplicationDue { replicate() }
        }
        isReplicationDue = false
        if softState != emittedSoftState {
            emittedSoftState = softState
            ready.softState = softState
        }
        if hardState != emittedHardState {
            ready.mustSync = term != emittedHardState.term || vote != emittedHardState.vote
            emittedHardState = hardState
            ready.hardState = hardState
        }
        if hasUnwritten { log.takeUnwritten(into: &ready.entries) }
        swap(&ready.messages, &messages)
        swap(&ready.messagesAfterAppend, &messagesAfterAppend)
        swap(&ready.readStates, &readStates)
        swap(&ready.logReads, &logReads)
        swap(&ready.snapshotNeeded, &snapshotNeeded)
        // Replies may depend on entries of an earlier write that has not finished. They must wait for it.
        if !ready.entries.isEmpty || (!ready.messagesAfterAppend.isEmpty && !writes.isEmpty) { ready.mustSync = true }
        // An idle group would otherwise restart with the joint membership, and need a majority of voters that are gone.
        if hasLeftJoint, hardState != writtenHardState { ready.mustSync = true }
        hasLeftJoint = false
        if ready.mustSync {
            // Write the commit index no later than the entries, because the membership depends on it. A leader proposes
            // `.leaveJoint` only once the matching `.enterJoint` is committed. A replica that has the former on disk
            // must also know, after a crash, that the latter is committed, or it would campaign with the old members.
            if hardState != writtenHardState {
                ready.hardState = hardState
                writtenHardState = hardState
            }
            writes.begin(term: term, vote: vote, index: log.lastIndex, validThrough: log.handed)
        }
        if let descriptor = restoredSnapshot {
            ready.snapshot = descriptor
            restoredSnapshot = nil
        } else {
            takeCommitted(into: &ready)
        }
    }

    private mutating func takeCommitted(into ready: inout Ready) {
        guard canApply else { return }
        if !applyBuffer.isEmpty {
            swap(&ready.committed, &applyBuffer)
            applyBuffer.removeAll(keepingCapacity: true)
            if let last = ready.committed.last { log.applyingTo(last.index) }
        } else if log.applying + 1 >= log.memoryFirst {
            log.takeCommitted(into: &ready.committed, maxBytes: settings.maxCommittedBytesPerReady)
        } else {
            isApplyReadPending = true
            ready.logReads.append(
                LogRead(peer: id, from: log.applying + 1, maxBytes: settings.maxCommittedBytesPerReady)
            )
        }
    }

    // MARK: - Storage

    /// Storage confirms the oldest pending write, which was handed out when the node had this term and last index. All
    /// writes before it are durable, too. Entries that were truncated since then do not count. Call this in the order
    /// of the Readys.
    package mutating func onAppended(term writeTerm: Term, index: LogIndex) {
        guard let write = writes.complete(term: writeTerm, index: index) else {
            anomalies.unknownWrites += 1
            return
        }
        log.stableTo(write.validThrough)
        switch role {
        case .candidate where write.term == term && write.vote == id:
            tallyOwn()
        case .leader:
            if let position = progressPosition(id), progress[position].acceptedThrough(log.stable) { advanceCommit() }
        default:
            break
        }
    }

    /// The state machine and the membership include everything up to `index`.
    package mutating func onApplied(_ index: LogIndex) {
        log.appliedTo(index)
        leaveJointIfDue()
        campaignIfTransferDue()
    }

    mutating func onApplyEntriesRead(_ read: LogRead, _ entries: [Entry]) {
        guard isApplyReadPending, applyBuffer.isEmpty, read.from == log.applying + 1 else { return }
        // From `memoryFirst` on, the disk may still contain entries that were replaced in the log.
        let end = min(log.appliableEnd, log.memoryFirst - 1)
        let entries = entries.prefix { $0.index <= end }
        guard !entries.isEmpty, isOfLog(entries, from: read.from) else {
            if !entries.isEmpty { anomalies.mismatchedReads += 1 }
            hasApplyReadFailed = true
            return
        }
        isApplyReadPending = false
        applyBuffer.append(contentsOf: entries)
    }

    /// Removes entries up to `index` from memory, because they are in segments. Their terms are kept, and uncommitted
    /// or unsynced entries stay in memory.
    package mutating func evictEntries(upTo index: LogIndex) { log.evict(upTo: index) }

    /// See `RaftLog.evict`.
    package mutating func evictMore(atMost limit: Int) -> Int { log.evictMore(atMost: limit) }

    /// Removes entries up to `index` from the retained log, but only applied ones.
    package mutating func compactLog(upTo index: LogIndex) { log.compact(upTo: index) }

    // MARK: - Membership

    /// Applies a committed `.membership` entry, and returns the resulting membership. Call it in the order of the log,
    /// before `onApplied` for that entry. An invalid change has no effect on any replica.
    ///
    /// A leader that is no longer a voter steps down, and asks the most complete voter to take over.
    @discardableResult
    package mutating func applyMembership(_ data: [UInt8]) throws(DecodeError) -> Membership {
        let change = try MembershipChange(decoding: data)
        // The snapshot that was just restored already contains this entry, which belongs to an older batch.
        guard unappliedSnapshot <= log.applied else { return membership }
        if let changed = change.applied(to: membership) { install(changed) }
        return membership
    }

    private mutating func install(_ changed: Membership) {
        if membership.isJoint, !changed.isJoint { hasLeftJoint = true }
        membership = changed
        guard role == .leader else { return }
        installProgress()
        // The promises came from a quorum that need not overlap with that of the next change.
        lease = ReadLease(promise: settings.leasePromise)
        sendAll()
        if !membership.isVoter(id) {
            // First send everything that is pending, above all the commit index of this change. Then tell the
            // successor. Under load, no voter has the whole log yet, so the most complete one is sent the rest first.
            replicate()
            if let successor = progress.filter(\.isVoter).max(by: { $0.match < $1.match }) {
                send(.timeoutNow, to: successor.id)
            }
            becomeFollower(term: term, leader: nil)
            return
        }
        if let target = transferTarget, !membership.isVoter(target) { transferTarget = nil }
        // The smaller quorum may already have more entries.
        advanceCommit()
    }

    mutating func leaveJointIfDue() {
        guard settings.leavesJointAutomatically, role == .leader, membership.isJoint else { return }
        _ = proposeMembership(.leaveJoint)
    }

    // MARK: - Snapshots

    /// The leader announces a snapshot. If it is not needed, the reply tells the leader how far this replica is.
    mutating func handleSnapshot(_ descriptor: SnapshotDescriptor) {
        guard installing == nil, !needsSnapshot(descriptor) else { return }
        fastForward(to: descriptor)
        answerSnapshot()
    }

    /// Whether installing this snapshot would advance the replica: it must end above the commit index, and not be part
    /// of the log. If it is part of the log, the commit index can simply move up to it, and the entries after it, which
    /// may be acknowledged, stay.
    package func needsSnapshot(_ descriptor: SnapshotDescriptor) -> Bool {
        role != .leader && descriptor.index > log.commit && descriptor.index <= LogIndex.max / 2
            && log.term(at: descriptor.index) != descriptor.term
    }

    /// Prepares the replacement of log and state by a snapshot. Call this before storage starts. Until
    /// `restoreSnapshot` or `abandonSnapshot`, appends are ignored, no entries are handed out, and no election starts.
    /// Storage must do the replacement after all writes that were handed out so far. If the result is false, the
    /// snapshot is not needed, and the disk must not be changed.
    package mutating func prepareSnapshot(_ descriptor: SnapshotDescriptor) -> Bool {
        guard installing == nil, needsSnapshot(descriptor) else { return false }
        if role != .follower { becomeFollower(term: term, leader: nil) }
        installing = descriptor
        // Drop acknowledgements of entries that will not be written.
        messagesAfterAppend.removeAll { message in
            if case .appendReply = message.body { true } else { false }
        }
        return true
    }

    /// The prepared snapshot did not arrive or could not be stored. The old log is unchanged.
    package mutating func abandonSnapshot() { installing = nil }

    /// The shell has stored a snapshot durably, and replaced the log on disk by the entries
    /// `firstRetained...descriptor.index`, or by an empty log if `firstRetained` is higher. `termStarts` covers these
    /// entries. The next Ready contains `snapshot`, and the leader is told.
    ///
    /// Returns false if the snapshot is stale or part of the log. The log on disk must not be replaced in that case, so
    /// call `prepareSnapshot` first (or `needsSnapshot`, if nothing happens in between).
    package mutating func restoreSnapshot(
        _ descriptor: SnapshotDescriptor,
        firstRetained: LogIndex,
        termStarts: [TermStart]
    ) -> Bool {
        installing = nil
        guard needsSnapshot(descriptor) else {
            if role != .leader { fastForward(to: descriptor) }
            answerSnapshot()
            return false
        }
        if role != .follower { becomeFollower(term: term, leader: nil) }
        log.restore(descriptor, firstRetained: firstRetained, termStarts: termStarts)
        writes.truncate(after: 0)
        membership = descriptor.membership
        applyBuffer.removeAll()
        isApplyReadPending = false
        unappliedSnapshot = descriptor.index
        restoredSnapshot = descriptor
        answerSnapshot()
        return true
    }

    private mutating func fastForward(to descriptor: SnapshotDescriptor) {
        if log.term(at: descriptor.index) == descriptor.term { log.commitTo(descriptor.index) }
    }

    private mutating func answerSnapshot() {
        guard let leader, leader != id else { return }
        sendAfterAppend(.appendReply(AppendReply(index: log.commit)), to: leader)
    }

    /// A member reports that its log is damaged and will be replaced by a snapshot. Its earlier acknowledgements no
    /// longer count. Nothing that they helped to commit is lost if the snapshot reaches the current commit index.
    package mutating func onPeerDamaged(_ peer: NodeID) {
        guard role == .leader, peer != id, let position = progressPosition(peer) else { return }
        progress[position].forgetAcknowledged(last: log.lastIndex)
        progress[position].becomeSnapshot()
    }

    /// Whether the peer has lost entries that it had acknowledged. It may vote again as soon as it has a snapshot, so
    /// this snapshot must include everything that its acknowledgements helped to commit. The commit index of a leader
    /// that has committed an entry in its term is enough.
    package func isDamaged(_ peer: NodeID) -> Bool { progressPosition(peer).map { progress[$0].isDamaged } ?? false }

    /// The snapshot that `Ready.snapshotNeeded` asked for was delivered, and the follower has everything up to `index`.
    /// `index` is nil if the delivery failed. In both cases, the leader probes the follower to find out where it is.
    package mutating func onSnapshotSent(to peer: NodeID, through index: LogIndex?) {
        guard role == .leader, let position = progressPosition(peer), progress[position].state == .snapshot
        else { return }
        // Do not probe from the first entry of the log. If the log was itself copied from a snapshot, the term before
        // that entry is unknown, and the leader would send one snapshot after another.
        progress[position].becomeProbe(next: index.map { $0 + 1 })
        // Wait for a heartbeat reply first. The follower may be busy with the snapshot, or gone.
        progress[position].isProbeSent = true
    }
}
