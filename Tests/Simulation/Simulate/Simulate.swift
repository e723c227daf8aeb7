import ArgumentParser
import Foundation
import Primitives
import SimulationKit

@main
struct Simulate: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Runs whole clusters in a deterministic simulation. Each seed draws its features and faults.",
        discussion: """
            Prints the first seed that fails and its command, shrinks it for up to two minutes, and exits with 1.

            Features: \(Feature.allCases.map { "\($0)" }.joined(separator: ", ")).

            Faults: \(Fault.allCases.map { "\($0)" }.joined(separator: ", ")).
            """
    )

    @Option(help: "Search for this long, from a random seed on.")
    var minutes: Double?

    @Option(help: "How many seeds to run. The default is 1000, or as many as fit into --minutes.")
    var seeds: UInt64?

    @Option(help: "The first seed.")
    var from: UInt64?

    @Option(help: "Run this one seed only.")
    var seed: UInt64?

    @Option(help: ArgumentHelp("Switch these features and faults on.", valueName: "a,b"))
    var with = ""

    @Option(help: ArgumentHelp("Switch these features and faults off.", valueName: "a,b"))
    var without = ""

    @Option(help: ArgumentHelp("Switch these on, and all others off.", valueName: "a,b"))
    var only: String?

    @Flag var shorthands: [Shorthand] = []

    @Option(help: "Run a copy of the simulator with this bug: see scripts/find-planted-bugs --list.")
    var plant: String?

    @Flag(help: "Print every event of --seed.")
    var trace = false

    @Option(help: "The virtual second at which --trace begins.")
    var traceFrom = 0.0

    @Flag(help: "Print the result as JSON.")
    var json = false

    @Flag(help: "Continue after a failure.")
    var keepGoing = false

    @Flag(help: "Report a failing seed as it was drawn.")
    var noShrink = false

    @Flag(help: "Print each seed before it runs.")
    var verbose = false

    @Flag(help: "Run every seed twice and compare.")
    var twice = false

    @Option(help: "How many seeds to run at a time.")
    var jobs = ProcessInfo.processInfo.activeProcessorCount

    @Option(help: "Instead of random faults, measure the traffic and a failover of this many nodes.")
    var scale: Int?

    enum Shorthand: String, EnumerableFlag {
        case liveness = "permanent"
        case changeLog = "changedLog"
        case restoreDisks = "restoredDisk,clonedDisk"
        case restoreMajority = "restoredMajority"
        case schedule = "schedules"
        case tables = "tables,lifecycle,mirrors"
        case presence, locks, standby

        static func help(for value: Shorthand) -> ArgumentHelp? { "The same as --with \(value.rawValue)." }
    }

    private func names(_ lists: [String]) -> [String] { lists.flatMap { $0.split(separator: ",").map(String.init) } }

    private func scenario(_ seed: UInt64) -> Scenario {
        let (wanted, unwanted) = (names([with, only ?? ""] + shorthands.map(\.rawValue)), names([without]))
        guard only != nil else { return Scenario(seed: seed, with: wanted, without: unwanted) }
        return Scenario(seed: seed, only: wanted.filter { !unwanted.contains($0) })
    }

    func validate() throws {
        guard (3...200).contains(scale ?? 3) else { throw ValidationError("--scale must be 3 to 200") }
        guard (1...1024).contains(jobs) else { throw ValidationError("--jobs must be 1 to 1024") }
        guard minutes ?? 1 > 0, minutes ?? 1 < 1e6 else { throw ValidationError("--minutes must be above 0") }
        guard seed != nil || !trace else { throw ValidationError("--trace needs --seed") }
        guard seed == nil || minutes == nil else { throw ValidationError("--seed and --minutes exclude each other") }
        guard seeds != 0 else { throw ValidationError("--seeds must be above 0") }
        guard seed == nil || !twice || !trace && !json else {
            throw ValidationError("--twice does not work with --trace or --json of one seed")
        }
        if let both = names([with]).first(where: names([without]).contains) {
            throw ValidationError("\(both) is in both --with and --without")
        }
        if let unknown = names([with, without, only ?? ""]).first(where: { !Scenario.allNames.contains($0) }) {
            throw ValidationError("\(unknown) is neither a feature nor a fault; --help lists them")
        }
    }

    func run() throws {
        if let plant { try runPlanted(plant) }
        if let scale { return try measure(nodes: scale) }
        if let seed, trace || json { return try runHere(scenario(seed)) }
        let first = seed ?? from ?? (minutes == nil ? 0 : UInt64.random(in: 0..<1 << 40))
        let count = seed != nil ? 1 : seeds ?? (minutes == nil ? 1000 : .max)
        var plan = Search.Plan(first: first, count: count, seconds: minutes.map { $0 * 60 }, jobs: jobs)
        plan.keepsGoing = keepGoing
        plan.runsTwice = twice
        plan.isVerbose = verbose
        plan.isQuiet = json
        plan.shrinks = !noShrink && (seed == nil || only == nil)
        let summary = Search(plan) { scenario($0) }.run()
        print(json ? try encode(summary) : seed != nil ? summary.headline : summary.text)
        if !summary.failures.isEmpty || summary.seeds == 0 { throw ExitCode(1) }
    }

    private func encode(_ value: some Encodable) throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        return String(decoding: try encoder.encode(value), as: UTF8.self)
    }

    private func runHere(_ scenario: Scenario) throws {
        // Unbuffered, because an assertion may end the process.
        func show(_ line: String) { FileHandle.standardOutput.write(Data((line + "\n").utf8)) }
        let simulation = Simulation(scenario, trace: Trace(from: traceFrom, to: trace ? show : nil))
        simulation.onProgress = SeedProcess.feedWatchdog
        let result = simulation.run()
        show(json ? try encode(result) : result.isGood ? "seed \(scenario.seed) is good" : result.report(scenario))
        if !result.isGood { throw ExitCode(1) }
    }

    /// Replaces this process with the script of the checkout in which it was built.
    private func runPlanted(_ bug: String) throws {
        let root = #filePath.split(separator: "/").dropLast(4).map { "/\($0)" }.joined()
        let script = root + "/scripts/find-planted-bugs"
        var rest = Array(CommandLine.arguments.dropFirst())
        if let place = rest.firstIndex(of: "--plant") { rest.removeSubrange(place...place + 1) }
        let arguments = [script, bug, "--"] + rest.filter { !$0.hasPrefix("--plant=") }
        execv(script, arguments.map { strdup($0) } + [nil])
        throw ValidationError("--plant needs the checkout's \(script)")
    }

    private func measure(nodes: Int) throws {
        let run = ScaleRun(nodes: nodes, seed: seed ?? from ?? 0)
        for (name, value) in run.figures { print("\(name) = \(value)") }
        for failure in run.failures { print(failure) }
        if !run.failures.isEmpty { throw ExitCode(1) }
    }
}
