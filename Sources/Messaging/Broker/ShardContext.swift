import DequeModule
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
/// The parts communicate by messages: `send` addresses a node (including this one), `tell` a hub of this node, and
/// `post` a shard of this node.
final class ShardContext {
    let settings: BrokerSettings
    let hub: Hub

    let begunAt: Instant
    var now: Instant
    /// The cluster's time, or the time of this node's own clock while there is no agreed time.
    var wall: Timestamp
    var random: Xoshiro256

    /// The state of the control group, as far as this shard knows it.
    var control = ControlState()
    /// The settings that this node follows: those that the cluster has agreed on, or else those of its own file.
    var shared: SharedSettings
    /// Only the control group's shard knows it.
    var seen = NodesSeen()
    /// The other nodes, sorted by id.
    var peers: [Peer]
    private var links: [(node: NodeID, waiting: any SharedCount)] = []
    /// The logs whose ends may be missing on this node's disk, until they have caught up with their leaders.
    var doubt: LogDoubt
    /// The condition of this node's disk.
    var disk = DiskCondition.well
    /// This node's memory is almost full.
    var isShortOfMemory = false

    /// The backup for which owners hold back commands, and until when.
    var hold: (backup: UInt64, until: Instant)?

    var counters = BrokerCounters()
    var outbox = Outbox()
    /// This shard's messages to itself, in order.
    var loopback: Deque<ShardMessage> = []
    /// Relays with unsent commands, and replicas with pending work.
    var markedRelays: [Relay] = []
    var markedReplicas: [Replica] = []
    /// Replicas that could not apply anything because this turn's budget was used up.
    var skippedReplicas: [Replica] = []
    /// Relays that wait for room in a link, in the order in which they get it.
    private var waitingRelays: [Relay] = []
    /// When the next chunk of a snapshot may be sent.
    private(set) var transferDue = Instant.zero
    var busyNames: BusyNames
    /// The mirrors of the rooms that this shard owns.
    var mirrors: [KeyMirror] = []
    /// Pending reads of the log.
    private var reads: [UInt64: LogReading] = [:]
    private var lastRead: UInt64 = 0

    // Set when the broker is created.
    var relays: Relays!
    var replicas: Replicas!
    /// Receives the messages that this node sends to itself.
    unowned var router: (any PeerMessageRouter)!

    struct LogReading {
        var replica: Replica
        /// Called with the entries, or with nil if the disk failed.
        var then: ([Entry]?) -> Void
    }

    init(settings: BrokerSettings, now: Instant, wall: Timestamp) {
        precondition(settings.shards <= ShardSet.capacity, "too many shards")
        self.settings = settings
        shared = settings.shared
        self.now = now
        begunAt = now
        self.wall = wall
        hub = Hub(settings: settings.hub, now: now)
        hub.backlog = Backlog(limit: Backlog.Amount(commands: settings.pendingPublishes, bytes: settings.pendingBytes))
        // A publish that is retried before the first tick needs its author, or its idempotency key is not found.
        hub.tracksAuthorsAndAttempts = settings.agreedFeatureLevel >= FeatureLevel.messageIdentity
        random = Xoshiro256(seed: settings.seed)
        busyNames = BusyNames(seed: ~settings.seed)
        // Older members do not understand such votes.
        doubt = settings.agreedFeatureLevel >= FeatureLevel.doubtfulVotes ? settings.doubt : .none
        peers = settings.nodes.filter { $0.id != settings.node }.map { Peer(id: $0.id) }
    }

    // MARK: Messages

    func send(_ message: PeerMessage, to node: NodeID) {
        guard node != settings.node else { return router.receive(message, from: node) }
        guard let link = link(to: node) else { return outbox.peers.append(Envelope(node, message)) }
        let bytes = message.payloadBytes
        switch settings.link.judge(message, bytes: bytes, behind: link.value, featureLevel: control.featureLevel) {
        case .send:
            let counted = bytes < settings.link.smallPayload ? 0 : bytes
            if counted > 0 { link.add(counted) }
            return outbox.peers.append(Envelope(node, message, countedBytes: counted))
        case .replace(let notice): outbox.peers.append(Envelope(node, notice))
        case .drop: break
        }
        counters.messagesShed += 1
    }

    func post(_ message: ShardMessage, to shard: Int) {
        if shard == settings.shard {
            loopback.append(message)
        } else {
            outbox.shards.append((shard, message))
        }
    }

    func tell(_ message: HubMessage, to hub: Int) { post(.hub(message), to: hub) }

    /// Answers a request of the shim.
    func answer(_ token: RequestToken, _ result: Result<KeyOutcome, RequestError>, to hub: Int) {
        answer(.keys(token, result), to: hub)
    }

    /// Sends a message to the shim. This shard's own hub is called directly.
    func answer(_ message: HubMessage, to hub: Int) {
        if hub == settings.shard { self.hub.receive(message) } else { tell(message, to: hub) }
    }

    func broadcast(_ message: PeerMessage) {
        for peer in peers where peer.isUp { outbox.peers.append(Envelope(peer.id, message)) }
    }

    // MARK: Links

    private func link(to node: NodeID) -> (any SharedCount)? {
        links.indices.first { links[$0].node == node }.map { links[$0].waiting }
    }

    func watchLink(to node: NodeID, waiting: (any SharedCount)?) {
        links.removeAll { $0.node == node }
        if let waiting { links.append((node, waiting)) }
    }

    /// The bytes that all shards have sent to the node, and that the network has not taken yet.
    func bytesWaiting(for node: NodeID) -> Int { link(to: node)?.value ?? 0 }

    /// The nodes whose links have no room for the entries of this leader.
    func congestedPeers(of replica: Replica) -> [NodeID] {
        links.compactMap { node, waiting in
            let bytes = waiting.value
            guard bytes > settings.link.entries else { return nil }
            return bytes > settings.link.reserve || replica.raft.hasEntriesInFlight(to: node) ? node : nil
        }
    }

    func waitForLink(_ relay: Relay) {
        if !waitingRelays.contains(where: { $0 === relay }) { waitingRelays.append(relay) }
    }

    /// Lets the waiting relays try again before all others. The first one goes last, so that each gets its turn.
    func retryWaitingRelays() {
        guard let first = waitingRelays.first else { return }
        markedRelays.insert(contentsOf: waitingRelays.dropFirst() + [first], at: 0)
        waitingRelays.removeAll(keepingCapacity: true)
    }

    // MARK: Disk

    /// Reads entries `from...upTo` of a log: about `maxBytes`, and at least one entry.
    func read(
        _ replica: Replica,
        from: LogIndex,
        upTo: LogIndex,
        maxBytes: Int,
        then: @escaping ([Entry]?) -> Void
    ) {
        lastRead += 1
        reads[lastRead] = LogReading(replica: replica, then: then)
        outbox.storage.append(
            .read(token: lastRead, group: replica.group, from: from, upTo: upTo, maxBytes: maxBytes)
        )
    }

    func takeRead(_ token: UInt64) -> LogReading? { reads.removeValue(forKey: token) }

    /// Limits the rate at which snapshots are sent, so that they do not slow down live traffic on the links and disks.
    func spendOnTransfers(_ bytes: Int) {
        let time = UInt64(bytes) * 1_000_000_000 / UInt64(settings.transferRate)
        transferDue = max(now, transferDue) + Interval(nanoseconds: time)
    }

    // MARK: The cluster

    /// Asked for each message. `control.isFormer` would copy the whole state first.
    func isFormer(_ node: NodeID) -> Bool { control.formerNodes.contains { $0.id == node } }

    func isReachable(_ node: NodeID) -> Bool {
        node == settings.node || peers.contains { $0.id == node && $0.isUp }
    }

    /// True if the node has been heard lately. A process that hangs keeps its links, and is reachable for longer.
    func isHeard(_ node: NodeID) -> Bool {
        node == settings.node
            || peers.contains { $0.id == node && $0.isUp && now - $0.lastHeard <= settings.degradedAfter }
    }

    /// True if the node has not been heard for so long that its clients count as gone.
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
    func lacksRoom(_ partition: PartitionID) -> Bool {
        guard disk == .full || peers.contains(where: { !$0.hasRoom }) else { return false }
        let copies = control.placement?.replicas[Int(partition.rawValue)].filter(isReachable) ?? []
        return !copies.isEmpty && !copies.contains(where: hasRoom)
    }

    /// True if the memory of any node with a replica of the partition is almost full.
    func lacksMemory(_ partition: PartitionID) -> Bool {
        guard isShortOfMemory || peers.contains(where: \.isShortOfMemory) else { return false }
        return control.placement?.replicas[Int(partition.rawValue)].contains { node in
            node == settings.node ? isShortOfMemory : peers.contains { $0.id == node && $0.isUp && $0.isShortOfMemory }
        } ?? isShortOfMemory
    }

    private func hasRoom(_ node: NodeID) -> Bool {
        guard node != settings.node else { return disk != .full }
        // Before feature level 2, a node with a full disk only reports that it takes no leadership.
        return peers.contains {
            $0.id == node && $0.hasRoom && ($0.mayLead || control.featureLevel >= FeatureLevel.pulses)
        }
    }
}

/// Receives messages from nodes.
protocol PeerMessageRouter: AnyObject {
    func receive(_ message: PeerMessage, from node: NodeID)
}

/// What this node knows about another node.
struct Peer {
    var id: NodeID
    var isUp = false
    var isSuspected = false
    /// As the node last reported. A node that is drained, or whose disk has problems, gets no leaderships.
    var mayLead = true
    /// As the node last reported: its disk has room for guaranteed messages.
    var hasRoom = true
    /// As the node last reported.
    var isShortOfMemory = false
    /// When the peer sent its last pulse, by its own clock, and when it arrived here.
    var pulse: (sent: Instant, at: Instant)?
    var lastHeard = Instant.zero
    /// When the link was established. A node that has just started is still busy reading its log.
    var upSince = Instant.zero

    /// True if the node can take over a leadership.
    var mayTakeOver: Bool { isUp && !isSuspected && mayLead }
}
