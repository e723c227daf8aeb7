import Admin
import Primitives
import Testing

@testable import Node
@testable import NodeMonitoring
@testable import Rooms

@Suite struct ConsumerJudgeTests {
    /// Surveys one consumer every 30 s. Returns the surveys at which it is stalled.
    private func stalls(_ surveys: [(offset: UInt64, lag: UInt64)], lastUsed: Timestamp? = nil, limit: UInt64 = 50)
        -> [Int]
    {
        var judge = ConsumerJudge(limit: .seconds(limit))
        return surveys.indices.filter { number in
            let now = Timestamp(1_000_000 + number * 30_000)
            let consumer = LaggingConsumer(
                id: LaggingConsumer.ID(room: RoomName("orders"), name: Array("billing".utf8)),
                offset: surveys[number].offset,
                lag: surveys[number].lag,
                lastUsed: lastUsed ?? now
            )
            return !judge.judge([consumer], at: now).isEmpty
        }
    }

    @Test func `a consumer that has been idle for long is stalled once a message has waited through two surveys`() {
        #expect(stalls([(7, 1), (7, 1), (8, 1)], lastUsed: 0) == [1])
    }

    @Test func `a consumer that acknowledges is stalled while it is further behind than the limit`() {
        #expect(stalls([(0, 100), (30, 170), (60, 240), (99, 300), (100, 400)]) == [2, 3])
        #expect(stalls([(0, 100), (100, 100), (200, 100), (300, 100)]).isEmpty)
    }

    @Test func `a long backlog counts after two minutes, whatever the limit`() {
        #expect(stalls(Array(repeating: (0, 100), count: 6), limit: 3600) == [4, 5])
        #expect(stalls(Array(repeating: (0, 99), count: 6), limit: 3600).isEmpty)
    }
}
