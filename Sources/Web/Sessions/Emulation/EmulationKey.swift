import Hubs
import Primitives

/// The `session` in the connect reply of an HTTP stream: `node.shard.slot.secret`. It says where the session is, so
/// that no node needs a registry. Whoever knows it can act as the client, so nobody else ever sees it.
package struct EmulationKey: Sendable {
    private static let separator = UInt8(ascii: ".")

    package let node: NodeID
    package let shard: Int
    let slot: UInt32
    package let text: [UInt8]

    /// Creates a key with 128 random bits.
    init(for link: SessionLink) {
        let context = link.connection.edge.context
        node = context.configuration.node
        shard = context.configuration.shard
        slot = link.id.slot
        var text: [UInt8] = []
        for part in [node.rawValue, UInt64(shard), UInt64(slot)] {
            EpochText.append(part, to: &text)
            text.append(EmulationKey.separator)
        }
        for _ in 0..<2 { EpochText.append(context.loop.randomNumber(), to: &text) }
        self.text = text
    }

    package init?(_ text: ArraySlice<UInt8>) {
        guard text.count <= 80 else { return nil }
        let parts = text.split(separator: EmulationKey.separator)
        guard parts.count == 4, let node = EpochText.parse(parts[0]),
            let shard = EpochText.parse(parts[1]).flatMap({ Int(exactly: $0) }),
            let slot = EpochText.parse(parts[2]).flatMap({ UInt32(exactly: $0) })
        else { return nil }
        (self.node, self.shard, self.slot, self.text) = (NodeID(node), shard, slot, Array(text))
    }

    /// Compares in constant time, so that the duration does not reveal the secret.
    func matches(_ other: [UInt8]) -> Bool {
        text.count == other.count && zip(text, other).reduce(0 as UInt8) { $0 | ($1.0 ^ $1.1) } == 0
    }
}
