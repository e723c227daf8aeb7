import Foundation
import SimulationKit
import TestKit
import Testing

/// Whole clusters under faults, each run determined by its seed. `VENCEJO_SEED` runs one seed only,
/// `VENCEJO_SIMULATION_SEEDS` sets how many.
@Suite("Simulation", .serialized)
struct SimulationTests {
    /// Runs them on two threads, which leave the processors to tests that wait for something.
    private func run(_ scenarios: [Scenario]) async -> [SimulationResult] {
        let threads = [ThreadExecutor(nice: 5), ThreadExecutor(nice: 5)]
        defer { for thread in threads { thread.stop() } }
        let results = await withTaskGroup(of: (Int, SimulationResult).self) { group in
            for (number, scenario) in scenarios.enumerated() {
                group.addTask(executorPreference: threads[number % 2]) { (number, Simulation(scenario).run()) }
            }
            return await group.reduce(into: []) { $0.append($1) }.sorted { $0.0 < $1.0 }.map(\.1)
        }
        for (scenario, result) in zip(scenarios, results) where !result.isGood {
            Issue.record("\(result.report(scenario))")
        }
        return results
    }

    @Test("no mix of features and faults breaks a guarantee")
    func fixedSeeds() async {
        let environment = ProcessInfo.processInfo.environment
        let count = environment["VENCEJO_SIMULATION_SEEDS"].flatMap { UInt64($0) } ?? Effort.of(50, thorough: 600)
        let seeds = environment["VENCEJO_SEED"].flatMap { UInt64($0) }.map { [$0] } ?? Array(0..<count)
        let all = seeds.map { Scenario(seed: $0) }
        let isQuick = environment["VENCEJO_SIMULATION_SEEDS"] == nil && Effort.of(true, thorough: false)
        let scenarios = isQuick ? Array(all.prefix(12)) : all
        var coverage = Coverage()
        for (scenario, result) in zip(scenarios, await run(scenarios)) { coverage.add(result, of: scenario) }
        // Of the other seeds, the quick run takes those that have a new fault, or a feature that was not used yet.
        var names = Set(scenarios.flatMap(\.names))
        for scenario in all.dropFirst(scenarios.count) {
            let unused = Feature.allCases.filter { coverage.sometimes[$0.witness] == 0 }
            guard unused.contains(where: { scenario.has($0) }) || !names.isSuperset(of: scenario.names) else {
                continue
            }
            names.formUnion(scenario.names)
            for result in await run([scenario]) { coverage.add(result, of: scenario) }
        }
        guard seeds.count >= 50 else { return }
        #expect(Feature.allCases.filter { coverage.sometimes[$0.witness] == 0 } == [])
        guard seeds.count >= 600 else { return }
        #expect(coverage.sometimes.missing == [])
        // A node of a pair of regions hardly ever sleeps. It takes a search of several hundred seeds to find one.
        #expect(coverage.pairs.filter { $0.runs == 0 && $0.name != "standby + idle" }.map(\.name) == [])
    }

    @Test("scenarios that once found a bug pass")
    func formerFailures() async throws {
        let lines = try Checkout.text("Tests/Simulation/failed-seeds.txt")
        let scenarios = try lines.split(separator: "\n").filter { !$0.hasPrefix("#") }.map { line in
            let words = line.components(separatedBy: CharacterSet(charactersIn: " ,"))
            #expect(words.dropFirst().allSatisfy(Scenario.allNames.contains), "\(line)")
            return Scenario(seed: try #require(UInt64(words[0])), only: Array(words.dropFirst()))
        }
        #expect(await run(scenarios).allSatisfy { $0.acknowledged > 0 })
    }

    @Test("two runs of a seed are identical, and different seeds differ")
    func determinism() async {
        let features = Feature.allCases.map { "\($0)" }
        let others = (1...Effort.of(1, thorough: 20)).map { Scenario(seed: $0) }
        let scenarios = [Scenario(seed: 0, only: features + ["kill"])] + others
        let (first, second) = (await run(scenarios).map(\.traceHash), await run(scenarios).map(\.traceHash))
        #expect(first == second)
        #expect(Set(first).count == scenarios.count)
    }

    @Test("pinning a choice leaves the other draws as they were")
    func pins() {
        for seed in 0..<50 as Range<UInt64> {
            let (free, pinned) = (Scenario(seed: seed), Scenario(seed: seed, with: ["locks"], without: ["kill"]))
            #expect(Set(pinned.names) == Set(free.names).union(["locks"]).subtracting(["kill"]))
        }
    }

    @Test("a failing scenario shrinks to the features and faults that it needs")
    func shrinking() {
        let smallest = Scenario(seed: 7, only: Scenario.allNames).shrunk { $0.has(.forcedPromotion) && $0.has(.locks) }
        #expect(smallest.command == "scripts/simulate --seed 7 --only=locks,standby,forcedPromotion")
    }
}
