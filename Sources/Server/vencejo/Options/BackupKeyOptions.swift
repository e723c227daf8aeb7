import ArgumentParser
import Backup

/// The key of encrypted backups. It never stands in a command line, which all users of a machine can read.
struct BackupKeyOptions: ParsableArguments {
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The file with the key of encrypted backups, as `openssl rand -base64 32` makes it. Default: "
                + "$VENCEJO_BACKUP_KEY, else not encrypted.",
            valueName: "f"
        )
    )
    var keyFile: String?

    @Flag(name: .long, help: "Fail without a key, and refuse backups that are not encrypted.")
    var requireEncryption = false

    var source: BackupKeySource { BackupKeySource(keyFile: keyFile, requireEncryption: requireEncryption) }
}
