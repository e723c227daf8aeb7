import Primitives
import Testing

@testable import Keys

@Suite("Key categories") struct CategoryTests {
    private static let minute: Int64 = 60_000

    private static func category(
        _ prefix: String,
        ttl: Int64 = 0,
        max: Int64 = 0,
        spread: Int64 = 0
    ) -> KeyCategory {
        KeyCategory(name: prefix, prefix: Array(prefix.utf8), timeToLive: ttl, maxTimeToLive: max, spread: spread)
    }

    private static func pair(_ categories: KeyCategory...) -> PartitionPair {
        var pair = PartitionPair(level: 2)
        pair.log { $0.categories(KeyCategories(categories)) }
        return pair
    }

    @Test("whatever command makes a key without a time to live, it gets that of its category")
    func makesKey() {
        var pair = CategoryTests.pair(CategoryTests.category("c:", ttl: 10 * CategoryTests.minute))
        #expect(pair("SET old 1") == "OK")
        for command in [
            "SET c:a 1", "INCR c:b", "APPEND c:c x", "HSET c:d f 1", "RPUSH c:e x", "SADD c:f x", "ZADD c:g 1 x",
            "XADD c:h 1-1 f v", "PFADD c:i x", "RENAME old c:j", "SETRANGE c:k 3 x", "MSET c:l 1",
            "SINTERSTORE c:m c:f", "EVAL \"return redis.call('set', KEYS[1], 1)\" 1 c:n",
        ] { _ = pair(command) }
        for name in "abcdefghijklmn" { #expect(pair.read("PTTL c:\(name)") == "600000", "c:\(name)") }
        #expect(pair("SET other 1") == "OK" && pair.read("PTTL other") == "-1", "of no category")
        #expect(pair("SET c:a 2 EX 5") == "OK" && pair.read("PTTL c:a") == "5000", "the command's own time counts")
        // A change of a value leaves its time alone, and taking the time away gives it that of the category.
        pair.time += 60_000
        #expect(pair("INCR c:b") == "2" && pair.read("PTTL c:b") == "540000")
        #expect(pair("PERSIST c:b") == "1" && pair.read("PTTL c:b") == "600000")
        pair.time += 600_000
        #expect(pair.read("EXISTS c:b") == "0")
        #expect(pair.owner.encodeSnapshot() == pair.other.encodeSnapshot())
    }

    @Test("no key gets more than the longest time to live, and the longest prefix decides")
    func longest() {
        var pair = CategoryTests.pair(
            CategoryTests.category("c:", max: CategoryTests.minute),
            CategoryTests.category("c:long:", ttl: 5 * CategoryTests.minute)
        )
        for (command, life) in [
            ("SET c:a 1", "60000"), ("SET c:a 1 EX 61", "60000"), ("SET c:a 1 EX 59", "59000"),
            ("EXPIRE c:a 1000", "60000"), ("PERSIST c:a", "60000"), ("PEXPIRE c:a 7", "7"),
        ] {
            _ = pair(command)
            #expect(pair.read("PTTL c:a") == life, "\(command)")
        }
        #expect(pair("SET c:long:a 1") == "OK" && pair.read("PTTL c:long:a") == "300000")
        #expect(pair("SET c:long:a 1 EX 1000") == "OK" && pair.read("PTTL c:long:a") == "1000000")
    }

    @Test("keys that are written together expire at different times, none later than it should")
    func spread() throws {
        var pair = CategoryTests.pair(CategoryTests.category("c:", ttl: 100_000, spread: 20))
        var lives: Set<Int> = []
        for number in 0..<100 {
            #expect(pair("SET c:\(number) 1") == "OK")
            lives.insert(try #require(Int(pair.read("PTTL c:\(number)"))))
        }
        #expect(lives.count > 90)
        #expect(lives.min()! >= 80_000 && lives.min()! < 84_000 && lives.max()! <= 100_000 && lives.max()! > 96_000)
        #expect(pair.owner.encodeSnapshot() == pair.other.encodeSnapshot())
    }

    @Test("the categories are part of the state: a replica that begins with a snapshot gives keys the same times")
    func snapshot() throws {
        var pair = CategoryTests.pair(CategoryTests.category("c:", ttl: 100_000, spread: 50))
        #expect(pair("SET c:a 1") == "OK")
        pair.other = try KeyPartition(partition: PartitionID(0), snapshot: pair.owner.encodeSnapshot())
        #expect(pair("SET c:b 1") == "OK")
        #expect(pair.owner.encodeSnapshot() == pair.other.encodeSnapshot())
        // Without categories, the snapshot is one that earlier builds of this level read.
        pair.log { $0.categories(KeyCategories()) }
        #expect(pair("SET c:b 1") == "OK" && pair.read("PTTL c:b") == "-1")
        pair.other = try KeyPartition(partition: PartitionID(0), snapshot: pair.owner.encodeSnapshot())
        #expect(pair.other.keyspace.categories.rows.isEmpty)
    }

    @Test("hits, misses, expiries and evictions are counted for each category")
    func counts() {
        var pair = CategoryTests.pair(CategoryTests.category("a:"), CategoryTests.category("b:"))
        func counts(_ index: Int) -> [UInt64] {
            let uses = pair.owner.keyspace.statistics.categories[index]
            return [uses.hits, uses.misses, uses.expired, uses.evicted]
        }
        #expect(pair("SET a:1 x PX 5") == "OK" && pair("SET b:1 x EX 9") == "OK")
        for key in ["a:1", "a:1", "a:2", "b:1", "c:1"] { _ = pair.read("GET \(key)") }
        pair.time += 10
        pair.log { $0.expire() }
        pair.limit(-1, "volatile-ttl")
        #expect(pair("DEL nothing") == "0")
        #expect(counts(0) == [2, 1, 1, 0] && counts(1) == [1, 0, 0, 1])
        #expect(pair.owner.keyspace.statistics.total.hits == 3 && pair.owner.keyspace.statistics.total.misses == 2)
        #expect(pair.read(".resetstat") == "OK" && counts(0) == [0, 0, 0, 0])
    }
}
