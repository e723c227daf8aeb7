import Keys
import RESP
import Testing

@testable import RedisImport

/// The fixtures are what DUMP returned on Redis 8.8.0 and Valkey 9.1.0.
@Suite("Values of Redis 8.8 and Valkey 9.1") struct DialectTests {
    /// Entries 1-1 and 2-1 were delivered to `c` of group `g`, which released the second with XNACK.
    private static let stream = """
        1b01100000000000000001000000000000000126260000000f000201000101018161020001020100010001010104010201010100
        0102010401ff0202010101000002010167020102020000000000000001000000000000000161e36cb7a201000001000000000000
        0002000000000000000100000000000000000101016361e36cb7a201000061e36cb7a20100000100000000000000010000000000
        0000010100000000000000020000000000000001406440640000000e00a982108e09c682ee
        """
    /// Strings and numbers, with a sparse index and an insert position.
    private static let array = """
        1c05010000030171010105000000000000000202000000000000f83f0300106162636465666768696a6b6c6d6e6f7080000186a0
        0301780e00b24dffb1e5d6844e
        """
    private static let vectorSet = """
        0781bde72da2bb1eb40002020201025001020005017805023f7f0206020102800100000002000220020002813f64f92e400f1bbd
        000e0002e1f541e0c1b184
        """
    /// Field `a` expires in 2100, and `b` never.
    private static let valkeyHash = "16020161c00100d8c32cbb0300000162c002ffffffffffffffff50005f5f2bc0a7e3b8d3"
    private static let redisHash =
        "1900d8c32cbb0300001d1d00000006008161020101f400d8c32cbb0300000981620202010001ff0e00fc8995e33a83163c"

    private func bytes(_ hex: String) -> [UInt8] {
        let digits = hex.compactMap(\.hexDigitValue)
        return stride(from: 0, to: digits.count, by: 2).map { (index: Int) in
            UInt8(digits[index] * 16 + digits[index + 1])
        }
    }

    private func words(_ text: String) -> [[UInt8]] { text.split(separator: " ").map { Array($0.utf8) } }

    private func keyspace(level: UInt16 = 4) -> Keyspace {
        var keys = Keyspace(seed: 1, level: level)
        keys.now = 1_900_000_000_000
        return keys
    }

    @discardableResult
    private func run(_ words: [[UInt8]], _ keys: inout Keyspace) -> String {
        var reply = RESPWriter(version: 2)
        keys.execute(StoredCall(words, database: 0), &reply)
        return String(decoding: reply.bytes, as: UTF8.self).split(separator: "\r\n")
            .filter { !"*$".contains($0.first ?? "x") }.joined(separator: " ")
    }

    private static let pending = "XPENDING k g IDLE 1900000000000 - + 9"

    @Test("RESTORE reads them from feature level 4 on, and names the types that it refuses")
    func restore() {
        let (times, refusal) = ("HPEXPIRETIME k FIELDS 2 a b", "-ERR Bad data format: a")
        let rows: [(String, String, String)] = [
            ("00c0010e0054233fc98232058d", "GET k", "1"), ("00c0015000e9522e274f537608", "GET k", "1"),
            (Self.redisHash, times, ":4102444800000 :-1"), (Self.valkeyHash, times, ":4102444800000 :-1"),
            (Self.stream, Self.pending, "2-1 :1900000000000 :1"),
            (Self.array, "GET k", "\(refusal) Redis array is not supported"),
            (Self.vectorSet, "GET k", "\(refusal) value of a module (vectorset) is not supported"),
        ]
        for (hex, query, expected) in rows {
            var (old, new) = (keyspace(level: 3), keyspace())
            let command = words("RESTORE k 0") + [bytes(hex)]
            let (before, reply) = (run(command, &old), run(command, &new))
            let found = reply == "+OK" ? run(words(query), &new) : reply
            #expect(found == expected && before == "-ERR DUMP payload version or checksum are wrong")
        }
    }

    @Test("a type number is not read with the meaning that the other server gives it")
    func foreignTypes() {
        for (hex, version) in [(Self.valkeyHash, 12), (Self.redisHash, 80)] as [(String, UInt8)] {
            let content = Array(bytes(hex).dropLast(10)) + [version, 0]
            let payload = content + RDBFile.little(content.withUnsafeBytes { CRC64.extend(0, $0) })
            var keys = keyspace()
            let reply = run(words("RESTORE k 0") + [payload], &keys)
            #expect(reply.contains("unknown RDB type \(payload[0])"))
        }
    }

    @Test("an import skips unsupported values by name, and keeps released stream entries", arguments: [20, 1000])
    func file(limit: Int) throws {
        var file = RDBFile(version: "0014")
        for payload in [Self.array, Self.vectorSet, Self.stream].map(bytes) {
            file.key("k", payload[0], Array(payload.dropFirst().dropLast(10)))
        }
        var (reader, keys, notes) = (RDBFileReader(limit: limit), keyspace(), [String]())
        for byte in file.finished {
            [byte].withUnsafeBytes { reader.feed($0) }
            while let event = try reader.next() {
                switch event {
                case .value(_, let payload): run(words("RESTORE k 0") + [payload], &keys)
                case .commands(_, let commands): for command in commands { run(command, &keys) }
                case .refused(let reason, _, _): notes.append(reason.text)
                case .end: notes.append(run(words(Self.pending), &keys))
                default: break
                }
            }
        }
        #expect(notes == ["Redis array", "value of a module (vectorset)", "2-1 :1900000000000 :1"])
    }

    @Test("RESTORE judges a dump of Redis 8.10 by its type, from feature level 6 on")
    func newerVersion() {
        let names = [2] + RDBFile.string("a") + RDBFile.string("b")
        let rows: [([UInt8], String, String)] = [
            ([0] + RDBFile.string("x"), "GET k", "x"),
            (RDBFile.join([31, 1], names, RDBFile.string("x"), RDBFile.string("y")), "HGETALL k", "a x b y"),
            (
                RDBFile.join([29, 0], packed("a", "b"), packed("7", "x", "y")), "HGETALL k", "a x b y"
            ),
        ]
        for (value, query, expected) in rows {
            let content = value + [15, 0]
            let command =
                words("RESTORE k 0") + [content + RDBFile.little(content.withUnsafeBytes { CRC64.extend(0, $0) })]
            var (old, new) = (keyspace(level: 5), keyspace(level: 6))
            #expect(run(command, &old).hasPrefix("-ERR"))
            #expect(run(command, &new) == "+OK" && run(words(query), &new) == expected)
        }
    }

    private func sealed(_ value: [UInt8], version: UInt64) -> [UInt8] {
        let content = value + RDBFile.little(version, 2)
        return content + RDBFile.little(content.withUnsafeBytes { CRC64.extend(0, $0) })
    }

    @Test("RESTORE judges a dump of any version by its type from level 7 on, and answers like 0.6.0 below it")
    func anyVersion() {
        for version: UInt64 in [81, 999] {
            let command = words("RESTORE k 0") + [sealed(bytes(Self.valkeyHash).dropLast(10), version: version)]
            var (old, new) = (keyspace(level: 6), keyspace(level: 7))
            #expect(run(command, &old) == "-ERR DUMP payload version or checksum are wrong")
            #expect(run(command, &new) == "+OK" && run(words("HGET k b"), &new) == "2")
        }
    }

    @Test("a replicated RESTORE of a newer Valkey is not read with the type numbers of Redis")
    func replicatedRestore() {
        let rows = [(Self.valkeyHash, "2"), (Self.redisHash, "")]
        for (hex, value) in rows {
            var (keys, translator) = (keyspace(level: 7), CommandTranslator(holdsExpiries: false, limit: 4000))
            let command = words("RESTORE k 0") + [sealed(bytes(hex).dropLast(10), version: 81)]
            if case .apply(let commands) = translator.translate(command, now: 0) {
                for command in commands { run(command, &keys) }
            }
            #expect(run(words("HGET k b"), &keys) == value)
        }
    }

    /// A listpack of a string of `count` bytes with this back length, followed by `y`.
    private func boundaryListpack(_ count: Int, _ backLength: [UInt8]) -> [UInt8] {
        let long = RDBFile.join([0xf0], RDBFile.little(UInt64(count), 4), Array(repeating: 120, count: count))
        let elements = RDBFile.join(long, backLength, [0x81, 121, 2, 0xff])
        let packed = RDBFile.join(RDBFile.little(UInt64(elements.count + 6), 4), [2, 0], elements)
        return RDBFile.join([0x80], RDBFile.little(UInt64(packed.count), 4).reversed(), packed)
    }

    @Test("both forms of a back length are read, at each boundary and in each type")
    func backLengths() {
        let forms: [(count: Int, backLength: [UInt8])] = [
            (16377, [0x7f, 0xfe]), (16378, [0x7f, 0xff]), (16378, [0, 0xff, 0xff]), (16379, [1, 0x80, 0x80]),
            (2_097_146, [0x7f, 0xff, 0xff]), (2_097_146, [0, 0xff, 0xff, 0xff]),
        ]
        let types: [(head: [UInt8], query: String, answer: String)] = [
            ([18, 1, 2], "LINDEX k 1", "y"), ([20], "SISMEMBER k y", ":1"), ([16], "HVALS k", "y"),
        ]
        for (count, backLength) in forms {
            for (head, query, answer) in types.prefix(count < 20000 ? 3 : 1) {
                var keys = keyspace(level: 7)
                run(words("RESTORE k 0") + [sealed(head + boundaryListpack(count, backLength), version: 11)], &keys)
                #expect(run(words(query), &keys) == answer, "\(count) \(backLength)")
            }
        }
        #expect([268_435_449, 268_435_450, 268_435_451].filter(BackLength.isAmbiguous) == [268_435_450])
    }

    @Test("below level 7, a short back length is misread exactly as 0.6.0 misreads it")
    func backLengthsOfOlderLevels() {
        var keys = keyspace(level: 6)
        run(words("RESTORE k 0") + [sealed([18, 1, 2] + boundaryListpack(16378, [0x7f, 0xff]), version: 11)], &keys)
        #expect(run(words("LINDEX k 1"), &keys) == "121")
    }

    @Test("an export notices a stream whose back lengths depend on the target", arguments: [16377, 16378])
    func exportedBackLengths(count: Int) throws {
        var (keys, reply) = (keyspace(level: 7), RESPWriter(version: 2))
        run(words("XADD k 1-1 f") + [Array(repeating: 120, count: count)] + words("g y"), &keys)
        run(words("XADD k 2-1 f z"), &keys)
        keys.execute(StoredCall(words("DUMP k"), database: 0), &reply)
        let dump = Array(reply.bytes.drop { $0 != 10 }.dropFirst().dropLast(2))
        let short = try #require(RedisDump.withShortBackLengths(dump))
        #expect(dump.count - short.count == count - 16377)
        #expect(GuardedWrites.hasShortBackLengths(probe: short) == true)
        #expect(run(words("RESTORE copy 0") + [short], &keys) == "+OK")
        #expect(run(words("XRANGE copy - +"), &keys) == run(words("XRANGE k - +"), &keys))

        var writes = GuardedWrites()
        writes.set([107], in: 0, to: dump, deadline: nil)
        #expect(writes.dependsOnBackLengths == (count == 16378))
        writes.shortenBackLengths()
        #expect(writes.command([], .unchanged, number: 1).suffix(3).first == short)

        var (file, reader) = (RDBFile(), ExportReader())
        file.key("k", dump[0], Array(dump.dropFirst().dropLast(10)))
        _ = try reader.take(Array("$EOF:mark\r\n".utf8) + file.finished)
        #expect(reader.ambiguousStream == (count == 16378 ? [107] : nil))
    }

    private func packed(_ texts: String...) -> [UInt8] { RDBFile.string(RDBFile.listpack(texts)) }

    @Test("an import gives hashes the fields of their template", arguments: [20, 1000])
    func templates(limit: Int) throws {
        var file = RDBFile(version: "0015")
        file.raw(RDBFile.join([0xf2, 7, 2], RDBFile.string("name"), RDBFile.string("city")))
        file.key("p", 30, packed("7", "Ann", "Oslo"))
        file.key("q", 32, RDBFile.join([7], RDBFile.string("Bob"), RDBFile.string("Lima")))
        var (reader, keys) = (RDBFileReader(limit: limit), keyspace())
        for byte in file.finished {
            [byte].withUnsafeBytes { reader.feed($0) }
            while let event = try reader.next() {
                switch event {
                case .value(let key, let payload): run([Array("RESTORE".utf8), key.name, [48], payload], &keys)
                case .commands(_, let commands): for command in commands { run(command, &keys) }
                default: break
                }
            }
        }
        #expect(run(words("HGETALL p"), &keys) == "name Ann city Oslo")
        #expect(run(words("HGETALL q"), &keys) == "name Bob city Lima")
    }

    @Test("XNACK releases entries with the delivery count that Redis gives them")
    func release() {
        for (options, count) in [
            ("silent ids 1 1-1", 0), ("FAIL IDS 2 1-1 9-9", 1), ("FATAL IDS 1 1-1", Int.max),
            ("FAIL RETRYCOUNT 7 IDS 1 1-1 FORCE", 7),
        ] {
            var (keys, translator) = (keyspace(), CommandTranslator(holdsExpiries: false, limit: 4000))
            run(words("RESTORE k 0") + [bytes(Self.stream)], &keys)
            if case .apply(let commands) = translator.translate(words("XNACK k g \(options)"), now: 0) {
                for command in commands { run(command, &keys) }
            }
            let found = run(words(Self.pending), &keys)
            #expect(found == "1-1 :1900000000000 :\(count) 2-1 :1900000000000 :1")
        }
    }
}
