import Keys
import Lua
import Primitives
import RESP
import RedisImport

extension Harness {
    static let respRequests = Harness(
        "resp-requests",
        literalsIn: ["Foundations/RESPTests/RESPRequestParserTests.swift"]
    ) { input in
        _ = try? commands(in: input, limits: .unauthenticated, isAuthenticated: false)
        let found = try commands(in: input)
        var encoded: [UInt8] = []
        for words in found { RESPCommandEncoder.append(words, to: &encoded) }
        precondition((try? commands(in: encoded)) == found, "commands survive a round trip")
    }

    private static func commands(
        in input: [UInt8],
        limits: RESPLimits = RESPLimits(),
        isAuthenticated: Bool = true
    ) throws -> [[[UInt8]]] {
        try Pieces.compare(input) { pieces, commands in
            var parser = RESPRequestParser()
            try pieces.deliver { raw in
                let outcome = try parser.parse(.init(raw), limits: limits, isAuthenticated: isAuthenticated)
                guard case .command(let consumed) = outcome else { return (0, 1) }
                commands.append(parser.arguments.map { parser.isInline ? Array(parser.inline[$0]) : Array(raw[$0]) })
                return (consumed, 1)
            }
        }
    }

    static let respReplies = Harness(
        "resp-replies",
        literalsIn: ["Foundations/RESPTests/ReplyParserTests.swift", "Foundations/RESPTests/RESPWriterTests.swift"]
    ) { input in
        try Pieces.compare(input) { (pieces, replies: inout [RESPValue]) in
            var parser = RESPReplyParser()
            try pieces.deliver { raw in
                var position = 0
                while let reply = try parser.next(.init(raw), from: &position) {
                    replies.append(hasNaN(reply) ? .null : reply)
                }
                return (position, parser.bytesNeeded)
            }
        }
    }

    private static func hasNaN(_ value: RESPValue) -> Bool {
        if case .double(let number) = value { number.isNaN } else { value.elements?.contains(where: hasNaN) ?? false }
    }

    /// RDB files, AOF files, and both in one. The samples have the checksum 0, which Redis writes if it computes none.
    static let rdb = Harness("rdb") {
        var keys = try SampleKeys.partition().keyspace
        var files = try RDBDialect.allCases.map { dialect in
            guard let rows = keys.reply(to: ".export 0 \(dialect)")?.elements?.last?.bytes,
                let functions = keys.reply(to: "FUNCTION DUMP")?.bytes
            else { throw Refusal() }
            var export = KeyExport(partitions: [0], dialect: dialect)
            return export.begin(functions: functions) + export.take(next: 0, rows: rows)
        }
        // Other encodings are only in the payloads of Redis itself.
        for payload in try restore.literals().filter(restore.accepts) {
            let (type, key): (UInt8, [UInt8]) = (payload[0], [1, 107])
            files.append(Array("REDIS0012".utf8) + [type] + key + payload.dropFirst().dropLast(RedisDump.footer))
        }
        var end: [UInt8] = [0xff, 0, 0, 0, 0, 0, 0, 0, 0]
        RESPCommandEncoder.append(RESPCommand("SET", "a", "1"), to: &end)
        return files.map { $0 + end }
    } run: { input in
        func read(_ pieces: Pieces, limit: Int, into events: inout [SourceReader.Event]) throws {
            var reader = SourceReader(limit: limit)
            for piece in pieces.all {
                piece.withUnsafeBytes { reader.feed($0) }
                while let event = try reader.next() { events.append(event) }
            }
            guard reader.isAtBoundary else { throw Refusal() }
        }
        // A value above the limit becomes commands, which do depend on the pieces.
        var events: [SourceReader.Event] = []
        try? read(Pieces(splitting: input), limit: 48, into: &events)
        var translator = CommandTranslator(holdsExpiries: true, limit: 48)
        for case .command(let words) in events { _ = translator.translate(words, now: Int64(SampleKeys.now)) }
        try Pieces.compare(input) { try read($0, limit: 1 << 20, into: &$1) }
    }

    static let restore = Harness("restore", literalsIn: ["StateMachines/KeysTests/RDB/DumpTests.swift"]) {
        var keys = try SampleKeys.partition().keyspace
        let names = keys.reply(to: "KEYS *")?.elements?.compactMap(\.bytes) ?? []
        return names.compactMap { keys.reply(to: "DUMP", $0)?.bytes }
    } run: { input in
        var payload = ByteWriter(Array(input.dropLast(8)))
        payload.write(payload.bytes.withUnsafeBytes { CRC64.extend(0, $0) })
        var keys = Keyspace(seed: 1, level: FeatureLevel.newest)
        keys.now = Int64(SampleKeys.now)
        guard keys.reply(to: "RESTORE k 0", payload.bytes) == .simple("OK") else { throw Refusal() }

        var snapshot = ByteWriter()
        keys.encodeSnapshot(into: &snapshot)
        precondition((try? Keyspace(snapshot: snapshot.bytes)) != nil, "a snapshot with the value can be loaded")
        if let dump = keys.reply(to: "DUMP k")?.bytes {
            precondition(keys.reply(to: "RESTORE copy 0", dump) == .simple("OK"), "the value's dump can be restored")
        }
        let reads = ["PFCOUNT k", "SORT k ALPHA", "HGETALL k", "ZRANGE k 0 -1 WITHSCORES", "XINFO STREAM k FULL"]
        for line in reads { keys.reply(to: line) }
    }

    /// A script counts as accepted if it compiles.
    static let lua = Harness("lua", literalsIn: ["StateMachines/LuaTests/LimitTests.swift"]) {
        try Fixtures.files("StateMachines/LuaTests/Answers").flatMap { file in
            // Each script is followed by a line with its answer.
            var (scripts, script) = ([[UInt8]](), [UInt8]())
            for line in file.split(separator: UInt8(ascii: "\n")) {
                guard line.starts(with: "--> ".utf8) else {
                    script += line + [UInt8(ascii: "\n")]
                    continue
                }
                if !line.starts(with: "--> no script".utf8) { scripts.append(script) }
                script = []
            }
            return scripts
        }
    } run: { input in
        let (script, interpreter) = (try LuaScript(input), LuaInterpreter(luaEnvironment))
        // With so little memory, garbage is collected often.
        let limits = LuaLimits(instructions: 50_000, bytes: 256 << 10, depth: 1000)
        let strings = UnsafeMutableBufferPointer<UnsafeBufferPointer<UInt8>>.allocate(capacity: 3)
        defer { strings.deallocate() }
        _ = strings.initialize(from: (["k", "1", "a"] as [StaticString]).map { .init(start: $0.utf8Start, count: 1) })
        func outcome() -> (String?, Int) {
            do throws(LuaError) {
                let value = try interpreter.run(
                    script,
                    keys: .init(rebasing: strings[..<1]),
                    arguments: .init(rebasing: strings[1...]),
                    limits: limits
                )
                return (value.string?.text ?? value.number?.description, interpreter.usedInstructions)
            } catch {
                return (error.text, interpreter.usedInstructions)
            }
        }
        let (first, second) = (outcome(), outcome())
        precondition(first == second, "a run does not depend on the runs before it")
    }

    private static let luaEnvironment = LuaEnvironment([
        JSONLibrary.module, MessagePackLibrary.module, StructLibrary.module, BitLibrary.module,
    ])
}
