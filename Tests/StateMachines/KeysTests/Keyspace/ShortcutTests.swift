import Primitives
import RESP
import TestKit
import Testing

@testable import Keys

/// An owner that records shortcuts, and a follower that takes them.
private struct Replicas {
    static let relay = RelayID(rawValue: 9)

    var owner = KeyPartition(partition: PartitionID(0))
    var follower = KeyPartition(partition: PartitionID(0))
    var random: Xoshiro256
    var time: Timestamp = 1_700_000_000_000
    private var recorder = ShortcutRecorder(isEnabled: true)
    private var run: [[UInt8]] = []
    private(set) var sequence: UInt64 = 0

    init(seed: UInt64 = 1) throws {
        random = Xoshiro256(seed: seed)
        try log {
            $0.begin(seed: seed | 1)
            $0.level(FeatureLevel.keyShortcuts)
        }
    }

    @discardableResult
    mutating func log(_ add: (inout KeyEntryWriter) -> Void) throws -> [KeyPartition.Effect] {
        var writer = KeyEntryWriter(timestamp: time, randomSeed: random.next())
        add(&writer)
        run.append(writer.bytes)
        var effects: [KeyPartition.Effect] = []
        try owner.apply(index: owner.applied + 1, data: writer.bytes, into: &effects, noting: &recorder)
        return effects
    }

    /// Logs one entry with these batches, whose relay has all but the last `unconfirmed` earlier replies.
    @discardableResult
    mutating func send(_ batches: [[KeyBatch.Item]], unconfirmed: UInt64 = 0) throws -> [KeyPartition.Effect] {
        let first = sequence
        sequence += UInt64(batches.count)
        return try log { writer in
            for (number, items) in zip(first..., batches) {
                var batch = KeyBatch(kind: .commands)
                (batch.items, batch.ticket) = (items, number + 1)
                let seen = first - min(first, unconfirmed)
                writer.batch(relay: Self.relay, sequence: number, acknowledgedBelow: seen, batch.encoded()[...])
            }
        }
    }

    mutating func send(_ lines: String...) throws {
        try send([lines.map { .command(database: 0, arguments: KeyspaceSession.split($0)) }])
    }

    /// Lets the follower apply the run, compares both states, and returns the number of shortcuts that it took.
    @discardableResult
    mutating func endRun(_ comment: Comment? = nil) throws -> Int {
        let first = follower.applied + 1
        var reader = ShortcutReader(owner.takeShortcuts(of: &recorder, first: first), first: first)
        var effects: [KeyPartition.Effect] = []
        for data in exchange(&run, with: []) {
            try follower.apply(index: follower.applied + 1, data: data, into: &effects, taking: &reader)
        }
        let agree = owner.encodeSnapshot() == follower.encodeSnapshot()
        try #require(agree, comment)
        return reader.taken
    }
}

@Suite struct ShortcutTests {
    @Test("a follower skips the reads beside a write, and takes no shortcut for writes alone")
    func reads() throws {
        var replicas = try Replicas()
        try replicas.send("SET a 1", "SET b 2")
        #expect(try replicas.endRun() == 0)
        replicas.time += 5000
        try replicas.send("INCR a", "GET b")
        #expect(try replicas.endRun() == 1)
    }

    @Test("a follower repeats a script's writes without running it")
    func scripts() throws {
        var replicas = try Replicas()
        let line = "EVAL \"return redis.call('incrby', KEYS[1], math.random(9))\" 1 n"
        try replicas.send(line)
        #expect(try replicas.endRun() == 0, "the follower needs the script's source")
        try replicas.send(line)
        #expect(try replicas.endRun() == 1)
    }

    @Test("a read that stores its result is run by the follower too")
    func storingRead() throws {
        var replicas = try Replicas()
        try replicas.send("PFADD visitors ann", "PFCOUNT visitors")
        #expect(try replicas.endRun() == 0)
    }

    @Test("replicas keep up to 4 MiB of a relay's long replies, for a batch that is sent again")
    func keptReplies() throws {
        var replicas = try Replicas()
        let job = [UInt8](repeating: 120, count: 1 << 20)
        let push = KeyBatch.Item.command(database: 0, arguments: KeyspaceSession.split("RPUSH jobs") + [job])
        let pop = KeyBatch.Item.command(database: 0, arguments: KeyspaceSession.split("RPOP jobs"))
        try replicas.send([Array(repeating: push, count: 5)])
        try replicas.send(Array(repeating: [pop], count: 4))
        try replicas.endRun()
        let kept = (1...UInt64(4)).map { sequence -> Bool in
            guard case .repeated(let outcome?) = replicas.follower.relays.verdict(Replicas.relay, sequence) else {
                return false
            }
            return outcome.byteCount > job.count
        }
        #expect(kept == [true, true, true, false])
        try replicas.send([[pop]])
        guard case .repeated(.replied?) = replicas.owner.relays.verdict(Replicas.relay, 5) else {
            Issue.record("confirmed replies do not count")
            return
        }
    }

    @Test("a long reply is skipped only once its relay has confirmed it")
    func longReplies() throws {
        var replicas = try Replicas()
        try replicas.send("SET long \(String(repeating: "x", count: 1000))")
        try replicas.send("INCR n", "GET long")
        #expect(try replicas.endRun() == 0)
        try replicas.send("INCR n", "GET long")
        try replicas.send("INCR n")
        #expect(try replicas.endRun() == 1)
    }

    @Test(
        "whatever the batches do, a follower ends each run with its owner's bytes",
        arguments: 1...UInt64(Effort.of(10, thorough: 200))
    )
    func agreement(seed: UInt64) throws {
        var (replicas, commands) = (try Replicas(seed: seed), RandomCommands(seed: seed))
        var random = Xoshiro256(seed: ~seed)
        let policy = ["noeviction", "allkeys-lru", "volatile-ttl", "allkeys-random", "allkeys-lfu"][Int(seed % 5)]
        let room = replicas.owner.keyspace.memoryEstimate + (seed % 2 == 0 ? 3000 : 1 << 30)
        try replicas.send(".configure maxmemory \(room) maxmemory-policy \(policy)")
        let scripts = [
            "return redis.pcall(unpack(ARGV))",
            "redis.call('set', 'key0', math.random(99) .. redis.call('time')[2]) return redis.call(unpack(ARGV))",
            "redis.setresp(3) redis.pcall('select', 1) redis.pcall(unpack(ARGV)) return redis.pcall(unpack(ARGV))",
            "redis.pcall(unpack(ARGV)) error('after a write')",
        ]
        func call() -> [[UInt8]] {
            let words = random.chance(1, in: 10) ? commands.nonsense() : commands.next()
            guard random.chance(1, in: 3) else { return words }
            let script = ["EVAL", scripts[Int(random.below(UInt64(scripts.count)))], "0"].map { Array($0.utf8) }
            return script + words
        }
        var taken = 0
        for step in 0..<500 {
            replicas.time += random.below(400)
            let batches = (0...random.below(3)).map { _ in
                let calls = (0...random.below(3)).map { _ in (database: 0, arguments: call()) }
                guard random.chance(1, in: 4) else { return calls.map(KeyBatch.Item.command) }
                return [KeyBatch.Item.transaction(watches: [], commands: calls)]
            }
            try replicas.send(batches, unconfirmed: random.below(3))
            if random.chance(1, in: 20) { try replicas.log { $0.expire() } }
            if random.chance(1, in: 3) { taken += try replicas.endRun("step \(step)") }
        }
        #expect(policy == "allkeys-lfu" ? taken <= 1 : taken > 100, "\(taken)")
    }
}
