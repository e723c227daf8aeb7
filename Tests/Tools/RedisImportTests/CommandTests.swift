import Testing

@testable import RedisImport

@Suite("Commands of a source") struct CommandTests {
    private static func words(_ text: String) -> [[UInt8]] { text.split(separator: " ").map { Array($0.utf8) } }

    private func translated(_ translator: inout CommandTranslator, _ text: String) -> String {
        switch translator.translate(CommandTests.words(text), now: 1_000_000) {
        case .apply(let commands):
            commands.map { $0.map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ") }
                .joined(separator: "; ")
        case .ignored: "ignored"
        case .acknowledge: "acknowledge"
        case .refused(let name): "refused \(name)"
        }
    }

    @Test("unknown XADD options are dropped, but no entry is")
    func additions() {
        var translator = CommandTranslator(holdsExpiries: false, limit: 100)
        for (given, expected) in [
            ("XADD s * f v", "XADD s * f v"), ("XADD s 1-1 KEEPREF v", "XADD s 1-1 KEEPREF v"),
            ("XADD s NOMKSTREAM KEEPREF MAXLEN ~ 9 LIMIT 5 1-1 f v", "XADD s NOMKSTREAM MAXLEN ~ 9 LIMIT 5 1-1 f v"),
            ("XADD s IDMP p i 1-1 f v", "XADD s 1-1 f v"),
            ("XADD s ACKED MINID 5 KEEPREF 6-1 f v", "XADD s ACKED MINID 5 6-1 f v"),
            ("XADD s DELREF IDMPAUTO p 1-1 * *", "XADD s DELREF 1-1 * *"),
        ] {
            #expect(translated(&translator, given) == expected)
        }
        #expect(translator.translate(CommandTests.words("XADD s IDMP p i * f v"), now: 1) == .ignored, "a repeat")
    }

    @Test("what Redis 8.8 and Valkey 9.1 propagate becomes plain commands")
    func newerForms() {
        var translator = CommandTranslator(holdsExpiries: false, limit: 100)
        for (given, expected) in [
            ("set k ifeq ifeq ex pxat 7", "set k ifeq PXAT 7"), ("SET k v IFDNE 01 KEEPTTL", "SET k v KEEPTTL"),
            ("msetex 2 a 1 a nx nx PXAT 7", "SET a 1 PXAT 7; SET a nx PXAT 7"), ("MSETEX 1 a 1", "SET a 1"),
            ("MSETEX 2 a 1 b", "MSETEX 2 a 1 b"), ("hgetdel h fields 2 a b", "HDEL h a b"),
            ("MSETEX 1 a 1 XX", "SET a 1"), ("SET k v IFNE a IFDEQ b", "SET k v"), ("XCFGSET s", "ignored"),
            ("XIDMPRECORD s p i 1-1", "ignored"), ("RESTORE-ASKING k 5 x", "RESTORE k 1000005 x ABSTTL"),
            ("HPEXPIREAT h 999999999999999999 FIELDS 1 a", "HPEXPIREAT h 70368744177663 FIELDS 1 a"),
        ] {
            #expect(translated(&translator, given) == expected)
        }
    }

    @Test("expiries become absolute, however the source writes them")
    func expiries() {
        var translator = CommandTranslator(holdsExpiries: false, limit: 100)
        let rows = [
            ("EXPIRE k 10", "PEXPIREAT k 1010000"), ("PEXPIRE k 10", "PEXPIREAT k 1000010"),
            ("expireat k 2000", "PEXPIREAT k 2000000"), ("PEXPIREAT k 5 GT", "PEXPIREAT k 5"),
            ("SETEX k 10 v", "SET k v PXAT 1010000"), ("PSETEX k 10 v", "SET k v PXAT 1000010"),
            ("SET k EX EX 10", "SET k EX PXAT 1010000"), ("SET k v NX PXAT 7", "SET k v NX PXAT 7"),
            ("GETEX k EXAT 2", "GETEX k PXAT 2000"), ("RESTORE k 5 p", "RESTORE k 1000005 p ABSTTL"),
            ("RESTORE k 5 p ABSTTL", "RESTORE k 5 p ABSTTL"), ("RESTORE k 0 p", "RESTORE k 0 p"),
        ]
        for (given, expected) in rows { #expect(translated(&translator, given) == expected) }
    }

    @Test("while an import has not caught up, expiries are held back, and can be told from others later")
    func heldExpiries() {
        var translator = CommandTranslator(holdsExpiries: true, limit: 100)
        let held = HeldExpiry.keys.hold(1_800_000_000_000)
        #expect(translated(&translator, "PEXPIREAT k 1800000000000") == "PEXPIREAT k \(held)")
        #expect(HeldExpiry.keys.release(held) == 1_800_000_000_000)
        #expect(HeldExpiry.keys.release(1_800_000_000_000) == nil && HeldExpiry.keys.release(-1) == nil)
        #expect(HeldExpiry.keys.hold(0) == 0)
        #expect(held > 100 * 1_800_000_000_000)
    }

    @Test("commands for the connection concern no keys, and the others keep their effect")
    func kinds() {
        var translator = CommandTranslator(holdsExpiries: false, limit: 100)
        #expect(translated(&translator, "SELECT 5") == "ignored" && translator.database == 5)
        #expect(translated(&translator, "MULTI") == "ignored" && translator.isInTransaction)
        #expect(translated(&translator, "exec") == "ignored" && !translator.isInTransaction)
        #expect(translated(&translator, "REPLCONF GETACK *") == "acknowledge")
        #expect(translated(&translator, "LPOP k") == "LTRIM k 1 -1")
        #expect(translated(&translator, "RPOP k 3") == "LTRIM k 0 -4")
        for name in ["LPOP", "RPOP"] { #expect(translated(&translator, name) == "refused \(name)") }
        #expect(translated(&translator, "SWAPDB 0 1") == "DEL vencejo:import; SWAPDB 0 1")
        #expect(translated(&translator, "MSET a 1 b 2") == "SET a 1; SET b 2")
        #expect(translated(&translator, "DEL a b") == "DEL a; DEL b")
        for (given, expected) in [
            ("UNLINK a b", "UNLINK a; UNLINK b"), ("LPOP k 3", "LTRIM k 3 -1"), ("PUBLISH a b", "ignored"),
            ("SPUBLISH a b", "ignored"), ("REPLCONF ACK 1", "ignored"), ("SELECT x", "refused SELECT"),
        ] {
            #expect(translated(&translator, given) == expected)
        }
        for name in ["UNLINK", "HDEL"] { #expect(CommandTranslator.mayBeExpiry(CommandTests.words(name))) }
        #expect(CommandTranslator.mayBeExpiry([Array("del".utf8)]) && !CommandTranslator.mayBeExpiry([[83]]))
        #expect(translated(&translator, "FUNCTION LOAD x") == "FUNCTION LOAD x")
        translator.unknown.insert("PFADD")
        #expect(translated(&translator, "PFADD k x") == "refused PFADD")
    }

    @Test("a string that is too large for a command is set in pieces")
    func largeStrings() {
        var translator = CommandTranslator(holdsExpiries: false, limit: 40)
        let text = String(repeating: "0123456789", count: 5)
        let pieces = [String](repeating: "APPEND k 0123456789", count: 4)
        #expect(
            translated(&translator, "SET k \(text) KEEPTTL")
                == (["SET k 0123456789 KEEPTTL"] + pieces).joined(separator: "; ")
        )
        #expect(translated(&translator, "RPUSH k \(text)").hasPrefix("refused RPUSH with an argument"))
        #expect(translated(&translator, "SET \(text) v").hasPrefix("refused SET with an argument"))
        #expect(translated(&translator, "MSET a \(text) b 1").hasSuffix("APPEND a 0123456789; SET b 1"))
        let largest = text.prefix(40)
        #expect(translated(&translator, "MSET a \(largest) b 1") == "SET a \(largest); SET b 1")
        #expect(translated(&translator, "SET \(largest) \(text)").hasPrefix("SET"))
        #expect(translated(&translator, "RPUSH k \(largest)x").hasPrefix("refused"))
        #expect(translated(&translator, "HSETEX k FIELDS 1 f \(largest)") == "HSET k f \(largest)")
        #expect(translated(&translator, "HSETEX k FIELDS 1 f \(largest)x").hasPrefix("refused"))
        #expect(translated(&translator, "RPUSH k \(largest)") == "RPUSH k \(largest)")
    }

    // MARK: Applying commands

    private static func position(_ offset: Int64) -> ReplicationPosition {
        ReplicationPosition(id: "h", offset: offset)
    }

    private func writer() -> CommandWriter {
        var mark = ImportProgress(source: "old:6379")
        mark.position = CommandTests.position(0)
        return CommandWriter(mark: mark)
    }

    private func take(_ writer: inout CommandWriter, _ text: String, _ offset: Int64, isOpen: Bool = false) {
        writer.append([CommandTests.words(text)], database: 2)
        writer.advance(to: CommandTests.position(offset), database: 2, isInTransaction: isOpen)
    }

    private func sent(_ writer: inout CommandWriter) -> String {
        defer { writer.session.output = [] }
        return String(decoding: writer.session.output, as: UTF8.self).split(separator: "\r\n")
            .filter { !"*$".contains($0.first ?? "x") }.joined(separator: " ")
    }

    private func answer(_ writer: inout CommandWriter, _ text: String) throws {
        try Array(text.utf8).withUnsafeBytes { raw in try writer.receive(raw) }
    }

    private static let batch =
        "MULTI SELECT 2 INCR k INCR k SELECT 0 SET vencejo:import h 20 2 exact old:6379 EXEC"
    private static let queued = "+OK\r\n" + String(repeating: "+QUEUED\r\n", count: 5)

    @Test("commands are sent in one transaction at a time, which also records the progress")
    func transactions() throws {
        var writer = writer()
        take(&writer, "INCR k", 10)
        take(&writer, "INCR k", 20)
        writer.flush()
        #expect(sent(&writer) == CommandTests.batch)
        take(&writer, "INCR k", 30)
        writer.flush()
        #expect(sent(&writer) == "" && writer.applied?.offset == 0)
        try answer(&writer, CommandTests.queued + "*5\r\n+OK\r\n:1\r\n-WRONGTYPE no\r\n+OK\r\n+OK\r\n")
        #expect(writer.applied?.offset == 20 && writer.commands == 2)
        #expect(writer.refusals.rows == [Refusals.Row(reason: "INCR: WRONGTYPE no", count: 1, example: "k")])
        writer.flush()
        #expect(sent(&writer).contains("h 30 2"))
    }

    @Test("an import resumes in the database that the source selected last", arguments: [false, true])
    func resumedDatabase(endsWithSelect: Bool) {
        var writer = writer()
        take(&writer, "INCR k", 10)
        writer.append([CommandTests.words("INCR l")], database: 5)
        writer.advance(to: CommandTests.position(20), database: 5, isInTransaction: false)
        if endsWithSelect { writer.advance(to: CommandTests.position(30), database: 7, isInTransaction: false) }
        writer.flush()
        let mark = "vencejo:import h \(endsWithSelect ? "30 7" : "20 5") exact old:6379"
        #expect(sent(&writer) == "MULTI SELECT 2 INCR k SELECT 5 INCR l SELECT 0 SET \(mark) EXEC")
    }

    @Test(
        "an error about a key that has just expired is ignored, because the source deletes it, too",
        arguments: ["ERR no such key", "NOGROUP no such key", "ERR The XGROUP subcommand requires the key to exist."]
    )
    func expiredKeys(error: String) throws {
        var writer = writer()
        take(&writer, "RENAME k l", 10)
        writer.flush()
        _ = sent(&writer)
        let queued = "+OK\r\n" + String(repeating: "+QUEUED\r\n", count: 4)
        try answer(&writer, queued + "*4\r\n+OK\r\n-\(error)\r\n+OK\r\n+OK\r\n")
        #expect(writer.refusals.isEmpty && writer.isIdle)
    }

    @Test("after a lost connection, a transaction is sent again only if it has not taken effect")
    func lostConnection() throws {
        for (found, isSentAgain) in [(Int64(0), true), (20, false)] {
            var writer = writer()
            take(&writer, "INCR k", 10)
            take(&writer, "INCR k", 20)
            writer.flush()
            var mark = ImportProgress(source: "old:6379")
            mark.position = CommandTests.position(found)
            try writer.reconnect(found: mark)
            writer.flush()
            #expect(sent(&writer) == (isSentAgain ? CommandTests.batch : ""))
            #expect(writer.isIdle != isSentAgain)
        }
    }

    @Test("a lost connection interrupts the import of a file, and one whose progress key is gone")
    func unknownOutcome() {
        let positions: [ReplicationPosition?] = [nil, CommandTests.position(10)]
        for position in positions {
            var writer = writer()
            writer.append([CommandTests.words("INCR k")], database: 0)
            writer.advance(to: position, database: 0, isInTransaction: false)
            writer.flush()
            let found: ImportProgress? = position == nil ? writer.mark : nil
            #expect(throws: TargetFailure.self) { try writer.reconnect(found: found) }
        }
    }

    @Test("a transaction that no node would accept is split, and the source waits while too much is queued")
    func largeTransaction() throws {
        var writer = writer()
        let command: [[UInt8]] = [Array("SET".utf8), [107], [UInt8](repeating: 0, count: 3 << 20)]
        for (offset, waiting) in [(Int64(1), 1), (2, 0), (3, 1)] {
            #expect(writer.hasCapacity)
            writer.append([command], database: 0)
            writer.advance(to: CommandTests.position(offset), database: 0, isInTransaction: true)
            #expect(writer.openCount == waiting)
        }
        writer.advance(to: CommandTests.position(4), database: 0, isInTransaction: false)
        writer.flush()
        #expect(!writer.hasCapacity)
        try answer(&writer, String(repeating: "+OK\r\n", count: 5))
        #expect(writer.applied?.offset == 2)
        #expect(writer.hasCapacity)
    }

    @Test("the position passes commands without keys once all before them are applied, and is lost with a single one")
    func positions() throws {
        var writer = writer()
        take(&writer, "INCR k", 10)
        take(&writer, "INCR k", 20)
        writer.flush()
        writer.advance(to: CommandTests.position(30), database: 2, isInTransaction: false)
        #expect(writer.applied?.offset == 0)
        try answer(&writer, CommandTests.queued + "-CROSSSLOT\r\n")
        var lost = writer
        #expect(throws: TargetFailure.self) { try lost.reconnect(found: self.writer().mark) }
        try answer(&writer, "+OK\r\n:1\r\n:2\r\n+OK\r\n+OK\r\n")
        #expect(writer.applied?.offset == 30)
        _ = sent(&writer)
        take(&writer, "INCR k", 40)
        writer.flush()
        #expect(sent(&writer).hasPrefix("SELECT"), "keys are known to be in several partitions")
        try answer(&writer, "+OK\r\n:3\r\n+OK\r\n+OK\r\n")
        #expect(writer.applied?.offset == 40)
        writer.advance(to: CommandTests.position(50), database: 2, isInTransaction: false)
        #expect(writer.applied?.offset == 50)
    }

    @Test("commands that a transaction does not allow are run one by one")
    func oneByOne() throws {
        var writer = writer()
        take(&writer, "PFADD k x", 10)
        take(&writer, "INCR k", 20)
        writer.flush()
        _ = sent(&writer)
        try answer(&writer, CommandTests.queued + "-EXECABORT Transaction discarded\r\n")
        #expect(sent(&writer) == "SELECT 2 PFADD k x INCR k SELECT 0 SET vencejo:import h 20 2 exact old:6379")
        try answer(&writer, "+OK\r\n-ERR unknown command 'PFADD'\r\n:1\r\n+OK\r\n+OK\r\n")
        #expect(writer.isIdle && writer.unknown == ["PFADD"] && writer.applied?.offset == 20)
        take(&writer, "INCR k", 30)
        writer.flush()
        #expect(sent(&writer).hasPrefix("MULTI"))
    }

    @Test("a transaction's commands wait for EXEC, and an incomplete transaction has no effect")
    func openTransaction() {
        var writer = writer()
        take(&writer, "INCR k", 10, isOpen: true)
        writer.flush()
        #expect(sent(&writer) == "" && writer.openCount == 1)
        take(&writer, "INCR k", 20)
        writer.flush()
        #expect(sent(&writer) == CommandTests.batch)
    }

    @Test("a missing quorum is retried, and running out of memory stops the import")
    func failures() throws {
        var writer = writer()
        take(&writer, "INCR k", 10)
        take(&writer, "INCR k", 20)
        writer.flush()
        _ = sent(&writer)
        try answer(&writer, CommandTests.queued + "-LOADING no majority\r\n")
        writer.flush()
        #expect(sent(&writer) == CommandTests.batch)
        writer.flush()
        #expect(sent(&writer) == "", "it is sent again only once")
        #expect(throws: TargetFailure.self) { try answer(&writer, CommandTests.queued + "*2\r\n+OK\r\n-OOM full\r\n") }
    }

    @Test("the progress key can be read back")
    func mark() {
        var mark = ImportProgress(source: "a path with blanks.rdb")
        #expect(ImportProgress(mark.text) == mark)
        mark.position = CommandTests.position(7)
        mark.database = 3
        mark.holdsExpiries = true
        #expect(ImportProgress(mark.text) == mark)
        #expect(ImportProgress("something else") == nil)
    }

    /// A writer with commands that count as these numbers of bytes, at the offsets from 1 on.
    private func filled(_ sizes: [Int], isOpen: Bool = false) -> CommandWriter {
        var writer = writer()
        for (offset, size) in zip(Int64(1)..., sizes) {
            let command: [[UInt8]] = [[83], [UInt8](repeating: 0, count: size - 49)]
            writer.append([command], database: 0)
            writer.advance(to: CommandTests.position(offset), database: 0, isInTransaction: isOpen)
        }
        return writer
    }

    @Test("batches end at 5,000 commands or 1 MiB, open transactions at 5 MiB, and the queue at 8 MiB")
    func limits() {
        let mebibyte = 1 << 20
        let rows: [([Int], Int64)] = [
            ([Int](repeating: 50, count: 5001), 5000), ([mebibyte - 50, 50, 50], 2), ([mebibyte - 50, 51], 1),
        ]
        for (sizes, last) in rows {
            var batched = filled(sizes)
            batched.flush()
            #expect(batched.mark.position?.offset == last)
        }
        for (excess, fits) in [(0, true), (1, false)] {
            let (open, queued): (Int, Int) = (5 * mebibyte + excess, 8 * mebibyte + excess)
            #expect(filled([open], isOpen: true).isIdle == fits)
            #expect(filled([queued - 1]).hasCapacity == fits)
        }
    }
}
