import Hubs
import Primitives
import Testing

@testable import Node
@testable import NodeMonitoring

@Suite struct OutcomeJudgeTests {
    typealias Round = [Outcomes.Kind: UInt64]

    /// A node whose rounds go as in `OutcomeWatch`.
    private struct Scene {
        var judge = OutcomeJudge()
        var now = Instant.zero + .seconds(1000)

        var state: String { judge.isOut ? "out" : judge.isFailing ? "failing" : "well" }

        mutating func round(_ counts: Round, isProbeLost: Bool = false, hasWitness: Bool = true) {
            judge.note(Outcomes(counts), at: now)
            now = now + OutcomeJudge.round
            guard judge.needsRounds else { return }
            judge.judge(isProbeLost: isProbeLost, at: now)
            if judge.needsWitness(at: now) { judge.hear(hasWitness: hasWitness, at: now) }
        }

        /// Returns the state after each round.
        mutating func play(_ rounds: [Round], isProbeLost: Bool = false, hasWitness: Bool = true) -> String {
            var states: [String] = []
            for counts in rounds {
                round(counts, isProbeLost: isProbeLost, hasWitness: hasWitness)
                states.append(state)
            }
            return states.joined(separator: " ")
        }
    }

    private let bad: Round = [.failed(.timeout): 3, .failed(.noQuorum): 3, .served: 5]
    private let good: Round = [.failed(.timeout): 5, .served: 5]
    private let quiet: Round = [:]

    @Test func `a node leaves after three bad rounds, but not if a good one comes between them`() {
        var scene = Scene()
        let states = scene.play([bad, bad, good, bad, bad, bad, good])
        #expect(states == "well well well well well out well")
    }

    @Test func `refusals and faults that every node shares never make a node suspect`() {
        var scene = Scene()
        let refusals: Round = [.refused(.apiKey): 9, .refused(.token): 9, .failed(.diskFull): 9, .failed(.redis): 9]
        let states = scene.play([refusals, refusals, refusals], isProbeLost: true)
        #expect(states == "well well well")
        #expect(!scene.judge.needsRounds)
    }

    @Test func `without requests, the probe decides when a node leaves and returns`() {
        var scene = Scene()
        scene.judge.suspect()
        let lost = scene.play([quiet, quiet, quiet, quiet], isProbeLost: true)
        let back = scene.play([quiet])
        #expect(lost == "well well out out")
        #expect(back == "well")
        #expect(!scene.judge.needsRounds)
    }

    @Test func `rare requests that all fail add up, unless they are more than a minute apart`() {
        var soon = Scene()
        var late = Scene()
        let states = soon.play([bad, quiet, bad, quiet, bad])
        #expect(states == "well well well well out")
        for _ in 0..<5 {
            _ = late.play([bad, quiet])
            late.now = late.now + .seconds(60)
        }
        let last = late.play([bad])
        #expect(last == "well")
    }

    @Test func `a node that fails again after a good probe stays out longer each time`() {
        var scene = Scene()
        _ = scene.play([bad, bad, bad])
        var absences: [Int] = []
        for _ in 0..<6 {
            var rounds = 0
            while scene.judge.isOut, rounds < 100 {
                scene.round(quiet)
                rounds += 1
            }
            absences.append(rounds)
            for _ in 0..<3 where !scene.judge.isOut { scene.round(bad) }
        }
        #expect(absences == [1, 4, 8, 16, 30, 30])

        // After a good minute, the absences start over.
        _ = scene.play([Round](repeating: quiet, count: 90))
        let states = scene.play([bad, bad, bad, quiet, bad, bad, quiet, quiet, quiet, quiet])
        #expect(states == "well well out well failing out out out out well")
    }

    @Test func `a fault that spreads to all nodes never takes the last one out, and brings the others back`() {
        var nodes = [Scene(), Scene(), Scene()]
        var mostOut = 0
        for second in 0..<30 {
            for index in nodes.indices {
                let hasWitness = nodes.indices.contains { $0 != index && !nodes[$0].judge.isFailing }
                nodes[index].round(second >= index * 5 ? bad : good, hasWitness: hasWitness)
                mostOut = max(mostOut, nodes.count(where: { $0.judge.isOut }))
            }
        }
        #expect(mostOut == 2)
        #expect(nodes.map(\.state) == ["failing", "failing", "failing"])
    }

    @Test func `recent outcomes expire, and the totals stay`() {
        var scene = Scene()
        _ = scene.play([good, good])
        let counts: [UInt64] = [0, 14, 15].map { (seconds: UInt64) in
            scene.judge.recent(at: scene.now + .seconds(seconds))[.served]
        }
        #expect(counts == [10, 5, 0] && scene.judge.total[.served] == 10)
        #expect(scene.judge.total.since(Outcomes([.served: 10])) == Outcomes([.failed(.timeout): 10]))
    }

    @Test func `a strike lasts exactly a minute, unless a request is served`() {
        for (pause, expected) in [(59, "out"), (60, "well")] as [(UInt64, String)] {
            var scene = Scene()
            _ = scene.play([bad, bad])
            scene.now = scene.now + .seconds(pause)
            let state = scene.play([bad])
            #expect(state == expected)
        }
        var scene = Scene()
        let states = scene.play([bad, bad, quiet, [.served: 1], bad, bad, bad])
        #expect(states == "well well well well well well out")
    }

    @Test func `a failing node looks for a witness every three seconds`() {
        var scene = Scene()
        _ = scene.play([bad, bad, bad], hasWitness: false)
        let states = scene.play([bad, bad, bad])
        #expect(states == "failing failing out")
    }
}
