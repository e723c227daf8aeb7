import Primitives
import RESP
import RedisAdapter
import RedisBackplane
import Sessions

/// Publishes the packets of `EmulationRelay` to the other node's probe channel.
///
/// Confined to shard 0's loop.
final class RedisEmulationCarrier: EmulationCarrier, @unchecked Sendable {
    /// A packet has the form of a call of `RedisSessionPeers`.
    private static let header: [UInt8] = {
        var writer = ByteWriter([RedisNames.callMark] + [UInt8](repeating: 0, count: 16))
        writer.writeString("emulation")
        return writer.bytes
    }()

    private let adapter: RedisAdapter
    private let names: RedisNames
    private var unconfirmedBytes = 0

    init(adapter: RedisAdapter, names: RedisNames) {
        self.adapter = adapter
        self.names = names
    }

    /// Returns nil for any other call.
    static func packet(in call: [UInt8]) -> [UInt8]? { call.starts(with: header) ? Array(call[header.count...]) : nil }

    func send(_ packet: [UInt8], to peer: EmulationPeer, failed: @escaping @Sendable (EmulatedMessage.Outcome) -> Void)
    {
        guard unconfirmedBytes <= Self.queuedBytesMax else { return failed(.overloaded) }
        let size = packet.count
        unconfirmedBytes += size
        let publish = RESPCommand(
            "PUBLISH",
            RESPArgument(names.probe(of: peer.name)),
            RESPArgument(Self.header + packet)
        )
        adapter.request([publish]) { result in
            self.unconfirmedBytes -= size
            // The number of receivers proves nothing, because hosted servers count only those of one proxy or shard.
            if (try? result.get())?.first?.number == nil { failed(.unavailable("Redis has not taken the commands")) }
        }
    }
}
