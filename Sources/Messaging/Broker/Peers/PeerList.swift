import PeerProtocol
import Primitives

/// What this node knows about another node.
struct Peer {
    var id: NodeID
    var isUp = false
    var isSuspected = false
    /// As the node last reported. A node that is drained, or whose disk has problems, gets no leaderships.
    var mayLead = true
    /// As the node last reported: its disk has space for guaranteed messages.
    var hasDiskSpace = true
    /// As the node last reported.
    var memory = MemoryPressure.normal
    /// As the node last reported, even over an earlier link: its links to most others are lossy.
    var hasLossyLinks = false
    /// As the node last reported: it has been away, and may still have clients that were locked out meanwhile.
    var isCatchingUp = false
    /// When the peer sent its last pulse, by its own clock, and when it arrived here.
    var pulse: (sent: Instant, at: Instant)?
    var lastHeard = Instant.zero
    /// When the link was established. A node that has just started is still busy reading its log.
    var upSince = Instant.zero
    /// When the peer was last found to be alive after a suspicion, or had caught up.
    var recoveredAt = Instant.zero

    /// True if the node can take over a leadership.
    var mayTakeOver: Bool { isUp && !isSuspected && mayLead }

    /// True once the peer is two thirds of the way to being suspected.
    func isOverdue(at now: Instant, suspectAfter: Interval) -> Bool { (now - lastHeard) * 3 > suspectAfter * 2 }
}

/// The other nodes, sorted by id.
struct PeerList: Sequence {
    private var peers: [Peer]
    /// Shard 0 has told this shard that all connected peers are alive (see `PeerLiveness`).
    private(set) var areVouchedFor = false
    /// The peers whose links to this node are lossy, as the mesh has found.
    var lossy: [NodeID] = []

    init(_ nodes: [NodeID]) { peers = nodes.map { Peer(id: $0) } }

    var isEmpty: Bool { peers.isEmpty }
    func makeIterator() -> IndexingIterator<[Peer]> { peers.makeIterator() }
    subscript(node: NodeID) -> Peer? { peers.first { $0.id == node } }

    /// True if the links to most peers are lossy. With a single peer, nobody can tell which end is at fault.
    var hasLossyLinks: Bool { lossy.count > 1 && peers.count { lossy.contains($0.id) } * 2 > peers.count }

    /// True if the loss is at this node. Where most nodes suffer alike, none is to blame.
    var isOwnNetworkLossy: Bool { hasLossyLinks && peers.count { !$0.hasLossyLinks } * 2 > peers.count }

    /// True if the peer's network is worse than this node's.
    func isNetworkLossy(at peer: Peer) -> Bool { !hasLossyLinks && (peer.hasLossyLinks || lossy.contains(peer.id)) }

    private func index(of node: NodeID) -> Int? { peers.firstIndex { $0.id == node } }

    /// Records a new link. The peer may have restarted, so what it reported about its process is forgotten.
    @discardableResult
    mutating func connect(_ node: NodeID, at now: Instant) -> Peer {
        var peer = Peer(id: node, isUp: true, lastHeard: now, upSince: now)
        peer.hasLossyLinks = self[node]?.hasLossyLinks ?? false
        remove(node)
        peers.insert(peer, at: peers.firstIndex { $0.id > node } ?? peers.count)
        return peer
    }

    /// Returns nil if the node is unknown.
    mutating func disconnect(_ node: NodeID) -> Peer? {
        guard let index = index(of: node) else { return nil }
        peers[index].isUp = false
        return peers[index]
    }

    mutating func remove(_ node: NodeID) { peers.removeAll { $0.id == node } }

    mutating func suspect(_ node: NodeID) { if let index = index(of: node) { peers[index].isSuspected = true } }

    /// Records a sign of life. Returns whether the peer was suspected until now, or nil if it is unknown.
    mutating func recordMessage(from node: NodeID, at now: Instant) -> Bool? {
        guard let index = index(of: node) else { return nil }
        peers[index].lastHeard = now
        guard peers[index].isSuspected else { return false }
        peers[index].isSuspected = false
        peers[index].recoveredAt = now
        return true
    }

    /// Returns the updated peer, or nil if it is unknown.
    mutating func record(_ pulse: NodePulse, from node: NodeID, at now: Instant) -> Peer? {
        guard let index = index(of: node) else { return nil }
        peers[index].pulse = (pulse.sent, now)
        peers[index].hasDiskSpace = pulse.hasDiskSpace
        peers[index].memory = pulse.memory
        peers[index].hasLossyLinks = pulse.hasLossyLinks
        if exchange(&peers[index].isCatchingUp, with: pulse.isCatchingUp) { peers[index].recoveredAt = now }
        return peers[index]
    }

    mutating func setMayLead(_ mayLead: Bool, of node: NodeID) {
        if let index = index(of: node) { peers[index].mayLead = mayLead }
    }

    mutating func beginVouching() { areVouchedFor = true }

    mutating func assumeHeard(at now: Instant) {
        for index in peers.indices where peers[index].isUp { peers[index].lastHeard = now }
    }

    /// Replaces the assumed times with those that shard 0 has observed.
    mutating func endVouching(lastHeard: [(node: NodeID, at: Instant)]) {
        areVouchedFor = false
        for (node, time) in lastHeard {
            if let index = index(of: node) { peers[index].lastHeard = Swift.max(time, peers[index].upSince) }
        }
    }

    /// Keeps an interval in which this process was paused from counting as silence of the peers.
    mutating func discountSilence(_ interval: Interval) {
        for index in peers.indices { peers[index].lastHeard = peers[index].lastHeard + interval }
    }
}
