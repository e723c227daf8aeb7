/// The failed rows of a PostgreSQL outbox that stay in its table, because their reports lack a part of them. The reader
/// treats them as gone, until somebody changes or replaces them. The next reader finds them, and reports them again.
struct AbandonedRows {
    /// By the row's ID: its `OutboxRowKey.version`.
    private var versions: [Int64: UInt64] = [:]

    var count: Int { versions.count }
    var ids: [Int64] { versions.keys.sorted() }

    mutating func add(_ key: OutboxRowKey) { versions[key.id] = key.version }

    /// Forgets the rows that are no longer in the table as they were. Returns false if another row has taken the ID of
    /// one. The page lacks that row, so its later rows must wait for the next read.
    mutating func confirm(with page: OutboxPage) -> Bool {
        versions = versions.filter { page.abandonedVersions[$0.key] == $0.value }
        return versions.count == page.abandonedVersions.count
    }
}
