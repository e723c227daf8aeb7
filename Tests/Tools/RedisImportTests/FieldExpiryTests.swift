import Keys
import Primitives
import RESP
import Testing

@testable import RedisImport

@Suite("Fields that expire in a source") struct FieldExpiryTests {
    private static let now: Int64 = 1_700_000_000_000

    /// The keys of a node, with the commands that an import sends.
    private struct Target {
        var keys = Keyspace(seed: 1, level: KeyCommands.all.newestLevel)
        var database = 0

        init() { keys.now = FieldExpiryTests.now }

        @discardableResult
        mutating func callAsFunction(_ words: [[UInt8]]) -> String {
            var reply = RESPWriter(version: 2)
            keys.execute(StoredCall(words, database: database), &reply)
            return String(decoding: reply.bytes, as: UTF8.self).split(separator: "\r\n")
                .filter { !"*$".contains($0.first ?? "x") }.joined(separator: " ")
        }

        @discardableResult
        mutating func callAsFunction(_ text: String) -> String {
            self(text.split(separator: " ").map { Array($0.utf8) })
        }

        /// Executes what an import has written for a connection.
        mutating func take(_ output: [UInt8]) throws {
            var parser = RESPRequestParser()
            var rest = output[...]
            while !rest.isEmpty {
                let (consumed, words) = try rest.withUnsafeBytes { raw -> (Int, [[UInt8]]) in
                    guard case .command(let consumed) = try parser.parse(raw, limits: RESPLimits()) else {
                        return (raw.count, [])
                    }
                    return (consumed, parser.arguments.map { Array(raw[$0]) })
                }
                let reply = self(words)
                #expect(!reply.contains("ERR"), "\(reply)")
                rest = rest.dropFirst(consumed)
            }
        }
    }

    /// Answers like a node, whose section `keyspace` of INFO says that all databases have keys with expiries.
    private static func ask(_ target: inout Target, _ commands: [[[UInt8]]]) -> [RESPValue] {
        commands.map { words in
            switch String(decoding: words[0], as: UTF8.self) {
            case "INFO": return .bulk(Array("# Keyspace\r\ndb0:keys=1,expires=1\r\ndb3:keys=1,expires=1\r\n".utf8))
            case "SELECT":
                target.database = Int(String(decoding: words[1], as: UTF8.self))!
                return .simple("OK")
            default:
                var reply = RESPWriter(version: 2)
                target.keys.execute(StoredCall(words, database: target.database), &reply)
                var parser = RESPReplyParser()
                var position = 0
                let value = reply.bytes.withUnsafeBytes { try? parser.next($0, from: &position) }
                #expect(value != nil && value?.errorText == nil)
                return value ?? .null
            }
        }
    }

    @Test("at the end, keys and fields get their real expiries, even if some are renamed meanwhile")
    func release() {
        var target = Target()
        let time = FieldExpiryTests.now + 9000
        let (key, field) = (HeldExpiry.keys.hold(time), HeldExpiry.fields.hold(time))
        for database in [0, 3] {
            target.database = database
            for index in 0..<3000 { target("SET k\(index) v PXAT \(index % 2 == 0 ? key : time + 1)") }
            let names = (0..<300).map { "f\($0)" }.joined(separator: " ")
            target("HSET large \(names.split(separator: " ").map { "\($0) v" }.joined(separator: " "))")
            target("HPEXPIREAT large \(field) FIELDS 300 \(names)")
            target("HSET small a 1 b 2")
            target("HPEXPIREAT small \(field) FIELDS 1 a")
            target("HSET plain a 1")
        }
        var release = ExpiryRelease(includesFields: true)
        var steps = 0
        while case .underWay = release.advance(written: steps, { FieldExpiryTests.ask(&target, $0) }), steps < 1000 {
            steps += 1
            let database = target.database
            target.database = 0
            if steps == 2 { for index in 0..<3000 { target("RENAME k\(index) kk\(index)") } }
            target.database = database
        }
        #expect(steps > 5 && steps < 1000)
        for database in [0, 3] {
            target.database = database
            let names = target("KEYS k*").split(separator: " ")
            #expect(names.count == 3000)
            #expect(names.allSatisfy { Int64(target("PEXPIRETIME \($0)").dropFirst())! - time < 2 })
            let times = target("HPEXPIRETIME large FIELDS 3 f0 f150 f299")
            #expect(
                times == ":\(time) :\(time) :\(time)" && target("HPEXPIRETIME small FIELDS 2 a b") == ":\(time) :-1"
            )
        }
    }

    /// A hash of Redis 7.4, whose fields `f0`, `f1` … expire one second after the other, except for every third one.
    private static func hash(_ count: Int, isPacked: Bool) -> (type: UInt8, content: [UInt8]) {
        let first = RDBFile.little(UInt64(now + 1000))
        if isPacked {
            let words = (0..<count).flatMap { index -> [String] in
                ["f\(index)", "v\(index)", index % 3 == 2 ? "0" : String(now + 1000 + Int64(index) * 1000)]
            }
            return (25, RDBFile.join(first, RDBFile.string(RDBFile.listpack(words))))
        }
        let rows = (0..<count).flatMap { index -> [UInt8] in
            let time = RDBFile.length(index % 3 == 2 ? 0 : index * 1000 + 1)
            return RDBFile.join(time, RDBFile.string("f\(index)"), RDBFile.string("v\(index)"))
        }
        return (24, RDBFile.join(first, RDBFile.length(count), rows))
    }

    @Test(
        "a hash comes with the deadlines of its fields, which are held back until the import has caught up",
        arguments: [true, false],
        [true, false]
    )
    func snapshot(isPacked: Bool, holds: Bool) throws {
        // The second one has more than a command may carry, and comes in pieces.
        for (count, limit) in [(9, 4000), (900, 4000)] {
            let (type, content) = FieldExpiryTests.hash(count, isPacked: isPacked)
            var file = RDBFile(version: "0012")
            file.key("h", type, content, expiresAt: UInt64(FieldExpiryTests.now + 5_000_000))
            file.key("next", 0, RDBFile.string("v"))
            var reader = RDBFileReader(limit: limit)
            var writer = SnapshotWriter(lanes: 1, holdsExpiries: holds)
            let bytes = file.finished
            for start in stride(from: 0, to: bytes.count, by: 700) {
                bytes[start..<min(start + 700, bytes.count)].withUnsafeBytes { reader.feed($0) }
                while let event = try reader.next() { writer.write(event) }
            }
            #expect(writer.keys == 2 && writer.refusals.isEmpty && writer.hasFieldDeadlines)

            var target = Target()
            try target.take(writer.lanes[0].output)
            #expect(target("HLEN h") == ":\(count)" && target("HGET h f7") == "v7" && target("GET next") == "v")
            let times = target("HPEXPIRETIME h FIELDS 3 f2 f3 f7").split(separator: " ").map { Int64($0.dropFirst())! }
            let real = [-1, FieldExpiryTests.now + 4000, FieldExpiryTests.now + 8000]
            #expect(times == (holds ? real.map { HeldExpiry.fields.hold($0) } : real))
            target.keys.now += 4000
            #expect(target("HMGET h f0 f3 f4").hasSuffix("v4") && (target("HGET h f3") == "v3") == holds)
        }
    }

    @Test("held-back times are valid for fields, and no real time is mistaken for one")
    func heldTimes() {
        for time in [1, FieldExpiryTests.now, 1 << 44 - 1] as [Int64] {
            let held = HeldExpiry.fields.hold(time)
            #expect(held < 1 << 46 && held > 20 * FieldExpiryTests.now && HeldExpiry.fields.release(held) == time)
        }
        for time in [1 << 44, 3 << 44, 1 << 46 - 1] as [Int64] {
            let held = HeldExpiry.fields.hold(time)
            #expect(held >= 1 << 44 && HeldExpiry.fields.release(held) == nil)
        }
    }

    @Test("commands with deadlines of fields have the effect that they had in the source")
    func commands() {
        let now = FieldExpiryTests.now
        let rows: [(String, String, String)] = [
            ("HPEXPIREAT h \(now + 5000) GT FIELDS 1 a", "\(now + 5000) -1", "1 2"),
            ("HEXPIRE h 5 gt FIELDS 2 a b", "\(now + 5000) -1", "1 2"),
            ("HEXPIRE h 5 LT FIELDS 2 a b", "\(now + 3000) \(now + 5000)", "1 2"),
            ("HEXPIRE h 1 XX LT FIELDS 2 a b", "\(now + 1000) -1", "1 2"),
            ("HEXPIRE h 5 FIELDS 2 a b NX", "\(now + 3000) \(now + 5000)", "1 2"),
            ("HSETEX h FIELDS 1 b 6 EX 5", "\(now + 3000) \(now + 5000)", "1 6"),
            ("hexpire h 7 FIELDS 2 a b", "\(now + 7000) \(now + 7000)", "1 2"),
            ("HEXPIREAT h \(now / 1000 + 2) FIELDS 1 b", "\(now + 3000) \(now + 2000)", "1 2"),
            ("HPERSIST h FIELDS 1 a", "-1 -1", "1 2"), ("HSET h a 5", "-1 -1", "5 2"),
            ("HSETEX h FIELDS 1 a 5", "-1 -1", "5 2"),
            ("HSETEX h FXX PXAT \(now + 5000) FIELDS 2 a 5 b 6", "\(now + 5000) \(now + 5000)", "5 6"),
            ("HSETEX h EX 5 FIELDS 1 b 6", "\(now + 3000) \(now + 5000)", "1 6"),
            ("HSETEX h KEEPTTL FIELDS 2 a 5 b 6", "\(now + 3000) -1", "5 6"),
            ("HGETEX h PX 50 FIELDS 1 b", "\(now + 3000) \(now + 50)", "1 2"),
            ("HGETEX h PERSIST FIELDS 1 a", "-1 -1", "1 2"), ("HGETEX h FIELDS 1 a", "\(now + 3000) -1", "1 2"),
        ]
        for holds in [false, true] {
            for (command, times, values) in rows {
                var target = Target()
                var translator = CommandTranslator(holdsExpiries: holds, limit: 1000)
                for text in ["HSET h a 1 b 2", "HPEXPIREAT h \(now + 3000) FIELDS 1 a", command] {
                    let words = text.split(separator: " ").map { Array($0.utf8) }
                    guard case .apply(let commands) = translator.translate(words, now: now) else {
                        Issue.record("\(text) is not translated")
                        continue
                    }
                    for words in commands { #expect(!target(words).contains("ERR"), "\(text)") }
                }
                let found = target("HPEXPIRETIME h FIELDS 2 a b").split(separator: " ").map { time in
                    let number = Int64(time.dropFirst())!
                    return String((holds ? HeldExpiry.fields.release(number) : nil) ?? number)
                }
                #expect(found.joined(separator: " ") == times, "\(command)")
                #expect(target("HMGET h a b") == values, "\(command)")
                #expect(translator.hasFieldDeadlines)
            }
        }
    }

    @Test("a RESTORE in the source holds the deadlines of fields back, too", arguments: [true, false])
    func restore(isPacked: Bool) {
        let (type, content) = FieldExpiryTests.hash(9, isPacked: isPacked)
        let payload = RedisDump.payload(type, content[...])
        var translator = CommandTranslator(holdsExpiries: true, limit: 4000)
        let words = ["RESTORE", "h", "\(FieldExpiryTests.now + 9000)"].map { Array($0.utf8) }
        let options = [Array("REPLACE".utf8), Array("ABSTTL".utf8)]
        guard case .apply(let commands) = translator.translate(words + [payload] + options, now: 0) else {
            Issue.record("it is not translated")
            return
        }
        var target = Target()
        target("SET h old")
        for words in commands { target(words) }
        target.keys.now += 1_000_000
        #expect(target("HLEN h") == ":9")
        let time = HeldExpiry.fields.hold(FieldExpiryTests.now + 2000)
        #expect(target("HPEXPIRETIME h FIELDS 2 f1 f2") == ":\(time) :-1")
        let keyTime = HeldExpiry.keys.hold(FieldExpiryTests.now + 9000)
        #expect(target("PEXPIRETIME h") == ":\(keyTime)")
        #expect(translator.hasFieldDeadlines)
    }

    @Test("a damaged hash is refused")
    func damage() throws {
        var file = RDBFile()
        file.key("h", 25, RDBFile.join(RDBFile.little(0), RDBFile.string(RDBFile.listpack(["f", "v"]))))
        var reader = RDBFileReader(limit: 1000)
        file.finished.withUnsafeBytes { reader.feed($0) }
        #expect(throws: RDBFileError.damaged) { while try reader.next() != nil {} }
    }
}
