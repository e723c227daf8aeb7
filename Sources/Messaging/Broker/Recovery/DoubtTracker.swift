import Placement
import Primitives
import Raft

/// The first moments of a node, in which others may know more than its disk does.
extension Broker {
    /// Ends the doubt about logs that have caught up, and reports when the last one has. Called with every Raft tick.
    func settleDoubt() {
        guard context.doubt != .none, placement != nil, now - begunAt >= settings.ownersInterval else { return }
        let hasTimedOut = context.doubt == .keys && now - begunAt >= settings.doubtTimeout
        var isOver = true
        for replica in context.replicas.all where replica.raft.mayLackEnd {
            // The sync policy allows this loss, so a node that does not come back must not stop the others for ever.
            if hasTimedOut, replica.raft.leader == nil {
                replica.raft.markRepaired()
                // Whoever is elected with this vote cannot know that it was in doubt.
                if let partition = replica.group.partition { takenInDoubt.append((partition, now)) }
            }
            if replica.raft.endDoubtIfRepaired() { replica.mark() }
            if replica.raft.mayLackEnd { isOver = false }
        }
        guard isOver, context.doubt != .all || !context.replicas.all.contains(where: awaitsRepair) else { return }
        context.doubt = .none
        outbox.decisions.append(.caughtUp(shard: settings.shard))
    }

    /// The replica's log has holes, and this node is to keep it.
    private func awaitsRepair(_ replica: Replica) -> Bool {
        guard replica.isFaulty else { return false }
        guard let partition = replica.group.partition else { return true }
        return placement?.replicas(of: partition).contains(settings.node) ?? false
    }

    /// Reports the partitions that were taken over in doubt, together, because a restored cluster has many.
    func tellDoubtful() {
        guard let first = takenInDoubt.first, now - first.at >= settings.ownersInterval else { return }
        outbox.events.append(.endsMayBeMissing(takenInDoubt.map(\.partition)))
        takenInDoubt = []
    }

    /// The voters of a replica that are no members of the cluster any more.
    func formerVoters(of replica: Replica) -> [NodeID] {
        guard control.version > 0 else { return [] }
        let membership = replica.raft.membership
        return (membership.voters + membership.outgoing).filter { control.member($0) == nil }
    }

    /// True if the replica must not campaign yet, because this node has just started, and not all voters are there.
    /// Example: all machines were restored from images, which were taken one after the other. The node with the newest
    /// one has to take part in the first election. Later ones are urgent.
    func holdsBack(_ replica: Replica) -> Bool {
        guard now - begunAt < settings.meetingTime, !replica.hasHadLeader else { return false }
        return !replica.raft.membership.voters.allSatisfy(isReachable)
    }
}
