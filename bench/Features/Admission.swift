import ArgumentParser

/// Measures the cost of clients with forged tokens, compared with clients that are admitted.
struct Admission: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures the server's CPU for refusing a forged token, compared with admitting a client."
    )

    @Option(help: "Clients of each kind in a round.")
    var clients = 2000
    @Option(help: "Clients that connect at the same time.")
    var inFlight = 1
    @Option(help: "Rounds, in which both kinds take turns.")
    var rounds = 9
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        guard (1...10_000).contains(clients), (1...256).contains(inFlight), (1...100).contains(rounds) else {
            throw ValidationError("--clients must be 1 to 10000, --in-flight 1 to 256, --rounds 1 to 100")
        }
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        let binary = try servers.findVencejo()
        let cluster = try VencejoCluster(name: "admission", nodeCount: 1, binary: binary, workspace: workspace) {
            $0.tokenSecret = "known-to-the-backend-0123456789abcdef"
        }
        let file = "\(workspace.path)/admission/cluster.toml"
        let tokens = [
            try Self.makeToken(binary, file),
            try Self.makeToken(binary, file, secret: "a-guess-of-somebody-else-0123456789"),
        ]
        var costs: [[Double]] = [[], []]
        var progress = Progress()
        for round in 0..<rounds {
            progress.show("round \(round + 1)", Double(round) / Double(rounds))
            for (kind, token) in tokens.enumerated() {
                let meter = ProcessorMeter(cluster.servers)
                try Self.connect(clients, inFlight: inFlight, with: token, isGood: kind == 0, to: cluster)
                costs[kind].append(meter.microseconds / Double(clients))
            }
        }
        progress.finish()
        let measurements = zip(["client let in", "forged token refused"], costs).map { scenario, costs in
            var line = Measurement(scenario: scenario, target: "vencejo")
            (line.rounds, line.inFlight, line.attempted, line.failed) = (rounds, inFlight, UInt64(clients * rounds), 0)
            line.cpuMicroseconds = median(costs)
            return line
        }
        let ratios = zip(costs[0], costs[1]).map { $1 / $0 }
        var report = BenchmarkReport(
            "admission",
            ["clients": clients, "in flight": inFlight, "rounds": rounds],
            measurements: measurements
        )
        report.details = [
            BenchmarkReport.Detail(
                title: "CPU for refusing, divided by CPU for letting in",
                columns: ["median", "lowest round", "highest round"],
                rows: [[median(ratios), ratios.min(), ratios.max()].map { format($0 ?? 0) }]
            )
        ]
        try output.finish(report, limits.thresholds)
    }

    /// Connects clients and closes them. Valid ones also send the connect command and wait for its reply.
    static func connect(_ clients: Int, inFlight: Int, with token: String, isGood: Bool, to cluster: VencejoCluster)
        throws
    {
        let loop = try LoadLoop()
        defer { loop.closeAll() }
        var (admitted, refused) = (0, 0)
        loop.onReady = { [unowned loop] in
            admitted += 1
            loop.close($0)
        }
        loop.onClose = { _ in refused += 1 }
        for tag in 0..<clients {
            _ = try loop.openWebSocket(port: cluster.file.nodes[0].gatewayPort, tag: tag, token: token)
            guard loop.turn(seconds: 10, until: { tag + 1 - admitted - refused < inFlight }) else { break }
        }
        _ = loop.turn(seconds: 10) { admitted + refused == clients }
        guard admitted == (isGood ? clients : 0), refused == (isGood ? 0 : clients) else {
            throw BenchError("of \(clients) clients, \(admitted) were admitted and \(refused) refused")
        }
        // Give the server time to process the last disconnects.
        _ = loop.turn(seconds: 0.1) { false }
    }

    /// Creates a token with the program under test, signed with the secret of its configuration or another one.
    static func makeToken(_ binary: String, _ file: String, secret: String? = nil) throws -> String {
        let launcher = secret.map { ["/bin/sh", "-c", "export VENCEJO_AUTH_TOKEN_SECRET=\($0); exec \"$@\"", "sh"] }
        let command = [binary, "token", "--user", "ann", "--ttl", "86400", "--config", file]
        // Warnings come before the token.
        guard let output = try? SystemTool.run((launcher ?? []) + command),
            let token = output.split(separator: "\n").last
        else { throw BenchError("vencejo token failed") }
        return String(token)
    }
}
