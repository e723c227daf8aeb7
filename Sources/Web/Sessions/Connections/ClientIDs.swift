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

    /// Lends the same id.
    func withConnectionID(_ high: UInt64, _ low: UInt64, _ body: (UnsafeRawBufferPointer) -> Void) {
        ClientIDs.withUUID(high, run.embeddedInUUID(high: high, low: low), body)
    }

    /// Derives a stable id from the session id, for a connection that does not store one.
    func derived(from session: SessionID) -> [UInt8] {
        let number = UInt64(session.slot) << 32 | UInt64(session.generation)
        return connectionID(SplitMix64.mix(seed.high ^ number), SplitMix64.mix(seed.low ^ number))
    }

    static func uuid(_ high: UInt64, _ low: UInt64) -> [UInt8] { withUUID(high, low) { [UInt8]($0) } }

    @inline(__always)
    private static func withUUID<R>(_ high: UInt64, _ low: UInt64, _ body: (UnsafeRawBufferPointer) -> R) -> R {
        let (high, low) = (high & ~0xF000 | 0x4000, low & ~(3 << 62) | 1 << 63)
        var text = InlineArray<36, UInt8>(repeating: UInt8(ascii: "-"))
        return withUnsafeMutableBytes(of: &text) { text in
            func write(_ bits: UInt64, at first: Int, _ second: Int) {
                let digits = EpochText.digits(of: bits & 0xFFFF_FFFF).littleEndian
                text.storeBytes(
                    of: UInt32(truncatingIfNeeded: digits).littleEndian,
                    toByteOffset: first,
                    as: UInt32.self
                )
                text.storeBytes(of: UInt32(digits >> 32).littleEndian, toByteOffset: second, as: UInt32.self)
            }
            write(high >> 32, at: 0, 4)
            write(high, at: 9, 14)
            write(low >> 32, at: 19, 24)
            write(low, at: 28, 32)
            return body(UnsafeRawBufferPointer(text))
        }
    }
}
