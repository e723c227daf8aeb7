import Primitives

extension RevocationTable {
    /// Returns the record that revokes the tokens issued to `user` so far. Does not change the table.
    ///
    /// - Parameter period: how long the user's tokens may be valid, and so how long the record has to be kept.
    package func newRevocation(of user: [UInt8], for period: Interval, at now: Timestamp) -> RevocationRecord {
        // Nodes notice a new revocation by its later `since`. So `since` must exceed that of the user's previous
        // record, which can be in the future.
        let since = max(now, (self[user]?.since ?? 0) + 1)
        return RevocationRecord(since: since, until: since + period.milliseconds)
    }
}

extension ClusterRecords.Change.Row {
    /// Returns the row that stores the user's revocation in the control group. A nil `record` lifts the revocation.
    package static func revocation(of user: [UInt8], _ record: RevocationRecord?) -> Self {
        Self(name: RecordPrefix.revoked + user, value: record?.encoded)
    }
}
