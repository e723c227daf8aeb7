import ArgumentParser

/// Measures the path of one write through three nodes, against the machine's lower bound.
struct Floor: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures what one SET costs each of three nodes, beside bare round trips, writes and syncs.",
        discussion: """
            One client sends one SET at a time. What a process uses while it is idle is subtracted from its costs. The \
            kernel does not count recv and send as read and write calls, so those of a node are for files and for \
            waking threads, whereas those of redis-server include its sockets. Packets need ss, of iproute2. The files \
            are in TMPDIR.
            """
    )

    @Option(help: "Event loops per node; by default as many as a node chooses.")
    var threads: Int?
    @Option(help: "Seconds per round at a store. Bare system calls take a quarter of that.")
    var seconds = 0.6
    @Option(help: "Rounds; the stores and the bare system calls take turns within each.")
    var rounds = 5
    @OptionGroup var servers: ServerOptions
    @OptionGroup var valkey: ValkeyOptions
    @OptionGroup var beside: BesideOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard (1...64).contains(threads ?? 1) else { throw ValidationError("--threads must be 1 to 64") }
        guard rounds > 0, (0.01...60).contains(seconds) else {
            throw ValidationError("--rounds must be at least 1, --seconds 0.01 to 60")
        }
    }

    /// One round at a store, with the costs per command of each process.
    private struct Round {
        var timings: Timings
        var costs: [ProcessCosts]
    }

    func run() throws {
        let workspace = try servers.makeWorkspace()
        defer { withExtendedLifetime(workspace) {} }
        let (peers, programs) = (try valkey.peers(servers), try beside.programs(servers))
        let stores =
            try ReplicatedStore.start(programs, at: [.owner, .other], threads: threads, workspace)
            + peers.map { try ReplicatedStore.start($0, isAppendOnly: true, workspace) }
        var results = [[Round]](repeating: [], count: stores.count)
        var bare: [BarePath: [Timings]] = [:]
        var progress = Progress()
        for round in 0..<rounds {
            for index in stores.turns(in: round) {
                progress.show(stores[index].label, Double(round) / Double(rounds))
                results[index].append(try measure(stores[index]))
            }
            for path in BarePath.allCases {
                progress.show(path.label, (Double(round) + 0.8) / Double(rounds))
                bare[path, default: []].append(try path.measure(seconds: seconds / 4, directory: workspace.path))
            }
        }
        progress.finish()
        var comparison = BesideTable()
        for (own, other) in programs.count > 1 ? [(0, 2), (1, 3)] : [] {
            let medians = [own, other].map { results[$0].map { $0.timings.microseconds(0.5) } }
            comparison.add(stores[own].label, "p50", own: medians[0], beside: medians[1])
            let times = [own, other].map {
                results[$0].map { $0.costs.compactMap { $0.values[.processor] }.reduce(0, +) }
            }
            comparison.add(stores[own].label, "CPU of all nodes", own: times[0], beside: times[1])
        }
        let report = BenchmarkReport(
            "floor",
            versions: peers.map(\.version),
            ["threads": threads.map(String.init) ?? "default", "rounds": rounds, "seconds": seconds],
            details: [latencies(stores, results, bare), costs(stores, results)] + comparison.details
        )
        try output.finish(report, Thresholds())
    }

    private func measure(_ store: ReplicatedStore) throws -> Round {
        let (port, processes) = try store.locate()
        let pipe = try RedisPipe(port: port)
        func write(for seconds: Double) throws -> Timings {
            try BenchmarkCommand.set.timings(seconds: seconds, on: pipe)
        }
        func reading() -> (costs: [ProcessCosts], time: Double) { (ProcessCosts.read(processes), Double(Clock.now())) }
        _ = try write(for: seconds / 10)
        let start = reading()
        Clock.sleep(milliseconds: UInt32(seconds * 300))
        let before = reading()
        let timings = try write(for: seconds)
        // The counters of the client's socket vanish when it is closed.
        let after = withExtendedLifetime(pipe) { reading() }
        let costs = processes.indices.map { index in
            let idle =
                (before.costs[index] - start.costs[index]) * ((after.time - before.time) / (before.time - start.time))
            return (after.costs[index] - before.costs[index] - idle) * (1 / Double(timings.count))
        }
        return Round(timings: timings, costs: costs)
    }

    private func latencies(
        _ stores: [ReplicatedStore],
        _ results: [[Round]],
        _ bare: [BarePath: [Timings]]
    ) -> BenchmarkReport.Detail {
        func row(_ name: String, _ rounds: [Timings], floor: BarePath?) -> [String] {
            let middles = rounds.map { $0.microseconds(0.5) }
            let least = floor.flatMap { bare[$0] }?.map { $0.microseconds(0.5) } ?? []
            return [
                name, format(median(middles) ?? 0), "\(format(middles.min() ?? 0)) to \(format(middles.max() ?? 0))",
                format(median(rounds.map { $0.microseconds(0.99) }) ?? 0), median(least).map(format) ?? "",
                medianRatio(middles, least).map(format) ?? "",
            ]
        }
        let writes = zip(stores, results).map { store, rounds in
            // A master answers without waiting for its replicas.
            let floor: BarePath = store.isPeer ? .roundTrip : store.place == .owner ? .atOwner : .atOtherNode
            return row("SET, \(store.label)", rounds.map(\.timings), floor: floor)
        }
        return BenchmarkReport.Detail(
            title: "Latency in microseconds",
            columns: ["path", "p50", "p50 of the rounds", "p99", "floor", "/ floor"],
            rows: writes + BarePath.allCases.map { row($0.label, bare[$0] ?? [], floor: nil) }
        )
    }

    private func costs(_ stores: [ReplicatedStore], _ results: [[Round]]) -> BenchmarkReport.Detail {
        let counters = ProcessCosts.Counter.allCases
        let rows = zip(stores, results).flatMap { store, rounds in
            let roles =
                store.isPeer
                ? ["master", "replica", "replica"]
                : ["owner", store.place == .owner ? "follower" : "client's node", "follower"]
            return roles.enumerated().map { index, role in
                let cells = counters.map { counter in
                    // A counter that only the idle process raises may come out slightly below zero.
                    median(rounds.compactMap { $0.costs[index].values[counter] }).map { format(max(0, $0)) } ?? ""
                }
                return [store.label, role] + cells
            }
        }
        return .init(title: "Costs of one SET", columns: ["store", "process"] + counters.map(\.rawValue), rows: rows)
    }
}
