import Foundation
import Keys
import LocalRESP
import Primitives
import Rooms
import TestKit
import Testing

@testable import RESPServer

@Suite("Scripts through the RESP server", .ownThread)
struct ScriptTests {
    private static func words(_ words: String...) -> [[UInt8]] { words.map { Array($0.utf8) } }

    /// Each is run by EVAL with the keys `k1` and `k2` and the arguments `v1` and `v2`.
    private static let scripts = [
        // Results.
        "return 1", "return 3.99", "return -3.99", "return 2^63", "return -2^63", "return 0/0", "return 'text'",
        "return {1, 2, nil, 3}", "return {1, {2, {'x'}}, false, true}", "return true", "return false", "return nil",
        "return", "return function() end", "return {}", "return {a = 1}", "return {ok = 'fine'}",
        "return {ok = 'two\\nlines'}", "return {err = 'X text'}", "return {err = 'a\\r\\nb'}", "return {err = 5}",
        "return {double = 3.5}", "return {double = '3.5'}", "return {big_number = '123456789012345678901234567890'}",
        "return {verbatim_string = {format = 'txt', string = 'x'}}", "return {verbatim_string = {format = 'txt'}}",
        "return {map = {a = {b = 1}}}", "return {set = {a = true}}", "return {'a', redis.error_reply('X y'), 'b'}",
        "return {err = 'X y', ok = 'z'}", "return KEYS", "return ARGV", "return KEYS[1] .. ARGV[2]",
        // Replies of commands.
        "return redis.call('set', KEYS[1], ARGV[1])", "return redis.call('set', KEYS[1], ARGV[1]).ok",
        "return redis.call('get', KEYS[1])", "return type(redis.call('get', 'missing'))",
        "return redis.call('mget', KEYS[1], 'missing')", "return redis.call('incrby', 'n', 5) + 1",
        "redis.call('hset', 'h', 'f', 'v') return redis.call('hgetall', 'h')",
        "redis.setresp(3) return redis.call('hgetall', 'h')",
        "redis.setresp(3) return redis.call('hgetall', 'h').map.f",
        "redis.setresp(3) return type(redis.call('get', 'missing'))",
        "redis.setresp(3) return redis.call('get', 'missing')",
        "redis.setresp(3) return {true, false}", "redis.setresp(3) return true",
        "redis.call('sadd', 's', 'm') redis.setresp(3) return redis.call('smembers', 's')",
        "redis.call('zadd', 'z', 1.5, 'm') redis.setresp(3) return redis.call('zscore', 'z', 'm')",
        "redis.setresp(3) return redis.call('zscore', 'z', 'm').double * 2", "return redis.call('zscore', 'z', 'm')",
        "return redis.call('set', 'n', 12) and redis.call('get', 'n')",
        "return redis.call('set', 'n', -1e15) and redis.call('get', 'n')",
        "return redis.call('lrange', 'missing', 0, -1)",
        "redis.call('select', 3) redis.call('set', 'x', 1) redis.call('select', 0) return redis.call('exists', 'x')",
        "return redis.call('ping')", "return redis.call('ping', 'x')", "return redis.call('echo', 'x')",
        "return redis.call('publish', 'nobody', 'x')", "return redis.call('spublish', 'nobody', 'x')",
        "return #redis.call('time')", "return redis.call('select', 99)", "return redis.call('select', 'x')",
        "return redis.call('ping', 'a', 'b')", "return redis.call('echo')",
        "redis.call('sadd', 'sorted', 'b', 'c', 'a', 'aa') return redis.call('sort', 'sorted', 'by', '_')",
        "return redis.call('xread', 'streams', 'x', '$')",
        // Errors.
        "return redis.call('nosuch')", "return redis.call()", "return redis.pcall()", "return redis.call('get')",
        "return redis.call('get', {})", "return redis.pcall('get', {})", "return redis.call('multi')",
        "return redis.call('subscribe', 'a')",
        "return redis.call('eval', '1', 0)",
        "return redis.call('client', 'id')", "return redis.call('xgroup', 'foo')",
        "return redis.call('object')", "return redis.call('object', 'encoding')",
        "redis.call('lpush', 'l', 'a') return redis.call('incr', 'l')", "return redis.pcall('incr', 'l')",
        "return redis.pcall('incr', 'l').err", "local ok, e = pcall(redis.call, 'incr', 'l') return {type(e), e}",
        "local e = redis.pcall('incr', 'l') return {e.err, tostring(e.ignore_error_stats_update)}",
        "local e = redis.pcall('nosuch') return {e.err, tostring(e.ignore_error_stats_update)}",
        "error('x')", "error('x', 0)", "error({err = 'X y'})", "error({err = 'x\\n'})", "error(12)", "error('-X y')",
        "local t = nil return t.x", "return nosuch", "nosuch = 1", "redis.call = nil", "x x", "return 1\nreturn 2",
        "\n\nreturn redis.call('incr', 'l')", "local function f() redis.call('incr', 'l') end\nf()",
        "return xpcall(function() redis.call('incr', 'l') end, function(e) return e end)", "return print('a')",
        "assert(false, 'no')", "return redis.call('hset', 'h', 'odd')", "return redis.call('set', 'a', 1, 'px', 0)",
        // The table "redis".
        "return redis.error_reply('x')", "return redis.error_reply('-X y')", "return redis.error_reply('X y')",
        "return redis.error_reply()", "return redis.error_reply(1)", "return redis.status_reply('x')",
        "return redis.status_reply()", "return redis.sha1hex('x')", "return redis.sha1hex(12)",
        "return redis.sha1hex()",
        "return redis.log()", "return redis.log(9, 'x')", "return redis.log('a', 'x')",
        "return redis.log(redis.LOG_DEBUG, 'x')", "return redis.setresp(4)", "return redis.setresp()",
        "return redis.replicate_commands()", "return redis.set_repl()", "return redis.set_repl(99)",
        "return redis.set_repl(redis.REPL_ALL)", "return redis.breakpoint()", "return redis.debug('a')",
        "return {redis.REPL_ALL, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_NONE}",
        "return {redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING}",
        "return redis.acl_check_cmd('get', 'a')", "return redis.acl_check_cmd('nosuch')",
        "return redis.acl_check_cmd()",
        // Shebang lines.
        "#!lua\nreturn redis.call('get', 'l')", "#!lua flags=no-writes\nreturn redis.call('set', 'a', 'b')",
        "#!lua flags=x\nreturn 1", "#!foo\nreturn 1", "#!lua x\nreturn 1", "#!lua",
    ]

    @Test("scripts get the same replies as on redis-server", .enabled(if: RedisProcess.isInstalled), arguments: [2, 3])
    func comparison(_ version: Int) async throws {
        let redis = try RedisProcess(port: 9800 + Int(getpid() % 1000))
        defer { redis.stop() }
        try redis.start()
        let server = try await LocalRESPServer.start()
        let (ours, theirs) = (try RESPClient(server), try RESPClient(redis.port))
        if version == 3 { for client in [ours, theirs] { _ = client("HELLO 3") } }
        for script in ScriptTests.scripts {
            for command in ["EVAL", "EVAL_RO"] {
                let words = ScriptTests.words(command, script, "2", "k1", "k2", "v1", "v2")
                #expect(ours.call(words) == theirs.call(words), "\(command) \(script)")
            }
        }
        let unknown = String(repeating: "0", count: 40)
        for line in [
            "EVAL x", "EVAL a x", "EVAL a -1", "EVAL a 1", "EVALSHA abc 0", "EVALSHA_RO \(unknown) 0", "SCRIPT",
            "SCRIPT foo", "SCRIPT EXISTS", "SCRIPT KILL", "SCRIPT HELP", "SCRIPT DEBUG NO", "SCRIPT DEBUG x",
            "SCRIPT LOAD x", "SCRIPT LOAD return", "SCRIPT EXISTS b x", "SCRIPT FLUSH x", "SCRIPT FLUSH ASYNC",
            "DBSIZE",
        ] { #expect(ours(line) == theirs(line), "\(line)") }
        await server.stop()
    }

    /// `$k` is a key, `$v` a value and `$n` a number.
    private static let calls = [
        "'incr', '$k'", "'append', '$k', '$v'", "'set', '$k', $n", "'get', '$k'", "'strlen', '$k'", "'del', '$k'",
        "'lpush', '$k', '$v', $n", "'rpop', '$k'", "'lrange', '$k', 0, -1", "'hset', '$k', '$v', $n",
        "'hincrby', '$k', '$v', $n", "'hget', '$k', '$v'", "'zadd', '$k', $n, '$v'", "'zincrby', '$k', $n, '$v'",
        "'zrange', '$k', 0, -1, 'withscores'", "'type', '$k'", "'exists', '$k', '$k'", "'rename', '$k', '$k'",
        "'setrange', '$k', $n, '$v'", "'select', $n", "'nosuch', '$k'", "'get'",
    ]

    @Test("random scripts get the same replies as on redis-server", .enabled(if: RedisProcess.isInstalled))
    func randomScripts() async throws {
        let redis = try RedisProcess(port: 10_900 + Int(getpid() % 1000))
        defer { redis.stop() }
        try redis.start()
        let server = try await LocalRESPServer.start()
        let (ours, theirs) = (try RESPClient(server), try RESPClient(redis.port))
        var random = Xoshiro256(seed: 11)
        for step in 0..<Effort.of(600, thorough: 1500) {
            var script = "local r = {}\n"
            for _ in 0..<Int(random.below(6)) + 1 {
                let call = ScriptTests.calls[Int(random.below(UInt64(ScriptTests.calls.count)))]
                    .replacingOccurrences(of: "$k", with: "k\(random.below(4))")
                    .replacingOccurrences(of: "$v", with: "v\(random.below(3))")
                    .replacingOccurrences(of: "$n", with: String(random.below(9)))
                let function = random.chance(1, in: 8) ? "call" : "pcall"
                script += "r[#r + 1] = redis.\(function)(\(call))\n"
            }
            let words = ScriptTests.words("EVAL", script + "return r", "0")
            #expect(ours.call(words) == theirs.call(words), "step \(step): \(script)")
        }
        await server.stop()
    }

    @Test("functions get the same replies as on redis-server", .enabled(if: RedisProcess.isInstalled))
    func functions() async throws {
        let redis = try RedisProcess(port: 12_000 + Int(getpid() % 1000))
        defer { redis.stop() }
        try redis.start()
        let server = try await LocalRESPServer.start()
        let (ours, theirs) = (try RESPClient(server), try RESPClient(redis.port))
        let library = """
            #!lua name=library
            local function get(keys) return redis.call('get', keys[1]) end
            redis.register_function('put', function(keys, args) return redis.call('set', keys[1], args[1]) end)
            redis.register_function{function_name = 'fetch', callback = get, flags = {'no-writes'}, description = 'x'}
            redis.register_function('fail', function() error('x') end)
            """
        let questions = [
            ["FUNCTION", "LOAD", library], ["FUNCTION", "LOAD", library], ["FUNCTION", "LOAD", "REPLACE", library],
            ["FCALL", "put", "1", "k", "v"], ["FCALL", "FETCH", "1", "k"], ["FCALL_RO", "fetch", "1", "k"],
            ["FCALL_RO", "put", "1", "k", "v"], ["FCALL", "fail", "0"], ["FCALL", "nosuch", "0"],
            ["FCALL", "put", "x"], ["FCALL", "put", "5"], ["FCALL", "put", "-1"], ["FUNCTION", "STATS"],
            ["FUNCTION", "HELP"],
            ["FUNCTION", "KILL"], ["FUNCTION", "LOAD", "x"], ["FUNCTION", "LOAD", "#!lua name=a\n"],
            ["FUNCTION", "LOAD", "#!lua\nx"], ["FUNCTION", "LOAD", "#!x name=a\nx"],
            ["FUNCTION", "LOAD", "#!lua name=a\nx"],
            ["FUNCTION", "LIST", "LIBRARYNAME", "x*"], ["FUNCTION", "DELETE", "x"], ["FUNCTION", "FLUSH", "x"],
        ]
        for words in questions {
            let words = words.map { Array($0.utf8) }
            #expect(ours.call(words) == theirs.call(words), "\(words.map { String(decoding: $0, as: UTF8.self) })")
        }
        let listed = ours("FUNCTION LIST")
        let dump = try #require(ours.bulk("FUNCTION DUMP"))
        for client in [ours, theirs] {
            #expect(client("FUNCTION FLUSH") == "OK")
            #expect(client.call(ScriptTests.words("FUNCTION", "RESTORE") + [dump]) == "OK")
            #expect(client("FCALL fetch 1 k") == "v")
        }
        #expect(ours("FUNCTION LIST") == listed)
        #expect(ours("FUNCTION DELETE library") == "OK" && ours("FUNCTION LIST") == "[]")
        await server.stop()
    }

    @Test("MONITOR shows what a script calls, after the script")
    func monitoredCalls() async throws {
        let server = try await LocalRESPServer.start()
        let (client, monitor) = (try RESPClient(server), try RESPClient(server))
        #expect(monitor("MONITOR") == "OK")
        while try await !server.onLoop({ _, edge in edge.isMonitored }) { try await Task.sleep(for: .milliseconds(10)) }
        // The line without its time and the client's address.
        func line() -> String {
            let words = monitor.reply().split(separator: " ").map { String($0) }
            return words[2] == "lua]"
                ? words.dropFirst().joined(separator: " ") : words.dropFirst(3).joined(separator: " ")
        }
        let script = "redis.call('SET',KEYS[1],ARGV[1])return{redis.call('get',KEYS[1]),redis.call('echo','x')}"
        #expect(client("EVAL \(script) 1 a 1") == "[1 x]")
        #expect(line().hasPrefix("\"EVAL\""))
        for call in [#""SET" "a" "1""#, #""get" "a""#, #""echo" "x""#] { #expect(line() == "[0 lua] \(call)") }
        // Also for a restricted user, in another database, and in a transaction.
        #expect(client("ACL SETUSER ann on nopass ~* +@all -@dangerous") == "OK")
        #expect(client("AUTH ann x") == "OK" && client("SELECT 3") == "OK")
        #expect(client("MULTI") == "OK" && client("EVAL return(redis.call('INCR','n')) 0") == "QUEUED")
        #expect(client("EXEC") == "[:1]")
        var lines: [String] = []
        while lines.last != #""EXEC""#, lines.count < 10 { lines.append(line()) }
        #expect(lines.contains(#"[3 lua] "INCR" "n""#), "\(lines)")
        await server.stop()
    }

    @Test("Scripts can ask for slots, SLOWLOG and WAIT, as in Redis 7.2")
    func serverCommands() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        for (call, reply) in [
            ("'CLUSTER','KEYSLOT','foo'", ":12182"), ("'slowlog','get'", "[]"), ("'slowlog','len'", ":0"),
            ("'slowlog','reset'", "OK"), ("'wait',1,0", ":0"),
        ] { #expect(client("EVAL return(redis.call(\(call))) 0") == reply, "\(call)") }
        #expect(client("EVAL return(redis.call('cluster','info')) 0").contains("not allowed from script"))
        #expect(client("MODULE LIST") == "[]")
        #expect(client("MEMORY MALLOC-STATS").contains("allocator"))
        await server.stop()
    }

    @Test("A script that calls PUBSUB is told why it cannot, and what to do instead")
    func subscribersAreUnknown() async throws {
        let server = try await LocalRESPServer.start()
        let reply = try RESPClient(server)("EVAL return(redis.call('pubsub','numsub','a')) 0")
        #expect(reply.hasPrefix("-ERR This Redis command is not allowed from script: every replica"))
        #expect(reply.contains("ARGV"))
        await server.stop()
    }

    @Test(
        "Scripts have the same message size limits as clients, with any channel prefix",
        arguments: ["", "chat"]
    )
    func largeMessages(prefix: String) async throws {
        var settings = RESPSettings()
        settings.channelNames = ChannelNames(prefix: prefix, broadcastRoom: "big:all")
        let limits = [("big:", 30), ("big:same:", 30), ("big:small:", 10), ("usual:", 20), ("", 20)]
        settings.messageLimits = MessageLimits(limits.map { (Array($0.utf8), $1) }, other: 40)
        let server = try await LocalRESPServer.start(settings: settings)
        let (client, listener) = (try RESPClient(server), try RESPClient(server))
        let script = "EVAL return(redis.pcall(unpack(ARGV))) 0"
        let rooms = ["a", "big:a", "big:all", "big:same:a", "big:small:a", "usual:a"]
        for channel in ["chat", "chat:"] + rooms + rooms.map({ "chat:" + $0 }) {
            for command in ["PUBLISH", "SPUBLISH"] {
                for size in [10, 11, 20, 21, 30, 31] {
                    let call = "\(command) \(channel) \(String(repeating: "x", count: size))"
                    #expect(client("\(script) \(call)") == client(call), "\(call)")
                }
            }
        }
        // The limits sent with the first script of a pipeline apply to all of them.
        let large = "\(script) PUBLISH usual:a \(String(repeating: "x", count: 41))\r\n"
        client.raw(large + large + large)
        for _ in 0..<3 { #expect(client.reply().contains("message too large")) }
        // Also with a user's rules, and in a transaction. What is refused is not delivered.
        #expect(listener("SSUBSCRIBE a") == "[ssubscribe a :1]")
        #expect(client("ACL SETUSER ann on nopass &* +@all") == "OK" && client("AUTH ann x") == "OK")
        #expect(client("MULTI") == "OK")
        for size in [21, 2] {
            #expect(client("\(script) SPUBLISH a \(String(repeating: "x", count: size))") == "QUEUED")
        }
        #expect(client("EXEC") == "[-ERR message too large: the limit of this channel is 20 bytes :0]")
        #expect(listener.reply() == "[smessage a xx]")
        await server.stop()
    }
}
