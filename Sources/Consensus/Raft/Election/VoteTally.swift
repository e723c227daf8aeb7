import Primitives

/// A voter's answer to a request for a vote or a pre-vote.
enum Ballot {
    case granted
    case rejected
    /// Granted by a replica in doubt. Counts only if all voters agree. See `LogIntegrity`.
    case doubtful

    func reply(isPreVote: Bool) -> RaftMessage.Body {
        if self == .doubtful { return .doubtfulVote(isPreVote: isPreVote) }
        return isPreVote ? .preVoteReply(granted: self == .granted) : .voteReply(granted: self == .granted)
    }
}

/// The ballots that a candidate has received in its current pre-vote or election.
struct VoteTally: Sendable {
    private var granted: [NodeID] = []
    private var rejected: [NodeID] = []
    private var doubtful: [NodeID] = []
    private var mayBeUnanimous = true

    mutating func reset() {
        granted.removeAll(keepingCapacity: true)
        rejected.removeAll(keepingCapacity: true)
        doubtful.removeAll(keepingCapacity: true)
        mayBeUnanimous = true
    }

    /// A voter may have been restored since this election began, and then knows nothing of its vote. That vote no
    /// longer counts, and only a quorum of regular votes can still win the election.
    ///
    /// Example: node 1 gets a ballot from node 2, and is paused. Nodes 2 and 3 commit entries in a later term, and node
    /// 3 is restored. It would now agree with node 1, although node 2 no longer does.
    mutating func distrust(_ voter: NodeID) {
        mayBeUnanimous = false
        granted.removeAll { $0 == voter }
    }

    /// Returns false if the voter has already answered. Only its first ballot counts.
    mutating func record(_ ballot: Ballot, from voter: NodeID) -> Bool {
        guard !hasSupport(of: voter), !rejected.contains(voter) else { return false }
        switch ballot {
        case .granted: granted.append(voter)
        case .rejected: rejected.append(voter)
        case .doubtful: doubtful.append(voter)
        }
        return true
    }

    func hasSupport(of voter: NodeID) -> Bool { granted.contains(voter) || doubtful.contains(voter) }

    /// Whether the candidate wins even without the doubtful votes.
    func hasQuorum(in membership: Membership) -> Bool {
        Quorum.voteResult(membership, granted: granted, rejected: rejected) == .won
    }

    /// A candidate wins with a quorum of regular votes, or with the support of every voter that is not `excused`.
    ///
    /// Its supporters must be a quorum either way. `excused` may come from an outdated list of the cluster's members,
    /// and those voters may be electing a leader of their own for the same term.
    func result(in membership: Membership, excused: [NodeID]) -> Quorum.VoteResult {
        let result = Quorum.voteResult(membership, granted: granted, rejected: rejected)
        // A voter that rejects evidently exists, even if it is excused, and may have entries that the others have lost.
        guard result == .pending, rejected.isEmpty, mayBeUnanimous else { return result }
        guard Quorum.voteResult(membership, granted: granted + doubtful, rejected: rejected) == .won else {
            return .pending
        }
        return membership.electorate.allSatisfy { hasSupport(of: $0) || excused.contains($0) } ? .won : .pending
    }
}

extension Membership {
    /// The voters, followed by those that vote only in the old half of a joint membership.
    var electorate: [NodeID] { voters + outgoing.filter { !voters.contains($0) } }
}
