import Keys
import Testing

@testable import RedisImport

@Suite("RDB files") struct RDBFileTests {
    /// Reads a file that arrives in pieces of `size` bytes.
    private func events(_ file: [UInt8], size: Int = 1000, limit: Int = 1000) throws -> [RDBFileReader.Event] {
        var reader = RDBFileReader(limit: limit)
        var events: [RDBFileReader.Event] = []
        for start in stride(from: 0, to: file.count, by: size) {
            Array(file[start..<min(start + size, file.count)]).withUnsafeBytes { reader.feed($0) }
            while let event = try reader.next() { events.append(event) }
        }
        return events
    }

    /// The commands of a large value, as words.
    private func commands(_ type: UInt8, _ content: [UInt8], limit: Int = 100, size: Int = 50) throws -> [[String]] {
        var file = RDBFile()
        file.key("k", type, content)
        file.key("next", 0, RDBFile.string("v"))
        var commands: [[String]] = []
        var hasEnded = false
        var hasNext = false
        for event in try events(file.finished, size: size, limit: limit) {
            switch event {
            case .commands(let key, let more):
                #expect(key.name == Array("k".utf8))
                commands += more.map { $0.map { String(decoding: $0, as: UTF8.self) } }
            case .completed: hasEnded = true
            case .value(let key, _): hasNext = key.name == Array("next".utf8)
            default: break
            }
        }
        #expect(hasEnded && hasNext)
        return commands
    }

    @Test("keys come with their database, their expiry and a payload, in whatever pieces the file arrives")
    func keys() throws {
        var file = RDBFile()
        file.raw(RDBFile.join([0xfa], RDBFile.string("redis-ver"), RDBFile.string("7.0.15")))
        file.select(3)
        file.raw([0xfb, 2, 1])
        file.key("a", 0, RDBFile.string("text"), expiresAt: 1_900_000_000_000)
        file.raw([0xf8, 5, 0xf9, 7])
        let hash = RDBFile.join([1], RDBFile.string("f"), RDBFile.string("v"))
        file.key("b", 4, hash)
        file.select(15)
        let scores = RDBFile.join([2], RDBFile.string("m"), [3, 0x31, 0x2e, 0x35], RDBFile.string("n"), [254])
        file.key("c", 3, scores)
        let whole = try events(file.finished)
        #expect(
            whole == [
                .value(
                    RDBKey(database: 3, name: Array("a".utf8), expiresAt: 1_900_000_000_000),
                    payload: RedisDump.payload(0, RDBFile.string("text")[...])
                ),
                .value(
                    RDBKey(database: 3, name: Array("b".utf8)),
                    payload: RedisDump.payload(4, hash[...])
                ),
                .value(
                    RDBKey(database: 15, name: Array("c".utf8)),
                    payload: RedisDump.payload(3, scores[...])
                ),
                .end,
            ]
        )
        for size in [1, 2, 7, 64] { #expect(try events(file.finished, size: size) == whole) }
    }

    @Test("large strings are appended, compressed or not")
    func largeStrings() throws {
        let text = String(repeating: "0123456789", count: 100)
        let plain = try commands(0, RDBFile.string(text))
        #expect(plain.allSatisfy { $0[0] == "APPEND" } && plain.count > 2 && plain.map { $0[2] }.joined() == text)

        // "ab", and then 500 times six characters that repeat what is two positions before.
        var packed: [UInt8] = [1, 97, 98]
        for _ in 0..<500 { packed += [4 << 5, 1] }
        let content = RDBFile.join([0xc3], RDBFile.length(packed.count), RDBFile.length(3002), packed)
        let unpacked = try commands(0, content).map { $0[2] }.joined()
        #expect(unpacked == String(repeating: "ab", count: 1501))
    }

    @Test("large collections are written by ordinary commands, with all their elements in order")
    func largeCollections() throws {
        let words = (0..<90).map { "element-\($0)" }
        let strings = words.flatMap { RDBFile.string($0) }
        for (type, name) in [(UInt8(1), "RPUSH"), (2, "SADD")] {
            let all = try commands(type, RDBFile.length(90) + strings)
            #expect(all.allSatisfy { $0[0] == name && $0[1] == "k" } && all.flatMap { $0.dropFirst(2) } == words)
        }
        #expect(try commands(4, [45] + strings).flatMap { $0.dropFirst(2) } == words)

        let scored = words.enumerated().flatMap { index, word -> [UInt8] in
            RDBFile.join(RDBFile.string(word), RDBFile.little(Double(index).bitPattern))
        }
        let added = try commands(5, RDBFile.length(90) + scored).flatMap { $0.dropFirst(2) }
        #expect(added == words.enumerated().flatMap { index, word -> [String] in ["\(index)", word] })

        var nodes: [UInt8] = [10]
        for node in 0..<10 {
            nodes += [2]
            nodes += RDBFile.string(RDBFile.listpack(Array(words[(node * 9)..<(node * 9 + 9)])))
        }
        #expect(try commands(18, nodes).flatMap { $0.dropFirst(2) } == words)
    }

    @Test("large values in compact or old encodings keep their elements and scores")
    func encodings() throws {
        let packed = RDBFile.string(RDBFile.listpack(["member", "7"]))
        let rows: [(type: UInt8, content: [UInt8], command: String)] = [
            (17, packed, "ZADD k 7 member"), (16, packed, "HSET k member 7"), (20, packed, "SADD k member 7"),
            (3, RDBFile.join([1], RDBFile.string("member"), RDBFile.string("1.5")), "ZADD k 1.5 member"),
            (18, RDBFile.join([1, 1], RDBFile.string("element")), "RPUSH k element"),
            (11, RDBFile.string([2, 0, 0, 0, 2, 0, 0, 0, 5, 0, 0, 1]), "SADD k 5 256"),
            // "ab", and a long back-reference.
            (0, [0xc3, 6, 12, 1, 97, 98, 7 << 5, 1, 1], "APPEND k abababababab"),
        ]
        for (type, content, command) in rows {
            #expect(try commands(type, content, limit: 7, size: 1000).map { $0.joined(separator: " ") } == [command])
        }
    }

    @Test("a large stream comes with its entries, its IDs, its groups, and its pending entries")
    func largeStream() throws {
        func node(_ ms: UInt64) -> [UInt8] {
            let id = RDBFile.little(ms.byteSwapped) + RDBFile.little(0)
            // Two entries: one with the fields of the node, and one with fields of its own. A third is deleted.
            let words = "2 1 1 f 0 2 0 0 same 4 0 0 1 1 g own 6 3 0 2 gone 4".split(separator: " ").map(String.init)
            return RDBFile.join(RDBFile.string(id), RDBFile.string(RDBFile.listpack(words)))
        }
        let pending = RDBFile.little(UInt64(5).byteSwapped) + RDBFile.little(0)
        let group = RDBFile.join(RDBFile.string("grp"), [5, 0, 1, 1], pending, RDBFile.little(777), [3, 2])
        let ann = RDBFile.join(RDBFile.string("ann"), RDBFile.little(1), [1], pending)
        let bob = RDBFile.join(RDBFile.string("bob"), RDBFile.little(1), [0])
        let nodes = RDBFile.join([4], node(5), node(6), node(7), node(8))
        let content = RDBFile.join(nodes, [8, 8, 1, 5, 0, 9, 9, 12, 1], group, ann, bob)
        let all = try commands(19, content).map { $0.joined(separator: " ") }
        let entries = (5...8).flatMap { id -> [String] in ["XADD k \(id)-0 f same", "XADD k \(id)-1 g own"] }
        #expect(
            all == entries + [
                "XSETID k 8-1 ENTRIESADDED 12 MAXDELETEDID 9-9", "XGROUP CREATE k grp 5-0 ENTRIESREAD 1",
                "XGROUP CREATECONSUMER k grp ann", "XCLAIM k grp ann 0 5-0 TIME 777 RETRYCOUNT 3 FORCE JUSTID",
                "XGROUP CREATECONSUMER k grp bob",
            ]
        )
    }

    @Test("files of Redis 8.6 and Valkey 9.0 have the values of older ones, with what these servers add to them")
    func newerServers() throws {
        let counts = [UInt8](repeating: 0, count: 8)
        let node = RDBFile.string(RDBFile.listpack("1 0 1 f 0 2 0 0 same 4".split(separator: " ").map(String.init)))
        let stream = RDBFile.join([1], RDBFile.string(RDBFile.little(0) + RDBFile.little(0)), node, counts, [0])
        // Settings, a producer with one message, and counters.
        let producers = RDBFile.join([5, 6, 1], RDBFile.string("p"), [1], RDBFile.string("m"), [1, 0, 1, 0])
        var redis = RDBFile(version: "0013")
        // Metadata of a module: one class, a number, and the end.
        redis.raw(RDBFile.join([0xf3, 1], Array("meta".utf8), [2, 7, 0]))
        redis.key("s", 26, stream + producers, expiresAt: 99)
        redis.key("next", 0, RDBFile.string("v"))
        for (limit, size) in [(1000, 1000), (1000, 1), (20, 7)] {
            let all = try events(redis.finished, size: size, limit: limit)
            let keys = all.compactMap { event -> RDBKey? in
                switch event {
                case .value(let key, let payload):
                    if key.expiresAt != nil { #expect(payload == RedisDump.payload(21, stream[...])) }
                    return key
                case .completed(let key): return key
                default: return nil
                }
            }
            let expected = [("s", 99), ("next", nil)] as [(String, Int64?)]
            #expect(keys == expected.map { RDBKey(database: 0, name: Array($0.0.utf8), expiresAt: $0.1) })
            #expect(all.last == .end)
        }

        var valkey = RDBFile(magic: "VALKEY080")
        // Slots 1 to 5 are moving to the server.
        valkey.raw(RDBFile.join([0xf3], RDBFile.string("name"), [1, 1, 5]))
        let fields = [("a", "1", UInt64(5000)), ("b", "2", .max)].map { field, value, time in
            RDBFile.join(RDBFile.string(field), RDBFile.string(value), RDBFile.little(time))
        }
        valkey.key("h", 22, RDBFile.join([2], fields[0], fields[1]))
        let commands = try events(valkey.finished).flatMap { event -> [String] in
            guard case .commands(_, let commands) = event else { return [] }
            return commands.map { $0.map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ") }
        }
        #expect(commands == ["HSET h a 1 b 2", "HPEXPIREAT h 5000 FIELDS 1 a"])
        // The same number stands for something else in the other server's files.
        for (magic, type) in [("REDIS0013", 22), ("VALKEY080", 24), ("VALKEY080", 26)] as [(String, UInt8)] {
            var file = RDBFile(magic: magic)
            file.key("k", type, [0])
            #expect(throws: RDBFileError.unknownType(type)) { try events(file.finished) }
        }
    }

    @Test("a RESTORE of a newer server has a payload that nodes read")
    func payloads() {
        func sealed(_ type: UInt8, _ content: [UInt8], version: UInt8) -> [UInt8] {
            let all = [type] + content + [version, 0]
            return all + RDBFile.little(all.withUnsafeBytes { CRC64.extend(0, $0) })
        }
        func restored(_ payload: [UInt8]) -> [UInt8]? {
            var translator = CommandTranslator(holdsExpiries: false, limit: 1000)
            let words = ["RESTORE", "k", "0"].map { Array($0.utf8) } + [payload]
            guard case .apply(let commands) = translator.translate(words, now: 0) else { return nil }
            return commands.first { $0.count > 3 }?[3]
        }
        let text = RDBFile.string("text")
        #expect(restored(sealed(0, text, version: 12)) == sealed(0, text, version: 12))
        for version: UInt8 in [13, 80] {
            #expect(restored(sealed(0, text, version: version)) == RedisDump.payload(0, text[...]))
        }
        let stream = [UInt8](repeating: 0, count: 10)
        #expect(restored(sealed(26, stream + [5, 6, 0, 1, 0], version: 13)) == RedisDump.payload(21, stream[...]))
    }

    @Test("what cannot be imported is reported, and the keys after it are read")
    func refusals() throws {
        var file = RDBFile()
        file.raw(RDBFile.join([0xf5], RDBFile.string("#!lua name=lib")))
        file.raw(RDBFile.join([0xf5], RDBFile.string([UInt8](repeating: 1, count: 60))))
        // An ID, and then an integer, a double, a string, and the end.
        let module = RDBFile.join([5, 2, 9, 4], RDBFile.little(0), [5], RDBFile.string("x"), [0])
        file.key("module", 7, module, expiresAt: 5)
        let element = [UInt8](repeating: 1, count: 900)
        file.key("huge", 1, RDBFile.join([3], RDBFile.string("a"), RDBFile.string(element), [0]))
        file.key("after", 0, RDBFile.string("v"))
        for size in [3, 5000] {
            let all = try events(file.finished, size: size, limit: 50)
            let refused = all.compactMap { event -> String? in
                guard case .refused(let reason, let key, let isPartial) = event else { return nil }
                return "\(reason) \(String(decoding: key?.name ?? [], as: UTF8.self)) \(isPartial)"
            }
            #expect(
                refused == [
                    "function  false", #"unsupported("value of a module (AAAAAAAAA)") module false"#,
                    "largeElement huge true",
                ]
            )
            #expect(all.contains(.library(Array("#!lua name=lib".utf8))))
            #expect(all.suffix(2).first.map { "\($0)".contains("expiresAt: nil") } == true)
            #expect(all.last == .end)
        }
    }

    @Test("a damaged or unknown file is refused")
    func damage() throws {
        var file = RDBFile()
        file.key("k", 0, RDBFile.string("value"))
        var bytes = file.finished
        bytes[14] ^= 1
        #expect(throws: RDBFileError.wrongChecksum) { try events(bytes) }
        #expect(throws: RDBFileError.noRDBFile) { try events(Array("GET / HTTP/1.1".utf8)) }
        #expect(throws: RDBFileError.noRDBFile) { try events(RDBFile(version: "0000").finished) }
        file.key("k", 99, [])
        #expect(throws: RDBFileError.unknownType(99)) { try events(file.finished) }
    }

    @Test(
        "a file of any version is judged by its types",
        arguments: ["VALKEY081", "VALKEY999", "REDIS0016", "REDIS0099"]
    )
    func anyVersion(magic: String) throws {
        var (file, known) = (RDBFile(magic: magic), RDBFile())
        file.key("k", 0, RDBFile.string("value"))
        known.key("k", 0, RDBFile.string("value"))
        #expect(try events(file.finished) == events(known.finished))
        for type: UInt8 in magic.hasPrefix("VALKEY") ? [23, 24, 0xf2] : [22, 40] {
            var newer = file
            newer.key("k", type, [])
            #expect(throws: RDBFileError.unknownType(type)) { try events(newer.finished) }
        }
    }

    @Test("a value or library of exactly the limit stays whole, an expiry may be in seconds, and a checksum zero")
    func edges() throws {
        var file = RDBFile()
        let content: [UInt8] = RDBFile.string("123")
        file.raw(RDBFile.join([0xf5], RDBFile.string("1234"), [0xfd], RDBFile.little(7, 4)))
        file.key("k", 0, content)
        let bytes = RDBFile.join(file.bytes, [0xff], RDBFile.little(0))
        let key = RDBKey(database: 0, name: [107], expiresAt: 7000)
        let expected: [RDBFileReader.Event] = [
            .library(Array("1234".utf8)), .value(key, payload: RedisDump.payload(0, content[...])), .end,
        ]
        #expect(try events(bytes, limit: 4) == expected)
        let beyond = try events(bytes, limit: 3)
        #expect(beyond.contains(.refused(.function, nil, isPartial: false)))
        #expect(beyond.contains(.completed(key)))
    }
}
