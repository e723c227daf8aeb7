import Admin
import Primitives

/// Detects two faults in a node's own networking: gossip over UDP is blocked, or the machine has lost the address that
/// the node announces.
package struct GossipFaults: Sendable {
    /// How long an entry stays in `fallbacks`.
    private static let memory = Interval.seconds(30)
    /// UDP counts as blocked at this many `fallbacks`. Fewer may be due to packet loss or a brief delay.
    private static let fallbacksNeeded = 4

    /// The address that the node announces, if it was one of this machine's, and is not any more.
    private(set) var lostAddress: String?
    /// The last announced address that was found to be one of this machine's.
    private var ownAddress: String?
    /// The times at which a SWIM probe was answered only over TCP. Any answer over UDP clears the list.
    private var fallbacks: [Instant] = []
    /// This and `datagramAcks` are SWIM's counts at the previous call of `note`.
    private var streamAcks: UInt64 = 0
    private var datagramAcks: UInt64 = 0

    package init() {}

    var isUDPBlocked: Bool { fallbacks.count >= GossipFaults.fallbacksNeeded }

    /// Takes SWIM's running counts of answers over TCP (`streamAcks`) and UDP (`datagramAcks`). Any answer over UDP,
    /// even a late one, shows that UDP works.
    package mutating func note(streamAcks: UInt64, datagramAcks: UInt64, at now: Instant) {
        if exchange(&self.datagramAcks, with: datagramAcks) < datagramAcks { fallbacks = [] }
        fallbacks.removeAll { now - $0 > GossipFaults.memory }
        if exchange(&self.streamAcks, with: streamAcks) < streamAcks { fallbacks.append(now) }
    }

    /// Takes the address that the node announces, and whether this machine has it. An address counts as lost only if
    /// the machine had it before, because a machine behind NAT never has its announced address.
    package mutating func note(announced address: String, isLocal: Bool) {
        if isLocal { ownAddress = address }
        lostAddress = !isLocal && ownAddress == address ? address : nil
    }

    package static var metrics: [Metric<GossipFaults>] {
        [
            Metric("gossip_udp_blocked", .gauge, "1 while members answer this node's probes only over TCP.") {
                $0.isUDPBlocked ? 1 : 0
            },
            Metric("address_lost", .gauge, "1 if the machine no longer has the address that this node announces.") {
                $0.lostAddress == nil ? 0 : 1
            },
        ]
    }
}
