import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms

/// The state that the parts of a broker share: the time, the settings, what is known about the cluster, and the lists
/// of pending work.
///
/// The parts communicate by messages: `send` addresses a node (including this one), `notify` a hub of this node, and
/// `post` a shard of this node.
final class ShardContext {
    let settings: BrokerSettings
    let hub: Hub

    let begunAt: Instant
    let run: RunID
    private(set) var now: Instant
    /// The cluster's time, or the time of this node's own clock while there is no agreed time.
    private(set) var wall: Timestamp
    var random: Xoshiro256

    /// The state of the control group, as far as this shard knows it. Only `ControlFollower` changes it.
    var control = ControlState()
    /// What this node's file says about the settings that the cluster agrees on.
    var own: SharedSettings
    /// The settings that this node follows: those that the cluster has agreed on, or else those of its own file.
    var shared: SharedSettings
    /// False until `control` and the records are the cluster's, and not defaults. The hub follows at the next tick.
    var knowsCluster: Bool
    /// True until this node knows that the cluster has formed. See `LevelRise`.
    private(set) var isForming: Bool
    /// True while a restarted member expects the feature level to rise. See `LevelRise`.
    var awaitsLevel: Bool
    var peers: PeerList
    var links = LinkQueues()
    /// The logs whose tails may be missing on this node's disk, until they have caught up with their leaders.
    private(set) var doubt: LogDoubt
    /// The condition of this node's disk.
    var disk = DiskCondition.well
    /// This node's own.
    var memory: MemoryPressure { hub.memory }
    /// By how much a partition's keys may grow, as last measured.
    var roomForKeys = Int.max
    let replyMemory: ReplyMemory
    var quickReads = QuickReads()
    /// False if this cluster is not the primary, or has heard of a newer one.
    private(set) var acceptsWrites = true
    private var generation = RegionState().generation
    private var peerGeneration: UInt64 = 0

    var output = BrokerOutput()
    let agenda = TurnAgenda()
    let buffers = RelayBuffers()
    let tickList = TickList()
    var counters = BrokerCounters()
    var busyNames: BusyNames
    /// The turns in which the node has delivered messages to its clients. Counted only for `ReplicaReads`.
    var deliveries: ShardCount
    var hold = BackupHold()
    var transferLimit: TransferRateLimit
    let mirrors = ActiveMirrors()
    /// A reload can add it. It then stays, because the visits that have begun there have to end.
    var lifecycle: (room: RoomName, partition: PartitionID)?
    var prefixWatches: [PrefixWatch] = []
    /// Nil unless rooms invalidate key categories.
    private(set) var roomInvalidator: RoomInvalidator?
    /// The completions of `write`, by request number.
    private var keyWrites: [UInt64: (Result<KeyOutcome, RequestError>) -> Void] = [:]
    /// The completions of `forward`, by request number.
    private var forwards: [UInt64: (Result<Int, RequestError>) -> Void] = [:]
    /// Above the request numbers of `KeyPublisher`s.
    private var lastForward: UInt64 = 1 << 63
    private var reads = PendingLogReads()

    // These need the context themselves, so `attach` sets them.
    private(set) var relays: Relays!
    private(set) var replicas: Replicas!
    private(set) var absence: AbsenceHold!
    /// Receives the messages that this node sends to itself.
    private unowned var router: MessageRouter!

    init(settings: BrokerSettings, now: Instant, wall: Timestamp) {
        precondition(settings.shards <= ShardSet.capacity, "too many shards")
        self.settings = settings
        own = settings.shared
        lifecycle = settings.lifecycleRoom.map { ($0, settings.hub.map.partition(of: $0)) }
        shared = own
        self.now = now
        begunAt = now
        self.wall = wall
        hub = Hub(settings: settings.hub, now: now)
        hub.inFlight = InFlight(
            limit: InFlight.Amount(commands: settings.pendingPublishes, bytes: settings.pendingBytes)
        )
        knowsCluster = settings.knowsCluster
        hub.knowsCluster = knowsCluster
        isForming = settings.lastAgreed == nil
        awaitsLevel = settings.isEstablished && settings.agreedFeatureLevel < settings.wantedFeatureLevel
        hub.hasCluster = true
        hub.featureLevel = settings.agreedFeatureLevel
        random = Xoshiro256(seed: settings.seed)
        run = settings.run ?? RunID(SplitMix64.mix(settings.seed))
        deliveries = ShardCount(partOf: settings.nodeDeliveries)
        let replies = settings.nodeReplies
        replyMemory = ReplyMemory(
            limit: settings.replyBytes,
            atOwners: replies?.atOwners,
            forClients: replies?.forClients
        )
        busyNames = BusyNames(seed: ~settings.seed)
        doubt = settings.doubt
        peers = PeerList(settings.nodes.map(\.id).filter { $0 != settings.node })
        transferLimit = TransferRateLimit(bytesPerSecond: settings.transferRate)
    }

    func attach(relays: Relays, replicas: Replicas, router: MessageRouter) {
        precondition(self.relays == nil, "a context belongs to one broker")
        self.relays = relays
        self.replicas = replicas
        self.router = router
        absence = AbsenceHold(self)
    }

    func advance(now: Instant, wall: Timestamp) {
        assert(now >= self.now, "a shard's monotonic time never goes back")
        self.now = now
        self.wall = wall
        hub.advance(now: now, wall: wall)
    }

    func newRelayID() -> RelayID { RelayID(of: run, random: random.next()) }

    // MARK: Messages

    func send(_ message: PeerMessage, to node: NodeID) {
        if node == settings.node { router.receive(message, from: node) } else { transmit(message, to: node) }
    }

    func post(_ message: consuming ShardMessage, to shard: Int) {
        if shard == settings.shard {
            agenda.post(message)
        } else {
            output.shards.append((shard, message))
        }
    }

    func postToAllShards(_ message: ShardMessage) {
        for shard in 0..<settings.shards { post(message, to: shard) }
    }

    func notify(_ message: consuming HubMessage, to hub: Int) { post(.hub(message), to: hub) }

    /// True if calling this shard's hub now has the same effect as `notify`, because no message waits for it.
    var mayCallHub: Bool { !agenda.hasMessages && absence?.isBehind == false }

    /// Answers a request of the RESP server.
    func answer(_ token: RequestToken, _ result: Result<KeyOutcome, RequestError>, to hub: Int) {
        if case .success(let outcome) = result {
            if hub == settings.shard {
                replyMemory.noteArrival(of: outcome)
            } else {
                replyMemory.noteDeparture(of: outcome)
            }
        }
        answer(.keys(token, result), to: hub)
    }

    /// Sends a message to the RESP server. This shard's own hub is called directly.
    func answer(_ message: HubMessage, to hub: Int) {
        if hub == settings.shard { absence.deliver(message) } else { notify(message, to: hub) }
    }

    // MARK: The node's own use of keys

    func write(_ batch: [UInt8], toKeyPartition number: Int, then: @escaping (Result<KeyOutcome, RequestError>) -> Void)
    {
        let token = RequestToken(session: .node, command: random.next())
        let partition = PartitionID(UInt32(settings.partitions + number))
        keyWrites[token.command] = then
        post(
            .keyBatch(
                hub: settings.shard,
                token,
                partition,
                batch: batch[...],
                deadline: now + settings.requestTimeout
            ),
            to: settings.hub.map.shard(of: partition)
        )
    }

    func completeKeyRequest(_ number: UInt64, with result: Result<KeyOutcome, RequestError>) {
        guard let completion = keyWrites.removeValue(forKey: number) else {
            return mirrors.deliver(result, ofRead: number)
        }
        completion(result)
    }

    func forward(
        _ body: ArraySlice<UInt8>,
        to room: RoomName,
        _ stamp: ForwardStamp,
        then: @escaping (Result<Int, RequestError>) -> Void
    ) {
        lastForward += 1
        forwards[lastForward] = then
        hub.forward(RequestToken(session: .node, command: lastForward), room: room, body: body, stamp: stamp)
    }

    /// The same for a message to what may be a plain channel. See `RoomRequest.offer`.
    func offer(
        _ body: ArraySlice<UInt8>,
        to room: RoomName,
        _ kind: RoomRequest.OfferKind,
        then: @escaping (Result<Int, RequestError>) -> Void
    ) {
        lastForward += 1
        forwards[lastForward] = then
        hub.offer(RequestToken(session: .node, command: lastForward), kind, room: room, body: body)
    }

    func completePublish(_ number: UInt64, with result: Result<Int, RequestError>) {
        if let completion = forwards.removeValue(forKey: number) { return completion(result) }
        replicas.keyOwner(serving: KeyPublisher.partition(ofRequest: number))?.published(number)
    }

    func tickRoomInvalidator() {
        guard shared.keyCategories.graph.hasRooms, settings.keyPartitions > 0, settings.publishesByItself,
            acceptsWrites
        else { return roomInvalidator = nil }
        if roomInvalidator == nil { roomInvalidator = RoomInvalidator(self) }
        roomInvalidator?.tick()
    }

    // MARK: Disk

    /// All logs have caught up with their leaders.
    func clearDoubt() { doubt = .none }

    /// Reads entries `from...upTo` of a log: about `maxBytes`, and at least one entry.
    func read(
        _ replica: Replica,
        from: LogIndex,
        upTo: LogIndex,
        maxBytes: Int,
        then: @escaping ([Entry]?) -> Void
    ) {
        let token = reads.add(PendingLogReads.Read(replica: replica, completion: then))
        output.storage.append(.read(token: token, group: replica.group, from: from, upTo: upTo, maxBytes: maxBytes))
    }

    /// Reads as many of these entries as are in about `maxBytes` of a log, and at least one. They are in log order.
    func read(_ replica: Replica, each entries: [LogIndex], maxBytes: Int, then: @escaping ([Entry]?) -> Void) {
        let token = reads.add(PendingLogReads.Read(replica: replica, completion: then))
        output.storage.append(.readEach(token: token, group: replica.group, entries: entries, maxBytes: maxBytes))
    }

    /// - Parameter entries: nil if the disk failed.
    func completeRead(_ token: UInt64, with entries: [Entry]?) {
        guard let read = reads.remove(token) else { return assertionFailure("nobody requested these entries") }
        if entries == nil { read.replica.markDamaged() }
        withExtendedLifetime(read.replica) { read.completion(entries) }
    }

    // MARK: Regions

    /// Writes stop at once, even if the control group cannot record that the cluster has been replaced.
    func notePeerGeneration(_ heard: UInt64) {
        guard heard > peerGeneration else { return }
        peerGeneration = heard
        followRegion()
    }

    func followRegion() {
        guard let region = control.region else { return }
        acceptsWrites = region.role == .primary && peerGeneration <= region.generation
        hub.writeRefusal = acceptsWrites ? nil : .standby(primary: region.peerAddress)
        guard generation != region.generation else { return }
        generation = region.generation
        for relay in relays.all { relay.primaryChanged() }
    }

    // MARK: The cluster

    /// Owners may serve from now on, so the invalidator cannot wait for the next tick.
    func endFormation() {
        isForming = false
        tickRoomInvalidator()
    }

    /// The feature level whose messages and formats this node uses. The cluster's level never falls, so the last known
    /// one counts until the control group's log has been read again.
    var featureLevel: UInt16 { max(control.featureLevel, settings.agreedFeatureLevel, FeatureLevel.oldestServed) }

    /// True until a cluster with the data of an early release has recorded `FeatureLevel.oldestServed`. The node admits
    /// no client and serves no partition meanwhile, so that its directory gets no format beyond the recorded level.
    var hasOldLevel: Bool { max(control.featureLevel, settings.agreedFeatureLevel) < FeatureLevel.oldestServed }

    /// True if this node is the only member, as far as it knows.
    var isAlone: Bool { settings.lastAgreed == nil && control.members.allSatisfy { $0.id == settings.node } }

    /// True if this node and the peers that are up and not suspected are a majority of the members.
    var hearsMajority: Bool {
        let members = control.isFounded ? control.members.count : settings.nodes.count
        return (peers.count { $0.isUp && !$0.isSuspected } + 1) * 2 > members
    }

    /// Called for each message. `control.isFormer` would copy the whole state first.
    func isFormer(_ node: NodeID) -> Bool { control.formerNodes.contains { $0.id == node } }

    /// True for a node that has a link, but has not been admitted. Until the members are known, no node is.
    func isStranger(_ node: NodeID) -> Bool { control.isFounded && !control.members.contains { $0.id == node } }

    func isReachable(_ node: NodeID) -> Bool {
        node == settings.node || peers.contains { $0.id == node && $0.isUp }
    }

    /// True if the node has sent a message recently. A process that hangs keeps its links, and is reachable for longer.
    func isHeard(_ node: NodeID) -> Bool {
        node == settings.node
            || peers.contains { $0.id == node && $0.isUp && now - $0.lastHeard <= settings.degradedAfter }
    }

    /// True if the node has been silent for so long that its clients count as gone.
    func isLongSilent(_ node: NodeID) -> Bool {
        let heard = peers.first { $0.id == node }?.lastHeard ?? .zero
        return node != settings.node && now - max(heard, begunAt) > settings.presenceGrace
    }

    /// Returns the voter with the longest log among the nodes that can take over. Nodes that are replaying, or whose
    /// link is new, are used only if there is no other.
    func successor(of replica: Replica) -> RaftStatus.Peer? {
        let willing = replica.raft.status().peers.filter { progress in
            replica.raft.membership.isVoter(progress.id)
                && peers.contains { $0.id == progress.id && $0.mayTakeOver }
        }
        let current = willing.filter { !replica.isReplaying(at: $0.id) }
        let settled = current.filter { progress in peers.contains { $0.id == progress.id && hasSettledIn($0) } }
        return [settled, current, willing].first { !$0.isEmpty }?.max { $0.match < $1.match }
    }

    func hasSettledIn(_ peer: Peer) -> Bool { now - peer.upSince >= settings.settleIn }

    /// True if the disks of all reachable nodes with a replica of the partition are full.
    func lacksDiskSpace(_ partition: PartitionID) -> Bool {
        guard disk == .full || peers.contains(where: { !$0.hasDiskSpace }) else { return false }
        let copies = control.placement?.replicas[Int(partition.rawValue)].filter(isReachable) ?? []
        return !copies.isEmpty && !copies.contains(where: hasDiskSpace)
    }

    /// The highest pressure among the reachable nodes with a replica of the partition.
    func memoryPressure(on partition: PartitionID) -> MemoryPressure {
        guard memory > .normal || peers.contains(where: { $0.memory > .normal }) else { return .normal }
        return control.placement?.replicas[Int(partition.rawValue)].reduce(MemoryPressure.normal) { highest, node in
            max(highest, node == settings.node ? memory : peers[node].flatMap { $0.isUp ? $0.memory : nil } ?? .normal)
        } ?? memory
    }

    private func hasDiskSpace(_ node: NodeID) -> Bool {
        guard node != settings.node else { return disk != .full }
        return peers.contains { $0.id == node && $0.hasDiskSpace }
    }
}
