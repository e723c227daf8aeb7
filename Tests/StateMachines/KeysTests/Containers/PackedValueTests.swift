import Primitives
import RESP
import TestKit
import Testing

@testable import Keys

@Suite struct PackedValueTests {
    private func snapshot(_ keys: Keyspace) -> [UInt8] {
        var writer = ByteWriter()
        keys.encodeSnapshot(into: &writer)
        return writer.bytes
    }

    private func recount(_ keys: Keyspace) -> Int { keys.databases.indices.reduce(0) { $0 + keys.byteCount(of: $1) } }

    private func run(_ words: [[UInt8]], step: Int, now: Int64, _ redis: inout KeyspaceSession) -> [UInt8] {
        redis.keys.now = now
        redis.keys.random = Xoshiro256(seed: UInt64(step))
        if step % 20 == 0 { _ = redis.keys.expireDue(limit: 1) }
        return redis.raw(words)
    }

    private func line(_ words: [[UInt8]]) -> String {
        String(words.map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ").prefix(200))
    }

    // MARK: Commands

    @Test(
        "packed sets and sorted sets answer like those in hash tables",
        arguments: 1...Effort.of(UInt64(3), thorough: 20)
    )
    func likeTables(seed: UInt64) {
        var commands = BorderCommands(seed: seed, keyCount: seed % 3 == 0 ? 30 : 2)
        var (tables, packed) = (KeyspaceSession(level: 2), KeyspaceSession(level: 3))
        var encodings: Set<String> = []
        for step in 0..<5000 {
            let words = commands.next()
            let expected = run(words, step: step, now: commands.now, &tables)
            let reply = run(words, step: step, now: commands.now, &packed)
            let name = String(decoding: words[0], as: UTF8.self)
            if let value = packed.keys.peek(0, words[min(1, words.count - 1)]) {
                encodings.insert("\(value.typeName) \(value.encodingName(packed.keys.configuration, level: 3))")
            }
            if ["OBJECT", "MEMORY", "ZRANDMEMBER", "SSCAN", "ZSCAN"].contains(name) { continue }
            guard reply != expected else { continue }
            Issue.record("step \(step): \(line(words))")
            return
        }
        let expected: Set = ["set intset", "set listpack", "set hashtable", "zset listpack", "zset skiplist"]
        if seed % 3 != 0 { #expect(encodings.isSuperset(of: expected), "\(encodings)") }
    }

    @Test(
        "a replica from a snapshot of any level agrees in replies, estimates and bytes, also when the level rises",
        arguments: 1...Effort.of(UInt64(3), thorough: 20)
    )
    func replicas(seed: UInt64) throws {
        var commands = BorderCommands(seed: seed, keyCount: seed % 3 == 0 ? 30 : 3)
        var applied = KeyspaceSession(level: 2)
        if seed % 2 == 0 { try applied.keys.configurationSet("zset-max-listpack-value", "300") }
        var loaded = applied
        for step in 0..<5000 {
            if step == 1190 {
                applied.keys.raise(to: 3)
                loaded.keys.raise(to: 3)
            }
            let words = commands.next()
            let isSame =
                run(words, step: step, now: commands.now, &applied)
                == run(words, step: step, now: commands.now, &loaded)
            try #require(isSame && applied.keys.keyBytes == loaded.keys.keyBytes, "step \(step): \(line(words))")
            guard step % 200 == 0 else { continue }
            #expect(applied.keys.keyBytes == recount(applied.keys))
            let bytes = snapshot(applied.keys)
            let isEqual = snapshot(loaded.keys) == bytes
            try #require(isEqual, "step \(step)")
            loaded.keys = try Keyspace(snapshot: bytes)
        }
    }

    @Test("when the level rises, older sets and sorted sets are packed a few at a time, while keys come and go")
    func rise() {
        var redis = KeyspaceSession(level: 2)
        for number in 0..<100 {
            _ = redis("SADD s\(number) b a")
            _ = redis("ZADD z\(number) 2 b 1 a")
        }
        _ = redis("SADD long \(String(repeating: "x", count: 65))")
        #expect(redis("OBJECT ENCODING s0") == #""hashtable""# && !redis.keys.hasDue(redis.keys.now))
        redis.keys.raise(to: 3)
        let before = redis.keys.keyBytes
        var rounds = 0
        while redis.keys.hasDue(redis.keys.now), rounds < 100 {
            _ = redis.keys.expireDue(limit: 10)
            _ = redis("DEL s\(rounds)")
            rounds += 1
        }
        #expect((15...25).contains(rounds))
        for number in 0..<100 {
            #expect(redis("OBJECT ENCODING z\(number)") == #""listpack""#)
            #expect(redis("OBJECT ENCODING s\(number)") == (number < rounds ? "nil" : #""listpack""#))
        }
        #expect(redis("OBJECT ENCODING long") == #""hashtable""#)
        #expect(redis("SMEMBERS s99") == #"["b", "a"]"# && redis("ZRANGE z0 0 -1") == #"["a", "b"]"#)
        #expect(redis.keys.keyBytes == recount(redis.keys) && redis.keys.keyBytes < before / 8)
    }

    @Test("a set and a sorted set leave their listpacks at the 129th member, or with one of 65 bytes")
    func borders() {
        var redis = KeyspaceSession()
        for (add, large) in [("SADD k", #""hashtable""#), ("ZADD k 1", #""skiplist""#)] {
            for number in 0..<128 { _ = redis("\(add) m\(number)") }
            #expect(redis("\(add) m0") == "0" && redis("OBJECT ENCODING k") == #""listpack""#)
            #expect(redis("\(add) more") == "1" && redis("OBJECT ENCODING k") == large)
            _ = redis("DEL k")
            _ = redis("\(add) \(String(repeating: "x", count: 64))")
            #expect(redis("OBJECT ENCODING k") == #""listpack""#)
            _ = redis("\(add) \(String(repeating: "x", count: 65))")
            #expect(redis("OBJECT ENCODING k") == large)
            _ = redis("DEL k")
        }
    }

    @Test("a packed set is scanned at once, and a packed sorted set gives random members with their own scores")
    func walks() {
        var redis = KeyspaceSession()
        _ = redis("SADD s c 1 a")
        #expect(redis("SSCAN s 0 COUNT 1") == #"["0", ["c", "1", "a"]]"#)
        _ = redis("ZADD z 0.1 b -inf a")
        _ = try? redis.keys.configurationSet("zset-max-listpack-entries", "1")
        #expect(redis("ZSCAN z 0 COUNT 1") == #"["0", ["a", "-inf", "b", "\#(Decimal.text(of: 0.1))"]]"#)
        let drawn = Set((0..<40).map { _ in redis("ZRANDMEMBER z 1 WITHSCORES") })
        #expect(drawn == [#"["a", "-inf"]"#, #"["b", "\#(Decimal.text(of: 0.1))"]"#])
    }

    @Test(
        "a small value takes little more than its bytes",
        arguments: [
            ("HSET user:7 name user7 mail user7@example.org age 7 city Lisboa seen 1700000007", 122),
            ("ZADD user:7 1 member1 20 member2 300 member3", 88), ("RPUSH user:7 job-7-1 job-7-2", 70),
            ("SADD user:7 1 2 300", 60), ("SADD user:7 tag52 tag53", 66), ("SET user:7 value PX 100", 70),
        ]
    )
    func usage(command: String, bytes: Int) {
        var redis = KeyspaceSession()
        _ = redis(command)
        #expect(redis("MEMORY USAGE user:7") == "\(bytes)" && redis.keys.keyBytes == bytes)
        switch redis.keys.peek(0, Array("user:7".utf8)) {
        case .packed?, .string?: break
        default: Issue.record("the value has a box")
        }
    }

    // MARK: Structures

    @Test("a list holds what an array holds, over many nodes", arguments: 1...4 as ClosedRange<UInt64>)
    func list(seed: UInt64) throws {
        var random = Xoshiro256(seed: seed)
        var list = ListValue(seed: 0)
        var model: [[UInt8]] = []
        func below(_ bound: Int) -> Int { Int(random.below(UInt64(bound))) }
        for step in 0..<5000 {
            let length = below(100) == 0 ? 250 + below(5000) : below(3) * [1, 20, 128, 300][Int(seed % 4)]
            let element = [UInt8](repeating: UInt8(below(4)), count: length)
            let end: ListValue.End = below(2) == 0 ? .head : .tail
            let place = below(model.count + 1)
            switch below(step / 1250 % 2 == 0 ? 10 : 20) {
            case 0..<5:
                list.push(element, end)
                model.insert(element, at: end == .head ? 0 : model.count)
            case 5..<8:
                element.borrow { list.insert($0, at: place) }
                model.insert(element, at: place)
            case 8 where place < model.count:
                try #require(list[place] == model[place])
                element.borrow { list.replace(at: place, with: $0) }
                model[place] = element
            case 10, 11:
                let limit = below(20) == 0 ? Int.max : 1 + below(4)
                let all = model.indices.filter { model[$0] == element }
                let places = end == .head ? all.prefix(limit) : all.suffix(limit)
                try #require(list.removeAll(element, limit: limit, from: end) == places.count)
                for place in places.reversed() { model.remove(at: place) }
            case 12:
                let amount = min(model.count, below(30))
                list.drop(amount, end)
                if end == .head { model.removeFirst(amount) } else { model.removeLast(amount) }
            default:
                let expected = model.isEmpty ? nil : end == .head ? model.removeFirst() : model.removeLast()
                try #require(list.pop(end) == expected)
            }
            guard step % 50 == 0 else { continue }
            let isEqual = list.elements == model && list.payload == model.reduce(0) { $0 + $1.count }
            try #require(isEqual, "step \(step)")
            let first = below(model.count + 1)
            let range = first..<first + below(model.count - first + 1)
            var backwards: [[UInt8]] = []
            list.forEach(range, reversed: true) { element in
                backwards.append([UInt8](element))
                return true
            }
            #expect(backwards.elementsEqual(model[range].reversed()))
        }
    }

    @Test("a queue that is filled at its head keeps its order, and so do copies of it", arguments: [0, 3, 40, 200])
    func queue(length: Int) {
        var list = ListValue(seed: 0)
        var model: [[UInt8]] = []
        var copies: [(ListValue, [[UInt8]])] = []
        for number in 0..<3000 {
            // A long element now and then gives its node lengths of eight bytes.
            let count = number % 701 == 700 ? 300 : length + number % 3
            model.append([UInt8](repeating: UInt8(number % 251), count: count))
            list.push(model[model.count - 1], .head)
            if number % 5 == 0 { #expect(list.pop(.tail) == model.removeFirst()) }
            if number % 333 == 0 { copies.append((list, model)) }
        }
        for (list, model) in copies + [(list, model)] {
            let isEqual = list.elements == model.reversed() && list.payload == model.reduce(0) { $0 + $1.count }
            #expect(isEqual && model.indices.allSatisfy { list[model.count - 1 - $0] == model[$0] })
        }
    }

    @Test("a range by name in a sorted set with different scores is the same after a snapshot")
    func namesWithMixedScores() throws {
        var applied = KeyspaceSession(level: 3)
        for number in 0..<2000 { _ = applied("ZADD z \(number * 31 % 97) m\(number * 7919 % 2000)") }
        var loaded = applied
        loaded.keys = try Keyspace(snapshot: snapshot(applied.keys))
        for bound in stride(from: 0, to: 2000, by: 37) {
            #expect(applied("ZLEXCOUNT z [m\(bound) +") == loaded("ZLEXCOUNT z [m\(bound) +"))
        }
    }

    @Test("a sorted set leaves its listpack at the 1,025th member, whatever the setting says")
    func packedAtMost() throws {
        var redis = KeyspaceSession(level: 3)
        try redis.keys.configurationSet("zset-max-listpack-entries", "100000")
        for number in 1...1024 { _ = redis("ZADD z \(number) m\(number)") }
        let isPacked = { (keys: Keyspace) in if case .packed? = keys.peek(0, [122]) { true } else { false } }
        #expect(isPacked(redis.keys))
        _ = redis("ZADD z 0 one-more")
        #expect(!isPacked(redis.keys))
    }

    @Test("integers stay in order while their width grows")
    func integers() {
        var set = IntegerSet(seed: 1)
        var model: [Int64] = []
        for bits in 0..<64 as Range<Int64> {
            for number in [1 << bits &- 1, -1 << bits, -1 << bits &- 1, 1 << bits] as [Int64] {
                let place = set.place(of: number)
                #expect(place.isThere == model.contains(number))
                guard !place.isThere else { continue }
                set.insert(number, at: place.index)
                model = (model + [number]).sorted()
            }
            #expect((0..<set.count).map { set[$0] } == model)
        }
    }

    @Test("damaged snapshots of packed values are refused or work, and never trap")
    func damaged() throws {
        var redis = KeyspaceSession()
        var random = Xoshiro256(seed: 2)
        let key = Array("k".utf8)
        for fill in ["SADD k a b c", "ZADD k 1 a 1 b 2.5 c"] {
            _ = redis("DEL k")
            _ = redis(fill)
            var writer = ByteWriter()
            try #require(redis.keys.peek(0, key)).encode(into: &writer)
            func decode(_ bytes: [UInt8]) -> Value? {
                try? bytes.decoded { (reader) throws(DecodeError) in try Value(from: &reader) }
            }
            #expect(decode(writer.bytes) != nil)
            for cut in 0..<writer.count { #expect(decode(Array(writer.bytes[..<cut])) == nil) }
            #expect(decode(writer.bytes.map { $0 == UInt8(ascii: "c") ? UInt8(ascii: "a") : $0 }) == nil, "a is twice")
            for _ in 0..<300 {
                var bytes = writer.bytes
                bytes[Int(random.below(UInt64(bytes.count)))] = UInt8(truncatingIfNeeded: random.next())
                guard let value = decode(bytes) else { continue }
                redis.keys.store(0, key, value)
                for line in [fill, "DUMP k", "ZPOPMAX k", "SREM k a"] { #expect(!redis(line).isEmpty) }
            }
        }
    }
}
