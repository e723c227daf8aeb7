import PeerProtocol
import Primitives
import Raft

/// Stops ticking the Raft groups that have nothing to do, so that they send no heartbeats. Meanwhile, the keepalives
/// between nodes tell whether their leaders are alive.
///
/// Raft is safe however late its ticks are, so only liveness is at stake. A group wakes as soon as a replica has work,
/// or any peer seems to be in trouble. In case a message is lost or a single shard hangs, followers stay quiet only
/// while their leader keeps asking them to.
final class Quiescence {
    private struct Row {
        var lastIndex: LogIndex = 0
        var unchangedSince = Instant.zero
        /// Nil while the replica is awake.
        var quietUntil: Instant?
    }

    private let context: ShardContext
    private var rows: [Row]
    private var nextRenewal = Instant.zero

    init(_ context: ShardContext) {
        self.context = context
        rows = Array(repeating: Row(), count: context.settings.allPartitions + 1)
    }

    func isQuiet(_ replica: Replica) -> Bool { rows[replica.row].quietUntil != nil }

    /// Turns false well before a silent peer is suspected, so that all groups are awake for the failover.
    var arePeersSteady: Bool {
        context.peers.allSatisfy { peer in
            peer.isUp && context.now - peer.upSince >= context.settings.quiesceAfter
                && !peer.isOverdue(at: context.now, context.settings)
        }
    }

    /// Decides which replicas get the coming Raft tick.
    func tick() {
        let now = context.now
        let isAllowed = context.featureLevel >= FeatureLevel.quiescence && arePeersSteady
        let isRenewalDue = nextRenewal <= now
        if isRenewalDue { nextRenewal = now + context.settings.quiesceAfter }
        for replica in context.replicas.all {
            let row = rows[replica.row]
            let lastIndex = replica.withRaft { $0.lastIndex }
            let hasExpired = row.quietUntil.map { $0 < now } ?? false
            if !isAllowed || hasExpired || row.lastIndex != lastIndex || isBusy(replica) {
                wake(replica)
                rows[replica.row] = Row(lastIndex: lastIndex, unchangedSince: now)
            } else if isQuiet(replica) ? isRenewalDue : now - row.unchangedSince >= context.settings.quiesceAfter {
                if replica.raft.role == .leader { quiesceIfReplicated(replica) }
                // Snapshots fall due with time, too.
                replica.mark()
            }
        }
    }

    private func isBusy(_ replica: Replica) -> Bool {
        replica.isFaulty || replica.replay.isReplaying || replica.campaignAt != nil
            || replica.group.partition.flatMap { context.relays[$0] }?.awaitsOutcomes == true
    }

    private func quiesceIfReplicated(_ replica: Replica) {
        let status = replica.raft.status()
        let followers = status.peers.filter { $0.id != status.id }
        guard status.appliedIndex == status.lastIndex, status.transferTarget == nil, status.pendingReads == 0,
            !status.membership.isJoint,
            followers.allSatisfy({ $0.state == .replicate && $0.match == status.lastIndex && $0.isRecentlyActive })
        else { return wake(replica) }
        rows[replica.row].quietUntil = .distantFuture
        for follower in followers {
            context.send(.quiesce(replica.group, term: status.term, lastIndex: status.lastIndex), to: follower.id)
        }
    }

    /// A leader has stopped sending heartbeats. A replica that still needs them says so.
    func receiveRequest(for group: GroupID, term: Term, lastIndex: LogIndex, from leader: NodeID) {
        guard let replica = context.replicas[group], replica.raft.leader == leader, replica.raft.term == term,
            replica.raft.lastIndex == lastIndex, replica.raft.appliedIndex == lastIndex, !replica.raft.isFaulty
        else { return context.send(.wake(group), to: leader) }
        rows[replica.row].lastIndex = lastIndex
        rows[replica.row].quietUntil = context.now + context.settings.quiesceAfter * 2 + context.settings.suspectAfter
    }

    /// Wakes the replica and the rest of its group. A leader's heartbeats do the latter.
    func wake(_ replica: Replica) {
        guard isQuiet(replica) else { return }
        wakeLocally(replica)
        guard replica.raft.role != .leader else { return }
        for member in replica.raft.membership.members where member != context.settings.node {
            context.send(.wake(replica.group), to: member)
        }
    }

    /// For a replica that has heard from another one, which is therefore awake.
    func wakeLocally(_ replica: Replica) {
        guard isQuiet(replica) else { return }
        rows[replica.row].quietUntil = nil
        rows[replica.row].unchangedSince = context.now
    }
}
