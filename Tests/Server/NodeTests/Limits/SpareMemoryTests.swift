import Testing

@testable import Node
@testable import NodeLimits

@Suite struct SpareMemoryTests {
    @Test("after a burst, the log is sealed once and memory is released a few times, but not during writes")
    func lull() {
        var lull = Lull()
        func look(_ worked: Double, _ kibibytes: UInt64) -> String {
            let steps = lull.look(worked: worked, logBytes: kibibytes << 10)
            return steps.sealsLog ? "seal" : steps.releases ? "release" : "-"
        }
        #expect([look(0, 0), look(0, 1000), look(0, 1000)] == ["-", "-", "-"])
        #expect([look(0.1, 3000), look(0.1, 5000), look(1, 5000)] == ["-", "-", "-"])
        #expect((0..<5).map { look(0, 5001 + $0) } == ["seal", "release", "release", "release", "-"])
    }

    @Test("a large heap is trimmed when its slack has grown since the last trim, and otherwise only rarely")
    func trimming() {
        var policy = TrimPolicy()
        func trims(_ slacks: [Int]) -> [Int] { slacks.filter { policy.shouldTrim(slack: $0, threshold: 64) } }
        #expect(trims([63, 200, 201, 100, 163, 164]) == [200, 164])
        #expect(trims(Array(repeating: 164, count: 2 * TrimPolicy.mostRoundsWithoutTrim)).count == 2)
        #expect(trims(Array(repeating: 63, count: 2 * TrimPolicy.mostRoundsWithoutTrim)).isEmpty)
    }

    @Test("a small node releases a few megabytes that were freed without noticeable work")
    func smallNode() { #expect(SpareMemory.threshold(in: 1, worked: 0, residentBytes: 64 << 20) == 2 << 20) }

    @Test("an idle node releases spare memory every round, and a busy one releases large amounts within a minute")
    func rounds() {
        let minute = 60 / SpareMemory.interval
        for first in 1...minute {
            #expect(SpareMemory.threshold(in: first, worked: 0.1, residentBytes: 1 << 30) == 16 << 20)
            for (resident, wanted) in [(100 << 20, 64 << 20), (1600 << 20, 200 << 20)] as [(Int, Int)] {
                let found = (first..<first + minute).compactMap {
                    SpareMemory.threshold(in: $0, worked: 9, residentBytes: resident)
                }
                #expect(found == [wanted, wanted])
            }
        }
    }

    @Test("the log is sealed after exactly 2 MiB, once less than 64 KiB are written between two looks")
    func sealLimits() {
        let cases: [(UInt64, UInt64, Bool)] = [(2047, 2047, false), (1985, 2048, true), (1984, 2048, false)]
        for (first, second, expected) in cases {
            var lull = Lull()
            _ = lull.look(worked: 0, logBytes: first << 10)
            let steps = lull.look(worked: 0, logBytes: second << 10)
            #expect(steps.sealsLog == expected, "\(first)")
        }
    }
}
