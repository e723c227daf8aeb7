import Testing

@testable import RedisImport

@Suite("Sources") struct SourceTests {
    private func events(_ reader: inout SourceReader, _ text: String) throws -> [SourceReader.Event] {
        try events(&reader, Array(text.utf8))
    }

    private func events(_ reader: inout SourceReader, _ bytes: [UInt8]) throws -> [SourceReader.Event] {
        bytes.withUnsafeBytes { reader.feed($0) }
        var events: [SourceReader.Event] = []
        while let event = try reader.next() { events.append(event) }
        return events
    }

    private func sent(_ reader: inout SourceReader) -> String {
        defer { reader.output = [] }
        return String(decoding: reader.output, as: UTF8.self).split(separator: "\r\n")
            .filter { !"*$".contains($0.first ?? "x") }.joined(separator: " ")
    }

    private static let ping = "*1\r\n$4\r\nPING\r\n"

    private var snapshot: [UInt8] {
        var file = RDBFile()
        file.key("k", 0, RDBFile.string("v"))
        return file.finished
    }

    @Test("a server gives a snapshot and then its commands, whose bytes are counted")
    func server() throws {
        let mark = String(repeating: "m", count: 40)
        for head in ["$\(snapshot.count)\r\n", "$EOF:\(mark)\r\n"] {
            var reader = SourceReader(limit: 1000, user: "u", password: "p", from: nil)
            #expect(sent(&reader) == "AUTH u p")
            #expect(try events(&reader, "+OK\r\n") == [] && sent(&reader) == "PING")
            #expect(try events(&reader, "+PONG\r\n") == [] && sent(&reader) == "REPLCONF capa eof capa psync2")
            #expect(try events(&reader, "+OK\r\n") == [] && sent(&reader) == "REPLCONF version 9.1.0")
            #expect(try events(&reader, "-ERR old\r\n") == [] && sent(&reader) == "PSYNC ? -1")
            #expect(try events(&reader, "\n\n+FULLRESYNC abc 100\r\n\n") == [])
            // A server may wait until its replica is silent.
            reader.acknowledge(100)
            #expect(reader.output == [])
            let end = head.hasPrefix("$EOF") ? mark : ""
            let first = RDBFile.join(Array(head.utf8), snapshot, Array((end + SourceTests.ping).utf8))
            var all = try events(&reader, Array(first.prefix(head.utf8.count + 4)))
            reader.acknowledge(100)
            #expect(all == [] && reader.output == [10])
            all = try events(&reader, Array(first.dropFirst(head.utf8.count + 4).dropLast(3)))
            #expect(all.count == 3 && all.first == .fullCopy && all.last == .record(.end))
            #expect(reader.position?.offset == 100)
            all = try events(&reader, Array(first.suffix(3)))
            #expect(all == [.command([Array("PING".utf8)])] && reader.position?.offset == 114)
            reader.output = []
            reader.acknowledge(114)
            #expect(sent(&reader) == "REPLCONF ACK 114")
        }
    }

    @Test("replication resumes after the last command, possibly with a new replication ID")
    func resumption() throws {
        let position = ReplicationPosition(id: "abc", offset: 114)
        var reader = SourceReader(limit: 1000, user: "", password: "", from: position)
        _ = try events(&reader, "+PONG\r\n+OK\r\n+OK\r\n")
        #expect(sent(&reader).hasSuffix("PSYNC abc 115"))
        #expect(try events(&reader, "+CONTINUE def\r\n" + SourceTests.ping).first == .resumed)
        #expect(reader.position == ReplicationPosition(id: "def", offset: 128))
    }

    @Test("a snapshot that is announced but never sent does not move the position to resume from")
    func abortedSnapshot() throws {
        let position = ReplicationPosition(id: "abc", offset: 114)
        var reader = SourceReader(limit: 1000, user: "", password: "", from: position)
        _ = try events(&reader, "+PONG\r\n+OK\r\n+OK\r\n+FULLRESYNC abc 9000\r\n")
        #expect(reader.isFullSync && reader.position == position)
    }

    @Test("an import that gets nowhere backs off and gives up, and one that makes progress does not")
    func backoff() {
        func delays(_ reason: String = "closed", full: Bool, _ between: (inout SourceBackoff) -> Void) -> [Double] {
            var (backoff, all) = (SourceBackoff(), [Double]())
            while all.count < 20, case .retry(let seconds) = backoff.connectionLost(reason, wasFullSync: full) {
                all.append(seconds)
                between(&backoff)
            }
            return all
        }
        let immediately = [Double](repeating: 0, count: 20)
        let rows: [([Double], [Double])] = [
            (delays(full: true) { _ in }, [0, 2, 4, 8]), (delays(full: true) { $0.noteCaughtUp() }, [0, 2, 4, 8]),
            (delays(full: false) { _ in }, [0, 2, 4, 8, 8, 8, 8, 8, 8]),
            (delays(full: false) { $0.noteCommand() }, immediately),
            (delays(full: false) { $0.noteCaughtUp() }, immediately),
            (delays(full: true) { for _ in 0..<9 { $0.noteCaughtUp() } }, [0, 2, 4, 8]),
            (delays(full: true) { for _ in 0..<10 { $0.noteCaughtUp() } }, immediately),
            (delays("LOADING data", full: false) { _ in }, [Double](repeating: 2, count: 20)),
        ]
        for (found, expected) in rows { #expect(found == expected) }
    }

    @Test("an export yields exactly the file, however the reply is divided, and a refusal is reported")
    func export() throws {
        let reply = RDBFile.join(Array("$EOF:mark\r\n".utf8), snapshot, Array("mark".utf8))
        for size in 1...reply.count {
            var (reader, file) = (ExportReader(), [UInt8]())
            for start in stride(from: 0, to: reply.count, by: size) where !reader.isComplete {
                file += try reader.take(Array(reply[start...].prefix(size)))
            }
            #expect(file == snapshot && reader.keys == 1 && reader.isComplete)
        }
        var damaged = ExportReader()
        #expect(throws: SourceError.file(.wrongChecksum)) { try damaged.take(reply.map { $0 == 118 ? 119 : $0 }) }
        var reader = ExportReader()
        #expect(throws: SourceError.refused("NOPERM")) { try reader.take(Array("-NOPERM\r\n".utf8)) }
    }

    @Test("a server that is busy is asked again later, and one that refuses is not")
    func refusals() throws {
        var reader = SourceReader(limit: 1000, user: "", password: "", from: nil)
        #expect(throws: SourceError.notReady("LOADING data")) { try events(&reader, "-LOADING data\r\n") }
        reader = SourceReader(limit: 1000, user: "", password: "", from: nil)
        #expect(throws: SourceError.refused("NOAUTH first")) { try events(&reader, "-NOAUTH first\r\n") }
        for reason in ["NOMASTERLINK", "TRYAGAIN", "MASTERDOWN", "BUSY"] {
            reader = SourceReader(limit: 1000, user: "", password: "p", from: nil)
            #expect(sent(&reader) == "AUTH p")
            #expect(throws: SourceError.notReady(reason)) { try events(&reader, "-\(reason)\r\n") }
        }
    }

    @Test("an AOF file has commands, with or without a snapshot in front, and may have comments")
    func appendOnlyFile() throws {
        let commands = Array(("#TS:1\r\n" + SourceTests.ping).utf8)
        var reader = SourceReader(limit: 1000)
        #expect(try events(&reader, snapshot + commands).count == 4)
        #expect(reader.isAtBoundary)
        reader = SourceReader(limit: 1000)
        #expect(try events(&reader, commands + [42]) == [.fullCopy, .command([Array("PING".utf8)])])
        #expect(!reader.isAtBoundary)
    }

    @Test("an AOF file with an absurd length is refused")
    func absurdLength() {
        var reader = SourceReader(limit: 1000)
        #expect(throws: SourceError.self) { try events(&reader, "*1\r\n$9223372036854775807\r\n") }
    }

    @Test("no full sync starts for a snapshot without a version, or for a file that no Redis has written")
    func foreignFiles() {
        var reader = SourceReader(limit: 1000, user: "", password: "", from: nil)
        let answers = "+PONG\r\n+OK\r\n+OK\r\n+FULLRESYNC abc 100\r\n$99\r\nREDIS0000"
        #expect(throws: SourceError.file(.noRDBFile)) { try events(&reader, answers) }
        for text in ["key,value\nSET,a,b\n", "SET a 1\nSET b 2\n", "{\"a\": 1, \"b\": 2}", "file a.aof seq 1 type i\n"]
        {
            reader = SourceReader(limit: 1000)
            #expect(throws: SourceError.file(.noRDBFile), "\(text)") { try events(&reader, text) }
        }
        reader = SourceReader(limit: 1000)
        #expect(throws: SourceError.self, "a CSV whose first line is like a comment") {
            try events(&reader, "#id,name\n1,ann\n")
        }
        for (program, magic) in [("gunzip", [0x1f, 0x8b, 8, 0]), ("unzstd", [0x28, 0xb5, 0x2f, 0xfd])]
            as [(String, [UInt8])]
        {
            reader = SourceReader(limit: 1000)
            #expect(throws: SourceError.packed(with: program)) { try events(&reader, magic + [1, 2, 3]) }
        }
    }

    @Test("a file that ends too early is not at a boundary; the last file of an AOF may be empty")
    func boundaries() throws {
        for count in [5, 9, snapshot.count - 1] {
            var reader = SourceReader(limit: 1000)
            _ = try events(&reader, Array(snapshot.prefix(count)))
            #expect(!reader.isAtBoundary, "\(count)")
        }
        #expect(SourceReader(limit: 1000).isAtBoundary)
    }

    @Test("a manifest gives the base and then the increments in order, without the history")
    func manifest() {
        let text = """
            file a.2.incr.aof seq 2 type i
            file a.1.base.rdb seq 1 type b
            file a.1.incr.aof seq 1 type i
            file a.0.incr.aof seq 0 type h
            """
        #expect(AOFManifest.files(of: text) == ["a.1.base.rdb", "a.1.incr.aof", "a.2.incr.aof"])
        for text in ["file ../x seq 1 type b", "file a seq 1 type x", "file a seq 1 type b\nfile b seq 2 type b"] {
            #expect(AOFManifest.files(of: text) == nil)
        }
        #expect(AOFManifest.files(of: "something else") == nil)
    }

    @Test("an endless line and a snapshot with the wrong end mark are refused")
    func malformed() throws {
        var reader = SourceReader(limit: 1000, user: "", password: "", from: nil)
        _ = try events(&reader, [UInt8](repeating: 43, count: 65_535))
        #expect(throws: SourceError.malformed("this is not a Redis server")) { try events(&reader, "+") }
        reader = SourceReader(limit: 1000, user: "", password: "", from: nil)
        _ = try events(&reader, Array("+PONG\r\n+OK\r\n+OK\r\n+FULLRESYNC a 1\r\n$EOF:mark\r\n".utf8) + snapshot)
        #expect(throws: SourceError.malformed("the snapshot's end is missing")) { try events(&reader, "mask") }
        var exported = ExportReader()
        _ = try exported.take([UInt8](repeating: 36, count: 4096))
        #expect(throws: SourceError.malformed("expected a snapshot")) { try exported.take([36]) }
    }

    @Test("an export also counts keys that are read in pieces or skipped")
    func exportedKeys() throws {
        var (file, reader) = (RDBFile(magic: "VALKEY080"), ExportReader())
        file.key("hash", 22, RDBFile.join([1], RDBFile.string("f"), RDBFile.string("v"), RDBFile.little(5000)))
        file.key("module", 7, [5, 2, 9, 0])
        _ = try reader.take(Array("$EOF:mark\r\n".utf8) + file.finished)
        #expect(reader.keys == 2)
    }
}
