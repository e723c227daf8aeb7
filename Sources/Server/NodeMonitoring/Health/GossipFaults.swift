import Admin
import Primitives

/// What a node knows to be wrong with its own place in the network.
package struct GossipFaults: Sendable {
    /// A probe that only TCP has answered is forgotten after this time.
    private static let memory = Interval.seconds(30)
    /// UDP counts as blocked after this many probes that only TCP answered. Fewer may be packet loss or a brief delay.
    private static let fewFallbacks = 4

    /// The address that the node announces, if it was one of this machine's, and is not any more.
    private(set) var lostAddress: String?
    private var ownAddress: String?
    private var fallbacks: [Instant] = []
    private var streamAcks: UInt64 = 0
    private var datagramAcks: UInt64 = 0

    package init() {}

    var isUDPBlocked: Bool { fallbacks.count >= GossipFaults.fewFallbacks }

    /// Takes SWIM's counts of answers over TCP and UDP. Any answer over UDP, even a late one, shows that UDP works.
    package mutating func note(streamAcks: UInt64, datagramAcks: UInt64, at now: Instant) {
        if exchange(&self.datagramAcks, with: datagramAcks) < datagramAcks { fallbacks = [] }
        fallbacks.removeAll { now - $0 > GossipFaults.memory }
        if exchange(&self.streamAcks, with: streamAcks) < streamAcks { fallbacks.append(now) }
    }

    /// An address counts as lost only if it was local before, because behind NAT the announced address never is.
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
