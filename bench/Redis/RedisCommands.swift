import ArgumentParser

/// Compares one node's RESP server with redis-server.
struct RedisCommands: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "commands",
        abstract: "Measures Redis commands on one node and on redis-server with appendonly, fsync every second.",
        discussion: """
            GET finds its key, GET-MISS does not, HGETALL reads the record itself: cache hit, miss and direct. \
            PUBLISH-STORED publishes to guaranteed rooms, with Redis's plain PUBLISH beside it; it runs only when named.
            """
    )

    @Option(help: "Client connections; several numbers separated by commas.")
    var connections = "50"
    @Option(help: "Commands in flight on each connection; several numbers separated by commas.")
    var pipeline = "1,16"
    @Option(help: "Value size in bytes; several numbers separated by commas.")
    var size = "32"
    @Option(help: "Number of nodes. Clients are at one that does not own the keys, where there is one.")
    var nodes = 1
    @Option(help: "Event loops per node; redis-server has one.")
    var threads = 1
    @Option(help: "Seconds per round.")
    var seconds = 0.5
    @Option(
        help: "Rounds; the servers alternate within each, and medians are reported. Many short ones level out noise."
    )
    var rounds = 13
    @Option(help: "Commands separated by commas.")
    var commands = RedisWorkload.allCases.filter { $0 != .publishStored }.map(\.rawValue).joined(separator: ",")
    @Option(help: "Subscribers of one channel in the Pub/Sub load; 0: none.")
    var subscribers = 1000
    @Option(help: "Messages in flight in the Pub/Sub load.")
    var inFlight = 64
    @OptionGroup var servers: ServerOptions
    @OptionGroup var valkey: ValkeyOptions
    @OptionGroup var beside: BesideOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        guard (1...9).contains(nodes) else { throw ValidationError("--nodes must be 1 to 9") }
        guard (0...19_000).contains(subscribers), (1...1024).contains(inFlight) else {
            throw ValidationError("--subscribers must be 0 to 19000, --in-flight 1 to 1024")
        }
        guard (1...64).contains(threads) else { throw ValidationError("--threads must be 1 to 64") }
        guard rounds > 0, seconds > 0 else { throw ValidationError("nothing to run") }
        _ = try shapes()
        _ = try workloads()
    }

    /// The parameters of the load, apart from the command.
    struct Shape: Equatable {
        var depth: Int
        var connections: Int
        var size: Int
    }

    private func depths() throws -> [Int] { try numbers(pipeline, "--pipeline", upTo: 1000) }

    private func shapes() throws -> [Shape] {
        let connections = try numbers(connections, "--connections", upTo: 10_000)
        let sizes = try numbers(size, "--size", upTo: 1_000_000)
        return try depths().flatMap { depth in
            connections.flatMap { count in sizes.map { Shape(depth: depth, connections: count, size: $0) } }
        }
    }

    private func numbers(_ text: String, _ option: String, upTo limit: Int) throws -> [Int] {
        let numbers = text.split(separator: ",").map { Int($0) ?? 0 }
        guard !numbers.isEmpty, numbers.allSatisfy({ (1...limit).contains($0) }) else {
            throw ValidationError("\(option) takes numbers from 1 to \(limit)")
        }
        return numbers
    }

    private func workloads() throws -> [RedisWorkload] {
        try parseNames(commands, of: "command") { RedisWorkload(rawValue: $0.uppercased()) }
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        let programs = Array(try beside.programs(servers).reversed())
        let clusters = try programs.map { program in
            try VencejoCluster(
                name: program.directory("shim"),
                nodeCount: nodes,
                binary: program.binary,
                workspace: workspace,
                hasRedisClients: true,
                threads: threads
            )
        }
        var targets: [Target] = []
        for peer in try valkey.peers(servers) {
            let redis = try RedisServer(binary: peer.binary, workspace: workspace, name: peer.name, isAppendOnly: true)
            targets.append(Target(label: peer.name, servers: [redis.server], port: redis.port))
        }
        for (program, cluster) in zip(programs, clusters) {
            let port = try cluster.respPortBesideKeys()
            targets.append(Target(label: program.label("vencejo"), servers: cluster.servers, port: port))
        }

        var measurements: [Measurement] = []
        var errors: UInt64 = 0
        var progress = Progress()
        let workloads = try workloads()
        let shapes = try shapes()
        let total = Double(workloads.count * shapes.count * rounds * targets.count)
        var done = 0.0
        for shape in shapes {
            for workload in workloads {
                let scenario = Self.scenario(workload, shape, among: shapes)
                for target in targets { try workload.prepare(port: target.port, size: shape.size) }
                var results = [[RedisCommandsRound.Result]](repeating: [], count: targets.count)
                for round in 0..<rounds {
                    for turn in targets.indices {
                        let index = (turn + round) % targets.count
                        let target = targets[index]
                        progress.show("\(scenario): \(target.label)", done / total)
                        done += 1
                        let load = RedisCommandsRound(
                            servers: target.servers,
                            port: target.port,
                            name: workload.rawValue,
                            batches: workload.batches(pipeline: shape.depth, size: shape.size),
                            connections: shape.connections,
                            pipeline: shape.depth,
                            seconds: seconds
                        )
                        // Wait until the servers are idle, so that the remaining work of one, such as writing a
                        // snapshot, does not affect the others. Several nodes are never completely idle, so the wait is
                        // short for them.
                        Processors.awaitRest(seconds: clusters.count * nodes > 1 ? 1 : 5)
                        results[index].append(try load.run())
                    }
                }
                for (index, target) in targets.enumerated() {
                    measurements.append(summary(scenario, target.label, shape, results[index]))
                    errors += results[index].map(\.errors).reduce(0, +)
                }
                if let reason = servers.redisIsMissing {
                    measurements.append(.notRun(scenario: scenario, target: "redis", because: reason))
                }
            }
        }
        if subscribers > 0 { measurements += try publishAndSubscribe(targets, &progress) }
        progress.finish()
        for cluster in clusters { cluster.stop() }
        compareToRedis(&measurements)
        let ours = measurements.filter { !$0.isPeer }
        var report = BenchmarkReport(
            "redis",
            ["connections": connections, "size": size, "nodes": nodes, "threads": threads, "rounds": rounds],
            measurements: measurements,
            goals: Goal.ofShim(ours, depths: try depths(), subscribers: subscribers, inFlight: inFlight)
        )
        report.breaches += report.goals.filter { $0.isMet == false }.map { "\($0.name): \($0.required); \($0.remarks)" }
        if errors > 0 { report.breaches.append("\(errors) commands returned an error") }
        try output.finish(report, limits.thresholds)
    }

    private struct Target {
        var label: String
        var servers: [ServerProcess]
        var port: UInt16
    }

    static func scenario(_ workload: RedisWorkload, _ depth: Int) -> String {
        depth == 1 ? workload.label : "\(workload.label), \(depth) in a pipeline"
    }

    /// Adds the parameters that differ between the shapes of a run.
    static func scenario(_ workload: RedisWorkload, _ shape: Shape, among shapes: [Shape]) -> String {
        var name = scenario(workload, shape.depth)
        if shapes.contains(where: { $0.size != shape.size }) { name += ", \(shape.size) bytes" }
        if shapes.contains(where: { $0.connections != shape.connections }) {
            name += shape.connections == 1 ? ", 1 connection" : ", \(shape.connections) connections"
        }
        return name
    }

    static func pubSubScenario(_ subscribers: Int, _ inFlight: Int) -> String {
        "Pub/Sub to \(subscribers), \(inFlight) in flight"
    }

    /// Measures one channel with many subscribers that use RESP.
    private func publishAndSubscribe(_ targets: [Target], _ progress: inout Progress) throws -> [Measurement] {
        let scenario = Self.pubSubScenario(subscribers, inFlight)
        var results = [[FanoutRound.Result]](repeating: [], count: targets.count)
        for round in 0..<rounds {
            for (index, target) in targets.enumerated() {
                progress.show("\(scenario): \(target.label)", Double(round) / Double(rounds))
                let load = FanoutRound(
                    backend: Deployment(ports: [target.port], wire: .redis, servers: target.servers),
                    room: ClusterFile.room("pubsub-\(round)", bestEffort: true),
                    subscribers: subscribers,
                    size: 128,
                    inFlight: inFlight,
                    seconds: seconds
                )
                results[index].append(try load.run())
            }
        }
        var lines = zip(targets, results).map {
            Fanout.summary(scenario, $0.label, subscribers: subscribers, inFlight: inFlight, $1)
        }
        if let reason = servers.redisIsMissing {
            lines.append(.notRun(scenario: scenario, target: "redis", because: reason))
        }
        return lines
    }

    private func summary(
        _ scenario: String,
        _ target: String,
        _ shape: Shape,
        _ results: [RedisCommandsRound.Result]
    ) -> Measurement {
        var line = Measurement(scenario: scenario, target: target)
        line.connections = shape.connections
        line.rounds = results.count
        line.rate = median(results.map(\.rate))
        line.cpuMicroseconds = median(results.map(\.cpuMicroseconds))
        line.latency = LatencySummary(merging: results.map(\.latency))
        line.attempted = results.map(\.commands).reduce(0, +)
        line.failed = results.map(\.errors).reduce(0, +)
        let rates = results.map(\.rate)
        line.remarks =
            "load generator \(format(median(results.map(\.generatorCPU)) ?? 0)) us/op, "
            + "rounds \(format(rates.min() ?? 0)) to \(format(rates.max() ?? 0))/s"
        return line
    }
}
