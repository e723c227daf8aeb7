import Foundation
import SimulationKit
import TestKit
import Testing

/// The whole cluster under faults, each run determined by its seed. `VENCEJO_SEED` runs one seed only,
/// `VENCEJO_SIMULATION_SEEDS` sets how many.
@Suite("Simulation", .serialized)
struct SimulationTests {
    /// Runs seeds on two threads, which leave the processors to tests that wait for something.
    static func run(_ seeds: [UInt64], _ options: SimulationOptions) async -> [SimulationResult] {
        let threads = [ThreadExecutor(nice: 5), ThreadExecutor(nice: 5)]
        defer { for thread in threads { thread.stop() } }
        return await withTaskGroup(of: SimulationResult.self) { group in
            for (number, seed) in seeds.enumerated() {
                group.addTask(executorPreference: threads[number % 2]) {
                    Simulation(seed: seed, options: options).run()
                }
            }
            return await group.reduce(into: []) { $0.append($1) }.sorted { $0.seed < $1.seed }
        }
    }

    static func seeds(_ quick: Int, thorough: Int) -> [UInt64] {
        let environment = ProcessInfo.processInfo.environment
        if let one = environment["VENCEJO_SEED"].flatMap({ UInt64($0) }) { return [one] }
        let wanted = environment["VENCEJO_SIMULATION_SEEDS"].flatMap { Int($0) } ?? Effort.of(quick, thorough: thorough)
        return (0..<UInt64(wanted)).map { $0 }
    }

    @Test("no fault schedule loses, duplicates, reorders or hides a message")
    func safety() async {
        let seeds = SimulationTests.seeds(30, thorough: 200)
        var seen = SometimesCounts()
        var acknowledged = 0
        for result in await SimulationTests.run(seeds, SimulationOptions()) {
            #expect(result.isGood, "\(result.report)")
            seen.merge(result.sometimes)
            acknowledged += result.acknowledged
        }
        guard seeds.count >= 200 else { return }
        // The runs must have covered the situations that they are meant to test.
        #expect(acknowledged > 100 * seeds.count)
        // These belong to `changedLog`, `restoredDisks`, `restoredMajority` and `tables`.
        let elsewhere: [Sometimes] = [
            .changedLogReplaced, .turnedBack, .caughtUp, .copyRefused, .copyTookOver, .severalTurnedBack,
            .lossToldAtStart, .lossToldLater, .lossReported, .lossAverted, .deadLetter,
        ]
        for event in seen.missing where !(elsewhere + SimulationTests.regionEvents).contains(event) {
            Issue.record("never in \(seeds.count) seeds: \(event.rawValue)")
        }
    }

    private static let regionEvents: [Sometimes] = [
        .switchedOver, .promotedByForce, .followedWithoutCopy, .copiedAgain, .copyAbandoned, .tailSaved,
    ]

    @Test("a standby holds a prefix, a switch-over loses nothing, and no position ever names two messages")
    func regions() async {
        let seeds = SimulationTests.seeds(2, thorough: 60)
        let restoring = SimulationOptions(restoresDisks: true, hasStandby: true)
        var results = await SimulationTests.run(seeds, SimulationOptions(hasStandby: true))
        results += await SimulationTests.run(Array(seeds.prefix(seeds.count / 6)), restoring)
        var seen = SometimesCounts()
        for result in results {
            #expect(result.isGood, "\(result.report)")
            seen.merge(result.sometimes)
        }
        guard seeds.count >= 60 else { return }
        for event in SimulationTests.regionEvents { #expect(seen[event] > 0, "never: \(event.rawValue)") }
    }

    @Test("a core with a quorum makes progress and completes membership changes while the rest stays broken")
    func liveness() async {
        let seeds = SimulationTests.seeds(8, thorough: 35)
        var seen = SometimesCounts()
        var (abandoned, changing) = (0, 0)
        for result in await SimulationTests.run(seeds, SimulationOptions(isLiveness: true)) {
            #expect(result.isGood, "\(result.report)")
            seen.merge(result.sometimes)
            abandoned += result.abandoned
            if result.wasChanging { changing += 1 }
        }
        guard seeds.count >= 35 else { return }
        #expect(abandoned > seeds.count / 2 && changing > seeds.count / 4)
        for event in [Sometimes.nodeJoined, .replaced, .replicaAdded, .replicaRemoved] {
            #expect(seen[event] > 0, "never in \(seeds.count) seeds: \(event.rawValue)")
        }
    }

    @Test("a log that differs from the others' is found and replaced, whoever has it")
    func changedLog() async {
        let seeds = SimulationTests.seeds(4, thorough: 12)
        var seen = SometimesCounts()
        for result in await SimulationTests.run(seeds, SimulationOptions(changesLog: true)) {
            #expect(result.isGood, "\(result.report)")
            seen.merge(result.sometimes)
        }
        #expect(seen[.changedLogReplaced] > seeds.count / 2)
    }

    @Test("nodes whose disks go back in time notice it, and lose nothing that others have acknowledged with them")
    func restoredDisks() async {
        let seeds = SimulationTests.seeds(6, thorough: 20)
        var seen = SometimesCounts()
        for result in await SimulationTests.run(seeds, SimulationOptions(restoresDisks: true)) {
            #expect(result.isGood, "\(result.report)")
            seen.merge(result.sometimes)
        }
        #expect(seen[.turnedBack] > seeds.count / 4 && seen[.caughtUp] > 0)
        guard seeds.count >= 20 else { return }
        #expect(seen[.oldFile] > 0)
        #expect(seen[.copyRefused] > 0 && seen[.copyTookOver] > 0)
        #expect(seen[.severalTurnedBack] > 0 && seen[.lossToldAtStart] > 0 && seen[.lossToldLater] > 0)
    }

    @Test("when most disks go back in time, messages are only lost with a report, and no position is used twice")
    func restoredMajority() async {
        let seeds = SimulationTests.seeds(4, thorough: 12)
        var seen = SometimesCounts()
        for result in await SimulationTests.run(seeds, SimulationOptions(restoresMajority: true)) {
            #expect(result.isGood, "\(result.report)")
            seen.merge(result.sometimes)
        }
        #expect(seen[.lossReported] > 0 && (seen[.lossAverted] > 0 || seeds.count < 12))
    }

    @Test("after faults, presence is exact, no join lacks its leave, and each scheduled message was published once")
    func presence() async {
        let options = SimulationOptions(hasPresence: true, hasSchedule: true)
        for result in await SimulationTests.run(SimulationTests.seeds(6, thorough: 20), options) {
            #expect(result.isGood, "\(result.report)")
        }
    }

    @Test("after faults, tables are what the log says, every visit has ended once, and no dead letter is there twice")
    func tables() async {
        var seen = SometimesCounts()
        for result in await SimulationTests.run(
            SimulationTests.seeds(4, thorough: 30),
            SimulationOptions(hasTables: true)
        ) {
            #expect(result.isGood, "\(result.report)")
            seen.merge(result.sometimes)
        }
        #expect(seen[.deadLetter] > 0)
    }

    @Test("locks that expire are linearizable among slow commands, and no node is ready before it has replayed them")
    func locks() async {
        var seen = SometimesCounts()
        let seeds = SimulationTests.seeds(5, thorough: 40)
        for result in await SimulationTests.run(seeds, SimulationOptions(hasLocks: true)) {
            #expect(result.isGood, "\(result.report)")
            seen.merge(result.sometimes)
        }
        #expect(seen[.slowCommand] > 0 && seen[.keyHistoryJudged] > 0)
    }

    @Test("planted bugs are found", .thorough, arguments: PlantedBug.allCases)
    func planted(bug: PlantedBug) async {
        let limit: UInt64 = 200
        var from: UInt64 = 0
        while from < limit {
            let results = await SimulationTests.run(Array(from..<(from + 4)), SimulationOptions(planted: bug))
            if results.contains(where: { !$0.isGood }) { return }
            from += 4
        }
        Issue.record("\(bug.rawValue) was not found in \(limit) seeds")
    }

    @Test("two runs of a seed are identical")
    func determinism() async {
        for options in [SimulationOptions(), SimulationOptions(isLiveness: true), SimulationOptions(hasPresence: true)]
        {
            let seeds: [UInt64] = Effort.of([3, 10], thorough: [3, 10, 27, 64])
            let first = await SimulationTests.run(seeds, options)
            let second = await SimulationTests.run(seeds, options)
            for (a, b) in zip(first, second) {
                #expect(a.traceHash == b.traceHash, "seed \(a.seed)")
                #expect(a.events == b.events)
                #expect(a.events > 1000)
            }
        }
    }

    @Test("different seeds produce different runs")
    func variety() async {
        let results = await SimulationTests.run([1, 2, 3, 4], SimulationOptions())
        #expect(Set(results.map(\.traceHash)).count == 4)
        #expect(Set(results.map(\.shape)).count == 4)
    }
}
