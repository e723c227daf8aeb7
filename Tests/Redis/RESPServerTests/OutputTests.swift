import Glibc
import Hubs
import LocalRESP
import Primitives
import TestKit
import Testing

@testable import RESPServer

/// Replies that clients do not read immediately.
@Suite(.ownThread) struct OutputTests {
    @Test("A client gets replies of any length. While it leaves too much unread, its next commands wait")
    func unreadReplies() async throws {
        var settings = RESPSettings()
        settings.normalOutput = RESPSettings.OutputLimit(hard: 200_000, soft: 0, seconds: 0)
        settings.batchCommands = 4
        let server = try await LocalRESPServer.start(settings: settings)
        let (slow, other) = (try RESPClient(server, receiveBuffer: 4096), try RESPClient(server))
        #expect(other("SETRANGE k 299999 x") == ":300000")
        let rounds = 50
        for _ in 0..<rounds {
            slow.send("GET k")
            slow.send("INCR c")
        }
        var (count, before) = ("", "none")
        while count != before {
            before = count
            try await Task.sleep(for: .milliseconds(100))
            count = other("GET c")
        }
        // How many replies the kernel takes depends on how its buffers grow: 17, 23 and more than 24 were seen.
        #expect(try #require(Int(count)) < rounds - 5)
        // Half-close immediately, as `nc` does.
        slow.socket.finish()
        for number in 1...rounds {
            #expect(slow.reply().utf8.count >= 300_000)
            #expect(slow.reply() == ":\(number)")
        }
        #expect(try await server.onLoop { _, edge in edge.metrics.slowNormal } == 0)
        await server.stop()
    }
}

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
