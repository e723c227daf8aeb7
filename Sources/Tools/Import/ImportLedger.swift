import RedisImport

/// What the cluster holds of an import. It decides whether the import may begin, where it resumes, and which keys must
/// go before a snapshot is loaded. It keeps that knowledge in the cluster (`ImportProgress`).
///
/// A single source has one progress key. With a Redis Cluster, that key only names the source, and each master has
/// another, whose name includes the division of the slots. An import thus never resumes after a resharding.
final class ImportLedger {
    static let startingOver = "The cluster keeps what was imported. To delete all its keys and start over: --replace"

    /// Where each feed begins.
    private(set) var marks: [ImportProgress]
    /// True if all keys of the cluster must be deleted before the next snapshot is loaded.
    private(set) var mustClear = false
    /// True if an earlier run has left a whole copy, which applications may be using, and `--replace` is not given.
    private(set) var protectsCopy = false
    private let target: ImportTarget
    /// Nil unless the source is a Redis Cluster.
    private let heading: ImportProgress?
    /// For each feed, whether the cluster may have keys from it.
    private var hasKeys: [Bool]

    init(_ target: ImportTarget, _ settings: ImportRun.Settings, layout: ClusterLayout?, report: ImportReport)
        throws(ImportFailure)
    {
        var fresh = ImportProgress(source: settings.source.name)
        fresh.holdsExpiries = settings.source.hasCommands
        self.target = target
        heading = layout.map { _ in fresh }
        let marks = layout.map { layout in
            layout.masters.indices.map { index in
                var mark = fresh
                mark.key += ":\(layout.fingerprint):\(index)".utf8
                return mark
            }
        }
        self.marks = marks ?? [fresh]
        hasKeys = self.marks.map { _ in false }
        let (found, count) = (try target.storedProgress(), try target.countKeys())
        if let found, found.source == fresh.source {
            // Once keys have their real expiries, they may expire here although the source has renewed them.
            if found.holdsExpiries, settings.source.isServer { try adoptStoredMarks() }
            mustClear = !hasKeys.contains(true)
            let isWhole = !found.holdsExpiries || self.marks.allSatisfy { $0.position != nil }
            protectsCopy = isWhole && settings.source.isServer && !settings.replaces
            guard !(mustClear && protectsCopy) else {
                throw .target("an import from \(fresh.source) cannot be resumed. \(ImportLedger.startingOver)")
            }
            report.note("an import from \(fresh.source) was interrupted: \(mustClear ? "starting over" : "resuming")")
        } else if found != nil || count > 0 {
            guard settings.replaces else {
                let what = found.map { "keys of an unfinished import from \($0.source)" } ?? "\(count) keys"
                throw .target("the cluster has \(what). To delete all its keys first: --replace")
            }
            mustClear = true
        }
    }

    private func adoptStoredMarks() throws(ImportFailure) {
        for index in marks.indices {
            guard let stored = try target.storedProgress(marks[index].key) else { continue }
            marks[index] = stored
            hasKeys[index] = true
        }
    }

    /// The names of all progress keys.
    var keys: [[UInt8]] { (marks + [heading].compactMap { $0 }).map(\.key) }

    /// Records that a feed, which has nothing in flight, begins a snapshot. Returns true if the feed must first delete
    /// the keys of its own slots.
    ///
    /// - Parameter libraries: the function libraries that its earlier snapshots have created.
    func beginSnapshot(of feed: Int, libraries: Set<String>) throws(ImportFailure) -> Bool {
        if mustClear || heading == nil && hasKeys[feed] { try clear(libraries) }
        if let heading { try target.write(heading) }
        marks[feed].position = nil
        marks[feed].database = 0
        try target.write(marks[feed])
        return exchange(&hasKeys[feed], with: true)
    }

    /// Deletes all keys, and these function libraries.
    func clear(_ libraries: Set<String>) throws(ImportFailure) {
        do { _ = try target.ask("FLUSHALL") } catch {
            guard case .target(let reason) = error, reason.firstRange(of: "NOPERM") != nil else { throw error }
            throw .target(
                "\(reason). Name a user who may with --to, or run ACL SETUSER default +flushall +flushdb +swapdb"
            )
        }
        // The node may have refused one of them, or have lost its answer.
        for name in libraries { _ = try? target.ask("FUNCTION", "DELETE", name) }
        mustClear = false
        hasKeys = marks.map { _ in false }
    }

    /// Records that keys are about to get their real expiries, after which the import cannot resume.
    ///
    /// - Parameter current: the progress of each feed.
    func noteRelease(_ current: [ImportProgress]) throws(ImportFailure) {
        for var mark in [heading].compactMap({ $0 }) + current {
            mark.holdsExpiries = false
            try target.write(mark)
        }
    }

    func remove() throws(ImportFailure) { for key in keys { try target.remove(key) } }
}
