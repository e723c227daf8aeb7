import Broker
import Cluster
import EventLoops
import Hubs
import Locks
import Logging
import NodeData
import NodeKit
import NodeLimits
import PeerProtocol
import Primitives

/// Delivers the mesh's events to the shards that they concern. Confined to shard 0's loop.
final class MeshRouter: Sendable {
    private let first: ShardRuntime
    private let map: PartitionMap
    private let relay: AdminRelay
    private let emulation: EmulationRelay
    private let quotas: ClusterQuotas
    private let events: EventLog
    private let logger: Logger
    private let started = MonotonicClock.now()
    /// Refusals already reported. Nodes that were removed by force retry every second, but should cause only one event
    /// each.
    private let refusals = RankedLock(.registry, Set<String>())

    /// A node that is told within this time after its start that it was removed by force has just come back.
    private static let returning = Interval.seconds(60)

    init(_ node: NodeRuntime, _ shards: BrokerShards, _ relay: AdminRelay, _ emulation: EmulationRelay) {
        first = shards.runtimes[0]
        map = first.broker.settings.hub.map
        self.relay = relay
        self.emulation = emulation
        quotas = node.setup.quotas
        events = node.events
        logger = node.logger
    }

    /// A link went up or down, was refused, or loses packets.
    func receive(_ event: MeshEvent) {
        switch event {
        case .up(let node, let peer):
            logger.info("link up", metadata: ["peer": "\(peer)"])
            quotas.link(to: node, isUp: true)
            for shard in 0..<map.shards { first.deliver(.peerUp(node), to: shard) }
        case .down(let node, let peer, let reason):
            logger.info("link down", metadata: ["peer": "\(peer)", "reason": "\(reason)"])
            relay.lost(node)
            quotas.link(to: node, isUp: false)
            for shard in 0..<map.shards { first.deliver(.peerDown(node), to: shard) }
        case .lossy(let nodes):
            logger.notice("the links that lose packets have changed", metadata: ["nodes": "\(nodes)"])
            for shard in 0..<map.shards { first.deliver(.call { $0.broker.onLossyLinks(nodes) }, to: shard) }
        case .refused(let address, let reason, let isUnauthenticated):
            logger.warning("mesh connection refused", metadata: ["address": "\(address)", "reason": "\(reason)"])
            guard !isUnauthenticated else { return }
            if reason.contains(MemberList.givenUp) { givenUp(address, reason) }
        }
    }

    /// The peer has been running on a restored disk without knowing it.
    func receive(restoreOf peer: NodeID) {
        for shard in 0..<map.shards { first.deliver(.call { $0.broker.onPeerWentBack(peer) }, to: shard) }
    }

    func receive(level: UInt16, of node: NodeID) {
        first.deliver(.call { $0.broker.onLevelTold(level, by: node) }, to: 0)
    }

    /// Returns after a message for the node itself, because an answer to it may end the link.
    func receive(_ frames: inout FrameRun, from node: NodeID) throws(DecodeError) {
        first.beginInput()
        while true {
            try first.broker.onRaftMessages(from: node, &frames)
            guard let content = frames.next() else { return }
            let message = try PeerMessage(decoding: content)
            switch message {
            case .quotaUsage(let usage): return quotas.receive(usage, from: node)
            case .emulation(let packet): return emulation.receive(packet)
            case .adminRequest(let token, let request): return relay.receive(request, token: token, from: node)
            case .adminReply(let token, let reply): return relay.receive(reply, token: token, from: node)
            default: route(message, from: node)
            }
        }
    }

    /// Takes a message that has arrived before there were brokers.
    func deliver(_ message: PeerMessage, from node: NodeID) {
        first.beginInput()
        route(message, from: node)
    }

    private func route(_ message: PeerMessage, from node: NodeID) {
        if map.shards == 1 {
            first.receive(message, from: node)
        } else if let partition = message.partition {
            route(message, from: node, to: map.shard(of: partition))
        } else {
            for shard in 0..<map.shards where message.concerns(shard: shard, shardOf: map.shard) {
                route(message, from: node, to: shard)
            }
        }
    }

    private func route(_ message: PeerMessage, from node: NodeID, to shard: Int) {
        if shard == 0 { first.receive(message, from: node) } else { first.deliver(.peer(node, message), to: shard) }
    }

    /// This node or its peer was removed by force: by `vencejo forget`, or when the cluster was recovered from the loss
    /// of a majority.
    private func givenUp(_ address: String, _ reason: String) {
        let isNew = refusals.withLock { $0.insert(reason).inserted }
        if reason.hasPrefix(MemberList.givenUp) {
            if isNew { events.append(kind: "member", "refused a link: \(reason)") }
        } else if MonotonicClock.now() - started < MeshRouter.returning {
            // Together with other nodes that were removed by force, it could form the old majority and continue the old
            // cluster.
            logger.endProcess(reason, status: NodeError.leftStatus)
        } else {
            // This node was running all the time, and may have the better data. Only an operator can correct such a
            // mistake.
            if isNew { events.append(kind: "member", "\(address): \(reason)") }
        }
    }
}
