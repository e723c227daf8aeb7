/// The outcome of one run.
package struct SimulationResult: Codable, Sendable {
    /// Violated guarantees. Empty if the run passed.
    package var failures: [String]
    package var sometimes = SometimesCounts()
    /// Equal for two runs of a scenario.
    package var traceHash: UInt64 = 0
    package var events: UInt64 = 0
    package var acknowledged = 0
    package var virtualMilliseconds: UInt64 = 0
    /// The clusters that the seed has drawn.
    package var shape = ""

    /// For a run that has ended without a result of its own.
    package init(failures: [String]) { self.failures = failures }

    package var isGood: Bool { failures.isEmpty }

    /// What broke, and how to repeat it.
    package func report(_ scenario: Scenario) -> String {
        """
        seed \(scenario.seed) has failed\(shape.isEmpty ? "" : " (\(shape))"):
        \(failures.joined(separator: "\n"))
        repeat it with: \(scenario.command)
        """
    }
}

/// What a number of runs have reached.
package struct Coverage {
    package private(set) var sometimes = SometimesCounts()
    /// In how many runs with faults two features were both used, by their places in `Feature.allCases`.
    private var meetings = Array(repeating: Feature.allCases.map { _ in 0 }, count: Feature.allCases.count)

    package init() {}

    package mutating func add(_ result: SimulationResult, of scenario: Scenario) {
        sometimes.merge(result.sometimes)
        guard result.sometimes[.faultInjected] > 0 else { return }
        let used = Feature.allCases.enumerated().filter { scenario.has($1) && result.sometimes[$1.witness] > 0 }
        for (a, _) in used { for (b, _) in used { meetings[a][b] += 1 } }
    }

    /// Each pair of features once, the rarest first.
    package var pairs: [(name: String, runs: Int)] {
        let all = Feature.allCases
        let list = all.indices.flatMap { b in (0..<b).map { a in ("\(all[a]) + \(all[b])", meetings[a][b]) } }
        return list.sorted { $0.1 < $1.1 }
    }
}
