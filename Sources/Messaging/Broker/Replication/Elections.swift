import Hubs
import Placement
import Primitives
import Raft

/// Decides when this shard's replicas campaign. They go in placement order, well before Raft's election timeout, which
/// keeps failovers short and avoids split votes.
final class Elections {
    /// Far below `RegionSettings.skippedTerms`, by which a standby recognizes a restart of its primary.
    private static let skippedTerms: Range<Term> = 8..<24

    private let context: ShardContext
    private let leaderships: LeadershipTransfers

    init(_ context: ShardContext, leaderships: LeadershipTransfers) {
        self.context = context
        self.leaderships = leaderships
    }

    /// Updates the conditions under which Raft may start and win an election on its own timer.
    func prepareTick(of replica: Replica) {
        replica.raft.holdsBack = holdsBack(replica)
        replica.raft.recordsDoubt = recordsDoubt(replica)
        if replica.raft.leader == nil { prepareCampaign(of: replica) }
        if replica.withRaft({ $0.isWaitingWithTail }), hasMetVoters(of: replica) { replica.raft.guardTail(.off) }
    }

    private func prepareCampaign(of replica: Replica) {
        replica.raft.excused = formerVoters(of: replica)
        let range = Elections.skippedTerms
        guard replica.raft.termsToSkip < range.upperBound else { return }
        replica.raft.termsToSkip =
            mayRepeatTerm(replica) ? range.lowerBound + context.random.below(UInt64(range.count)) : 0
    }

    /// True if one voter is missing, and another has come back since the leader was lost. Those two may have held an
    /// election that the latter has forgotten, if its disk was restored unnoticed. With the same term, the two
    /// histories would have different entries of the same index and term, and no replica would see the fork.
    private func mayRepeatTerm(_ replica: Replica) -> Bool {
        guard let lostAt = replica.hasHadLeader ? replica.leaderLostAt : context.begunAt, replica.raft.term > 0 else {
            return false
        }
        let others = replica.raft.membership.voters.filter { $0 != context.settings.node }
        let present = context.peers.filter { others.contains($0.id) && $0.isUp && !$0.isSuspected }
        return present.count < others.count && present.contains { $0.upSince >= lostAt }
    }

    /// True once each voter has had the chance to learn from this node that its disk was restored, or has been waited
    /// for long enough. Such a voter says so as soon as the link is up.
    private func hasMetVoters(of replica: Replica) -> Bool {
        context.now - context.begunAt >= context.settings.meetingTime
            || replica.raft.membership.voters.allSatisfy { voter in
                voter == context.settings.node
                    || context.peers[voter].map { $0.isUp && context.now - $0.upSince >= context.settings.keepalive }
                        == true
            }
    }

    /// Lets the groups that a suspected peer led elect another leader. Suspicion is only a hint: votes make a leader.
    func replaceLeader(_ peer: Peer) {
        for replica in context.replicas.all where replica.raft.leader == peer.id {
            replica.raft.forgetLeader()
            if replica.leaderLostAt == nil { replica.leaderLostAt = peer.lastHeard }
            scheduleCampaign(replica, without: peer.id, spacing: context.settings.rankDelay)
            replica.scheduleWork()
        }
    }

    /// For groups without a leader, the preferred owner campaigns first, and the others give it a head start.
    func campaignWhereNobodyLeads() {
        for replica in context.replicas.all where replica.raft.leader == nil && replica.campaignAt == nil {
            scheduleCampaign(replica, without: nil, spacing: context.settings.rankDelay * 3)
        }
    }

    /// Schedules a campaign after `spacing` times this node's rank: its position among the group's live voters in
    /// placement order, where the preferred owner is first. Replicas that are replaying come last.
    private func scheduleCampaign(_ replica: Replica, without dead: NodeID?, spacing: Interval) {
        guard replica.raft.membership.isVoter(context.settings.node), !replica.isFaulty, leaderships.mayLead else {
            return
        }
        var order = replica.raft.membership.voters
        if let partition = replica.group.partition, let table = context.control.placement {
            order = table.replicas[Int(partition.rawValue)]
        }
        // A replaying replica waits long enough for all others to campaign and to retry.
        var rank = replica.replay.isReplaying ? UInt64(order.count) + 6 : 0
        for node in order {
            if node == context.settings.node { break }
            if !replica.replay.isReplaying, replica.isReplaying(at: node) { continue }
            if node != dead, context.peers.contains(where: { $0.id == node && $0.isUp && !$0.isSuspected }) {
                rank += 1
            }
        }
        replica.campaignAt = context.now + spacing * rank
        replica.campaignsLeft = 2
    }

    func campaignIfDue(_ replica: Replica) {
        guard let due = replica.campaignAt, due <= context.now, !holdsBack(replica) else { return }
        replica.campaignAt = nil
        guard replica.raft.leader == nil, leaderships.mayLead else { return }
        prepareCampaign(of: replica)
        replica.raft.recordsDoubt = recordsDoubt(replica)
        // A candidate is already waiting for votes.
        if replica.raft.role != .candidate { replica.raft.campaign() }
        // Voters that had not noticed the failure refuse, and a replica that is behind cannot win. So the campaign is
        // repeated a few times before the election timeout.
        if replica.campaignsLeft > 0 {
            replica.campaignsLeft -= 1
            replica.campaignAt = context.now + context.settings.rankDelay * 3
        }
        replica.scheduleWork()
    }

    /// Only rooms have epochs that a loss makes outdated.
    private func recordsDoubt(_ replica: Replica) -> Bool { replica.roomOwner != nil }

    /// The voters of a group that are no longer members of the cluster. An unknown node with a link may be a new
    /// member instead, whose admission this node has not applied yet.
    private func formerVoters(of replica: Replica) -> [NodeID] {
        guard context.control.isFounded else { return [] }
        let membership = replica.raft.membership
        return (membership.voters + membership.outgoing).filter {
            context.control.member($0) == nil && (context.isFormer($0) || !context.isReachable($0))
        }
    }

    /// True if the replica must not campaign yet, because this node has just started and some voters are unreachable.
    /// Example: all machines were restored from images taken one after the other. The node with the newest image has to
    /// take part in the first election, or its entries are lost. Once the group has had a leader, an election is a
    /// failover that clients are waiting for, so it is never delayed.
    private func holdsBack(_ replica: Replica) -> Bool {
        guard context.now - context.begunAt < context.settings.meetingTime, !replica.hasHadLeader else { return false }
        return !replica.raft.membership.voters.allSatisfy(context.isReachable)
    }
}
