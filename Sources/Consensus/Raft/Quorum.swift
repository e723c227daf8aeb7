import Primitives

/// Majorities of a membership. In a joint membership, both the old and the new voters need a majority (Raft thesis,
/// 4.3).
package enum Quorum {
    package enum VoteResult: Equatable, Sendable {
        case pending
        case won
        case lost
    }

    /// The largest value that a majority has reached. Without any voters, there is no limit: the result is the maximum.
    ///
    /// Memberships are small, so counting is cheaper than sorting.
    ///
    /// - Parameter value: the value of the member at a position, or nil if that member does not vote.
    @inline(__always)
    package static func majorityValue(ofMembers count: Int, _ value: (Int) -> UInt64?) -> UInt64 {
        var voters = 0
        var reached = UInt64.max
        for member in 0..<count {
            guard let own = value(member) else { continue }
            voters += 1
            reached = min(reached, own)
        }
        // All have reached the lowest value, and only three or more voters have a smaller majority.
        guard voters > 2 else { return reached }
        for member in 0..<count {
            guard let own = value(member), own > reached else { continue }
            if 2 * (0..<count).count(where: { value($0) ?? 0 >= own }) > voters { reached = own }
        }
        return reached
    }

    /// The largest value that both majorities have reached.
    @inline(__always)
    package static func jointValue(_ progress: [Progress], _ value: (borrowing Progress) -> UInt64) -> UInt64 {
        progress.withUnsafeBufferPointer { members in
            min(
                majorityValue(ofMembers: members.count) { members[$0].isVoter ? value(members[$0]) : nil },
                majorityValue(ofMembers: members.count) { members[$0].isOutgoingVoter ? value(members[$0]) : nil }
            )
        }
    }

    /// The outcome of an election so far.
    package static func voteResult(_ membership: Membership, granted: [NodeID], rejected: [NodeID]) -> VoteResult {
        let incoming = voteResult(membership.voters, granted: granted, rejected: rejected)
        guard membership.isJoint else { return incoming }
        let outgoing = voteResult(membership.outgoing, granted: granted, rejected: rejected)
        if incoming == .lost || outgoing == .lost { return .lost }
        return incoming == .won && outgoing == .won ? .won : .pending
    }

    private static func voteResult(_ voters: [NodeID], granted: [NodeID], rejected: [NodeID]) -> VoteResult {
        var yes = 0
        var no = 0
        for voter in voters {
            if granted.contains(voter) { yes += 1 } else if rejected.contains(voter) { no += 1 }
        }
        let majority = voters.count / 2 + 1
        if yes >= majority { return .won }
        return voters.count - no < majority ? .lost : .pending
    }
}
