/// Revokes a user's tokens.
package struct RevocationRecord: Equatable, Sendable {
    /// The time of the revocation, in milliseconds since 1970. Tokens that were issued up to this time are revoked.
    package let since: Timestamp
    /// By this time they have all expired, and the record may be removed.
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
