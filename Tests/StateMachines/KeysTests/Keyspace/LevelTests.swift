import Primitives
import RESP
import Testing

@testable import Keys

/// Replicas whose versions know different commands.
@Suite("Feature levels of commands") struct LevelTests {
    private static let next = KeyCommands.all.newestLevel + 1
    private static let frobnicate = Command(
        "frobnicate",
        since: "9.9.9",
        arity: 2,
        flags: [.write, .denyoom],
        keys: [.key([.ow, .update])],
        summary: "Made up for this test.",
        level: next
    ) { (keys, call, reply) in
        keys.store(call.database, call[1], .string([1]))
        reply.ok()
    }
    private static let regroup = Command(
        "xgroup",
        since: "9.9.9",
        arity: -2,
        summary: "",
        subcommands: [Command("xgroup|regroup", since: "9.9.9", arity: 2, summary: "", level: next) { $2.ok() }]
    )
    /// A version that came after this one, with a command and a subcommand that this one does not know.
    private static let newer = KeyCommands(
        Command.onKeys.map { $0.name == "xgroup" ? $0.joined(with: regroup) : $0 } + [frobnicate],
        newestLevel: next
    )

    /// The log of a key partition, applied by replicas of both versions.
    private struct Replicas {
        var old = KeyPartition(partition: PartitionID(1))
        var new = KeyPartition(partition: PartitionID(1), commands: LevelTests.newer)
        var index: LogIndex = 0
        var sequence: UInt64 = 0

        init() throws { try apply { $0.begin(seed: 5) } }

        mutating func apply(_ write: (inout KeyEntryWriter) -> Void) throws {
            var writer = KeyEntryWriter(timestamp: 1_700_000_000_000 + index, randomSeed: 7)
            write(&writer)
            index += 1
            var effects: [KeyPartition.Effect] = []
            try new.apply(index: index, data: writer.bytes, into: &effects)
            try old.apply(index: index, data: writer.bytes, into: &effects)
        }

        /// The replies of both.
        mutating func callAsFunction(_ words: [[UInt8]]) throws -> [String] {
            var batch = KeyBatch(kind: .commands)
            batch.items = [.command(database: 0, arguments: words)]
            sequence += 1
            let number = sequence
            var writer = KeyEntryWriter(timestamp: 1_700_000_000_000 + index, randomSeed: 7)
            writer.batch(
                relay: RelayID(rawValue: 1),
                sequence: number,
                acknowledgedBelow: number,
                batch.encoded()[...]
            )
            index += 1
            var effects: [KeyPartition.Effect] = []
            try new.apply(index: index, data: writer.bytes, into: &effects)
            try old.apply(index: index, data: writer.bytes, into: &effects)
            return effects.compactMap { effect in
                guard case .decided(_, _, .replied(let bytes)) = effect else { return nil }
                return KeyspaceSession.show(bytes)
            }
        }

        mutating func callAsFunction(_ line: String) throws -> [String] { try self(KeyspaceSession.split(line)) }

        var areEqual: Bool { old.encodeSnapshot() == new.encodeSnapshot() }
    }

    @Test("a command that only some replicas know changes no key until all know it; a replica that does not then stops")
    func unknownCommand() throws {
        var replicas = try Replicas()
        for level in 1..<LevelTests.next {
            if level > 1 { try replicas.apply { $0.level(level) } }
            #expect(try replicas("SET a 1") == ["OK", "OK"])
            let refusal = "ERR unknown command 'frobnicate'"
            #expect(try replicas("frobnicate a") == [refusal, refusal])
            #expect(Set(try replicas("XGROUP REGROUP")) == ["ERR unknown subcommand 'REGROUP'. Try XGROUP HELP."])
            #expect(replicas.areEqual)
        }
        let command = LevelTests.frobnicate
        let words = KeyspaceSession.split("frobnicate a")
        let refusal = command.refusal(words, clusterLevel: LevelTests.next - 1)
        let levels = "needs feature level \(LevelTests.next), and the cluster has agreed on \(LevelTests.next - 1)"
        #expect(refusal?.hasPrefix("TRYAGAIN 'frobnicate' \(levels)") == true)
        #expect(command.refusal(words, clusterLevel: LevelTests.next) == nil)
        // Only when no member runs the older version any more. One that is there nevertheless stops here.
        #expect(throws: DecodeError.unknown(field: "feature level of keys", value: UInt64(LevelTests.next))) {
            try replicas.apply { $0.level(LevelTests.next) }
        }
        #expect(replicas.new.keyspace.level == LevelTests.next)
        let after = replicas.new.encodeSnapshot()
        #expect(throws: DecodeError.self) { try KeyPartition(partition: PartitionID(1), snapshot: after) }
        let copy = try KeyPartition(partition: PartitionID(1), snapshot: after, commands: LevelTests.newer)
        #expect(copy.encodeSnapshot() == after && copy.keyspace.level == LevelTests.next)
    }

    @Test("when memory is full, a command that only some replicas know is unknown to all of them")
    func unknownCommandWithoutMemory() throws {
        var replicas = try Replicas()
        #expect(try replicas("SET a 1") == ["OK", "OK"])
        #expect(try replicas(".configure maxmemory 1") == ["OK", "OK"])
        #expect(try replicas("SET b 1").allSatisfy { $0.hasPrefix("OOM ") })
        #expect(try replicas("frobnicate a") == Array(repeating: "ERR unknown command 'frobnicate'", count: 2))
        #expect(replicas.areEqual)
    }

    @Test("before level 2 a replica does and says what version 0.1.0 does, and its snapshot is one that it reads")
    func formerRules() throws {
        var replicas = try Replicas()
        #expect(replicas.old.keyspace.level == 1)
        let hash: [UInt8] = [
            0x0d, 0x18, 0x18, 0, 0, 0, 0x13, 0, 0, 0, 4, 0, 0, 1, 0x66, 3, 1, 0x76, 3, 1, 0x6e, 3, 0xc0, 0x2c, 1, 0xff,
            9, 0, 0x68, 9, 0x2a, 0xd1, 0xe5, 0xc5, 0x87, 0x0b,
        ]
        let restore = [Array("RESTORE".utf8), [107], [48], hash]
        let command = try #require(KeyspaceSession.command(restore))
        #expect(command.level == 1 && command.level(of: restore) == 2)
        #expect(try replicas(restore) == ["ERR Bad data format", "ERR Bad data format"])
        // A reader that waited for a stream which is deleted.
        var redis = KeyspaceSession(level: 1)
        _ = redis("XGROUP CREATE s g $ MKSTREAM")
        redis.client = 1
        #expect(redis("XREADGROUP GROUP g a BLOCK 0 STREAMS s >") == "(blocked)")
        redis.client = nil
        _ = redis("DEL s")
        #expect(redis.served() == ["1: UNBLOCKED the stream key no longer exists"])
        var writer = ByteWriter()
        redis.keys.encodeSnapshot(into: &writer)
        #expect(writer.bytes[0] == 2, "the form of version 0.1.0")
        try replicas.apply { $0.level(2) }
        #expect(try replicas(restore) == ["OK", "OK"])
        #expect(replicas.areEqual)
    }

    @Test("a parameter of CONFIG that version 0.1.0 does not know is there from its level on, and in later snapshots")
    func parameters() throws {
        var replicas = try Replicas()
        let name = "hll-sparse-max-bytes"
        let refusal = "ERR Unknown option or number of arguments for CONFIG SET - '\(name)'"
        #expect(try replicas(".configure \(name) 100") == [refusal, refusal])
        #expect(try replicas(".configuration").allSatisfy { !$0.contains(name) })
        let before = try KeyPartition(partition: PartitionID(1), snapshot: replicas.old.encodeSnapshot())
        #expect(before.keyspace.configuration == KeyspaceConfiguration())
        try replicas.apply { $0.level(2) }
        #expect(try replicas(".configure \(name) 100") == ["OK", "OK"])
        #expect(try replicas(".configuration").allSatisfy { $0.contains("\"\(name)\", \"100\"") })
        let after = try KeyPartition(partition: PartitionID(1), snapshot: replicas.old.encodeSnapshot())
        #expect(after.keyspace.configuration.hllSparseMaxBytes == 100)
    }

    /// Commands of version 0.1.0, which every member knows. Never added to.
    private static let first = """
        append bitcount bitfield bitfield_ro bitop bitpos blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax \
        bzpopmin copy dbsize decr decrby del dump exists expire expireat expiretime flushall flushdb get getbit \
        getdel getex getrange getset hdel hexists hget hgetall hincrby hincrbyfloat hkeys hlen hmget hmset \
        hrandfield hscan hset hsetnx hstrlen hvals incr incrby incrbyfloat keys lcs lindex linsert llen lmove \
        lmpop lpop lpos lpush lpushx lrange lrem lset ltrim memory memory|help memory|usage mget move mset \
        msetnx object object|encoding object|freq object|help object|idletime object|refcount persist pexpire \
        pexpireat pexpiretime psetex pttl randomkey rename renamenx restore rpop rpoplpush rpush rpushx sadd \
        scan scard sdiff sdiffstore set setbit setex setnx setrange sinter sintercard sinterstore sismember \
        smembers smismember smove sort sort_ro spop srandmember srem sscan strlen substr sunion sunionstore \
        swapdb touch ttl type unlink xack xadd xautoclaim xclaim xdel xgroup xgroup|create xgroup|createconsumer \
        xgroup|delconsumer xgroup|destroy xgroup|help xgroup|setid xinfo xinfo|consumers xinfo|groups xinfo|help \
        xinfo|stream xlen xpending xrange xread xreadgroup xrevrange xsetid xtrim zadd zcard zcount zdiff \
        zdiffstore zincrby zinter zintercard zinterstore zlexcount zmpop zmscore zpopmax zpopmin zrandmember \
        zrange zrangebylex zrangebyscore zrangestore zrank zrem zremrangebylex zremrangebyrank zremrangebyscore \
        zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion zunionstore
        """

    @Test("a command that version 0.1.0 does not know has a feature level")
    func levels() {
        let first = Set(LevelTests.first.split(separator: " ").map(String.init))
        for command in KeyspaceSession.commands {
            #expect(first.contains(command.name) == (command.level == 1), "\(command.name)")
        }
    }
}
