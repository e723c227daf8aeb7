import ArgumentParser
import Backup
import ClusterConfiguration
import Glibc
import NodeKit
import Primitives

/// `vencejo backup`.
struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Back up a running cluster: rooms, keys, users and members, at one point in time.",
        discussion: """
            Clients keep working. `vencejo backup --to DIR` writes a new file in DIR, `vencejo backup check DIR` \
            verifies them. See docs/operations/backup.md. Exit codes: 0 success, 1 failure.
            """,
        subcommands: [Take.self, BackupCheckCommand.self],
        defaultSubcommand: Take.self
    )

    /// `vencejo backup take`, the default.
    struct Take: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "take",
            abstract: "Take a backup. This is the default subcommand."
        )

        @Option(
            name: .long,
            help: "A new file, a directory to create one in, s3://bucket/prefix, or - for standard output."
        )
        var to: String?

        @Option(
            name: .long,
            help: "A shell command that reads the backup from its input, e.g. 'rclone rcat remote:$BACKUP_NAME'."
        )
        var toCommand: String?

        @Option(
            name: .long,
            help: ArgumentHelp(
                "Take an incremental backup since this one, or since the `last` one in the --to directory.",
                valueName: "file|last"
            )
        )
        var since: String?

        @Option(name: .long, help: "Keep running, and take a backup at this interval, e.g. 1h.")
        var every: String?

        @Option(
            name: .long,
            help: "Keep this many of the newest backups in the --to directory, and delete the rest."
        )
        var keep: Int?

        @Option(name: .long, help: "Also keep the last backup of each day, for this many days.")
        var keepDaily: Int?

        @Option(name: .long, help: "After each backup, write the result to this file in the Prometheus text format.")
        var metricsFile: String?

        @OptionGroup var keyOptions: BackupKeyOptions
        @OptionGroup var configurationOptions: ConfigurationOptions

        private var interval: Interval? { every.flatMap(SettingText.duration) }
        func validate() throws {
            guard (to == nil) != (toCommand == nil) else {
                throw ValidationError("specify one destination: --to FILE, --to DIR, --to - or --to-command 'COMMAND'")
            }
            if to == "-", isatty(STDOUT_FILENO) == 1 {
                throw ValidationError("--to - would write the backup to the terminal: add | COMMAND or > FILE")
            }
            if every != nil {
                guard let interval, interval >= .seconds(10) else {
                    throw ValidationError("--every must be a duration of at least 10s, such as 1h")
                }
            }
            guard keep ?? 1 > 0, keepDaily ?? 1 > 0 else {
                throw ValidationError("--keep and --keep-daily must be at least 1")
            }
        }

        func run() async throws {
            var job = BackupJob(to: to, command: toCommand, keys: keyOptions.source, version: BuildInfo.version)
            (job.since, job.interval, job.metricsFile) = (since, interval, metricsFile)
            job.keep = keep
            job.keepDaily = keepDaily
            guard job.isDirectory || (keep == nil && keepDaily == nil && since != "last") else {
                throw ValidationError(
                    "--keep, --keep-daily and --since last need --to DIR, a directory that exists or an S3 prefix"
                )
            }
            guard job.isDirectory || toCommand != nil || every == nil else {
                throw ValidationError(
                    "--every needs --to DIR, a directory that exists or an S3 prefix, or --to-command"
                )
            }
            let configuration = try configurationOptions.load()
            guard try await job.run(configuration) else { throw ExitCode.failure }
        }
    }
}
