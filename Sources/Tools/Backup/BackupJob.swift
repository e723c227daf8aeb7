import AdminClient
import BackupEngine
import BackupFormat
import CPosixShims
import ClusterConfiguration
import CommandKit
import EventLoops
import Primitives

/// The work of `vencejo backup`: takes one backup or a series, applies the retention policy and reports the results.
package struct BackupJob {
    /// The backup to continue: a file, or `last`. Nil for a full backup.
    package var since: String?
    /// The time between two backups. Nil for a single one.
    package var interval: Interval?
    /// How many of the newest backups to keep.
    package var keep: Int?
    /// For how many days to keep the last backup of the day.
    package var keepDaily: Int?
    package var metricsFile: String?
    /// Whether the destination was an existing directory when the job was created.
    package let isDirectory: Bool

    /// The destination file or directory. Nil if the backup goes to a stream.
    private let path: String?
    private let toCommand: String?
    private let keySource: BackupKeySource
    private let version: String

    /// - Parameters:
    ///   - destination: a file or directory, which may be in S3, or `-` for standard output. Nil if `command`
    ///     receives the backup.
    ///   - version: the version of this binary, which is recorded in the backup.
    package init(to destination: String?, command: String?, keys: BackupKeySource, version: String) {
        path = destination == "-" ? nil : destination
        isDirectory = path.map(BackupDirectory.exists) ?? false
        toCommand = command
        keySource = keys
        self.version = version
    }

    /// Whether a nonexistent path was clearly meant as a directory, for example on a volume that is not mounted.
    static func suggestsDirectory(_ path: String) -> Bool {
        let parts = path.split(separator: "/")
        let isTopLevel = path.hasPrefix("/") && parts.count == 1 && !path.contains(".")
        return path.hasSuffix("/") || parts.last == "backups" || isTopLevel
    }

    /// Returns whether the backup succeeded. With an interval, runs until the process is interrupted.
    package func run(_ configuration: ClusterConfiguration) async throws -> Bool {
        // Lower this process's priority, in case a node is serving clients on the same machine.
        vencejo_give_way()
        let interruption = BackupInterruption()
        interruption.watch()
        while true {
            let began = MonotonicClock.now()
            let isDone = await make(configuration, interruption)
            guard let interval else { return isDone }
            let took = MonotonicClock.now() - began
            if took < interval {
                try await Task.sleep(for: .nanoseconds(interval.nanoseconds - took.nanoseconds))
            }
        }
    }

    /// Takes one backup and prunes expired ones. Returns false if anything fails.
    private func make(
        _ configuration: ClusterConfiguration,
        _ interruption: BackupInterruption
    ) async -> Bool {
        let metrics = metricsFile.map { BackupMetrics(path: $0, job: .backup, cluster: configuration.cluster.name) }
        var reached: BackupNodes?
        do {
            let keys = try keySource.load()
            let directory = path.flatMap { BackupDirectory($0, keys) }
            if let path, directory == nil, isDirectory || BackupJob.suggestsDirectory(path) {
                throw BackupFailure("there is no directory \(path): create it, or name a file that ends in .backup")
            }
            let nodes = try await BackupNodes(configuration)
            reached = nodes
            try directory?.removeLeftovers()
            if directory == nil, let path { BackupDirectory.removeUpload(to: path) }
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
            let outcome = try await run.run(version: version) { header, size in
                let target = try target(header, size, directory)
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
            if await !nodes.report(.success, seconds: outcome.seconds, bytes: outcome.bytes) {
                Output.error(
                    "vencejo: note: the backup is complete, but the cluster could not record it in its metrics"
                )
            }
            var isPruned = true
            if let directory, keep != nil || keepDaily != nil {
                let retention = BackupRetention(newest: keep ?? 1, days: keepDaily ?? 0)
                isPruned = try directory.prune(retention, latest: outcome.header)
            }
            let isNoted = metrics?.noteSuccess(BackupJob.figures(of: outcome)) ?? true
            // The backup is good, but the disk will fill up.
            if !isPruned {
                metrics?.noteFailure()
                await nodes.report(.failure, reason: "it is complete, but old backups could not be deleted")
            }
            return isNoted && isPruned
        } catch {
            Output.error("vencejo: no backup: \(AdminClient.explain(error))")
            metrics?.noteFailure()
            await reached?.report(.failure, reason: AdminClient.explain(error))
            return false
        }
    }

    private static func figures(of outcome: BackupRun.Outcome) -> [BackupMetrics.Figure] {
        [
            .init(name: "duration_seconds", help: "How long the last good backup took.", value: outcome.seconds),
            .init(name: "size_bytes", help: "The data in the last good backup.", value: Double(outcome.bytes)),
        ]
    }

    private func target(_ header: BackupHeader, _ size: Int, _ directory: BackupDirectory?) throws -> BackupTarget {
        if let toCommand { return try BackupTarget(command: toCommand, name: BackupDirectory.name(of: header)) }
        guard let file = try directory?.newPath(for: header) ?? path else { return BackupTarget() }
        return try BackupTarget(path: file, expectedSize: size)
    }
}
