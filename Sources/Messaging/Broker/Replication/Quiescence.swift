import PeerProtocol
import Primitives
import Raft

/// Stops ticking the Raft groups that have nothing to do, so that they send no heartbeats. Meanwhile, the keepalives
/// between nodes tell whether their leaders are alive.
///
/// Raft is safe however late its ticks are, so only liveness is at stake. A group wakes as soon as a replica has work,
/// or any peer seems to be in trouble. In case a message is lost or a single shard hangs, followers stay quiet only
/// while their leader keeps asking them to, or keeps announcing that it owns the partition.
/// By default, a quiet group thus notices a hung shard up to 2.4 s later than a busy one, unless a write wakes it.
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
    /// As of the last tick.
    private var earliestExpiry = Instant.distantFuture
    private var lists: (awake: [Replica], awakeOrLeading: [Replica]) = ([], [])
    /// The `Replicas.version` of `lists`. Nil if a replica has woken or gone quiet since.
    private var listedVersion: Int?

    init(_ context: ShardContext) {
        self.context = context
        rows = Array(repeating: Row(), count: context.settings.allPartitions + 1)
    }

    func isQuiet(_ replica: Replica) -> Bool { rows[replica.row].quietUntil != nil }

    var awake: [Replica] {
        updateLists()
        return lists.awake
    }

    /// The replicas with periodic work. A change of role wakes a replica.
    var awakeOrLeading: [Replica] {
        updateLists()
        return lists.awakeOrLeading
    }

    private func updateLists() {
        guard listedVersion != context.replicas.version else { return }
        listedVersion = context.replicas.version
        lists.awakeOrLeading = context.replicas.all.filter { !isQuiet($0) || $0.raft.role != .follower }
        lists.awake = lists.awakeOrLeading.filter { !isQuiet($0) }
    }

    private func setQuiet(_ replica: Replica, until time: Instant?) {
        if isQuiet(replica) != (time != nil) { listedVersion = nil }
        rows[replica.row].quietUntil = time
    }

    /// Whether a follower wakes by that time unless it hears from its leader.
    func expires(by time: Instant) -> Bool { earliestExpiry <= time }

    /// How long a follower that hears from its leader now may stay quiet.
    private var expiry: Instant {
        let renewal = max(context.settings.quiesceAfter, context.settings.ownersInterval)
        return context.now + renewal * 2 + context.settings.suspectAfter
    }

    /// Turns false before a silent peer is suspected, so that all groups are awake for the failover.
    var arePeersSteady: Bool {
        context.peers.allSatisfy { peer in
            peer.isUp && context.now - peer.upSince >= context.settings.quiesceAfter
                && !peer.isOverdue(at: context.now, suspectAfter: context.settings.suspectAfter)
        }
    }

    /// Decides which replicas get the coming Raft tick.
    func tick() {
        let now = context.now
        let isAllowed = arePeersSteady
        let isRenewalDue = nextRenewal <= now
        if isRenewalDue { nextRenewal = now + context.settings.quiesceAfter }
        earliestExpiry = .distantFuture
        for replica in context.replicas.all {
            let row = rows[replica.row]
            let lastIndex = replica.withRaft { $0.lastIndex }
            earliestExpiry = min(earliestExpiry, row.quietUntil ?? .distantFuture)
            let hasExpired = row.quietUntil.map { $0 < now } ?? false
            if !isAllowed || hasExpired || row.lastIndex != lastIndex || isBusy(replica) {
                wake(replica)
                rows[replica.row] = Row(lastIndex: lastIndex, unchangedSince: now)
            } else if row.quietUntil == nil {
                guard now - row.unchangedSince >= context.settings.quiesceAfter else { continue }
                if replica.raft.role == .leader { quiesceIfReplicated(replica) }
            } else if isRenewalDue {
                if replica.raft.role == .leader, !replica.isServing { quiesceIfReplicated(replica) }
                // Snapshots fall due with time, too.
                if replica.group != .control { replica.saver.consider() }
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
        setQuiet(replica, until: .distantFuture)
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
        setQuiet(replica, until: expiry)
    }

    /// An owner's periodic announcement shows that its shard is running, which keeps its followers quiet.
    func noteClaim(to partition: PartitionID, term: Term, by owner: NodeID) {
        guard let replica = context.replicas[GroupID(partition: partition)], isQuiet(replica),
            replica.withRaft({ $0.leader == owner && $0.term == term })
        else { return }
        setQuiet(replica, until: expiry)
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
        setQuiet(replica, until: nil)
        rows[replica.row].unchangedSince = context.now
    }
}
