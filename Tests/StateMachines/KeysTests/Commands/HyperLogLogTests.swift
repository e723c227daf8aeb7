import Primitives
import RESP
import Testing

@testable import Keys

@Suite struct HyperLogLogTests {
    private func words(_ command: String, _ key: String, _ elements: some Sequence<Int>) -> [[UInt8]] {
        [Array(command.utf8), Array(key.utf8)] + elements.map { Array("element:\($0)".utf8) }
    }

    @Test("PFADD writes the bytes that Redis 7.0.15 writes, and PFCOUNT keeps its result in them")
    func bytes() {
        var redis = KeyspaceSession()
        let runs = "`\\xf3\\x80P\\xb1\\x84K\\xfb\\x80BZ\""
        #expect(redis("PFADD h a b c") == "1")
        #expect(redis("GET h") == "\"HYLL\\x01" + String(repeating: "\\x00", count: 10) + "\\x80" + runs)
        #expect(redis("PFDEBUG DECODE h") == "\"Z:8436 v:1,1 Z:4274 v:2,1 Z:3068 v:1,1 Z:603\"")
        #expect(redis("PFCOUNT h") == "3")
        let counted = "\"HYLL\\x01\\x00\\x00\\x00\\x03" + String(repeating: "\\x00", count: 7) + runs
        #expect(redis("GET h") == counted)
        #expect(redis("PFADD h a b c") == "0")
        #expect(redis("GET h") == counted)
        #expect(redis("PFADD h 1 2 3") == "1")
        #expect(redis("GETRANGE h 15 15") == "\"\\x80\"")
        #expect(redis("PFCOUNT h") == "6")
    }

    @Test("estimates and lengths are those of Redis 7.0.15")
    func figures() {
        var redis = KeyspaceSession()
        var first = 0
        for (end, count, length) in [(300, "301", "687"), (1400, "1397", "2558"), (10_000, "10017", "12304")] {
            _ = redis(words: words("PFADD", "h", first..<end))
            #expect(redis("PFCOUNT h") == count)
            #expect(redis("STRLEN h") == length)
            first = end
        }
    }

    @Test("an estimate is off by a few percent at most, whatever the encoding")
    func estimates() throws {
        var redis = KeyspaceSession()
        for number in stride(from: 0, to: 200_000, by: 500) {
            #expect(redis(words: words("PFADD", "h", number..<(number + 500))) == "1")
            if number == 0 { #expect(redis("PFDEBUG ENCODING h") == "sparse") }
            let expected = Double(number + 500)
            let estimate = try #require(Double(redis("PFCOUNT h")))
            #expect((estimate - expected).magnitude < expected * 0.04)
        }
        #expect(redis("PFDEBUG ENCODING h") == "dense")
        #expect(redis("STRLEN h") == "12304")
        #expect(redis("PFSELFTEST") == "OK")
    }

    @Test("hll-sparse-max-bytes decides when a sparse encoding becomes dense, and the estimate stays")
    func promotion() throws {
        for limit in [30, 100, 3000] {
            var redis = KeyspaceSession()
            try redis.keys.configurationSet("hll-sparse-max-bytes", String(limit))
            _ = redis("PFADD dense")
            #expect(redis("PFDEBUG TODENSE dense") == "1")
            #expect(redis("PFDEBUG TODENSE dense") == "0")
            var longest = 0
            var number = 0
            while redis("PFDEBUG ENCODING h") != "dense" {
                longest = max(longest, Int(redis("STRLEN h")) ?? 0)
                for key in ["h", "dense"] { _ = redis(words: words("PFADD", key, number...number)) }
                #expect(redis("PFCOUNT h") == redis("PFCOUNT dense"))
                number += 1
            }
            #expect(longest <= limit && longest > limit - 3)
            #expect(redis("PFDEBUG GETREG h") == redis("PFDEBUG GETREG dense"))
        }
    }

    @Test("PFMERGE and PFCOUNT of several keys count each element once")
    func union() {
        var redis = KeyspaceSession()
        _ = redis("PFADD a 1 2 3")
        _ = redis("PFADD b 3 4")
        #expect(redis("PFCOUNT a b missing") == "4")
        #expect(redis("PFMERGE c a b") == "OK")
        #expect(redis("PFCOUNT c") == "4")
        #expect(redis("PFDEBUG ENCODING c") == "sparse")
        _ = redis("PFDEBUG TODENSE b")
        _ = redis("PFADD d 5")
        #expect(redis("PFMERGE d a b") == "OK")
        #expect(redis("PFDEBUG ENCODING d") == "dense")
        #expect(redis("PFCOUNT d") == "5")
        #expect(redis("PFMERGE new") == "OK")
        #expect(redis("PFCOUNT new") == "0")
    }

    @Test("what is not a HyperLogLog, or a damaged one, gets Redis's errors and stays as it is")
    func errors() {
        let invalid = "WRONGTYPE Key is not a valid HyperLogLog string value."
        for maker in [
            "SET h text", "SET h 12", "SET h HYLL", "SETRANGE h 4 x", "SETRANGE h 0 0123", "SETRANGE h 4 \"\\x00\"",
        ] {
            var redis = KeyspaceSession()
            _ = redis("PFADD h a b")
            _ = redis(maker)
            let before = redis("GET h")
            for question in ["PFADD h 1", "PFCOUNT h", "PFCOUNT i h", "PFMERGE i h", "PFMERGE h i", "PFDEBUG GETREG h"]
            {
                #expect(redis(question) == invalid, "\(maker), \(question)")
            }
            #expect(redis("GET h") == before)
            #expect(redis("EXISTS i") == "0")
        }
        var redis = KeyspaceSession()
        _ = redis("RPUSH list a")
        #expect(redis("PFADD list 1").hasPrefix("WRONGTYPE Operation"))
        _ = redis("PFADD h a b c")
        _ = redis("APPEND h hello")
        for question in ["PFCOUNT h", "PFCOUNT h h", "PFMERGE i h", "PFDEBUG TODENSE h"] {
            #expect(redis(question) == "INVALIDOBJ Corrupted HLL object detected")
        }
        _ = redis("PFADD long a b c")
        _ = redis("SETRANGE long 1000000 x")
        #expect(redis("PFADD long d") == "INVALIDOBJ Corrupted HLL object detected")
        #expect(redis("PFDEBUG DECODE long").utf8.count < 100_000)
        #expect(redis("PFDEBUG ENCODING none") == "ERR The specified key does not exist")
        #expect(redis("PFDEBUG NOPE h") == "ERR Unknown PFDEBUG subcommand 'NOPE'")
        _ = redis("PFADD new a")
        _ = redis("PFDEBUG TODENSE new")
        #expect(redis("PFDEBUG DECODE new") == "ERR HLL encoding is not sparse")
    }

    @Test("an estimate that is stored counts as a change of the key; one that is known does not")
    func versions() throws {
        var redis = KeyspaceSession()
        try redis.keys.configurationSet("notify-keyspace-events", "KEA")
        _ = redis("PFADD h a")
        _ = redis("EXPIRE h 100")
        #expect(redis.notifications() == ["pfadd h", "expire h"])
        let created = redis.keys.watchVersion(0, [104])
        _ = redis("PFCOUNT h")
        let counted = redis.keys.watchVersion(0, [104])
        #expect(counted != created)
        _ = redis("PFCOUNT h")
        _ = redis("PFADD h a")
        #expect(redis.keys.watchVersion(0, [104]) == counted)
        #expect(redis("TTL h") == "100")
        #expect(redis.notifications() == [])
        #expect(KeyspaceSession.command([Array("pfcount".utf8)])?.isLogged == true)
        #expect(KeyspaceSession.command([Array("get".utf8)])?.isLogged == false)
    }
}
