import Primitives
import RedisBackplane
import Testing

@Suite struct RevocationHoldTests {
    private func at(_ milliseconds: UInt64) -> Instant { Instant.zero + .milliseconds(milliseconds) }

    @Test func `only a long gap between turns is a pause, and input waits from then on`() {
        var hold = RevocationHold(at: at(0))
        #expect([900, 1800].map { hold.noteTurn(at: at($0)) } == [false, false])
        #expect(hold.defersInputAfter == at(2800))
        #expect([2900, 2910].map { hold.noteTurn(at: at($0)) } == [true, false])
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
            _ = hold.noteTurn(at: at(time))
            return hold.isHolding
        }
        #expect(held == [true, true, true, false])
    }

    @Test func `overdue reads mean a stalled link, except right after a hold`() {
        var hold = RevocationHold(at: at(0))
        #expect([3400, 3600].map { hold.suspectsStall(lastRead: at(1000), at: at($0)) } == [false, true])
        hold.begin(at: at(3600))
        _ = hold.noteTurn(at: at(6500))
        hold.noteRead(begunAt: at(3600))
        #expect([6600, 9100].map { hold.suspectsStall(lastRead: at(3600), at: at($0)) } == [false, true])
    }
}
