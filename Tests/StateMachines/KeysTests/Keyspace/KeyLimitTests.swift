import Primitives
import Testing

@testable import Keys

@Suite("Limits and figures of a key partition") struct KeyLimitTests {
    private func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

    @Test("the statistics have each figure in its place, and a reset clears the counters")
    func statistics() {
        var pair = PartitionPair(level: 5)
        for line in ["SET a v", "SET b v EX 9", "SET c v PX 5", "MGET a a x y"] { _ = pair(line) }
        pair.time += 5
        pair.log { $0.expire() }
        #expect(pair.owner.keyspace.statistics.changes == 5, "new keys and expiries are no changes of their own")
        for line in [
            "HSET h f 1 g 2 i 3 j 4 k 5 l 6", "HPEXPIRE h 5 FIELDS 2 f g", "HEXPIRE h 9 FIELDS 1 k",
            "HGETEX h PXAT 1 FIELDS 2 i l", "HSETEX h PXAT 1 FIELDS 1 j 1", "SCRIPT LOAD return", "EVAL return(1) 0",
            ".configure maxmemory 9000000", "BLPOP l 0",
        ] { _ = pair(line, ticket: 7) }
        pair.time += 5
        pair.log { $0.expire() }
        let keys = pair.owner.keyspace
        let empty = String(repeating: ", 0", count: 15)
        let state = "\(keys.statistics.changes), 1, 9000000, \"noeviction\", \(keys.memoryEstimate), 3, 1"
        let replies = [".statistics", ".resetstat", ".statistics"].map { pair.read($0) }
        #expect(replies[0] == "[3, 2, 1, 0, \(state)\(empty)\(empty), 5, 2, 1\(empty)]")
        #expect(replies[2] == "[0, 0, 0, 0, \(state)\(empty)\(empty), 0, 2, 1\(empty)]")
    }

    @Test("the counts of partitions add up, each kind on its own")
    func sums() {
        var counts = KeyUseCounts()
        let events: [KeyUseCounts.Event] = [.hit, .miss, .expiry, .eviction, .invalidation]
        for (index, event) in events.enumerated() { for _ in 0...index { counts.add(event) } }
        var sum = counts
        sum.add(counts)
        let figures: [UInt64] = [sum.hits, sum.misses, sum.expired, sum.evicted, sum.invalidated]
        #expect(figures == [2, 4, 6, 8, 10])
    }

    @Test("100,000 clients may block, and one of them that is woken in vain keeps waiting")
    func waiters() throws {
        var redis = KeyspaceSession()
        redis.client = 1
        _ = redis("BZPOPMIN z 0")
        var other = try #require(redis.keys.waiters.waiters.values.first)
        other.keys = []
        for session: UInt64 in 0..<99_998 { redis.keys.waiters.add(WaiterID(relay: 2, session: session), other) }
        redis.client = 2
        #expect(redis("BLPOP l 0.0001") == "(blocked)")
        #expect(redis.keys.nextTimeout == redis.keys.now + 1, "a short timeout is not rounded to none")
        redis.client = 3
        #expect(redis("BLPOP l 0") == "ERR max number of blocked clients reached")
        _ = redis("SADD z x")
        #expect(redis.keys.waiterCount == 100_000)
    }

    @Test("a blocked reader with CLAIM looks again after 100 ms at the earliest")
    func claimInterval() {
        for (idle, pause): (Int, Int64) in [(1, 100), (101, 101)] {
            var redis = KeyspaceSession()
            redis.client = 1
            _ = redis("XGROUP CREATE s g 0 MKSTREAM")
            _ = redis("XREADGROUP GROUP g c BLOCK 0 CLAIM \(idle) STREAMS s >")
            #expect(redis.keys.nextTimeout == redis.keys.now + pause)
        }
    }

    @Test("without COUNT, a woken reader gets 1,000 entries, XAUTOCLAIM takes 100 and XINFO shows 10")
    func defaultCounts() {
        var redis = KeyspaceSession()
        redis.client = 1
        for line in [
            "XGROUP CREATE s g 0 MKSTREAM", "XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
            "EVAL \"for i = 1, 1001 do redis.call('xadd', 's', i, 'f', '!') end\" 0",
        ] { _ = redis(line) }
        let lines = ["XAUTOCLAIM s g d 0 -"] + ["", "COUNT -1", "COUNT 0"].map { "XINFO STREAM s FULL \($0)" }
        var replies = redis.served()
        for line in lines { replies.append(redis(line)) }
        let counts: [Int] = replies.map { reply in reply.utf8.filter { $0 == UInt8(ascii: "!") }.count }
        #expect(counts == [1000, 100, 10, 10, 1001])
    }

    @Test("an entry removes 1,000 keys that expire or exceed the memory", arguments: [true, false])
    func removals(byExpiry: Bool) {
        var pair = PartitionPair(level: 5)
        _ = pair("EVAL \"for i = 1, 1001 do redis.call('psetex', i, 5, 1) end\" 0")
        if byExpiry { pair.time += 5 } else { _ = pair(".configure maxmemory 1 maxmemory-policy allkeys-random") }
        #expect(pair.owner.mustEvict != byExpiry)
        for left in [1, 0] {
            pair.log { $0.expire() }
            let isDue = pair.owner.isDue(pair.time)
            #expect(pair.owner.keyspace.keyCount(0) == left)
            #expect(isDue == (left > 0))
        }
    }

    @Test("volatile-ttl evicts the nearest deadline of all databases, and parts of commands count as memory")
    func nearestDeadline() {
        var redis = KeyspaceSession()
        for (database, seconds) in [20, 10, 30].enumerated() {
            redis.database = database
            _ = redis("SET k v EX \(seconds)")
        }
        redis.keys.configuration.maxMemoryPolicy = .volatileTTL
        redis.keys.configuration.maxMemory = Int64(redis.keys.memoryEstimate)
        _ = redis.keys.parts.append([1], at: 0, to: WaiterID(relay: 1, session: 1), 0)
        redis.keys.evictIfNeeded(limit: 9)
        let counts = (0..<3).map { redis.keys.keyCount($0) }
        #expect(counts == [1, 0, 1])
    }

    @Test("reads are reported for keys of up to 128 bytes")
    func usedKeys() {
        var uses = UsedKeys()
        for count in [128, 129] { uses.note(0, zeros(count)) }
        let lengths = uses.take().map { $0.key.count }
        #expect(lengths == [128])
    }

    @Test("a poll takes no further reply once it has 1 MiB, and says that the others wait")
    func poll() throws {
        for (missing, last): (Int, UInt8) in [(5, 9), (4, KeyPartition.PollReply.waits.rawValue)] {
            var keys = KeyPartition(partition: PartitionID(0))
            keys.served[WaiterID(relay: 1, session: 1)] = zeros(1_048_576 - missing)
            keys.served[WaiterID(relay: 1, session: 2)] = [9]
            let question = KeyBatch(kind: .poll, tickets: [1, 2]).encoded()
            let outcome = try question.withUnsafeBytes { try keys.read($0, from: RelayID(rawValue: 1), now: 0) }
            var found: UInt8?
            if case .replied(let bytes) = outcome { found = bytes.last }
            #expect(found == last)
        }
    }

    @Test("a description ends after 1 MiB, including the values that are too large to show")
    func descriptions() {
        var pair = PartitionPair(level: 5)
        _ = pair("SETRANGE k 349525 x")
        let rows = pair.read(".describe k k k k").split(separator: "\"").filter { $0 == "string" }
        #expect(rows.count == 3)
    }

    @Test("the forwarding queue is full at 64 MiB, counting the channel and 128 bytes for each message")
    func messages() {
        for (count, isFull) in [(0, false), (1, true)] {
            var queue = ForwardingQueue()
            let payload = zeros(1_048_576 - 130)
            for _ in 0..<63 { queue.add(payload, to: [1, 2]) }
            queue.add(payload, to: zeros(1 + count))
            #expect(queue.isFull == isFull)
        }
    }

    @Test("16 MiB of invalidations wait for each partition, leave in batches of 512 KiB, and free their space")
    func invalidations() {
        var pending = PendingInvalidations()
        let long = CategoryInvalidation(category: [1], keys: NamePattern(exactly: zeros(262_144 - 130)), database: 0)
        for number: UInt64 in 1...65 { pending.add(long, number: number, for: number == 65 ? 1 : 0) }
        let numbers = pending.batch(for: 0, after: 1).map(\.number)
        #expect(numbers == [2, 3])
        #expect(pending.oldest(for: 0, after: 1) == 2)
        pending.confirm(upTo: 1, by: 0)
        pending.add(long, number: 66, for: 0)
        #expect(pending.count == 65)
        pending.add(CategoryInvalidation(category: [1], database: 0), number: 67, for: 0)
        #expect(pending.count == 2)
    }

    @Test("a string of a dump may be as long as the limit, plain or compressed")
    func dumpedStrings() {
        let forms: [[UInt8]] = [[2, 7, 7], [0xc3, 3, 2, 1, 7, 7]]
        for form in forms {
            var fitting = RDBReader(form[...], limit: 2)
            var small = RDBReader(form[...], limit: 1)
            let read = fitting.string()
            let refused = small.string()
            #expect(read == [7, 7])
            #expect(refused == nil)
        }
    }
}
