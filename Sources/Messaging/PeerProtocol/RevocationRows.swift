import Primitives

extension RevocationTable {
    /// - Parameter period: how long the user's tokens may be valid.
    package func newRevocation(of user: [UInt8], for period: Interval, at now: Timestamp) -> RevocationRecord {
        // An earlier revocation may have been extended beyond now. Nodes notice a new one by its time.
        RevocationRecord(since: max(now, (self[user]?.since ?? 0) + 1), until: now + period.milliseconds)
    }
}

extension ClusterRecords.Change.Row {
    /// Nil lifts the revocation.
    package static func revocation(of user: [UInt8], _ record: RevocationRecord?) -> Self {
        Self(name: RecordPrefix.revoked + user, value: record?.encoded)
    }
}
