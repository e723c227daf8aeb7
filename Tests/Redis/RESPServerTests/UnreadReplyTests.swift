import Hubs
import Primitives
import Testing

@testable import RESPServer

@Suite struct UnreadReplyTests {
    private static let limit = 1 << 20

    /// Returns the millisecond at which a client is disconnected, if that happens within ten seconds.
    private func disconnection(unread: Int, readPerTick: Int, ticks: [UInt64] = Array(1...1000)) -> UInt64? {
        var replies = UnreadReplies(ReplyMemory(limit: UnreadReplyTests.limit))
        var queued = unread * UnreadReplyTests.limit
        replies.note(1, queued: queued, written: queued, at: .zero)
        return ticks.map { $0 * 10 }.first { milliseconds in
            let now = Instant.zero + .milliseconds(milliseconds)
            queued -= readPerTick
            replies.tick(at: now)
            replies.note(1, queued: queued, at: now)
            return replies.isInTheWay(1)
        }
    }

    @Test func `a client that reads nothing has less time the more others wait for it`() {
        #expect([1, 2, 3].map { disconnection(unread: $0, readPerTick: 0) } == [nil, 5010, 1010])
    }

    @Test func `a client that reads is disconnected only before writes would time out`() {
        #expect([2, 3].map { disconnection(unread: $0, readPerTick: 100) } == [nil, 5020])
    }

    @Test func `a stall of the shard does not count against a client`() {
        #expect(disconnection(unread: 3, readPerTick: 0, ticks: [1, 800]) == nil)
    }

    @Test func `a long reply counts until it is written, or for two ticks if nobody writes it`() {
        let memory = ReplyMemory(limit: UnreadReplyTests.limit)
        let long = KeyOutcome.replied(Array(repeating: 0, count: 3 * UnreadReplyTests.limit))
        memory.noteArrival(of: .replied([1, 2, 3]))
        #expect(memory.bytes == 0)
        memory.noteArrival(of: long)
        #expect(memory.isOverdrawn)
        memory.releaseArrivals()
        #expect(memory.bytes == 0)
        memory.noteArrival(of: long)
        memory.tick()
        #expect(memory.isOverdrawn)
        memory.tick()
        #expect(memory.bytes == 0)
    }
}
