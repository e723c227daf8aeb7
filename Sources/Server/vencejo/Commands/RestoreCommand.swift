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
            restored. See docs/operations/recovery.md. Exit codes: 0 done, 1 not done.
            """
    )

    @Argument(
        help: "The backup, or - for standard input. Backups that continue it follow in their order."
    )
    var files: [String]

    @OptionGroup var first: FirstNodeOptions

    @Option(name: .long, help: "Leave out what was written later, e.g. 2026-12-22T20:00:00Z.")
    var until: String?

    @Option(name: .long, help: "Bring back what these rooms lack: messages, scheduled ones and keys, e.g. 'orders:*'.")
    var rooms: String?

    @Option(name: .long, help: "Bring these keys back, with their expiry, e.g. 'cart:*'.")
    var keys: String?

    @Flag(name: .long, help: "With --keys and --rooms: overwrite keys that are there, instead of leaving them.")
    var replace = false

    @Option(name: .long, help: "With --rooms, if no admin port can be used: the token of a user who may publish.")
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
        let owner = DirectoryOwner(of: own.dataDirectory)
        try DirectoryTree.make(own.dataDirectory)
        let restore = try NodeRestore(configuration: configuration, node: own.id, until: until.flatMap(UTCText.parse))
        do {
            let report = try read(into: restore)
            let ownership = owner?.handOver()
            tell(report, own, configuration, MonotonicClock.now() - began, ownership)
        } catch {
            restore.abandon()
            throw error
        }
    }

    private func read(into restore: NodeRestore) throws -> NodeRestore.Report {
        let keys = try keyOptions.load()
        for file in files { try keys.read(file, "restore") { try restore.take($0) } }
        return try restore.finish()
    }

    private func tell(
        _ restored: NodeRestore.Report,
        _ node: ClusterConfiguration.Node,
        _ configuration: ClusterConfiguration,
        _ took: Interval,
        _ ownership: String?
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
        if let ownership { report.add(ownership, ["ownership": ownership]) }
        report.addMissing(from: restored)
        report.finish()
        if !json { FirstNodeOptions.tellNext(node, configuration, identity: restored.identity) }
    }

    // MARK: Beside the running cluster

    private func runBeside(_ configuration: ClusterConfiguration) async throws {
        let metrics = metricsFile.map { BackupMetrics(path: $0, job: .drill, cluster: configuration.cluster.name) }
        let interruption = BackupInterruption()
        interruption.watch()
        do {
            let directory = try WorkDirectory(in: work ?? ProcessEnvironment.all["TMPDIR"] ?? "/tmp")
            interruption.note { directory.remove() }
            defer { directory.remove() }
            let own = try RestoredNode.alone(configuration, directory.data)
            let began = MonotonicClock.now()
            let restore = try NodeRestore(
                configuration: own,
                node: RestoredNode.name,
                until: until.flatMap(UTCText.parse)
            )
            let restored = try read(into: restore)
            let took = MonotonicClock.now() - began
            var report = RestoreReport(restored, isJSON: json)
            defer { report.finish() }
            report.add(nil, ["restore_ms": took.milliseconds])
            var isComplete = true
            if let rooms {
                isComplete = try await bringBack(rooms: rooms, from: restore, restored.id, configuration, &report)
            }
            if drill || keys != nil {
                try await RestoredNode.run(own) { node in
                    let ready = node.startTime.milliseconds
                    report.add(
                        "Written in \(took.milliseconds) ms, ready after another \(ready) ms.",
                        ["start_ms": ready]
                    )
                    if let keys { return try await bringBack(keys: keys, from: node, configuration, &report) }
                    try await rehearse(RestoreDrill(node: node, stock: restored.stock), after: took, metrics, &report)
                }
            } else {
                report.add(nil, ["start_ms": 0])
            }
            guard isComplete else { throw ExitCode.failure }
        } catch {
            await interruption.awaitExit()
            metrics?.noteFailure()
            throw error
        }
    }

    private func rehearse(
        _ drill: RestoreDrill,
        after restoreTime: Interval,
        _ metrics: BackupMetrics?,
        _ report: inout RestoreReport
    ) async throws {
        let outcome = try await drill.run()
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
                value: (restoreTime + drill.node.startTime).seconds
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
        let counts = try await restore.run()
        tell(counts, of: "keys", as: "keys", since: began, &report)
        guard isComplete([.keys: counts]) else { throw ExitCode.failure }
    }

    /// - Parameter name: how the members of the JSON report begin.
    private func tell(
        _ outcome: RestoreCounts,
        of subject: String,
        as name: String,
        since began: Instant,
        _ report: inout RestoreReport
    ) {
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
    }

    /// Reports what the cluster has refused.
    private func isComplete(_ counts: KeyValuePairs<StateKind, RestoreCounts>) -> Bool {
        for (kind, count) in counts where count.failures > 0 {
            Output.error("vencejo: \(count.failures) \(kind.title) were not taken: \(count.reason)")
        }
        return counts.allSatisfy { $0.value.failures == 0 }
    }

    private func connect(_ configuration: ClusterConfiguration) async -> any RoomTarget {
        do {
            return try await AdminRooms(configuration)
        } catch {
            Output.error("vencejo: warning: restoring as a client, which loses tags and senders: \(error)")
            var settings = ClientSettings()
            settings.token = token
            return ClientRooms(configuration.gatewayURLs, settings)
        }
    }

    /// Returns false if the cluster has refused something.
    private func bringBack(
        rooms pattern: String,
        from restore: NodeRestore,
        _ backup: UInt64,
        _ configuration: ClusterConfiguration,
        _ report: inout RestoreReport
    ) async throws -> Bool {
        let began = MonotonicClock.now()
        let target = await connect(configuration)
        let job = RoomRestore.Job(configuration: configuration, target: target, backup: backup, replaces: replace)
        let outcome = try await RoomRestore.run(job, Glob(Array(pattern.utf8)), from: restore)
        if let room = outcome.leftOut {
            Output.error("vencejo: keyed rooms of nodes and of connections, such as \(room), are left out")
        } else if outcome.rooms + outcome.keyedRooms == 0 {
            Output.error("vencejo: warning: no room of the backup matches \(pattern)")
        }
        if outcome.rooms > 0 || outcome.keyedRooms == 0 { report.add(outcome, took: MonotonicClock.now() - began) }
        if outcome.keyedRooms > 0 {
            tell(
                outcome.tableKeys,
                of: "keys of \(outcome.keyedRooms) keyed rooms",
                as: "table_keys",
                since: began,
                &report
            )
        }
        return isComplete([.messages: outcome.messages, .scheduled: outcome.scheduled, .tableKeys: outcome.tableKeys])
    }
}
