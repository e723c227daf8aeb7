import Placement
import Primitives

/// The identity of a cluster, which it keeps forever.
///
/// It is derived from the first placement table. That contains the random identities of the nodes that founded the
/// cluster, never changes, and is known to every member, also in clusters that older releases have founded.
package struct ClusterID: Hashable, Sendable, CustomStringConvertible {
    package let high: UInt64
    package let low: UInt64

    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    package init(genesis: PlacementTable) {
        // Two independent hashes, so that two clusters do not get the same id by chance.
        var (first, second) = (SplitMix64.mix(1), SplitMix64.mix(2))
        for (row, replicas) in genesis.replicas.enumerated() {
            for node in replicas {
                first = SplitMix64.mix(first ^ node.rawValue)
                second = SplitMix64.mix(second &+ node.rawValue ^ UInt64(row) << 32)
            }
        }
        high = first
        low = second
    }

    /// Reads the format of `description`, with or without hyphens. Returns nil for any other text.
    package init?(_ text: String) {
        let digits = text.lowercased().filter { $0 != "-" }
        guard digits.utf8.count == 32, let high = UInt64(digits.prefix(16), radix: 16),
            let low = UInt64(digits.suffix(16), radix: 16)
        else { return nil }
        self.init(high: high, low: low)
    }

    /// Like a UUID.
    package var description: String {
        let digits = Array(Hex.padded(high) + Hex.padded(low))
        return [0..<8, 8..<12, 12..<16, 16..<20, 20..<32].map { String(digits[$0]) }.joined(separator: "-")
    }
}

extension ControlState {
    /// Nil until the cluster is founded.
    package var cluster: ClusterID? { genesis.map(ClusterID.init(genesis:)) }
}
