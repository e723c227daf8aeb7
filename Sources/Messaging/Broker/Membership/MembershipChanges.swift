import PeerProtocol
import Placement
import Primitives
import Raft

/// Makes the members of each group follow the placement table. If they differ, the leader adds the missing nodes as
/// learners, waits until they have caught up, and changes the voters in one joint step (Raft dissertation 4.3). A
/// replica that the table no longer names asks its group's leader whether it is still needed.
final class MembershipChanges {
    private struct Row {
        /// The placement version whose members the group already has.
        var placedVersion: UInt64 = 0
        /// The end of the log when this leader applied the last membership change, or began to serve.
        var settledIndex: LogIndex = 0
        var nextRetireRequest = Instant.zero
        /// How often this leader tried in its term to hand over the leadership, because the table no longer names its
        /// node.
        var handOvers = 0
    }

    private let context: ShardContext
    /// Indexed by group.
    private var rows: [Row]

    init(_ context: ShardContext) {
        self.context = context
        rows = Array(repeating: Row(), count: context.settings.allPartitions + 1)
    }

    func beganToLead(_ replica: Replica) { rows[replica.row].handOvers = 0 }
    func beganToServe(_ replica: Replica) { rows[replica.row].settledIndex = replica.raft.lastIndex }

    /// The group has applied a membership change.
    func applied(_ replica: Replica) {
        rows[replica.row].settledIndex = replica.raft.lastIndex
        rows[replica.row].placedVersion = 0
    }

    func removed(_ replica: Replica) { rows[replica.row] = Row() }

    func tick(_ replica: Replica) {
        follow(replica)
        guard context.now >= rows[replica.row].nextRetireRequest else { return }
        rows[replica.row].nextRetireRequest = context.now + context.settings.askAgainAfter
        askToRetire(replica)
    }

    /// Takes one step towards the members in the placement table.
    private func follow(_ replica: Replica) {
        guard let partition = replica.group.partition, let table = context.control.placement, replica.isServing,
            rows[replica.row].placedVersion != table.version, !replica.isTransferring
        else { return }
        let target = table.replicas(of: partition).sorted()
        let membership = replica.raft.membership
        guard !membership.isJoint else { return }
        if membership.voters == target, membership.learners.isEmpty {
            rows[replica.row].placedVersion = table.version
            return
        }
        _ = change(replica, toVoters: target, learners: [])
    }

    /// Takes the next step towards `voters` and `learners`. Returns false if no step is possible at the moment.
    func change(_ replica: Replica, toVoters voters: [NodeID], learners: [NodeID]) -> Bool {
        let membership = replica.raft.membership
        if membership.voters == voters {
            guard membership.learners != learners else { return false }
            return propose(.setLearners(learners), replica)
        }
        let added = voters.filter { !membership.voters.contains($0) }
        if !added.allSatisfy({ membership.learners.contains($0) }) {
            let wanted = (added + learners).filter { !membership.voters.contains($0) }
            return propose(.setLearners(wanted), replica)
        }
        let peers = replica.raft.status().peers
        func hasCaughtUp(_ node: NodeID) -> Bool {
            peers.contains { peer in
                peer.id == node
                    && (node == context.settings.node
                        // A new replica answers nothing until it is filled, even if the log is short.
                        || (peer.state == .replicate && peer.isRecentlyActive && context.isReachable(node)
                            && peer.match + context.settings.catchUpEntries >= replica.raft.lastIndex))
            }
        }
        // The new voters must be able to vote: a joint step that cannot be completed would stop the group.
        guard added.allSatisfy(hasCaughtUp), voters.filter(hasCaughtUp).count > voters.count / 2 else {
            return false
        }
        func isWilling(_ node: NodeID) -> Bool { context.peers.contains { $0.id == node && $0.mayLead } }
        func match(_ node: NodeID) -> LogIndex { peers.first { $0.id == node }?.match ?? 0 }
        if !voters.contains(context.settings.node), rows[replica.row].handOvers < 3,
            let successor = voters.filter({ membership.isVoter($0) && hasCaughtUp($0) && isWilling($0) })
                .max(by: { left, right in match(left) < match(right) })
        {
            // This node leaves the group. A successor that stays takes over first and makes the change, so that no
            // election is needed.
            rows[replica.row].handOvers += 1
            replica.transferLeadership(to: successor)
            return true
        }
        return propose(.enterJoint(voters: voters, learners: learners), replica)
    }

    private func propose(_ change: MembershipChange, _ replica: Replica) -> Bool {
        replica.scheduleWork()
        if case .accepted = replica.raft.proposeMembership(change) { return true }
        return false
    }

    // MARK: Replicas that are no longer needed

    /// Asks the owner whether the group still needs this replica.
    private func askToRetire(_ replica: Replica) {
        guard let partition = replica.group.partition, let table = context.control.placement,
            !table.replicas(of: partition).contains(context.settings.node),
            let owner = context.relays[partition]?.claimant, owner != context.settings.node
        else { return }
        context.send(.retireRequest(replica.group), to: owner)
    }

    /// Answers a node that asks whether the group still needs its replica.
    func receiveRetireRequest(_ replica: Replica, from node: NodeID) {
        guard let partition = replica.group.partition, let owner = replica.owner, owner.isServing,
            let table = context.control.placement, !table.replicas(of: partition).contains(node),
            !replica.raft.membership.isJoint, !replica.raft.membership.members.contains(node)
        else { return }
        // A majority of the remaining members must have the commit index of the change on disk. Otherwise a crash of
        // all of them could bring the old members back. An entry after the change carries that index there.
        let settled = rows[replica.row].settledIndex
        guard replica.raft.appliedIndex > settled else {
            // An idle partition writes no entries by itself.
            guard replica.raft.lastIndex == settled else { return }
            if owner.acceptsWrites { owner.writeEntry() } else { _ = owner.propose(.nothing) }
            return
        }
        context.send(.retire(replica.group, version: table.version, term: owner.term), to: node)
    }
}
