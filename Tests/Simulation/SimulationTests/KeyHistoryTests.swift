import Primitives
import SimulationKit
import Testing

@Suite
struct KeyHistoryTests {
    /// Operations as (client, action, from, to, result); `to` is nil if the outcome is unknown.
    static func violation(_ rows: [(UInt32, KeyHistory.Action, UInt64, UInt64?, UInt64?)]) -> String? {
        let operations = rows.map { client, action, from, to, result in
            KeyHistory.Operation(
                client: client,
                action: action,
                invoked: Instant(nanoseconds: from),
                returned: to.map { Instant(nanoseconds: $0) } ?? .distantFuture,
                result: result
            )
        }
        return KeyHistory(key: "k", operations: operations).violation()
    }

    @Test("the history check finds a stale read, a lost and a doubled increment, and a lost write")
    func violations() {
        #expect(KeyHistoryTests.violation([(1, .set(7), 0, 10, nil), (2, .get, 20, 30, 0)]) != nil)
        #expect(KeyHistoryTests.violation([(1, .increment, 0, 10, 1), (2, .increment, 20, 30, 1)]) != nil)
        #expect(KeyHistoryTests.violation([(1, .increment, 0, 10, 1), (2, .get, 20, 30, 2)]) != nil)
        #expect(
            KeyHistoryTests.violation([(1, .set(7), 0, 10, nil), (1, .set(8), 20, 30, nil), (2, .get, 40, 50, 7)])
                != nil
        )
        #expect(
            KeyHistoryTests.violation([(1, .increment, 0, nil, nil), (2, .get, 5, 8, 1), (2, .get, 9, 12, 0)]) != nil,
            "what was seen once stays"
        )
    }

    @Test("a lock may expire once its time is over, and does not come back")
    func expiry() {
        #expect(KeyHistoryTests.violation([(1, .lock(7), 0, 1, 1), (1, .renew, 2, 9, 1), (2, .get, 4, 5, 0)]) == nil)
        let revived = KeyHistoryTests.violation([
            (1, .lock(7), 0, 1, 1), (1, .renew, 2, 9, 1), (2, .get, 4, 5, 0), (2, .get, 10, 11, 7),
        ])
        #expect(revived != nil)
        for time: UInt64 in [99, 100] {
            let later = Instant(nanoseconds: time)
            var first = KeyHistory.Operation(client: 1, action: .lock(1), invoked: .zero, returned: .zero, result: 1)
            first.keptUntil = Instant(nanoseconds: 100)
            let second = KeyHistory.Operation(client: 2, action: .lock(2), invoked: later, returned: later, result: 1)
            #expect((KeyHistory(key: "k", operations: [first, second]).violation() == nil) == (time == 100))
        }
    }

    @Test("many unanswered writes do not exhaust the search")
    func unanswered() {
        let sets = (1...40).map { (UInt32(1), KeyHistory.Action.set($0), $0, UInt64?.none, UInt64?.none) }
        let violation = KeyHistoryTests.violation(sets + [(2, .get, 50, 60, 7), (2, .get, 70, 80, 0)])
        #expect(violation?.hasPrefix("k is not linearizable") == true)
        let locks = (1...40).map { (UInt32(1), KeyHistory.Action.lock($0), $0, UInt64?.none, UInt64?.none) }
        #expect(KeyHistoryTests.violation(locks + [(2, .lock(50), 50, 60, 0), (2, .get, 70, 80, 7)]) == nil)
        #expect(KeyHistoryTests.violation(locks + [(2, .get, 70, 80, 99)])?.hasPrefix("k is not linearizable") == true)
    }

    @Test("the history check accepts linearizable histories")
    func explained() {
        #expect(
            KeyHistoryTests.violation([(1, .set(7), 0, 30, nil), (2, .get, 10, 20, 0), (2, .get, 21, 29, 7)]) == nil
        )
        #expect(KeyHistoryTests.violation([(1, .increment, 0, nil, nil), (2, .increment, 5, 8, 2)]) == nil)
        #expect(KeyHistoryTests.violation([(1, .increment, 0, nil, nil), (2, .increment, 5, 8, 1)]) == nil)
        #expect(
            KeyHistoryTests.violation([(1, .set(1), 0, nil, nil), (2, .get, 50, 60, 0), (2, .get, 70, 80, 1)]) == nil
        )
    }
}
