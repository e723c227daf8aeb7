import Primitives

/// What shard 0 tells the other shards about keepalives, so that these need not wake up for each one.
package enum PeerLiveness: Sendable {
    /// All connected peers are alive until further notice.
    case steady
    /// A peer is overdue, though not yet suspected. Each shard now keeps track of the peers itself.
    case overdue(lastHeard: [(node: NodeID, at: Instant)])
    /// Forwarded while a peer is overdue.
    case keepalive(from: NodeID)
}
