import Primitives
import Testing

@testable import Cluster

@Suite struct LinkFlapsTests {
    private func flaps(_ breaks: [(second: UInt64, incarnation: UInt64)], at second: UInt64) -> Bool {
        var flaps = LinkFlaps()
        for (time, incarnation) in breaks {
            flaps.noteBreak(of: incarnation, maxSilence: .seconds(3), at: Instant.zero + .seconds(time))
        }
        return flaps.isFlapping(at: Instant.zero + .seconds(second))
    }

    @Test("a link flaps from its third break in a row until it has lasted for a while")
    func thirdBreak() {
        #expect(!flaps([(3, 1), (6, 1)], at: 7))
        #expect(flaps([(3, 1), (6, 1), (9, 1)], at: 23))
        #expect(!flaps([(3, 1), (6, 1), (9, 1)], at: 24))
    }

    @Test("restarts of the peer and breaks far apart are not flapping")
    func otherBreaks() {
        #expect(!flaps([(3, 1), (6, 2), (9, 3)], at: 10))
        #expect(!flaps([(3, 1), (6, 1), (30, 1)], at: 31))
    }

    @Test("a link flaps for three times a long limit on silence, and is not up meanwhile")
    func longSilence() {
        var (flaps, row) = (LinkFlaps(), LinkStatistics(name: "b"))
        for _ in 0..<3 { flaps.noteBreak(of: 1, maxSilence: .seconds(10), at: .zero) }
        for (second, isUp): (UInt64, Bool) in [(29, false), (30, true)] {
            row.node = NodeID(1)
            row.isFlapping = flaps.isFlapping(at: Instant.zero + Interval.seconds(second))
            #expect(row.isUp == isUp)
        }
    }
}
