import Hubs
import Primitives

/// Generates the ids by which clients and backends refer to connections.
final class ClientIDs {
    private let context: EdgeContext
    private let run: RunID
    private lazy var seed = (high: context.loop.randomNumber(), low: context.loop.randomNumber())

    init(context: EdgeContext) {
        self.context = context
        run = context.configuration.run
    }

    /// Returns 128 random bits in the form of a UUID (RFC 9562, version 4).
    func nextUUID() -> [UInt8] { ClientIDs.uuid(context.loop.randomNumber(), context.loop.randomNumber()) }

    /// Returns the id for a new connection.
    func nextConnectionID() -> [UInt8] { connectionID(context.loop.randomNumber(), context.loop.randomNumber()) }

    /// The id names the node's run, so that what the client leaves under this id can end with the run.
    func connectionID(_ high: UInt64, _ low: UInt64) -> [UInt8] {
        ClientIDs.uuid(high, run.embeddedInUUID(high: high, low: low))
    }

    /// Derives a stable id from the session id, for a connection that does not store one.
    func derived(from session: SessionID) -> [UInt8] {
        let number = UInt64(session.slot) << 32 | UInt64(session.generation)
        return connectionID(SplitMix64.mix(seed.high ^ number), SplitMix64.mix(seed.low ^ number))
    }

    static func uuid(_ high: UInt64, _ low: UInt64) -> [UInt8] {
        let digits: StaticString = "0123456789abcdef"
        let (high, low) = (high & ~0xF000 | 0x4000, low & ~(3 << 62) | 1 << 63)
        var uuid = [UInt8](repeating: UInt8(ascii: "-"), count: 36)
        uuid.withUnsafeMutableBytes { text in
            func write(_ bits: UInt64, to places: Range<Int>) {
                for place in places {
                    text[place] = digits.utf8Start[Int(bits &>> (4 &* (places.upperBound &- 1 &- place)) & 15)]
                }
            }
            write(high >> 32, to: 0..<8)
            write(high >> 16, to: 9..<13)
            write(high, to: 14..<18)
            write(low >> 48, to: 19..<23)
            write(low, to: 24..<36)
        }
        return uuid
    }
}
