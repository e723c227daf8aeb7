import Primitives
import Testing

@testable import EventLoops

@Suite struct BusyPollingTests {
    @Test("a loop polls for input only after several short waits in a row")
    func afterShortWaits() {
        var polling = BusyPolling()
        for _ in 1..<BusyPolling.row {
            polling.waited(BusyPolling.limit)
            #expect(!polling.isWorthwhile(at: .zero))
        }
        polling.waited(BusyPolling.limit + .microseconds(1))
        for _ in 1..<BusyPolling.row { polling.waited(.microseconds(1)) }
        #expect(!polling.isWorthwhile(at: .zero))
        for _ in 1...100 {
            polling.waited(.microseconds(1))
            #expect(polling.isWorthwhile(at: .zero))
        }
        polling.waited(.milliseconds(1))
        #expect(!polling.isWorthwhile(at: .zero))
    }

    @Test("a loop that is preempted while polling sleeps instead, and backs off until that stops")
    func besideComputation() {
        var (polling, now) = (BusyPolling(), Instant.zero)
        for _ in 0..<BusyPolling.row { polling.waited(.microseconds(1)) }
        /// Returns the milliseconds of the pause that follows.
        func look(for time: Interval) -> Int {
            polling.polled(from: now, to: now + time)
            now = now + time
            var pause = 0
            while !polling.isWorthwhile(at: now) { (now, pause) = (now + .milliseconds(1), pause + 1) }
            return pause
        }
        #expect(look(for: BusyPolling.limit * 2) == 0)
        let pauses = (0..<13).map { _ in look(for: .milliseconds(3)) }
        #expect(pauses.prefix(3) == [2, 4, 8] && pauses.suffix(2) == [4000, 4000])
        #expect((0..<3000).allSatisfy { _ in look(for: .microseconds(20)) == 0 })
        #expect(look(for: .milliseconds(3)) == 2)
    }
}
