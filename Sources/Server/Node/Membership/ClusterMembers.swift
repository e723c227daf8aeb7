import Broker
import Cluster
import ClusterConfiguration
import EventLoops
import Locks
import LogStorage
import Logging
import NodeData
import NodeKit
import NodeMonitoring
import Primitives
import SWIM

/// The members of the cluster, as the control group last reported them, and the nodes that gossip sees. Passes changes
/// to the mesh, and saves them for the node's next start.
///
/// The properties under "Queries" can be read from any thread. Everything else is confined to shard 0's loop.
final class ClusterMembers: MemberView, @unchecked Sendable {
    private struct Known {
        var list: MemberList
        /// The nodes that gossip knew at the last update.
        var seen: [Member] = []
        var splitBrain = SplitBrainDetector()
        var lostClients = 0
    }

    private let own: NodeID
    private let known: RankedLock<Known>
    private let addresses: MemberAddresses
    /// The node has `--join` or `gossip.discovery`, so whoever its gossip finds is meant to be in its cluster.
    private let hasSeeds: Bool
    /// Nil in standalone mode.
    private let mesh: NodeMesh?
    private let writer: LogWriter
    private let directory: NodeDirectory
    private let events: EventLog
    private let logger: Logger
    /// Called once, when this node no longer belongs to the cluster.
    private let onLeft: @Sendable () -> Void

    /// Nodes that were removed by force, and that gossip sees again.
    private var returned: [MeshPeer] = []
    /// The peers that the mesh was last given.
    private var peers: [MeshPeer] = []
    /// True once the control group has removed this node. The saved list of members then leaves it out.
    private var hasLeft = false
    /// Whether this node was leaving when it last was a member.
    private var wasLeaving = false

    init(
        _ list: MemberList,
        _ setup: NodeSetup,
        _ storage: NodeStorage,
        _ mesh: NodeMesh?,
        _ events: EventLog,
        onLeft: @escaping @Sendable () -> Void
    ) {
        own = storage.identity.node
        known = RankedLock(.registry, Known(list: list))
        addresses = storage.addresses
        hasSeeds = !setup.join.isEmpty || setup.configuration.discoveryName != nil
        self.mesh = mesh
        writer = storage.writer
        directory = storage.directory
        self.events = events
        logger = setup.logger
        self.onLeft = onLeft
    }

    // MARK: Queries

    var list: MemberList { known.withLock { $0.list } }
    /// False until this node has founded or joined a cluster.
    var hasCluster: Bool { !list.nodes.isEmpty }
    var seen: [Member] { known.withLock { $0.seen } }
    /// The names of nodes that should be in this cluster but run as a separate one (split brain).
    var splitBrain: [String] { known.withLock { $0.splitBrain.names } }
    /// The sum of `LostClients` since the start.
    var lostClients: Int { known.withLock { $0.lostClients } }

    /// True if this node is a member of the cluster.
    var hasThisNode: Bool { known.withLock { known in known.list.nodes.contains { $0.id == own } } }

    /// Returns a node's name, or its identity if the node is unknown or no longer a member.
    func name(of node: NodeID) -> String {
        known.withLock { known in known.list.nodes.first { $0.id == node }?.name } ?? "\(node)"
    }

    /// Whether the node's last news by gossip were that it drains, or leaves the gossip to exit.
    func isDraining(_ node: NodeID) -> Bool {
        seen.contains { $0.node == node && (ServingState($0.metadata) == .draining || $0.state == .left) }
    }

    // MARK: The control group

    /// Takes a list of members from the control group, whose state has reached `version`.
    func adopt(_ said: MemberList, version: UInt64) {
        let nodes = said.nodes
        let before = self.list
        // Ignore outdated lists. After a restart, log replay may stop short of the last membership change. With the
        // older list, this node would refuse a new member, which may be the very leader that it needs in order to catch
        // up.
        let isChange = Set(nodes.map(\.id)) != Set(before.nodes.map(\.id))
        if isChange, version < directory.record.membersVersion { return }
        var list = said
        list.gossip = before.gossip
        // A replica that replays its log or lags behind reports old lists. The feature level never falls, and a node
        // that was removed by force stays so.
        list.featureLevel = max(list.featureLevel, before.featureLevel)
        list.former = (before.former.filter { old in !list.former.contains { $0.id == old.id } } + list.former)
            .suffix(ControlState.formerNodesMax)
        list.learn(seen)
        known.withLock { $0.list = list }
        // A node that is joining is not a member yet, but must accept links from all members.
        guard hasThisNode else { return }
        wasLeaving = nodes.contains { $0.id == own && $0.isLeaving }
        mesh?.admit(list)
        setPeers(list)
        if list.featureLevel > before.featureLevel, !before.nodes.isEmpty {
            events.append(kind: "member", "the cluster has agreed on feature level \(list.featureLevel)")
        }
        guard list != before else { return }
        save(list)
        if isChange { directory.noteMembers(version: version) }
        for node in nodes where !before.nodes.contains(where: { $0.id == node.id }) && !before.nodes.isEmpty {
            events.append(kind: "member", "\(node.name) belongs to the cluster (\(node.id))")
            logger.notice("member added", metadata: ["node": "\(node.name)", "id": "\(node.id)"])
        }
        for node in before.nodes where !nodes.contains(where: { $0.id == node.id }) {
            events.append(kind: "member", "\(node.name) does not belong to the cluster any more (\(node.id))")
            logger.notice("member removed", metadata: ["node": "\(node.name)", "id": "\(node.id)"])
        }
    }

    /// The control group has removed this node.
    func leave() {
        hasLeft = true
        // If this fails, the next start asks for the directory to be wiped.
        if wasLeaving { writer.writeMeta(NodeStorage.handedOver, [1]) { _ in } }
        // The next start reads this list and finds that the node has left.
        var list = self.list
        list.nodes.removeAll { $0.id == own }
        writer.writeMeta(MemberList.file, list.encoded) { [onLeft, logger] result in
            if case .failure(let error) = result {
                logger.error("cannot record that this node has left", metadata: ["reason": "\(error)"])
            }
            onLeft()
        }
    }

    // MARK: Gossip

    /// Takes the nodes that gossip knows, a few times a second. The node's file need not list the other nodes or their
    /// current addresses.
    func see(_ seen: [Member]) {
        let lost = LostClients.count(from: self.seen, to: seen, members: self.list.nodes.count, at: name(of: own))
        known.withLock { known in
            known.seen = seen
            known.lostClients += lost
        }
        let alive = seen.filter(\.state.isLive)
        if !hasLeft { learn(seen) }
        guard hasThisNode else {
            // This node is not admitted yet. The leader's messages can come over a link to any member.
            mesh?.links.setPeers(alive.map(MeshPeer.init))
            return
        }
        let list = self.list
        checkForSplitBrain(seen, list)
        // The mesh knows only one node of each name, and members come first.
        let returned = alive.filter { member in
            list.former.contains { $0.id == member.node } && !list.nodes.contains { $0.name == member.metadata.name }
        }.map(MeshPeer.init)
        guard returned != self.returned else { return }
        self.returned = returned
        setPeers(list)
    }

    private func checkForSplitBrain(_ seen: [Member], _ list: MemberList) {
        var splitBrain = known.withLock { $0.splitBrain }
        let before = splitBrain.names
        splitBrain.see(seen, list, at: MonotonicClock.now()) { name in
            hasSeeds || addresses.listed.contains { $0.id == name }
        }
        known.withLock { [splitBrain] in $0.splitBrain = splitBrain }
        guard splitBrain.names != before, let problem = SplitBrainDetector.problem(splitBrain.names, own: name(of: own))
        else {
            return
        }
        events.append(kind: "member", problem)
        logger.error("\(problem)")
    }

    /// Updates the members' addresses from gossip, for the mesh and for this node's next start.
    private func learn(_ seen: [Member]) {
        let before = self.list
        if hasThisNode { setPeers(before) }
        var list = before
        list.learn(seen)
        guard list != before else { return }
        known.withLock { $0.list = list }
        save(list)
    }

    private func setPeers(_ list: MemberList) {
        // Nodes that were removed by force are dialled too, so that they learn that they are refused. They may be
        // waiting for this node to dial.
        let peers = addresses.meshPeers(list, seen: seen) + returned
        guard peers != self.peers else { return }
        self.peers = peers
        mesh?.links.setPeers(peers)
    }

    private func save(_ list: MemberList) {
        writer.writeMeta(MemberList.file, list.encoded) { [logger] result in
            guard case .failure(let error) = result else { return }
            logger.error("the list of members was not saved", metadata: ["reason": "\(error)"])
        }
    }
}

extension MeshPeer {
    fileprivate init(_ member: Member) {
        let metadata = member.metadata
        self.init(name: metadata.name, host: metadata.host, port: Int(metadata.meshPort))
    }
}
