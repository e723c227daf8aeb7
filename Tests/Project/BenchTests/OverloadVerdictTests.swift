import Testing

@testable import bench

struct OverloadVerdictTests {
    private func verdict(_ change: (inout OverloadVerdict) -> Void = { _ in }) -> OverloadVerdict {
        var verdict = OverloadVerdict(
            factor: 3,
            acceptedShare: 0.3,
            criticalP99: 40,
            unprotectedP99: 900,
            criticalLost: 0,
            undelivered: 0,
            isSettled: true,
            failures: 0,
            recovery: 1,
            afterRecovery: Flood.Tally(accepted: 100),
            limits: (100, 10)
        )
        change(&verdict)
        return verdict
    }

    @Test("each bad measurement fails the run, and misses only its own goal")
    func misses() {
        #expect(verdict().breaches == [])
        let verdicts = [
            verdict { $0.criticalP99 = 101 }, verdict { $0.criticalLost = 1 }, verdict { $0.undelivered = -1 },
            verdict { $0.failures = 1 }, verdict { $0.recovery = nil }, verdict { $0.afterRecovery.rejected = 2 },
        ]
        #expect(verdicts.map(\.breaches) == verdict().goals.map { ["target missed: \($0.name)"] })
        #expect(verdict { $0.afterRecovery.accepted = 0 }.breaches == verdicts[5].breaches)
    }

    @Test("a flood within the capacity, or of which more than 90 % was accepted, is inconclusive")
    func inconclusive() {
        #expect(verdict { $0.acceptedShare = 0.9 }.breaches == [])
        for weak in [verdict { $0.acceptedShare = 0.91 }, verdict { $0.factor = 1 }] {
            #expect(weak.breaches.map { $0.hasPrefix("inconclusive") } == [true])
        }
    }

    @Test("remarks appear only at the goals that a timeout or a weak flood has affected")
    func remarks() {
        func remarked(_ change: (inout OverloadVerdict) -> Void) -> [Int] {
            verdict(change).goals.enumerated().filter { !$0.element.remarks.isEmpty }.map(\.offset)
        }
        #expect(remarked { _ in } == [])
        #expect(remarked { $0.unprotectedP99 = 50 } == [0])
        #expect(remarked { ($0.criticalP99, $0.unprotectedP99) = (200, 50) } == [])
        #expect(remarked { ($0.isSettled, $0.undelivered) = (false, 1) } == [2])
        #expect(remarked { $0.recovery = nil } == [4, 5])
    }
}
