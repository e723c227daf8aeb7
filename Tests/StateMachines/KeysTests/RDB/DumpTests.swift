import Primitives
import Testing

@testable import Keys

@Suite("DUMP and RESTORE") struct DumpTests {
    private func bytes(_ hex: String) -> [UInt8] {
        let digits = Array(hex.utf8)
        return stride(from: 0, to: digits.count, by: 2).compactMap {
            UInt8(String(decoding: digits[$0...($0 + 1)], as: UTF8.self), radix: 16)
        }
    }

    private func restore(_ redis: inout KeyspaceSession, _ payload: [UInt8], _ options: String...) -> String {
        redis(words: [Array("RESTORE".utf8), [107], [48], payload] + options.map { Array($0.utf8) })
    }

    private func dump(_ redis: inout KeyspaceSession, _ key: String) -> [UInt8]? {
        redis.keys.peek(0, Array(key.utf8)).map { RedisDump.encode($0) }
    }

    @Test("payloads of Redis 7.0.15 are read")
    func fromRedis() {
        let ab = String(repeating: "ab", count: 60)
        let q = String(repeating: "q", count: 70)
        let m = String(repeating: "m", count: 70)
        let rows = [
            ("000568656c6c6f0a006372df766534200a", "GET k", "\"hello\""),
            ("00c1c7cf0a0067eda236b4db26d0", "GET k", "\"-12345\""),
            ("00c30a407802616261e06a010161620a00b288708c530716d2", "GET k", "\"\(ab)\""),
            (
                "120102c32a406a1a6a00000006000101f178ec038361626304f270110104f4005ed0b22019040009e04671e03c000148ff0a00"
                    + "6bb608f8b91016c0",
                "LRANGE k 0 -1", "[\"1\", \"-5000\", \"abc\", \"70000\", \"3000000000\", \"\(q)\"]"
            ),
            (
                "1012120000000400816602817602816e020c01ff0a0001369481d35b8974", "HGETALL k",
                "[\"f\", \"v\", \"n\", \"12\"]"
            ),
            (
                "0b140400000003000000feffffff01000000701101000a0030527df8cc311f3b", "SMEMBERS k",
                "[\"-2\", \"1\", \"70000\"]"
            ),
            ("0202016201610a0075d99d835ef85f65", "SORT k ALPHA", "[\"a\", \"b\"]"),
            (
                "1118180000000400816202842d696e660581610283312e3504ff0a006283bc627bc94781", "ZRANGE k 0 -1 WITHSCORES",
                "[\"b\", \"-inf\", \"a\", \"1.5\"]"
            ),
            (
                "050201790000000000000240c3094046016d6de03900016d6d000000000000f03f0a0056db4984342817b6",
                "ZRANGE k 0 -1 WITHSCORES", "[\"\(m)\", \"1\", \"y\", \"2.25\"]"
            ),
        ]
        for (hex, question, answer) in rows {
            var redis = KeyspaceSession()
            #expect(restore(&redis, bytes(hex)) == "OK")
            #expect(redis(question) == answer)
        }
    }

    @Test("payloads in the forms of Redis 6.2 and older are read")
    func fromOldRedis() {
        let (q, y) = (String(repeating: "q", count: 70), String(repeating: "y", count: 260))
        let rows = [
            (
                "0a407f7f000000350000000b0000016103f102fd02fe0d03fefb03c078ec04f070110105f000008005d00094357706e0001a71"
                    + "18020000000a4046" + String(repeating: "71", count: 70) + "ff060034cdc885ee629b0e",
                "LRANGE k 0 -1",
                "[\"a\", \"0\", \"12\", \"13\", \"-5\", \"-5000\", \"70000\", \"-8388608\", \"2000000000\", "
                    + "\"9000000000\", \"\(q)\"]"
            ),
            (
                "0e0210100000000d000000020000017803f2ff411c1c0100001801000003000041" + "04"
                    + String(repeating: "79", count: 260) + "fe07010000017a07feffff0900ddf1acb608a03879",
                "LRANGE k 0 -1", "[\"x\", \"1\", \"\(y)\", \"z\", \"-1\"]"
            ),
            (
                "0d181800000013000000040000016603017603016e03c02c01ff090068092ad1e5c5870b", "HGETALL k",
                "[\"f\", \"v\", \"n\", \"300\"]"
            ),
            (
                "0c1e1e0000001b000000060000016203feff0301610303312e3505016303f8ff09003611f9b6851ea22f",
                "ZRANGE k 0 -1 WITHSCORES", "[\"b\", \"-1\", \"a\", \"1.5\", \"c\", \"7\"]"
            ),
            (
                "0303016103312e350162ff0163fe0700134f3b7fb3585242", "ZRANGE k 0 -1 WITHSCORES",
                "[\"b\", \"-inf\", \"a\", \"1.5\", \"c\", \"inf\"]"
            ),
            ("0b0e0200000003000000feff0100bc0209002e063318ef7de349", "SMEMBERS k", "[\"-2\", \"1\", \"700\"]"),
        ]
        for (hex, question, answer) in rows {
            var redis = KeyspaceSession()
            #expect(restore(&redis, bytes(hex)) == "OK", "\(hex)")
            #expect(redis(question) == answer)
        }
    }

    @Test("a stream of Redis 6.2, with a group that is half read, gets the fields that Redis 7 added")
    func oldStream() {
        // From the tests of Redis 7.0.15: five entries, one deleted, trimmed to two, four of them delivered.
        let hex =
            "0f011000000000000000010000000000000000c3404a40571657000000230002010401010184646174610500"
            + "0103010020010381610204200a0001400a0062600a0002400a0063600a4022018164200a4039200a0065600a"
            + "0005400a0066200a00ff02060002026731050004000000000000000100000000000000003ef783437a010000"
            + "01000000000000000200000000000000003ef783437a01000001000000000000000400000000000000003ef7"
            + "83437a01000001000000000000000500000000000000003ef783437a0100000101036331313ef783437a0100"
            + "0004000000000000000100000000000000000000000000000002000000000000000000000000000000040000"
            + "000000000000000000000000000500000000000000000267320000000009003d52ef6867521dfa"
        var redis = KeyspaceSession()
        #expect(restore(&redis, bytes(hex)) == "OK")
        #expect(redis("XLEN k") == "2")
        #expect(redis("XPENDING k g1").hasPrefix("[4, \"1-0\", \"5-0\""))
        let groups = redis("XINFO GROUPS k")
        #expect(groups.contains("\"entries-read\", 1, \"lag\", 1]"))
        #expect(groups.contains("\"entries-read\", 0, \"lag\", 2]"))
    }

    @Test("a stream comes back with its groups, consumers and deliveries")
    func streams() throws {
        var redis = KeyspaceSession()
        for number in 1...300 { _ = redis("XADD a \(number)-\(number % 7) f \(number) \(number) v") }
        _ = redis("XADD a 400-0 long " + String(repeating: "x", count: 6000))
        _ = redis("XDEL a 5-5")
        _ = redis("XGROUP CREATE a g 0")
        _ = redis("XGROUP CREATE a h $")
        _ = redis("XREADGROUP GROUP g c COUNT 10 STREAMS a >")
        _ = redis("XREADGROUP GROUP g d COUNT 3 STREAMS a >")
        _ = redis("XACK a g 2-2")
        #expect(restore(&redis, try #require(dump(&redis, "a"))) == "OK")
        for question in ["XRANGE # - +", "XPENDING # g - + 20", "XINFO GROUPS #", "XLEN #"] {
            let lines = ["a", "k"].map { question.replacing("#", with: $0) }
            #expect(redis(lines[0]) == redis(lines[1]))
        }
        #expect(redis("XINFO STREAM k").contains("\"max-deleted-entry-id\", \"5-5\", \"entries-added\", 301"))
    }

    @Test("what is dumped is restored as it was")
    func roundTrip() throws {
        let makers = [
            "SET a hello", "SET a -7", "SET a \"\"", "RPUSH a 1 two \"\" 3", "HSET a f v g 12", "SADD a 1 2 3",
            "SADD a x y 1", "ZADD a 1.5 x -inf y 2 z", "SETRANGE a 20000 x",
        ]
        for maker in makers {
            var redis = KeyspaceSession()
            _ = redis(maker)
            let payload = try #require(dump(&redis, "a"))
            #expect(restore(&redis, payload) == "OK")
            #expect(redis("OBJECT ENCODING k") == redis("OBJECT ENCODING a"))
            #expect(dump(&redis, "k") == payload, "\(maker)")
        }
    }

    @Test("RESTORE's options and refusals")
    func options() throws {
        var redis = KeyspaceSession()
        _ = redis("SET a x")
        let payload = try #require(dump(&redis, "a"))
        #expect(restore(&redis, payload) == "OK")
        #expect(restore(&redis, payload) == "BUSYKEY Target key name already exists.")
        #expect(restore(&redis, payload, "REPLACE", "IDLETIME", "50") == "OK")
        #expect(redis("OBJECT IDLETIME k") == "50")
        #expect(restore(&redis, payload, "REPLACE", "FREQ", "256") == "ERR Invalid FREQ value, must be >= 0 and <= 255")
        #expect(restore(&redis, payload, "REPLACE", "IDLETIME", "1", "FREQ", "1") == "ERR syntax error")
        #expect(restore(&redis, payload, "REPLACE", "NOPE") == "ERR syntax error")
        let words = { (time: String, option: String) in
            [Array("RESTORE".utf8), [107], Array(time.utf8), payload, Array("REPLACE".utf8), Array(option.utf8)]
        }
        #expect(redis(words: words("-1", "REPLACE")) == "ERR Invalid TTL value, must be >= 0")
        #expect(redis(words: words("5000", "REPLACE")) == "OK")
        #expect(redis("PTTL k") == "5000")
        #expect(redis(words: words("1700000000700", "ABSTTL")) == "OK")
        #expect(redis("PTTL k") == "700")
        #expect(redis(words: words("1", "ABSTTL")) == "OK")
        #expect(redis("EXISTS k") == "0")
        #expect(redis(words: words("9223372036854775807", "REPLACE")) == "OK")
        #expect(redis("EXISTS k") == "0")
        var damaged = payload
        damaged[1] ^= 1
        #expect(restore(&redis, damaged) == "ERR DUMP payload version or checksum are wrong")
        #expect(restore(&redis, [1, 2, 3]) == "ERR DUMP payload version or checksum are wrong")
        #expect(redis("DUMP none") == "nil")
    }

    @Test("RESTORE takes an IDLETIME from 0 and a FREQ from 0 to 255, and a refusal keeps the old value")
    func usageRanges() throws {
        var redis = KeyspaceSession()
        _ = redis("MSET a new k old")
        let payload = try #require(dump(&redis, "a"))
        #expect(restore(&redis, payload, "REPLACE", "IDLETIME", "-1") == "ERR Invalid IDLETIME value, must be >= 0")
        #expect(restore(&redis, payload, "REPLACE", "FREQ", "-1") == "ERR Invalid FREQ value, must be >= 0 and <= 255")
        #expect(restore(&redis, [1, 2, 3], "REPLACE") == "ERR DUMP payload version or checksum are wrong")
        #expect(redis("GET k") == "\"old\"")
        for (option, value) in [("IDLETIME", "0"), ("FREQ", "0"), ("FREQ", "255")] {
            #expect(restore(&redis, payload, "REPLACE", option, value) == "OK", "\(option) \(value)")
        }
        #expect(redis("GET k") == "\"new\"")
    }

    @Test("the checksum is Redis's CRC-64")
    func checksum() {
        #expect(CRC64.checksum(Array("123456789".utf8)[...]) == 0xe9c6_d914_c4b8_d9ca)
    }

    @Test("forged payloads are refused or make a value that works")
    func damage() {
        var random = Xoshiro256(seed: 1)
        let good = [
            "120102c32a406a1a6a00000006000101f178ec038361626304f270110104f4005ed0b22019040009e04671e03c000148ff",
            "1012120000000400816602817602816e020c01ff", "0b140400000003000000feffffff0100000070110100",
            "1118180000000400816202842d696e660581610283312e3504ff", "00c30a407802616261e06a01016162", "0202016201 61",
            "050201790000000000000240c3094046016d6de03900016d6d000000000000f03f",
            "0d181800000013000000040000016603017603016e03c02c01ff", "0303016103312e350162ff0163fe",
            "0e0110100000000d000000020000017803f2ff",
            "0c1e1e0000001b000000060000016203feff0301610303312e3505016303f8ff",
        ].map { bytes($0.filter { $0 != " " }) }
        var restored = 0
        for round in 0..<20_000 {
            var payload = good[round % good.count]
            for _ in 0...random.below(3) {
                payload[Int(random.below(UInt64(payload.count)))] = UInt8(truncatingIfNeeded: random.next())
            }
            payload += [10, 0]
            let checksum = CRC64.checksum(payload[...])
            for shift in stride(from: UInt64(0), to: 64, by: 8) {
                payload.append(UInt8(truncatingIfNeeded: checksum >> shift))
            }
            var redis = KeyspaceSession()
            if restore(&redis, payload) == "OK" {
                restored += 1
                #expect(redis("MEMORY USAGE k") != "nil" && !redis("OBJECT ENCODING k").isEmpty)
                _ = redis("SORT k ALPHA")
            }
        }
        #expect(restored > 100)
    }

    @Test("LZF data is decompressed correctly, whatever its back-references", arguments: 1...50 as ClosedRange<UInt64>)
    func packed(seed: UInt64) {
        var random = Xoshiro256(seed: seed)
        var (packed, text): ([UInt8], [UInt8]) = ([], [])
        for _ in 0...random.below(40) {
            if text.isEmpty || random.chance(1, in: 3) {
                let run = (0...random.below(32)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
                packed += [UInt8(run.count - 1)] + run
                text += run
            } else {
                let length = 3 + Int(random.below(random.chance(1, in: 4) ? 262 : 20))
                let distance = Int(random.below(UInt64(min(text.count, random.chance(1, in: 2) ? 12 : 8192))))
                let rest = length - 2
                packed.append(UInt8(min(rest, 7) << 5 | distance >> 8))
                if rest >= 7 { packed.append(UInt8(rest - 7)) }
                packed.append(UInt8(distance & 255))
                for _ in 0..<length { text.append(text[text.count - distance - 1]) }
            }
        }
        var writer = RDBWriter()
        writer.bytes = [0, 0xc3]
        writer.length(packed.count)
        writer.length(text.count)
        var redis = KeyspaceSession()
        #expect(restore(&redis, RedisDump.sealed(writer.bytes + packed)) == "OK")
        #expect(redis.keys.peek(0, [107])?.stringBytes == text)
    }
}
