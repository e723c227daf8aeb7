import Primitives

/// Protects the end of a follower's log, which may be committed although the follower does not know it.
///
/// Raft overwrites such entries only if they were not committed. That no longer holds once a voter has taken part on a
/// disk that was restored unnoticed: it may have helped to elect a leader without them, which *forks* the history.
package enum TailGuard: Equatable, Sendable {
    case off
    /// The replica has yet to meet voters whose restore only its node can reveal. Conflicting appends have to wait.
    case waiting
    /// This node has revealed the restore of that one. Any conflict with a leader's log counts as a fork.
    case against(NodeID)

    /// What applies to the replica `id`. Only of three or more voters can two quorums share just the restored one.
    @inline(__always)
    func inEffect(for id: NodeID, in membership: Membership) -> TailGuard {
        if case .off = self { return .off }
        guard membership.voters.count > 2, membership.isVoter(id) else { return .off }
        if case .against(let voter) = self, !membership.isVoter(voter) { return .off }
        return self
    }
}
