import Primitives

/// Whether a replica's log still has everything that the replica acknowledged, what its vote is worth if not, and how
/// far the repair has come.
///
/// Raft assumes that disks never forget. A replica whose disk did could help to elect a leader that lacks committed
/// entries, so its vote is restricted until it has caught up.
struct LogIntegrity: Sendable {
    private enum State {
        case intact
        /// The log has no holes, but may lack its newest entries and votes. The replica's vote counts only if all
        /// voters agree: then the most complete log wins, and nobody is left who could know more.
        case mayLackEnd
        /// Acknowledged entries are unreadable. The replica does not campaign, and votes only if `isOutOfUse`.
        case damaged
    }

    private var state: State
    /// The log had holes in a directory that was restored as a whole, for example from a disk image taken while the
    /// node was writing. Or its history has forked from the leader's. Nobody can use what it has, so the replica goes
    /// along with whatever all others agree on.
    private var isOutOfUse: Bool
    /// The term in which this faulty replica and the leader have agreed where its log ends.
    private var repairTerm: Term = 0
    /// The leader's commit index at that moment. Up to there, it may have counted on entries that this replica lacks.
    private var repairCommit: LogIndex = 0

    init(isDamaged: Bool, mayLackEnd: Bool) {
        state = isDamaged ? .damaged : mayLackEnd ? .mayLackEnd : .intact
        isOutOfUse = isDamaged && mayLackEnd
    }

    var isFaulty: Bool { state != .intact }
    var isDamaged: Bool { state == .damaged }
    var mayLackEnd: Bool { state == .mayLackEnd }

    /// The ballot for a candidate, given whether its log is complete compared with this one.
    func ballot(isCandidateComplete: Bool) -> Ballot {
        switch state {
        case .intact: isCandidateComplete ? .granted : .rejected
        case .mayLackEnd: isCandidateComplete ? .doubtful : .rejected
        case .damaged: isOutOfUse ? .doubtful : .rejected
        }
    }

    mutating func markDamaged(isForked: Bool) {
        if isForked { isOutOfUse = true }
        guard state != .damaged else { return }
        state = .damaged
        repairTerm = 0
    }

    mutating func markRepaired() { state = .intact }

    /// Whether the leader of `term` may still count on entries that this replica has lost.
    func needsRepairRequest(in term: Term) -> Bool { isFaulty && repairTerm != term }

    /// Whether an append may be processed. A faulty replica acknowledges nothing until the leader has gone back to the
    /// actual end of its log. The first such append of a term starts the repair.
    mutating func admit(_ request: AppendRequest, term: Term, lastIndex: LogIndex) -> Bool {
        guard needsRepairRequest(in: term) else { return true }
        guard request.previousIndex <= lastIndex else { return false }
        repairTerm = term
        repairCommit = request.commit
        return true
    }

    /// Whether a faulty log has everything again that it may have helped to commit.
    ///
    /// It must be durable up to a commit index in the current leader's own term, because everything from earlier terms
    /// is below that. It must also reach what this leader had committed when the repair started. Example: node 1 has
    /// acknowledged entries 10 to 99 of term 2, and its disk rolls back to entry 5. At entry 20, which is from term 2,
    /// it still lacks most of them.
    func hasCaughtUp(_ log: RaftLog, term: Term) -> Bool {
        isFaulty && repairTerm == term && log.commit >= repairCommit && log.stable >= log.commit
            && log.term(at: log.commit) == term
    }
}
