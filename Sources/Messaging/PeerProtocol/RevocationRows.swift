import Primitives

extension RevocationTable {
    /// - Parameter period: how long the user's tokens may be valid.
    package func newRevocation(of user: [UInt8], for period: Interval, at now: Timestamp) -> RevocationRecord {
        // Nodes notice a new revocation by its later `since`, so it must exceed the previous one. That one can be in
        // the future, if it was extended to cover a token from an issuer whose clock is ahead.
        RevocationRecord(since: max(now, (self[user]?.since ?? 0) + 1), until: now + period.milliseconds)
    }
}

extension ClusterRecords.Change.Row {
    /// Nil lifts the revocation.
    package static func revocation(of user: [UInt8], _ record: RevocationRecord?) -> Self {
        Self(name: RecordPrefix.revoked + user, value: record?.encoded)
    }
}
