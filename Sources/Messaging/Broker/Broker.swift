import BackupFormat
import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms

/// One shard of a node, without I/O. It consists of
///
/// - the `Hub` of its client sessions,
/// - a `Relay` for each partition of this shard, which talks to the partition's owner on any node,
/// - a `Replica` for each Raft group with a replica on this shard; the leader's `Owner` serves the partition,
/// - the parts that drive them, such as `RaftDriver`, `PeerMonitor` and `ControlFollower`.
///
/// This class connects the parts, passes each input to the right one, and fixes their order within a tick.
/// `TurnRunner` fixes their order within a turn.
///
/// Inputs only record what happened. `settle()` then does the work of the turn once for all inputs: it gathers
/// publishes into one log entry per partition, and messages into one frame per node. The `output` holds the work for
/// the caller, such as disk writes. Time and randomness are inputs, so a simulator can run a whole cluster of brokers
/// on one thread.
///
/// A publish takes this path: hub -> relay -> owner -> log -> quorum -> apply -> relays of the interested nodes -> hubs
/// -> sessions. The code is the same when all of them are on one node.
///
/// Confined to one thread.
package final class Broker {
    package static let controlVotersMax = 5

    /// The longest time for which a backup may keep owners from proposing.
    package static let longestHold = Interval.milliseconds(250)

    package let settings: BrokerSettings
    package let hub: Hub
    /// Set by the shell if it can write synchronously. The shell outlives the last call to the broker.
    package var directLog: (any DirectLog)? {
        get { keys.directLog }
        set { keys.directLog = newValue }
    }

    let context: ShardContext
    private let timekeeper: Timekeeper
    private let memberships: MembershipChanges
    private let leaderships: LeadershipTransfers
    private let replicaCount: ReplicaCount
    private let digests: DigestMaker
    private let comparison: ReplicaComparison
    private let load: LoadMonitor
    private let overload: OverloadMonitor
    private let backupCut: BackupCut
    private let appends: AppendQueue
    private let keys: KeyAccess
    private let controlFollower: ControlFollower
    private let controlAgent: ControlAgent
    private let controlCatchUp: ControlCatchUp
    private let installer: SnapshotInstaller
    private let ownerships: Ownerships
    private let applier: EntryApplier
    private let driver: RaftDriver
    private let peerMonitor: PeerMonitor
    private let reporter: StatusReporter
    private let router: MessageRouter
    private let regions: RegionAgent
    private let pacer: TickPacer
    private let turns: TurnRunner
    private let census: SubscriberCensus?

    /// Empty between calls of `onRaftMessages`.
    private var receivedEntries: [Entry] = []
    private var nextRebalance: Instant
    private var nextControl: Instant

    /// - Parameter restored: each snapshot is freed as soon as it is decoded, unless the caller keeps a copy.
    package init(
        settings: BrokerSettings,
        restored: consuming [(GroupID, RestoredReplica)],
        now: Instant,
        wall: Timestamp
    ) throws(DecodeError) {
        var settings = settings
        let storedControl = restored.first { $0.0 == .control }?.1
        settings.isEstablished =
            settings.lastAgreed != nil || storedControl.map { $0.snapshot != nil || $0.hardState.commit > 0 } ?? false
        self.settings = settings
        context = ShardContext(settings: settings, now: now, wall: wall)
        hub = context.hub
        nextRebalance = now + settings.rebalanceInterval
        nextControl = now + settings.controlInterval

        timekeeper = Timekeeper(context)
        memberships = MembershipChanges(context)
        leaderships = LeadershipTransfers(context)
        replicaCount = ReplicaCount(context)
        digests = DigestMaker(context)
        comparison = ReplicaComparison(context)
        load = LoadMonitor(context)
        overload = OverloadMonitor(context)
        backupCut = BackupCut(context)
        appends = AppendQueue(context)
        keys = KeyAccess(context, timekeeper: timekeeper)
        let doubt = DoubtTracker(context)
        let elections = Elections(context, leaderships: leaderships)
        controlFollower = ControlFollower(context)
        controlAgent = ControlAgent(context, memberships: memberships, leaderships: leaderships)
        controlCatchUp = ControlCatchUp(context)
        regions = RegionAgent(context, controlAgent: controlAgent)
        installer = SnapshotInstaller(context, controlFollower: controlFollower)
        ownerships = Ownerships(
            context,
            timekeeper: timekeeper,
            doubt: doubt,
            controlAgent: controlAgent,
            memberships: memberships,
            leaderships: leaderships,
            replicaCount: replicaCount
        )
        applier = EntryApplier(
            context,
            controlFollower: controlFollower,
            ownerships: ownerships,
            memberships: memberships,
            digests: digests
        )
        driver = RaftDriver(
            context,
            appends: appends,
            applier: applier,
            installer: installer,
            elections: elections,
            ownerships: ownerships,
            leaderships: leaderships,
            doubt: doubt
        )
        pacer = TickPacer(context, quiescence: driver.quiescence)
        census = SubscriberCensus(context)
        peerMonitor = PeerMonitor(
            context,
            timekeeper: timekeeper,
            elections: elections,
            leaderships: leaderships,
            ownerships: ownerships
        )
        reporter = StatusReporter(
            context,
            timekeeper: timekeeper,
            controlAgent: controlAgent,
            replicaCount: replicaCount,
            comparison: comparison,
            load: load,
            overload: overload
        )
        router = MessageRouter(
            context,
            driver: driver,
            keys: keys,
            peerMonitor: peerMonitor,
            timekeeper: timekeeper,
            controlFollower: controlFollower,
            controlAgent: controlAgent,
            controlCatchUp: controlCatchUp,
            memberships: memberships,
            replicaCount: replicaCount,
            digests: digests,
            comparison: comparison,
            load: load,
            overload: overload
        )
        turns = TurnRunner(context, router: router, driver: driver, appends: appends)
        context.attach(relays: Relays(context), replicas: Replicas(context), router: router)
        context.replicas.keep(consume restored)
        try controlFollower.restore(control: storedControl)
    }

    // MARK: Ticks and turns

    package var output: BrokerOutput {
        _read { yield context.output }
        _modify { yield &context.output }
    }

    /// Swaps the output with an empty one, which keeps the capacity of both. Returns false if there is nothing in it.
    /// Reading `output` from another module would retain all of its arrays.
    package func takeOutput(into empty: inout BrokerOutput) -> Bool {
        assert(empty.isEmpty, "nothing is carried out twice")
        guard !context.output.isEmpty else { return false }
        swap(&empty, &context.output)
        return true
    }

    /// Advances the clock. Call it about every 10 ms, and before each batch of inputs.
    package func advance(now: Instant, wall: Timestamp) { timekeeper.advance(to: now, wall: wall) }

    /// Runs the periodic tasks that are due. Call it about every 10 ms.
    ///
    /// - Parameter lateness: how long the shard's own work has delayed this tick.
    package func tick(lateness: Interval = .zero) {
        driver.tickRaft()
        hub.featureLevel = featureLevel
        hub.knowsCluster = context.knowsCluster
        controlCatchUp.tick()
        context.tickRoomInvalidator()
        peerMonitor.checkLiveness()
        backupCut.tick()
        driver.tickReplicas()
        regions.tick()
        let now = context.now
        if nextControl <= now {
            nextControl = now + settings.controlInterval
            for replica in context.replicas.all { memberships.tick(replica) }
            context.replicas.retryDiscards()
            controlAgent.tick()
            replicaCount.tick()
            reporter.updateReadiness()
            for replica in comparison.tick() { replica.markDamaged() }
        } else if context.isForming, !settings.isEstablished {
            controlAgent.tickAgreement()
        }
        timekeeper.tick()
        ownerships.announceIfDue()
        if nextRebalance <= now {
            nextRebalance = now + settings.rebalanceInterval
            leaderships.returnLeaderships()
        }
        load.tick()
        leaderships.tick()
        digests.tick()
        census?.tick()
        for relay in context.relays.all { relay.tick() }
        overload.tick(lateness: lateness)
        hub.tick()
        context.replyMemory.tick()
        let hasWorkLeft = comparison.isBehind || digests.isReadingLongLog || driver.isEvicting
        pacer.plan(maySleep: !hasWorkLeft, needsLightTicks: digests.hasJobs)
        beginPause()
    }

    /// False if `tickLightly` may replace the tick that is due.
    package var needsFullTick: Bool { pacer.needsFullTick }

    /// Does only what cannot wait while the shard is asleep. It touches no partition.
    package func tickLightly() {
        assert(!needsFullTick, "an overdue peer or an awake group needs full ticks")
        digests.tick()
        pacer.sleepOn(needsLightTicks: digests.hasJobs)
        beginPause()
    }

    private func beginPause() {
        let pause = pacer.pause
        peerMonitor.sendKeepaliveIfDue(beforePausing: pause)
        timekeeper.expectPause(pause)
        context.absence.tick(beforePausing: pause)
    }

    /// True if the shard has been idle for several seconds (see `TickPacer`).
    package var isAsleep: Bool { pacer.isAsleep }

    /// How long the next tick may be postponed. Zero unless the shard is idle. Any input can shorten it.
    package var idlePause: Interval { pacer.pause }

    /// False while `idlePause` lasts.
    package var isTickDue: Bool { pacer.isTickDue }

    /// Does the work that the inputs since the last call made possible, except for what it postpones (`hasPostponed`),
    /// and fills the output. The caller must empty the output before the next call.
    package func settle() { turns.run() }

    /// The last `settle` has stopped before its work was done, because it took too many rounds.
    package var isCutShort: Bool { turns.isCutShort }

    /// True if a call has left work for `settle`, or for the caller in the output.
    package var hasWork: Bool {
        !context.output.isEmpty || !context.agenda.isEmpty || hub.hasRequests || hub.hasDirectives
    }

    /// True if work waits for `resumeApplying`, which should be called as soon as the output has been sent.
    package var hasPostponed: Bool { driver.hasPostponed || isCutShort }

    /// Lets the next `settle` apply the entries that the last one postponed. Call it once per turn, because it renews
    /// the budget.
    package func resumeApplying() { driver.resumeApplying() }

    // MARK: Other nodes and shards

    /// - Parameter waiting: the bytes queued on the link. Nil means that the link has no limit.
    package func onPeerUp(_ node: NodeID, waiting: (any SharedCount)? = nil) {
        peerMonitor.linkCameUp(to: node, waiting: waiting)
    }

    package func onPeerDown(_ node: NodeID) { peerMonitor.linkWentDown(to: node) }

    /// This node has revealed that the peer is running on a restored disk.
    package func onPeerWentBack(_ node: NodeID) { context.replicas.guardTails(against: node) }

    /// Takes all peers whose links lose many packets.
    package func onLossyLinks(_ nodes: [NodeID]) {
        pacer.noteInput()
        peerMonitor.noteLossyLinks(to: nodes)
    }

    package func onPeerMessage(from node: NodeID, _ message: PeerMessage) {
        pacer.note(message)
        if peerMonitor.admitMessage(from: node) { router.receive(message, from: node) }
    }

    /// Does the same for the Raft messages of this shard's groups that come next in `frames`, and leaves the rest.
    package func onRaftMessages(from node: NodeID, _ frames: inout FrameRun) throws(DecodeError) {
        guard var group = ownGroup(in: frames) else { return }
        pacer.noteInput()
        let isAdmitted = peerMonitor.admitMessage(from: node)
        defer { if receivedEntries.capacity > 64 { receivedEntries = [] } else { receivedEntries.clear() } }
        while true {
            let message = try frames.nextRaftMessage(reusing: &receivedEntries)
            if isAdmitted { router.receive(message, to: group, from: node) }
            guard let next = ownGroup(in: frames) else { return }
            group = next
        }
    }

    @inline(__always)
    private func ownGroup(in frames: FrameRun) -> GroupID? {
        guard let group = frames.raftGroup else { return nil }
        let shard = settings.shards == 1 ? 0 : group.partition.map { settings.hub.map.shard(of: $0) } ?? 0
        return shard == settings.shard ? group : nil
    }

    /// Takes a message from another shard of this node.
    package func onShardMessage(_ message: consuming ShardMessage) {
        pacer.note(message)
        context.agenda.post(message)
    }

    /// Takes the nodes that gossip sees alive, and which of them ask to join. Members may have changed their addresses.
    /// A node that has left appears in neither list.
    ///
    /// - Parameter levels: the feature level that each node supports.
    package func onNodesSeen(_ nodes: [ClusterNode], joining: [NodeID], levels: [NodeID: UInt16]) {
        if controlAgent.noteSeen(nodes, joining: joining, levels: levels) { pacer.noteInput() }
    }

    /// Without gossip: the member's handshake has said which feature level it supports.
    package func onLevelTold(_ level: UInt16, by node: NodeID) {
        pacer.noteInput()
        controlAgent.note(level: level, of: node)
    }

    /// The node has reloaded its file. Call it on every shard.
    package func onSettingsReloaded(_ own: SharedSettings, keyedRooms: KeyedRooms) {
        pacer.noteInput()
        context.own = own
        hub.keyedRooms = keyedRooms
        controlAgent.ownSettingsChanged()
        controlFollower.followSettings()
    }

    /// A reload has brought the first Pusher webhook that needs a lifecycle room.
    package func openLifecycleRoom(_ room: RoomName) {
        pacer.noteInput()
        context.lifecycle = (room, partition(of: room))
        context.relays[rooms: partition(of: room)]?.openLifecycle(room)
    }

    // MARK: The other region

    package func onRegionMessage(from node: NodeID, _ message: RegionMessage) {
        pacer.noteInput()
        regions.receive(message, from: node)
    }

    package func onTailSaved(_ tail: DivergedTail) {
        let replica = context.replicas[GroupID(partition: tail.partition)]
        replica?.region?.tail?.noteSaved(tail)
        replica?.receiver.rescue?.noteSaved(tail)
    }

    /// False unless this cluster is the primary, as far as this shard knows.
    package var acceptsWrites: Bool { context.acceptsWrites }

    package func regionStatus() -> RegionStatus { regions.status() }

    // MARK: Replies to storage requests

    /// Everything that was appended up to `ticket` is as durable as the log's sync policy demands.
    package func onDurable(ticket: UInt64) { appends.confirm(upTo: ticket) }

    /// The answer to `.read`. `entries` is empty if the log no longer reaches back that far, and nil if the disk
    /// failed.
    package func onEntriesRead(token: UInt64, _ entries: [Entry]?) { context.completeRead(token, with: entries) }

    /// Entries up to `upTo` are in segments and may be evicted from memory.
    package func onFlushed(group: GroupID, upTo: LogIndex) {
        guard let replica = context.replicas[group] else { return }
        driver.evictEntries(of: replica, upTo: upTo)
    }

    /// - Parameter bytes: the size of the encoded state, or nil if it was not saved.
    package func onSnapshotSaved(group: GroupID, index: LogIndex, bytes: Int?) {
        context.replicas[group]?.saver.saved(index, bytes: bytes)
    }

    package func onStateEncoded(group: GroupID, index: LogIndex, _ bytes: [UInt8]) {
        context.replicas[group]?.sender.encoded(bytes, at: index)
        context.replicas[group]?.region?.sender?.feed.encoded(bytes, at: index)
    }

    package func onStateDigested(group: GroupID, index: LogIndex, _ digest: UInt64) {
        digests.digested(group, at: index, digest)
    }

    package func onIncomingAppended(group: GroupID, succeeded: Bool) {
        context.replicas[group]?.receiver.written(succeeded: succeeded)
    }

    package func onSnapshotInstalled(group: GroupID, index: LogIndex, succeeded: Bool) {
        installer.stored(group: group, index: index, succeeded: succeeded)
    }

    package func onStateDecoded(group: GroupID, index: LogIndex, _ state: Result<SnapshotState, DecodeError>) {
        installer.decoded(group: group, index: index, state)
    }

    package func onSlowCommandDone(_ command: SlowCommand) { applier.resume(after: command) }

    /// The outcome of `.discard`.
    package func onDiscarded(group: GroupID, succeeded: Bool) {
        context.replicas.discarded(group, succeeded: succeeded)
    }

    // MARK: Disk and memory

    /// Records how near this node is to its memory limit.
    package func onMemory(_ pressure: MemoryPressure) {
        guard pressure != hub.memory else { return }
        hub.memory = pressure
        timekeeper.broadcastPulse()
    }

    /// Records by how many bytes a partition's keys may still grow.
    package func onMemory(roomForKeys: Int) {
        context.roomForKeys = roomForKeys
        context.replyMemory.isShortOfMemory = roomForKeys == 0
    }

    /// Records the condition of the disk that holds the log.
    package func onDisk(_ condition: DiskCondition) {
        guard condition != context.disk else { return }
        let hadSpace = context.disk != .full
        context.disk = condition
        pacer.noteInput()
        leaderships.diskChanged()
        if hadSpace != (condition != .full) { timekeeper.broadcastPulse() }
    }

    // MARK: Operators' requests

    /// Sends a request to the control leader. The answer arrives in `output.controlReplies`. Call it only on the
    /// control group's shard.
    package func requestControl(_ token: UInt64, _ request: ControlRequest) {
        pacer.noteInput()
        controlAgent.submit(request, token: token)
    }

    /// Waits until the other members have applied this revision of the records. Call it on the control group's shard.
    package func awaitMembers(withRecords revision: UInt64, _ done: @escaping (RecordSpread) -> Void) {
        pacer.noteInput()
        controlCatchUp.confirmations.begin(revision: revision, done)
    }

    /// The node is being drained. It hands over its leaderships, a few groups at a time, and no longer campaigns by
    /// itself.
    package func resign() {
        pacer.noteInput()
        leaderships.resign()
    }

    /// Cancels `resign`. The node may lead again, and other nodes return the leaderships for which it is preferred.
    package func standAgain() {
        pacer.noteInput()
        leaderships.standAgain()
    }

    /// The number of groups that this node leads and that another node could take over immediately.
    package var leadershipsToHandOver: Int { leaderships.left }

    /// True while this shard still has to give owners what it has accepted from clients, and can expect to.
    package var hasUnsaved: Bool {
        context.acceptsWrites && context.relays.all.contains { !$0.isDegraded && $0.hasUnsaved }
    }

    /// Saves the key partitions of this shard even if no snapshot is due. Returns the groups that are being saved.
    package func saveKeys() -> [GroupID] { keys.save() }

    // MARK: Backups (see `BackupCut`)

    package func hold(for backup: UInt64) -> Bool {
        pacer.noteInput()
        return backupCut.hold(for: backup)
    }

    package func cut(for backup: UInt64) -> [GroupCut]? { backupCut.cut(for: backup) }
    package func release(for backup: UInt64) { backupCut.release(for: backup) }

    /// The states of this shard's partitions.
    package var states: [SnapshotState] { context.replicas.all.compactMap(\.snapshot) }

    /// The last entry of each intact replica that is known to be committed.
    package var commits: [(group: GroupID, index: LogIndex)] {
        context.replicas.all.filter { !$0.isFaulty }.map { ($0.group, $0.raft.commitIndex) }
    }

    // MARK: Status

    package func status() -> BrokerStatus { reporter.status() }
    package var counters: BrokerCounters { context.counters }
    package var control: ControlState { _read { yield context.control } }
    package var placement: PlacementTable? { context.control.placement }

    /// Only the state of the links to other nodes, for callers that poll often.
    package var peerStatus: [BrokerStatus.Peer] { reporter.peerStatus }

    /// Milliseconds that the cluster's time is ahead of this process's monotonic clock. Nil until there is an agreed
    /// time.
    package var timeLead: Int64? { timekeeper.lead }

    /// True if some partition has no owner that this node can reach.
    package var isDegraded: Bool { context.relays.all.contains(where: \.isDegraded) }

    /// True if every partition of this shard has a reachable owner.
    package var isReady: Bool {
        placement != nil && context.relays.all.allSatisfy { $0.owner != nil }
    }

    package func partition(of room: RoomName) -> PartitionID { settings.hub.map.partition(of: room) }

    /// Whether this shard serves the room's partition, and may write to it.
    package func owns(_ room: RoomName) -> Bool {
        context.replicas.roomOwner(serving: partition(of: room))?.acceptsWrites == true
    }

    /// The owner of a room, as far as this shard knows.
    package func owner(of room: RoomName) -> (node: NodeID, term: Term)? {
        context.relays[partition(of: room)].flatMap { relay in relay.owner.map { ($0, relay.ownerTerm) } }
    }

    /// The rooms of a partition that have state or subscribers, some more than once. Nil unless this shard serves it.
    package func rooms(of partition: PartitionID) -> [RoomName]? {
        guard let owner = context.replicas.roomOwner(serving: partition) else { return nil }
        return owner.withState { $0.roomNames + $0.scheduledRooms } + Array(owner.audience.roomNames)
    }

    /// A room's size, and its subscribers in the whole cluster. Nil unless this shard serves it.
    package func usage(of room: RoomName) -> (usage: RoomUsage, subscribers: UInt64)? {
        guard let owner = context.replicas.roomOwner(serving: partition(of: room)) else { return nil }
        return (owner.withState { RoomUsage(of: room, in: &$0) }, owner.audience.subscribers(of: room))
    }

    /// Starts watching the rooms with a prefix, except for those with the `excluded` one. The watch must not outlive
    /// the broker.
    package func watch(prefix: String, excluded: String, consumer: [UInt8], backlogLimit: UInt64) -> PrefixWatch {
        let watch = PrefixWatch(
            prefix: prefix,
            excluded: excluded,
            consumer: consumer,
            backlogLimit: backlogLimit,
            context
        )
        context.prefixWatches.append(watch)
        return watch
    }

    package func unwatch(_ watch: PrefixWatch) { context.prefixWatches.removeAll { $0 === watch } }

    package func isServing(_ partition: PartitionID) -> Bool {
        context.replicas[GroupID(partition: partition)]?.isServing ?? false
    }

    package var memoryUse: MemoryUse { context.replicas.all.reduce(into: MemoryUse()) { $0.add(MemoryUse(of: $1)) } }

    /// Entries that this node has answered before a majority confirmed them.
    package var keyEntriesAhead: UInt64 { keys.entriesAhead }

    /// The number of changes that each local replica of a key partition has applied since this node started.
    package var keyChanges: [(group: GroupID, changes: UInt64)] { keys.changes }

    /// The owners of this shard's key partitions, as far as this node knows.
    package func keyOwnerships() -> [KeyOwnership] { keys.ownerships() }

    /// Returns how far the replicas of a key partition have got, as far as this node knows.
    package func keyProgress(_ number: Int) -> KeyProgress? { keys.progress(of: number) }

    /// The state machine of a local replica, for tests that compare replicas.
    package func partitionState(_ partition: PartitionID) -> PartitionState? {
        context.replicas[GroupID(partition: partition)]?.roomOwner?.copyOfState()
    }

    /// Nil unless this shard owns the room.
    package func lifecycleTable(of room: RoomName) -> LifecycleTable? {
        guard owns(room), var state = partitionState(partition(of: room)) else { return nil }
        let rows = state.table(of: room)
        return LifecycleTable(rows, lastOffset: state.head(of: room).next - 1) { LifecycleSweep.occupiedRooms(rows) }
    }

    package func keyPartition(_ partition: PartitionID) -> KeyPartition? {
        context.replicas[GroupID(partition: partition)]?.keyOwner?.state
    }

    package func raftNode(_ group: GroupID) -> RaftNode? { context.replicas[group]?.raft }
}

/// The hub serves sessions and channels, and `KeyAccess` serves keys.
extension Broker: RESPBroker {
    package var featureLevel: UInt16 { context.featureLevel }
    package var knowsCluster: Bool { hub.knowsCluster }
    package var memory: MemoryPressure { hub.memory }
    package var defersInputAfter: Instant { hub.defersInputAfter }
    package var keyPartitions: Int { settings.keyPartitions }
    package var replyMemory: ReplyMemory { context.replyMemory }

    package func execute(_ token: RequestToken, keyPartition: Int, batch: ArraySlice<UInt8>, isReadOnly: Bool) {
        keys.execute(token, keyPartition: keyPartition, batch: batch, isReadOnly: isReadOnly)
    }

    package func readNearby(_ token: RequestToken, keyPartition: Int, batch: ArraySlice<UInt8>) {
        keys.readNearby(token, keyPartition: keyPartition, batch: batch)
    }

    package func read(
        keyPartition: Int,
        batch: UnsafeRawBufferPointer,
        isNearby: Bool,
        into replies: inout OutputBuffer
    )
        -> Bool
    {
        guard isNearby else { return keys.read(keyPartition: keyPartition, batch: batch, into: &replies) }
        return keys.readNearby(keyPartition: keyPartition, batch: batch, into: &replies)
    }

    package func write(keyPartition: Int, batch: ArraySlice<UInt8>) -> KeyOutcome? {
        keys.write(keyPartition: keyPartition, batch: batch)
    }

    package func nextTicket() -> UInt64 { keys.nextTicket() }

    package func trackKeys(_ isOn: Bool) { keys.trackKeys(isOn) }

    package func cancel(ticket: UInt64, keyPartition: Int) { keys.cancel(ticket: ticket, keyPartition: keyPartition) }

    package func unblock(_ token: RequestToken, ticket: UInt64, keyPartition: Int, error: [UInt8]) {
        keys.unblock(token, ticket: ticket, keyPartition: keyPartition, error: error)
    }

    package func publishCounted(_ token: RequestToken, _ message: PlainMessage) -> Int? {
        router.publishCounted(token, message)
    }

    package func forwardsFromKeys(to room: RoomName) -> Bool {
        hub.stores(room) && !hub.keyedRooms.contains(room)
    }

    package func openSession() -> SessionID? {
        pacer.noteInput()
        return hub.openSession()
    }

    package func closeSession(_ session: SessionID) { hub.closeSession(session) }

    package func subscribe(_ token: RequestToken, room: RoomName, options: SubscribeOptions) {
        hub.subscribe(token, room: room, options: options)
    }

    package func unsubscribe(_ session: SessionID, room: RoomName) -> Bool { hub.unsubscribe(session, room: room) }

    package func subscribePattern(_ token: RequestToken, pattern: Glob) -> Bool {
        hub.subscribePattern(token, pattern: pattern)
    }

    package func unsubscribePattern(_ pattern: Glob) { hub.unsubscribePattern(pattern) }
    package func channels(_ token: RequestToken, query: ChannelQuery) { hub.channels(token, query: query) }
    package func liveSubscribers(of room: HubRoomID) -> [UInt32] { hub.liveSubscribers(of: room) }
    package func roomName(of room: HubRoomID) -> RoomName { hub.roomName(of: room) }
}
