import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// One Raft group on this node: the consensus core, its state machine, and the state that only the leader uses.
final class Replica {
    let group: GroupID
    private let context: ShardContext
    var raft: RaftNode
    private(set) var kind = Kind.control
    /// The objects in `kind`, for callers that need no `switch`. All are nil for the control group.
    private(set) var owner: Owner?
    private(set) var roomOwner: RoomOwner?
    private(set) var keyOwner: KeyOwner?
    var isDirty = false
    /// See `TickList`.
    var isListedForTick = false
    /// The next pump also checks whether a snapshot, a purge or an index is due.
    var needsUpkeep = false
    /// The group no longer needs this replica, and its data is being removed from the disk.
    var isRemoved = false
    /// The term and vote that storage was last given. A change is always synced, whatever the setting for keys.
    var syncedVote: Vote?
    /// The number of appends in flight in storage.
    var pendingAppends = 0
    /// When the next campaign in rank order is due.
    var campaignAt: Instant? { didSet { if campaignAt != nil { requestTick() } } }
    /// How often the campaign is repeated while no leader is known.
    var campaignsLeft = 0
    var isFaulty: Bool
    var replay = ReplayProgress()

    private(set) var saver: SnapshotSaver!
    private(set) var sender: SnapshotSender!
    private(set) var receiver: SnapshotReceiver!
    /// Nil for the control group.
    private(set) var purge: LogPurge?
    /// Nil for the control group, and in a cluster without a second region.
    var region: RegionPartition?
    /// The term in which this leader waits for the cluster's time or its formation before it serves.
    var waitsToServeIn: Term = 0
    /// The state of a snapshot that storage has installed and Raft has not accepted yet.
    var installed: Installed?
    /// The state machine was emptied to make room for that of a snapshot.
    var awaitsState = false

    /// The kind of state machine, with the object that holds it.
    enum Kind {
        /// The broker has the control group's state, because it concerns the whole node.
        case control
        case rooms(RoomOwner)
        case keys(KeyOwner)
    }

    enum Installed {
        case partition(SnapshotState)
        case control(ControlState)
    }

    /// The index of the last digest that was sent of this replica. Nil if a snapshot has replaced the replica since.
    var digestIndex: LogIndex?

    /// The group has had a leader since this node began.
    var hasHadLeader = false
    /// When the last known leader was lost. Used to measure the failover.
    var leaderLostAt: Instant?
    /// The last node that this replica has followed since it served the partition itself.
    var followedLeader: NodeID?
    var commitTimer = CommitTimer()

    struct Vote: Equatable {
        var term: Term
        var vote: NodeID?
    }

    /// - Parameter state: the state machine. Nil for the control group.
    init(
        group: GroupID,
        raft: RaftNode,
        state: SnapshotState?,
        snapshotIndex: LogIndex,
        isFaulty: Bool,
        context: ShardContext
    ) {
        self.group = group
        self.context = context
        self.raft = raft
        self.isFaulty = isFaulty
        leaderLostAt = context.now
        switch state {
        case nil: kind = .control
        case .rooms(let state):
            let rooms = RoomOwner(self, state, context)
            (kind, owner, roomOwner) = (.rooms(rooms), rooms, rooms)
        case .keys(let state):
            let keys = KeyOwner(self, state, context)
            (kind, owner, keyOwner) = (.keys(keys), keys, keys)
        }
        saver = SnapshotSaver(self, lastIndex: snapshotIndex, context)
        sender = SnapshotSender(self, context)
        receiver = SnapshotReceiver(self, context)
        purge = owner.map { LogPurge($0) }
    }

    /// Reads Raft's computed properties in place. `raft.lastIndex` would retain all of the node's buffers first.
    func withRaft<R>(_ body: (inout RaftNode) -> R) -> R { body(&raft) }

    /// Schedules the replica for this turn's work.
    func scheduleWork() {
        needsUpkeep = true
        scheduleEntries()
    }

    /// Like `scheduleWork`, if there is only something to propose or to send.
    @inline(__always)
    func scheduleEntries() {
        schedulePump()
        requestTick()
    }

    /// Has the next tick visit this replica, even if it is not a round.
    @inline(__always)
    func requestTick() { context.tickList.add(self) }

    /// Whether something under way would be slowed down by waiting for the next round of ticks.
    var needsEveryTick: Bool {
        if campaignAt != nil || isFaulty || replay.isReplaying || sender.isSending || receiver.isReceiving {
            return true
        }
        if withRaft({ $0.leader == nil || $0.awaitsPromise || $0.isThrottled || $0.hasDeferred }) { return true }
        guard let owner else { return true }
        return owner.isServing ? owner.needsEveryTick : keyOwner != nil || raft.role == .leader
    }

    /// Has `RaftDriver` pump the replica in this turn.
    @inline(__always)
    func schedulePump() {
        // A late answer from the disk may concern a replica that was removed in the meantime.
        guard !isDirty, !isRemoved else { return }
        isDirty = true
        context.agenda.schedule(self)
    }

    /// Like `schedulePump`, after an input that often leaves Raft nothing to do.
    @inline(__always)
    func schedulePumpIfReady() { if !isDirty, raft.hasReady() { schedulePump() } }

    /// Gives the leadership to another voter. An owner first empties its links.
    func transferLeadership(to node: NodeID) {
        guard let owner, owner.isServing else {
            raft.transferLeadership(to: node)
            return scheduleWork()
        }
        owner.handOver(to: node)
    }

    var isTransferring: Bool { raft.transferringTo != nil || owner?.isHandingOver == true }

    /// Called whenever a tick visits the replica.
    func watchReplay() {
        // A damaged replica applies nothing, and is counted as missing anyway.
        let (applied, committed) = withRaft { (isFaulty ? $0.commitIndex : $0.appliedIndex, $0.commitIndex) }
        if replay.note(applied: applied, committed: committed, hasLeader: hasHadLeader, at: context.now) {
            reportReplay()
        }
    }

    /// Tells the other nodes whether this replica is replaying.
    func reportReplay() { context.broadcast(.replaying(group, isOn: replay.isReplaying)) }

    func isReplaying(at node: NodeID) -> Bool {
        node == context.settings.node ? replay.isReplaying : replay.isReplaying(node, at: context.now)
    }

    /// Part of the replica's log is unreadable on disk, or the replica differs from a majority. Another one takes over
    /// the leadership and replaces this one with a snapshot. With one or two voters, a majority needs this replica, so
    /// it carries on with what it has.
    func markDamaged() {
        guard !isFaulty, raft.membership.voters.count > 2 else { return }
        isFaulty = true
        raft.markFaulty()
        context.output.events.append(.replicaFaulty(group))
        scheduleWork()
    }

    /// Reports an entry that this version cannot apply. The process must stop.
    func fail(at index: LogIndex, _ reason: String) {
        context.output.decisions.append(.end(group, index: index, reason: reason))
    }

    /// The group's index in per-group arrays.
    var row: Int { Int(group.rawValue) }

    var isServing: Bool { owner?.isServing ?? false }

    // MARK: The partition's state machine

    /// The last index that it has applied. Nil for the control group.
    var applied: LogIndex? {
        switch kind {
        case .control: nil
        case .rooms(let owner): owner.withState { $0.applied }
        case .keys(let owner): owner.state.applied
        }
    }

    /// Its state, to be written to disk or sent. Nil for the control group.
    var snapshot: SnapshotState? {
        switch kind {
        case .control: nil
        case .rooms(let owner): .rooms(owner.copyOfState())
        case .keys(let owner): .keys(owner.state)
        }
    }

    /// Skips an entry that contains no command.
    func skip(to index: LogIndex) {
        switch kind {
        case .control: break
        case .rooms(let owner): owner.withState { $0.skip(to: index) }
        case .keys(let owner): owner.state.skip(to: index)
        }
    }

    /// Continues from the state of a snapshot.
    func replaceState(_ state: SnapshotState) {
        awaitsState = false
        switch (kind, state) {
        case (.rooms(let owner), .rooms(let rooms)): owner.withState { $0 = rooms }
        case (.keys(let owner), .keys(let keys)):
            owner.state = keys
            owner.slow.stateWasReplaced()
        default: fatalError("a snapshot of \(group) holds the state of another kind of group")
        }
    }
}
