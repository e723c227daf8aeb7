import NodeData
import Primitives

/// What metrics and events need to know about the members of the cluster.
package protocol MemberView: Sendable {
    var list: MemberList { get }
    /// The names of nodes that should be in this cluster, but run as a separate one.
    var splitBrain: [String] { get }

    /// Returns the node's name, or its identity if it is not a known member.
    func name(of node: NodeID) -> String
    /// Whether the node's latest gossip says that it is draining, or that it has left the gossip to shut down.
    func isDraining(_ node: NodeID) -> Bool
}
