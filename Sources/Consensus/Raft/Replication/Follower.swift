import Primitives

/// The follower's side of replication: takes entries and commit indexes from the leader into the log.
///
/// A replica is *faulty* if it may have lost entries that it acknowledged. Ordinary appends repair it, and `integrity`
/// tracks the repair.
///
/// `RaftNode` has already accepted the sender of each message as the leader of `term`.
struct Follower: Sendable {
    private(set) var integrity: LogIntegrity
    /// Ends by itself once the whole log matches a leader's.
    var tailGuard = TailGuard.off

    /// - Parameters:
    ///   - isDamaged: some entries that this replica has acknowledged are unreadable.
    ///   - mayLackEnd: the log may lack the newest entries that this replica has acknowledged.
    init(isDamaged: Bool, mayLackEnd: Bool) { integrity = LogIntegrity(isDamaged: isDamaged, mayLackEnd: mayLackEnd) }

    var isDamaged: Bool { integrity.isDamaged }
    mutating func markDamaged(isForked: Bool) { integrity.markDamaged(isForked: isForked) }
    mutating func markRepaired() { integrity.markRepaired() }

    /// Adds the request's entries to the log if they continue it, and answers the leader.
    ///
    /// - Parameter protection: what `tailGuard` means in the current membership.
    mutating func append(
        _ request: AppendRequest,
        from sender: NodeID,
        term: Term,
        _ protection: TailGuard,
        _ log: inout RaftLog,
        _ storage: inout StorageHandoff,
        _ applyQueue: inout ApplyQueue,
        _ output: inout RaftOutput,
        _ anomalies: inout RaftAnomalies
    ) {
        // The log is about to be replaced with a snapshot. The leader will retry.
        guard !storage.isInstallingSnapshot else { return }
        guard request.isWellFormed(term: term) else {
            anomalies.malformedMessages += 1
            return
        }
        guard integrity.admit(request, term: term, lastIndex: log.lastIndex) else {
            return output.send(.appendReply(log.repairRequest), to: sender, term: term)
        }
        // Ignore a request that contradicts entries which this replica has committed. That can happen if the voters'
        // disks were restored to an earlier time.
        if log.committedEntriesConflict(with: request) {
            if !integrity.isDamaged { anomalies.refusedTruncations += 1 }
            return
        }
        if request.previousIndex < log.commit {
            // After a fork, the leader's log is only known to match as far as the request reaches.
            let matched = protection == .off ? log.commit : min(log.commit, request.lastIndex)
            if matched == request.lastIndex, matched == log.lastIndex { tailGuard = .off }
            return output.acknowledge(through: matched, to: sender, term: term)
        }
        guard log.term(at: request.previousIndex) == request.previousTerm else {
            return output.send(.appendReply(log.rejection(of: request)), to: sender, term: term)
        }
        // Truncate only for a real conflict. Duplicated and late messages must not shorten the log.
        if let conflict = request.entries.firstIndex(where: { log.term(at: $0.index) != $0.term }) {
            let index = request.entries[conflict].index
            if index <= log.lastIndex {
                if case .against = protection { anomalies.refusedTruncations += 1 }
                guard protection == .off else { return }
                storage.truncate(&log, after: index - 1)
            }
            for position in conflict..<request.entries.count {
                applyQueue.noteAppended(request.entries[position])
                log.append(request.entries[position])
            }
        }
        assert(request.lastIndex <= log.lastIndex, "only entries of the log are acknowledged")
        if request.lastIndex == log.lastIndex { tailGuard = .off }
        log.commitTo(min(request.commit, request.lastIndex))
        output.acknowledge(through: request.lastIndex, to: sender, term: term)
    }

    /// Takes the commit index of a heartbeat.
    ///
    /// A faulty replica whose repair has not started in this term asks for the repair instead: the leader is to forget
    /// the replica's acknowledgements, and resend from the end of the replica's log.
    func learn(
        commit: LogIndex,
        from sender: NodeID,
        term: Term,
        _ log: inout RaftLog,
        _ output: inout RaftOutput,
        _ anomalies: inout RaftAnomalies
    ) {
        if integrity.needsRepairRequest(in: term) {
            output.send(.appendReply(log.repairRequest), to: sender, term: term)
        } else if !integrity.isFaulty || log.term(at: commit) == term {
            // The leader caps `commit` at what it believes this replica has, which may be wrong if the replica has lost
            // entries. A faulty replica therefore trusts `commit` only if its own entry at that index is of the
            // leader's term, which proves that the two logs match up to there.
            if commit > log.lastIndex { anomalies.commitsBeyondLog += 1 } else { log.commitTo(commit) }
        }
    }
}
