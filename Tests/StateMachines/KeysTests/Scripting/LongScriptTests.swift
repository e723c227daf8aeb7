import Primitives
import TestKit
import Testing

@testable import Keys

@Suite struct LongScriptTests {
    @Test func `a script may run for longer from level 7 on, and an earlier log keeps its limit`() {
        var (former, current) = (KeyspaceSession(level: 6), KeyspaceSession())
        // A comparison counts by the length of its strings, although it ends at their first bytes.
        let script = """
            EVAL "local a, b = ('a'):rep(16e5), ('b'):rep(16e5) for i = 1, 1500 do local _ = a < b end return 1" 0
            """
        #expect(former(script).contains("more than 100000000 instructions script:"))
        #expect(current(script) == "1")
    }

    @Test func `the limit of the log survives a snapshot, applies to functions, and brings more memory`() throws {
        var writer = KeyEntryWriter(timestamp: 1, randomSeed: 1)
        writer.begin(seed: 1)
        writer.level(FeatureLevel.longScripts)
        writer.scriptInstructions(4_000_000_000)
        var partition = KeyPartition(partition: PartitionID(0))
        var effects: [KeyPartition.Effect] = []
        try partition.apply(index: 1, data: writer.bytes, into: &effects)
        var redis = KeyspaceSession()
        redis.keys = try KeyPartition(partition: PartitionID(0), snapshot: partition.encodeSnapshot()).keyspace
        #expect(redis("EVAL \"return string.rep('x', 6e8)\" 0").contains("more than 536870912 bytes"))

        redis.keys.scriptInstructions = 5000
        let library = "#!lua name=a\nredis.register_function('f', function() for i = 1, 1e5 do end end)"
        _ = redis(words: ["FUNCTION", "LOAD", library].map { Array($0.utf8) })
        #expect(redis("FCALL f 0").contains("more than 5000 instructions"))
    }

    /// The script makes the calls of BullMQ's `drain()`.
    @Test(.thorough, arguments: [(300_000, Keyspace.initialScriptInstructions), (2_000_000, 4_000_000_000)])
    func `a script removes a long queue of jobs`(jobs: Int, instructions: Int) {
        var redis = KeyspaceSession()
        redis.keys.scriptInstructions = instructions
        func run(_ script: String) -> String { redis(words: ["EVAL", script, "0", "\(jobs)"].map { Array($0.utf8) }) }
        let fill =
            "for i = 1, ARGV[1] do redis.call('hset', 'q:' .. i, 'data', '{}') redis.call('lpush', 'wait', i) end"
        #expect(run(fill) == "nil")
        let drain = """
            local ids = {}
            for _, id in ipairs(redis.call('lrange', 'wait', 0, -1)) do table.insert(ids, id) end
            for _, id in ipairs(ids) do
                local key = 'q:' .. id
                redis.call('hmget', key, 'parentKey', 'deid')
                redis.call('hget', key, 'deid')
                redis.call('del', key, key .. ':logs', key .. ':dependencies', key .. ':processed', key .. ':failed')
            end
            redis.call('ltrim', 'wait', #ids, -1)
            return redis.call('dbsize')
            """
        #expect(run(drain) == "0")
    }
}
