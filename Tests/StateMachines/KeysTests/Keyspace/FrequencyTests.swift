import Primitives
import Testing

@testable import Keys

/// The LFU policies. Replies and counts are those of redis-server 7.0.15, unless a test says otherwise.
@Suite("Frequency of use") struct FrequencyTests {
    @Test("a command counts as one use of each key, or as none, as in Redis")
    func counts() throws {
        var redis = KeyspaceSession()
        #expect(redis("SET before 1") == "OK")
        // With this factor, the count is deterministic.
        for (name, value) in [("maxmemory-policy", "allkeys-lfu"), ("lfu-log-factor", "0")] {
            try redis.keys.configurationSet(name, value)
        }
        let rows: [(String, String, Int)] = [
            ("k", "SET k 1", 5), ("k", "SET k 2", 6), ("k", "GET k", 7), ("k", "INCR k", 8), ("k", "APPEND k 1", 9),
            ("k", "SETRANGE k 0 9", 10), ("k", "SET k 7 KEEPTTL", 11),
            ("k", "EXPIRE k 1000", 12), ("k", "PERSIST k", 13), ("k", "TTL k", 13), ("k", "TYPE k", 13),
            ("k", "EXISTS k k", 13), ("k", "TOUCH k", 14), ("k", "GETEX k", 15), ("k", "GETEX k PX 100000", 16),
            ("k", "OBJECT ENCODING k", 16), ("k", "DUMP k", 17), ("k", "SETBIT k 1 1", 18), ("k", "MEMORY USAGE k", 18),
            ("k", "COPY k k2", 19), ("k2", "TYPE k2", 5), ("k3", "RENAME k k3", 20),
            ("h", "HSET h a 1", 5), ("h", "HSET h a 1 b 2", 6), ("h", "HSETNX h a 1", 7), ("h", "HINCRBY h a 1", 8),
            ("h", "HGET h a", 9), ("h", "HDEL h b", 10), ("h", "HLEN h", 11), ("h", "HGETALL h", 12),
            ("l", "RPUSH l a b c", 5), ("l", "LPUSH l a", 6), ("l", "LPUSHX l a", 7), ("l", "LPOP l", 8),
            ("l", "LRANGE l 0 -1", 9), ("l", "LMOVE l m LEFT LEFT", 10), ("m", "TYPE m", 5), ("l", "LSET l 0 a", 11),
            ("l", "LINSERT l BEFORE a b", 12), ("l", "LTRIM l 0 10", 13), ("l", "SORT l ALPHA", 14),
            ("s", "SADD s a b", 5), ("s", "SADD s c", 6), ("s", "SREM s c", 7), ("s", "SISMEMBER s a", 8),
            ("z", "ZADD z 1 a", 5), ("z", "ZADD z 2 a", 6), ("z", "ZINCRBY z 2 a", 7), ("z", "ZRANGE z 0 -1", 8),
            ("x", "XADD x 1-1 a b", 5), ("x", "XADD x 1-2 a b", 6), ("x", "XLEN x", 7), ("x", "XDEL x 1-1", 8),
        ]
        for (key, line, count) in rows {
            _ = redis(line)
            #expect(redis("OBJECT FREQ \(key)") == "\(count)", "\(line)")
        }
        #expect(redis("MOVE k3 3") == "1")
        redis.database = 3
        #expect(redis("OBJECT FREQ k3") == "21")
        #expect(redis("OBJECT FREQ none") == "nil")
    }

    @Test("the errors for the wrong policy, and RESTORE's own count")
    func errors() throws {
        var redis = KeyspaceSession()
        let adjustment =
            "Please note that when switching between policies at runtime LRU and LFU data will take some time to "
            + "adjust."
        #expect(redis("SET k 1") == "OK")
        #expect(
            redis("OBJECT FREQ k")
                == "ERR An LFU maxmemory policy is not selected, access frequency not tracked. \(adjustment)"
        )
        let payload = try #require(redis.keys.peek(0, [107]).map { RedisDump.encode($0) })
        func restore(_ option: String, _ value: String) -> String {
            let head = ["RESTORE", "r", "0"].map { Array($0.utf8) }
            return redis(words: head + [payload, Array(option.utf8), Array(value.utf8)])
        }
        try redis.keys.configurationSet("maxmemory-policy", "volatile-lfu")
        #expect(
            redis("OBJECT IDLETIME k")
                == "ERR An LFU maxmemory policy is selected, idle time not tracked. \(adjustment)"
        )
        #expect(redis("OBJECT IDLETIME none") == "nil")
        #expect(restore("FREQ", "77") == "OK")
        #expect(redis("OBJECT FREQ r") == "77")
        #expect(redis("DEL r") == "1")
        #expect(restore("IDLETIME", "77") == "OK")
        #expect(redis("OBJECT FREQ r") == "5")
        #expect(redis("DEL r") == "1")
        try redis.keys.configurationSet("maxmemory-policy", "allkeys-lru")
        #expect(restore("IDLETIME", "77") == "OK")
        #expect(redis("OBJECT IDLETIME r") == "77")
    }

    /// The table in redis.conf: the count after this many uses.
    @Test(
        "the count rises with the logarithm of the uses",
        arguments: [(0, 1000, 255...255), (1, 1000, 38...60), (10, 1000, 14...22), (10, 100_000, 130...155)]
    )
    func rises(factor: Int64, uses: Int, expected: ClosedRange<UInt8>) {
        var configuration = KeyspaceConfiguration()
        configuration.lfuLogFactor = factor
        var random = Xoshiro256(seed: 3)
        var frequency = UseFrequency(now: 1_700_000_000_000)
        for _ in 0..<uses { frequency.use(configuration, &random) }
        #expect(expected.contains(frequency.count), "\(frequency.count)")
    }

    @Test("the count falls by one for each period without a use, and not at all without a period")
    func falls() throws {
        var redis = KeyspaceSession()
        try redis.keys.configurationSet("maxmemory-policy", "allkeys-lfu")
        try redis.keys.configurationSet("lfu-log-factor", "0")
        #expect(redis("SET k 1") == "OK")
        for _ in 0..<15 { _ = redis("GET k") }
        redis.keys.now += 3 * 60_000
        #expect(redis("OBJECT FREQ k") == "17")
        try redis.keys.configurationSet("lfu-decay-time", "2")
        #expect(redis("OBJECT FREQ k") == "19")
        #expect(redis("GET k") == "\"1\"")
        #expect(redis("OBJECT FREQ k") == "20")
        try redis.keys.configurationSet("lfu-decay-time", "0")
        redis.keys.now += 300 * 60_000
        #expect(redis("OBJECT FREQ k") == "20")
        try redis.keys.configurationSet("lfu-decay-time", "1")
        #expect(redis("OBJECT FREQ k") == "0")
    }

    @Test("a time that an LRU policy has left counts as the first use; a frequency is an old time for an LRU policy")
    func switches() throws {
        let now: Int64 = 1_700_000_000_000
        let configuration = KeyspaceConfiguration()
        let time = UInt32(now / 1000 - 120)
        #expect(UseFrequency(field: time).decayed(to: now, configuration).count == 3)
        let frequency = UseFrequency(count: 255, now: now)
        #expect(UseFrequency(field: frequency.field) == frequency)
        #expect(frequency.field < time)
    }

    @Test("allkeys-lfu: what is used often stays, although other keys were used later; replicas know of reads")
    func evicts() {
        var pair = PartitionPair(level: 2)
        pair.limit(1 << 20, "allkeys-lfu")
        #expect(pair(".configure maxmemory-samples 64") == "OK")
        for number in 0..<200 { #expect(pair("SET old\(number) value") == "OK") }
        for round in 0..<300 {
            for number in 0..<50 { #expect(pair.read("GET old\(number)") == "\"value\"") }
            if round % 50 == 0 { #expect(pair("SET other 1") == "OK") }
        }
        let told = pair.owner.takeUses()
        #expect(told.count < 200, "a few of thousands of reads")
        pair.log { $0.uses(told) }
        for number in 50..<200 { #expect(pair.read("GET old\(number)") == "\"value\"") }
        pair.limit(0, "allkeys-lfu")
        for number in 0..<100 { #expect(pair("SET new\(number) value") == "OK") }
        #expect((0..<50).allSatisfy { pair.read("EXISTS old\($0)") == "1" })
        #expect(pair.owner.keyspace.statistics.total.evicted >= 99)
        #expect(pair.owner.encodeSnapshot() == pair.other.encodeSnapshot())
        // What the owner shows, and what all replicas know.
        let shown = pair.read("OBJECT FREQ old7")
        #expect(shown == pair("OBJECT FREQ old7"))
        #expect((Int(shown) ?? 0) > 8)
    }

    @Test("a key that is read more often than the count falls keeps its count, on all replicas")
    func reads() {
        var pair = PartitionPair(level: 2)
        #expect(pair(".configure maxmemory-policy allkeys-lfu lfu-decay-time 10 lfu-log-factor 1000000") == "OK")
        #expect(pair("SET read 1") == "OK")
        #expect(pair("SET unread 1") == "OK")
        for _ in 0..<100 {
            pair.time += 60_000
            #expect(pair.read("GET read") == "\"1\"")
            #expect(pair("SET other 1") == "OK")
        }
        #expect(pair("OBJECT FREQ read") == "6")
        #expect(pair("OBJECT FREQ unread") == "0")
    }

    @Test("before level 2 there is neither such a policy nor its settings")
    func level() {
        var pair = PartitionPair()
        #expect(
            pair(".configure maxmemory-policy allkeys-lfu").hasSuffix(
                "must be one of the following: volatile-lru, volatile-random, volatile-ttl, allkeys-lru, "
                    + "allkeys-random, noeviction"
            )
        )
        #expect(pair(".configure lfu-log-factor 1").hasPrefix("ERR Unknown option"))
        pair.log { $0.level(2) }
        #expect(pair(".configure maxmemory-policy allkeys-lfu lfu-log-factor 1 lfu-decay-time 7") == "OK")
        #expect(
            pair(".configure maxmemory-policy nope").hasSuffix(
                "must be one of the following: volatile-lru, volatile-lfu, volatile-random, volatile-ttl, allkeys-lru, "
                    + "allkeys-lfu, allkeys-random, noeviction"
            )
        )
        #expect(pair(".configure lfu-log-factor -1").hasSuffix("argument must be between 0 and 2147483647 inclusive"))
        let restored = try? KeyPartition(partition: PartitionID(0), snapshot: pair.owner.encodeSnapshot())
        #expect(restored?.keyspace.configuration == pair.owner.keyspace.configuration)
    }
}
