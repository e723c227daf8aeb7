import Primitives
import Testing

@testable import Keys

@Suite struct RepartitionTests {
    /// Returns the new partitions as a node would read them.
    private func move(_ old: [KeyPartition], to count: Int) throws -> [Keyspace] {
        var plan = KeyRepartition(from: old.count, to: count)
        for partition in old { plan.note(partition) }
        var result: [Keyspace] = []
        for number in 0..<count {
            var new = plan.makePartition(PartitionID(0), number: number, index: 1, seed: 5)
            for source in plan.sources(of: number) {
                var partition = old[source]
                new.copyKeys(from: plan.source(source, from: &partition))
            }
            let read = try KeyPartition(partition: PartitionID(0), snapshot: new.encodeSnapshot())
            #expect(read.keyspace.keyBytes == new.keyspace.keyBytes)
            result.append(read.keyspace)
        }
        return result
    }

    @Test("keys move to the partition of their slot and still expire", arguments: 1...KeyCommands.all.newestLevel)
    func split(level: UInt16) throws {
        var pair = PartitionPair(level: level)
        for number in 0..<40 { _ = pair("SET k\(number) v PX 1000") }
        var total = 0
        for (number, var keys) in try move([pair.owner], to: 4).enumerated() {
            let share = KeyShare(partition: number, of: 4)
            let strays = keys.databases[0].objects.keys.filter { !share.contains($0) }
            #expect(strays.isEmpty)
            total += keys.keyCount(0)
            keys.now += 1000
            _ = keys.expireDue(limit: 100)
            #expect(keys.keyCount(0) == 0)
        }
        #expect(total == 40)
    }

    @Test("a merged partition has all scripts, the later clock, and no key whose invalidation was on its way")
    func merge() throws {
        let level = KeyCommands.all.newestLevel
        var first = PartitionPair(level: level)
        var second = PartitionPair(seed: 2, level: level)
        let rules = InvalidationRules(patterns: [], dependencies: ["user:{id}"])
        let prefix = Array("page:".utf8)
        let pages = KeyCategory(name: "p", prefix: prefix, timeToLive: 0, maxTimeToLive: 0, spread: 0, rules: rules)
        first.log { $0.categories(KeyCategories([pages])) }
        second.log { $0.categories(KeyCategories([pages])) }
        second.time += 5000
        _ = first("EVAL \"return redis.call('set','page:1',1)\" 0")
        _ = second("EVAL \"return redis.call('set','page:2',1)\" 0")
        first.owner.keyspace.dependencies.pending.add(
            CategoryInvalidation(category: prefix, database: 0),
            number: 1,
            for: 1
        )
        let keys = try move([first.owner, second.owner], to: 1)[0]
        #expect(keys.databases[0].objects.keys == [Array("page:1".utf8)])
        #expect(keys.scripts.count == 2)
        #expect(keys.now == Int64(second.time))
    }
}
