import Glibc
import Locks
import NIOCore
import Primitives
import Synchronization
import Testing

@testable import EventLoops

@Suite struct ShardTests {
    @Test("random numbers do not repeat when more are fetched from the kernel")
    func entropy() {
        var entropy = Entropy()
        #expect(Set((0..<1000).map { _ in entropy.next() }).count == 1000)
    }

    /// Loop-confined notes of a test.
    private final class Notes: @unchecked Sendable {
        var lines: [String] = []
        var runs = 0
    }

    @Test("a tick's work is stepped once and flushed once, after everything that was waiting")
    func endOfTick() throws {
        let shards = Shards(count: 1)
        defer { try? shards.shutDownBlocking() }
        let shard = shards[0]
        let notes = Notes()
        try shard.loop.submit {
            shard.atEndOfTurn(.flush) { notes.lines.append("flush") }
            shard.atEndOfTurn(.step) {
                notes.lines.append("step")
                shard.setNeeds(.flush)
            }
            for number in 1...3 {
                shard.loop.execute {
                    notes.lines.append("input \(number)")
                    shard.setNeeds(.step)
                }
            }
        }.wait()
        #expect(blockUntil { (try? shard.loop.submit { notes.lines.count }.wait()) ?? 0 >= 5 })
        // The first input posts the end of the tick after the other two.
        #expect(
            try shard.loop.submit { notes.lines }.wait() == ["input 1", "input 2", "input 3", "step", "flush"]
        )
    }

    @Test("work that asks for another round lets the loop turn in between")
    func anotherRound() throws {
        let shards = Shards(count: 1)
        defer { try? shards.shutDownBlocking() }
        let shard = shards[0]
        let notes = Notes()
        try shard.loop.submit {
            shard.atEndOfTurn(.step) {
                notes.runs += 1
                if notes.runs < 1000 { shard.setNeeds(.step) }
                // Where the loop does not turn, this has to wait until all rounds are done.
                if notes.runs == 1 { shard.loop.execute { notes.lines.append("other work after \(notes.runs)") } }
            }
            shard.setNeeds(.step)
        }.wait()
        #expect(blockUntil { (try? shard.loop.submit { notes.runs }.wait()) == 1000 })
        #expect(try shard.loop.submit { notes.lines }.wait() == ["other work after 1"])
    }

    @Test("tasks and timers wake a loop that is busy and one that sleeps", .timeLimit(.minutes(1)))
    func wakes() throws {
        let shards = Shards(count: 1)
        defer { try? shards.shutDownBlocking() }
        let loop = shards[0].loop
        for round in 1...3000 {
            // After several short waits, the loop polls for input before it sleeps.
            try loop.submit {}.wait()
            if round % 10 == 0 {
                try loop.scheduleTask(in: .microseconds(Int64(round % 97))) {}.futureResult.wait()
            }
            if round % 100 == 0 { usleep(UInt32(round % 89)) }
        }
    }

    @Test("ticks come at their period with both clocks")
    func ticks() throws {
        let shards = Shards(count: 2)
        defer { try? shards.shutDownBlocking() }
        let seen = Lock<[[Instant]]>([[], []])
        let wall = Lock<[Timestamp]>([])
        let begin = MonotonicClock.now()
        for shard in shards.all {
            try shard.loop.submit {
                shard.startTicking(every: .milliseconds(5))
                shard.atEveryTick { now, time in
                    seen.withLock { $0[shard.index].append(now) }
                    wall.withLock { $0.append(time) }
                }
            }.wait()
        }
        #expect(blockUntil { seen.withLock { $0.allSatisfy { $0.count >= 20 } } })
        for shard in shards.all { try shard.loop.submit { shard.stopTicking() }.wait() }
        let end = MonotonicClock.now()
        for instants in seen.withLock({ $0 }) {
            #expect(instants == instants.sorted())
            #expect(instants.count <= Int((end - begin).milliseconds / 5) + 1)
        }
        let now = WallClock.now()
        #expect(wall.withLock { $0 }.allSatisfy { $0 <= now + 1000 && now < $0 + 60_000 })
        let counts = seen.withLock { $0.map(\.count) }
        usleep(30_000)
        #expect(seen.withLock { $0.map(\.count) } == counts)
    }

    @Test("a stalled loop is seen from another thread, and its lag is recorded")
    func stalls() throws {
        let shards = Shards(count: 2)
        defer { try? shards.shutDownBlocking() }
        for shard in shards.all { try shard.loop.submit { shard.startTicking() }.wait() }
        #expect(blockUntil { shards.all.allSatisfy { $0.pulse.lateness.ticks > 3 } })
        #expect(blockUntil { shards.stalled(longerThan: .milliseconds(150), at: MonotonicClock.now()).isEmpty })

        let isHeld = Atomic<Bool>(true)
        shards[1].loop.execute { while isHeld.load(ordering: .acquiring) { usleep(1000) } }
        let wasSeen = blockUntil {
            shards.stalled(longerThan: .milliseconds(200), at: MonotonicClock.now()).contains(1)
        }
        isHeld.store(false, ordering: .releasing)
        #expect(wasSeen)
        #expect(blockUntil { shards.stalled(longerThan: .milliseconds(150), at: MonotonicClock.now()).isEmpty })
        let lag = shards[1].pulse.lateness
        #expect(lag.max > .milliseconds(150))
        #expect(lag.counts.suffix(3).reduce(0, +) >= 1)
    }

    @Test("a sleeping loop only counts as stalled once its tick is overdue")
    func sleeps() throws {
        let shards = Shards(count: 1)
        defer { try? shards.shutDownBlocking() }
        let shard = shards[0]
        try shard.loop.submit {
            shard.atEveryTick { _, _ in shard.postponeTick(for: .seconds(1000)) }
            shard.startTicking()
        }.wait()
        #expect(blockUntil { shard.pulse.lateness.ticks > 0 })
        let now = try shard.loop.submit { MonotonicClock.now() }.wait()
        #expect(shards.stalled(longerThan: .seconds(1), at: now + .seconds(500)).isEmpty)
        #expect(shards.stalled(longerThan: .seconds(1), at: now + .seconds(1002)) == [0])
    }

    @Test("the time that a loop works is told apart from the time that it waits")
    func busyTime() throws {
        let shards = Shards(count: 1)
        defer { try? shards.shutDownBlocking() }
        let (loop, pulse) = (shards[0].loop, shards[0].pulse)
        let begin = MonotonicClock.now()
        try loop.submit { shards[0].startTicking() }.wait()
        usleep(200_000)
        let ticks = pulse.lateness.ticks
        #expect(blockUntil { pulse.lateness.ticks > ticks })
        let before = pulse.busyTime
        #expect(before.nanoseconds + 100_000_000 < (MonotonicClock.now() - begin).nanoseconds)
        try loop.submit { _ = usleep(300_000) }.wait()
        #expect(blockUntil { pulse.busyTime >= before + .milliseconds(300) })
    }

    @Test("percentiles come from the buckets' bounds")
    func percentiles() {
        var lag = LoopLag()
        #expect(lag.percentile(99) == .zero)
        for _ in 0..<99 { lag.record(.microseconds(300)) }
        lag.record(.milliseconds(1500))
        #expect(lag.ticks == 100)
        #expect(lag.percentile(50) == .milliseconds(1))
        #expect(lag.percentile(99) == .milliseconds(1))
        #expect(lag.percentile(100) == .milliseconds(1500))
        #expect(lag.max == .milliseconds(1500))
        lag.record(.milliseconds(2))
        #expect(lag.percentile(99) == .milliseconds(2), "a bound belongs to its bucket, and a rank is rounded up")
        #expect(lag.total == .microseconds(1_531_700) && lag.max == .milliseconds(1500))
    }

    @Test("a sleeping shard ticks when it is woken or resumed, and a stopped one is not stalled")
    func waking() throws {
        let shards = Shards(count: 1)
        defer { try? shards.shutDownBlocking() }
        let (shard, ticks) = (shards[0], SharedCounter())
        try shard.loop.submit {
            shard.atEveryTick { _, _ in
                ticks.increment()
                shard.postponeTick(for: .seconds(1000))
            }
            shard.startTicking()
        }.wait()
        #expect(blockUntil { ticks.value == 1 })
        shard.loop.execute { shard.wake() }
        #expect(blockUntil { ticks.value == 3 }, "one at once, and one after a period")
        shard.loop.execute { shard.resumeTicking() }
        #expect(blockUntil { ticks.value == 4 })
        try shard.loop.submit { shard.stopTicking() }.wait()
        #expect(shards.stalled(longerThan: .zero, at: .distantFuture).isEmpty)
    }
}
