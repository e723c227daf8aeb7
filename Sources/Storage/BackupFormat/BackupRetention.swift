import Primitives

/// Decides which backups of a directory are no longer kept.
package struct BackupRetention: Equatable, Sendable {
    private static let day: Timestamp = 86_400_000

    /// The newest backups, and the last one of each of the newest days (UTC).
    private let newest: Int
    private let days: Int

    package init(newest: Int, days: Int) {
        self.newest = newest
        self.days = days
    }

    /// Returns the backups that are provably superfluous: they share id and site with `latest`, precede it in the log,
    /// nothing that stays builds on them, and enough others can be restored. They are listed newest first, so that an
    /// interruption leaves no increment without its base.
    ///
    /// - Parameters:
    ///   - latest: the backup that was just taken.
    ///   - isIntact: reads a whole file. It is called only if there is something to delete.
    package func expired(
        in catalog: BackupCatalog,
        latest: BackupCatalog.Row,
        isIntact: (BackupCatalog.Row) -> Bool
    ) -> [BackupCatalog.Row] {
        select(catalog, latest, { _ in true }).isEmpty ? [] : select(catalog, latest, isIntact)
    }

    private func select(
        _ catalog: BackupCatalog,
        _ latest: BackupCatalog.Row,
        _ isIntact: (BackupCatalog.Row) -> Bool
    ) -> [BackupCatalog.Row] {
        guard let cluster = latest.header.clusterID else { return [] }
        let own = catalog.rows(of: cluster, at: latest.header.site)
        let rows = [latest] + own.filter { $0.position < latest.position }.reversed()
        var superfluous = Set(rows.map(\.name))
        // A backup that cannot be restored is kept for inspection, but does not count towards the limits.
        func keep(_ row: BackupCatalog.Row) -> Bool {
            superfluous.remove(row.name)
            let chain = catalog.chain(endingWith: row)
            return chain[0].header.since == nil && chain.allSatisfy(isIntact)
        }
        guard keep(latest) else { return [] }
        var kept: Set = [latest.header.id]
        for row in rows where kept.count < newest && keep(row) { kept.insert(row.header.id) }

        // If backups are dated after the latest one, either clock may have been wrong. Days are counted for both.
        let byDay = Dictionary(grouping: rows) { $0.header.cut.time / BackupRetention.day }.sorted { $0.key > $1.key }
        for today in [latest.header.cut.time / BackupRetention.day, .max] {
            var count = 0
            for (day, rows) in byDay where day <= today && count < days && rows.contains(where: keep) { count += 1 }
        }
        for row in catalog.rows where !superfluous.contains(row.name) {
            superfluous.subtract(catalog.chain(endingWith: row).map(\.name))
        }
        return rows.filter { superfluous.contains($0.name) }
    }
}
