import Primitives
import Testing

@testable import Keys

/// Options and refusals that the comparison with an installed Redis does not reach.
@Suite struct CommandOptionTests {
    /// Commands, and their replies without quotes. Errors are cut after their code. EVENTS lists the events so far.
    private static let rows = """
        SET n 1 IFNE x; SET m 1 IFEQ x; SET a 1 IFDNE 9555E8555C62DCFD; SET h 1 IFEQ x | OK; nil; nil; WRONGTYPE
        SET a 1 NX IFNE x; SET a 1 IFDEQ 95; SET a 1 EX 5 EX 9; TTL a; SET a 1 EX 5 EXAT 9 | ERR; ERR; OK; 9; ERR
        DELEX h IFEQ x; DELEX a IFEQ; DELEX a IFNE x; DELEX h; EXISTS a h | ERR; ERR; 1; 1; 0
        EXPIRE a 9; MSETEX 2 a 1 n 1 XX; MSETEX 1 a 1 XX KEEPTTL; TTL a; MSETEX 1 a 1 GET | 1; 0; 1; 9; ERR
        INCREX n BYINT -5 LBOUND -3; INCREX n BYINT -5 LBOUND -3 SATURATE; INCREX n | [0, 0]; [-3, -3]; [-2, 1]
        SET n 9223372036854775806; INCREX n BYINT 2 LBOUND 0; INCREX n BYINT 2 SATURATE \
        | OK; [9223372036854775806, 0]; [9223372036854775807, 1]
        INCREX n BYFLOAT 1.5 UBOUND 1.5; INCREX n BYFLOAT 1 UBOUND 2; INCREX n BYFLOAT -3 LBOUND 1 \
        | [1.5, 1.5]; [1.5, 0]; [1.5, 0]
        INCREX n BYFLOAT 3 UBOUND 2.5 SATURATE; INCREX n BYFLOAT -3 LBOUND 1 SATURATE; EVENTS \
        | [2.5, 2.5]; [1, -1.5]; incrbyfloat incrbyfloat
        INCREX n EX 9 ENX; INCREX n EX 99 ENX; TTL n; INCREX n PERSIST; TTL n | [1, 1]; [2, 1]; 9; [3, 1]; -1
        INCREX n ENX; INCREX n ENX PERSIST; INCREX n LBOUND 2 UBOUND 1; INCREX n EX 1 EX 1 | ERR; ERR; ERR; ERR
        INCREX n BYFLOAT inf; INCREX n BYFLOAT 1 LBOUND 2 UBOUND 1; INCREX n LBOUND; INCREX a | ERR; ERR; ERR; ERR
        MSET x A y c w 7; BITOP DIFF1 d w y; GET d; BITOP ANDOR d y x w; GET d; BITOP ONE d x y w; BITCOUNT d \
        | OK; 1; @; 1; c; 1; 2
        BITOP DIFF d a; BITCOUNT a 0 1 x; BITPOS a 1 0 1 x; BITFIELD n OVERFLOW SAT OVERFLOW WRAP INCRBY u2 0 5 \
        | ERR; ERR; ERR; [1]
        HSETEX h NX FIELDS 1 n 1; HSETEX n XX FIELDS 1 f 1; HSETEX h XX FXX FIELDS 2 f 5 n 5; EVENTS | 0; 0; 0; none
        HSETEX h EX 9 FIELDS 2 f 5 g 5; HSETEX h KEEPTTL FIELDS 1 f 6; HSETEX h FIELDS 1 g 6; HTTL h FIELDS 2 f g \
        | 1; 1; 1; [9, -1]
        HSETEX h PXAT 1 FIELDS 1 f 5; HKEYS h; EVENTS | 1; [g]; hset hexpire hexpired
        HSETEX n PXAT 1 FIELDS 1 f 5; EXISTS n; EVENTS | 1; 0; hset hexpire hexpired del
        HGETEX h EX 9 FIELDS 2 f g; HGETEX h FIELDS 1 f; HGETEX h PERSIST FIELDS 1 g; HTTL h FIELDS 2 f g; EVENTS \
        | [1, 2]; [1]; [2]; [9, -1]; hexpire hpersist
        HGETEX n FIELDS 2 f g; HGETDEL h FIELDS 2 f; HGETDEL h FIELDS 0 f; HGETDEL h FIELDS 1 f g \
        | [nil, nil]; ERR; ERR; ERR
        HSCAN h 0 NOSCORES; ZSCAN z 0 NOVALUES; HSCAN h 0 x y; HINCRBYFLOAT h f inf | ERR; ERR; ERR; ERR
        XDELEX s KEEPREF IDS 2 1 9; XACK s g 1; EVENTS | [1, -1]; 1; xdel
        XDELEX s IDS 1 1; XACKDEL s x IDS 1 2; XACKDEL s g IDS 1 1; XLEN s | [1]; [-1]; [1]; 1
        XDELEX s IDS 3 1 2; XDELEX s IDS 2 1 x; XNACK s g x IDS 1 1; XNACK s g FAIL IDS 2 1; XLEN s \
        | ERR; ERR; ERR; ERR; 2
        XNACK s g SILENT IDS 1 1; XNACK s g FATAL IDS 2 2 9 FORCE; XPENDING s g - + 9 \
        | 1; 1; [[1-0, , 1700000000000, 0], [2-0, , 1700000000000, 9223372036854775807]]
        XNACK s g FAIL IDS 1 1; XNACK s g FAIL IDS 1 2 FORCE RETRYCOUNT 7; XPENDING s g - + 9 \
        | 1; 1; [[1-0, , 1700000000000, 1], [2-0, , 1700000000000, 7]]
        XGROUP SETID s g $; XREADGROUP GROUP g c STREAMS s >; XREAD CLAIM 1 STREAMS s 0; XTRIM s MAXLEN ~ 0 LIMIT -1 \
        | OK; nil; ERR; ERR
        ZADD y 5 a 0 b; ZUNION 2 z y AGGREGATE MIN WITHSCORES; ZUNION 2 z y AGGREGATE MAX WITHSCORES \
        | 2; [b, 0, a, 1, c, 3]; [b, 2, c, 3, a, 5]
        ZINTERCARD 2 z z LIMIT 0; ZINTERCARD 2 z z LIMIT 2; ZADD y 0 b; ZDIFF 2 z y; ZMPOP 1 z MIN COUNT 1 x \
        | 3; 2; 1; [a, c]; ERR
        ZADD y 0 a 0 b 0 c; ZRANGEBYLEX y (a +; ZREVRANGEBYLEX y (c -; ZLEXCOUNT y + -; ZRANGE y - + BYLEX WITHSCORES \
        | 3; [b, c]; [b, a]; 0; ERR
        RPUSH l 1 2 3; MSET w1 b w3 a; SORT l BY w* ALPHA DESC ASC; SORT l LIMIT 0 1 GET x | 3; OK; [2, 3, 1]; [nil]
        FLUSHALL; SET n 1; RANDOMKEY; MEMORY USAGE x SAMPLES 5; MEMORY USAGE n SAMPLES -1 | OK; OK; n; nil; ERR
        EVAL "return redis.call('wait',0,-1)" 0; EVAL "return redis.call('wait','x',0)" 0 | ERR; ERR
        """

    @Test("each option has its documented effect, and a wrong one is refused")
    func options() {
        for row in Self.rows.split(separator: "\n") {
            var redis = KeyspaceSession()
            for line in [
                "SET a hello", "HSET h f 1 g 2", "ZADD z 1 a 2 b 3 c", "XADD s 1 f v", "XADD s 2 f v",
                "XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 1 STREAMS s >",
            ] { _ = redis(line) }
            redis.keys.configuration.notifications = [.all, .keyevent]
            let columns = row.split(separator: " | ")
            let replies = columns[0].split(separator: "; ").map { line -> String in
                if line == "EVENTS" {
                    let events = redis.keys.notifications.map(\.event)
                    return events.isEmpty ? "none" : events.joined(separator: " ")
                }
                let reply: String = redis(String(line)).filter { $0 != "\"" }
                return ["ERR", "WRONGTYPE"].first { reply.hasPrefix($0) } ?? reply
            }
            #expect(replies.joined(separator: "; ") == columns[1], "\(row)")
        }
    }

    @Test("DIGEST is XXH3 for values of every range of lengths")
    func digests() {
        // From libxxhash 0.8.1.
        let known: [Int: String] = [
            0: "2d06800538d394c2", 1: "c44bdff4074eecdb", 3: "5f4299fc161c9cbb", 4: "60dab036a58211f2",
            8: "3a1c2d7c85af88f8", 9: "e9612598145bb9dc", 16: "8355e3a6f61770db", 17: "9ef341a99de37328",
            33: "e68c56ba88991e58", 65: "6928c76ce90422d0", 128: "85c6174c7ff4c46b", 129: "ec7642b431ba3e5a",
            240: "375a384d957fe865", 241: "02e8cd95421c6d02", 1024: "e5d78bafa45b2aa5", 1025: "e95c42288f28186e",
            2500: "76ebae7c9d5cdc5c",
        ]
        for (count, digest) in known {
            #expect(StringComparison.digest(of: (0..<count).map { UInt8($0 % 251) }) == Array(digest.utf8), "\(count)")
        }
    }

    @Test("RESTORE reads each dialect in its own versions, and names what it cannot store")
    func dialects() {
        let field: [UInt8] = [1, 102, 1, 49] + repeatElement(255, count: 8)
        let cases: [(content: [[UInt8]], version: UInt16, ending: String)] = [
            ([[22, 1], field], 80, "OK"), ([[22, 1], field], 12, "unknown RDB type 22 is not supported"),
            ([[22, 2], field, field], 80, "Bad data format"), ([[22, 0]], 80, "Bad data format"),
            ([[0, 1, 49]], 14, "OK"), ([[0, 1, 49]], 15, "version or checksum are wrong"),
            ([[7, 0x81, 69, 226, 82, 56, 223, 145, 44, 3]], 10, "a module (ReJSON-RL) is not supported"),
        ]
        for (content, version, ending) in cases {
            var redis = KeyspaceSession()
            let payload = RedisDump.sealed(Array(content.joined()), version)
            let reply = redis(words: KeyspaceSession.split("RESTORE k 0") + [payload])
            #expect(reply.hasSuffix(ending))
        }
    }
}
