import Keys
import RESP
import Testing

@testable import RedisImport

@Suite("Comparing a result with its source") struct ComparisonTests {
    private static let now: Int64 = 1_700_000_000_000

    /// Real keys behind the commands that a comparison sends.
    private final class Server {
        var keys = Keyspace(seed: 1, level: KeyCommands.all.newestLevel)
        /// The error with which each of these commands is answered.
        var refusals: [String: String] = [:]
        /// Keys of database 0 that have expired, but are still counted.
        var stale = 0
        private var database = 0

        init(_ script: String = "") {
            keys.now = ComparisonTests.now
            run(script)
        }

        var side: ServerKeys { ServerKeys("it", servers: [{ $0.map(self.answer) }], hiding: [ImportProgress.key]) }

        func run(_ script: String) {
            for line in script.split(separator: ";") {
                let reply = answer(line.split(separator: " ").map { Array($0.utf8) })
                #expect(reply.errorText == nil, "\(line)")
            }
            database = 0
        }

        func answer(_ words: [[UInt8]]) -> RESPValue {
            let name = String(decoding: words[0], as: UTF8.self)
            if let error = refusals[name] { return .error(error) }
            switch name {
            case "TIME": return .array([.integer(keys.now / 1000), .integer(keys.now % 1000 * 1000)])
            case "INFO": return .bulk(Array([0, 3].map(counts).joined().utf8))
            case "SELECT":
                database = Int(String(decoding: words[1], as: UTF8.self))!
                return .simple("OK")
            default: return execute(words, in: database)
            }
        }

        private func counts(_ database: Int) -> String {
            let names = execute([Array("KEYS".utf8), [42]], in: database).elements?.compactMap(\.bytes) ?? []
            let expiring = names.count { execute([Array("PTTL".utf8), $0], in: database).number != -1 }
            let more = database == 0 ? stale : 0
            return "db\(database):keys=\(names.count + more),expires=\(expiring + more),avg_ttl=0\r\n"
        }

        private func execute(_ words: [[UInt8]], in database: Int) -> RESPValue {
            var (reply, parser, position) = (RESPWriter(version: 2), RESPReplyParser(), 0)
            keys.execute(StoredCall(words, database: database), &reply)
            return reply.bytes.withUnsafeBytes { try? parser.next($0, from: &position) } ?? .null
        }
    }

    private static let everyType = """
        SET s 1;SET t v PX 9000;RPUSH l a b;SADD m a b;ZADD z 1.5 a;HSET h a 1 b 2;HPEXPIRE h 9000 FIELDS 1 a;\
        PFADD p a b;XADD x 1-1 f v;XGROUP CREATE x g 0;XREADGROUP GROUP g ann STREAMS x >;SELECT 3;SET s 3
        """

    private func compare(_ source: any ComparedSide, _ target: any ComparedSide, catchUp: @escaping () -> Void = {})
        throws -> ComparisonResult
    {
        try Comparison.run(source: source, target: target) {
            catchUp()
            return []
        } step: {
        }
    }

    private func named(_ result: ComparisonResult) -> [String] {
        result.differences.map { "\($0.kind) \($0.database) \(String(decoding: $0.key ?? [], as: UTF8.self))" }
    }

    private func numbered(_ count: Int, _ options: String = "") -> String {
        (0..<count).map { "SET k\($0) v \(options)" }.joined(separator: ";")
    }

    @Test(
        "every kind of difference is named",
        arguments: [
            ("DEL t", "missing 0 t"), ("SET new 1 PX 9000", "extra 0 new"), ("SELECT 3;SET s 4", "value 3 s"),
            ("PEXPIRE t 9001", "deadline 0 t"), ("PERSIST t", "deadline 0 t"), ("LMOVE l l LEFT RIGHT", "value 0 l"),
            ("SREM m a", "value 0 m"), ("ZADD z 1.25 a", "value 0 z"), ("HPEXPIRE h 8000 FIELDS 1 a", "value 0 h"),
            ("PFADD p c", "value 0 p"), ("XACK x g 1-1", "value 0 x"), ("XGROUP SETID x g 0", "value 0 x"),
            ("DEL s;RPUSH s 1", "value 0 s"),
        ]
    )
    func differences(change: String, expected: String) throws {
        let (source, target) = (Server(Self.everyType), Server(Self.everyType))
        target.run(change)
        #expect(named(try compare(source.side, target.side)) == [expected])
    }

    @Test("the order of members, encodings, a stream's bookkeeping and the import's own key make no difference")
    func equalSides() throws {
        let (source, target) = (Server(Self.everyType), Server(Self.everyType))
        target.run("SREM m a;SADD m a;PFDEBUG TODENSE p;XCLAIM x g ann 0 1-1 TIME 5;SET vencejo:import 1")
        let result = try compare(source.side, target.side)
        #expect(result.differences.isEmpty && result.unchecked.isEmpty && result.sampled == 9)
        #expect(result.databases == [.init(number: 0, source: 8, target: 8), .init(number: 3, source: 1, target: 1)])
    }

    @Test("keys that expire make no difference, even if the target's clock is ahead, but a missing one does")
    func expiry() throws {
        let script = "SET soon v PX 5000;HSET h a 1;HPEXPIRE h 5000 FIELDS 1 a;" + numbered(1100, "PX 900000")
        let (source, target) = (Server(script), Server(script))
        target.keys.now += 6000
        source.stale = 7
        let equal = try compare(source.side, target.side)
        #expect(equal.differences.isEmpty && equal.unchecked.isEmpty)
        let sampled = Set(try source.side.sample(0, count: Comparison.sampleSize))
        let other = try #require((0..<1100).map { "k\($0)" }.first { !sampled.contains(Array($0.utf8)) })
        target.run("DEL \(other)")
        #expect(named(try compare(source.side, target.side)) == ["missing 0 \(other)"])
        target.run("SET \(other) v PX 900000")
        #expect(named(try compare(source.side, target.side)) == ["deadline 0 \(other)"])
    }

    @Test("a key that the target has yet to get, or that keeps changing, makes no difference")
    func writes() throws {
        let (source, target) = (Server("SET late 1;SET hot 1"), Server("SET hot 0"))
        let result = try compare(source.side, target.side) {
            target.run("SET late 1")
            source.run("INCR hot")
        }
        #expect(result.differences.isEmpty && result.unchecked == ["1 keys that changed during the comparison"])
    }

    @Test("a source that tells only its counts is compared by them, and the result says so")
    func unanswered() throws {
        let (source, target) = (Server("SET a 1;SET b 1"), Server("SET a 1;SET b 2"))
        source.refusals = ["SCAN": "NOPERM", "PEXPIRETIME": "NOPERM", "TIME": "NOPERM"]
        let result = try compare(source.side, target.side)
        #expect(result.differences.isEmpty && result.sampled == 0)
        #expect(result.unchecked.first == "values and deadlines, because it answers: NOPERM")
        target.run("DEL a")
        #expect(named(try compare(source.side, target.side)) == ["count 0 "])
    }

    @Test("deadlines from a source before Redis 7.0 may be late, but not absent or held back")
    func oldSource() throws {
        let source = Server("SET late v PX 9000;SET lasting v PX 9000;SET held v PX 9000")
        source.refusals = ["PEXPIRETIME": "ERR unknown command"]
        let held = HeldExpiry.keys.hold(Self.now + 9000)
        let target = Server("SET late v PX 19000;SET gone v PX 9000;SET lasting v;SET held v PXAT \(held)")
        let result = try compare(source.side, target.side)
        #expect(named(result).sorted() == ["deadline 0 held", "deadline 0 lasting"] && result.unchecked.count == 1)
    }

    private func file(_ count: Int, namesBytes: Int = 1 << 20) -> FileKeys {
        let (keys, payload) = (FileKeys(namesBytes: namesBytes), RedisDump.payload(0, RDBFile.string("v")[...]))
        for index in 0..<count {
            keys.take(.value(RDBKey(database: 0, name: Array("k\(index)".utf8)), payload: payload))
        }
        keys.take(.value(RDBKey(database: 0, name: [101], expiresAt: Self.now - 1), payload: payload))
        return keys
    }

    @Test("a file is compared from its beginning to its end, and one with too many names by its counts")
    func files() throws {
        let server = Server(numbered(2500))
        let equal = try compare(file(2500), server.side)
        #expect(equal.differences.isEmpty && equal.unchecked.isEmpty && equal.sampled >= Comparison.sampleSize - 1)
        server.run("SET new v")
        #expect(named(try compare(file(2500), server.side)) == ["extra 0 new"])
        #expect(named(try compare(file(2500, namesBytes: 1000), server.side)) == ["count 0 "])
        server.run("DEL new;" + (2490..<2500).map { "SET k\($0) w" }.joined(separator: ";"))
        #expect(try compare(file(2500), server.side).differences.first?.kind == .value)
    }

    @Test("an exported file may differ in the keys that were written since, and in no others")
    func exportedFile() throws {
        let server = Server(numbered(3) + ";SET k0 w;SET new v;SET lost v")
        let result = try Comparison.run(source: server.side, target: file(3)) {
            Set(["k0", "new"].map { Array($0.utf8) })
        } step: {
        }
        #expect(named(result) == ["missing 0 lost"])
    }

    @Test("an export takes a write for news, but not the expiry of a key or a field")
    func news() {
        let server = Server("SET s v;HSET h a 1 b 2;HPEXPIRE h 5000 FIELDS 1 a")
        func digest(_ name: String, deadline: Int64? = nil) -> CopiedKeys.KeyDigest {
            let key = Array(name.utf8)
            return .init(key, in: 0, dump: server.answer([Array("DUMP".utf8), key]).bytes, deadline: deadline)
        }
        var copied = CopiedKeys()
        #expect(copied.isNews(digest("s"), at: Self.now) && !copied.isNews(digest("absent"), at: Self.now))
        copied.apply([digest("s", deadline: Self.now + 5000), digest("h")], number: 1)
        #expect(copied.isNews(digest("s", deadline: Self.now + 9000), at: Self.now), "a renewal")
        server.run("DEL s;HDEL h a")
        for name in ["s", "h"] {
            #expect(
                copied.isNews(digest(name), at: Self.now + 4999) && !copied.isNews(digest(name), at: Self.now + 5000)
            )
        }
    }
}
