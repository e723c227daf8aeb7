import Primitives
import Testing

@testable import Keys

@Suite("The commands and options of Redis 8 and Valkey 9")
struct Redis8Tests {
    private func session(level: UInt16 = FeatureLevel.redis8Commands) -> KeyspaceSession {
        var redis = KeyspaceSession(level: level)
        for line in [
            "SET a hello", "HSET h f 1 g 2", "ZADD z 1798326357736999936 m", "XADD s 1 f v", "XADD s 2 f v",
            "XADD s 3 f v", "XDEL s 3", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 1 STREAMS s >",
        ] { _ = redis(line) }
        return redis
    }

    /// Commands, their replies without quotes, and how the first reply starts in version 0.3.0.
    private static let rows = """
        SET a b IFEQ x; SET a b IFEQ hello; GET a | nil; OK; b | ERR syntax
        DIGEST a; DELEX a IFNE hello; DELEX a IFDEQ 9555e8555c62dcfd | 9555e8555c62dcfd; 0; 1 | ERR unknown
        DELIFEQ a x; DELIFEQ a hello; EXISTS a | 0; 1; 0 | ERR unknown
        MSETEX 2 a 1 b 2 NX; MSETEX 2 a 1 b 2 EX 9; TTL b | 0; 1; 9 | ERR unknown
        INCREX n BYINT 5 UBOUND 3; INCREX n BYINT 5 UBOUND 3 SATURATE EX 9; TTL n | [0, 0]; [3, 3]; 9 | ERR unknown
        BITOP DIFF d a a; BITCOUNT d 1 | 5; 0 | ERR syntax
        HSETEX h FNX FIELDS 1 f 5; HSETEX h EX 9 FIELDS 1 f 5; HTTL h FIELDS 2 f g | 0; 1; [9, -1] | ERR unknown
        HGETEX h PXAT 1 FIELDS 1 f; HGETDEL h FIELDS 2 f g; EXISTS h | [1]; [nil, 2]; 0 | ERR unknown
        HEXPIRE h 9 FIELDS 1 f NX; HTTL h X 1 f | [1]; ERR syntax error | ERR The `numfields`
        HEXPIREAT h 99999999999 FIELDS 1 f; HPEXPIRETIME h FIELDS 1 f | [1]; [70368744177663] | ERR invalid expire
        GETEX none EX x | ERR value is not an integer or out of range | nil
        HSCAN h 0 NOVALUES; ZSCAN z 0 NOSCORES | [0, [f, g]]; [0, [m]] | ERR syntax
        ZSCORE z m | 1798326357736999936 | 1.798326357737e+18
        ZUNION 2 z z AGGREGATE COUNT WITHSCORES | [m, 2] | ERR syntax
        XREAD STREAMS s + | [[s, [[2-0, [f, v]]]]] | ERR Invalid stream ID
        XSETID s 2 | ERR The ID specified in XSETID is smaller than current max_deleted_entry_id | OK
        XDELEX s ACKED IDS 2 1 2; XACKDEL s g ACKED IDS 2 1 2; XLEN s | [2, 2]; [1, -1]; 1 | ERR unknown
        XTRIM s MAXLEN 0 ACKED; XTRIM s MAXLEN 0 DELREF; XACK s g 1 | 0; 2; 0 | ERR syntax
        XNACK s g FAIL IDS 2 1 2; XCLAIM s g d 5000 1 JUSTID | 1; [1-0] | ERR unknown
        EVAL "return redis.call('incrby','n',1e17)" 0 | 100000000000000000 | ERR value is not an integer
        EVAL "return server.call('get','a')" 0 | hello | ERR user_script:1: Script attempted to access
        EVAL "return redis.call('blpop','l',0)" 0 | nil | ERR This Redis command is not allowed
        EVAL "return redis.call('xread','block',0,'streams','s','$')" 0 | nil | ERR xread command is not allowed
        EVAL "return redis.call('waitaof',0,1,0)" 0 | [0, 0] | ERR Unknown Redis command
        EVAL "return redis.acl_check_cmd('delex','a')" 0 | 1 | ERR Invalid command
        EVAL "return loadstring(string.dump(function() return 'a' end))" 0 | nil | ERR user_script:1: unable
        EVAL "return string.dump(loadstring'a=1') ~= string.dump(loadstring'a=2')" 0 | 1 | ERR user_script:1: unable
        EVAL "return os.clock() < 1 and type(getmetatable(_G))" 0 | table | ERR user_script:1
        """

    @Test("they work from feature level 4 on, and replicas answer like version 0.3.0 until then")
    func levels() {
        for row in Self.rows.split(separator: "\n") {
            let columns = row.split(separator: " | ")
            let lines = columns[0].split(separator: "; ").map { String($0) }
            var new = session()
            var old = session(level: 3)
            let replies: String = lines.map { new($0) }.joined(separator: "; ").filter { $0 != "\"" }
            let former: String = old(lines[0]).filter { $0 != "\"" }
            #expect(replies == columns[1] && former.hasPrefix(columns[2]), "\(row): \(replies) | \(former)")
        }
    }

    @Test("an interpreter that is already in use gets the new globals when the level rises")
    func raisedLevel() {
        var redis = session(level: 3)
        #expect(redis("EVAL return(type(server)) 0").hasPrefix("ERR"))
        redis.keys.raise(to: FeatureLevel.redis8Commands)
        #expect(redis("EVAL return(type(server)) 0") == "\"table\"")
    }

    @Test("CLAIM takes the entries that have been idle longest, wherever they are among the pending ones")
    func oldestClaimed() {
        var redis = session()
        for (id, idle) in zip(4..., [30, 50, 10, 20, 40, 30, 40, 10, 20]) {
            for line in ["XADD s \(id) f v", "XCLAIM s g c 0 \(id) IDLE \(idle) FORCE"] { _ = redis(line) }
        }
        let reply = redis("XREADGROUP GROUP g d COUNT 2 CLAIM 5 STREAMS s >")
        #expect(reply.split(separator: "\"").filter { $0.hasSuffix("-0") } == ["5-0", "8-0"])
    }

    @Test("a reader with CLAIM is served when an entry becomes idle, also after a snapshot, or times out on time")
    func blockedClaim() throws {
        var redis = session()
        _ = redis("XDEL s 2")
        for client: UInt64 in [1, 2] {
            redis.client = client
            _ = redis("XREADGROUP GROUP g d BLOCK 1500 CLAIM 1000 STREAMS s >")
        }
        redis.keys.configuration.setMaxListpackEntries = 7
        var writer = ByteWriter()
        var start = redis.keys.now
        redis.keys.encodeSnapshot(into: &writer)
        redis.keys = try Keyspace(snapshot: writer.bytes)
        #expect(redis.keys.configuration.setMaxListpackEntries == 7)
        let served = ([999, 1, 499, 1] as [Int64]).map { step in
            start += step
            redis.keys.now = start
            redis.keys.timeOutWaiters()
            return redis.served().joined()
        }
        #expect(served == ["", #"1: [["s", [["1-0", ["f", "v"], 1000, 1]]]]"#, "", "2: nil"])
    }
}
