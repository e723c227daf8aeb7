import Hubs
import PeerProtocol
import Placement
import Primitives
import Raft

/// This node's dealings with the control leader: it forwards operators' requests and reports the node's settings. While
/// this node is the leader itself, the agent runs its `ControlLeader`.
final class ControlAgent {
    let regionPeer: RegionPeer
    private let seen = NodesSeen()
    private let levelRise: LevelRise
    private let departure: NodeDeparture
    /// Nil unless this node leads the control group.
    private(set) var controlLeader: ControlLeader?
    /// The leader that was last sent this node's settings, and when the link to it came up.
    private var reportedSettings: (leader: NodeID, term: Term, link: Instant, level: UInt16)?
    /// Operators' requests that the leader has not answered, oldest first.
    private var controlRequests: [(token: UInt64, deadline: Instant)] = []

    private let context: ShardContext
    private let memberships: MembershipChanges
    private let leaderships: LeadershipTransfers

    init(_ context: ShardContext, memberships: MembershipChanges, leaderships: LeadershipTransfers) {
        self.context = context
        self.memberships = memberships
        self.leaderships = leaderships
        regionPeer = RegionPeer(context, seen: seen)
        levelRise = LevelRise(context, seen: seen, regionPeer: regionPeer)
        departure = NodeDeparture(context)
    }

    /// This node has gained or lost the leadership of the control group.
    func roleChanged(_ replica: Replica) {
        controlLeader = nil
        guard replica.raft.role == .leader else { return }
        let leader = ControlLeader(
            context,
            replica,
            memberships,
            leaderships,
            seen: seen,
            regionPeer: regionPeer
        )
        controlLeader = leader
        leader.begin()
    }

    func tick() {
        tickAgreement()
        expireControlRequests()
        departure.tick()
    }

    /// The part of `tick` that forms a new cluster. It runs more often then, because clients are waiting.
    func tickAgreement() {
        levelRise.tick()
        reportSettings()
        controlLeader?.tick()
    }

    func noteSeen(_ nodes: [ClusterNode], joining: [NodeID], levels: [NodeID: UInt16]) -> Bool {
        seen.update(nodes, joining: joining, levels: levels, members: context.control.members)
    }

    func note(level: UInt16, of node: NodeID) { seen.note(level: level, of: node) }

    func noteEmpty(shard: Int) { departure.noteEmpty(shard: shard) }

    func ownSettingsChanged() {
        reportedSettings = nil
        controlLeader?.ownSettingsChanged()
    }

    /// Tells each new control leader what this node's file says, and once more over each new link and at each new
    /// level.
    private func reportSettings() {
        guard context.control.isFounded, let replica = context.replicas.control, let leader = replica.raft.leader,
            let peer = context.peers.first(where: { $0.id == leader && $0.isUp })
        else { return }
        let term = replica.raft.term
        if let told = reportedSettings, told == (leader, term, peer.upSince, context.featureLevel) { return }
        reportedSettings = (leader, term, peer.upSince, context.featureLevel)
        context.send(.settings(context.own.limited(to: context.featureLevel)), to: leader)
    }

    // MARK: Operators' requests

    func submit(_ request: ControlRequest, token: UInt64) {
        guard let replica = context.replicas.control else { return }
        guard replica.raft.role != .leader else {
            context.output.controlReplies.append((token, decide(request)))
            return
        }
        guard let leader = replica.raft.leader, context.isReachable(leader) else {
            context.output.controlReplies.append(
                (token, .unavailable("no control leader: a majority of its voters is needed"))
            )
            return
        }
        controlRequests.append((token, context.now + context.settings.requestTimeout))
        context.send(.controlRequest(token: token, request), to: leader)
    }

    func receive(_ request: ControlRequest, token: UInt64, from node: NodeID) {
        context.send(.controlReply(token: token, decide(request)), to: node)
    }

    func receive(_ reply: ControlReply, token: UInt64) {
        if token == NodeDeparture.token { return departure.receive(reply) }
        guard let row = controlRequests.firstIndex(where: { $0.token == token }) else { return }
        controlRequests.remove(at: row)
        context.output.controlReplies.append((token, reply))
    }

    private func expireControlRequests() {
        while let first = controlRequests.first, first.deadline <= context.now {
            controlRequests.removeFirst()
            context.output.controlReplies.append(
                (first.token, .refused("the control leader did not answer: check the status, then retry"))
            )
        }
    }

    private func decide(_ request: ControlRequest) -> ControlReply {
        controlLeader?.decide(request) ?? ControlLeader.unavailable
    }
}
