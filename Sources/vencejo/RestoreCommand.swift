import ArgumentParser
import ClusterConfiguration
import EventLoops
import Node
import Primitives
import RESP
import Rooms
import VencejoClient

/// `vencejo restore`.
struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Make a new cluster from a backup, or bring single rooms and keys back into the running one.",
        discussion: """
            By itself, it writes the data directory of one node, which must be empty. The node then founds a cluster \
            with everything in it, and the others join it with --join. With --rooms and --keys, it copies these into \
            the running cluster; a repeated run does no harm. With --drill, it only tries whether the backup can be \
            restored. See docs/recovery.md. Exit codes: 0 done, 1 not done.
            """
    )

    @Argument(
        help: "The backup, or - for standard input. Backups that continue it follow in their order."
    )
    var files: [String]

    @OptionGroup var first: FirstNodeOptions

    @Option(name: .long, help: "Leave out what was written later, e.g. 2026-12-22T20:00:00Z.")
    var until: String?

    @Option(name: .long, help: "Publish the messages of these rooms again, e.g. 'orders:*'.")
    var rooms: String?

    @Option(name: .long, help: "Bring these keys back, with their expiry, e.g. 'cart:*'.")
    var keys: String?

    @Flag(name: .long, help: "With --keys: overwrite keys that are there. Without this, they stay as they are.")
    var replace = false

    @Option(name: .long, help: "With --rooms: the token of a user who may publish there. See: vencejo token --help.")
    var token: String?

    @Flag(name: .long, help: "Restore beside the running cluster, compare, report the times, and clean up.")
    var drill = false

    @Option(
        name: .long,
        help: "With --rooms, --keys and --drill: where there is room for the backup. Default: $TMPDIR."
    )
    var work: String?

    @OptionGroup var keyOptions: BackupKeyOptions
    @OptionGroup var configurationOptions: ConfigurationOptions

    /// Nothing is written into a node's data directory.
    private var isBeside: Bool { drill || rooms != nil || keys != nil }

    func validate() throws {
        if let until, UTCText.parse(until) == nil {
            throw ValidationError("--until is a time in UTC such as 2026-12-22T20:00:00Z")
        }
        if drill, rooms != nil || keys != nil { throw ValidationError("--drill brings nothing back into the cluster") }
        if replace, keys == nil { throw ValidationError("--replace needs --keys") }
        if isBeside, first.node != nil || first.data != nil {
            throw ValidationError("--node and --data are for a new cluster, without --rooms, --keys and --drill")
        }
        if files.contains(where: { $0.hasPrefix("redis://") || $0.hasPrefix("rediss://") }) {
            throw ValidationError("a Redis is no backup: vencejo import copies its keys, vencejo takeover its rooms")
        }
    }

    func run() async throws {
        let configuration = try configurationOptions.load(for: isBeside ? .command : .node)
        do {
            if isBeside { try await runBeside(configuration) } else { try restore(configuration) }
        } catch let exit as ExitCode {
            throw exit
        } catch let error as ValidationError {
            throw error
        } catch {
            Output.error("vencejo: \(isBeside ? "not done" : "nothing was restored"): \(error)")
            throw ExitCode.failure
        }
    }

    // MARK: A new cluster

    private func restore(_ loaded: ClusterConfiguration) throws {
        var configuration = loaded
        let own = try first.node(of: loaded)
        configuration.nodes = loaded.nodes.map { $0.id == own.id ? own : $0 }
        let began = MonotonicClock.now()
        try DirectoryTree.make(own.dataDirectory)
        let key = try keyOptions.key()
        let restore = try NodeRestore(configuration: configuration, node: own.id)
        let report: NodeRestore.Report
        do {
            for file in files { _ = try BackupVerifier.read(file, key, "restore") { try restore.take($0) } }
            report = try restore.finish(until: until.flatMap(UTCText.parse))
        } catch {
            restore.abandon()
            throw error
        }
        tell(report, own, configuration, (MonotonicClock.now() - began).seconds)
    }

    private func tell(
        _ report: NodeRestore.Report,
        _ node: ClusterConfiguration.Node,
        _ configuration: ClusterConfiguration,
        _ seconds: Double
    ) {
        let time = UTCText.of(report.time)
        Output.line(
            """
            \(node.id) has the cluster "\(report.cluster)" as of \(time): \(report.groups) groups, \
            \(SizeText.short(report.bytes)), in \((seconds * 10).rounded() / 10) s.
            Missing: what was acknowledged after \(time). Rooms begin new epochs, which tells clients of it.
            """
        )
        FirstNodeOptions.tellNext(node, configuration, identity: report.identity)
    }

    // MARK: Beside the running cluster

    private func runBeside(_ configuration: ClusterConfiguration) async throws {
        let folder = work ?? ProcessEnvironment.all["TMPDIR"] ?? "/tmp"
        let until = until.flatMap(UTCText.parse)
        try await RestoredNode.run(files, try keyOptions.key(), configuration, until: until, in: folder) { node in
            if drill { return try await rehearse(node) }
            if let keys { try await bringBack(keys: keys, from: node, configuration) }
            if let rooms { try await bringBack(rooms: rooms, from: node, configuration) }
        }
    }

    private func rehearse(_ node: RestoredNode) async throws {
        let differences = try await RestoreDrill(node: node).differences()
        let stock = node.report.stock ?? NodeRestore.Stock()
        Output.line(
            "restored \(node.report.cluster) as of \(UTCText.of(node.report.time)): \(stock.rooms.count) rooms with "
                + "\(stock.messages) messages, \(stock.keys) keys, \(SizeText.short(node.report.bytes))"
        )
        Output.line(
            "written in \(node.restoreTime.milliseconds) ms, ready after another \(node.startTime.milliseconds) ms"
        )
        for difference in differences { Output.error("vencejo: \(difference)") }
        if !differences.isEmpty { throw ExitCode.failure }
        Output.line("The restored node has what the backup has.")
    }

    private func bringBack(
        keys pattern: String,
        from node: RestoredNode,
        _ configuration: ClusterConfiguration
    ) async throws {
        let targets = RedisEndpoint.all(of: configuration)
        let restore = KeyRestore(source: node.redis, targets: targets, pattern: pattern, replaces: replace)
        let outcome = try await restore.run()
        Output.line(
            "\(outcome.copied) keys are back"
                + (outcome.kept > 0 ? ", \(outcome.kept) are there and were left (--replace overwrites them)" : "")
        )
        guard outcome.failures > 0 else { return }
        Output.error("vencejo: \(outcome.failures) keys were not taken: \(outcome.reason)")
        throw ExitCode.failure
    }

    private func bringBack(
        rooms pattern: String,
        from node: RestoredNode,
        _ configuration: ClusterConfiguration
    ) async throws {
        let glob = Glob(Array(pattern.utf8))
        let names = (node.report.stock?.rooms ?? []).filter { !$0.name.isHidden && glob.matches($0.name.bytes) }
        var settings = ClientSettings()
        settings.token = token
        let target = try await VencejoClient.connect(configuration.gatewayURLs, settings: settings)
        let source = try await node.connect()
        let restore = RoomRestore(backup: node.report.id, source: source, target: target)
        let outcome = try await restore.run(names.map { "\($0.name)" })
        await source.close()
        await target.close()
        Output.line(
            "\(outcome.messages) messages are back in \(outcome.rooms) rooms"
                + (outcome.repeats > 0 ? ", \(outcome.repeats) were back already" : "")
        )
    }
}
