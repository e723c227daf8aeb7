/// Identifies one run of a node: a process from its start to its exit. It is random.
///
/// Connection ids and relay ids contain the id of their run. When a run has ended, even by a crash, the cluster can
/// therefore find and remove what its clients have left behind, such as their rows in keyed rooms.
package struct RunID: Hashable, Sendable {
    package let rawValue: UInt32

    package init(_ bits: UInt64) { rawValue = UInt32(truncatingIfNeeded: bits) }

    /// Embeds this run's id in a connection's UUID. Given the UUID's two random halves, returns a new lower half: the
    /// top byte of `low`, a 24-bit checksum, and the id. `init(ofClient:)` uses the checksum to reject other UUIDs.
    package func embeddedInUUID(high: UInt64, low: UInt64) -> UInt64 {
        // The checksum leaves out the four bits of `high` that the UUID's version will replace.
        let checksum = SplitMix64.mix(SplitMix64.mix(high & ~0xF000) ^ UInt64(rawValue)) >> 40
        return low & 0xFF << 56 | checksum << 32 | UInt64(rawValue)
    }

    /// Extracts the run from a connection's id, a UUID as text. Returns nil unless `embeddedInUUID` has made that id.
    package init?(ofClient id: [UInt8]) {
        let digits = id.count == 36 ? id.filter { $0 != UInt8(ascii: "-") } : []
        guard digits.count == 32, let high = UInt64(String(decoding: digits[..<16], as: UTF8.self), radix: 16),
            let low = UInt64(String(decoding: digits[16...], as: UTF8.self), radix: 16),
            RunID(low).embeddedInUUID(high: high, low: low) == low
        else { return nil }
        self.init(low)
    }
}

extension RelayID {
    /// Creates a relay id whose upper 32 bits are the run's id.
    package init(of run: RunID, random: UInt64) {
        self.init(rawValue: UInt64(run.rawValue) << 32 | random & 0xFFFF_FFFF)
    }

    /// The run that the relay belongs to. Versions before 0.6.0 make entirely random relay ids, so each of their relays
    /// counts as a run of its own.
    package var run: RunID { RunID(rawValue >> 32) }
}
