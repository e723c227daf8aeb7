import Broker
import NodeData
import Primitives
import SWIM

/// Detects split brain: nodes that should be in this cluster but run as a separate one. For example, two nodes each ran
/// alone, and could not reach each other when they were restarted with a shared configuration. They never establish a
/// mesh link, but they see each other through gossip.
struct SplitBrainDetector: Sendable {
    /// The nodes that gossip knows and that were members while this process ran. One that has left still drains.
    private var known: Set<NodeID> = []
    private var since: [NodeID: Instant] = [:]
    /// Sorted.
    private(set) var names: [String] = []

    /// A grace period, because a new member may announce its membership before this node learns of it.
    private static let timeout = Interval.seconds(3)

    /// - Parameter isExpected: whether this node was told that the node of that name is in its cluster.
    mutating func see(_ seen: [Member], _ list: MemberList, at now: Instant, isExpected: (String) -> Bool) {
        known = known.union(list.nodes.map(\.id) + list.former.map(\.id)).intersection(seen.map(\.node))
        let foreignNodes = seen.filter { member in
            member.state.isLive && !member.metadata.isJoining && !known.contains(member.node)
                && isExpected(member.metadata.name)
        }
        since = Dictionary(foreignNodes.map { ($0.node, since[$0.node] ?? now) }) { first, _ in first }
        names = foreignNodes.filter { now - (since[$0.node] ?? now) >= SplitBrainDetector.timeout }.map(\.metadata.name)
            .sorted()
    }

    /// What is wrong, and what to do. Nil if there are no such nodes.
    static func problem(_ names: [String], own: String) -> String? {
        guard !names.isEmpty else { return nil }
        return
            "\(own) and \(names.joined(separator: ", ")) run as different clusters (split brain): stop the nodes "
            + "whose data you do not need, remove their data directories, "
            + "and start them with --join HOST:GOSSIP_PORT"
    }
}
