/// Revokes a user's tokens.
package struct RevocationRecord: Equatable, Sendable {
    /// Tokens that were issued up to this time are revoked. In milliseconds since 1970. It is normally the time of the
    /// revocation. If one of the user's connected clients has a token that is dated in the future, because its issuer's
    /// clock is ahead, that client's node raises `since` to the token's issue time.
    package let since: Timestamp
    /// When the record may be removed: `since` plus the revocation's period, such as that of `vencejo revoke --for`. A
    /// node that raises `since` raises this by as much. A revoked token that has not expired by then works again.
    package let until: Timestamp

    package init(since: Timestamp, until: Timestamp) { (self.since, self.until) = (since, until) }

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
