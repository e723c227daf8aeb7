import Broker
import NodeKit
import Primitives

/// Decides beside which versions a node may run. Rolling upgrades come from the previous release only, at its feature
/// level. Older data is upgraded by starting all nodes on this version together.
package enum PeerVersions {
    private static let advice =
        "Upgrade to 0.6.0 first, with gossip and without a pin, until `vencejo status` shows feature level "
        + "\(FeatureLevel.oldestServed). Or stop all nodes, and then start them all on \(BuildInfo.version)"

    /// Returns why the peer `name` gets no link, or nil.
    ///
    /// - Parameters:
    ///   - level: the feature level of this node's cluster. Nil if the node has none yet.
    ///   - trustsMembers: accept a member whose handshake does not tell 0.6.0 from 0.5.0, as happens without gossip.
    package static func refusal(
        of name: String,
        _ peer: Introduction,
        level: UInt16?,
        trustsMembers: Bool = false
    ) -> String? {
        guard peer.toldLevel == nil else { return nil }
        if let level, level < FeatureLevel.oldestServed {
            return "\(name) runs an earlier version, in a cluster at feature level \(level). \(advice)"
        }
        return peer.vouchesForLevel || trustsMembers ? nil : tooOld(name)
    }

    package static func tooOld(_ name: String) -> String {
        "\(name) runs a version before 0.6.0, or 0.6.0 without gossip or pinned below level "
            + "\(FeatureLevel.oldestServed). \(advice)"
    }
}
