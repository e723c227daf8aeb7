import Hubs
import PeerProtocol
import Placement
import Primitives
import Raft

/// The groups that have a replica on this shard. Replicas are made from the disk or from the placement table, and
/// removed when their leaders no longer need them.
final class Replicas {
    private let context: ShardContext
    /// Indexed by group: the control group first, then the partitions.
    private var rows: [Replica?]
    /// Sorted by group.
    private(set) var all: [Replica] = [] { didSet { version += 1 } }
    /// Changes with `all`.
    private(set) var version = 0
    /// Data from the disk whose group members are not known yet, and the votes of replicas that were removed.
    private var orphans: [(group: GroupID, replica: RestoredReplica)] = []
    /// Groups whose replica is being removed from the disk.
    private var discarding: Set<GroupID> = []
    /// Groups for which that has failed, for example on a full disk.
    private var undiscarded: [GroupID] = []
    /// The last peer whose restore this node has revealed.
    private var restoredPeer: NodeID?

    init(_ context: ShardContext) {
        self.context = context
        rows = Array(repeating: nil, count: context.settings.allPartitions + 1)
    }

    subscript(group: GroupID) -> Replica? { Int(group.rawValue) < rows.count ? rows[Int(group.rawValue)] : nil }

    /// Returns the owner of a partition of rooms if it is on this shard and serves.
    func roomOwner(serving partition: PartitionID) -> RoomOwner? {
        guard let owner = self[GroupID(partition: partition)]?.roomOwner, owner.isServing else { return nil }
        return owner
    }

    /// Returns the owner of a partition of keys if it is on this shard and serves.
    @inline(__always)
    func keyOwner(serving partition: PartitionID) -> KeyOwner? {
        guard let owner = self[GroupID(partition: partition)]?.keyOwner, owner.isServing else { return nil }
        return owner
    }

    var control: Replica? { rows[0] }
    /// True if no partition has a replica here, and none is being removed.
    var isEmpty: Bool { discarding.isEmpty && rows.dropFirst().allSatisfy { $0 == nil } }

    /// Keeps the data that was on disk at the start. The partitions' replicas are made when the control group's
    /// placement table is known. They must then use this data rather than start empty.
    func keep(_ restored: consuming [(GroupID, RestoredReplica)]) {
        orphans = restored.filter { context.settings.isPartitionOfShard($0.0) }.sorted { $0.0 < $1.0 }
    }

    /// Makes the replicas whose snapshots name the group's members. A node has no memory for all states and all
    /// snapshots at once, so nothing may refer to a snapshot once it is decoded.
    func makeRestored() throws(DecodeError) {
        while let row = orphans.firstIndex(where: { $0.replica.snapshot != nil && self[$0.group] == nil }) {
            let (group, replica) = orphans.remove(at: row)
            try make(group, membership: nil, restored: replica)
        }
    }

    /// The peer has taken part on a restored disk without knowing it, so its groups may have forked.
    func guardTails(against peer: NodeID) {
        restoredPeer = peer
        for replica in all { replica.raft.guardTail(.against(peer)) }
    }

    /// The voters that are out of reach, and without which replicas here get no `TermCheck`. Sorted.
    var awaitedVoters: [NodeID] {
        guard context.settings.doubt == .all else { return [] }
        let voters = all.filter { $0.raft.awaitsTermCheck }.flatMap { replica in
            replica.group.partition.flatMap { context.control.placement?.replicas(of: $0) }
                ?? replica.raft.membership.voters
        }
        return Set(voters).filter { !context.isHeard($0) }.sorted()
    }

    // MARK: Making replicas

    /// Makes the group's replica, from disk or new. `membership` is used if there is no snapshot that names the
    /// members.
    func make(_ group: GroupID, membership: Membership?, restored: RestoredReplica) throws(DecodeError) {
        guard let base = restored.snapshot?.membership ?? membership else {
            // The replica is made later, when the control group's placement table is applied.
            orphans.append((group, restored))
            return
        }
        invariant(self[group] == nil, "a shard has at most one replica of a group", "group \(group)")
        var state: SnapshotState?
        if let partition = group.partition {
            let bytes = restored.snapshot.map { _ in restored.snapshotState }
            state = try context.settings.stateMachine(of: partition, snapshot: bytes)
        }
        let isKeys = group.partition.map { Int($0.rawValue) >= context.settings.partitions } ?? false
        // The shard's doubt may end before the node learns that it has had a replica of this group, too.
        let mayLackTerms = context.settings.doubt == .all && context.featureLevel >= FeatureLevel.termChecks
        let replica = Replica(
            group: group,
            raft: RaftNode(
                id: context.settings.node,
                group: group,
                membership: base,
                restored: restored,
                mayLackEnd: context.doubt >= (isKeys ? .keys : .all),
                mayLackTerms: mayLackTerms,
                settings: context.settings.raft(of: group),
                seed: context.random.next()
            ),
            state: state,
            snapshotIndex: restored.snapshot?.index ?? 0,
            isFaulty: restored.isFaulty,
            context: context
        )
        if restored.hardState.term > 0, context.settings.region.isConfigured || context.control.region != nil {
            let range = RegionSettings.skippedTerms
            replica.raft.termsToSkip = range.lowerBound + context.random.below(UInt64(range.count))
        }
        if restored.lastIndex > 0 {
            let isMeeting = context.now - context.begunAt < context.settings.meetingTime
            replica.raft.guardTail(restoredPeer.map(TailGuard.against) ?? (isMeeting ? .waiting : .off))
        }
        rows[replica.row] = replica
        replica.saver.noteLoaded(bytes: restored.snapshotState.count)
        all = rows.compactMap { $0 }
        if restored.isFaulty {
            context.output.events.append(
                base.voters.isEmpty
                    ? .replicaAdded(group) : restored.isRemoved ? .replicaRemains(group) : .replicaFaulty(group)
            )
        }
        replica.scheduleWork()
    }

    /// Makes the replicas that the placement table gives this node, or that its disk holds.
    func follow(_ table: PlacementTable) {
        for number in 0..<context.settings.allPartitions {
            let partition = PartitionID(UInt32(number))
            if context.settings.hub.map.shard(of: partition) == shard { ensure(partition, table) }
        }
    }

    private var shard: Int { context.settings.shard }

    private func ensure(_ partition: PartitionID, _ table: PlacementTable) {
        let group = GroupID(partition: partition)
        guard self[group] == nil, !discarding.contains(group) else { return }
        let isMember = table.replicas(of: partition).contains(context.settings.node)
        var orphan = orphans.firstIndex { $0.group == group }.map { orphans.remove(at: $0).replica }
        if isMember, orphan == nil, context.settings.hasLostRecords {
            // The replica may have voted and acknowledged entries before the disk lost its records.
            orphan = RestoredReplica()
            orphan?.isFaulty = true
        }
        // Data on the disk is kept until the group's leader no longer needs it. If it is damaged, it is filled again.
        guard isMember || orphan?.isRemoved == false else {
            // Only the vote is left of a replica that was removed. It is kept in case this node gets the group again.
            if let orphan { orphans.append((group, orphan)) }
            return
        }
        let membership: Membership
        var restored = orphan ?? RestoredReplica()
        if table.version == 1 || orphan?.isFaulty == false {
            let first = context.control.genesis?.replicas(of: partition) ?? table.replicas(of: partition)
            membership = Membership(voters: first)
        } else {
            // The group already exists on other nodes. This replica neither votes nor counts until its leader has sent
            // everything.
            membership = Membership(voters: [], learners: [context.settings.node])
            restored.isFaulty = true
        }
        do {
            try make(group, membership: membership, restored: restored)
        } catch {
            context.output.decisions.append(.end(group, index: 0, reason: "\(error)"))
            return
        }
        // At the start, no leader is known. The preferred owner campaigns immediately, and the others wait in rank
        // order.
        if let replica = self[group], !replica.isFaulty,
            let rank = table.replicas(of: partition).firstIndex(of: context.settings.node)
        {
            replica.campaignAt = context.now + context.settings.rankDelay * 3 * UInt64(rank)
        }
    }

    // MARK: Removing them

    /// Removes the replica except for its vote, because the group's leader no longer needs it. The request of an
    /// outdated leader is ignored: this replica may have acknowledged entries to a later one. Returns the replica if it
    /// was removed.
    func retire(_ group: GroupID, version: UInt64, term: Term) -> Replica? {
        guard let partition = group.partition, let replica = self[group], let table = context.control.placement,
            table.version <= version, replica.raft.lastTerm <= term,
            !table.replicas(of: partition).contains(context.settings.node), replica.raft.role != .leader,
            !replica.isServing, replica.pendingAppends == 0, !replica.receiver.isReceiving, !replica.saver.isSaving
        else { return nil }
        rows[replica.row] = nil
        all = rows.compactMap { $0 }
        replica.isRemoved = true
        let status = replica.raft.status()
        var left = RestoredReplica(hardState: HardState(term: status.term, vote: status.vote, commit: 0))
        left.isFaulty = true
        left.isRemoved = true
        orphans.append((group, left))
        discard(group)
        return replica
    }

    private func discard(_ group: GroupID) {
        discarding.insert(group)
        context.output.storage.append(.discard(group: group))
    }

    /// Repeats the removals that have failed, unless the node has got the group again.
    func retryDiscards() {
        for group in undiscarded where self[group] == nil && !discarding.contains(group) { discard(group) }
        undiscarded = []
    }

    /// The outcome of the removal on disk. A replica that is still there at the next start asks again.
    func discarded(_ group: GroupID, succeeded: Bool) {
        discarding.remove(group)
        if succeeded { context.output.events.append(.replicaRemoved(group)) } else { undiscarded.append(group) }
        if let partition = group.partition, let table = context.control.placement { ensure(partition, table) }
    }
}
