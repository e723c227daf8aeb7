import ArgumentParser
import Glibc
import Primitives

/// Measures what a backup does to publishers, and how long a backup and its restore take.
struct BackupBenchmark: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Fills a cluster, then publishes with and without a backup under way, and restores the last one.",
        discussion: """
            Each round measures publishes without a backup, and then from the beginning of one backup to its end. The \
            report has the round with the median ratio of the two p99. The messages that fill the cluster are random \
            bytes, which do not compress.
            """
    )

    @Option(help: "MiB of messages in the cluster.")
    var fill = 1024
    @Option(help: "Publishing connections.")
    var connections = 4
    @Option(help: "Publishes in flight on each connection.")
    var window = 4
    @Option(help: "Message size in bytes.")
    var size = 128
    @Option(help: "Rounds, each without and with a backup.")
    var rounds = 3
    @Option(help: "Seconds of each measurement without a backup.")
    var seconds = 10.0
    @Option(help: "Timeout for a backup or the restore, in seconds.")
    var patience = 600.0
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        try requireOption("fill", fill, in: 0...65_536)
        try requireOption("connections", connections, in: 1...1024)
        try requireOption("window", window, in: 1...1024)
        try requireOption("size", size, in: 1...60_000)
        try requireOption("rounds", rounds, in: 1...100)
        try requireOption("seconds", seconds, above: 0)
        try requireOption("patience", patience, in: 1...86_400)
    }

    private struct Round {
        var without: Measurement
        var during: Measurement
        /// How long the backup took.
        var seconds: Double

        var ratio: Double { (during.latency?.p99 ?? 0) / max(0.001, without.latency?.p99 ?? 0) }
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        let binary = try servers.findVencejo()
        let cluster = try VencejoCluster(
            name: "backup",
            nodeCount: 3,
            binary: binary,
            workspace: workspace,
            hasRedisClients: true
        )
        try Filling(port: cluster.file.nodes[0].respPort).write(mebibytes: fill)
        let configuration = "\(workspace.path)/backup/cluster.toml"
        let file = "\(workspace.path)/last.backup"
        let backup = [binary, "backup", "--to", file, "--config", configuration]
        let all = try (0..<rounds).map { _ in try round(cluster, backup, file, workspace) }
        var median = all.sorted { $0.ratio < $1.ratio }[rounds / 2]
        let restore = try restore(binary, configuration, file, workspace)
        median.without.scenario = "publish"
        median.during.scenario = "publish during a backup"
        median.during.remarks +=
            ", p99 \((median.ratio * 100).rounded() / 100) times that without; this backup took \(median.seconds) s, "
            + "a restore \(restore) s"
        let report = BenchmarkReport(
            "backup",
            ["fill": "\(fill) MiB", "rounds": rounds, "window": window, "size": size],
            measurements: [median.without, median.during]
        )
        try output.finish(report, limits.thresholds)
    }

    private func load(_ cluster: VencejoCluster) -> PublishLoad {
        let rooms = (0..<64).map { "publish-\($0)" }
        return PublishLoad(cluster: cluster, connections: connections, window: window, size: size, rooms: rooms)
    }

    private func round(
        _ cluster: VencejoCluster,
        _ command: [String],
        _ file: String,
        _ workspace: Workspace
    ) throws -> Round {
        unlink(file)
        let without = try load(cluster).run(seconds: seconds)
        var backup: Result<ServerProcess, any Error>?
        var (began, seen) = (UInt64(0), UInt64(0))
        let during = try load(cluster).run(seconds: patience) {
            let now = Clock.now()
            // A system call in each turn would slow the publishers down.
            guard now - seen > 10_000_000 else { return false }
            seen = now
            if backup == nil {
                began = now
                let log = "\(workspace.path)/backup.log"
                backup = Result { try ServerProcess(name: "backup", arguments: command, logPath: log) }
            }
            return (try? backup?.get())?.isRunning != true
        }
        guard let process = try backup?.get() else { throw BenchError("the publishers have lost their connections") }
        try check(process, made: file)
        return Round(without: without, during: during, seconds: Self.seconds(from: began, to: seen))
    }

    /// Returns the seconds that the restore takes.
    private func restore(
        _ binary: String,
        _ configuration: String,
        _ file: String,
        _ workspace: Workspace
    ) throws -> Double {
        let data = "\(workspace.path)/restored"
        let began = Clock.now()
        let process = try ServerProcess(
            name: "restore",
            arguments: [binary, "restore", file, "--node", "n1", "--data", data, "--config", configuration],
            logPath: "\(workspace.path)/restore.log"
        )
        Clock.wait(seconds: patience, every: 5) { !process.isRunning }
        let seconds = Self.seconds(from: began, to: Clock.now())
        try check(process, made: "\(data)/n1/meta/members")
        return seconds
    }

    private func check(_ process: ServerProcess, made result: String) throws {
        guard !process.isRunning else {
            throw BenchError("the \(process.name) did not finish in \(patience) s: raise --patience, or lower --fill")
        }
        guard access(result, F_OK) == 0 else { throw BenchError("the \(process.name) failed:\n\(process.logTail())") }
    }

    private static func seconds(from began: UInt64, to end: UInt64) -> Double {
        (Double(end - began) / 1e8).rounded() / 10
    }
}

/// Fills rooms with random messages, through the port for Redis clients.
private struct Filling {
    private static let size = 16 << 10
    private static let together = 64

    let port: UInt16

    func write(mebibytes: Int) throws {
        let redis = try RedisPipe(port: port)
        var progress = Progress()
        var random = Xoshiro256(seed: 1)
        let total = mebibytes << 20 / Filling.size
        var sent = 0
        while sent < total {
            let count = min(Filling.together, total - sent)
            var batch = RedisBatch()
            for index in 0..<count {
                var message: [UInt8] = []
                for _ in 0..<(Filling.size / 8) { withUnsafeBytes(of: random.next() as UInt64) { message += $0 } }
                batch.append([Array("PUBLISH".utf8), Array("fill-\((sent + index) % 256)".utf8), message])
            }
            do { try redis.exchange(batch) } catch { throw BenchError("the cluster cannot be filled: \(error)") }
            sent += count
            progress.show("filling", Double(sent) / Double(total))
        }
        progress.finish()
    }
}
