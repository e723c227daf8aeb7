/// The name prefixes that distinguish the kinds of rows in `ClusterRecords`.
package enum RecordPrefix {
    /// Users of Redis clients, by name.
    package static let users = Array("redis-user/".utf8)
    /// Users whose tokens are revoked: since when, and how long that is remembered.
    package static let revoked = Array("revoked/".utf8)
    /// The last backup with each outcome.
    package static let backups = Array("backup/".utf8)
}
