import ArgumentParser
import Backup
import ClusterConfiguration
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
            var job = BackupJob(to: to, command: toCommand, keys: keyOptions.source, version: NodeReport.version)
            (job.since, job.interval, job.metricsFile) = (since, interval, metricsFile)
            (job.keep, job.keepDaily) = (keep, keepDaily)
            guard job.isDirectory || (keep == nil && keepDaily == nil && since != "last") else {
                throw ValidationError(
                    "--keep, --keep-daily and --since last need --to DIR, a directory that exists"
                )
            }
            guard job.isDirectory || toCommand != nil || every == nil else {
                throw ValidationError("--every needs --to DIR, a directory that exists, or --to-command")
            }
            let configuration = try configurationOptions.load()
            guard try await job.run(configuration) else { throw ExitCode.failure }
        }
    }
}
