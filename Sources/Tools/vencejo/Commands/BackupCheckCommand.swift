import ArgumentParser
import Backup
import CommandKit

/// `vencejo backup check`.
struct BackupCheckCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Verify every block of a backup, or all backups and chains in a directory.",
        discussion: "Prints the points in time that `restore --until` can reach. Exit codes: 0 intact, 1 not intact."
    )

    @Argument(help: "The backup, a directory of backups, either of them as s3://bucket/key, or - for standard input.")
    var file: String

    @OptionGroup var keyOptions: BackupKeyOptions

    func run() async throws {
        ConfigurationOptions.adoptVariables(for: nil)
        do {
            let keys = try keyOptions.source.load()
            try BackupCheck(file: file).run(keys: keys)
        } catch {
            Output.error("vencejo: \(error)")
            throw ExitCode.failure
        }
    }

}
