/// Identifies one run of a node: a process from its start to its exit. It is random.
///
/// Whatever a client leaves in the cluster names the run that serves the client, so that it can end with that run.
package struct RunID: Hashable, Sendable {
    package let rawValue: UInt32

    package init(_ bits: UInt64) { rawValue = UInt32(truncatingIfNeeded: bits) }

    /// Returns the lower half of a connection's UUID, given its random halves. The result keeps the top byte of `low`,
    /// followed by a checksum and this run's id. `init(ofClient:)` uses the checksum to reject other UUIDs.
    package func marking(high: UInt64, low: UInt64) -> UInt64 {
        // The version of the UUID will replace four bits of its upper half.
        let checksum = SplitMix64.mix(SplitMix64.mix(high & ~0xF000) ^ UInt64(rawValue)) >> 40
        return low & 0xFF << 56 | checksum << 32 | UInt64(rawValue)
    }

    /// Returns nil unless the text is the id of a connection.
    package init?(ofClient id: [UInt8]) {
        let digits = id.count == 36 ? id.filter { $0 != UInt8(ascii: "-") } : []
        guard digits.count == 32, let high = UInt64(String(decoding: digits[..<16], as: UTF8.self), radix: 16),
            let low = UInt64(String(decoding: digits[16...], as: UTF8.self), radix: 16),
            RunID(low).marking(high: high, low: low) == low
        else { return nil }
        self.init(low)
    }
}

extension RelayID {
    package init(of run: RunID, random: UInt64) {
        self.init(rawValue: UInt64(run.rawValue) << 32 | random & 0xFFFF_FFFF)
    }

    /// The ids of versions before 0.6.0 are entirely random, so each of their relays counts as a run of its own.
    package var run: RunID { RunID(rawValue >> 32) }
}
