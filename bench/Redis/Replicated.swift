import ArgumentParser

/// Compares three nodes with a Redis master that has two replicas.
struct Replicated: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures Redis commands at three nodes, and at a master with two replicas that does not WAIT.",
        discussion: """
            Rates are those of redis-benchmark. The p50 of one connection is taken by this program, to the nanosecond, \
            because that of redis-benchmark has steps of 8 microseconds. A ratio is the median of the rounds' ratios. \
            For a quick comparison: --commands GET,SET --loads single
            """
    )

    @Option(help: "Commands separated by commas.")
    var commands = Choice<BenchmarkCommand>()
    @Option(help: "Loads separated by commas: one connection, 50, and 50 with 16 commands in a pipeline.")
    var loads = Choice<ReplicatedLoad>()
    @Option(help: "Where Vencejo's clients are: at the node that owns the keys, at another node, or both.")
    var places = Choice<ReplicatedStore.Place>()
    @Option(help: "Event loops per node; by default as many as a node chooses.")
    var threads: Int?
    @Flag(help: "Run the master and its replicas without append-only files.")
    var noAppendOnly = false
    @Option(help: "Seconds per round.")
    var seconds = 0.25
    @Option(help: "Rounds; the servers take turns within each.")
    var rounds = 5
    @OptionGroup var servers: ServerOptions
    @OptionGroup var valkey: ValkeyOptions
    @OptionGroup var beside: BesideOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard (1...64).contains(threads ?? 1) else { throw ValidationError("--threads must be 1 to 64") }
        guard rounds > 0, (0.01...10).contains(seconds) else {
            throw ValidationError("--rounds must be at least 1, --seconds 0.01 to 10")
        }
    }

    func run() throws {
        guard loads.cases == [.single] || findExecutable("redis-benchmark") != nil else {
            throw BenchError("no redis-benchmark found; only --loads single works without it")
        }
        let workspace = try servers.makeWorkspace()
        defer { withExtendedLifetime(workspace) {} }
        let (peers, programs) = (try valkey.peers(servers), try beside.programs(servers))
        let stores =
            try peers.map { try ReplicatedStore.start($0, isAppendOnly: !noAppendOnly, workspace) }
            + ReplicatedStore.start(programs, at: places.cases, threads: threads, workspace)
        for store in stores { try RedisPipe(port: store.locate().port).exchange(BenchmarkCommand.preparation) }

        var table = ReplicatedTable(others: peers.map(\.name) + programs.dropFirst().map { $0.label("vencejo") })
        var useRows: [[String]] = []
        var progress = Progress()
        let cases = loads.cases.flatMap { load in commands.cases.map { (load, $0) } }
        for (number, (load, command)) in cases.enumerated() {
            var figures = [[Double]](repeating: [], count: stores.count)
            var uses = [ProcessorUse](repeating: ProcessorUse(), count: stores.count)
            for round in 0..<rounds {
                for index in stores.turns(in: round) {
                    let done = Double(number * rounds + round) / Double(cases.count * rounds)
                    progress.show("\(command.rawValue), \(load.rawValue): \(stores[index].label)", done)
                    let (store, earlier) = (stores[index], figures[index].last)
                    // Replicas may still be applying the last turn's commands.
                    Processors.awaitRest(seconds: load == .single ? 0.1 : 0.5)
                    figures[index].append(
                        try load.measure(command, at: store, seconds: seconds, earlier: earlier, &uses[index])
                    )
                }
            }
            if load != .single {
                useRows += zip(stores, uses).map { [command.rawValue, load.rawValue, $0.label] + $1.cells }
            }
            for place in places.cases {
                let here = zip(stores, figures).filter { store, _ in store.isPeer || store.place == place }
                table.add(load, command, at: place, Dictionary(here.map { ($0.name, $1) }) { first, _ in first })
            }
        }
        progress.finish()
        let uses = BenchmarkReport.Detail(
            title: "Processor time per command in microseconds",
            columns: ["command", "load", "store"] + ProcessorUse.columns,
            rows: useRows
        )
        let report = BenchmarkReport(
            "redis replicated",
            versions: peers.map(\.version),
            [
                "appendonly": noAppendOnly ? "no" : "everysec", "threads": threads.map(String.init) ?? "default",
                "rounds": rounds, "seconds": seconds,
            ],
            details: table.details + (useRows.isEmpty ? [] : [uses]),
            breaches: table.breaches
        )
        try output.finish(report, Thresholds())
    }
}

/// One table for each load, with Vencejo's figure, those of the others, the ratios and the goal.
struct ReplicatedTable {
    private let others: [String]
    private var rows: [ReplicatedLoad: [[String]]] = [:]
    private var verdicts = Verdicts()

    init(others: [String]) { self.others = others }

    /// `rounds` has the figures of each round by the name of the store.
    mutating func add(
        _ load: ReplicatedLoad,
        _ command: BenchmarkCommand,
        at place: ReplicatedStore.Place,
        _ rounds: [String: [Double]]
    ) {
        func cell(_ value: Double?) -> String { value.map(format) ?? "" }
        func ratio(to name: String) -> Double? { medianRatio(rounds["vencejo"] ?? [], rounds[name] ?? []) }
        let own = rounds["vencejo"] ?? []
        var row = [command.rawValue, place.rawValue, cell(median(own)), "\(cell(own.min())) to \(cell(own.max()))"]
        for name in others { row += [cell(median(rounds[name] ?? [])), cell(ratio(to: name))] }
        row += verdicts.cells(ratio(to: "redis"), load.goal(command, at: place), unit: "x redis")
        rows[load, default: []].append(row)
    }

    var details: [BenchmarkReport.Detail] {
        let ratios: [String] = others.flatMap { [$0, "/ \($0)"] }
        let columns: [String] = ["command", "node", "vencejo", "its rounds"] + ratios + ["goal", "verdict"]
        return ReplicatedLoad.allCases.compactMap { load in
            rows[load].map { BenchmarkReport.Detail(title: load.title, columns: columns, rows: $0) }
        }
    }

    var breaches: [String] { verdicts.breaches }
}
