import Hubs
import Primitives
import Raft

/// The number of bytes queued on the link to each peer. The counts are shared by all shards of the node.
struct LinkQueues {
    private var links: [(node: NodeID, waiting: any SharedCount)] = []

    subscript(node: NodeID) -> (any SharedCount)? {
        links.indices.first { links[$0].node == node }.map { links[$0].waiting }
    }

    /// - Parameter waiting: nil if the link is down or has no limit.
    mutating func watch(_ node: NodeID, waiting: (any SharedCount)?) {
        links.removeAll { $0.node == node }
        if let waiting { links.append((node, waiting)) }
    }

    /// The bytes that all shards have sent to the node, and that the network has not taken yet.
    func bytesWaiting(for node: NodeID) -> Int {
        for row in links.indices where links[row].node == node { return links[row].waiting.value }
        return 0
    }

    /// The peers whose links are too congested for this leader's entries.
    func congestedPeers(of replica: Replica, limits: LinkLimits) -> [NodeID] {
        var congested: [NodeID] = []
        for row in links.indices {
            let (node, bytes) = (links[row].node, links[row].waiting.value)
            guard bytes > limits.entries else { continue }
            if bytes > limits.reserve || replica.raft.hasEntriesInFlight(to: node) { congested.append(node) }
        }
        return congested
    }
}
