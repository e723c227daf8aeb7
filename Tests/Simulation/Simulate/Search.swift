import Foundation
import Locks
import SimulationKit

/// Runs many seeds in parallel, and shrinks those that fail.
final class Search: Sendable {
    struct Plan {
        var first: UInt64
        var count: UInt64
        var seconds: Double?
        var jobs: Int
        var keepsGoing = false
        var shrinks = true
        var runsTwice = false
        var isVerbose = false
        var isQuiet = false
    }

    private struct Tally {
        var started: UInt64 = 0
        var isOver = false
        var summary: Summary
        var coverage = Coverage()
        var nextReport = Search.reportSeconds
    }

    private static let reportSeconds = 15.0
    private static let shrinkSeconds = 120.0

    private let plan: Plan
    private let scenario: @Sendable (UInt64) -> Scenario
    private let start = Date()
    private let tally: Lock<Tally>

    init(_ plan: Plan, scenario: @escaping @Sendable (UInt64) -> Scenario) {
        self.plan = plan
        self.scenario = scenario
        tally = Lock(Tally(summary: Summary(firstSeed: plan.first)))
    }

    private var elapsed: Double { Date().timeIntervalSince(start) }

    func run() -> Summary {
        let workers = DispatchGroup()
        for _ in 0..<plan.jobs {
            workers.enter()
            Thread.detachNewThread { [self] in
                while let seed = takeSeed() { examine(scenario(seed)) }
                workers.leave()
            }
        }
        workers.wait()
        return tally.withLock { $0.summary.with($0.coverage, seconds: elapsed) }
    }

    private func takeSeed() -> UInt64? {
        tally.withLock { tally in
            guard !tally.isOver, tally.started < plan.count, elapsed < plan.seconds ?? .infinity else { return nil }
            tally.started += 1
            return plan.first &+ tally.started &- 1
        }
    }

    private func examine(_ scenario: Scenario) {
        if plan.isVerbose { say("running \(scenario.arguments.joined(separator: " "))") }
        var result = SeedProcess.run(scenario)
        let isSound = result.isGood
        if plan.runsTwice, isSound, SeedProcess.run(scenario).traceHash != result.traceHash {
            result.failures = ["two runs of it differ"]
        }
        tally.withLock { tally in
            tally.summary.add(result)
            tally.coverage.add(result, of: scenario)
            if !result.isGood, !plan.keepsGoing { tally.isOver = true }
            guard elapsed >= tally.nextReport else { return }
            tally.nextReport = elapsed + Search.reportSeconds
            progress(tally.summary.with(tally.coverage, seconds: elapsed).progress)
        }
        guard !result.isGood else { return }
        let plant = ProcessInfo.processInfo.environment["VENCEJO_PLANTED"].map { " --plant \($0)" } ?? ""
        var report = result.report(scenario) + plant
        say(report)
        if plan.shrinks, !isSound, let smaller = shrink(scenario) {
            report = smaller + plant
            say("with fewer features and faults, " + report)
        }
        tally.withLock { [report] in $0.summary.failures.append(report) }
    }

    /// Returns the report of the smallest scenario that still fails, or nil if no smaller one was found in time.
    private func shrink(_ scenario: Scenario) -> String? {
        let began = Date()
        var report: String?
        var left = scenario.names.count
        _ = scenario.shrunk { smaller in
            let seconds = Date().timeIntervalSince(began)
            guard seconds < Search.shrinkSeconds, !smaller.names.isEmpty else { return false }
            let time = "\(Int(seconds)) of \(Int(Search.shrinkSeconds)) s"
            progress("shrinking seed \(scenario.seed): \(left) features and faults left after \(time)")
            let result = SeedProcess.run(smaller)
            guard !result.isGood else { return false }
            report = result.report(smaller)
            left = smaller.names.count
            return true
        }
        return report
    }

    private func say(_ line: String) { if !plan.isQuiet { FileHandle.standardOutput.write(Data((line + "\n").utf8)) } }
    private func progress(_ line: String) { FileHandle.standardError.write(Data((line + "\n").utf8)) }
}
