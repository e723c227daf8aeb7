import Broker
import Cluster
import NodeData
import PeerProtocol
import Primitives
import Sessions

/// The transport between the `EmulationRelay`s of a deployment. Only used on shard 0's loop.
protocol EmulationCarrier {
    /// Calls `failed`, immediately or later, if no answer can be expected.
    func send(_ packet: [UInt8], to peer: EmulationPeer, failed: @escaping @Sendable (EmulatedMessage.Outcome) -> Void)
}

extension EmulationCarrier {
    /// With more unsent bytes, packets are refused. Anybody can post commands, and they must not crowd out rooms.
    static var queuedBytesMax: Int { 2 << 20 }
}

extension EmulatedMessage.Outcome {
    static let overloaded = Self.unavailable("too much is in flight to the session's node: try again")
}

struct MeshEmulationCarrier: EmulationCarrier {
    let mesh: Mesh
    let members: ClusterMembers

    func send(_ packet: [UInt8], to peer: EmulationPeer, failed: @escaping @Sendable (EmulatedMessage.Outcome) -> Void)
    {
        guard members.list.nodes.contains(where: { $0.id == peer.id }) else { return failed(.unknownSession) }
        guard mesh.isUp(peer.id) else { return failed(.unavailable("there is no link to the session's node")) }
        guard mesh.queuedBytes(to: peer.id) <= Self.queuedBytesMax else { return failed(.overloaded) }
        mesh.send(to: peer.id, PeerMessage.emulation(packet))
    }
}
