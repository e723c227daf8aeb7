import Broker
import Cluster
import ClusterConfiguration
import Primitives
import SWIM

/// Where a node looks for the other members. A cloned cluster, such as a staging system, has the identities of the
/// original and remembers its addresses. It must never use them, or the two clusters would mistake each other's nodes
/// for their own.
package struct MemberAddresses: Sendable {
    /// The marker file that persists `isRelocated`.
    static let file = "relocated"

    /// The nodes in cluster.toml.
    package let listed: [ClusterConfiguration.Node]
    /// The directory has been taken away from the cluster that wrote it. The control group's log keeps that cluster's
    /// addresses, so only the file and gossip count from then on.
    let isRelocated: Bool

    /// Whether a node starts away from the cluster that it remembers: it has a new address, and its configuration leads
    /// to no member's old one.
    ///
    /// - Parameter isCopy: the directory shows signs of cloning. A block-level clone does not, and is recognized by a
    ///   configuration that also has new addresses for the other members.
    static func isElsewhere(
        _ own: ClusterConfiguration.Node,
        listed: [ClusterConfiguration.Node],
        seeds: [String],
        remembered list: MemberList,
        isCopy: Bool
    ) -> Bool {
        let seeds = seeds.compactMap { try? GossipSeed($0, defaultPort: own.gossipPort) }
        for node in list.nodes {
            if listed.contains(where: { ($0.id, $0.host, $0.meshPort) == (node.name, node.host, Int(node.meshPort)) }) {
                return false
            }
            guard let gossip = list.gossip[node.id] else { continue }
            if seeds.contains(where: { [node.host, gossip.host].contains($0.host) && $0.port == gossip.port }) {
                return false
            }
        }
        let others = list.nodes.map(\.name).filter { $0 != own.id }
        return isCopy ? !others.isEmpty : listed.contains { others.contains($0.id) }
    }

    /// Returns the address of each member's mesh port: the one that the member announces by gossip, else the one in the
    /// node's file, else the one that the control group last knew. The last can be outdated until the group has a
    /// leader. For example, if all nodes restart with new addresses, the mesh must find them before they can elect one.
    package func meshPeers(_ list: MemberList, seen: [Member]) -> [MeshPeer] {
        list.nodes.map { node in
            var peer = MeshPeer(name: node.name, host: node.host, port: Int(node.meshPort), node: node.id)
            if let metadata = seen.first(where: { $0.node == node.id })?.metadata {
                peer.host = metadata.host
                peer.port = Int(metadata.meshPort)
            } else if let named = listed.first(where: { $0.id == node.name }) {
                peer.host = named.host
                peer.port = named.meshPort
            } else if isRelocated || list.former.contains(where: { $0.id == node.id }) {
                // While the log is replayed, the list may have nodes that were removed by force later.
                peer.host = ""
                peer.port = 0
            }
            return peer
        }
    }

    /// The gossip addresses of the other nodes in the configuration, and of the members that this node has met.
    package func gossipSeeds(_ list: MemberList, own name: String) -> [String] {
        let named = listed.filter { $0.id != name }.map { hostAndPort($0.host, $0.gossipPort) }
        let met = list.nodes.filter { $0.name != name }.compactMap { node -> String? in
            guard let address = list.gossip[node.id] else { return nil }
            // A host name is resolved again: in another network, it stands for another machine.
            let isName = GossipAddress(host: node.host, port: address.port) == nil && !node.host.contains(":")
            guard isName else { return address.description }
            let isTrusted = !isRelocated || listed.contains { $0.host == node.host }
            return isTrusted ? "\(node.host):\(address.port)" : address.description
        }
        return named + met.filter { !named.contains($0) }
    }

    /// Whether the node can dial this member before it gossips.
    package func canDial(_ name: String) -> Bool { !isRelocated || listed.contains { $0.id == name } }
}
