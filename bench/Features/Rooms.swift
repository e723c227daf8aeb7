import ArgumentParser
import FoundationEssentials
import Glibc

/// Measures rooms that are used only once, as in an application that creates a room for every order.
struct Rooms: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract:
            "Publishes once to each of many rooms, and measures the memory and disk that deleted rooms leave.",
        discussion: """
            A room is deleted about a minute after its last message expires. The first tenth of rooms is the baseline \
            for all others, so it should take longer than two minutes: see --rate.
            """
    )

    @Option(help: "Rooms, each with one message.")
    var rooms = 5_000_000
    @Option(help: "Rooms per second.")
    var rate = 3000
    @Option(help: "Seconds after which a message expires.")
    var retention = 10
    @Option(help: "Message size in bytes.")
    var size = 128
    @Option(help: "Number of nodes.")
    var nodes = 1
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        try requireOption("rooms", rooms, in: 10...1_000_000_000)
        try requireOption("rate", rate, in: 1...100_000)
        try requireOption("retention", retention, in: 1...86_400)
        try requireOption("size", size, in: 1...60_000)
        try requireOption("nodes", nodes, in: 1...9)
    }

    private struct Sample {
        var rooms: Int
        var resident: UInt64
        var disk: UInt64
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        let cluster = try VencejoCluster(
            name: "rooms",
            nodeCount: nodes,
            binary: try servers.findVencejo(),
            workspace: workspace
        ) { $0.retentionSeconds = retention }
        let loop = try LoadLoop()
        defer { loop.closeAll() }
        var acknowledged = 0
        var failed = 0
        var isClosed = false
        loop.onClose = { _ in isClosed = true }
        loop.onMessage = { _, payload in
            Scan.forEachLine(payload) { line in
                guard let reply = PublishReply(line) else { return }
                if case .acknowledged = reply.outcome { acknowledged += 1 } else { failed += 1 }
            }
        }
        let connection = try loop.openWebSocket(port: cluster.file.nodes[0].gatewayPort, tag: 0)
        guard loop.turn(seconds: 20, until: { loop.opening == 0 }), !isClosed else {
            throw BenchError("the publisher could not connect")
        }

        var progress = Progress()
        var samples: [Sample] = []
        let cpuBefore = cluster.processorMicroseconds().reduce(0, +)
        let begin = Clock.now()
        var sent = 0
        while acknowledged + failed < rooms {
            guard !isClosed else {
                throw BenchError("the server closed the connection:\n\(cluster.servers[0].logTail())")
            }
            let due = min(rooms, Int(Clock.seconds(since: begin) * Double(rate)))
            while sent < due, sent - acknowledged - failed < 1000 {
                sent += 1
                _ = loop.publish(connection, room: Array("order:\(sent)".utf8), message: UInt64(sent), size: size)
            }
            loop.turn(milliseconds: 5)
            if acknowledged + failed >= rooms / 10 * (samples.count + 1) {
                let resident: UInt64 = cluster.servers.reduce(0) { $0 + $1.residentBytes() }
                let disk: UInt64 = cluster.file.nodes.reduce(0) { $0 + Self.diskUsage(of: $1.dataDirectory) }
                samples.append(Sample(rooms: acknowledged + failed, resident: resident, disk: disk))
            }
            progress.show("rooms", Double(acknowledged + failed) / Double(rooms))
        }
        progress.finish()
        let elapsed = Clock.seconds(since: begin)

        var line = Measurement(scenario: "a message to each room", target: "vencejo, \(nodes) nodes")
        line.attempted = UInt64(rooms)
        line.failed = UInt64(failed)
        line.rate = Double(acknowledged) / elapsed
        line.cpuMicroseconds = Double(cluster.processorMicroseconds().reduce(0, +) - cpuBefore) / Double(rooms)
        line.residentBytes = samples.last?.resident
        var report = BenchmarkReport(
            "rooms",
            [
                "rooms": rooms, "rate": rate, "retention": "\(retention) s", "size": size,
                "partitions": cluster.file.partitions,
            ],
            measurements: [line],
            goals: [
                Self.goal("memory", samples.map(\.resident)), Self.goal("disk", samples.map(\.disk)),
            ]
        )
        report.details = [
            BenchmarkReport.Detail(
                title: "What all nodes take",
                columns: ["rooms so far", "resident MiB", "disk MiB"],
                rows: samples.map { ["\($0.rooms)", "\($0.resident >> 20)", "\($0.disk >> 20)"] }
            )
        ]
        report.breaches = report.goals.filter { $0.isMet == false }.map { "\($0.name): \($0.required)" }
        if failed > 0 { report.breaches.append("\(failed) publishes failed") }
        try output.finish(report, limits.thresholds)
    }

    private static func goal(_ name: String, _ samples: [UInt64]) -> Goal {
        let ratio = samples.first.flatMap { first in samples.last.map { Double($0) / Double(max(1, first)) } }
        return Goal(
            name: name,
            required: "at the end at most 1.2 x what it is after a tenth of the rooms",
            limit: 1.2,
            isMinimum: false,
            measured: ratio,
            remarks: ""
        )
    }

    /// Returns the disk space that the files of a directory use, without holes.
    private static func diskUsage(of directory: String) -> UInt64 {
        ((try? FileManager.default.subpathsOfDirectory(atPath: directory)) ?? []).reduce(0) { bytes, path in
            var status = stat()
            return stat("\(directory)/\(path)", &status) == 0 ? bytes + 512 * UInt64(status.st_blocks) : bytes
        }
    }
}
