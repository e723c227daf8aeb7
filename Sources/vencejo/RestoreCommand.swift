import ArgumentParser
import ClusterConfiguration
import EventLoops
import Glibc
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

    @Option(name: .long, help: "Bring back the messages of these rooms, or the keys of keyed ones, e.g. 'orders:*'.")
    var rooms: String?

    @Option(name: .long, help: "Bring these keys back, with their expiry, e.g. 'cart:*'.")
    var keys: String?

    @Flag(name: .long, help: "With --keys and --rooms: overwrite keys that are there, instead of leaving them.")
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

    @Flag(name: .long, help: "Print the report as one JSON object.")
    var json = false

    @Option(name: .long, help: "With --drill: write how it went to this file, in Prometheus's text format.")
    var metricsFile: String?

    @OptionGroup var keyOptions: BackupKeyOptions
    @OptionGroup var configurationOptions: ConfigurationOptions

    /// Nothing is written into a node's data directory.
    private var isBeside: Bool { drill || rooms != nil || keys != nil }

    func validate() throws {
        if let until, UTCText.parse(until) == nil {
            throw ValidationError("--until is a time in UTC such as 2026-12-22T20:00:00Z")
        }
        if drill, rooms != nil || keys != nil { throw ValidationError("--drill brings nothing back into the cluster") }
        if replace, keys == nil, rooms == nil { throw ValidationError("--replace needs --keys or --rooms") }
        if metricsFile != nil, !drill { throw ValidationError("--metrics-file needs --drill") }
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
        let key = try keyOptions.load()
        let restore = try NodeRestore(configuration: configuration, node: own.id)
        let report: NodeRestore.Report
        do {
            for file in files { try key.read(file, "restore") { try restore.take($0) } }
            report = try restore.finish(until: until.flatMap(UTCText.parse))
        } catch {
            restore.abandon()
            throw error
        }
        tell(report, own, configuration, MonotonicClock.now() - began)
    }

    private func tell(
        _ restored: NodeRestore.Report,
        _ node: ClusterConfiguration.Node,
        _ configuration: ClusterConfiguration,
        _ took: Interval
    ) {
        // A relative data_dir is the node's only if the node has this working directory, too.
        let resolved = realpath(node.dataDirectory, nil)
        defer { free(resolved) }
        let directory = resolved.map { String(cString: $0) } ?? node.dataDirectory
        var report = RestoreReport(restored, isJSON: json)
        report.add(
            "Restored for \(node.id) in \(directory), in \(took.roundedSeconds) s.",
            ["node": node.id, "directory": directory, "cluster_id": restored.identity, "restore_ms": took.milliseconds]
        )
        report.addMissing(from: restored)
        report.finish()
        if !json { FirstNodeOptions.tellNext(node, configuration, identity: restored.identity) }
    }

    // MARK: Beside the running cluster

    private func runBeside(_ configuration: ClusterConfiguration) async throws {
        let folder = work ?? ProcessEnvironment.all["TMPDIR"] ?? "/tmp"
        let until = until.flatMap(UTCText.parse)
        let metrics = metricsFile.map { BackupMetrics(path: $0, job: .drill, cluster: configuration.cluster.name) }
        let glob = rooms.map { Glob(Array($0.utf8)) }
        func isWanted(_ room: RoomName) -> Bool {
            glob?.matches(room.bytes) == true && configuration.restoresTable(of: "\(room)")
        }
        do {
            let key = try keyOptions.load()
            try await RestoredNode.run(files, key, configuration, until: until, tables: isWanted, in: folder) { node in
                var report = RestoreReport(node.report, isJSON: json)
                defer { report.finish() }
                let (written, ready) = (node.restoreTime.milliseconds, node.startTime.milliseconds)
                report.add(
                    "Written in \(written) ms, ready after another \(ready) ms.",
                    ["restore_ms": written, "start_ms": ready]
                )
                if drill { return try await rehearse(node, metrics, &report) }
                if let keys { try await bringBack(keys: keys, from: node, configuration, &report) }
                if let rooms { try await bringBack(rooms: rooms, from: node, configuration, &report) }
            }
        } catch {
            metrics?.noteFailure()
            throw error
        }
    }

    private func rehearse(_ node: RestoredNode, _ metrics: BackupMetrics?, _ report: inout RestoreReport) async throws {
        let outcome = try await RestoreDrill(node: node).run()
        let (rooms, keys) = (outcome.roomReads, outcome.keyReads)
        report.add(
            "Reads of rooms: \(rooms). Reads of keys: \(keys).",
            [
                "room_reads": rooms.times.count, "room_read_median_ms": rooms.median,
                "room_read_longest_ms": rooms.longest, "key_reads": keys.times.count,
                "key_read_median_ms": keys.median, "key_read_longest_ms": keys.longest,
            ]
        )
        let isGood = outcome.differences.isEmpty
        report.add(isGood ? "The restored node has what the backup has." : nil, ["differences": outcome.differences])
        for difference in outcome.differences { Output.error("vencejo: \(difference)") }
        guard isGood else { throw ExitCode.failure }
        let figures: [BackupMetrics.Figure] = [
            .init(
                name: "recovery_seconds",
                help: "How long the last good drill took until its node was ready.",
                value: (node.restoreTime + node.startTime).seconds
            ),
            .init(
                name: "longest_read_seconds",
                help: "The longest read of the last good drill.",
                value: ((rooms.times + keys.times).max() ?? .zero).seconds
            ),
        ]
        if metrics?.noteSuccess(figures) == false { throw ExitCode.failure }
    }

    private func bringBack(
        keys pattern: String,
        from node: RestoredNode,
        _ configuration: ClusterConfiguration,
        _ report: inout RestoreReport
    ) async throws {
        let began = MonotonicClock.now()
        let targets = RedisEndpoint.all(of: configuration)
        let restore = KeyRestore(source: node.redis, targets: targets, pattern: pattern, replaces: replace)
        try tell(try await restore.run(), of: "keys", as: "keys", since: began, &report)
    }

    /// - Parameter name: how the members of the JSON report begin.
    private func tell(
        _ outcome: KeyRestore.Outcome,
        of subject: String,
        as name: String,
        since began: Instant,
        _ report: inout RestoreReport
    ) throws {
        let took = MonotonicClock.now() - began
        report.add(
            "\(outcome.copied) \(subject) are back"
                + (outcome.kept > 0 ? ", \(outcome.kept) are there and were left (--replace overwrites them)" : "")
                + ", in \(took.roundedSeconds) s.",
            [
                "\(name)_back": outcome.copied, "\(name)_left": outcome.kept, "\(name)_refused": outcome.failures,
                "\(name)_ms": took.milliseconds,
            ]
        )
        guard outcome.failures > 0 else { return }
        Output.error("vencejo: \(outcome.failures) \(subject) were not taken: \(outcome.reason)")
        throw ExitCode.failure
    }

    private func bringBack(
        rooms pattern: String,
        from node: RestoredNode,
        _ configuration: ClusterConfiguration,
        _ report: inout RestoreReport
    ) async throws {
        let glob = Glob(Array(pattern.utf8))
        let all = node.report.stock.rooms.filter { !$0.name.isHidden && glob.matches($0.name.bytes) }.map {
            "\($0.name)"
        }
        if let room = all.first(where: { configuration.isKeyed($0) && !configuration.restoresTable(of: $0) }) {
            Output.error("vencejo: keyed rooms of nodes and of connections, such as \(room), are left out")
        }
        let tables = node.report.stock.tables
        let others = all.filter { !configuration.isKeyed($0) }
        if tables.isEmpty || !others.isEmpty { try await publishAgain(others, from: node, configuration, &report) }
        guard !tables.isEmpty else { return }
        let began = MonotonicClock.now()
        let outcome = try await TableRestore(target: configuration, replaces: replace).run(tables)
        try tell(outcome, of: "keys of \(tables.count) keyed rooms", as: "table_keys", since: began, &report)
    }

    private func publishAgain(
        _ names: [String],
        from node: RestoredNode,
        _ configuration: ClusterConfiguration,
        _ report: inout RestoreReport
    ) async throws {
        let began = MonotonicClock.now()
        var settings = ClientSettings()
        settings.token = token
        let target = try await VencejoClient.connect(configuration.gatewayURLs, settings: settings)
        let source = try await node.connect()
        let restore = RoomRestore(backup: node.report.id, source: source, target: target)
        let outcome = try await restore.run(names)
        await source.close()
        await target.close()
        let took = MonotonicClock.now() - began
        report.add(
            "\(outcome.messages) messages are back in \(outcome.rooms) rooms"
                + (outcome.repeats > 0 ? ", \(outcome.repeats) were back already" : "")
                + ", in \(took.roundedSeconds) s.",
            [
                "rooms_back": outcome.rooms, "messages_back": outcome.messages,
                "messages_back_already": outcome.repeats, "rooms_ms": took.milliseconds,
            ]
        )
    }
}
