import DequeModule
import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Drives the shard's Raft groups: feeds them ticks and messages, distributes the work of each `Ready`, and postpones
/// applying when a turn would get too long.
final class RaftDriver {
    let quiescence: Quiescence
    private var nextRaftTick: Instant
    /// When a tick visits all replicas next. See `TickList`.
    private var nextRound = Instant.zero
    /// All replicas were quiet at the last Raft tick, so the ticks that were skipped since need not be made up for.
    private var wasIdle = false
    /// Some replica may have flushed entries left in memory.
    private(set) var isEvicting = false
    /// Replicas that have more entries to apply in the next turn.
    private var postponedReplicas: [Replica] = []
    /// Replicas that could not apply anything because this turn's budget was used up.
    private var skippedReplicas: [Replica] = []
    /// The partitions with changes that are not in their tables yet.
    private var unflushedOwners: Deque<RoomOwner> = []
    /// The work of the replica that is being pumped.
    private var ready = Ready()

    private let context: ShardContext
    private let budget: WorkBudget
    private let appends: AppendQueue
    private let applier: EntryApplier
    private let installer: SnapshotInstaller
    private let elections: Elections
    private let ownerships: Ownerships
    private let leaderships: LeadershipTransfers
    private let doubt: DoubtTracker

    init(
        _ context: ShardContext,
        appends: AppendQueue,
        applier: EntryApplier,
        installer: SnapshotInstaller,
        elections: Elections,
        ownerships: Ownerships,
        leaderships: LeadershipTransfers,
        doubt: DoubtTracker
    ) {
        self.context = context
        budget = context.hub.budget
        self.appends = appends
        self.applier = applier
        self.installer = installer
        self.elections = elections
        self.ownerships = ownerships
        self.leaderships = leaderships
        self.doubt = doubt
        quiescence = Quiescence(context)
        nextRaftTick = context.now + context.settings.raftTick
    }

    // MARK: Inputs

    /// Runs the Raft ticks that are due. After a long pause, the missed ones are dropped.
    func tickRaft() {
        while nextRaftTick <= context.now {
            nextRaftTick = (wasIdle ? context.now : nextRaftTick) + context.settings.raftTick
            if context.now - nextRaftTick > context.settings.raftTick * 4 { nextRaftTick = context.now }
            quiescence.tick()
            for replica in quiescence.awake { tickRaft(of: replica) }
            doubt.tick()
            nextRound = .zero
            wasIdle = quiescence.awake.isEmpty
        }
    }

    private func tickRaft(of replica: Replica) {
        elections.prepareTick(of: replica)
        replica.raft.takesLeases = true
        replica.raft.tick()
        // Commands may be waiting for a pause to end.
        if replica.raft.role == .leader, replica.owner?.unproposedEntries ?? 0 > 0 { replica.schedulePump() }
        replica.schedulePumpIfReady()
        // Until the pump, Raft may be ahead of the state machine, as after it has accepted a snapshot.
        if replica.isDirty { replica.needsUpkeep = true } else { keepUp(replica) }
    }

    /// Does the periodic work of the replicas. Called about every 10 ms.
    func tickReplicas() {
        if isEvicting { evictMore() }
        // A failover must not wait for rounds.
        let isRound = nextRound <= context.now || !quiescence.arePeersSteady
        if isRound { nextRound = context.now + TickList.roundInterval }
        context.tickList.take(round: isRound ? quiescence.awakeOrLeading : nil) { replicas in
            installer.recountFills(among: replicas)
            for replica in replicas { tick(replica) }
        }
    }

    private func tick(_ replica: Replica) {
        elections.campaignIfDue(replica)
        if replica.withRaft({ $0.releaseDeferred() || $0.awaitsPromise }) { replica.scheduleEntries() }
        housekeep(replica)
        installer.fillIfNeeded(replica)
        if replica.needsEveryTick { replica.requestTick() }
    }

    /// Begins to drop entries from memory that are in segments now.
    func evictEntries(of replica: Replica, upTo index: LogIndex) {
        replica.raft.evictEntries(upTo: min(index, replica.raft.appliedIndex))
        isEvicting = true
    }

    private func evictMore() {
        var evictions = RaftLog.evictionBatch
        for replica in context.replicas.all where evictions > 0 {
            evictions -= replica.raft.evictMore(atMost: evictions)
        }
        isEvicting = evictions == 0
    }

    private func housekeep(_ replica: Replica) {
        replica.sender.tick()
        replica.receiver.tick()
        guard let owner = replica.owner else { return }
        replica.watchReplay()
        ownerships.serveIfWaitIsOver(replica, owner)
        if owner.isServing { owner.tickRelays() }
        owner.housekeep()
        if owner.hasQueued || replica.withRaft({ $0.isThrottled }) { replica.scheduleWork() }
        if let rooms = replica.roomOwner, rooms.withState({ $0.hasUnflushedRows }),
            !unflushedOwners.contains(where: { $0 === rooms })
        {
            unflushedOwners.append(rooms)
        }
    }

    func receive(_ message: RaftMessage, to group: GroupID, from node: NodeID) {
        guard let replica = context.replicas[group], !replica.receiver.isInstalling else { return }
        // A damaged replica will be replaced by a snapshot, so it must not acknowledge entries that it would then lose.
        if replica.isFaulty, case .append = message.body { return }
        quiescence.wakeLocally(replica)
        let before = replica.raft.leader
        if case .timeoutNow = message.body { leaderships.noteGiver(node, of: replica) }
        replica.raft.step(message)
        if before == nil, replica.raft.leader != nil { replica.campaignAt = nil }
        // The candidate of a better rank lacks entries, so there is no point in waiting for it.
        if replica.campaignAt != nil, replica.raft.role == .follower, replica.raft.outranks(message) {
            replica.campaignAt = context.now
            elections.campaignIfDue(replica)
        }
        if replica.raft.awaitsPromise { replica.requestTick() }
        replica.schedulePumpIfReady()
    }

    // MARK: Outputs

    /// Proposes the owner's commands, and processes everything that the group has ready.
    func pump(_ replica: Replica) {
        let owner = replica.owner
        replica.raft.advance(to: context.now)
        propose(of: owner, replica)
        if replica.raft.postponeApplying(ofAtLeast: context.settings.longApplyBytes) {
            postponedReplicas.append(replica)
        }
        if pauseIfOverBudget(replica) { skippedReplicas.append(replica) }
        while replica.raft.takeReadyIfAny(into: &ready) {
            guard process(replica, owner) else { break }
            if pauseIfOverBudget(replica) { postponedReplicas.append(replica) }
            // A commit frees the pipeline for the commands gathered in the meantime.
            propose(of: owner, replica)
        }
        if exchange(&replica.needsUpkeep, with: false) { keepUp(replica) }
    }

    /// Begins a snapshot, a purge or the rebuild of an index, if one is due.
    @inline(never)
    private func keepUp(_ replica: Replica) {
        if replica.group != .control, !replica.isFaulty { replica.saver.consider() }
        replica.roomOwner?.indexer.proceed()
    }

    @inline(__always)
    private func propose(of owner: Owner?, _ replica: Replica) {
        guard replica.raft.role == .leader, let owner else { return }
        owner.propose()
        guard replica.raft.heedsThrottle else { return }
        replica.raft.throttle(context.links.congestedPeers(of: replica, limits: context.settings.link))
    }

    /// Returns false if it has only written and sent, which leads to no further `Ready`. Whatever answering a read
    /// leads to schedules a pump of its own.
    @inline(__always)
    private func process(_ replica: Replica, _ owner: Owner?) -> Bool {
        var mayLeadToMore = false
        quiescence.wake(replica)
        owner?.closeReads()
        if let soft = ready.softState {
            ownerships.roleChanged(replica, to: soft)
            mayLeadToMore = true
        }
        ready.messages.drain { context.transmit($0, of: replica.group) }

        if ready.mustSync || !ready.committed.isEmpty { replica.requestTick() }
        appends.persist(&ready, of: replica)

        if case .some = ready.snapshot {
            replaceState(of: replica)
            mayLeadToMore = true
        }
        if !ready.committed.isEmpty {
            // A damaged replica applies nothing: the start of its log may be missing, and a snapshot will replace all
            // of it.
            if !replica.isFaulty { applier.apply(ready.committed, to: replica) }
            ready.committed.clear()
            mayLeadToMore = true
        }
        if replica.raft.role == .leader || replica.keyOwner != nil { owner?.serveReads(ready.readStates) }
        guard !ready.logReads.isEmpty || !ready.snapshotNeeded.isEmpty else { return mayLeadToMore }
        requestFromDisk(for: replica)
        return true
    }

    @inline(never)
    private func replaceState(of replica: Replica) {
        guard let descriptor = ready.snapshot else { return }
        installer.replaceState(replica, descriptor)
        replica.raft.onApplied(descriptor.index)
        replica.needsUpkeep = true
    }

    @inline(never)
    private func requestFromDisk(for replica: Replica) {
        for read in ready.logReads { readLog(replica, read) }
        for node in ready.snapshotNeeded { replica.sender.begin(to: node) }
    }

    private func readLog(_ replica: Replica, _ read: LogRead) {
        context.read(replica, from: read.from, upTo: replica.raft.lastIndex, maxBytes: read.maxBytes) { entries in
            replica.raft.onEntriesRead(read, entries: entries ?? [])
            replica.scheduleWork()
        }
    }

    // MARK: Pacing

    /// Returns true if the replica has entries to apply, which now wait for a later turn.
    @inline(__always)
    private func pauseIfOverBudget(_ replica: Replica) -> Bool {
        !budget.allows(.applying) && replica.group != .control && replica.raft.pauseApplying()
    }

    var hasPostponed: Bool {
        !postponedReplicas.isEmpty || !skippedReplicas.isEmpty || !unflushedOwners.isEmpty
            || budget.needsTurn
    }

    /// Renews the turn's budget and reschedules the postponed replicas. It also enters some pending changes into a
    /// table, but only a few, so that acknowledgements and new commands do not wait for them.
    func resumeApplying() {
        budget.renewForTurn()
        if !skippedReplicas.isEmpty {
            // They go first, so that a busy partition cannot use up every turn's budget.
            for replica in skippedReplicas { replica.raft.resumeApplying() }
            context.agenda.scheduleFirst(skippedReplicas)
            skippedReplicas.removeAll(keepingCapacity: true)
        }
        if let owner = unflushedOwners.popFirst() {
            owner.withState { $0.flushSomeRows() }
            if owner.withState({ $0.hasUnflushedRows }) { unflushedOwners.append(owner) }
        }
        while let replica = postponedReplicas.popLast() {
            replica.raft.resumeApplying()
            replica.scheduleWork()
        }
    }
}
