import ArgumentParser
import FoundationEssentials

/// Compares one node with one Redis server, and three nodes with a master and two replicas.
struct Applications: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures the reads, writes, transactions and scripts of applications, as ratios to redis-server.",
        discussion: """
            Redis has appendonly, syncs once a second, and does not wait for its replicas. The last column is a node \
            that does not own the keys and has keys.replica_read_lag. A ratio is the median of the rounds' ratios. \
            The busiest process limits a cluster on separate machines.
            """
    )

    @Option(help: "Kinds of work separated by commas.")
    var works = Choice<ApplicationWork>()
    @Option(help: "Seconds per round.")
    var seconds = 1.0
    @Option(help: "Rounds; the servers take turns within each.")
    var rounds = 3
    @Option(help: "Draw the ratios into this SVG file.")
    var plot: String?
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    private struct Target {
        let name: String
        /// The row of the target that this one is compared with. Nil for Redis.
        var peer: Int?
        var goal: (mean: Double, worst: Double)?
        let processes: [ServerProcess]
        let port: () throws -> UInt16
    }

    /// The figures of one target's rounds, for each request.
    private struct Rounds {
        var rates: [Double] = []
        var busiestMicroseconds: [Double] = []
    }

    func validate() throws {
        guard rounds > 0, (0.01...60).contains(seconds) else {
            throw ValidationError("--rounds must be at least 1, --seconds 0.01 to 60")
        }
    }

    func run() throws {
        guard let binary = findExecutable(servers.redisServer) else { throw BenchError("no redis-server found") }
        let (workspace, redis) = (try servers.makeWorkspace(), Peer(name: "redis", binary: binary))
        defer { withExtendedLifetime(workspace) {} }
        let (targets, scripts) = try start(redis, workspace)
        let ours = targets.indices.filter { targets[$0].peer != nil }
        var progress = Progress()
        var table: [[Double]] = []
        var (busiest, waiting): ([[String]], [[String]]) = ([], [])
        for work in works.cases {
            progress.show(work.label, Double(table.count) / Double(works.cases.count))
            // Redis acknowledges a write before a replica has it, unless the client adds WAIT.
            let waits: [Turn] =
                work == .loneSet ? [(targets[1], work.requests(scripts, last: ["WAIT", "1", "0"]))] : []
            let requests = work.requests(scripts)
            let results: [Rounds] = try measure(work, targets.map { ($0, requests) } + waits)
            table.append(ours.map { medianRatio(results[$0].rates, results[targets[$0].peer ?? 0].rates) ?? 0 })
            busiest.append([work.label] + targets.indices.map { format(median(results[$0].busiestMicroseconds) ?? 0) })
            guard results.count > targets.count, let waited = results.last else { continue }
            let ratios: [Double?] = ours.map {
                targets[$0].peer == 1 ? medianRatio(results[$0].rates, waited.rates) : nil
            }
            waiting.append(["SET, one client, beside SET with WAIT 1"] + ratios.map { $0.map(format) ?? "" })
        }
        progress.finish()

        let columns = ours.indices.map { column in table.map { $0[column] } }
        let means = columns.map(geometricMean)
        let rows = zip(works.cases.map(\.label) + ["geometric mean"], table + [means]).map { [$0] + $1.map(format) }
        if let plot {
            let series = zip(ours, columns).prefix(3).map { (name: targets[$0].name, ratios: $1) }
            let picture = RatioPlot(
                title: "Vencejo's rate divided by that of Redis",
                rows: works.cases.map(\.label),
                series: series
            )
            try picture.svg.write(toFile: plot, atomically: true, encoding: .utf8)
        }
        var verdicts = Verdicts()
        var goals: [[String]] = []
        for (column, target) in ours.map({ targets[$0] }).enumerated() {
            guard let goal = target.goal else { continue }
            for (name, value, least) in [
                ("mean", means[column], goal.mean), ("worst", columns[column].min() ?? 0, goal.worst),
            ] {
                goals.append(
                    [target.name, name, format(value)] + verdicts.cells(value, .atLeast(least), unit: "x redis")
                )
            }
        }
        let details = [
            BenchmarkReport.Detail(
                title: "Rate divided by that of Redis",
                columns: ["work"] + ours.map { targets[$0].name },
                rows: rows + waiting
            ),
            BenchmarkReport.Detail(
                title: "CPU of the busiest process, µs per request",
                columns: ["work"] + targets.map(\.name),
                rows: busiest
            ),
            BenchmarkReport.Detail(
                title: "Goals",
                columns: ["store", "figure", "ratio", "goal", "verdict"],
                rows: goals
            ),
        ]
        let report = BenchmarkReport(
            "redis applications",
            versions: [redis.version],
            ["rounds": rounds, "seconds": seconds],
            details: details,
            breaches: verdicts.breaches
        )
        try output.finish(report, Thresholds())
    }

    private func start(_ redis: Peer, _ workspace: Workspace) throws -> ([Target], ApplicationWork.Scripts) {
        func cluster(_ name: String, nodes: Int, tables: String = "") throws -> VencejoCluster {
            try VencejoCluster(
                name: name,
                nodeCount: nodes,
                binary: try servers.findVencejo(),
                workspace: workspace,
                hasRedisClients: true
            ) { $0.tables = tables }
        }
        let server = try RedisServer(binary: redis.binary, workspace: workspace, isAppendOnly: true)
        let master = try ReplicatedStore.start(redis, isAppendOnly: true, workspace)
        let (one, three) = (try cluster("one", nodes: 1), try cluster("three", nodes: 3))
        let reading = try cluster("reading", nodes: 3, tables: "[keys]\nreplica_read_lag = \"100ms\"\n")
        let targets = [
            Target(name: "redis", processes: [server.server]) { server.port },
            Target(name: "redis with replicas", processes: try master.locate().processes) { try master.locate().port },
            Target(name: "one node", peer: 0, goal: (1.4, 1), processes: one.servers, port: one.respPortBesideKeys),
            Target(name: "three, at the owner", peer: 1, goal: (1.1, 0.75), processes: three.servers) {
                three.file.nodes[try three.ownerOfKeys()].respPort
            },
            Target(
                name: "three, at another node",
                peer: 1,
                goal: (0.8, 0.45),
                processes: three.servers,
                port: three.respPortBesideKeys
            ),
            Target(name: "with replica reads", peer: 1, processes: reading.servers, port: reading.respPortBesideKeys),
        ]
        // Two of the targets share their keys.
        let scripts = try [0, 1, 2, 3, 5].map { try ApplicationWork.prepare(port: targets[$0].port()) }
        return (targets, scripts[0])
    }

    private typealias Turn = (target: Target, load: (requests: [[UInt8]], commands: Int))

    private func measure(_ work: ApplicationWork, _ turns: [Turn]) throws -> [Rounds] {
        var results = [Rounds](repeating: Rounds(), count: turns.count)
        for round in 0..<rounds {
            for index in turns.turns(in: round) {
                let (target, (requests, commands)) = turns[index]
                // Replicas may still be applying the last turn's commands.
                Processors.awaitRest(seconds: 0.5)
                let result = try RedisCommandsRound(
                    servers: target.processes,
                    port: try target.port(),
                    name: work.rawValue,
                    batches: requests,
                    connections: work.connections,
                    pipeline: commands,
                    seconds: seconds
                ).run()
                guard result.errors == 0 else { throw BenchError("\(work.rawValue): errors from \(target.name)") }
                results[index].rates.append(result.rate / Double(commands))
                results[index].busiestMicroseconds.append(result.busiestMicroseconds * Double(commands))
            }
        }
        return results
    }
}
