import ArgumentParser

/// Measures the cost of idle connections, and whether the server frees memory after a burst.
struct Idle: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures memory per idle connection, before and after a burst to each of them."
    )

    @Option(help: "Idle connections, each subscribed to one best-effort room.")
    var connections = 10_000
    @Option(help: "Bytes of the message that every connection then receives.")
    var burst = 65_536
    @Option(help: "Seconds to wait before each reading.")
    var settle = 3.0
    @Flag(help: "Subscribers use server-sent events instead of WebSockets. Those of the --beside program do not.")
    var sse = false
    @OptionGroup var servers: ServerOptions
    @OptionGroup var beside: BesideOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        guard (1...18_900).contains(connections) else { throw ValidationError("--connections must be 1 to 18900") }
        guard (1024...65_536).contains(burst) else { throw ValidationError("--burst must be 1024 to 65536") }
    }

    private func measure(_ program: Program, _ workspace: Workspace, usesEvents: Bool) throws -> [Measurement] {
        let name = program.directory("idle")
        let cluster = try VencejoCluster(name: name, nodeCount: 1, binary: program.binary, workspace: workspace)
        defer { cluster.stop() }
        let load = IdleLoad(
            server: cluster.servers[0],
            port: cluster.file.nodes[0].gatewayPort,
            isRedis: false,
            usesEvents: usesEvents,
            connections: connections,
            // An inbound message, including the command around the payload, may have at most 64 KiB.
            burst: burst - 256,
            settle: settle
        )
        return try load.run().map { line in
            var line = line
            line.target = program.label(line.target) + (usesEvents ? ", SSE" : "")
            return line
        }
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        var measurements: [Measurement] = []
        var failures: [String] = []
        var table = BesideTable()
        do {
            let programs = try beside.programs(servers)
            var lines: [[Measurement]] = []
            for program in programs { lines.append(try measure(program, workspace, usesEvents: sse && lines.isEmpty)) }
            measurements += lines.joined()
            for (own, other) in zip(lines[0], lines.count > 1 ? lines[1] : []) {
                let bytes = [own, other].map { $0.bytesPerConnection ?? 0 }
                table.add(own.scenario, "bytes per connection", own: [bytes[0]], beside: [bytes[1]])
            }
        } catch let error as BenchError {
            failures.append(error.description)
            measurements.append(.notRun(scenario: "idle", target: "vencejo", because: error.description))
        }
        if let reason = servers.redisIsMissing {
            measurements.append(.notRun(scenario: "idle", target: "redis", because: reason))
        } else {
            let redis = try RedisServer(binary: findExecutable(servers.redisServer)!, workspace: workspace)
            let load = IdleLoad(
                server: redis.server,
                port: redis.port,
                isRedis: true,
                connections: connections,
                burst: burst - 256,
                settle: settle
            )
            measurements += try load.run()
        }
        var report = BenchmarkReport(
            "idle",
            ["connections": connections, "burst": burst],
            measurements: measurements,
            details: table.details
        )
        report.breaches = failures
        try output.finish(report, limits.thresholds)
    }
}
