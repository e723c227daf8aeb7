/// Revokes a user's tokens.
package struct RevocationRecord: Equatable, Sendable {
    /// Tokens that were issued up to this time are revoked. In milliseconds since 1970.
    ///
    /// Normally the time of the revocation. If a connected client of the user has a token that is dated in the future,
    /// the client's node replaces the record with one that covers that token.
    package let since: Timestamp
    /// When the revocation ends: `since` plus its period, such as that of `vencejo revoke --for`. A revoked token that
    /// has not expired by then works again.
    package let until: Timestamp

    /// The period of a revocation that is to stay: 200 years.
    package static let forever = Interval.seconds(200 * 365 * 86_400)

    package init(since: Timestamp, until: Timestamp) { (self.since, self.until) = (since, until) }

    /// Returns the record that covers the tokens of both, and ends with the later one.
    package func merged(with other: RevocationRecord?) -> RevocationRecord {
        other.map { RevocationRecord(since: max(since, $0.since), until: max(until, $0.until)) } ?? self
    }

    package init?(decoding value: [UInt8]) {
        guard let record = try? value.decoded({ reader throws(DecodeError) in try Self(from: &reader) }) else {
            return nil
        }
        self = record
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        since = try reader.readVarint()
        until = try reader.readVarint()
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.writeVarints(since, until)
        return writer.bytes
    }
}
