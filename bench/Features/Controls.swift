import ArgumentParser
import FoundationEssentials

/// Measures what each security control adds to a connection and to a stored message.
struct Controls: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures the CPU that TLS, tokens, rate limits and auditing add to connections and messages.",
        discussion: """
            Each control has a node of its own, which takes turns with one that has none. First, clients connect, \
            subscribe to a retained room and close. Then one client publishes to such a room, with 32 messages of \
            128 bytes in flight, and another one receives them. Needs the openssl program.
            """
    )

    enum Control: String, CaseIterable {
        case tls, tokens
        case rateLimits = "rate-limits"
        case audit

        var label: String { self == .tls ? "TLS" : rawValue.replacing("-", with: " ") }
    }

    @Option(help: "Controls separated by commas.")
    var controls = Choice<Control>()
    @Option(help: "Rounds of each load.")
    var rounds = 5
    @Option(help: "Seconds of each round.")
    var seconds = 2.0
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        try requireOption("rounds", rounds, in: 1...100)
        try requireOption("seconds", seconds, in: 0.1...3600)
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        defer { withExtendedLifetime(workspace) {} }
        let nodes = try [start(nil, in: workspace)] + controls.cases.map { try start($0, in: workspace) }
        var connections: [[Double]] = nodes.map { _ in [] }
        var messages: [[FanoutRound.Result]] = nodes.map { _ in [] }
        var progress = Progress()
        for round in 0..<rounds {
            progress.show("round \(round + 1)", Double(round) / Double(rounds))
            for index in nodes.turns(in: round) {
                Processors.awaitRest(seconds: 0.5)
                let crowds = try ConnectionRound(nodes[index], room: "kept:idle", count: 2000, seconds: seconds)
                connections[index].append(crowds.cpuMicroseconds)
            }
            for index in nodes.turns(in: round) {
                Processors.awaitRest(seconds: 0.5)
                let load = FanoutRound(
                    backend: nodes[index].deployment,
                    room: "kept:\(round)",
                    subscribers: 1,
                    size: 128,
                    inFlight: 32,
                    seconds: seconds
                )
                messages[index].append(try load.run())
            }
        }
        progress.finish()
        let costs = messages.map { $0.map(\.cpuMicroseconds) }
        let rows = nodes.indices.map { index in
            [nodes[index].name] + Self.cells(costs[index], costs[0]) + Self.cells(connections[index], connections[0])
        }
        let columns = [
            "control", "CPU us", "range", "CPU on / off", "ratio range", "per connection us", "its range",
            "its on / off", "its ratio range",
        ]
        let report = BenchmarkReport(
            "controls",
            ["rounds": rounds, "seconds": seconds],
            measurements: zip(nodes, messages).map {
                Fanout.summary($0.name, PeerTable.own, subscribers: 1, inFlight: 32, $1)
            },
            details: [.init(title: "Cost per message and per connection", columns: columns, rows: rows)],
            breaches: controls.cases.contains(.audit) ? try Self.auditFailures(workspace) : []
        )
        try output.finish(report, Thresholds())
    }

    private static func cells(_ values: [Double], _ baseline: [Double]) -> [String] {
        [values, ratios(values, baseline)].flatMap { [format(median($0) ?? 0), formatRange($0)] }
    }

    private func start(_ control: Control?, in workspace: Workspace) throws -> Contender {
        let (name, binary) = (control?.rawValue ?? "none", try servers.findVencejo())
        let certificate = control == .tls ? try Certificate(in: workspace) : nil
        let cluster = try VencejoCluster(name: name, nodeCount: 1, binary: binary, workspace: workspace, threads: 1) {
            $0.special = [("kept", "class = \"retained\"")]
            switch control {
            case .tls: $0.tables = certificate?.clientTable ?? ""
            case .tokens: $0.tokenSecret = "known-to-the-backend-0123456789abcdef"
            case .rateLimits:
                $0.special[0].lines += "\npublish_rate = 1000000\npublish_burst = 1000000"
                $0.limits = "publishes_per_address = 1000000\nupgrades_per_address = 1000000"
            case .audit: $0.tables = "[admin]\naudit_log = \"\(workspace.path)/audit/log\"\n"
            case nil: break
            }
        }
        var deployment = Deployment(cluster)
        deployment.usesTLS = control == .tls
        if control == .tokens {
            deployment.token = try Admission.makeToken(binary, "\(workspace.path)/\(name)/cluster.toml")
        }
        return Contender(name: control?.label ?? name, deployment: deployment)
    }

    /// An audit log that skips lines would seem cheap.
    private static func auditFailures(_ workspace: Workspace) throws -> [String] {
        Clock.sleep(milliseconds: 500)
        let folder = "\(workspace.path)/audit"
        let files = try FileManager.default.contentsOfDirectory(atPath: folder).filter { $0.hasPrefix("log.rooms") }
        let findings: [(hasPublish: Bool, hasOverflow: Bool)] = try files.map { file in
            try Data(contentsOf: URL(fileURLWithPath: "\(folder)/\(file)")).withUnsafeBytes {
                (Scan.contains("publish\"", in: $0), Scan.contains("overflow\"", in: $0))
            }
        }
        guard findings.contains(where: \.hasPublish) else { return ["the audit log has recorded no publish"] }
        return findings.contains(where: \.hasOverflow) ? ["the audit log has skipped lines"] : []
    }
}
