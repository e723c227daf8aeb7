import AdminClient
import Backup
import BackupEngine
import ClusterConfiguration
import CommandKit
import Erasure
import ErasureTool
import EventLoops
import Glibc
import Import
import Primitives
import Rooms

/// The work of `vencejo restore`: founds a new cluster, copies rooms and keys into a running one, or runs a drill.
package struct RestoreJob {
    /// Part of the job has failed, and the reason has already been printed.
    package struct Incomplete: Error {}

    /// What a new cluster is for.
    package enum Purpose: Sendable {
        /// It takes the place of the cluster that was backed up.
        case replacement
        /// It runs beside that cluster, and must not act on the same systems.
        case copy
    }

    /// Only needed if the new cluster would contact other systems.
    package var purpose: Purpose?
    /// The point in time to restore. Nil restores everything.
    package var until: Timestamp?
    package var isJSON = false
    /// Whether `keys.partitions` may differ from that of the backup.
    package var changesKeyPartitions = false

    // Only for `runBeside`.
    /// A glob pattern for the rooms to copy into the running cluster.
    package var rooms: String?
    /// A glob pattern for the Redis keys to copy.
    package var keys: String?
    /// Whether existing keys are overwritten.
    package var replaces = false
    package var isDrill = false
    /// Where to unpack the backup. Nil for the temporary directory.
    package var workFolder: String?
    package var metricsFile: String?

    private let files: [String]
    private let keySource: BackupKeySource
    private let host: any RestoreHost

    /// - Parameter files: a full backup, followed by its incremental backups in order; or a directory of backups.
    package init(files: [String], keys: BackupKeySource, host: any RestoreHost) {
        self.files = files
        keySource = keys
        self.host = host
    }

    // MARK: A new cluster

    /// Writes the data directory of the new cluster's first node.
    package func foundCluster(_ loaded: ClusterConfiguration, on own: ClusterConfiguration.Node) throws {
        var configuration = loaded
        configuration.nodes = loaded.nodes.map { $0.id == own.id ? own : $0 }
        try checkPurpose(configuration)
        let began = MonotonicClock.now()
        let owner = DirectoryOwner(of: own.dataDirectory)
        try DirectoryTree.make(own.dataDirectory)
        let restore = try NodeRestore(configuration: configuration, until: until) {
            try host.directory(of: own, configuration)
        }
        restore.isCopy = purpose == .copy
        do {
            let report = try read(into: restore, configuration)
            let ownership = owner?.handOver()
            printResult(report, own, configuration, MonotonicClock.now() - began, ownership)
        } catch {
            restore.abandon()
            throw error
        }
    }

    private func checkPurpose(_ configuration: ClusterConfiguration) throws {
        if purpose == .copy, configuration.cluster.highestFeatureLevel < FeatureLevel.isolatedCopies {
            throw BackupFailure("a copy needs feature level 7: remove cluster.highest_feature_level")
        }
        let contacts = configuration.contacts.filter(\.waitsForActivation)
        guard purpose == nil, !contacts.isEmpty else { return }
        let lines = ["the new cluster would contact"] + RestoreJob.describe(contacts)
        throw BackupFailure(
            lines.joined(separator: "\n  ") + "\nIf it replaces the original cluster, add --as-replacement. If it is "
                + "a copy, add --as-copy: it then contacts none of these until you run `vencejo activate`."
        )
    }

    private static func describe(_ contacts: [ClusterConfiguration.Contact]) -> [String] {
        contacts.map { "\($0.setting): \($0.target)" }
    }

    private func read(into restore: NodeRestore, _ configuration: ClusterConfiguration) throws -> NodeRestore.Report {
        if changesKeyPartitions { restore.allowOtherKeyPartitions() }
        let keys = try keySource.load()
        let chain = try keys.chain(in: files, for: configuration, until: until)
        if until != nil, let last = chain.last, keys.predatesErasure(last) { restore.expectNoErasures() }
        for file in chain {
            restore.end(try keys.read(file, "restore") { try restore.take($0) })
        }
        return try restore.finish()
    }

    private func printResult(
        _ restored: NodeRestore.Report,
        _ node: ClusterConfiguration.Node,
        _ configuration: ClusterConfiguration,
        _ took: Interval,
        _ ownership: String?
    ) {
        // Print the absolute path: the node may resolve a relative data_dir against another working directory.
        let resolved = realpath(node.dataDirectory, nil)
        defer { free(resolved) }
        let directory = resolved.map { String(cString: $0) } ?? node.dataDirectory
        var report = RestoreReport(restored, isJSON: isJSON)
        report.add(
            "Restored for \(node.id) in \(directory), in \(took.roundedSeconds) s.",
            ["node": node.id, "directory": directory, "cluster_id": restored.identity, "restore_ms": took.milliseconds]
        )
        if let ownership { report.add(ownership, ["ownership": ownership]) }
        report.addMissing(from: restored)
        let isIsolated = restored.isIsolated
        report.add(
            isIsolated ? "It is an isolated copy: its outboxes, webhooks and hooks wait for `vencejo activate`." : nil,
            ["isolated": isIsolated]
        )
        let contacts = RestoreJob.describe(configuration.contacts.filter { !isIsolated || !$0.waitsForActivation })
        let lines = ["Once started, it contacts"] + contacts
        report.add(contacts.isEmpty ? nil : lines.joined(separator: "\n  "), ["contacts": contacts])
        report.finish()
        if !isJSON { FoundingSteps.print(for: node, configuration, identity: restored.identity) }
    }

    // MARK: Beside the running cluster

    /// Unpacks the backup into a temporary directory, and copies from there or runs the drill.
    package func runBeside(_ configuration: ClusterConfiguration) async throws {
        let metrics = metricsFile.map { BackupMetrics(path: $0, job: .drill, cluster: configuration.cluster.name) }
        let interruption = BackupInterruption()
        interruption.watch()
        do {
            let directory = try WorkDirectory(in: workFolder ?? ProcessEnvironment.all["TMPDIR"] ?? "/tmp")
            interruption.note { directory.remove() }
            defer { directory.remove() }
            let own = try RestoredNode.standalone(configuration, directory.data)
            let began = MonotonicClock.now()
            let restore = try NodeRestore(configuration: own, until: until) {
                try host.directory(of: own.nodes[0], own)
            }
            let restored = try read(into: restore, configuration)
            let took = MonotonicClock.now() - began
            var report = RestoreReport(restored, isJSON: isJSON)
            defer { report.finish() }
            report.add(nil, ["restore_ms": took.milliseconds])
            var isComplete = true
            if let rooms {
                isComplete = try await copyBack(rooms: rooms, from: restore, restored.id, configuration, &report)
                if case let waiting = restored.contents.waitingMessages, waiting > 0 {
                    report.add(
                        "\(waiting) messages of scripts and transactions were on their way to their rooms, and may be "
                            + "missing. A restore into a new cluster has them.",
                        ["waiting_messages": waiting]
                    )
                }
            }
            if isDrill || keys != nil {
                try await RestoredNode.run(own, on: host) { node in
                    let ready = node.startTime.milliseconds
                    report.add(
                        "Written in \(took.milliseconds) ms, ready after another \(ready) ms.",
                        ["start_ms": ready]
                    )
                    if let keys { return try await copyBack(keys: keys, from: node, configuration, &report) }
                    try await runDrill(
                        RestoreDrill(node: node, contents: restored.contents),
                        after: took,
                        metrics,
                        &report
                    )
                }
            } else {
                report.add(nil, ["start_ms": 0])
            }
            guard isComplete else { throw Incomplete() }
        } catch {
            await interruption.awaitExit()
            metrics?.noteFailure()
            throw error
        }
    }

    private func runDrill(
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
        report.add(isGood ? "The restored node matches the backup." : nil, ["differences": outcome.differences])
        for difference in outcome.differences { Output.error("vencejo: \(difference)") }
        guard isGood else { throw Incomplete() }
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
        if metrics?.noteSuccess(figures) == false { throw Incomplete() }
    }

    private func copyBack(
        keys pattern: String,
        from node: RestoredNode,
        _ configuration: ClusterConfiguration,
        _ report: inout RestoreReport
    ) async throws {
        let began = MonotonicClock.now()
        let targets = RedisEndpoint.all(of: configuration)
        let restore = KeyRestore(source: node.redis, targets: targets, pattern: pattern, replaces: replaces)
        let counts = try await restore.run()
        printResult(counts, of: "keys", as: "keys", since: began, &report)
        guard isComplete([.keys: counts]) else { throw Incomplete() }
    }

    /// - Parameter name: the prefix of the fields in the JSON report.
    private func printResult(
        _ outcome: RestoreCounts,
        of subject: String,
        as name: String,
        since began: Instant,
        _ report: inout RestoreReport
    ) {
        let took = MonotonicClock.now() - began
        report.add(
            "\(outcome.copied) \(subject) restored"
                + (outcome.kept > 0
                    ? ", \(outcome.kept) already exist and were skipped (--replace overwrites them)" : "")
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
            Output.error("vencejo: \(count.failures) \(kind.title) were rejected: \(count.reason)")
        }
        return counts.allSatisfy { $0.value.failures == 0 }
    }

    /// Returns false if the cluster has refused something.
    private func copyBack(
        rooms pattern: String,
        from restore: NodeRestore,
        _ backup: UInt64,
        _ configuration: ClusterConfiguration,
        _ report: inout RestoreReport
    ) async throws -> Bool {
        let began = MonotonicClock.now()
        let target = try await AdminRooms(configuration)
        var job = RoomRestore.Job(configuration: configuration, target: target, backup: backup, replaces: replaces)
        let client = await ErasureClient(await AdminPorts(configuration))
        job.erasures = { (partition: PartitionID) in try await client.ledger(of: partition) }
        let outcome = try await RoomRestore.run(job, Glob(Array(pattern.utf8)), from: restore)
        if let room = outcome.leftOut {
            Output.error("vencejo: keyed rooms of nodes and of connections, such as \(room), are left out")
        } else if outcome.rooms + outcome.keyedRooms == 0 {
            Output.error("vencejo: warning: no room of the backup matches \(pattern)")
        }
        if outcome.rooms > 0 || outcome.keyedRooms == 0 { report.add(outcome, took: MonotonicClock.now() - began) }
        if outcome.keyedRooms > 0 {
            printResult(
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
