import Primitives
import RedisBackplane
import Testing

@Suite struct RevocationHoldTests {
    private func at(_ milliseconds: UInt64) -> Instant { Instant.zero + .milliseconds(milliseconds) }

    private func turn(
        _ hold: inout RevocationHold,
        _ time: UInt64,
        lastRead: UInt64? = nil,
        hasMessages: Bool = false,
        isCutOff: Bool = false
    ) -> RevocationHold.Verdict {
        hold.noteTurn(at: at(time), lastRead: at(lastRead ?? time), hasMessages: hasMessages, isCutOff: isCutOff)
    }

    @Test func `only a long gap between turns is a pause, and input waits from then on`() {
        var hold = RevocationHold(at: at(0))
        #expect([900, 1800].map { turn(&hold, $0) } == [.inTouch, .inTouch])
        #expect(hold.defersInputAfter == at(2800))
        #expect([2900, 2910].map { turn(&hold, $0) } == [.hold, .inTouch])
    }

    @Test func `a hold ends with a read that began after it`() {
        var hold = RevocationHold(at: at(0))
        hold.begin(at: at(100))
        hold.noteRead(begunAt: at(99))
        #expect(hold.isHolding && hold.defersInputAfter == .zero)
        hold.noteRead(begunAt: at(100))
        #expect(!hold.isHolding)
    }

    @Test func `a hold ends if Redis does not answer`() {
        var hold = RevocationHold(at: at(0))
        hold.begin(at: at(0))
        let held: [Bool] = [900, 1800, 2700, 3100].map { (time: UInt64) in
            _ = turn(&hold, time)
            return hold.isHolding
        }
        #expect(held == [true, true, true, false])
    }

    @Test func `overdue reads mean an absence, and a hold once messages arrive, except right after a hold`() {
        var hold = RevocationHold(at: at(3000))
        #expect([3400, 3600].map { turn(&hold, $0, lastRead: 1000) } == [.inTouch, .absent])
        #expect(turn(&hold, 3600, lastRead: 1000, hasMessages: true) == .hold)
        hold.begin(at: at(3600))
        for time: UInt64 in [4600, 5600, 6500] { _ = turn(&hold, time, lastRead: 1000) }
        hold.noteRead(begunAt: at(3600))
        let verdicts = [7400, 8300, 8900, 9100].map { turn(&hold, $0, lastRead: 3600, hasMessages: true) }
        #expect(verdicts == [.inTouch, .inTouch, .inTouch, .hold])
    }

    @Test func `a lost link means an absence, but holds nothing back`() {
        var hold = RevocationHold(at: at(0))
        #expect([true, false].map { turn(&hold, 10, hasMessages: true, isCutOff: $0) } == [.absent, .inTouch])
    }
}
