import AdminClient
import ArgumentParser
import Backup
import BackupEngine
import ClusterConfiguration
import CommandKit
import EventLoops
import Logging
import Node
import NodeData
import NodeSettings
import Restore

/// `vencejo restore`.
struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Create a new cluster from a backup, or restore selected rooms and keys into a running one.",
        discussion: """
            By default, it writes the data directory of one node, which must be empty. The node then founds a cluster \
            with everything in it, and the others join it with --join. With --rooms and --keys, it copies these into \
            the running cluster; it is safe to repeat. With --drill, it only tests whether the backup can be \
            restored. See docs/operations/restore.md. Exit codes: 0 success, 1 failure.
            """
    )

    @Argument(
        help: """
            A directory, of which it takes the newest chain, or the one that reaches --until. Or a full backup (- for \
            standard input), followed by its incremental backups in order. Each may be s3://bucket/key.
            """
    )
    var files: [String]

    @OptionGroup var first: FirstNodeOptions

    @Flag(help: "The original cluster is gone: the new one reads its outboxes, and calls its webhooks and hooks.")
    var asReplacement = false

    @Flag(help: "The new cluster is a copy, e.g. for staging: it contacts no other system until `vencejo activate`.")
    var asCopy = false

    @Option(name: .long, help: "Restore to this point in time, e.g. 2026-12-22T20:00:00Z.")
    var until: String?

    @Flag(name: .long, help: "Move the keys into as many partitions as keys.partitions says, if the backup differs.")
    var changeKeyPartitions = false

    @Option(name: .long, help: "Restore missing messages, scheduled messages and rows of these rooms, e.g. 'orders:*'.")
    var rooms: String?

    @Option(name: .long, help: "Restore these Redis keys with their expiry, e.g. 'cart:*'.")
    var keys: String?

    @Flag(name: .long, help: "With --keys and --rooms: overwrite existing keys instead of skipping them.")
    var replace = false

    @Option(name: .long, help: .hidden)
    var token: String?

    @Flag(name: .long, help: "Restore to a temporary node, verify it, report the timings, and clean up.")
    var drill = false

    @Option(
        name: .long,
        help: "With --rooms, --keys and --drill: the directory to unpack the backup in. Default: $TMPDIR."
    )
    var work: String?

    @Flag(name: .long, help: "Print the report as one JSON object.")
    var json = false

    @Option(name: .long, help: "With --drill: write the result to this file in the Prometheus text format.")
    var metricsFile: String?

    @Flag(name: .long, help: "Accept backups that are not encrypted, although a key is set.")
    var allowUnencrypted = false

    @OptionGroup var keyOptions: BackupKeyOptions
    @OptionGroup var configurationOptions: ConfigurationOptions

    /// Whether the restore runs beside a live cluster, without writing to any node's data directory.
    private var isBeside: Bool { drill || rooms != nil || keys != nil }

    func validate() throws {
        if let until, UTCText.parse(until) == nil {
            throw ValidationError(
                "--until must be an existing time with Z or an offset, such as 2026-12-22T21:00:00+01:00"
            )
        }
        if drill, rooms != nil || keys != nil {
            throw ValidationError("--drill cannot be combined with --rooms or --keys")
        }
        if replace, keys == nil, rooms == nil { throw ValidationError("--replace needs --keys or --rooms") }
        if metricsFile != nil, !drill { throw ValidationError("--metrics-file needs --drill") }
        if isBeside, first.node != nil || first.data != nil {
            throw ValidationError("--node and --data are for a new cluster, without --rooms, --keys and --drill")
        }
        if asReplacement, asCopy { throw ValidationError("give either --as-replacement or --as-copy") }
        if isBeside, asReplacement || asCopy {
            throw ValidationError("--as-replacement and --as-copy are for a new cluster")
        }
        if allowUnencrypted, keyOptions.requireEncryption {
            throw ValidationError("--allow-unencrypted contradicts --require-encryption")
        }
        if token != nil {
            throw ValidationError("leave out --token: --rooms needs an admin port, to learn what has been erased")
        }
        if files.contains(where: { $0.hasPrefix("redis://") || $0.hasPrefix("rediss://") }) {
            throw ValidationError("a Redis server is not a backup: use vencejo import (keys) or takeover (rooms)")
        }
    }

    func run() async throws {
        let configuration = try configurationOptions.load(for: isBeside ? .command : .node)
        var keySource = keyOptions.source
        keySource.keyRequiresEncryption = !allowUnencrypted
        var job = RestoreJob(files: files, keys: keySource, host: InProcessNode())
        job.purpose = asCopy ? .copy : asReplacement ? .replacement : nil
        job.until = until.flatMap(UTCText.parse)
        job.isJSON = json
        job.rooms = rooms
        job.keys = keys
        job.replaces = replace
        job.isDrill = drill
        job.workFolder = work
        job.metricsFile = metricsFile
        job.changesKeyPartitions = changeKeyPartitions
        do {
            if isBeside {
                try await job.runBeside(configuration)
            } else {
                try job.foundCluster(configuration, on: first.node(of: configuration))
            }
        } catch is RestoreJob.Incomplete {
            throw ExitCode.failure
        } catch let error as ValidationError {
            throw error
        } catch {
            Output.error("vencejo: \(isBeside ? "not done" : "nothing was restored"): \(FailureText.describe(error))")
            throw ExitCode.failure
        }
    }

}

/// Gives a restore the real node.
private struct InProcessNode: RestoreHost {
    func directory(of node: ClusterConfiguration.Node, _ configuration: ClusterConfiguration) throws
        -> any RestoreDirectory
    {
        try FounderDirectory(configuration, node: node)
    }

    func serve(_ configuration: ClusterConfiguration, node name: String) async throws {
        LogThreshold.set(.error)
        try await NodeService.run(
            configuration: configuration,
            node: name,
            live: LiveSettings(configuration),
            isBackupViewer: true,
            logger: Logger(label: name) { ThresholdLogHandler(label: $0, format: .text) }
        )
    }
}
