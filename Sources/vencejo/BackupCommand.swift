import ArgumentParser
import BackupFormat
import CPosixShims
import ClusterConfiguration
import EventLoops
import Glibc
import LogStorage
import Node
import Primitives

/// `vencejo backup`.
struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Back up a running cluster: rooms, keys, users and members, as of one moment.",
        discussion: """
            Everybody goes on working. `vencejo backup --to DIR` writes a new file in DIR, `vencejo backup check FILE` \
            reads one again. See docs/operations.md. Exit codes: 0 done, 1 there is no backup.
            """,
        subcommands: [Take.self, Check.self],
        defaultSubcommand: Take.self
    )

    /// `vencejo backup take`, the default.
    struct Take: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "take",
            abstract: "Make a backup. This is what `vencejo backup` does by itself."
        )

        @Option(name: .long, help: "A new file, a directory that gets one, or - for standard output.")
        var to: String?

        @Option(
            name: .long,
            help: "A shell command that reads the backup from its input, e.g. 'aws s3 cp - s3://b/$BACKUP_NAME'."
        )
        var toCommand: String?

        @Option(
            name: .long,
            help: ArgumentHelp(
                "Take only what was written since this backup, or since the `last` one in --to's directory.",
                valueName: "file|last"
            )
        )
        var since: String?

        @Option(name: .long, help: "Go on, and make a backup whenever this time has passed, e.g. 1h.")
        var every: String?

        @Option(
            name: .long,
            help: "In --to's directory, keep so many of the newest backups, and delete others."
        )
        var keep: Int?

        @Option(name: .long, help: "Keep the last backup of each of so many days, too.")
        var keepDaily: Int?

        @Option(name: .long, help: "After each backup, write how it went to this file, in Prometheus's text format.")
        var metricsFile: String?

        @OptionGroup var keyOptions: BackupKeyOptions
        @OptionGroup var configurationOptions: ConfigurationOptions

        private var interval: Interval? { every.flatMap(SettingText.duration) }

        func validate() throws {
            guard (to == nil) != (toCommand == nil) else {
                throw ValidationError("where to? --to FILE, --to DIR, --to - or --to-command 'COMMAND'")
            }
            if to == "-", isatty(STDOUT_FILENO) == 1 {
                throw ValidationError("--to - would write the backup to the terminal: add | COMMAND or > FILE")
            }
            if every != nil {
                guard let interval, interval >= .seconds(10) else {
                    throw ValidationError("--every is a duration from 10s on, such as 1h")
                }
            }
            guard keep ?? 1 > 0, keepDaily ?? 1 > 0 else {
                throw ValidationError("--keep and --keep-daily are numbers from 1 on")
            }
        }

        func run() async throws {
            let directory = to == "-" ? nil : to.flatMap { BackupDirectory($0) }
            guard directory != nil || (keep == nil && keepDaily == nil && since != "last") else {
                throw ValidationError(
                    "--keep, --keep-daily and --since last need --to DIR, a directory that exists"
                )
            }
            guard directory != nil || toCommand != nil || every == nil else {
                throw ValidationError("--every needs --to DIR, a directory that exists, or --to-command")
            }
            let configuration = try configurationOptions.load()
            // On the machine of a node, its clients come first.
            vencejo_give_way()
            let interruption = BackupInterruption()
            interruption.watch()
            while true {
                let began = MonotonicClock.now()
                let isDone = await make(directory, configuration, interruption)
                guard let interval else {
                    if !isDone { throw ExitCode.failure }
                    return
                }
                let took = MonotonicClock.now() - began
                if took < interval {
                    try await Task.sleep(for: .nanoseconds(interval.nanoseconds - took.nanoseconds))
                }
            }
        }

        /// Makes one backup, and deletes those that are no longer kept. Returns false if anything fails.
        private func make(
            _ directory: BackupDirectory?,
            _ configuration: ClusterConfiguration,
            _ interruption: BackupInterruption
        ) async -> Bool {
            let metrics = metricsFile.map { BackupMetrics(path: $0, job: .backup, cluster: configuration.cluster.name) }
            do {
                let key = try keyOptions.key()
                let cluster = await ClusterAdmin.open(configuration)
                var name = ""
                let last = try last(in: directory, of: configuration.cluster.name, key)
                let outcome = try await BackupRun(cluster: cluster, interruption: interruption, last: last).run {
                    header in
                    let target = try target(header, directory)
                    try target.seal(with: key)
                    name = target.name
                    return target
                }
                // Standard output may be the backup.
                Output.error(
                    "\(name): \(SizeText.short(outcome.bytes)) in \(outcome.files) files of "
                        + "\(outcome.header.cut.groups.count) groups, as of \(UTCText.of(outcome.header.cut.time)), in "
                        + "\((outcome.seconds * 10).rounded() / 10) s"
                )
                let isNoted = metrics?.noteSuccess(Take.figures(of: outcome)) ?? true
                guard let directory, keep != nil || keepDaily != nil else { return isNoted }
                let retention = BackupRetention(newest: keep ?? 1, days: keepDaily ?? 0)
                guard directory.thin(retention, configuration.cluster.name, key) else {
                    // The backup is good, but the disk will fill up.
                    metrics?.noteFailure()
                    return false
                }
                return isNoted
            } catch {
                Output.error("vencejo: no backup: \(AdminClient.explain(error))")
                metrics?.noteFailure()
                return false
            }
        }

        private static func figures(of outcome: BackupRun.Outcome) -> [BackupMetrics.Figure] {
            [
                .init(name: "duration_seconds", help: "How long the last good backup took.", value: outcome.seconds),
                .init(name: "size_bytes", help: "The data in the last good backup.", value: Double(outcome.bytes)),
            ]
        }

        private func last(
            in directory: BackupDirectory?,
            of cluster: String,
            _ key: BackupKey?
        ) throws -> BackupHeader? {
            guard let since else { return nil }
            if since == "last" { return directory?.last(of: cluster, key) }
            return try BackupVerifier.header(of: since, key)
        }

        private func target(_ header: BackupHeader, _ directory: BackupDirectory?) throws
            -> BackupTarget
        {
            if let toCommand { return try BackupTarget(command: toCommand, name: BackupDirectory.name(of: header)) }
            if let directory { return try BackupTarget(path: directory.path(of: header)) }
            guard let to, to != "-" else { return BackupTarget() }
            return try BackupTarget(path: to)
        }
    }

    /// `vencejo backup check`.
    struct Check: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "check",
            abstract: "Read a backup and say whether it is complete and undamaged.",
            discussion: "Exit codes: 0 it is, 1 it is not."
        )

        @Argument(help: "The backup, or - for standard input.")
        var file: String

        @OptionGroup var keyOptions: BackupKeyOptions

        func run() async throws {
            do {
                let read = try BackupVerifier.read(file, try keyOptions.key(), "check")
                guard let header = read.header else { throw BackupDamage.notABackup }
                Output.line(
                    "\(file == "-" ? "standard input" : file) is good: \(header.cut.cluster) as of "
                        + "\(UTCText.of(header.cut.time)), "
                        + "\(header.cut.groups.count) groups, \(read.files) files, \(SizeText.short(read.bytes))"
                        + (header.since == nil ? "" : "; it continues another backup")
                )
            } catch {
                Output.error("vencejo: \(error)")
                throw ExitCode.failure
            }
        }
    }
}

/// A directory with backups.
struct BackupDirectory {
    private static let suffix = ".backup"
    /// With `--since last`, a backup is complete when the last complete one is this old.
    private static let longestLog: Timestamp = 86_400_000

    private let path: String

    /// Returns nil if there is no such directory.
    init?(_ path: String) {
        var information = stat()
        guard stat(path, &information) == 0, information.st_mode & S_IFMT == S_IFDIR else { return nil }
        self.path = path
    }

    /// Names sort by time.
    static func name(of header: BackupHeader) -> String {
        let time = UTCText.of(header.cut.time).filter { $0 != ":" && $0 != "-" }
        let kind = header.since == nil ? "" : "-log"
        return "\(header.cut.cluster)-\(time)\(kind)\(suffix)"
    }

    func path(of header: BackupHeader) -> String { "\(path)/\(BackupDirectory.name(of: header))" }

    /// What cannot be read is not this command's, or is damaged. It is left alone.
    private func headers(of cluster: String, _ key: BackupKey?) -> [(name: String, header: BackupHeader)] {
        let names = ((try? PosixDisk().list(path)) ?? []).filter { $0.hasSuffix(BackupDirectory.suffix) }
        return names.compactMap { name in
            do {
                let header = try BackupVerifier.header(of: "\(path)/\(name)", key)
                return header.cut.cluster == cluster ? (name, header) : nil
            } catch {
                Output.error("vencejo: left alone: \(error)")
                return nil
            }
        }
    }

    /// Returns the newest backup, or nil if it is time for a complete one.
    func last(of cluster: String, _ key: BackupKey?) -> BackupHeader? {
        let all = headers(of: cluster, key).map(\.header).sorted { $0.cut.time < $1.cut.time }
        guard let last = all.last, let whole = all.last(where: { $0.since == nil }),
            last.cut.time - whole.cut.time < BackupDirectory.longestLog
        else { return nil }
        return last
    }

    /// Deletes the backups that are no longer kept. Returns false if one cannot be deleted.
    func thin(_ retention: BackupRetention, _ cluster: String, _ key: BackupKey?) -> Bool {
        let rows = headers(of: cluster, key).map { name, header in
            BackupRetention.Row(name: name, id: header.id, since: header.since, time: header.cut.time)
        }
        var isDone = true
        for row in retention.expired(rows) {
            let file = "\(path)/\(row.name)"
            if unlink(file) == 0 {
                Output.error("\(file): deleted")
            } else {
                Output.error("vencejo: \(BackupFailure(file, errno))")
                isDone = false
            }
        }
        return isDone
    }
}
