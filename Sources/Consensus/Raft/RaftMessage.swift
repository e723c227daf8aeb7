import Primitives

/// A message between two replicas of one group. The frame around it contains the group.
package struct RaftMessage: Equatable, Sendable {
    package var from: NodeID
    package var to: NodeID
    /// The sender's term. In `.preVote`, and in a `.preVoteReply` that grants it, the term in which the candidate would
    /// start its election.
    package var term: Term
    package var body: Body

    package enum Body: Equatable, Sendable {
        /// Asks whether the receiver would vote for the sender in `term`. Does not change anyone's term or vote (Raft
        /// thesis, 9.6).
        case preVote(VoteRequest)
        case preVoteReply(granted: Bool)
        /// RequestVote.
        case vote(VoteRequest)
        case voteReply(granted: Bool)
        /// Grants a vote or a pre-vote, although the sender may lack entries that it has acknowledged, or may have
        /// forgotten a vote. It only counts if all voters agree. Since feature level 3.
        case doubtfulVote(isPreVote: Bool)
        /// AppendEntries.
        case append(AppendRequest)
        case appendReply(AppendReply)
        /// Shows that the leader is alive. `commit` never exceeds the last index that the leader knows to be on the
        /// follower. `context` is the newest pending ReadIndex round of this term, or 0, and is repeated in the reply.
        case heartbeat(commit: LogIndex, context: UInt64)
        /// Also the reply to any message of a leader with an older term. The newer term makes that leader step down.
        case heartbeatReply(context: UInt64)
        /// The leader streams this snapshot, or is about to. The shell creates this message, because only it knows
        /// which snapshots exist. The core treats it as a sign of life, and checks its term.
        indirect case snapshot(SnapshotDescriptor)
        /// Transfers the leadership: the receiver must start an election now, without PreVote (Raft thesis, 3.10).
        case timeoutNow
        /// A restored replica asks the leader to prove that it is not deposed. See `TermCheck`. Since feature level 7.
        ///
        /// - Parameter hasVoted: the replica has voted in this term, after the restore.
        case termCheck(token: UInt64, hasVoted: Bool)
        /// The answer to the `.termCheck` with this token.
        case termConfirmed(token: UInt64)
        /// The sender has committed entries that the leader lacks. See `TailGuard`. Since feature level 7.
        case forkReport
    }

    package init(from: NodeID, to: NodeID, term: Term, body: Body) {
        self.from = from
        self.to = to
        self.term = term
        self.body = body
    }
}

/// The content of RequestVote and PreVote.
package struct VoteRequest: Equatable, Sendable {
    /// The candidate's last entry.
    package var lastIndex: LogIndex
    package var lastTerm: Term
    /// The leader itself asked for this election, so the vote lease does not apply.
    package var isTransfer: Bool

    package init(lastIndex: LogIndex, lastTerm: Term, isTransfer: Bool = false) {
        self.lastIndex = lastIndex
        self.lastTerm = lastTerm
        self.isTransfer = isTransfer
    }
}

/// The content of AppendEntries.
package struct AppendRequest: Equatable, Sendable {
    /// The entry before the first of `entries`. Index and term are 0 at the start of the log.
    package var previousIndex: LogIndex
    package var previousTerm: Term
    /// The leader's commit index.
    package var commit: LogIndex
    /// Consecutive from `previousIndex + 1`. Empty if the message only probes or announces the commit index.
    package var entries: [Entry]

    package init(previousIndex: LogIndex, previousTerm: Term, commit: LogIndex, entries: [Entry]) {
        self.previousIndex = previousIndex
        self.previousTerm = previousTerm
        self.commit = commit
        self.entries = entries
    }
}

/// The reply to AppendEntries, with the same fields as in etcd/raft.
package struct AppendReply: Equatable, Sendable {
    /// If accepted: the follower's log is durable up to this index, and matches the leader's. If rejected: the
    /// `previousIndex` of the request, or 0 if the follower is repairing a damaged log and nothing that it acknowledged
    /// before counts any more.
    package var index: LogIndex
    package var rejected: Bool
    /// Only if rejected: the largest index up to `min(previousIndex, last index)` whose term is at most the request's
    /// `previousTerm`. It lets the leader skip whole terms. If `index` is 0, the follower's last index.
    package var hintIndex: LogIndex
    /// The follower's term at `hintIndex`, or 0 if unknown.
    package var hintTerm: Term

    package init(index: LogIndex, rejected: Bool = false, hintIndex: LogIndex = 0, hintTerm: Term = 0) {
        self.index = index
        self.rejected = rejected
        self.hintIndex = hintIndex
        self.hintTerm = hintTerm
    }
}

extension AppendRequest {
    /// The index of the last entry, or `previousIndex` if there is none.
    var lastIndex: LogIndex { previousIndex + LogIndex(entries.count) }

    /// Whether a leader of `term` could have sent this: consecutive indices, and terms that never decrease.
    func isWellFormed(term: Term) -> Bool {
        guard previousIndex <= LogIndex.max / 2 else { return false }
        var index = previousIndex
        var last = previousTerm
        for entry in entries {
            index += 1
            guard entry.index == index, entry.term >= last else { return false }
            last = entry.term
        }
        return last <= term
    }
}

extension RaftMessage {
    var isTransferVote: Bool {
        if case .vote(let request) = body { return request.isTransfer }
        return false
    }
}

extension RaftMessage.Body {
    /// Whether the message is a reply to a leader or candidate.
    var isReply: Bool {
        switch self {
        case .preVoteReply, .voteReply, .doubtfulVote, .appendReply, .heartbeatReply, .termCheck, .forkReport: true
        default: false
        }
    }

    /// Whether the receiver relies on the sender to remember this message after a crash.
    var requiresDurability: Bool {
        switch self {
        case .voteReply(granted: true), .doubtfulVote(isPreVote: false): true
        case .appendReply(let reply): !reply.rejected
        default: false
        }
    }

    /// The reply that gives the current term to a sender with an older one, if it could otherwise be stuck forever.
    var replyIfStale: Self? {
        switch self {
        case .append, .heartbeat, .snapshot: .heartbeatReply(context: 0)
        case .preVote: .preVoteReply(granted: false)
        default: nil
        }
    }
}
