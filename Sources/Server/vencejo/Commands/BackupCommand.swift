import ArgumentParser
import BackupFormat
import CPosixShims
import ClusterConfiguration
import EventLoops
import Glibc
import Node
import Primitives

/// `vencejo backup`.
struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Back up a running cluster: rooms, keys, users and members, as of one moment.",
        discussion: """
            Everybody goes on working. `vencejo backup --to DIR` writes a new file in DIR, `vencejo backup check DIR` \
            verifies them. See docs/operations/deployment.md. Exit codes: 0 done, 1 there is no backup.
            """,
        subcommands: [Take.self, BackupCheckCommand.self],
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
        /// The file or directory of `--to`. Nil if the backup goes to a stream.
        private var path: String? { to == "-" ? nil : to }

        /// Whether a path that does not exist was surely meant as a directory, for example of a volume that is missing.
        static func suggestsDirectory(_ path: String) -> Bool {
            let parts = path.split(separator: "/")
            let isTopLevel = path.hasPrefix("/") && parts.count == 1 && !path.contains(".")
            return path.hasSuffix("/") || parts.last == "backups" || isTopLevel
        }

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
            let isDirectory = path.map(BackupDirectory.exists) ?? false
            guard isDirectory || (keep == nil && keepDaily == nil && since != "last") else {
                throw ValidationError(
                    "--keep, --keep-daily and --since last need --to DIR, a directory that exists"
                )
            }
            guard isDirectory || toCommand != nil || every == nil else {
                throw ValidationError("--every needs --to DIR, a directory that exists, or --to-command")
            }
            let configuration = try configurationOptions.load()
            // On the machine of a node, its clients come first.
            vencejo_give_way()
            let interruption = BackupInterruption()
            interruption.watch()
            while true {
                let began = MonotonicClock.now()
                let isDone = await make(isDirectory: isDirectory, configuration, interruption)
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
            isDirectory: Bool,
            _ configuration: ClusterConfiguration,
            _ interruption: BackupInterruption
        ) async -> Bool {
            let metrics = metricsFile.map { BackupMetrics(path: $0, job: .backup, cluster: configuration.cluster.name) }
            do {
                let keys = try keyOptions.load()
                let directory = path.flatMap { BackupDirectory($0, keys) }
                if let path, directory == nil, isDirectory || Take.suggestsDirectory(path) {
                    throw BackupFailure("there is no directory \(path): create it, or name a file that ends in .backup")
                }
                directory?.removeLeftovers()
                let nodes = try await BackupNodes(configuration)
                let last =
                    try since == "last"
                    ? directory?.last(of: nodes.clusterID, at: nodes.site)
                    : since.flatMap { try BackupDirectory.backup(at: $0, keys) }
                var run = BackupRun(
                    nodes,
                    interruption,
                    since == nil ? .single : .series,
                    last: last,
                    isStream: path == nil
                )
                var name = ""
                let outcome = try await run.run { header in
                    let target = try target(header, directory)
                    try target.seal(with: keys.key)
                    name = target.name
                    return target
                }
                // Standard output may be the backup.
                Output.error(
                    "\(name): \(SizeText.short(outcome.bytes)) in \(outcome.files) files of "
                        + "\(outcome.header.cut.groups.count) groups, as of \(UTCText.of(outcome.header.cut.time)), in "
                        + "\((outcome.seconds * 10).rounded() / 10) s"
                )
                if let path, directory == nil, path.split(separator: "/").last?.contains(".") == false {
                    Output.error("vencejo: note: there was no directory \(path), so the backup is a file of that name")
                }
                var isThinned = true
                if let directory, keep != nil || keepDaily != nil {
                    let retention = BackupRetention(newest: keep ?? 1, days: keepDaily ?? 0)
                    isThinned = try directory.thin(retention, latest: outcome.header)
                }
                let isNoted = metrics?.noteSuccess(Take.figures(of: outcome)) ?? true
                // The backup is good, but the disk will fill up.
                if !isThinned { metrics?.noteFailure() }
                return isNoted && isThinned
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

        private func target(_ header: BackupHeader, _ directory: BackupDirectory?) throws
            -> BackupTarget
        {
            if let toCommand { return try BackupTarget(command: toCommand, name: BackupDirectory.name(of: header)) }
            if let directory { return try BackupTarget(path: directory.newPath(for: header)) }
            return try path.map(BackupTarget.init(path:)) ?? BackupTarget()
        }
    }
}
