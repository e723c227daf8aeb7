import Broker
import Cluster
import ClusterConfiguration
import EventLoops
import Locks
import Logging
import NodeData
import NodeKit
import Primitives

/// Keeps a node out of a running cluster that is below `FeatureLevel.oldestServed`. The check comes before the node
/// changes its data directory, so that the earlier version can start on it again.
///
/// The node opens its mesh port, and learns the members' versions from their handshakes, which it all refuses. A member
/// that is not heard in time gets no link later on unless it has been upgraded (`Bootstrap`).
enum UpgradeCheck {
    /// A running node dials its missing peers at least once a second.
    private static let timeout = Interval.seconds(3)

    private struct Findings {
        var unheard: Set<NodeID>
        var refusal: String?
    }

    /// Throws if the node's directory is below that level, and another member runs an earlier version.
    static func run(_ setup: NodeSetup) async throws {
        guard setup.configuration.mode == .cluster, let stored = StoredMembership(setup),
            stored.members.featureLevel < FeatureLevel.oldestServed
        else { return }
        let others = Set(stored.members.nodes.map(\.id)).subtracting([stored.node])
        guard !others.isEmpty else { return }
        let findings = RankedLock(.registry, Findings(unheard: others))
        let settings = try MeshSettings(setup.configuration.mesh, keepalive: .zero, farewell: .zero)
        let introduction = Introduction(standing: .member, isAsking: true).bits
        let loops = setup.makeLoops()
        let mesh = Mesh(
            shard: loops[0],
            identity: MeshIdentity(setup, node: stored.node, incarnation: 0, features: introduction),
            host: setup.host,
            port: setup.own.meshPort,
            peers: stored.peers,
            settings: settings,
            logger: Logger(label: "upgrade") { _ in SwiftLogNoOpLogHandler() },
            admit: { hello in
                let refusal = PeerVersions.refusal(
                    of: hello.name,
                    Introduction(hello),
                    level: stored.members.featureLevel
                )
                findings.withLock { found in
                    if found.unheard.remove(hello.node) != nil, let refusal { found.refusal = refusal }
                }
                return refusal ?? "\(setup.own.id) is checking the versions of its peers, and will be back in a moment"
            },
            onEvent: { _ in },
            onMessages: { frames, _ in frames.next() }
        )
        // If the port cannot be opened, the start that follows says why.
        if (try? await mesh.start()) != nil {
            loops[0].loop.execute { mesh.introduce(introduction, dialsAll: true) }
            let deadline = MonotonicClock.now() + timeout
            while findings.withLock({ $0.refusal == nil && !$0.unheard.isEmpty }), MonotonicClock.now() < deadline,
                !Task.isCancelled
            {
                try? await Task.sleep(for: .milliseconds(20))
            }
            await mesh.stop()
        }
        try? await loops.shutDown()
        try Task.checkCancellation()
        if let refusal = findings.withLock({ $0.refusal }) { throw NodeError.oldPeer(refusal) }
    }
}
