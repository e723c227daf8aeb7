import ArgumentParser
import Primitives
import SimulationKit

@main
struct Simulate: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Runs the whole cluster in a deterministic simulation, one seed after another.",
        discussion: "Exits with status 1 at the first seed that fails, and prints how to reproduce it."
    )

    @Option(help: "How many seeds to run.")
    var seeds: UInt64 = 1000

    @Option(help: "The first seed.")
    var from: UInt64 = 0

    @Option(help: "Run this one seed only.")
    var seed: UInt64?

    @Flag(help: "Print every event.")
    var trace = false

    @Flag(help: "Faults end only in a core of the nodes.")
    var liveness = false

    @Option(help: "Plant a bug: \(PlantedBug.allCases.map(\.rawValue).joined(separator: ", ")).")
    var plant: String?

    @Flag(help: "At the end, change the bytes of one replica's log.")
    var changeLog = false

    @Flag(help: "Restore one node's disk from images now and then, or start a second process from a clone.")
    var restoreDisks = false

    @Flag(help: "At the end, restore most or all disks from images of different moments.")
    var restoreMajority = false

    @Flag(help: "Add clients that come and go in rooms with presence.")
    var presence = false

    @Flag(help: "Add a backend that schedules and cancels messages.")
    var schedule = false

    @Flag(help: "Add a keyed room, a lifecycle room, a mirror of the keys, and dead letters.")
    var tables = false

    @Flag(help: "Add locks that expire, and slow commands that take their time.")
    var locks = false

    @Flag(help: "Run two regions, and promote either of them now and then.")
    var standby = false

    @Flag(help: "Continue after a failure.")
    var keepGoing = false

    @Flag(help: "Print each seed before it runs.")
    var verbose = false

    @Flag(help: "Run every seed twice and compare.")
    var twice = false

    @Option(help: "Instead of random faults, measure the traffic and a failover of this many nodes.")
    var scale: Int?

    func validate() throws {
        if standby, liveness || changeLog || restoreMajority || presence || schedule || tables || locks || plant != nil
        {
            throw ValidationError("--standby can only be combined with --restore-disks")
        }
        guard (3...200).contains(scale ?? 3) else { throw ValidationError("--scale must be 3 to 200") }
        if presence || schedule || tables || locks || restoreMajority, liveness {
            throw ValidationError(
                "--presence, --schedule, --tables, --locks and --restore-majority need runs in which all faults end"
            )
        }
        if let plant, PlantedBug(rawValue: plant) == nil { throw ValidationError("no such bug: \(plant)") }
    }

    func run() throws {
        if let scale { return try measure(nodes: scale) }
        let options = SimulationOptions(
            isLiveness: liveness,
            planted: plant.flatMap { PlantedBug(rawValue: $0) },
            changesLog: changeLog,
            restoresDisks: restoreDisks,
            restoresMajority: restoreMajority,
            hasPresence: presence,
            hasSchedule: schedule,
            hasTables: tables,
            hasLocks: locks,
            hasStandby: standby,
            isTraced: trace
        )
        if let seed {
            let result = Simulation(seed: seed, options: options).run()
            for line in result.trace { print(line) }
            print(summary(result))
            if !result.isGood { throw ExitCode(1) }
            return
        }
        var total = SometimesCounts()
        var failed = 0
        var virtual: UInt64 = 0
        var events: UInt64 = 0
        var acknowledged = 0
        var abandoned = 0
        var changing = 0
        for seed in from..<(from + seeds) {
            if verbose { print("seed \(seed)") }
            let result = Simulation(seed: seed, options: options).run()
            total.merge(result.sometimes)
            virtual += result.virtualTime.milliseconds
            events += result.events
            acknowledged += result.acknowledged
            abandoned += result.abandoned
            if result.wasChanging { changing += 1 }
            if twice, Simulation(seed: seed, options: options).run().traceHash != result.traceHash {
                print("seed \(seed) is not deterministic")
                throw ExitCode(1)
            }
            if !result.isGood {
                failed += 1
                print(result.report)
                if !keepGoing { throw ExitCode(1) }
            }
        }
        print(
            "\(seeds) seeds, \(failed) failed, \(virtual / 1000) virtual seconds, \(events) events, "
                + "\(acknowledged) acknowledged publishes"
        )
        if liveness { print("  nodes left broken: \(abandoned), with membership changes in progress: \(changing)") }
        for event in Sometimes.allCases { print("  \(event.rawValue): \(total[event])") }
        if failed > 0 { throw ExitCode(1) }
    }

    private func measure(nodes: Int) throws {
        let run = ScaleRun(nodes: nodes, seed: seed ?? from)
        for (name, value) in run.figures { print("\(name) = \(value)") }
        for failure in run.failures { print(failure) }
        if !run.failures.isEmpty { throw ExitCode(1) }
    }

    private func summary(_ result: SimulationResult) -> String {
        let verdict = result.isGood ? "good" : result.report
        return """
            seed \(result.seed): \(result.shape)
            \(result.virtualTime.seconds) virtual seconds, \(result.events) events, \(result.records) records, \
            \(result.acknowledged) acknowledged publishes, trace \(String(result.traceHash, radix: 16))
            \(verdict)
            """
    }
}
