import Primitives
import RESP
import Testing

@testable import Keys

/// Replies are those that the documentation and the tests of Redis 7.4 give.
@Suite("Fields of hashes that expire") struct HashExpiryTests {
    /// Small hashes, and hashes that are tables.
    private static let limits: [Int64] = [128, 0]

    private func session(_ limit: Int64 = 128, version: UInt8 = 2) -> KeyspaceSession {
        var redis = KeyspaceSession(version: version)
        redis.keys.configuration.hashMaxListpackEntries = limit
        redis.keys.configuration.notifications = [.hash, .generic, .keyevent]
        return redis
    }

    @Test("a listing is the same with and without the fields that expire before its horizon", arguments: limits)
    func listing(limit: Int64) {
        var redis = session(limit)
        let horizon = Timestamp(redis.keys.now + 5000)
        func list(_ keys: Keyspace) -> [UInt8] {
            var writer = ByteWriter()
            KeyListing.forEachKey(of: keys, outliving: horizon) { $0(&writer) }
            return writer.bytes
        }
        #expect(redis("HSET h a 1 b 2 c 3") == "3")
        #expect(redis("HSET spent a 1") == "1")
        #expect(redis("HPEXPIRE h 1000 FIELDS 1 a") == "[1]")
        #expect(redis("HPEXPIRE spent 1000 FIELDS 1 a") == "[1]")
        let before = list(redis.keys)
        #expect(redis("HDEL h a") == "1")
        #expect(redis("HDEL spent a") == "1")
        #expect(list(redis.keys) == before)
        #expect(redis("HSET h b 7") == "0")
        #expect(list(redis.keys) != before)
    }

    @Test("deadlines are set under conditions, reported, and cleared", arguments: limits)
    func commands(limit: Int64) {
        var redis = session(limit)
        let now = redis.keys.now
        #expect(redis("HSET h a 1 b 2 c 3") == "3")
        #expect(redis("HEXPIRE h 100 FIELDS 2 a none") == "[1, -2]")
        #expect(redis("HPEXPIRE h 1000 NX FIELDS 2 a b") == "[0, 1]")
        #expect(redis("HPEXPIRE h 2000 XX FIELDS 2 b c") == "[1, 0]")
        #expect(redis("HPEXPIRE h 1500 gt FIELDS 3 a b c") == "[0, 0, 0]")
        #expect(redis("HPEXPIRE h 1500 LT FIELDS 3 a b c") == "[1, 1, 1]")
        #expect(redis("HPTTL h FIELDS 4 a b c d") == "[1500, 1500, 1500, -2]")
        #expect(redis("HTTL h FIELDS 1 a") == "[2]")
        #expect(redis("HPEXPIRETIME h FIELDS 1 a") == "[\(now + 1500)]")
        #expect(redis("HEXPIRETIME h FIELDS 1 a") == "[\(now / 1000 + 2)]")
        #expect(redis("HPERSIST h FIELDS 3 a a none") == "[1, -1, -2]")
        #expect(redis("HTTL h FIELDS 1 a") == "[-1]")
        #expect(redis("HEXPIREAT h \(now / 1000 + 7) FIELDS 1 a") == "[1]")
        #expect(redis("HTTL h FIELDS 1 a") == "[7]")
        #expect(redis("HPEXPIREAT h \(now - 1) NX FIELDS 2 a b") == "[0, 0]")
        #expect(redis("HPEXPIREAT h \(now) FIELDS 2 a none") == "[2, -2]")
        #expect(redis("HMGET h a b c") == #"[nil, "2", "3"]"#)
        #expect(redis("HEXPIRE h 0 FIELDS 2 b c") == "[2, 2]")
        #expect(redis("EXISTS h") == "0")
        for command in ["HTTL", "HPTTL", "HEXPIRETIME", "HPEXPIRETIME", "HPERSIST", "HEXPIRE"] {
            let time = command == "HEXPIRE" ? " 5" : ""
            #expect(redis("\(command) h\(time) FIELDS 2 a b") == "[-2, -2]")
        }
        #expect(
            redis.notifications() == [
                "hset h", "hexpire h", "hexpire h", "hexpire h", "hexpire h", "hpersist h", "hexpire h", "hdel h",
                "hdel h", "del h",
            ]
        )
    }

    @Test("at level 3, errors are those of Redis 7.4")
    func errors() {
        var redis = KeyspaceSession(level: 3)
        #expect(redis("HSET h a 1") == "1")
        #expect(redis("SET s 1") == "OK")
        let latest = (Int64(1) << 46) - 1
        let rows = [
            ("HEXPIRE s 1 FIELDS 1 a", "WRONGTYPE Operation against a key holding the wrong kind of value"),
            ("HTTL s FIELDS 1 a", "WRONGTYPE Operation against a key holding the wrong kind of value"),
            ("HPERSIST s FIELDS 1 a", "WRONGTYPE Operation against a key holding the wrong kind of value"),
            ("HEXPIRE h x FIELDS 1 a", "ERR value is not an integer or out of range"),
            ("HEXPIRE h -1 FIELDS 1 a", "ERR invalid expire time, must be >= 0"),
            ("HEXPIRE h \(latest / 1000) FIELDS 1 a", "ERR invalid expire time in 'hexpire' command"),
            ("HPEXPIRE h \(Int64.max) FIELDS 1 a", "ERR invalid expire time in 'hpexpire' command"),
            ("HEXPIREAT h \(Int64.max) FIELDS 1 a", "ERR invalid expire time in 'hexpireat' command"),
            ("HPEXPIREAT h \(latest + 1) FIELDS 1 a", "ERR invalid expire time in 'hpexpireat' command"),
            ("HEXPIRE h 1 NX XX FIELDS 1 a", "ERR Mandatory argument FIELDS is missing or not at the right position"),
            ("HTTL h 1 a b", "ERR Mandatory argument FIELDS is missing or not at the right position"),
            ("HEXPIRE h 1 FIELDS 0 a", "ERR Parameter `numFields` should be greater than 0"),
            ("HTTL h FIELDS 0 a", "ERR Number of fields must be a positive integer"),
            ("HEXPIRE h 1 FIELDS 2 a", "ERR The `numfields` parameter must match the number of arguments"),
            ("HEXPIRE h 1 NX FIELDS 1", "ERR The `numfields` parameter must match the number of arguments"),
            ("HPERSIST h FIELDS 1 a b", "ERR The `numfields` parameter must match the number of arguments"),
            ("HPERSIST h FIELDS 1", "ERR wrong number of arguments for 'hpersist' command"),
        ]
        for (line, error) in rows { #expect(redis(line) == error, "\(line)") }
        #expect(redis("HTTL h FIELDS 1 a") == "[-1]")
        #expect(redis("HPEXPIREAT h \(latest) FIELDS 1 a") == "[1]")
        #expect(redis("HPEXPIRETIME h FIELDS 1 a") == "[\(latest)]")
    }

    @Test("reads see no field past its deadline, although it is still there", arguments: limits)
    func reads(limit: Int64) {
        var redis = session(limit)
        #expect(redis("HSET h a 1 b 2 c 3") == "3")
        #expect(redis("HSET gone a 1") == "1")
        #expect(redis("SADD s h gone") == "2")
        #expect(redis("HPEXPIRE h 10 FIELDS 2 a c") == "[1, 1]")
        #expect(redis("HPEXPIRE gone 10 FIELDS 1 a") == "[1]")
        redis.keys.now += 9
        #expect(redis("HLEN h") == "3")
        redis.keys.now += 1
        _ = redis.notifications()
        let rows = [
            ("HGET h a", "nil"), ("HGET h b", #""2""#), ("HMGET h a b c", #"[nil, "2", nil]"#), ("HLEN h", "1"),
            ("HGETALL h", #"["b", "2"]"#), ("HKEYS h", #"["b"]"#), ("HVALS h", #"["2"]"#), ("HEXISTS h a", "0"),
            ("HSTRLEN h a", "0"), ("HRANDFIELD h", #""b""#), ("HRANDFIELD h 5", #"["b"]"#),
            ("HRANDFIELD h -2", #"["b", "b"]"#),
            ("HTTL h FIELDS 2 a b", "[-2, -1]"), ("SORT s BY *->b GET *->a GET *->b", #"[nil, nil, nil, "2"]"#),
            ("EXISTS h gone", "1"), ("TYPE gone", "none"), ("HLEN gone", "0"), ("HRANDFIELD gone", "nil"),
            ("KEYS gone", "[]"), ("SCAN 0 TYPE hash COUNT 100", #"["0", ["h"]]"#), ("OBJECT ENCODING gone", "nil"),
            ("TTL gone", "-2"), ("DUMP gone", "nil"),
        ]
        for (line, reply) in rows { #expect(redis(line) == reply, "\(line)") }
        #expect(redis("HSCAN h 0 COUNT 100").hasSuffix(#", ["b", "2"]]"#))
        for _ in 0..<50 { #expect(redis("RANDOMKEY") != #""gone""#) }
        #expect(redis.notifications().isEmpty)
        #expect(redis("COPY gone other") == "0")
        #expect(redis("COPY h other") == "1")
        #expect(redis("HLEN other") == "1")
        #expect(redis.keys.databases[0].hashDeadlines.count == 2, "the copy has no deadlines")
    }

    @Test("a command that writes finds no field past its deadline", arguments: limits)
    func writes(limit: Int64) {
        let rows: [(String, String, [String]?)] = [
            ("HDEL h a", "0", ["hexpired h"]), ("HSETNX h a 5", "1", ["hexpired h", "hset h"]),
            ("HINCRBY h a 5", "5", ["hexpired h", "hincrby h"]), ("HSET h a 5", "1", ["hexpired h", "hset h"]),
            ("HEXPIRE h 5 FIELDS 1 a", "[-2]", ["hexpired h"]), ("HPERSIST h FIELDS 1 a", "[-2]", ["hexpired h"]),
            ("HINCRBY gone b 5", "5", ["hexpired gone", "del gone", "hincrby gone"]),
            ("HDEL gone a", "0", ["hexpired gone", "del gone"]), ("RENAMENX gone x", "ERR no such key", nil),
            ("DEL gone", "0", ["hexpired gone", "del gone"]), ("SETNX gone 1", "1", nil),
            ("RENAME h x", "OK", ["hexpired h", "rename_from h", "rename_to x"]),
        ]
        for (line, reply, events) in rows {
            var redis = session(limit)
            _ = redis("HSET h a 1 b 2")
            _ = redis("HSET gone a 1 b 2")
            #expect(redis("HPEXPIRE h 10 FIELDS 1 a") == "[1]")
            #expect(redis("HPEXPIRE gone 10 FIELDS 2 a b") == "[1, 1]")
            redis.keys.now += 10
            _ = redis.notifications()
            #expect(redis(line) == reply, "\(line)")
            if let events { #expect(redis.notifications() == events, "\(line)") }
        }
    }

    @Test("what replaces a value clears its deadline, and what changes it does not", arguments: limits)
    func keeps(limit: Int64) {
        var redis = session(limit)
        _ = redis("HSET h a 1 b 2 c 3 d 4")
        #expect(redis("HEXPIRE h 100 FIELDS 4 a b c d") == "[1, 1, 1, 1]")
        _ = redis("HINCRBY h a 1")
        _ = redis("HINCRBYFLOAT h b 1")
        _ = redis("HSET h c 1")
        _ = redis("HDEL h d")
        _ = redis("HSET h d 1")
        #expect(redis("HTTL h FIELDS 4 a b c d") == "[100, 100, -1, -1]")
        #expect(redis("HMSET h a 1 b 1") == "OK")
        #expect(redis("HTTL h FIELDS 2 a b") == "[-1, -1]")
        #expect(redis.keys.databases[0].hashDeadlines.isEmpty)
    }

    @Test("fields expire actively in bounded steps, and a hash is deleted with its last field")
    func active() {
        var redis = session()
        for number in 0..<300 { _ = redis("HSET h f\(number) v") }
        _ = redis("HSET small a 1 b 2")
        let names = (0..<250).map { "f\($0)" }.joined(separator: " ")
        _ = redis("HPEXPIRE h 10 FIELDS 250 \(names)")
        _ = redis("HPEXPIRE small 20 FIELDS 1 a")
        _ = redis("HPEXPIRE small 30 FIELDS 1 b")
        let start = redis.keys.now
        #expect(!redis.keys.hasDue(start + 9))
        #expect(redis.keys.hasDue(start + 10))
        redis.keys.now = start + 10
        _ = redis.notifications()
        var more = redis.keys.expireDue(limit: 100)
        #expect(more && redis.keys.databases[0].hashDeadlines.first == start + 10)
        more = redis.keys.expireDue(limit: 200)
        #expect(!more && !redis.keys.hasDue(start + 19))
        #expect(redis.notifications() == ["hexpired h", "hexpired h"])
        redis.keys.now = start + 30
        more = redis.keys.expireDue(limit: 200)
        #expect(!more)
        #expect(redis.notifications() == ["hexpired small", "del small"])
        #expect(redis.keys.keyCount(0) == 1)
        #expect(redis("HLEN h") == "50")
        #expect(redis.keys.databases[0].hashDeadlines.isEmpty)
    }

    @Test("deadlines move with the hash, and FLUSHDB and SWAPDB know them")
    func moves() {
        var redis = session()
        _ = redis("HSET h a 1 b 2")
        _ = redis("HEXPIRE h 10 FIELDS 1 a")
        #expect(redis("COPY h c") == "1")
        #expect(redis("RENAME h r") == "OK")
        #expect(redis("MOVE c 1") == "1")
        #expect(redis("HTTL r FIELDS 2 a b") == "[10, -1]")
        #expect(redis("SWAPDB 0 1") == "OK")
        #expect(redis("HTTL c FIELDS 2 a b") == "[10, -1]")
        #expect(redis("FLUSHDB") == "OK")
        redis.keys.now += 10_000
        let more = redis.keys.expireDue(limit: 100)
        #expect(!more)
        redis.database = 1
        #expect(redis("HGETALL r") == #"["b", "2"]"#)
        #expect(redis("SET r 1") == "OK")
        #expect(redis.keys.databases.allSatisfy { $0.hashDeadlines.isEmpty })
    }

    @Test("DUMP and RESTORE keep deadlines, in the form of Redis 7.4", arguments: limits)
    func dump(limit: Int64) throws {
        var redis = session(limit)
        _ = redis("HSET h a 1 b 2 c 3")
        _ = redis("HPEXPIRE h 5000 FIELDS 1 a")
        _ = redis("HPEXPIRE h 7000 FIELDS 1 b")
        let payload = try #require(redis.keys.peek(0, [104]).map { RedisDump.encode($0) })
        #expect(payload.first == 24 && payload[payload.count - 10] == 12)
        func restore(_ payload: [UInt8]) -> String {
            redis(words: [Array("RESTORE".utf8), [107], [48], payload, Array("REPLACE".utf8)])
        }
        #expect(restore(payload) == "OK")
        #expect(redis("HPTTL k FIELDS 3 a b c") == "[5000, 7000, -1]")
        #expect(redis("HGETALL k") == redis("HGETALL h"))
        _ = redis("HPERSIST h FIELDS 2 a b")
        #expect(redis.keys.peek(0, [104]).map { RedisDump.encode($0)[0] } == 4, "every version of Redis reads it")
        // A small hash of Redis 7.4: a listpack of fields, values and deadlines.
        let listpack: [UInt8] =
            [0x1d, 0, 0, 0, 6, 0, 0x81, 0x61, 2, 1, 1, 0xf4] + [0x88, 0x6b, 0xe5, 0xcf, 0x8b, 1, 0, 0]
            + [9, 0x81, 0x62, 2, 2, 1, 0, 1, 0xff]
        let deadline: Int64 = 0x018b_cfe5_6b88
        let content = [25] + [UInt8](repeating: 0, count: 8) + [UInt8(listpack.count)] + listpack
        #expect(restore(RedisDump.sealed(content, 12)) == "OK")
        #expect(redis("HPEXPIRETIME k FIELDS 2 a b") == "[\(deadline), -1]")
        // Invalid deadlines, a duplicate field, and no fields.
        let first = [UInt8](repeating: 0xff, count: 8)
        let rows: [[UInt8]] = [[1, 1, 1, 97, 1, 98], [2, 0, 1, 97, 1, 98, 0, 1, 97, 1, 98], [0]]
        for row in rows { #expect(restore(RedisDump.sealed([24] + first + row, 12)) == "ERR Bad data format") }
    }

    @Test("before level 2 there are no such commands, and no such dumps are read")
    func level() {
        var redis = KeyspaceSession(level: 1)
        _ = redis("HSET h a 1")
        #expect(redis("HEXPIRE h 1 FIELDS 1 a") == "ERR unknown command 'HEXPIRE'")
        let payload = RedisDump.sealed([24] + [UInt8](repeating: 1, count: 8) + [1, 0, 1, 97, 1, 98], 12)
        let reply = redis(words: [Array("RESTORE".utf8), [107], [48], payload])
        #expect(reply == "ERR DUMP payload version or checksum are wrong")
        #expect(RedisDump.level(of: payload) == 2)
    }

    @Test("WATCH sees that a field has expired")
    func watch() {
        var redis = session()
        _ = redis("HSET h a 1 b 2")
        _ = redis("HPEXPIRE h 10 FIELDS 1 a")
        let before = redis.keys.watchVersion(0, [104])
        redis.keys.now += 10
        _ = redis.keys.expireDue(limit: 10)
        #expect(redis.keys.watchVersion(0, [104]) != before)
    }

    /// A model that looks at every field.
    @Test("random commands and times: like a list of fields with deadlines", arguments: 1...6 as ClosedRange<UInt64>)
    func model(seed: UInt64) throws {
        var random = Xoshiro256(seed: seed)
        var redis = session(seed % 2 == 0 ? 128 : 3)
        var model: [String: (value: Int, deadline: Int64)] = [:]
        for step in 0..<2000 {
            redis.keys.now += Int64(random.below(20))
            let now = redis.keys.now
            model = model.filter { $0.value.deadline == 0 || $0.value.deadline > now }
            let field = "f\(random.below(12))"
            let known = model[field]
            switch random.below(8) {
            case 0, 1:
                #expect(redis("HSET h \(field) \(step)") == (known == nil ? "1" : "0"))
                model[field] = (step, 0)
            case 2, 3:
                let time = Int64(random.below(200))
                let expected = known == nil ? -2 : time == 0 ? 2 : 1
                #expect(redis("HPEXPIRE h \(time) FIELDS 1 \(field)") == "[\(expected)]")
                if known != nil { model[field]?.deadline = now + time }
                if time == 0 { model[field] = nil }
            case 4:
                #expect(redis("HDEL h \(field)") == (known == nil ? "0" : "1"))
                model[field] = nil
            case 5:
                let expected = known == nil ? -2 : known?.deadline == 0 ? -1 : 1
                #expect(redis("HPERSIST h FIELDS 1 \(field)") == "[\(expected)]")
                model[field]?.deadline = 0
            case 6: _ = redis.keys.expireDue(limit: Int(1 + random.below(3)))
            case 7 where step % 10 == 0:
                var writer = ByteWriter()
                redis.keys.encodeSnapshot(into: &writer)
                redis.keys = try Keyspace(snapshot: writer.bytes)
                var again = ByteWriter()
                redis.keys.encodeSnapshot(into: &again)
                #expect(again.bytes == writer.bytes)
            default: break
            }
            #expect(redis("HLEN h") == "\(model.count)", "step \(step)")
            #expect(redis("EXISTS h") == (model.isEmpty ? "0" : "1"))
            let left = model[field].map { $0.deadline == 0 ? -1 : $0.deadline - now } ?? -2
            #expect(redis("HPTTL h FIELDS 1 \(field)") == "[\(left)]", "step \(step)")
            #expect(redis("HGET h \(field)") == (model[field].map { "\"\($0.value)\"" } ?? "nil"))
            let objects = redis.keys.databases[0].objects
            let next = objects.find([104]).map { objects.nextDeadline(at: $0) } ?? 0
            #expect(redis.keys.databases[0].hashDeadlines.first == next)
        }
    }
}
