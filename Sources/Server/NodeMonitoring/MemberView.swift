import NodeData
import Primitives

/// What metrics and events need to know about the members of the cluster.
package protocol MemberView: Sendable {
    var list: MemberList { get }
    /// The names of the nodes that run as a separate cluster.
    var splitBrain: [String] { get }

    func name(of node: NodeID) -> String
    func isDraining(_ node: NodeID) -> Bool
}
