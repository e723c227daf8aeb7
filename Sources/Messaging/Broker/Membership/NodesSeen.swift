import PeerProtocol
import Primitives

/// What gossip sees of the cluster. Every node remembers it, because any voter may become the control group's leader.
final class NodesSeen {
    /// Nodes that are alive, sorted by id.
    private(set) var nodes: [ClusterNode] = []
    /// The nodes that ask to join, or did when they went down.
    private(set) var joining: [NodeID] = []
    /// The feature level that each node last reported.
    private var levels: [NodeID: UInt16] = [:]
    /// Nodes that were last seen asking to join. Their reports leave out their pins.
    private var provisional: Set<NodeID> = []

    func contains(_ id: NodeID) -> Bool { nodes.contains { $0.id == id } }

    /// Returns the highest feature level that the node supports, or zero if it has not reported any.
    func featureLevel(of id: NodeID) -> UInt16 { levels[id] ?? 0 }

    /// Returns the highest feature level that all members support and the configuration allows.
    func supportedLevel(in context: ShardContext) -> UInt16 { commonLevel(in: context, unreported: 0) }

    /// Like `supportedLevel`, but a member whose level gossip has yet to report may support any.
    func expectedLevel(in context: ShardContext) -> UInt16 {
        commonLevel(in: context, unreported: context.settings.gossips ? .max : 0)
    }

    private func commonLevel(in context: ShardContext, unreported: UInt16) -> UInt16 {
        var level = context.settings.wantedFeatureLevel
        for member in context.control.members where member.id != context.settings.node {
            level = min(level, provisional.contains(member.id) ? unreported : levels[member.id] ?? unreported)
        }
        return max(level, context.featureLevel)
    }

    /// Without gossip, a member tells its level in the handshake of each link.
    func note(level: UInt16, of id: NodeID) { levels[id] = level }

    /// Takes what gossip sees at the moment. Members that are away keep the level that they last reported.
    /// Returns true if anything has changed.
    func update(
        _ nodes: [ClusterNode],
        joining: [NodeID],
        levels told: [NodeID: UInt16],
        members: [ClusterNode]
    ) -> Bool {
        let before = (self.nodes, self.joining, levels)
        self.nodes = nodes.sorted { $0.id < $1.id }
        self.joining = joining
        let known = members.map(\.id) + nodes.map(\.id)
        for id in known { if let level = told[id] { levels[id] = level } }
        provisional = provisional.filter { known.contains($0) && told[$0] == nil }.union(joining)
        if levels.count > known.count { levels = levels.filter { known.contains($0.key) } }
        return before != (self.nodes, self.joining, levels)
    }
}
