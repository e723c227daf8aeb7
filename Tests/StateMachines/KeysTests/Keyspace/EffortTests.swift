import Keys
import Primitives
import Testing

extension KeyPartition {
    fileprivate func isSlow(entry: [UInt8], limit: Int) -> Bool {
        var keys = self
        return keys.effort(ofEntry: entry, limit: limit) == limit
    }
}

struct EffortTests {
    private var keys = KeyPartition(partition: PartitionID(0))

    /// Each of `list`, `set`, `hash`, `zset` and `stream` has 100 elements, and `few` has one.
    init() throws {
        var writer = KeyEntryWriter(timestamp: 1, randomSeed: 1)
        writer.begin(seed: 1)
        writer.level(3)
        var effects: [KeyPartition.Effect] = []
        try keys.apply(index: 1, data: writer.bytes, into: &effects)
        for number in 1...100 {
            for line in ["RPUSH list #", "SADD set #", "HSET hash # x", "ZADD zset # #", "XADD stream # a b"] {
                try run(line.replacing("#", with: "\(number)"))
            }
        }
        try run("SADD few 1")
    }

    private func arguments(_ line: String) -> [[UInt8]] {
        line.split(separator: " ").map { Array($0.replacing("_", with: " ").utf8) }
    }

    private func entry(_ item: KeyBatch.Item) -> [UInt8] {
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: arguments("GET key")), item]
        var writer = KeyEntryWriter(timestamp: 1, randomSeed: 1)
        writer.uses([(0, Array("list".utf8))])
        writer.forget([RelayID(rawValue: 9)])
        writer.batch(
            relay: RelayID(rawValue: 1),
            sequence: keys.applied,
            acknowledgedBelow: keys.applied,
            batch.encoded()[...]
        )
        return writer.bytes
    }

    private mutating func run(_ line: String) throws {
        var effects: [KeyPartition.Effect] = []
        let data = entry(.command(database: 0, arguments: arguments(line)))
        try keys.apply(index: keys.applied + 1, data: data, into: &effects)
    }

    private func isSlow(_ line: String, limit: Int = 50) -> Bool {
        let alone = keys.isSlow(entry: entry(.command(database: 0, arguments: arguments(line))), limit: limit)
        let watch = KeyBatch.Watch(database: 0, key: [1], version: 300)
        let transaction = entry(.transaction(watches: [watch], commands: [(0, arguments(line))]))
        #expect(keys.isSlow(entry: transaction, limit: limit) == alone, "a transaction is judged by its commands")
        return alone
    }

    @Test("commands that visit many elements are slow")
    func slow() {
        for line in [
            "HGETALL hash", "smembers set", "SUNIONSTORE few few set", "SINTERSTORE few set set", "ZINTER 2 zset set",
            "LRANGE list 0 -1", "LRANGE list -60 1000", "LTRIM list 0 9", "ZRANGESTORE few zset 0 -1",
            "ZRANGEBYSCORE zset -inf +inf", "XRANGE stream - +", "ZRANGE zset -inf inf BYSCORE LIMIT 0 -1", "SORT list",
            ".as 1 +@all HGETALL hash",
            ".sizes x .tell HGETALL hash", "DEL" + String(repeating: " key", count: 50),
        ] { #expect(isSlow(line), "\(line)") }
        #expect(isSlow("KEYS *", limit: 6) && !isSlow("KEYS *", limit: 7))
    }

    @Test("everyday commands on large values are not")
    func quick() {
        for line in [
            "HGET hash 1", "SMEMBERS few", "HGETALL missing", "SINTER set few", "LRANGE list 0 9", "LRANGE list 90 -1",
            "LRANGE list 5 1", "LTRIM list 0 98", "ZREVRANGE zset 0 9 WITHSCORES", "XRANGE stream - + COUNT 5",
            "ZRANGEBYSCORE zset -inf +inf LIMIT 0 5", "ZRANGEBYSCORE zset -inf 3", "ZRANGEBYSCORE zset 0 9999",
            "ZRANGE zset 0 9999 BYSCORE", "LRANGE", "LRANGE list", ".as",
            "LRANGE list -9223372036854775808 -9223372036854775808", "LRANGE list 9223372036854775807 0",
        ] { #expect(!isSlow(line), "\(line)") }
    }

    @Test("a script with a loop is slow until it has run quickly, and again with a much larger argument")
    mutating func scripts() throws {
        let loop = "EVAL for_i=1,ARGV[1]_do_end 0 "
        #expect(!isSlow("EVAL return_1 0") && isSlow(loop + "1"))
        try run(loop + "1")
        #expect(!isSlow(loop + "1"))
        #expect(isSlow(loop + "1000000"))
        try run(loop + "1000000")
        #expect(isSlow(loop + "1000000") && !isSlow(loop + "1"), "short runs do not pay for the long one")
    }

    @Test("a script is slow when its key has grown a lot, until it has been quick with it")
    mutating func grownKey() throws {
        let script = "EVAL return_redis.call('llen',KEYS[1]) 1 list"
        try run(script)
        try run("RPUSH list" + String(repeating: " x", count: 20_000))
        #expect(isSlow(script) && isSlow("EVAL return_redis.call('LRANGE',KEYS[1],0,-1) 1 list"))
        try run(script)
        #expect(!isSlow(script))
    }

    @Test("each slow run that the input does not explain doubles the quick runs required of a script")
    mutating func probation() throws {
        let script = "EVAL for_i=1,ARGV[1]*1e6_do_end 0 "
        for owed in [2, 4] {
            try run(script + "1")
            for _ in 0..<owed {
                #expect(isSlow(script + "0"))
                try run(script + "0")
            }
            #expect(!isSlow(script + "0"))
        }
    }

    @Test("a very slow run requires hundreds of quick ones, even if a slightly slow one follows")
    mutating func stall() throws {
        let script = "EVAL for_i=1,ARGV[1]*1e6_do_end 0 "
        for millions in ["6", "1"] { try run(script + millions) }
        var quickRuns = 0
        while quickRuns < 5000, isSlow(script + "0") {
            try run(script + "0")
            quickRuns += 1
        }
        #expect((500..<5000).contains(quickRuns))
    }

    @Test("a script without a loop is slow once its commands have visited many elements")
    mutating func slowCalls() throws {
        let script = "EVAL return_redis.call('sunionstore','copy'" + String(repeating: ",'set'", count: 200) + ") 0"
        #expect(!isSlow(script))
        try run(script)
        #expect(isSlow(script))
    }

    @Test("the commands of an entry add up, and a flush counts what it frees")
    mutating func sums() throws {
        let range = (0, arguments("LRANGE list 0 29"))
        #expect(!keys.isSlow(entry: entry(.transaction(watches: [], commands: [range])), limit: 50))
        #expect(keys.isSlow(entry: entry(.transaction(watches: [], commands: [range, range])), limit: 50))
        #expect(!isSlow("FLUSHALL", limit: 1000))
        try run("RPUSH list " + String(repeating: "x", count: 300_000))
        #expect(isSlow("FLUSHALL", limit: 1000))
    }

    @Test("the effort of a command is the number of elements that it visits")
    mutating func visits() throws {
        try run("SETRANGE text 511 x")
        let efforts: KeyValuePairs<String, Int> = [
            "SUNION set few": 101, "SINTER none set": 100, "LRANGE list 1 -2": 98, "LRANGE list 0 100": 100,
            "LTRIM list 0 9": 90, "XRANGE stream - + COUNT 0": 0, "XRANGE stream - + COUNT 101": 100,
            "BITCOUNT text": 2, "LCS text text": 1024, ".run x": 2000,
        ]
        for (line, expected) in efforts {
            let data = entry(.command(database: 0, arguments: arguments(line)))
            #expect(keys.effort(ofEntry: data, limit: 2000) == expected, "\(line)")
        }
    }

    @Test("an entry is cut before a slow batch, and after the batches that reach the limit together")
    func firstPart() {
        var keys = keys
        let cases: [([Int], Int, Int)] = [([25, 25, 1], 2, 50), ([1, 50], 1, 1), ([50, 1], 1, 50), ([9, 9], 2, 18)]
        for (sizes, taken, effort) in cases {
            var writer = KeyEntryWriter(timestamp: 1, randomSeed: 1)
            var ends: [Int] = []
            for size in sizes {
                var batch = KeyBatch(kind: .commands)
                batch.items = [.command(database: 0, arguments: arguments("LRANGE list 1 \(size)"))]
                writer.batch(relay: RelayID(rawValue: 1), sequence: 1, acknowledgedBelow: 1, batch.encoded()[...])
                ends.append(writer.byteCount)
            }
            let (part, sum) = (keys.firstPart(ofEntry: writer.bytes, limit: 50), sizes.reduce(0, +))
            #expect(part.length == ends[taken - 1], "\(sizes)")
            #expect(part.effort == effort, "\(sizes)")
            #expect(keys.effort(ofEntry: writer.bytes, limit: 99) == sum)
        }
    }

    @Test("an entry keeps a bounded amount of garbage for another thread to free")
    mutating func garbage() throws {
        try run("RPUSH big " + String(repeating: "x", count: 8 << 20))
        try run("EVAL for_i=1,20_do_redis.call('copy','big','copy','replace')_end 0")
        #expect(keys.takeGarbage()?.count == 8 && keys.takeGarbage() == nil)
    }
}
