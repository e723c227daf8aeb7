import ArgumentParser

/// The option for a baseline binary, which takes turns with the one under test. Only rounds that follow each other
/// within a second or two are comparable: the speed of a shared machine drifts by more than the effect of a typical
/// change.
struct BesideOptions: ParsableArguments {
    @Option(help: "A baseline vencejo binary, such as the last release, to measure in the same rounds.")
    var beside: String?

    /// Returns the binary under test, followed by the baseline if there is one.
    func programs(_ servers: ServerOptions) throws -> [Program] {
        let own = Program(binary: try servers.findVencejo(), isBeside: false)
        guard let beside else { return [own] }
        guard let other = findExecutable(beside) else { throw BenchError("no vencejo binary at \(beside)") }
        return [own, Program(binary: other, isBeside: true)]
    }
}

/// A vencejo binary that is measured.
struct Program {
    var binary: String
    var isBeside: Bool

    /// Returns the name of a target in the report.
    func label(_ target: String) -> String { isBeside ? "\(target) beside" : target }

    /// Returns the name of a cluster's directory.
    func directory(_ name: String) -> String { isBeside ? "\(name)-beside" : name }
}

extension Collection {
    /// Returns the indices in running order, which varies so that neither binary always runs second.
    func turns(in round: Int) -> [Index] { round % 2 == 0 ? Array(indices) : indices.reversed() }
}

/// The table that compares the binary under test with the baseline.
struct BesideTable {
    private var rows: [[String]] = []

    /// Adds the median of the ratios of each round's two values.
    mutating func add(_ scenario: String, _ figure: String, own: [Double], beside: [Double]) {
        let rounds = ratios(own, beside)
        guard let middle = median(rounds), let least = rounds.min(), let most = rounds.max() else { return }
        let shown = [middle, least, most].map { "\(($0 * 1000).rounded() / 1000)" }
        rows.append([scenario, figure, shown[0], "\(shown[1]) to \(shown[2])"])
    }

    mutating func add(_ scenario: String, own: [FanoutRound.Result], beside: [FanoutRound.Result]) {
        let figures: [(String, (FanoutRound.Result) -> Double)] = [
            ("deliveries/s", { $0.rate }), ("CPU per delivery", { $0.cpuMicroseconds }),
            ("p50", { LatencySummary($0.latency).p50 }), ("p99", { LatencySummary($0.latency).p99 }),
        ]
        for (name, value) in figures { add(scenario, name, own: own.map(value), beside: beside.map(value)) }
    }

    /// Empty if nothing was compared.
    var details: [BenchmarkReport.Detail] {
        guard !rows.isEmpty else { return [] }
        let columns = ["scenario", "figure", "median of the rounds", "range"]
        return [BenchmarkReport.Detail(title: "Divided by the program beside", columns: columns, rows: rows)]
    }
}
