import Broker
import PeerProtocol
import Primitives

/// A pause after which a node must know the newest revocations before its clients get later messages.
struct Absence {
    /// What all other members had applied when the pause ended.
    let records: ClusterRecords
    /// Messages from this number on were published during the pause or after it.
    let firstMessage: UInt64
    /// After this time, the node may have given up on the others.
    private let deadline: Instant
    private let lives: [UInt32]
    private unowned let cluster: SimulatedCluster

    /// Nil if the pause was too short, or the other members may not be able to tell the node what it has missed.
    init?(endingAt node: SimulatedNode) {
        cluster = node.cluster
        let (settings, swarm) = (cluster.swarm.broker, cluster.swarm)
        let others = cluster.nodes.filter { $0 !== node }
        guard cluster.now - node.pausedAt.time > settings.degradedAfter + settings.idleTick * 2,
            node.brokers.allSatisfy({ $0.placement != nil }),
            swarm.spares == 0, !swarm.restoresDisks, others.allSatisfy(\.isRunning),
            let oldest = others.map({ $0.brokers[0].control.records }).min(by: { $0.revision < $1.revision })
        else { return nil }
        records = oldest
        firstMessage = node.pausedAt.message
        deadline = cluster.now + settings.catchUpTimeout
        lives = cluster.nodes.map(\.life)
    }

    /// A node that has restarted may report older records until it has read its log.
    var isBinding: Bool { cluster.now < deadline && lives == cluster.nodes.map(\.life) }
}
