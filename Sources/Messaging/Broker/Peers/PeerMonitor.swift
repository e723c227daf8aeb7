import DequeModule
import Hubs
import PeerProtocol
import Primitives
import Raft

/// The shard's failure detector. It reacts to links that come up or go down and to peers that fall silent, and sends
/// the keepalives by which peers monitor this node.
final class PeerMonitor {
    private var nextKeepalive: Instant
    private var lastKeepalive = Instant.zero
    /// The longest time between two keepalives.
    private let longestGap: Interval
    /// On shard 0: the other shards were last told that the peers are steady.
    private var isVouching = false
    /// Until then, followers campaign against leaders behind lossy links.
    private var contestsUntil = Instant.zero

    private let context: ShardContext
    private let timekeeper: Timekeeper
    private let elections: Elections
    private let leaderships: LeadershipTransfers
    private let ownerships: Ownerships

    init(
        _ context: ShardContext,
        timekeeper: Timekeeper,
        elections: Elections,
        leaderships: LeadershipTransfers,
        ownerships: Ownerships
    ) {
        self.context = context
        self.timekeeper = timekeeper
        self.elections = elections
        self.leaderships = leaderships
        self.ownerships = ownerships
        nextKeepalive = context.now
        longestGap = max(context.settings.keepalive, context.settings.lightTick)
    }

    func linkCameUp(to node: NodeID, waiting: (any SharedCount)?) {
        context.links.watch(node, waiting: waiting)
        if context.peers[node]?.isSuspected == true { context.output.events.append(.peerRecovered(node)) }
        let peer = context.peers.connect(node, at: context.now)
        if !leaderships.isEligible, context.settings.shard == 0 {
            context.transmit(.standing(mayLead: false), to: node)
        }
        timekeeper.sendPulse(to: peer, asks: true)
        ownerships.announce(to: node)
        for replica in context.replicas.all where replica.replay.isReplaying { replica.reportReplay() }
        for replica in context.replicas.all where replica.raft.membership.isVoter(node) {
            replica.raft.onVoterConnected(node)
        }
        elections.campaignWhereNobodyLeads()
    }

    func linkWentDown(to node: NodeID) {
        context.links.watch(node, waiting: nil)
        guard let peer = context.peers.disconnect(node) else { return }
        suspect(peer, silent: .zero)
        leaderships.expect(node)
        for replica in context.replicas.all {
            replica.owner?.streams.remove(node)
            if replica.isServing {
                let mayReturn = replica.owner?.noteLostLink(to: node) == true
                replica.roomOwner?.linkWasLost(to: node, mayReturn: mayReturn)
                replica.keyOwner?.track(node, false)
            }
            replica.sender.end(to: node, succeeded: false)
            replica.receiver.peerIsDown(node)
        }
        for relay in context.relays.all where relay.owner == node { relay.loseOwner() }
        if context.control.isFounded, context.control.member(node) == nil { context.peers.remove(node) }
    }

    /// Records that a message has arrived from the node. Returns false if the message must be ignored.
    func admitMessage(from node: NodeID) -> Bool {
        // Several former members could form a majority of an old configuration and mislead this node.
        guard !context.isFormer(node), let wasSuspected = context.peers.recordMessage(from: node, at: context.now)
        else { return false }
        if wasSuspected {
            context.output.events.append(.peerRecovered(node))
            // A starting node's link is up before its brokers are, so earlier campaigns may have lacked its vote.
            elections.campaignWhereNobodyLeads()
        }
        return true
    }

    func noteLossyLinks(to nodes: [NodeID]) {
        if !nodes.allSatisfy(context.peers.lossy.contains) {
            contestsUntil = context.now + context.settings.suspectAfter * 8
        }
        context.peers.lossy = nodes
        timekeeper.broadcastPulse()
    }

    /// The peer has announced whether it accepts leaderships.
    func noteEligibility(of node: NodeID, mayLead: Bool) {
        guard let peer = context.peers[node], peer.mayLead != mayLead else { return }
        context.peers.setMayLead(mayLead, of: node)
        if mayLead { leaderships.expect(node) }
    }

    /// Only shard 0 sends and receives keepalives.
    func sendKeepaliveIfDue(beforePausing pause: Interval) {
        guard context.settings.shard == 0 else { return }
        let now = context.now
        let interval = context.settings.keepalive
        let half = Interval(nanoseconds: interval.nanoseconds / 2)
        let early = min(half, Interval(nanoseconds: pause.nanoseconds / 2))
        guard nextKeepalive <= now + early || now + pause - lastKeepalive > longestGap else { return }
        // Keeps the rhythm although ticks are early or late.
        nextKeepalive = min(max(nextKeepalive + interval, now + half), now + interval + early)
        lastKeepalive = now
        context.broadcast(.keepalive)
    }

    func receiveKeepalive(from node: NodeID) { if !isVouching { tellShards(.keepalive(from: node)) } }

    func receive(_ liveness: PeerLiveness) {
        switch liveness {
        case .steady:
            context.peers.beginVouching()
            for peer in context.peers where peer.isUp { _ = admitMessage(from: peer.id) }
        case .overdue(let lastHeard): context.peers.endVouching(lastHeard: lastHeard)
        // The news of a broken link may have overtaken it.
        case .keepalive(let node): if context.peers[node]?.isUp == true { _ = admitMessage(from: node) }
        }
    }

    private func vouchForPeers() {
        let areSteady = context.peers.allSatisfy {
            !$0.isUp || !$0.isOverdue(at: context.now, suspectAfter: context.settings.suspectAfter)
        }
        guard areSteady != isVouching else { return }
        isVouching = areSteady
        tellShards(areSteady ? .steady : .overdue(lastHeard: context.peers.map { ($0.id, $0.lastHeard) }))
    }

    private func tellShards(_ liveness: PeerLiveness) {
        assert(context.settings.shard == 0, "keepalives arrive at shard 0")
        for shard in 1..<context.settings.shards { context.post(.liveness(liveness), to: shard) }
    }

    func checkLiveness() {
        if context.settings.shard == 0 { vouchForPeers() }
        for peer in context.peers where peer.isUp && !peer.isSuspected {
            let silent = context.now - peer.lastHeard
            if silent > context.settings.suspectAfter { suspect(peer, silent: silent) }
        }
        // They only win if other voters see the loss too, which may take these a moment longer.
        if context.now < contestsUntil {
            for peer in context.peers where context.peers.isNetworkLossy(at: peer) { elections.replaceLeader(peer) }
        }
        // A frozen process keeps its connections open, but its partitions still need another owner.
        for peer in context.peers
        where peer.isSuspected && context.now - peer.lastHeard > context.settings.degradedAfter {
            for relay in context.relays.all where relay.owner == peer.id { relay.loseOwner(since: peer.lastHeard) }
        }
    }

    private func suspect(_ peer: Peer, silent: Interval) {
        if !peer.isSuspected {
            context.peers.suspect(peer.id)
            context.output.events.append(.peerSuspected(peer.id, silent: silent))
        }
        elections.replaceLeader(peer)
        for replica in context.replicas.all where replica.isServing { replica.keyOwner?.cleanUpEndedRuns() }
    }
}
