import BackupFormat
import BackupLogs
import CommandKit
import EventLoops
import Glibc
import LogStorage
import Primitives
import S3

/// A directory or S3 prefix with backups, as one run of a command sees it. Each file is verified at most once.
final class BackupDirectory {
    static let suffix = ".backup"
    /// With `--since last`, a full backup is taken when a chain spans this time.
    private static let longestChain: Timestamp = 86_400_000

    private let path: String
    private let keys: BackupKeys
    private var verified: [String: VerifiedBackup] = [:]
    /// The files that could not be read. Each was reported.
    private(set) var unreadable: Set<String> = []
    /// Those of them that the store or the system has withheld. They may well be intact.
    private(set) var withheld: Set<String> = []

    /// Returns nil if there is no such directory.
    init?(_ path: String, _ keys: BackupKeys) {
        guard BackupDirectory.exists(path) else { return nil }
        var path = path
        while S3Path(path) != nil, path.hasSuffix("/"), path != "s3://" { path.removeLast() }
        self.path = path
        self.keys = keys
    }

    /// S3 has no directories: whatever is not named like a backup is a prefix.
    static func exists(_ path: String) -> Bool {
        if S3Path(path) != nil { return !path.hasSuffix(suffix) }
        var information = stat()
        return stat(path, &information) == 0 && information.st_mode & S_IFMT == S_IFDIR
    }

    private func list() throws -> [String] { try S3Path(path)?.list() ?? PosixDisk().list(path) }

    private static func remove(_ file: String) throws {
        if let object = S3Path(file) { return try object.remove() }
        guard unlink(file) == 0 else { throw BackupFailure(file, errno) }
    }

    /// Names sort by time.
    static func name(of header: BackupHeader) -> String {
        let time = UTCText.of(header.cut.time).filter { $0 != ":" && $0 != "-" }
        let kind = header.since == nil ? "" : "-log"
        return "\(header.cut.cluster)-\(time)\(kind)\(suffix)"
    }

    /// A path for a new backup. Backups in quick succession take later seconds, so that names keep their order.
    func newPath(for header: BackupHeader) throws -> String {
        let objects = try S3Path(self.path).map { Set(try $0.list().map { "\(self.path)/\($0)" }) }
        func isUsed(_ file: String) -> Bool {
            objects.map { $0.contains(file) || $0.contains(file + S3Upload.markerSuffix) } ?? (access(file, F_OK) == 0)
        }
        func path(_ time: Timestamp, since: UInt64?) -> String {
            var named = header
            named.cut.time = time
            named.since = since
            return "\(self.path)/\(BackupDirectory.name(of: named))"
        }
        func isTaken(_ time: Timestamp) -> Bool {
            [nil, header.id].contains { isUsed(path(time, since: $0)) }
        }
        var time = header.cut.time
        while let taken = stride(from: time, to: time + 10_000, by: 1000).first(where: isTaken) { time = taken + 1000 }
        return path(time, since: header.since)
    }

    /// Removes the unfinished files and uploads of backups that were killed.
    func removeLeftovers() throws {
        if S3Path(path) != nil {
            for name in try list() where name.hasSuffix(BackupDirectory.suffix + S3Upload.markerSuffix) {
                BackupDirectory.removeUpload(to: "\(path)/\(name.dropLast(S3Upload.markerSuffix.count))")
            }
            return
        }
        for name in (try? PosixDisk().list(path)) ?? []
        where name.hasSuffix(BackupDirectory.suffix + PartialFile.suffix) {
            if PartialFile.removeIfAbandoned("\(path)/\(name)") { Output.error("\(path)/\(name): deleted") }
        }
    }

    /// Removes an abandoned upload, if the file is in S3. A failure is no reason to go without a backup.
    static func removeUpload(to file: String) {
        do {
            guard let object = S3Path(file), try S3Upload.removeIfAbandoned(object) else { return }
            Output.error("\(file)\(S3Upload.markerSuffix): deleted")
        } catch {
            Output.error("vencejo: warning: an unfinished upload may remain: \(error)")
        }
    }

    /// Reads the headers of all backups.
    func catalog() throws -> BackupCatalog { BackupCatalog(try names().compactMap(row)) }

    private func names() throws -> [String] { try list().filter { $0.hasSuffix(BackupDirectory.suffix) } }

    private func row(_ name: String) throws -> BackupCatalog.Row? {
        try read(name) { BackupCatalog.Row(name: name, header: try keys.header(of: $0)) }
    }

    /// Reads the headers from the newest name back to a full backup of this cluster, and on until the chain of its last
    /// backup is whole. Each header takes a download.
    private func recentCatalog(of cluster: String, at site: BackupSite) throws -> BackupCatalog {
        var rows: [BackupCatalog.Row] = []
        let now = WallClock.now()
        for name in try names().sorted(by: { BackupDirectory.time(in: $0) > BackupDirectory.time(in: $1) }) {
            guard let row = try row(name) else { continue }
            rows.append(row)
            // A backup with a wrong date or another name may be older than those that follow it here.
            guard row.header.since == nil, row.header.belongs(to: cluster, at: site),
                row.header.cut.time <= now + 60_000,
                BackupDirectory.time(in: name) != BackupDirectory.unknownTime
            else { continue }
            let catalog = BackupCatalog(rows)
            if catalog.rows(of: cluster, at: site).last.map(catalog.chain)?[0].header.since == nil { return catalog }
        }
        return BackupCatalog(rows)
    }

    /// Sorts after every time.
    private static let unknownTime: Substring = "~"

    /// The time in a name that `name(of:)` has made, such as `20260131T120000Z`.
    private static func time(in name: String) -> Substring {
        let words = name.dropLast(suffix.count).split(separator: "-").suffix(2)
        return words.last { $0.count == 16 && $0.hasSuffix("Z") && $0.prefix(8).allSatisfy(\.isNumber) } ?? unknownTime
    }

    /// Why `verify` has returned nil for this file.
    func flaw(of name: String) -> String { "\(name) \(withheld.contains(name) ? "cannot be read" : "is damaged")" }

    /// Reads a whole backup. Returns nil if it is damaged or withheld, and throws if S3 cannot be reached.
    func verify(_ row: BackupCatalog.Row) throws -> VerifiedBackup? {
        if verified[row.name] == nil { verified[row.name] = try read(row.name) { try keys.read($0, "check") } }
        return verified[row.name]
    }

    private func read<Value>(_ name: String, _ body: (String) throws -> Value) throws -> Value? {
        guard !unreadable.contains(name) else { return nil }
        do {
            return try body("\(path)/\(name)")
        } catch let error where (error as? S3Failure)?.isOutage != true {
            Output.error("vencejo: \(error)")
            unreadable.insert(name)
            if BackupFailure.isOfAccess(error) { withheld.insert(name) }
            return nil
        }
    }

    /// Returns the cluster's newest backup if its whole chain is intact. Nil: the next backup must be a full one.
    func last(of cluster: String, at site: BackupSite) throws -> VerifiedBackup? {
        let catalog = try recentCatalog(of: cluster, at: site)
        guard let last = catalog.rows(of: cluster, at: site).last else {
            return catalog.rows.isEmpty ? nil : restart("no backup in \(path) has this cluster's id and addresses")
        }
        let chain = catalog.chain(endingWith: last)
        guard chain[0].header.since == nil else { return restart("the backup before \(chain[0].name) is missing") }
        // A newer, unreadable file may be the real end of the chain, which a new increment would then fork.
        if let name = unreadableFile(after: last) { return restart("\(name) cannot be read") }
        let (begin, end) = (chain[0].header.cut.time, last.header.cut.time)
        guard begin <= end, end - begin < BackupDirectory.longestChain else { return nil }
        for row in chain {
            if keys.key != nil, try !BackupKeys.isEncrypted("\(path)/\(row.name)") {
                return restart("\(row.name) is not encrypted")
            }
            guard try verify(row) != nil else { return restart(flaw(of: row.name)) }
        }
        return try verify(last)
    }

    /// The name of a file that could not be read, and looks like a later backup of the same cluster.
    private func unreadableFile(after row: BackupCatalog.Row) -> String? {
        let prefix = row.header.cut.cluster + "-"
        return unreadable.sorted().first {
            $0 > row.name && $0.hasPrefix(prefix) && $0.dropFirst(prefix.count).first?.isNumber == true
        }
    }

    /// The paths of the newest chain, or of the first one that reaches `until`. Throws rather than fall back on an
    /// older chain, because only an operator can accept that loss.
    ///
    /// Of several clusters, it prefers the one with this id, then those with this name; among those, the ones at this
    /// site, and then the latest.
    func chainToRestore(name: String, id: String, site: BackupSite, until: Timestamp?) throws -> [String] {
        let catalog = try catalog()
        let choices = [
            catalog.rows.filter { $0.header.clusterID == id }, catalog.rows.filter { $0.header.cut.cluster == name },
        ]
        let named = choices.first { !$0.isEmpty } ?? catalog.rows
        let local = named.filter { $0.header.belongs(to: $0.header.clusterID, at: site) }
        let rows = local.isEmpty ? named : local
        guard let newest = rows.max(by: { $0.header.cut.time < $1.header.cut.time })?.header else {
            throw BackupFailure("\(path) has no readable *\(BackupDirectory.suffix) files")
        }
        let advice = "Name the files to restore; `vencejo backup check \(path)` lists the chains"
        guard rows.allSatisfy({ $0.header.cut.cluster == newest.cut.cluster }) else {
            throw BackupFailure("\(path) has backups of several clusters, and cluster.name selects none. \(advice)")
        }
        let own = rows.filter { $0.header.belongs(to: newest.clusterID, at: newest.site) }
        guard !local.isEmpty || own.count == rows.count(where: { $0.header.clusterID == newest.clusterID }) else {
            throw BackupFailure("\(path) has backups of clones, and none is at these nodes' addresses. \(advice)")
        }
        // A restored cluster's log reaches back to its backup, but lacks what its predecessor wrote since then.
        let others = catalog.rows.map(\.header).filter {
            $0.cut.cluster == newest.cut.cluster && $0.clusterID != newest.clusterID
        }
        let began = own.map(\.header.cut.time).min() ?? 0
        if let until, others.contains(where: { until <= $0.cut.time && $0.cut.time < began }) {
            throw BackupFailure("an earlier cluster of this name also has backups from after that time. \(advice)")
        }
        let chains = BackupCatalog(own).chains
        let reaching = chains.first { chain in chain.contains { $0.header.cut.time >= until ?? .max } }
        guard let last = (reaching ?? chains.last)?.last else { throw BackupFailure("\(path) has no chain. \(advice)") }
        if reaching == nil, let later = unreadableFile(after: last) {
            throw BackupFailure("\(later) may be the newest backup, and cannot be read. \(advice)")
        }
        let chain = catalog.chain(endingWith: last)
        guard chain[0].header.since == nil else {
            throw BackupFailure("the backup before \(chain[0].name) is missing. \(advice)")
        }
        return chain.map { "\(path)/\($0.name)" }
    }

    /// Verifies the backup that `--since` names, and its predecessors in the same directory. Nil if one of those is
    /// damaged.
    static func backup(at file: String, _ keys: BackupKeys) throws -> VerifiedBackup? {
        let backup = try keys.read(file, "check")
        let folder = file.lastIndex(of: "/").map { String(file[..<$0]) } ?? "."
        guard backup.header.since != nil, let directory = BackupDirectory(folder.isEmpty ? "/" : folder, keys) else {
            return backup
        }
        let catalog = (try? directory.catalog()) ?? BackupCatalog([])
        let chain = catalog.chain(endingWith: .init(name: file, header: backup.header))
        for row in chain.dropLast() where try directory.verify(row) == nil {
            return directory.restart(directory.flaw(of: row.name))
        }
        if chain[0].header.since != nil {
            Output.error(
                "vencejo: warning: a restore needs the backup before \(chain[0].name), which is not in its directory"
            )
        }
        return backup
    }

    private func restart(_ reason: String) -> VerifiedBackup? {
        BackupRun.announceFull(because: reason)
        return nil
    }

    /// Deletes the backups that are no longer kept. Returns false if one cannot be deleted.
    func prune(_ retention: BackupRetention, latest header: BackupHeader) throws -> Bool {
        let catalog = try catalog()
        guard let latest = catalog.rows.first(where: { $0.header.id == header.id }), try verify(latest) != nil else {
            throw BackupFailure("the new backup cannot be read back from \(path): check its storage")
        }
        let others = catalog.rows.filter {
            $0.header.cut.cluster == header.cut.cluster && !$0.header.belongs(to: header.clusterID, at: header.site)
        }
        if let first = others.first {
            Output.error(
                "vencejo: left alone: \(others.count) backups without this cluster's id and addresses, such as "
                    + "\(first.name). Delete them when no cluster needs them any more"
            )
        }
        var outage: (any Error)?
        let expired = retention.expired(in: catalog, latest: latest) { row in
            do { return try outage == nil && verify(row) != nil } catch { outage = error }
            return false
        }
        if let outage { throw outage }
        for row in expired {
            let file = "\(path)/\(row.name)"
            do {
                try BackupDirectory.remove(file)
            } catch {
                // Stop here: the remaining files may be the base of this one.
                Output.error("vencejo: \(error)")
                return false
            }
            Output.error("\(file): deleted")
        }
        return true
    }
}
