import Primitives

/// The backups of a directory, and which one continues which. Those of one cluster are ordered by their cuts in its
/// log, because clocks can be wrong.
package struct BackupCatalog: Sendable {
    package struct Row: Equatable, Sendable {
        package var name: String
        package var header: BackupHeader

        package init(name: String, header: BackupHeader) {
            self.name = name
            self.header = header
        }

        /// Each backup appends an entry to the control group's log.
        var position: (Term, LogIndex) { header.cut[.control].map { ($0.term, $0.index) } ?? (0, 0) }
    }

    /// Within each cluster, oldest first.
    package let rows: [Row]
    private let byID: [UInt64: Row]

    package init(_ rows: [Row]) {
        self.rows = rows.sorted { $0.position == $1.position ? $0.name < $1.name : $0.position < $1.position }
        byID = Dictionary(self.rows.map { ($0.header.id, $0) }, uniquingKeysWith: { first, _ in first })
    }

    /// The backups that carry this cluster id and were taken at this site, oldest first.
    package func rows(of cluster: String, at site: BackupSite) -> [Row] {
        rows.filter { $0.header.belongs(to: cluster, at: site) }
    }

    /// Returns `row` and the backups that it builds on, oldest first. The chain is broken unless its first backup is a
    /// full one.
    package func chain(endingWith row: Row) -> [Row] {
        var chain = [row]
        // The bound breaks cycles, which only forged files can form.
        while chain.count <= rows.count, let last = chain.last, let before = last.header.since.flatMap({ byID[$0] }),
            last.header.continues(before.header)
        { chain.append(before) }
        return chain.reversed()
    }

    /// The chain of each backup that no other one continues.
    package var chains: [[Row]] {
        let continued = Set(rows.compactMap(\.header.since))
        return rows.filter { !continued.contains($0.header.id) }.map(chain(endingWith:))
    }
}
