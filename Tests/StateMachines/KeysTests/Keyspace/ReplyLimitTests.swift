import Primitives
import RESP
import Testing

@testable import Keys

/// A key partition whose entries have limits. It begins with a value of 100,000 bytes in each type.
private struct Limited {
    static let replyBytes = 256 << 10
    /// Stands for the word LONG in commands.
    private static let long = [UInt8](repeating: 120, count: 100_000)

    var keys = KeyPartition(partition: PartitionID(0))
    var limits = EntryLimits.none
    private var sequence: UInt64 = 0

    init() throws {
        var writer = KeyEntryWriter(timestamp: 1, randomSeed: 1)
        writer.begin(seed: 1)
        writer.level(FeatureLevel.newest)
        _ = try apply(writer)
        let fills = ["SET s", "HSET h f", "SADD set", "ZADD z 1", "XADD x 1-1 f", "RPUSH l LONG LONG LONG"]
        _ = try write(fills.map { "\($0) LONG" } + ["RPUSH names s s s", "XGROUP CREATE x g 0"])
        limits = EntryLimits(replyBytes: Limited.replyBytes, keyBytes: keys.keyspace.keyBytes + (1 << 20))
    }

    /// Each line is a command, or a transaction whose commands are separated by `|`.
    static func batch(_ lines: [String], isResumable: Bool = false) -> [UInt8] {
        var batch = KeyBatch(kind: .commands)
        batch.isResumable = isResumable
        batch.items = lines.map { line in
            let commands = line.split(separator: "|").map {
                (database: 0, arguments: $0.split(separator: " ").map { $0 == "LONG" ? long : Array($0.utf8) })
            }
            return commands.count > 1
                ? .transaction(watches: [], commands: commands)
                : .command(database: 0, arguments: commands[0].arguments)
        }
        return batch.encoded()
    }

    /// Shows strings by their lengths.
    static func show(_ outcome: KeyOutcome) throws -> [String] {
        func show(_ value: RESPValue) -> String {
            if let elements = value.elements { return "[" + elements.map(show).joined(separator: ", ") + "]" }
            if case .error(let text) = value {
                let words = text.split(separator: " ")
                return words.prefix(4) != ["ERR", "reply", "too", "long:"]
                    ? String(words[0]) : words.contains("executed.") ? "executed" : "refused"
            }
            if case .integer(let number) = value { return ":\(number)" }
            return value.bytes.map { "\($0.count)" } ?? "nil"
        }
        guard case .replied(let bytes) = outcome else { return ["\(outcome)"] }
        var (parser, position, shown) = (RESPReplyParser(), 0, [String]())
        while let value = try bytes.withUnsafeBytes({ try parser.next($0, from: &position) }) {
            shown.append(show(value))
        }
        return shown
    }

    private mutating func apply(_ writer: KeyEntryWriter) throws -> [[String]] {
        var effects: [KeyPartition.Effect] = []
        try keys.apply(index: keys.applied + 1, data: writer.bytes, into: &effects)
        return try effects.compactMap {
            if case .decided(_, _, let outcome) = $0 { try Limited.show(outcome) } else { nil }
        }
    }

    /// Applies one entry with these batches.
    mutating func log(_ batches: [[UInt8]]) throws -> [[String]] {
        var writer = KeyEntryWriter(timestamp: 1, randomSeed: 1, limits: limits)
        for batch in batches {
            writer.batch(relay: PartitionPair.relay, sequence: sequence, acknowledgedBelow: sequence, batch[...])
            sequence += 1
        }
        return try apply(writer)
    }

    mutating func write(_ lines: [String]) throws -> [String] { try log([Limited.batch(lines)])[0] }

    mutating func read(_ lines: [String], isResumable: Bool = false, _ allowance: ReplyAllowance) throws -> [String] {
        let batch = Limited.batch(lines, isResumable: isResumable)
        let outcome = try batch.withUnsafeBytes {
            try keys.read($0, from: PartitionPair.relay, now: 1, allowance: allowance)
        }
        return try Limited.show(outcome)
    }
}

@Suite struct ReplyLimitTests {
    @Test(arguments: [
        "MGET s s s", "HMGET h f f f", "SRANDMEMBER set -9000000000000", "HRANDFIELD h -16000000 WITHVALUES",
        "ZRANDMEMBER z -9000000000000", "SORT_RO names BY nosort GET *", "LRANGE l 0 -1", "XREAD STREAMS x x x 0 0 0",
        "EVAL_RO return#redis.call('mget','s','s','s') 0",
    ])
    func `a read whose reply is too long is refused, in the log and outside of it`(line: String) throws {
        var limited = try Limited()
        let allowance = ReplyAllowance(limit: Limited.replyBytes, room: Limited.replyBytes)
        #expect(try limited.read([line, "STRLEN s"], allowance) == ["refused", ":100000"])
        #expect(try limited.write([line, "STRLEN s"]) == ["refused", ":100000"])
    }

    @Test func `a write whose reply is too long says that it was executed, and what is removed is returned`() throws {
        var limited = try Limited()
        let script = "EVAL redis.call('incr','n');return{redis.call('mget','s','s'),redis.call('get','s')} 0"
        #expect(try limited.write(["HGETEX h EX 9 FIELDS 3 f f f", "HTTL h FIELDS 1 f"]) == ["executed", "[:9]"])
        #expect(try limited.write([script, "INCR n"]) == ["executed", ":2"])
        let four = "[100000, 100000, 100000, 100000]"
        let transaction = "GET s|GET s|GET s|INCR n|LPOP l 4|GET s|GET n"
        #expect(try limited.write([transaction]) == ["[100000, 100000, refused, :3, \(four), refused, 1]"])
    }

    @Test func `a resumable batch ends where its entry has no more room, and short replies go on`() throws {
        var limited = try Limited()
        let lines = [
            ["GET s", "INCR a", "GET s", "GET s", "INCR a"], ["INCR b", "GET s", "INCR b"], ["INCR c|INCR c"],
            ["EVAL return(redis.call('incr','c')) 0"], ["INCR d", "GET d"],
        ]
        let replies = try limited.log(lines.map { Limited.batch($0, isResumable: true) } + [Limited.batch(["GET s"])])
        #expect(replies == [["100000", ":1", "100000", "100000"], [":1"], [], [], [":1", "1"], ["refused"]])
        #expect(try limited.write(["INCR a", "INCR b", "INCR c", "GET s"]) == [":2", ":2", ":1", "100000"])
    }

    @Test func `a trial answers the reads that fit, or none unless the batch is resumable`() throws {
        var limited = try Limited()
        let trial = ReplyAllowance(limit: Limited.replyBytes, trying: 150_000)
        #expect(try limited.read(["GET s", "MGET s s", "PTTL s"], isResumable: true, trial) == ["100000"])
        #expect(try limited.read(["GET s", "MGET s s"], trial).isEmpty)
        #expect(try limited.read(["GET s|GET s"], isResumable: true, trial).isEmpty)
        #expect(try limited.read(["GET s", "PTTL s"], trial) == ["100000", ":-1"])
    }

    @Test func `an entry without limits runs as in earlier versions, whatever the one before it had`() throws {
        var limited = try Limited()
        #expect(try limited.write(["MGET s s s"]) == ["refused"])
        limited.limits = .none
        #expect(try limited.write(["MGET s s s", "SETRANGE t 1999999 x"]) == ["[100000, 100000, 100000]", ":2000000"])
    }

    @Test func `a group is delivered only the entries that its reply has room for`() throws {
        var limited = try Limited()
        _ = try limited.write((2...3).map { "XADD x 1-\($0) f LONG" })
        let entry = "[3, [1, 100000]]"
        for entries in ["\(entry), \(entry)", entry] {
            #expect(try limited.write(["XREADGROUP GROUP g c NOACK STREAMS x >"]) == ["[[1, [\(entries)]]]"])
        }
    }

    @Test(arguments: [
        "SETRANGE t 600000 x", "SETBIT t 4800000 1", "BITFIELD t SET u8 4800000 1",
        "SORT names BY nosort GET * GET * GET * GET * STORE t",
        "EVAL return(redis.call('set','t',string.rep('x',2000000))) 0",
    ])
    func `a value that would outgrow the free memory is not built`(line: String) throws {
        var limited = try Limited()
        #expect(try limited.write([line, "EXISTS t", "SETRANGE t 399999 x"]) == ["OOM", ":0", ":400000"])
    }

    @Test(arguments: ["SUNIONSTORE t# set", "ZUNIONSTORE t# 1 z", "COPY s t#", "APPEND s LONG"])
    func `a pipeline stops growing the keys at the limit, and can still delete them`(line: String) throws {
        var limited = try Limited()
        let lines = (0..<20).map {
            line.split(separator: "#", omittingEmptySubsequences: false).joined(separator: "\($0)")
        }
        let replies = try limited.write(lines)
        #expect(replies.first != "OOM" && replies.last == "OOM")
        #expect(limited.keys.keyspace.keyBytes < limited.limits.keyBytes + 110_000)
        #expect(try limited.write(["DEL l", "SET a 1"]) == [":1", "2"])
    }

    @Test func `reads of long strings and large samples count as slow, also after a snapshot`() throws {
        var limited = try Limited()
        limited.limits = .none
        _ = try limited.write(["SETRANGE t 1999999 x"])
        let restored = try KeyPartition(partition: PartitionID(0), snapshot: limited.keys.encodeSnapshot())
        for var keys in [limited.keys, restored] {
            let lines = ["GET t", "MGET t t t", "SRANDMEMBER set 30000", "SRANDMEMBER set -30000"]
            let efforts = lines.map { Limited.batch([$0]).withUnsafeBytes { keys.effort(ofBatch: $0, limit: 20_000) } }
            #expect(efforts.map { $0 == 20_000 } == [false, true, false, true])
        }
    }
}
