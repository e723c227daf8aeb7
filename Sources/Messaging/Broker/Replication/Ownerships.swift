import Hubs
import PeerProtocol
import Primitives
import Raft

/// Starts and stops this shard's owners as their replicas win and lose elections, and announces them to other nodes.
final class Ownerships {
    private var nextAnnouncement: Instant

    private let context: ShardContext
    private let timekeeper: Timekeeper
    private let doubt: DoubtTracker
    private let controlAgent: ControlAgent
    private let memberships: MembershipChanges
    private let leaderships: LeadershipTransfers
    private let replicaCount: ReplicaCount

    init(
        _ context: ShardContext,
        timekeeper: Timekeeper,
        doubt: DoubtTracker,
        controlAgent: ControlAgent,
        memberships: MembershipChanges,
        leaderships: LeadershipTransfers,
        replicaCount: ReplicaCount
    ) {
        self.context = context
        self.timekeeper = timekeeper
        self.doubt = doubt
        self.controlAgent = controlAgent
        self.memberships = memberships
        self.leaderships = leaderships
        self.replicaCount = replicaCount
        nextAnnouncement = context.now
    }

    func roleChanged(_ replica: Replica, to soft: SoftState) {
        if replica.group == .control {
            context.output.events.append(.controlLeader(soft.leader, term: soft.term))
            controlAgent.roleChanged(replica)
        }
        if soft.leader != nil { replica.hasHadLeader = true }
        if soft.leader == nil, replica.leaderLostAt == nil { replica.leaderLostAt = context.now }
        if let leader = soft.leader, leader != context.settings.node, replica.raft.role != .leader {
            replica.leaderLostAt = nil
            replica.followedLeader = leader
        }
        if soft.role == .leader { memberships.beganToLead(replica) } else { replica.sender.endAll() }
        guard let owner = replica.owner else { return }
        guard owner.isServing, soft.role != .leader || soft.term != owner.term else { return }
        // The relay goes first, so that it keeps the commands that this owner can no longer answer for the next owner.
        context.relays[owner.partition]?.endOwnership()
        owner.end()
        context.output.events.append(.lostOwnership(owner.partition, term: owner.term, newOwner: soft.leader))
    }

    /// Starts to serve a partition. Called when the leader has applied the first entry of its own term.
    func beginServing(_ replica: Replica, _ owner: Owner) {
        guard mayServe(owner) else {
            replica.waitsToServeIn = replica.raft.term
            return
        }
        replica.waitsToServeIn = 0
        timekeeper.compare(with: owner)
        guard owner.begin() else { return }
        let relay = context.relays[owner.partition]
        memberships.beganToServe(replica)
        leaderships.gained(replica, isNew: replica.leaderLostAt == nil || relay?.claimant != context.settings.node)
        let silence = replica.leaderLostAt.map { context.now - $0 }
        replica.campaignAt = nil
        replica.leaderLostAt = nil
        if replica.raft.leadsInDoubt || replica.roomOwner?.hasRenewedEpochs == true {
            doubt.notePossibleLoss(in: owner.partition)
        }
        context.counters.ownershipsWon += 1
        // After a lost quorum, it may be the former owner's return that has ended the outage.
        if let silence, let former = replica.followedLeader.take(),
            silence > context.settings.degradedAfter || !context.isHeard(former)
                || context.peers.contains(where: { $0.id == former && $0.isSuspected })
        {
            context.counters.failovers.add(silence)
        }
        context.output.events.append(.becameOwner(owner.partition, term: owner.term, silence: silence))
        context.broadcast(.owners([.init(partition: owner.partition, term: owner.term)]))
        replicaCount.beganToServe(replica)
        relay?.note(context.settings.node, term: owner.term)
    }

    /// Retries `beginServing` for a leader that was only waiting for `mayServe`.
    func serveIfWaitIsOver(_ replica: Replica, _ owner: Owner) {
        if replica.waitsToServeIn == replica.raft.term, replica.raft.role == .leader, mayServe(owner) {
            beginServing(replica, owner)
        }
    }

    /// An owner needs the cluster's time, level and settings. It cannot rely on its clients' nodes having waited for
    /// them, because its own node may learn them later. Only a restarted member may go on with what its log says.
    private func mayServe(_ owner: Owner) -> Bool {
        timekeeper.knowsTime && !context.hasOldLevel
            && (!context.isForming || context.settings.isEstablished && owner.historySeed != 0)
    }

    // MARK: Announcements

    func announceIfDue() {
        guard nextAnnouncement <= context.now else { return }
        nextAnnouncement = context.now + context.settings.ownersInterval
        let list = ownedPartitions
        if !list.isEmpty { context.broadcast(.owners(list)) }
    }

    /// Brings a newly connected node up to date on the groups that this shard leads.
    func announce(to node: NodeID) {
        let list = ownedPartitions
        if !list.isEmpty { context.transmit(.owners(list), to: node) }
        replicaCount.sendAll(node)
    }

    private var ownedPartitions: [PeerMessage.Ownership] {
        context.replicas.all.compactMap { replica in
            guard let owner = replica.owner, owner.isServing else { return nil }
            return PeerMessage.Ownership(partition: owner.partition, term: owner.term)
        }
    }
}
