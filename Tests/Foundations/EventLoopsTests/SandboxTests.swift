import EventLoops
import Glibc
import Locks
import NIOCore
import Primitives
import TestKit
import Testing

@Suite struct SandboxTests {
    private static func processorTime() -> Interval {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return Interval(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
    }

    @Test("a loop whose sandbox refuses newer system calls reads its sockets, keeps its timers, and sleeps between")
    func refusedCalls() async throws {
        let shards = try #require(try Sandbox.run { Shards(count: 1) }, "this process may not be restricted")
        let shard = shards[0]
        let ticks = Lock(0)
        let accepted = Lock(0)
        // There is always a timer ahead: the loop never waits indefinitely.
        try await shard.loop.submit {
            shard.atEveryTick { _, _ in ticks.withLock { $0 += 1 } }
            shard.startTicking(every: .milliseconds(20))
        }.get()
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) { _, _ in
            accepted.withLock { $0 += 1 }
            return nil
        }
        let client = try RawSocket(port: listener.port)
        #expect(blockUntil(within: 5) { accepted.withLock { $0 } == 1 })
        let (before, ticksBefore) = (
            try await shard.loop.submit { SandboxTests.processorTime() }.get(), ticks.withLock { $0 }
        )
        usleep(500_000)
        let after = try await shard.loop.submit { SandboxTests.processorTime() }.get()
        let busy = Interval(nanoseconds: after.nanoseconds - before.nanoseconds)
        #expect(busy < .milliseconds(200), "\(busy.seconds) s of half a second")
        #expect(ticks.withLock { $0 } > ticksBefore + 5)
        withExtendedLifetime(client) {}
        await listener.close()
        try await shards.shutDown()
    }
}
