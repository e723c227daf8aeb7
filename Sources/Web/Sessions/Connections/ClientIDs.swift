import Hubs
import Primitives

/// Generates the ids by which clients and backends refer to connections.
final class ClientIDs {
    private let context: EdgeContext
    private lazy var seed = (high: context.loop.randomNumber(), low: context.loop.randomNumber())

    init(context: EdgeContext) {
        self.context = context
    }

    /// Returns 128 random bits in the form of a UUID (RFC 9562, version 4).
    func nextUUID() -> [UInt8] { ClientIDs.uuid(context.loop.randomNumber(), context.loop.randomNumber()) }

    /// Derives a stable id from the session id, for a connection that does not store one.
    func derived(from session: SessionID) -> [UInt8] {
        let number = UInt64(session.slot) << 32 | UInt64(session.generation)
        return ClientIDs.uuid(SplitMix64.mix(seed.high ^ number), SplitMix64.mix(seed.low ^ number))
    }

    static func uuid(_ high: UInt64, _ low: UInt64) -> [UInt8] {
        let digits: StaticString = "0123456789abcdef"
        var words = (high & ~0xF000 | 0x4000, low & ~(3 << 62) | 1 << 63)
        return [UInt8](unsafeUninitializedCapacity: 36) { text, count in
            for index in 0..<36 {
                if index == 8 || index == 13 || index == 18 || index == 23 {
                    text[index] = UInt8(ascii: "-")
                } else {
                    text[index] = digits.utf8Start[Int(words.0 >> 60)]
                    words = (words.0 << 4 | words.1 >> 60, words.1 << 4)
                }
            }
            count = 36
        }
    }
}
