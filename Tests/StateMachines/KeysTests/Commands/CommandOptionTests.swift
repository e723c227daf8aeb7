import Primitives
import Testing

@testable import Keys

/// Options and refusals that the comparison with an installed Redis does not reach.
@Suite struct CommandOptionTests {
    /// Commands, and their replies without quotes. Errors are cut after their code. EVENTS lists the events so far.
    /// CONFIG sets a parameter, and LATER lets milliseconds pass.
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
        CONFIG proto-max-bulk-len 1mb; SETRANGE n 1048575 x; SETRANGE n 1048575 xx; APPEND n x | OK; 1048576; ERR; ERR
        CONFIG proto-max-bulk-len 1mb; SETBIT n 8388607 1; SETBIT n 8388608 1; GETBIT n -1 | OK; 0; ERR; ERR
        CONFIG proto-max-bulk-len 1mb; SETRANGE n 510 x; LCS n n LEN; APPEND n x; LCS n n LEN | OK; 511; 511; 512; ERR
        CONFIG proto-max-bulk-len 1048575; CONFIG proto-max-bulk-len 512mb; CONFIG proto-max-bulk-len 536870913 \
        | ERR; OK; ERR
        CONFIG maxmemory-samples 1; CONFIG maxmemory-samples 65; CONFIG lfu-decay-time -1 | OK; ERR; ERR
        SET n 1 PX 1; PTTL n; GETEX a PXAT 1700000000000; DBSIZE; SET n 1 PX 9223372036854775807 | OK; 1; hello; 4; ERR
        INCREX n PXAT 1700000000000; EVENTS; INCREX n LBOUND 1 UBOUND 1 | [1, 1]; none; [1, 1]
        INCREX n BYFLOAT 1 LBOUND 1 UBOUND 1; INCREX n UBOUND 1 EX 9; TTL n | [1, 1]; [1, 0]; -1
        SET n -9223372036854775808; INCREX n LBOUND 0 SATURATE; INCREX m SATURATE SATURATE | OK; ERR; ERR
        MSETEX 0 EX 9; MSETEX 2 a 1; SET a 1 XX NX; SET a 1 EX 1 KEEPTTL; SET a 1 IFEQ x IFNE x \
        | ERR; ERR; ERR; ERR; ERR
        SET a 1 IFDEQ 9555e8555c62dcfd0; DELEX a x y; LCS a h; INCRBYFLOAT h 1 | ERR; ERR; ERR; WRONGTYPE
        EXPIRE a 9; MOVE a 15; SWAPDB 0 16; SWAPDB -1 0; SWAPDB 0 15; TTL a | 1; 1; ERR; ERR; OK; 9
        SET n 1 EX 9; INCRBYFLOAT n 1; TTL n; INCR n; TTL n; GETSET n 1; TTL n | OK; 2; 9; 3; 9; 3; -1
        MSET n 9999 m 10000; OBJECT REFCOUNT n; OBJECT REFCOUNT m; MEMORY USAGE x SAMPLES 0 | OK; 2147483647; 1; nil
        SET n xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx; OBJECT ENCODING n; FLUSHALL SYNC x | OK; embstr; ERR
        FLUSHDB; SCAN 0 COUNT 1; SCAN 0 COUNT; SORT n LIMIT 0; SORT n BY | OK; [0, []]; ERR; ERR; ERR
        BITPOS a 2; BITPOS a 1 0 1 BIT x; BITCOUNT a 0 1 BIT x; BITFIELD n GET i0 0; BITFIELD n GET i65 0 \
        | ERR; ERR; ERR; ERR; ERR
        BITFIELD n OVERFLOW FAIL SET i4 0 7 SET i4 0 8 SET i4 0 -8 SET i4 0 -9 SET u4 0 0 | [0, nil, 7, nil, 8]
        BITFIELD n OVERFLOW FAIL INCRBY i4 0 7 INCRBY i4 0 1 INCRBY i4 0 -15 INCRBY i4 0 -1 | [7, nil, -8, nil]
        HGETEX h PX 0 FIELDS 1 f; HSETEX h PX 0 FIELDS 1 g 1; EVENTS | [1]; 1; hexpired hset hexpire hexpired del
        HPEXPIRE h 1001 FIELDS 1 f; HTTL h FIELDS 1 f; HEXPIRE h -1 FIELDS 1 f; HSETEX h FIELDS 2 f 1 g \
        | [1]; [2]; ERR; ERR
        HSETEX h NX XX FIELDS 1 f 1; HSETEX h XX NX FIELDS 1 f 1; HEXPIRE h 1 NX GT FIELDS 1 f | ERR; ERR; ERR
        HSETEX h FNX FXX FIELDS 1 f 1; HSETEX h FXX FNX FIELDS 1 f 1; HGETEX h PERSIST FIELDS 0 | ERR; ERR; ERR
        HRANDFIELD n 4611686018427387903 WITHVALUES; HRANDFIELD n 4611686018427387904 WITHVALUES | []; ERR
        ZRANDMEMBER n 4611686018427387903 WITHSCORES; ZRANDMEMBER n 4611686018427387904 WITHSCORES | []; ERR
        LPOS n x RANK 0; LPOS n x COUNT -1; LPOS n x MAXLEN -1; LPOS n x MAXLEN 0; LMPOP 2 n LEFT \
        | ERR; ERR; ERR; nil; ERR
        CONFIG list-max-listpack-size 2; RPUSH l a b; OBJECT ENCODING l; RPUSH l c; OBJECT ENCODING l \
        | OK; 2; listpack; 3; quicklist
        SADD t 1 2; SPOP t 0; SPOP t -1; SPOP t 1 1; SRANDMEMBER t 1 1; SMOVE t a 1; SINTERCARD 1 t \
        | 2; []; ERR; ERR; ERR; WRONGTYPE; 2
        SADD t 1 2; SINTERCARD 1 t LIMIT 0; SINTERCARD 0 LIMIT 1; ZINTERCARD 1 z LIMIT -1 | 2; 2; ERR; ERR
        ZADD z GT INCR 0 a; ZADD z LT INCR 0 a; ZADD z NX GT 1 a; ZADD z NX LT 1 a | nil; nil; ERR; ERR
        ZPOPMIN z 0; ZPOPMIN z -1; ZPOPMIN z 1 1; ZMPOP 1 z MIN COUNT 0; ZPOPMIN a; EVENTS \
        | []; ERR; ERR; ERR; WRONGTYPE; none
        ZUNION 2 z; ZUNION 2 z z WEIGHTS 1; ZDIFF 1 z WEIGHTS 1; ZUNIONSTORE n 1 z WITHSCORES | ERR; ERR; ERR; ERR
        ZRANGEBYSCORE z 1 3 LIMIT 0 0; ZRANGESTORE n z 0 1 WITHSCORES; ZRANK z a x; ZCOUNT z nan 1 | []; ERR; ERR; ERR
        XSETID s 2 ENTRIESADDED 1; XSETID s 2 MAXDELETEDID 3; XSETID s 2 ENTRIESADDED 2 MAXDELETEDID 2; XSETID s 2 \
        | ERR; ERR; OK; OK
        XGROUP SETID s g 0 ENTRIESREAD -1; XGROUP SETID s g 0 MKSTREAM; XGROUP CREATE n g 0 MKSTREAM ENTRIESREAD 0 \
        | OK; ERR; OK
        XINFO GROUPS s | [[name, g, consumers, 1, pending, 1, last-delivered-id, 1-0, entries-read, 1, lag, 1]]
        XPENDING s g - + 0; XPENDING s g - + 0 c; XPENDING s g 1 1 1 | []; []; [[1-0, c, 0, 1]]
        XCLAIM s g c 0 2 FORCE JUSTID; XPENDING s g IDLE 0 - + 1 c; XPENDING s g - 1-0 9 c; XPENDING s g - 1-0 9 \
        | [2-0]; [[1-0, c, 0, 1]]; [[1-0, c, 0, 1]]; [[1-0, c, 0, 1]]
        XCLAIM s g d 0 1 TIME 1700000000009; LATER 5; XPENDING s g - + 9 | [[1-0, [f, v]]]; OK; [[1-0, d, 5, 2]]
        XCLAIM s g d 0 1 TIME 0 RETRYCOUNT 0 JUSTID; XPENDING s g - + 9 | [1-0]; [[1-0, d, 1700000000000, 0]]
        LATER 5; XCLAIM s g c 6 1; XAUTOCLAIM s g c 6 -; XINFO CONSUMERS s g \
        | OK; []; [0-0, [], []]; [[name, c, pending, 1, idle, 0, inactive, 5]]
        LATER 5; XCLAIM s g c 5 1 JUSTID; XINFO CONSUMERS s g | OK; [1-0]; [[name, c, pending, 1, idle, 0, inactive, 0]]
        LATER 5; XAUTOCLAIM s g c 5 - JUSTID; XPENDING s g - + 9; XINFO CONSUMERS s g \
        | OK; [0-0, [1-0], []]; [[1-0, c, 0, 1]]; [[name, c, pending, 1, idle, 0, inactive, 0]]
        XREADGROUP GROUP g d COUNT 1 CLAIM 0 STREAMS s >; XPENDING s g - + 9 \
        | [[s, [[1-0, [f, v], 0, 1]]]]; [[1-0, d, 0, 2]]
        XREADGROUP GROUP g d CLAIM -1 STREAMS s >; XREAD BLOCK 9223372036854775807 STREAMS s 0 | ERR; ERR
        XNACK s g FATAL IDS 1 1; XCLAIM s g d 0 1; XPENDING s g - + 9 \
        | 1; [[1-0, [f, v]]]; [[1-0, d, 0, 9223372036854775807]]
        XNACK s g FAIL IDS 1 1 RETRYCOUNT -1; XNACK s g FAIL IDS 1 1 RETRYCOUNT 0; XNACK s g SILENT IDS 1 1; \
        XPENDING s g - + 9 | ERR; 1; 1; [[1-0, , 1700000000000, 0]]
        XNACK s g FAIL FORCE RETRYCOUNT 1; XDELEX s ACKED DELREF IDS 1 1; XACK s g 1; XTRIM s MAXLEN 0 ACKED \
        | ERR; ERR; 1; 1
        EVAL redis.log(3,1) 0; EVAL redis.log(4,1) 0; EVAL redis.log(-1,1) 0; EVAL redis.log(1) 0 | nil; ERR; ERR; ERR
        EVAL redis.set_repl(0) 0; EVAL redis.set_repl(4) 0; EVAL redis.setresp(1) 0 | nil; ERR; ERR
        EVAL "redis.call('time',1)" 0; EVAL "redis.call('publish',1,2,3)" 0; EVAL "redis.call('get',1,2)" 0 \
        | ERR; ERR; ERR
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
                let words: [String] = line.split(separator: " ").map { String($0) }
                if words[0] == "CONFIG" {
                    return (try? redis.keys.configurationSet(words[1], words[2])) == nil ? "ERR" : "OK"
                }
                if words[0] == "LATER", let pause = Int64(words[1]) {
                    redis.keys.now += pause
                    return "OK"
                }
                let reply: String = redis(String(line)).filter { $0 != "\"" }
                return ["ERR", "WRONGTYPE"].first { reply.hasPrefix($0) } ?? reply
            }
            #expect(replies.joined(separator: "; ") == columns[1], "\(row)")
        }
    }

    @Test("repeated random members fill a reply up to proto-max-bulk-len")
    func repeatedMembers() {
        var redis = KeyspaceSession()
        for line in ["HSET h a 1", "SADD s a", "ZADD z 1 a"] { _ = redis(line) }
        for (line, size): (String, Int64) in [("HRANDFIELD h", 14), ("SRANDMEMBER s", 18), ("ZRANDMEMBER z", 18)] {
            redis.keys.configuration.protoMaxBulkLength = size
            #expect(redis("\(line) -2") == #"["a", "a"]"#)
            redis.keys.configuration.protoMaxBulkLength = size - 1
            #expect(redis("\(line) -2").hasSuffix("proto-max-bulk-len"))
        }
        #expect(redis("HRANDFIELD h -16777216").hasSuffix("proto-max-bulk-len"))
        #expect(redis("HRANDFIELD h -16777217").hasPrefix("ERR value is out of range"))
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
            ([[0, 1, 49]], 15, "OK"), ([[24, 1], field], 81, "unknown RDB type 24 is not supported"),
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
