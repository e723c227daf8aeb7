import Primitives
import Testing

@testable import Keys

@Suite("Cache invalidation") struct InvalidationTests {
    private static func category(_ prefix: String, on sources: String..., patterns: [String] = []) -> KeyCategory {
        let rules = InvalidationRules(patterns: patterns, dependencies: sources)
        return KeyCategory(
            name: prefix,
            prefix: Array(prefix.utf8),
            timeToLive: 0,
            maxTimeToLive: 0,
            spread: 0,
            rules: rules
        )
    }

    private static let categories = KeyCategories([
        category("profile:", on: "user:{id}"), category("profile:vip"),
        category("page:", on: "profile:{id}", patterns: ["page:{id}:*"]),
        category("top:", on: "page:{id}:top"), category("a:", on: "b:{id}"), category("b:", on: "a:{id}"),
        category("item:list", on: "item:*"), category("n:", on: "n:{id}", patterns: ["n:{id}x"]),
    ])

    /// The keys exist before the rules do.
    private func makePair(_ keys: [String]) -> PartitionPair {
        var pair = PartitionPair(level: FeatureLevel.cacheInvalidation)
        let words: [String] = ["MSET"] + keys.flatMap { [$0, "1"] }
        _ = pair.write(.command(database: 0, arguments: words.map { Array($0.utf8) }))
        pair.log { $0.categories(InvalidationTests.categories) }
        return pair
    }

    private func names(_ pair: PartitionPair) -> String {
        pair.owner.keyspace.databases[0].objects.keys.map { String(decoding: $0, as: UTF8.self) }.sorted().joined(
            separator: " "
        )
    }

    private static let changes: [(keys: String, commands: String, left: String)] = [
        ("profile:1 profile:10", "HSET user:1 f v", "profile:10 user:1"),
        ("page:1 page:1:a page:10:a top:1 top:10", "SET user:1 x", "page:1 page:10:a top:10 user:1"),
        ("user:1", "RPUSH page:1:a x;SET page:1:b x;RENAME page:1:b page:2:b;DEL user:1", "page:2:b"),
        ("user:1 profile:1", "SETNX user:1 x;LPUSH user:1 x;GET user:1", "profile:1 user:1"),
        ("user:1 profile:1", "SWAPDB 0 1;SET user:1 x;SWAPDB 0 1", "profile:1 user:1"),
        ("page:1:a", "FLUSHDB;SET user:1 x", "user:1"),
        ("profile:1 profile:* profile:vip", "MSET user:* x user:vip x", "profile:1 profile:vip user:* user:vip"),
        ("page:1:a", "MSET profile:1 x user:1 x", "profile:1 user:1"),
        ("profile:1", "EVAL \"redis.call('set','user:1',1) redis.call('setnx','profile:1',2)\" 0", "profile:1 user:1"),
        ("a:1 b:1 b:2", "INCR a:1", "a:1 b:2"), ("n:1x n:1xx", "SET n:1 x", "n:1 n:1xx"),
        ("item:list", "SET item:1 x", "item:1"), ("item:1", "SET item:list x", "item:1 item:list"),
    ]

    @Test("a change removes exactly its dependents, through chains and cycles, on every replica")
    func dependents() throws {
        for (keys, commands, left) in InvalidationTests.changes {
            var pair = makePair(keys.split(separator: " ").map(String.init))
            for command in commands.split(separator: ";") {
                pair.other = try KeyPartition(partition: PartitionID(0), snapshot: pair.owner.encodeSnapshot())
                _ = pair(String(command))
            }
            #expect(names(pair) == left, "\(commands)")
            #expect(pair.owner.digest == pair.other.digest)
            #expect(pair.owner.keyspace.memoryEstimate == pair.recount(pair.other.keyspace))
        }
    }

    @Test("a chain of dependencies stays in the database of the changed key")
    func chainStaysInItsDatabase() {
        var pair = makePair(["profile:1", "page:1:a", "top:1"])
        let reply = pair.write(.command(database: 1, arguments: KeyspaceSession.split("SET user:1 x")))
        #expect(reply == "OK")
        #expect(names(pair) == "page:1:a profile:1 top:1")
    }

    @Test("a key that expires takes its dependents with it")
    func expiry() {
        var pair = makePair(["other"])
        for command in ["SET user:1 x PX 5", "SET profile:1 x"] { _ = pair(command) }
        pair.time += 10
        pair.log { $0.expire() }
        #expect(names(pair) == "other")
    }

    @Test("what is too much for one entry stays pending, and survives a snapshot")
    func overflow() throws {
        var pair = makePair((0..<17_000).map { "page:1:\($0)" })
        _ = pair("SET user:1 x")
        pair.other = try KeyPartition(partition: PartitionID(0), snapshot: pair.owner.encodeSnapshot())
        try #require(pair.other.pendingInvalidations.count > 0)
        #expect(pair.owner.keyspace.statistics.total.invalidated == 16_385)
        for entry in pair.other.pendingInvalidations.batch(for: 0, after: 0) {
            let batch = try InvalidationStep.batch([entry.invalidation]).withUnsafeBytes { try KeyBatch(decoding: $0) }
            _ = pair.write(batch.items[0])
            pair.log { $0.invalidated(upTo: entry.number, by: 0) }
        }
        #expect(names(pair) == "user:1")
        #expect(pair.other.pendingInvalidations.count == 0)
        for command in ["SET page:1:a x", "SET user:1 y"] { _ = pair(command) }
        #expect(names(pair) == "user:1", "each entry has a budget of its own")
    }

    @Test("only the scan for a category without an index counts as slow")
    func effort() {
        var pair = makePair(["a", "b", "c"])
        let efforts = ["profile:", "profile:vip"].map { prefix in
            InvalidationStep.batch([CategoryInvalidation(category: Array(prefix.utf8), database: nil)])
                .withUnsafeBytes { pair.owner.effort(ofBatch: $0, limit: 100) }
        }
        #expect(efforts == [0, 3])
    }

    @Test("a full queue invalidates the whole category instead of dropping entries")
    func fullQueue() {
        var pending = PendingInvalidations()
        let long = CategoryInvalidation(
            category: [1],
            keys: NamePattern(exactly: Array(repeating: 1, count: 1 << 20)),
            database: 2
        )
        for number: UInt64 in 1...16 { pending.add(long, number: number, for: 0) }
        pending.confirm(upTo: 15, by: 0)
        #expect(
            pending.batch(for: 0, after: 15).map(\.invalidation) == [CategoryInvalidation(category: [1], database: 2)]
        )
        #expect(pending.oldest(for: 0, after: 15) == 1)
    }

    @Test("a category without rules is scanned in bounded steps, which spare longer prefixes and other databases")
    func withoutRules() throws {
        var pair = makePair(["c:a1", "c:a2", "c:b", "c:long:a1", "d"] + (0..<5000).map { "many:\($0)" })
        pair.log { $0.categories(KeyCategories(["c:", "c:long:", "many:"].map { InvalidationTests.category($0) })) }
        func named(_ prefix: String, _ keys: NamePattern? = nil, in database: Int? = nil) -> CategoryInvalidation {
            CategoryInvalidation(category: Array(prefix.utf8), keys: keys, database: database)
        }
        let first = [named("d"), named("c:", NamePattern("c:*1")), named("c:", in: 1)]
        let replies = try [first, [named("c:")], [named("many:")], [named("many:")]].map { step in
            pair.write(try InvalidationStep.batch(step).withUnsafeBytes { try KeyBatch(decoding: $0) }.items[0])
        }
        #expect(replies == ["[3, 1]", "[1, 2]", "[0, 4097]", "[1, 903]"])
        #expect(names(pair) == "c:long:a1 d")
    }
}
