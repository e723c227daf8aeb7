import ArgumentParser

struct Peers: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures Vencejo beside uWebSockets, NATS JetStream, Redis and Valkey, each at its own speciality.",
        discussion: """
            Servers alternate within each round, and medians are reported with the lowest and the highest round. A \
            goal whose peer is not installed is shown as not measured. A missed goal is kernel-bound if the time in \
            the kernel alone exceeds it. Idle traffic is read from the loopback device, so nothing else should use \
            it. The TLS workloads need the openssl program.
            """
    )

    enum Workload: String, CaseIterable {
        case connections
        case fanOut = "fan-out"
        case rooms, publish, commands, idle, shards, crowd
        case tlsConnections = "tls-connections"
        case tlsFanOut = "tls-fan-out"
        case tlsPublish = "tls-publish"
    }

    enum Command: String, CaseIterable {
        case get = "GET"
        case set = "SET"
        case incr = "INCR"
        case lpush = "LPUSH"
        case zadd = "ZADD"
    }

    @Option(help: "Workloads separated by commas.")
    var workloads = Choice<Workload>()
    @Option(help: "Rounds of each workload.")
    var rounds = 5
    @Option(help: "Prolongs each round to this many seconds, except those of bare loops.")
    var seconds = 0.0
    @Option(help: "The Redis commands of the workload commands, separated by commas.")
    var commands = Choice<Command>()
    @Option(help: "Multiplies all counts and durations. The goals are meant for 1.")
    var scale = 1.0
    @Option(help: "Shards of each node, except where a workload sets them; by default the server's choice.")
    var threads: Int?
    @Option(help: "A WebSocket relay that takes PORT [CERT KEY], as described in docs/internals/benchmarking.md.")
    var uwebsockets: String?
    @Option(help: "The nats-server program; by default the installed one, if there is one.")
    var natsServer: String?
    @OptionGroup var servers: ServerOptions
    @OptionGroup var valkey: ValkeyOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        try requireOption("rounds", rounds, in: 1...1000)
        try requireOption("seconds", seconds, in: 0...600)
        try requireOption("scale", scale, in: 0.01...1)
        try requireOption("threads", threads ?? 1, in: 1...256)
        for case let path? in [uwebsockets, natsServer] where findExecutable(path) == nil {
            throw ValidationError("no program at \(path)")
        }
    }

    func run() throws {
        let scene = try PeerScene(self)
        var run = PeerRun(scene: scene, rounds: rounds, scale: scale, seconds: seconds, commands: commands.cases)
        var failures: [String] = []
        var progress = Progress()
        for (index, workload) in workloads.cases.enumerated() {
            progress.show(workload.rawValue, Double(index) / Double(workloads.cases.count))
            let before = run
            do { try run.measure(workload) } catch let error as BenchError {
                // The rounds before a failure must not pass for a result.
                run = before
                failures.append("\(workload.rawValue): \(error)")
            }
        }
        progress.finish()
        let (table, missed) = run.table.judge()
        let report = BenchmarkReport(
            "peers",
            versions: scene.versions,
            ["rounds": rounds, "scale": scale, "seconds": seconds],
            details: (table.rows.isEmpty ? [] : [table]) + run.details,
            breaches: failures + missed + run.breaches
        )
        try output.finish(report, Thresholds())
    }
}
