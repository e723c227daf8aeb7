import Primitives
import Testing

@testable import Node
@testable import NodeLimits

@Suite struct LoopLatenessTests {
    @Test("a late tick counts only while the loop finds no time to sleep")
    func saturation() {
        var lateness = LoopLateness()
        func measure(busy: UInt64, late: UInt64, at time: UInt64) -> Interval {
            lateness.measure(busy: .milliseconds(busy), late: .milliseconds(late), at: .zero + .milliseconds(time))
        }
        #expect(measure(busy: 85, late: 5, at: 100) == .zero)
        #expect(!lateness.isSaturated)
        #expect(measure(busy: 180, late: 12, at: 200) == .milliseconds(7))
        #expect(lateness.isSaturated)
        #expect(measure(busy: 181, late: 20, at: 210) == .zero)
        #expect(!lateness.isSaturated)
    }
}
