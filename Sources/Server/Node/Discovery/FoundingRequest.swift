import Admin
import ClusterConfiguration
import EventLoops
import Logging
import NodeData
import SWIM
import Synchronization

/// Answers `vencejo bootstrap`. A node that grants the request stops waiting to join, and starts over as a founder.
/// The permission is never stored, so no later process can act on it.
final class FoundingRequest: Sendable {
    private let granted = Atomic(false)
    private let node: NodeRuntime
    private let stopRequest: StopRequest

    init(_ node: NodeRuntime, _ stopRequest: StopRequest) {
        self.node = node
        self.stopRequest = stopRequest
    }

    var isGranted: Bool { granted.load(ordering: .acquiring) }

    func answer(_ parameters: [String: String]) async -> CommandOutcome {
        guard let expected = parameters["nodes"].flatMap({ Int($0) }), expected > 0 else {
            return .invalid("how many nodes are there? nodes=3")
        }
        guard let name = node.configuration.discoveryName else {
            return .refused("gossip.discovery is not set, so the configured nodes form their cluster by themselves")
        }
        guard node.configuration.cluster.id.isEmpty else {
            return .refused("cluster.id says that the cluster exists; to found a new one, remove that setting")
        }
        let resolved = await HostLookup(name).addresses
        let seen = node.members.seen
        guard var own = seen.first(where: { $0.node == node.identity.node }).map(FoundingRule.Peer.init) else {
            return .unavailable("\(node.name) is starting")
        }
        own.hasCluster = node.members.hasCluster
        let others = seen.filter { $0.node != node.identity.node }.map(FoundingRule.Peer.init)
        if let objection = FoundingRule(own: own, others: others, resolved: resolved).objection(expecting: expected) {
            return .unavailable(objection)
        }
        node.logger.notice("all nodes are empty: this one starts over to found the cluster")
        granted.store(true, ordering: .releasing)
        stopRequest.request()
        return .done(#"{"state":"accepted"}"#)
    }
}

extension FoundingRule.Peer {
    fileprivate init(_ member: Member) {
        self.init(
            name: member.metadata.name,
            address: member.address.host,
            isAlive: member.state == .alive,
            hasCluster: !member.metadata.isJoining
        )
    }
}
