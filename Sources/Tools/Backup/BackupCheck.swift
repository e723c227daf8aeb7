import BackupFormat
import BackupLogs
import CommandKit
import EventLoops
import Primitives

/// Verifies a backup or a directory of backups, and prints the points in time that they can restore.
package struct BackupCheck {
    private let file: String

    /// - Parameter file: a backup, a directory of backups, or `-` for standard input.
    package init(file: String) { self.file = file }

    package func run(keys: BackupKeys) throws {
        if file != "-", let directory = BackupDirectory(file, keys) { return try check(directory) }
        let backup = try keys.read(file, "check")
        printResult(backup, as: file == "-" ? "standard input" : file)
        let condition = backup.header.since == nil ? "It" : "With the backups before it, which were not checked, it"
        Output.line("\(condition) restores \(BackupCheck.moments(of: [backup])).")
    }

    private func printResult(_ backup: VerifiedBackup, as name: String) {
        let header = backup.header
        Output.line(
            "\(name) is good: \(header.cut.cluster) as of \(UTCText.of(header.cut.time)), \(header.cut.groups.count) "
                + "groups, \(backup.files) files, \(SizeText.short(backup.bytes))"
                + (header.since == nil ? "" : "; it continues another backup")
        )
    }

    private func check(_ directory: BackupDirectory) throws {
        let catalog = try directory.catalog()
        for row in catalog.rows { _ = try directory.verify(row) }
        var unchecked = directory.withheld
        var lost = directory.unreadable.subtracting(unchecked)
        for chain in catalog.chains.sorted(by: { $0[0].name < $1[0].name }) {
            let hasBase = chain[0].header.since == nil
            let good = try chain.prefix { try hasBase && directory.verify($0) != nil }.compactMap(directory.verify)
            for (backup, row) in zip(good, chain) { printResult(backup, as: row.name) }
            if let last = good.last {
                let cluster = last.header.clusterID.map { "of cluster \($0)" } ?? "without a cluster id"
                Output.line("This chain \(cluster) restores \(BackupCheck.moments(of: good)).")
            }
            for row in chain.dropFirst(good.count) where !lost.contains(row.name) && !unchecked.contains(row.name) {
                let name = chain[good.count].name
                // A file whose header was withheld may be the missing one.
                if hasBase ? directory.withheld.contains(name) : !directory.withheld.isEmpty {
                    unchecked.insert(row.name)
                    continue
                }
                lost.insert(row.name)
                let reason = hasBase ? directory.flaw(of: name) : "the backup before \(name) is missing"
                Output.error("vencejo: \(row.name) cannot be restored: \(reason)")
            }
        }
        guard unchecked.isEmpty else {
            throw BackupFailure(
                "\(unchecked.count) backups were not checked, because files could not be read. They may be intact: "
                    + "keep them, correct the errors above, and check again"
            )
        }
        guard lost.isEmpty else {
            throw BackupFailure(
                "\(lost.count) backups cannot be restored. If they only need their key, check them with it. "
                    + "Otherwise take a full backup, and then remove them"
            )
        }
        guard !catalog.rows.isEmpty else { throw BackupFailure("\(file) has no *\(BackupDirectory.suffix) files") }
    }

    /// Describes what consecutive backups can restore, in the whole seconds that `--until` takes.
    static func moments(of chain: [VerifiedBackup]) -> String {
        var coverage = BackupCoverage()
        for backup in chain { coverage.add(backup.span) }
        let strings = coverage.ranges.map { range in
            let (from, to) = (min(range.lowerBound, .max - 999) + 999, UTCText.of(range.upperBound))
            if range.lowerBound == 0 { return "every moment from the backup before it to \(to)" }
            guard from / 1000 <= range.upperBound / 1000 else { return "the moment of the backup at \(to)" }
            return "every moment from \(UTCText.of(from)) to \(to)"
        }
        guard !strings.isEmpty else { return "what the cluster had copied, but no particular moment" }
        return strings.joined(separator: ", and ")
    }
}
