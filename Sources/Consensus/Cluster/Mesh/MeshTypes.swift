import Primitives
import SystemOpenSSL

/// The identity of this node in the mesh, and the secret that it proves to know.
package struct MeshIdentity: Sendable {
    /// Nodes of different clusters refuse each other. 1 to 64 bytes.
    package var clusterName: String
    /// The node's name in the configuration. 1 to 64 bytes.
    package var name: String
    /// The identity in the node's data directory.
    package var node: NodeID
    /// Increases with every start of the node. The upper half counts the starts, and the lower half is random, so that
    /// two processes started from clones of one directory differ.
    package var incarnation: UInt64
    /// The secret that all nodes of the cluster share. It is never sent.
    package var secret: [UInt8]
    /// Also accepted from a node that dials this one, during a rotation. May be empty.
    package var secondarySecret: [UInt8]
    /// Bits of optional features, which are sent to the peer.
    package var features: UInt64
    /// The highest feature level that the node supports and its file allows. With nil, it tells none.
    package var featureLevel: UInt16?
    package var protocolVersion: UInt16

    package init(
        clusterName: String,
        name: String,
        node: NodeID,
        incarnation: UInt64,
        secret: [UInt8],
        secondarySecret: [UInt8] = [],
        features: UInt64 = 0,
        featureLevel: UInt16? = nil,
        protocolVersion: UInt16 = PeerFrame.version
    ) {
        self.clusterName = clusterName
        self.name = name
        self.node = node
        self.incarnation = incarnation
        self.secret = secret
        self.secondarySecret = secondarySecret
        self.features = features
        self.featureLevel = featureLevel
        self.protocolVersion = protocolVersion
    }
}

/// Another node of the cluster.
package struct MeshPeer: Equatable, Sendable {
    package var name: String
    package var host: String
    /// 0 if the address is unknown. The peer is not dialled then, but may dial.
    package var port: Int
    /// The current identity of the node with this name, if known. A link to a node with another identity is closed.
    package var node: NodeID?

    package init(name: String, host: String, port: Int, node: NodeID? = nil) {
        self.name = name
        self.host = host
        self.port = port
        self.node = node
    }
}

/// An event of the mesh. Reported on its loop.
package enum MeshEvent: Sendable {
    /// The peer is authenticated and admitted. Messages can be sent to it.
    case up(NodeID, name: String)
    /// The link has ended, and messages in both directions may be lost. Both sides continue from their last known
    /// positions.
    case down(NodeID, name: String, reason: String)
    /// The peers whose paths lose many packets have changed (see `LossMeter`).
    case lossy([NodeID])
    /// A handshake ended with a refusal by either side. Only a few of these are reported per second. If
    /// `isUnauthenticated` is true, the reason was written by a client that has not proven that it knows the secret.
    case refused(address: String, reason: String, isUnauthenticated: Bool)
}

/// Limits and timeouts of the mesh.
package struct MeshSettings: Sendable {
    /// Maximum size of a frame in bytes, in both directions. Must be the same on all nodes.
    package var maxFrame = PeerFrame.defaultLimit
    /// Maximum bytes of live messages that are queued for one peer. Above that, the link is reset.
    package var maxQueue = 64 << 20
    /// Maximum bytes of bulk messages (`PeerLane.bulk`) that are queued for one peer. Must be at least the size of a
    /// frame. Further messages are dropped, and the receiver asks for them again.
    package var maxBulkQueue = 64 << 20
    /// Bulk messages are only sent while at most this many bytes are queued in front of the socket. A live message
    /// waits for at most that, one bulk frame and `notSentLowWater`.
    package var bulkAhead = 256 << 10
    /// Maximum bytes that the kernel accepts before it can send them (TCP_NOTSENT_LOWAT in tcp(7)). Its default limit
    /// grows to megabytes, and live messages would have to wait for these, too.
    package var notSentLowWater = 128 << 10
    /// Maximum number of connections whose handshake is not complete. Above that, the oldest is closed.
    package var maxHandshakes = 128
    package var handshakeTimeout = Interval.seconds(3)
    /// The pause before dialling again. Half of it is random.
    package var retry = Backoff(first: .milliseconds(50), longest: .seconds(1))
    /// A link that has received messages, but none for this time, is reset and dialled again. After a network failure,
    /// TCP retransmits less and less often, and could take minutes to notice that the network works again. Only useful
    /// if peers send keepalives. nil turns this off.
    package var maxSilence: Interval?
    /// A link that is silent for this time takes a detour through a node that still hears the peer (`Route`). With nil,
    /// this node neither takes nor carries detours.
    package var detourAfter: Interval?
    /// If a peer has sent a message within this time, its link is not replaced by that of a newer process with the same
    /// name.
    package var aliveWithin = Interval.seconds(1)
    /// How long the link to a node is kept after the node was removed from the cluster. The node learns of its removal
    /// over this link, and serves its clients until they have moved. Should be as long as its drain may take.
    package var farewell = Interval.seconds(35)

    /// The certificates for mTLS. If set, all links use TLS, and peers without a certificate from a trusted CA are
    /// refused. If nil, no link uses TLS.
    package var tls: TLSContext?
    /// Idle links lend their sockets to the `DirectSender`. Useless on a node with one shard.
    package var sharesSockets = false

    package init() {}
}

/// Counters of the links with one peer since the start of this node.
package struct LinkStatistics: Equatable, Sendable {
    package var name: String
    /// The peer's identity while the link is up.
    package var node: NodeID?
    /// The link runs through a third node.
    package var isDetour = false
    /// While there is no direct link: the address that was tried, and what failed.
    package var problem: String?
    /// See `LinkFlaps` and `LossMeter`.
    package var isFlapping = false
    /// As TCP measures it. Zero without a link.
    package var roundTrip = Interval.zero
    /// Bytes of the TCP streams, including handshakes.
    package var bytesIn: UInt64 = 0
    package var bytesOut: UInt64 = 0
    package var messagesIn: UInt64 = 0
    package var messagesOut: UInt64 = 0
    /// Bytes that are queued in front of the socket: live messages, and bulk messages that were passed on.
    package var queuedBytes = 0
    /// Bulk messages that are still in their own queue, and those that were sent. The latter are included in `bytesOut`
    /// and `messagesOut`.
    package var bulkQueuedBytes = 0
    package var bulkQueuedMessages = 0
    package var bulkBytesOut: UInt64 = 0
    package var bulkMessagesOut: UInt64 = 0
    /// Bulk messages that were dropped because the queue was full.
    package var bulkDropped: UInt64 = 0
    /// Number of established links, and of those that were reset because their queue was full.
    package var connects: UInt64 = 0
    package var overflows: UInt64 = 0

    package init(name: String) { self.name = name }

    /// There is a direct link, and it neither loses many packets nor keeps breaking.
    package var isUp: Bool { node != nil && !isDetour && !isFlapping }
}
