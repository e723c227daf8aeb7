import Primitives
import RESP
import TestKit
import Testing

@testable import Keys

@Suite("Scripts") struct ScriptTests {
    /// Runs a script with the keys in front of the other arguments.
    private func run(
        _ redis: inout KeyspaceSession,
        _ script: String,
        keys: [String] = [],
        _ arguments: [String] = [],
        command: String = "EVAL"
    ) -> String {
        redis(words: ([command, script, String(keys.count)] + keys + arguments).map { Array($0.utf8) })
    }

    @Test("a script gets keys and arguments, calls commands, and its result is the reply")
    func basics() {
        var redis = KeyspaceSession()
        let script = "redis.call('SET', KEYS[1], ARGV[1]) return {redis.call('get', KEYS[1]), #KEYS, #ARGV}"
        #expect(run(&redis, script, keys: ["a"], ["x", "y"]) == "[\"x\", 1, 2]")
        #expect(redis("GET a") == "\"x\"")
        #expect(run(&redis, "return redis.call('get', 'nothing') == false") == "1")
    }

    @Test("EVALSHA runs what EVAL and SCRIPT LOAD have cached, until SCRIPT FLUSH")
    func cache() {
        var redis = KeyspaceSession()
        let digest = String(decoding: SHA1(Array("return 7".utf8)).hexadecimal, as: UTF8.self)
        let missing = "NOSCRIPT No matching script. Please use EVAL."
        #expect(redis("EVALSHA \(digest) 0") == missing)
        #expect(run(&redis, "return 7", command: "EVAL_RO") == "7")
        #expect(redis("EVALSHA_RO \(digest) 0") == missing)
        #expect(run(&redis, "return 7") == "7")
        #expect(redis("EVALSHA \(digest.uppercased()) 0") == "7")
        #expect(redis("SCRIPT EXISTS \(digest) x") == "[1, 0]")
        #expect(redis("SCRIPT FLUSH") == "OK")
        #expect(redis("EVALSHA \(digest) 0") == missing)
        #expect(redis(words: ["SCRIPT", "LOAD", "return 7"].map { Array($0.utf8) }) == "\"\(digest)\"")
        #expect(redis("EVALSHA_RO \(digest) 0") == "7")
    }

    @Test("the cache evicts scripts from EVAL, the least recently used first, and refuses what cannot fit")
    func bounds() throws {
        var cache = ScriptCache()
        func script(_ number: Int) -> [UInt8] { Array("return \(number)".utf8) }
        func add(_ source: [UInt8], isLoaded: Bool = false) -> Bool {
            cache.add(SHA1(source), source, isLoaded: isLoaded)
        }
        func finds(_ number: Int, isReading: Bool = false) -> Bool {
            cache.source(of: SHA1(script(number)), isReading: isReading) == script(number)
        }
        func encoded(_ cache: ScriptCache) -> [UInt8] {
            var writer = ByteWriter()
            cache.encode(into: &writer)
            return writer.bytes
        }
        #expect(add(script(-1), isLoaded: true))
        for number in 0..<ScriptCache.evictableMax { #expect(add(script(number))) }
        #expect(finds(0))
        #expect(finds(1, isReading: true))
        #expect(add(script(1000)))
        #expect(cache.contains(SHA1(script(0))) && !cache.contains(SHA1(script(1))))
        #expect(cache.contains(SHA1(script(-1))) && cache.count == ScriptCache.evictableMax + 1)
        let long = [UInt8](repeating: 32, count: ScriptCache.bytesMax / 2)
        #expect(add(long, isLoaded: true))
        #expect(!add(long + [32], isLoaded: true))
        #expect(cache.contains(SHA1(long)) && cache.byteCount <= ScriptCache.bytesMax)
        let bytes = encoded(cache)
        cache = try bytes.withUnsafeBytes { (raw) throws(DecodeError) in
            var reader = ByteReader(raw)
            return try ScriptCache(from: &reader)
        }
        #expect(encoded(cache) == bytes)
        #expect(!add(long + [32], isLoaded: true), "the cache forgot which scripts stay")
    }

    @Test("the writes of a failed script are not rolled back")
    func failure() {
        var redis = KeyspaceSession()
        let error = run(&redis, "redis.call('set', 'a', 1)\nredis.call('lpush', 'a', 1)")
        #expect(error.hasPrefix("WRONGTYPE Operation against a key holding the wrong kind of value script: "))
        #expect(error.hasSuffix(", on @user_script:2."))
        #expect(redis("GET a") == "\"1\"")
    }

    @Test("a script that never ends is stopped, and so is one that needs too much memory")
    func limits() {
        var redis = KeyspaceSession()
        redis.keys.scriptInstructions = 100_000_000
        #expect(run(&redis, "while true do end").contains("has executed more than 100000000 instructions"))
        #expect(run(&redis, "while true do pcall(redis.call, 'incr', 'a') end").contains("has executed more than"))
        #expect(run(&redis, "local s = 'x' while true do s = s .. s end").contains("134217728 bytes of memory"))
        #expect(run(&redis, "local function f() f() end f()").contains("more than 16000 calls"))
        let endless = run(&redis, "local t = {} t[1] = t t[2] = t return t")
        #expect(endless.hasPrefix("ERR the script's result has more than"))
        #expect(run(&redis, "return 1") == "1")
    }

    @Test("TIME is that of the log, does not change in a run, and differs between runs")
    func time() {
        var redis = KeyspaceSession()
        redis.keys.now = 1_700_000_000_123
        let script = "local a, b = redis.call('time'), redis.call('time') return {a[1], a[2], a[2] == b[2]}"
        #expect(run(&redis, script) == "[\"1700000000\", \"123000\", 1]")
        #expect(run(&redis, script) == "[\"1700000000\", \"123001\", 1]")
        redis.keys.now += 1
        #expect(run(&redis, script) == "[\"1700000000\", \"124000\", 1]")
    }

    @Test("a script publishes when it is applied, and cannot know to how many")
    func publish() {
        var redis = KeyspaceSession()
        #expect(run(&redis, "return redis.call('publish', 'a', 'x') + redis.call('spublish', 'a', 'y')") == "0")
        #expect(redis.keys.publications.map { String(decoding: $0.channel, as: UTF8.self) } == ["a", "\u{1}shard:a"])
        #expect(redis.keys.publications.map(\.payload) == [[120], [121]])
        let script = "return redis.call('publish', ARGV[1], 'x')"
        #expect(run(&redis, script, [String(repeating: "x", count: 249)]).hasPrefix("ERR invalid channel"))
        #expect(run(&redis, script, ["\u{1}shard:x"]).hasPrefix("ERR invalid channel"))
        #expect(run(&redis, script, [String(repeating: "x", count: 248)]) == "0")
        #expect(run(&redis, script, [""]).hasPrefix("ERR invalid channel"))
        #expect(run(&redis, script, ["a"], command: "EVAL_RO").hasPrefix("ERR Write commands"))
    }

    @Test("clients that wait are served when the script has ended")
    func waiters() {
        var redis = KeyspaceSession()
        redis.client = 1
        #expect(redis("BLPOP l 0") == "(blocked)")
        redis.client = nil
        #expect(run(&redis, "redis.call('rpush', 'l', 'a') return redis.call('llen', 'l')") == "1")
        #expect(redis.served() == ["1: [\"l\", \"a\"]"])
        let blocking = run(&redis, "return redis.pcall('xread', 'block', 0, 'streams', 's', '$')")
        #expect(blocking == "nil")
    }

    @Test("with several key partitions, a script reaches the keys of its own")
    func shares() {
        var redis = KeyspaceSession()
        redis.keys.share = KeyShare(partition: 0, of: 2)
        // The slots of "b" and "a" are 3300 and 15495.
        #expect(run(&redis, "return redis.call('set', 'b', 1)") == "OK")
        let error = run(&redis, "return redis.call('mget', 'b', 'a')")
        #expect(error.hasPrefix("ERR Script attempted to access the key 'a' of another key partition"))
        #expect(run(&redis, "return redis.call('flushall')").contains("needs a single key partition"))
        #expect(run(&redis, "return redis.call('object', 'encoding', 'b')") == "\"int\"")
    }

    @Test("maxmemory stops a script before its first write, and not after it")
    func memory() throws {
        var redis = KeyspaceSession()
        #expect(redis("SET k v") == "OK")
        try redis.keys.configurationSet("maxmemory", "1")
        #expect(run(&redis, "return redis.call('set', 'a', 1)").hasPrefix("OOM command not allowed"))
        #expect(run(&redis, "redis.call('del', 'k') return redis.call('set', 'a', 1)") == "OK")
        #expect(run(&redis, "#!lua\nreturn 1").hasPrefix("OOM command not allowed"))
        #expect(run(&redis, "#!lua flags=allow-oom\nreturn redis.call('set', 'a', 1)") == "OK")
        #expect(run(&redis, "return redis.call('set', 'a', 1)").hasPrefix("OOM"), "earlier writes do not count")
        #expect(run(&redis, "#!lua flags=no-writes\nreturn 1") == "1")
        try redis.keys.configurationSet("maxmemory-policy", "allkeys-lru")
        #expect(run(&redis, "#!lua\nreturn 1") == "1", "a key can be evicted")
    }

    @Test("a read outside of the log changes nothing")
    func reads() {
        var redis = KeyspaceSession()
        #expect(run(&redis, "return 1") == "1")
        let before = redis.keys.scripts
        redis.keys.isReading = true
        #expect(run(&redis, "return redis.call('time')[1]", command: "EVAL_RO") == "\"1700000000\"")
        #expect(run(&redis, "return redis.call('set', 'a', 1)", command: "EVAL_RO").hasPrefix("ERR Write commands"))
        #expect(run(&redis, "return redis.call('set', 'a', 1)").hasPrefix(ScriptRun.atReplica))
        #expect(redis.keys.scripts.count == before.count && redis.keys.keyCount(0) == 0)
    }

    @Test("a script cannot call the commands that the server sends to key partitions")
    func hidden() {
        var redis = KeyspaceSession()
        #expect(run(&redis, "return redis.call('.configure', 'maxmemory', '1')").hasPrefix("ERR Unknown Redis command"))
    }

    @Test("a script keeps to its flags and to the databases, and leaves no setting behind")
    func refusals() {
        var redis = KeyspaceSession()
        #expect(run(&redis, "#!lua flags=no-writes\nredis.call('del', 'a')").hasPrefix("ERR Write commands"))
        #expect(run(&redis, "#!lua\nreturn 1", command: "EVAL_RO").hasPrefix("ERR Can not execute"))
        for number in [-1, 16] { #expect(run(&redis, "redis.call('select', \(number))").hasPrefix("ERR DB index")) }
        #expect(run(&redis, "redis.call('script', 'flush')").contains("not allowed from script"))
        _ = run(&redis, "redis.setresp(3) redis.call('select', 15) redis.call('set', 'a', 1)")
        #expect(run(&redis, "return redis.call('get', 'a') == false") == "1")
    }

    @Test("functions keep to their flags and names, and a restore takes all libraries of an intact dump or none")
    func functions() throws {
        var redis = KeyspaceSession()
        func function(_ command: String, _ argument: [UInt8], _ policy: String...) -> String {
            let words: [[UInt8]] = [Array("FUNCTION".utf8), Array(command.utf8), argument]
            return redis(words: words + policy.map { Array($0.utf8) })
        }
        func library(_ name: String, _ member: String, flags: String = "") -> [UInt8] {
            let fields = "function_name='\(member)', flags={\(flags)}, callback=function() redis.call('incr','k') end"
            return Array("#!lua name=\(name)\nredis.register_function{\(fields)}".utf8)
        }
        let (writer, reader) = (library("a", "w"), library("b", "r", flags: "'no-writes'"))
        let dump = RedisDump.encode(libraries: [reader, writer])
        let damaged = Array(dump.dropLast()) + [dump[dump.count - 1] ^ 1]
        let steps: [(reply: String, start: String)] = [
            (function("LOAD", writer), "\"a\""), (function("LOAD", library("c", "W")), "ERR Function W already"),
            (function("LOAD", library("c-d", "x")), "ERR Library names"), (redis("FCALL_RO w 0"), "ERR Can not"),
            (function("RESTORE", dump), "ERR Library a already"), (redis("FCALL r 0"), "ERR Function not found"),
            (function("RESTORE", damaged, "FLUSH"), "ERR DUMP payload"), (function("RESTORE", dump, "FLUSH"), "OK"),
            (function("RESTORE", dump, "REPLACE"), "OK"), (redis("FCALL r 0"), "ERR Write commands"),
        ]
        for (reply, start) in steps { #expect(reply.hasPrefix(start)) }
        try redis.keys.configurationSet("maxmemory", "1")
        let reply = redis("FCALL w 0")
        #expect(reply.hasPrefix("OOM"))
    }

    // MARK: Replicas

    private func digest(_ keys: Keyspace) -> [UInt8] {
        var writer = ByteWriter()
        keys.encodeSnapshot(into: &writer)
        return writer.bytes
    }

    @Test(
        "a replica that starts from a snapshot runs scripts as the others do",
        arguments: 1...Effort.of(UInt64(1), thorough: 8)
    )
    func replicas(seed: UInt64) throws {
        var (commands, random) = (RandomCommands(seed: seed), Xoshiro256(seed: seed))
        var old = KeyspaceSession(seed: seed)
        var fresh: KeyspaceSession?
        for step in 0..<3000 {
            let now = old.keys.now + Int64(random.below(3))
            let words = random.chance(1, in: 2) ? RandomScript.words(&commands) : commands.next()
            let chance = random.next()
            func apply(_ session: inout KeyspaceSession) -> [String] {
                session.keys.now = now
                session.keys.random = Xoshiro256(seed: chance)
                let reply = session(words: words)
                defer { session.keys.publications = [] }
                return [reply] + session.notifications() + session.keys.publications.map { "\($0)" }
            }
            let seen = apply(&old)
            if fresh != nil {
                let other = apply(&fresh!)
                #expect(seen == other, "\(words.map { String(decoding: $0, as: UTF8.self) })")
            }
            guard step % 500 == 250 else { continue }
            let bytes = digest(old.keys)
            if let fresh { #expect(digest(fresh.keys) == bytes) }
            fresh = KeyspaceSession(seed: seed)
            fresh?.keys = try Keyspace(snapshot: bytes)
        }
        #expect(digest(try #require(fresh).keys) == digest(old.keys))
        #expect(old.keys.scripts.count > 10)
    }
}
