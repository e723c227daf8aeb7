import DequeModule
import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms

/// One shard of a node, without I/O. It advances the clock, does the work of each turn, and routes messages between its
/// parts:
///
/// - the `Hub` of its client sessions,
/// - a `Relay` for each partition of this shard, which talks to the partition's owner on any node,
/// - a `Replica` for each Raft group with a replica on this shard; the leader's has an `Owner` that serves the
///   partition,
/// - `Replicas`, `MembershipChanges` and `LeadershipTransfers`, which move replicas and leaderships between nodes.
///
/// Inputs are methods that only record what happened. `settle()` then does the work of the turn once for all inputs: it
/// gathers publishes into one log entry per partition, and messages into one frame per node. The `outbox` holds the
/// work for the caller, such as disk writes. Time and randomness are inputs, so a simulator can run a whole cluster of
/// brokers on one thread.
///
/// A publish takes this path: hub -> relay -> owner -> log -> quorum -> apply -> relays of the interested nodes -> hubs
/// -> sessions. The code is the same when all of them are on one node.
///
/// Confined to one thread.
package final class Broker: PeerMessageRouter {
    let context: ShardContext
    package let settings: BrokerSettings
    package let hub: Hub
    let memberships: MembershipChanges
    let leaderships: LeadershipTransfers
    let copies: ReplicaCount
    private(set) var readiness = Readiness()
    let digests: DigestMaker
    let comparison: ReplicaComparison

    /// Set by the shell if it can write within a call. The shell lives longer than the broker's last call.
    package unowned(unsafe) var directLog: (any DirectLog)?
    var ownWall: Timestamp
    var clock: ClusterClock
    var begunAt: Instant { context.begunAt }
    /// This node's clock is wrong, and that was reported.
    var isSkewed = false

    private var requestsUnderWay: [(shard: Int, request: RoomRequest)] = []
    private var relaysUnderWay: [Relay] = []
    private var replicasUnderWay: [Replica] = []
    var postponedReplicas: [Replica] = []
    /// The partitions with changes that are not in their tables yet.
    var tableBacklogs: Deque<RoomOwner> = []
    private var isSettling = false
    /// Partitions that this node leads although entries may be missing, and since when. Not reported yet.
    var takenInDoubt: [(partition: PartitionID, at: Instant)] = []
    /// The cluster that was reported.
    var knownCluster: ClusterID?
    /// The last ticket given to a blocking command of this shard's connections.
    var lastTicket: UInt64 = 0

    // What this turn writes to the log, and the appends that the disk has not confirmed.
    private var nextAppendTicket: UInt64 = 1
    var pendingAppends: Deque<PendingAppend> = []
    var items: [StorageRequest.Item] = []
    var parts: [PendingAppend.Part] = []
    var isAppendKeysOnly = true

    // This node's part in the control group.
    /// Nil unless this node leads the control group.
    var controlLeader: ControlLeader?
    /// The leader that this node has told what its file says, and over which link.
    var toldSettings: (leader: NodeID, term: Term, link: Instant)?
    /// Requests of operators at this node that wait for the control leader.
    var controlRequests: [(token: UInt64, deadline: Instant)] = []
    /// Shards of this node that have no replicas left, while the node is leaving.
    var emptyShards: Set<Int> = []
    var leftAt: Instant?
    /// True if this node has been a member since it started. A joining node is not a member until it is admitted.
    var wasMember = false
    var installedEpoch: UInt64 = 0

    // Load measurements.
    /// One element per shard of this node. Only the control group's shard fills it.
    var shardLoads: [ShardLoads]
    var hotPartitions = HotPartitions()
    var lastLoadTurn: Instant

    // When each periodic task is due next.
    var nextPulse: Instant
    private var nextRaftTick: Instant
    private var nextKeepalive: Instant
    private var nextOwners: Instant
    /// When the next replica may start to be filled.
    private var nextSync = Instant.zero
    /// The replicas that are being filled.
    private lazy var fills = ShardCount(partOf: settings.nodeSyncs)
    private var nextRebalance: Instant
    private var nextControl: Instant

    struct PendingAppend {
        struct Part {
            var replica: Replica
            var term: Term
            var index: LogIndex
            var messages: [RaftMessage]
        }
        var ticket: UInt64
        var parts: [Part]
    }

    package init(
        settings: BrokerSettings,
        restored: [(GroupID, RestoredReplica)],
        now: Instant,
        wall: Timestamp
    ) throws(DecodeError) {
        self.settings = settings
        context = ShardContext(settings: settings, now: now, wall: wall)
        hub = context.hub
        context.relays = Relays(context)
        context.replicas = Replicas(context)
        memberships = MembershipChanges(context)
        leaderships = LeadershipTransfers(context)
        copies = ReplicaCount(context)
        digests = DigestMaker(context)
        comparison = ReplicaComparison(context)
        ownWall = wall
        clock = ClusterClock(now: now)
        shardLoads = Array(repeating: ShardLoads(), count: settings.shards)
        lastLoadTurn = now
        nextPulse = now
        nextRaftTick = now + settings.raftTick
        nextKeepalive = now
        nextOwners = now
        nextRebalance = now + settings.rebalanceInterval
        nextControl = now + settings.controlInterval
        context.router = self

        followSettings()

        let local = restored.filter { isLocal($0.0) }.sorted { $0.0 < $1.0 }
        context.replicas.keep(local.filter { $0.0 != .control })
        try makeControlReplica(local.first { $0.0 == .control }?.1)
        try context.replicas.makeRestored()
        // A sole voter need not wait for anybody.
        if settings.controlVoters == [settings.node] { context.replicas.control?.campaignAt = now }
    }

    private func isLocal(_ group: GroupID) -> Bool {
        guard let partition = group.partition else { return settings.shard == 0 }
        return Int(partition.rawValue) < settings.allPartitions && shard(of: partition) == settings.shard
    }

    func shard(of partition: PartitionID) -> Int { settings.hub.map.shard(of: partition) }

    package func partition(of room: RoomName) -> PartitionID { settings.hub.map.partition(of: room) }

    // MARK: Shared state

    var now: Instant { context.now }
    var wall: Timestamp { context.wall }
    package var outbox: Outbox {
        _read { yield context.outbox }
        _modify { yield &context.outbox }
    }
    package internal(set) var counters: BrokerCounters {
        _read { yield context.counters }
        _modify { yield &context.counters }
    }
    package internal(set) var control: ControlState {
        _read { yield context.control }
        _modify { yield &context.control }
    }
    var peers: [Peer] {
        _read { yield context.peers }
        _modify { yield &context.peers }
    }

    // MARK: Time

    /// Advances the clock. Call it about every 10 ms, and before each batch of inputs.
    package func advance(now: Instant, wall: Timestamp) {
        let slept = now - self.now
        if slept > settings.keepalive {
            // This process itself was paused. The silence of the peers during that time says nothing about them.
            for index in peers.indices { peers[index].lastHeard = peers[index].lastHeard + slept }
        }
        context.now = max(self.now, now)
        hub.advance(now: self.now)
        ownWall = wall
        context.wall = clock.time(at: self.now) ?? wall
    }

    /// Runs the periodic tasks that are due. Call it about every 10 ms.
    package func tick() {
        while nextRaftTick <= now {
            nextRaftTick = nextRaftTick + settings.raftTick
            if now - nextRaftTick > settings.raftTick * 4 { nextRaftTick = now }
            for replica in context.replicas.all {
                replica.raft.holdsBack = holdsBack(replica)
                replica.raft.takesLeases = featureLevel >= FeatureLevel.readLeases
                if replica.raft.leader == nil { replica.raft.excused = formerVoters(of: replica) }
                replica.raft.tick()
                replica.mark()
            }
            settleDoubt()
            tellDoubtful()
        }
        hub.supportsOperations = featureLevel >= FeatureLevel.roomOperations
        hub.tracksAuthorsAndAttempts = featureLevel >= FeatureLevel.messageIdentity
        while let (number, result) = hub.ownReads.popLast() {
            for mirror in context.mirrors { mirror.take(result, to: number) }
        }
        checkLiveness()
        checkHold()
        var evictions = RaftLog.evictedTogether
        var filling = 0
        for replica in context.replicas.all {
            if evictions > 0 { evictions -= replica.raft.evictMore(atMost: evictions) }
            if replica.receiver.isFilling { filling += 1 }
        }
        fills.set(to: filling)
        for replica in context.replicas.all {
            campaignIfDue(replica)
            if replica.raft.releaseDeferred() || replica.raft.awaitsPromise { replica.mark() }
            housekeep(replica)
            if replica.isFaulty, nextSync <= now, fills.ofShard < settings.parallelSyncs,
                fills.increment(upTo: settings.parallelSyncsPerNode)
            {
                if replica.receiver.ask() { nextSync = now + settings.syncInterval } else { fills.decrement() }
            }
        }
        if nextControl <= now {
            nextControl = now + settings.controlInterval
            for replica in context.replicas.all { memberships.tick(replica) }
            tickControl()
            copies.tick()
            readiness.judge(context)
            for replica in comparison.tick() { becameDamaged(replica) }
        }
        // Each shard of the peer hears it, so one for the node is enough.
        if settings.shard == 0, nextKeepalive <= now {
            nextKeepalive = now + settings.keepalive
            context.broadcast(.keepalive)
        }
        if nextPulse <= now { beat() }
        if nextOwners <= now {
            nextOwners = now + settings.ownersInterval
            let list = ownedPartitions
            if !list.isEmpty { context.broadcast(.owners(list)) }
        }
        if nextRebalance <= now {
            nextRebalance = now + settings.rebalanceInterval
            leaderships.returnLeaderships()
        }
        if now - lastLoadTurn >= settings.loadInterval { measureLoad() }
        leaderships.tick()
        digests.tick()
        for relay in context.relays.all { relay.tick() }
        hub.tick()
    }

    /// A replica has been filled with `bytes`. A small one has cost little, so the next one need not wait for long.
    func filled(bytes: Int) {
        let part = max(settings.syncBytes / 10, min(bytes, settings.syncBytes))
        let pause = settings.syncInterval.nanoseconds / UInt64(settings.syncBytes) * UInt64(part)
        nextSync = min(nextSync, now + Interval(nanoseconds: pause))
    }

    private var ownedPartitions: [PeerMessage.Ownership] {
        context.replicas.all.compactMap { replica in
            guard let owner = replica.owner, owner.isServing else { return nil }
            return PeerMessage.Ownership(partition: owner.partition, term: owner.term)
        }
    }

    // MARK: Peers

    /// - Parameter waiting: the bytes that wait for the link. Without it, the link takes everything.
    package func onPeerUp(_ node: NodeID, waiting: (any SharedCount)? = nil) {
        context.watchLink(to: node, waiting: waiting)
        if !peers.contains(where: { $0.id == node }) {
            peers.append(Peer(id: node))
            peers.sort { $0.id < $1.id }
        }
        guard let index = peers.firstIndex(where: { $0.id == node }) else { return }
        peers[index].isUp = true
        peers[index].mayLead = true
        peers[index].hasRoom = true
        peers[index].isShortOfMemory = false
        peers[index].pulse = nil
        peers[index].lastHeard = now
        peers[index].upSince = now
        if !leaderships.isStanding, settings.shard == 0 {
            outbox.peers.append(Envelope(node, .standing(mayLead: false)))
        }
        sendPulse(to: peers[index], asks: true)
        if peers[index].isSuspected {
            peers[index].isSuspected = false
            outbox.events.append(.peerRecovered(node))
        }
        let list = ownedPartitions
        if !list.isEmpty { outbox.peers.append(Envelope(node, .owners(list))) }
        copies.tellAll(node)
        for replica in context.replicas.all where replica.replay.isReplaying { replica.tellReplay() }
        campaignWhereNobodyLeads()
    }

    /// For groups without a leader, the preferred owner campaigns first, and the others give it a head start.
    private func campaignWhereNobodyLeads() {
        for replica in context.replicas.all where replica.raft.leader == nil && replica.campaignAt == nil {
            scheduleCampaign(replica, without: nil, spacing: settings.rankDelay * 3)
        }
    }

    package func onPeerDown(_ node: NodeID) {
        context.watchLink(to: node, waiting: nil)
        guard let index = peers.firstIndex(where: { $0.id == node }) else { return }
        peers[index].isUp = false
        suspect(index, silent: .zero)
        leaderships.peerIsDown(node)
        for replica in context.replicas.all {
            replica.owner?.streams.remove(node)
            if replica.isServing {
                replica.roomOwner?.remove(node)
                replica.keyOwner?.track(node, false)
            }
            replica.sender.end(to: node, succeeded: false)
            replica.receiver.peerIsDown(node)
        }
        for relay in context.relays.all where relay.owner == node { relay.loseOwner() }
        if control.version > 0, control.member(node) == nil { peers.removeAll { $0.id == node } }
    }

    private func checkLiveness() {
        for index in peers.indices where peers[index].isUp && !peers[index].isSuspected {
            let silent = now - peers[index].lastHeard
            if silent > settings.suspectAfter { suspect(index, silent: silent) }
        }
        // A frozen process keeps its connections open, but its partitions still need another owner.
        for peer in peers where peer.isSuspected && now - peer.lastHeard > settings.degradedAfter {
            for relay in context.relays.all where relay.owner == peer.id { relay.loseOwner(since: peer.lastHeard) }
        }
    }

    /// A hint, not a verdict: it lets the groups that the peer led elect another leader, in rank order. Only votes make
    /// a leader.
    private func suspect(_ index: Int, silent: Interval) {
        let node = peers[index].id
        if !peers[index].isSuspected {
            peers[index].isSuspected = true
            outbox.events.append(.peerSuspected(node, silent: silent))
        }
        for replica in context.replicas.all where replica.raft.leader == node {
            replica.raft.forgetLeader()
            if replica.leaderLostAt == nil { replica.leaderLostAt = peers[index].lastHeard }
            scheduleCampaign(replica, without: node, spacing: settings.rankDelay)
            replica.mark()
        }
    }

    func isReachable(_ node: NodeID) -> Bool { context.isReachable(node) }

    // MARK: Campaigns

    /// Schedules a campaign after `spacing` times this node's rank: its place among the group's live voters in
    /// placement order, where the preferred owner is first. Replicas that are replaying come last.
    private func scheduleCampaign(_ replica: Replica, without dead: NodeID?, spacing: Interval) {
        guard replica.raft.membership.isVoter(settings.node), !replica.isFaulty, leaderships.mayLead else { return }
        var order = replica.raft.membership.voters
        if let partition = replica.group.partition, let table = placement {
            order = table.replicas[Int(partition.rawValue)]
        }
        // The others first get the time to repeat their campaigns.
        var rank = replica.replay.isReplaying ? UInt64(order.count) + 6 : 0
        for node in order {
            if node == settings.node { break }
            if !replica.replay.isReplaying, replica.isReplaying(at: node) { continue }
            if node != dead, peers.contains(where: { $0.id == node && $0.isUp && !$0.isSuspected }) { rank += 1 }
        }
        replica.campaignAt = now + spacing * rank
        replica.campaignsLeft = 2
    }

    private func campaignIfDue(_ replica: Replica) {
        guard let due = replica.campaignAt, due <= now, !holdsBack(replica) else { return }
        replica.campaignAt = nil
        guard replica.raft.leader == nil, leaderships.mayLead else { return }
        // A candidate is already waiting for votes.
        if replica.raft.role != .candidate { replica.raft.campaign() }
        // Voters that had not noticed the failure refuse, and a replica that is behind cannot win. So the campaign is
        // repeated a few times before the election timeout.
        if replica.campaignsLeft > 0 {
            replica.campaignsLeft -= 1
            replica.campaignAt = now + settings.rankDelay * 3
        }
        replica.mark()
    }

    // MARK: Messages from nodes

    package func onPeerMessage(from node: NodeID, _ message: PeerMessage) {
        // Messages of former members are ignored: several of them could form a majority of an old configuration and
        // mislead this node.
        guard !context.isFormer(node), let index = peers.firstIndex(where: { $0.id == node }) else { return }
        peers[index].lastHeard = now
        if peers[index].isSuspected {
            peers[index].isSuspected = false
            outbox.events.append(.peerRecovered(node))
            // Its link was up before its brokers were, and their votes may have been missing.
            campaignWhereNobodyLeads()
        }
        receive(message, from: node)
    }

    /// Returns the owner of a partition of rooms if it is on this shard and serves.
    func roomOwner(_ partition: PartitionID) -> RoomOwner? {
        guard let owner = context.replicas[GroupID(partition: partition)]?.roomOwner, owner.isServing else {
            return nil
        }
        return owner
    }

    /// Whether this shard serves the room's partition.
    package func owns(_ room: RoomName) -> Bool { roomOwner(partition(of: room)) != nil }

    /// Returns the owner of a partition of keys if it is on this shard and serves.
    func keyOwner(_ partition: PartitionID) -> KeyOwner? {
        guard let owner = context.replicas[GroupID(partition: partition)]?.keyOwner, owner.isServing else {
            return nil
        }
        return owner
    }

    /// Returns the node that claims the partition. Nil if that is this node, because it does not serve the partition.
    private func otherOwner(_ partition: PartitionID) -> NodeID? {
        let node = context.relays[partition]?.claimant
        return node == settings.node ? nil : node
    }

    func receive(_ message: PeerMessage, from node: NodeID) {
        switch message {
        // For Raft groups.
        case .raft(let group, let raftMessage): receive(raftMessage, to: group, from: node)
        case .snapshotChunk(let chunk): context.replicas[chunk.group]?.receiver.receive(chunk, from: node)
        case .snapshotProgress(let group, let index, let received):
            context.replicas[group]?.sender.noteProgress(of: node, index: index, received: received)
        case .snapshotRequest(let group): receiveSnapshotRequest(group, from: node)
        case .replaying(let group, let isOn): context.replicas[group]?.replay.hear(node, isReplaying: isOn, at: now)
        case .retireRequest(let group):
            if let replica = context.replicas[group] { memberships.receiveRetireRequest(replica, from: node) }
        case .retire(let group, let epoch, let term):
            if let replica = context.replicas.retire(group, epoch: epoch, term: term) { memberships.removed(replica) }

        case .digestRequest(let group, let index, let from):
            answerDigestRequest(group, at: index, from: from, for: node)
        case .digest(let digest): comparison.receive(digest, from: node)
        case .outvoted(let group, let index):
            // The replica may have been replaced in the meantime.
            guard let replica = context.replicas[group], replica.raft.leader == node, replica.digestIndex == index
            else { return }
            becameDamaged(replica)

        // For owners.
        case .publish(let stream):
            let group = GroupID(partition: stream.partition)
            if let owner = context.replicas[group]?.owner, owner.isServing {
                owner.receive(stream, from: node)
            } else {
                context.send(stream.refusal(owner: otherOwner(stream.partition)), to: node)
            }
        case .announce(let partition, let room, let body): roomOwner(partition)?.announce(room, body)
        case .announceCounted(let partition, let token, let room, let body):
            guard let receivers = roomOwner(partition)?.announce(room, body) else { return }
            context.send(.received(partition, token: token, UInt32(clamping: receivers)), to: node)
        case .fetch(let request):
            if let owner = roomOwner(request.partition) {
                owner.receive(request, from: node)
            } else {
                context.send(request.reply(.notOwner(otherOwner(request.partition))), to: node)
            }
        case .uninterested(let partition, let room): roomOwner(partition)?.remove(node, from: room)
        case .acknowledge(let partition, let updates): roomOwner(partition)?.receive(updates)
        case .subscribers(let partition, let token, let counts):
            roomOwner(partition)?.receive(counts, token: token, from: node)
        case .patterns(let partition, let token, let counts):
            roomOwner(partition)?.receive(counts, token: token, from: node)
        case .patternChanges(let partition, let token, let changes):
            roomOwner(partition)?.receive(changes, token: token, from: node)
        case .channelQuery(let partition, let token, let query):
            roomOwner(partition)?.receive(query, token: token, from: node)
        case .keyRead(let read):
            if let owner = keyOwner(read.partition) {
                let asker = KeyOwner.Read.Asker.relay(node, token: read.token)
                owner.take(KeyOwner.Read(asker: asker, relay: read.relay, batch: read.batch))
            } else {
                let status = KeyReadReply.Status.notOwner(otherOwner(read.partition))
                let reply = KeyReadReply(partition: read.partition, token: read.token, status: status)
                context.send(.keyReadReply(reply), to: node)
            }

        case .trackKeys(let partition, let isOn): keyOwner(partition)?.track(node, isOn)

        // For relays.
        case .published(let results): context.relays[rooms: results.partition]?.receive(results)
        case .publishRefused(let refusal): context.relays[refusal.partition]?.receive(refusal, from: node)
        case .fetched(let reply): context.relays[rooms: reply.partition]?.receive(reply, from: node)
        case .publications(let partition, let room, let epoch, let publications):
            context.relays[rooms: partition]?.receive(room, epoch, publications, from: node)
        case .noted(let partition, let token):
            context.relays[rooms: partition]?.receive(.noted, to: token, from: node)
        case .received(let partition, let token, let count):
            context.relays[rooms: partition]?.receive(.received(Int(count)), to: token, from: node)
        case .channelReply(let partition, let token, let reply):
            context.relays[rooms: partition]?.receive(.channels(reply), to: token, from: node)
        case .keyResults(let results): context.relays[keys: results.partition]?.receive(results)
        case .keyReadReply(let reply): context.relays[keys: reply.partition]?.receive(reply, from: node)
        case .keyServed(let served): context.relays[keys: served.partition]?.receive(served)
        case .keysChanged(let changed): context.relays[keys: changed.partition]?.receive(changed)
        case .owners(let list):
            for row in list { context.relays[row.partition]?.note(node, term: row.term) }

        case .copies(let counts): copies.receive(counts)
        case .presence(let partition, let message): receive(message, about: partition, from: node)

        // Between nodes. The node itself handles operators' requests and quotas.
        case .keepalive, .adminRequest, .adminReply, .quotaUsage: break
        case .standing(let mayLead): noteStanding(of: node, mayLead)
        case .pulse(let pulse): receivePulse(pulse, from: node)
        case .loads(let loads): controlLeader?.receive(loads, from: node)
        case .settings(let settings): controlLeader?.receive(settings, from: node)
        case .controlRequest(let token, let request): receiveControlRequest(token, request, from: node)
        case .controlReply(let token, let reply): receiveControlReply(token, reply)
        }
    }

    private func receive(_ message: RaftMessage, to group: GroupID, from node: NodeID) {
        guard let replica = context.replicas[group], !replica.receiver.isInstalling else { return }
        // A damaged replica will be replaced by a snapshot, so it must not acknowledge entries that it would then lose.
        if replica.isFaulty, case .append = message.body { return }
        let before = replica.raft.leader
        if case .timeoutNow = message.body { leaderships.noteGiver(node, of: replica) }
        replica.raft.step(message)
        if before == nil, replica.raft.leader != nil { replica.campaignAt = nil }
        // The candidate of a better rank lacks entries, so there is no point in waiting for it.
        if replica.campaignAt != nil, replica.raft.role == .follower, replica.raft.outranks(message) {
            replica.campaignAt = now
            campaignIfDue(replica)
        }
        replica.mark()
    }

    private func noteStanding(of node: NodeID, _ mayLead: Bool) {
        guard let index = peers.firstIndex(where: { $0.id == node }), peers[index].mayLead != mayLead else { return }
        peers[index].mayLead = mayLead
        if mayLead { leaderships.expect(node) }
    }

    // MARK: Settle

    /// Does the work that the inputs since the last call made possible, except for what waits for `resumeApplying`, and
    /// fills the outbox. The caller must empty the outbox before the next call.
    package func settle() {
        guard !isSettling else { return }
        isSettling = true
        defer { isSettling = false }
        hub.beginTurn()
        context.retryWaitingRelays()
        while true {
            while let message = context.loopback.popFirst() { handle(message) }
            if let request = hub.ownPublishes.popLast() {
                keyOwner(KeyPublisher.partition(ofRequest: request))?.published(request)
                continue
            }
            // Clients that subscribe to one pattern after the other would otherwise wait for a tick each time.
            hub.tellPatterns()
            if !hub.requests.isEmpty {
                swap(&hub.requests, &requestsUnderWay)
                for (shard, request) in requestsUnderWay {
                    if shard == settings.shard {
                        receive(request)
                    } else {
                        outbox.shards.append((shard, .request(request)))
                    }
                }
                requestsUnderWay.removeAll(keepingCapacity: true)
                continue
            }
            if !context.markedRelays.isEmpty {
                swap(&context.markedRelays, &relaysUnderWay)
                for relay in relaysUnderWay { relay.flush() }
                relaysUnderWay.removeAll(keepingCapacity: true)
                continue
            }
            guard !context.markedReplicas.isEmpty else { break }
            swap(&context.markedReplicas, &replicasUnderWay)
            for replica in replicasUnderWay {
                replica.isDirty = false
                if !replica.isRemoved { pump(replica) }
            }
            replicasUnderWay.removeAll(keepingCapacity: true)
        }
        hub.backlog.exchange()
        if !items.isEmpty || !parts.isEmpty {
            let ticket = nextAppendTicket
            nextAppendTicket += 1
            outbox.storage.append(.append(ticket: ticket, items: items, isKeysOnly: isAppendKeysOnly))
            isAppendKeysOnly = true
            pendingAppends.append(PendingAppend(ticket: ticket, parts: parts))
            items.removeAll(keepingCapacity: true)
            parts.removeAll(keepingCapacity: true)
        }
        if outbox.edge.isEmpty {
            swap(&outbox.edge, &hub.directives)
        } else {
            outbox.edge += hub.directives
            hub.directives.removeAll(keepingCapacity: true)
        }
    }

    /// True if a call has left work for `settle`, or for the caller in the outbox.
    package var hasWork: Bool {
        !context.outbox.isEmpty || !context.loopback.isEmpty || !context.markedReplicas.isEmpty
            || !context.markedRelays.isEmpty || !hub.requests.isEmpty || !hub.directives.isEmpty
    }

    /// Takes a message from another shard of this node.
    package func onShardMessage(_ message: ShardMessage) { context.loopback.append(message) }

    private func handle(_ message: ShardMessage) {
        switch message {
        case .request(let request): receive(request)
        case .hub(let message): hub.receive(message)
        case .fromRedis(let message): hub.receiveFromRedis(message)
        case .keyBatch(let hub, let token, let partition, let batch, let deadline):
            context.relays[keys: partition]?.execute(batch, hub: hub, token: token, deadline: deadline)
        case .keyRead(let hub, let token, let partition, let batch):
            readKeys(partition, batch, hub: hub, token: token)
        case .cancelWait(let partition, let ticket): context.relays[keys: partition]?.cancel(ticket: ticket)
        case .trackKeys(let hub, let partition, let isOn): context.relays[keys: partition]?.track(hub: hub, isOn)
        case .mirrorKeys(let shard, let partition, let isOn): context.relays[keys: partition]?.mirror(at: shard, isOn)
        case .keysChanged(let changes): for mirror in context.mirrors { mirror.note(changes) }
        case .control(let bytes): adoptControl(bytes)
        case .loads(let shard, let loads, let rooms): takeLoads(loads, rooms, of: shard)
        case .emptied(let shard): emptyShards.insert(shard)
        case .presence(let partition, let message): receive(message, about: partition, from: settings.node)
        }
    }

    private func receive(_ request: RoomRequest) {
        guard case .announceCounted(let hub, let token, let partition, let room, let body) = request,
            let owner = ownerHere(partition)
        else { return context.relays.receive(request) }
        context.tell(.received(token, .success(owner.announce(room, body))), to: hub)
    }

    /// Returns the owner of a partition of rooms if it is on this shard and the relay uses it too. A request to it
    /// cannot get lost, so the relay need not keep it.
    private func ownerHere(_ partition: PartitionID) -> RoomOwner? {
        context.relays[rooms: partition]?.owner == settings.node ? roomOwner(partition) : nil
    }

    /// Like `Hub.publish`, but counts the subscribers that the message is sent to. Returns the count if the room is
    /// owned here and nothing is queued before the message. Otherwise the count arrives as `.received`.
    package func publishCounted(_ token: RequestToken, room: RoomName, body: ArraySlice<UInt8>) -> Int? {
        if context.loopback.isEmpty, hub.requests.isEmpty, !hub.stores(room),
            let owner = ownerHere(partition(of: room))
        {
            return owner.announce(room, body)
        }
        hub.publishCounted(token, room: room, body: body)
        return nil
    }
}
