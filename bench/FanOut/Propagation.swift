import ArgumentParser

/// Measures how long the messages of a room take to reach the subscribers on each node.
struct Propagation: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Publishes to a room with subscribers on every node, and reports the latency of each node.",
        discussion: """
            Each round has a new room, so that owners differ, and publishes at the next node, so that no node has an \
            advantage: what is left between the nodes is the spread.
            """
    )

    @Option(help: "Number of nodes.")
    var nodes = 3
    @Option(help: "Subscribers of the room, the same number on every node.")
    var subscribers = 300
    @Option(help: "Message size in bytes.")
    var size = 128
    @Option(help: "Messages in flight.")
    var inFlight = 1
    @Option(help: "Seconds per round.")
    var seconds = 2.0
    @Option(help: "Rounds of each delivery class; each node publishes this many times.")
    var rounds = 2
    @OptionGroup var servers: ServerOptions
    @OptionGroup var beside: BesideOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        try requireOption("nodes", nodes, in: 2...9)
        guard (nodes...19_000).contains(subscribers), subscribers % nodes == 0 else {
            throw ValidationError("--subscribers must be a multiple of --nodes, at most 19000")
        }
        try requireOption("size", size, in: 1...60_000)
        try requireOption("in-flight", inFlight, in: 1...1024)
        try requireOption("rounds", rounds, above: 0)
        try requireOption("seconds", seconds, above: 0)
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        let clusters = try beside.programs(servers).map { program in
            let name = program.directory("propagation")
            return try VencejoCluster(name: name, nodeCount: nodes, binary: program.binary, workspace: workspace)
        }
        var progress = Progress()
        let labels = ["best effort", "guaranteed"]
        // By binary, and then by delivery class.
        var results = clusters.map { _ in [[FanoutRound.Result]](repeating: [], count: labels.count) }
        for round in 0..<(rounds * nodes) {
            for (row, label) in labels.enumerated() {
                let (done, total): (Int, Int) = (2 * round + row, 2 * rounds * nodes)
                progress.show("\(label), round \(round + 1)", Double(done) / Double(total))
                for program in clusters.turns(in: round) {
                    let load = FanoutRound(
                        backend: Deployment(clusters[program]),
                        room: ClusterFile.room("propagation-\(round)", bestEffort: row == 0),
                        subscribers: subscribers,
                        size: size,
                        inFlight: inFlight,
                        seconds: seconds,
                        publisherPort: round % nodes
                    )
                    results[program][row].append(try load.run())
                }
            }
        }
        progress.finish()
        var measurements: [Measurement] = []
        var spreads: [[String]] = []
        var table = BesideTable()
        let names = clusters[0].file.nodes.map(\.id)
        for (row, label) in labels.enumerated() {
            let scenario = "\(label) to \(subscribers) on \(nodes) nodes, \(inFlight) in flight"
            let lines = Self.lines(scenario, results[0][row], nodes: names, subscribers: subscribers)
            measurements += lines
            spreads += Self.spread(scenario, lines)
            if results.count > 1 { table.add(label, own: results[0][row], beside: results[1][row]) }
        }
        let report = BenchmarkReport(
            "propagation",
            [
                "nodes": nodes, "subscribers": subscribers, "size": size, "rounds": rounds * nodes,
                "load average": loadAverage(),
            ],
            measurements: measurements,
            details: [
                BenchmarkReport.Detail(
                    title: "Spread between nodes",
                    columns: ["scenario", "figure", "fastest node ms", "slowest node ms", "slowest / fastest"],
                    rows: spreads
                )
            ] + table.details
        )
        try output.finish(report, limits.thresholds)
    }

    /// Returns one line for all nodes together, which contains the losses, and one line for each node.
    static func lines(
        _ scenario: String,
        _ rounds: [FanoutRound.Result],
        nodes: [String],
        subscribers: Int
    ) -> [Measurement] {
        let all = Fanout.summary(scenario, "all nodes", subscribers: subscribers, inFlight: 0, rounds)
        var lines = [all]
        lines[0].inFlight = nil
        for (index, node) in nodes.enumerated() {
            var line = Measurement(scenario: scenario, target: node)
            line.connections = subscribers / nodes.count
            line.rounds = rounds.count
            line.rate = all.rate.map { $0 / Double(nodes.count) }
            line.latency = LatencySummary(merging: rounds.map { $0.latencies[index] })
            lines.append(line)
        }
        return lines
    }

    /// Compares the lines of the nodes, which are all lines but the first.
    static func spread(_ scenario: String, _ lines: [Measurement]) -> [[String]] {
        let figures: [(name: String, path: KeyPath<LatencySummary, Double>)] = [
            ("p50", \.p50), ("p99", \.p99), ("p99.9", \.p999),
        ]
        return figures.map { name, path in
            let values = lines.dropFirst().compactMap { $0.latency?[keyPath: path] }
            let (least, most) = (values.min() ?? 0, values.max() ?? 0)
            return [scenario, name, format(least), format(most), least > 0 ? format(most / least) : ""]
        }
    }
}
