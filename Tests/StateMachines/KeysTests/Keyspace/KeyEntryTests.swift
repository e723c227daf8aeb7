import Primitives
import RESP
import Testing

@testable import Keys

/// What an owner finds out about batches and entries, and what it gets back besides replies.
@Suite struct KeyEntryTests {
    private static let relay = RelayID(rawValue: 1)

    private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

    private func batch(_ calls: [[UInt8]]...) -> KeyBatch {
        var batch = KeyBatch(kind: .commands)
        batch.items = calls.map { .command(database: 0, arguments: $0) }
        return batch
    }

    private func batch(_ line: String) -> KeyBatch { batch(KeyspaceSession.split(line)) }

    @discardableResult
    private func send(_ batch: KeyBatch, from relay: UInt64, _ pair: inout PartitionPair) -> [KeyPartition.Effect] {
        let id = RelayID(rawValue: relay)
        let number = pair.owner.applied
        return pair.log { $0.batch(relay: id, sequence: number, acknowledgedBelow: number, batch.encoded()[...]) }
    }

    @Test("a read waits for the log only if it could see an expiry that the log has not reached")
    func horizon() {
        var pair = PartitionPair(level: 5)
        var horizon = ExpiryHorizon()
        func waits(_ batch: KeyBatch, _ delay: UInt64) -> Bool {
            let time = pair.time + delay
            return batch.encoded().withUnsafeBytes { horizon.isCrossed(by: $0, at: time, in: &pair.owner) }
        }
        #expect(!waits(batch("KEYS *"), 1000))
        for line in ["SET other v", "HSET h f v", "HPEXPIRE h 200 FIELDS 1 f"] { _ = pair(line) }
        #expect(waits(batch("HGET h f"), 200))
        #expect(!waits(batch("HGET h f"), 199))
        _ = pair("SET k v PX 100")
        var versions = KeyBatch(kind: .versions)
        var watch = KeyBatch(kind: .commands)
        versions.keys = [(0, bytes("other")), (0, bytes("k"))]
        watch.items = [.transaction(watches: [.init(database: 0, key: bytes("k"), version: 1)], commands: [])]
        let affected = ["MGET other k", "KEYS *", "SORT_RO other", "EVAL_RO x 1 other", ".describe k"].map { batch($0) }
        for (row, batch) in (affected + [versions, watch]).enumerated() {
            #expect(waits(batch, 100) && !waits(batch, 99), "\(row)")
        }
        #expect(["GET other", "HGET h f", "DBSIZE", ".statistics"].filter { waits(batch($0), 150) }.isEmpty)
    }

    @Test("batches are found behind all other commands of an entry, also after it was split")
    func batches() throws {
        var writer = KeyEntryWriter(timestamp: 500, randomSeed: 1)
        writer.begin(seed: .max)
        writer.takeOver()
        writer.forget([Self.relay])
        writer.uses([(3, [1, 2])])
        writer.memoryLimit(MemoryLimit())
        writer.level(5)
        writer.scriptInstructions(300)
        writer.categories(KeyCategories())
        writer.invalidated(upTo: 300, by: 99)
        writer.stream(.max, StoredChannels())
        writer.forwarded([300, 99])
        var sent = batch("GET a")
        sent.items.append(.transaction(watches: [], commands: [(2, [[1]])]))
        writer.batch(relay: Self.relay, sequence: 1, acknowledgedBelow: 0, sent.encoded()[...])
        let length = writer.byteCount
        writer.batch(relay: Self.relay, sequence: 2, acknowledgedBelow: 0, SyncBarrier.batch[...])
        var first = writer.bytes
        var rest = KeyEntryWriter.split(&first, at: length, randomSeed: 2)
        KeyEntryWriter.setTime(1 << 40, of: &rest)
        let logged = try [writer.bytes, first, rest].map { try LoggedCommands(entry: $0) }
        #expect(logged.map { $0.commands.map(\.database) } == [[0, 2, 0], [0, 2], [0]])
        #expect(logged.map(\.time) == [500, 500, 1 << 40])
        #expect([writer.bytes, first, rest].map(SyncBarrier.isIn) == [true, false, true])
    }

    @Test("a batch's keys, feature level and need for memory are found behind the limits of scripts")
    func wrapped() {
        func wrapped(_ line: String) -> KeyBatch {
            let limited = ScriptCaller.limiting(KeyspaceSession.split(line), to: [bytes("+@all")])
            return batch(ChannelLimits([]).arguments + ScriptCaller.telling(limited))
        }
        var named: [[UInt8]] = []
        wrapped("EVAL x 2 a b c").encoded().withUnsafeBytes { KeyBatch.forEachKey(in: $0) { named.append($0) } }
        #expect(named == [bytes("a"), bytes("b")])
        #expect(["SET a 1", "DEL a"].map { KeyBatch.takesMemory(wrapped($0).encoded()[...]) } == [true, false])
        #expect(batch([bytes("DBSIZE")], KeyspaceSession.split("DELEX a")).level == FeatureLevel.redis8Commands)
    }

    @Test("a script's refusals, calls and flushes follow its replies, in bounded numbers")
    func notes() {
        var pair = PartitionPair(level: 5)
        func notes(_ script: String, tells: Bool) -> [ScriptNote] {
            let call = ScriptCaller.limiting(["EVAL", script, "0"].map(bytes), to: [bytes("+@all -incr ~a* &c")])
            let effects = send(batch(tells ? ScriptCaller.telling(call) : call), from: 1, &pair)
            guard case .decided(_, _, .replied(var replies))? = ScriptNote.notingFlushes(effects).first else {
                return []
            }
            let notes = ScriptNote.take(from: &replies)
            #expect(replies == bytes("$-1\r\n"))
            return notes
        }
        let script = "local c = redis.pcall c('incr','a') c('get','b') c('publish','d',1) c('select',1) c('flushdb')"
        let expected: [ScriptNote] = [
            .refusal(.command, bytes("incr")), .refusal(.key, bytes("b")), .refusal(.channel, bytes("d")),
            .call(database: 0, [bytes("select"), bytes("1")]), .call(database: 1, [bytes("flushdb")]),
            .flush(.database),
        ]
        #expect(notes(script, tells: true) == expected)
        let many = notes("for i = 1, 20 do redis.pcall('incr','a') end redis.call('flushall')", tells: false)
        #expect(many.count == 17)
        #expect(many.last == .flush(.all))
        for (command, tells) in [("'ping'", true), ("'incr','a'", true), ("'flushdb'", false)] {
            let count = notes("for i = 1, 1001 do redis.pcall(\(command)) end", tells: tells).count
            #expect(count == 1000, "\(command)")
        }
    }

    @Test("a script's payloads are limited by the first row that matches their channel, for one batch")
    func channelLimits() {
        var pair = PartitionPair(level: 5)
        let limits = ChannelLimits([.init([97], isPrefix: false, bytes: 1), .init([], isPrefix: true, bytes: 2)])
        func publish(_ words: String, _ limits: [[UInt8]]) -> String {
            let call = KeyspaceSession.split("EVAL \"return redis.pcall('publish',ARGV[1],ARGV[2])\" 0 " + words)
            return String(pair.write(.command(database: 0, arguments: limits + call)).prefix(21))
        }
        let replies = ["a x", "a xx", "ab xx", "ab xxx"].map { publish($0, limits.arguments) } + [publish("a xxx", [])]
        #expect(replies == ["0", "ERR message too large", "0", "ERR message too large", "0"])
    }

    @Test("the forwarding queue takes the events of stored channels that are named for them, as long as it has space")
    func storedEvents() {
        var queue = ForwardingQueue()
        let rows = ["__keyspace@0__:s", ""].map { StoredChannels.Row(bytes($0), isPrefix: true, isStored: true) }
        queue.begin(stream: 7, StoredChannels([.init([97], isPrefix: false, isStored: false)] + rows))
        func isTaken(_ key: String) -> Bool {
            let both: KeyNotification.Kind = [.keyspace, .keyevent]
            let event = KeyNotification(kind: .string, event: "set", database: 0, key: bytes(key), channels: both)
            return queue.add(event) == .keyevent
        }
        #expect(!queue.channels.contains([97]))
        #expect(queue.channels.contains([97, 98]))
        #expect(["s1", "t", String(repeating: "s", count: 240), "s2"].map(isTaken) == [true, false, false, true])
        queue.add([UInt8](repeating: 0, count: ForwardingQueue.byteLimit), to: [1])
        #expect(!isTaken("s3"))
        queue.confirm([3, 1])
        #expect(isTaken("s4"))
        #expect(queue.entries(after: 0).map(\.number) == [2, 4])
        let longest = [233, 234].map { isTaken(String(repeating: "s", count: $0)) }
        #expect(longest == [true, false], "a channel has up to 248 bytes")
    }

    @Test("a reply to a wait is kept until its relay has it, and a relay's successor ends its waits")
    func waits() {
        var pair = PartitionPair(level: 5)
        var pop = batch("BLMOVE l m LEFT LEFT 0")
        var hello = KeyBatch(kind: .hello)
        func poll() -> KeyOutcome? {
            let question = KeyBatch(kind: .poll, tickets: [7, 8]).encoded()
            return question.withUnsafeBytes { try? pair.owner.read($0, from: Self.relay, now: 0) }
        }
        send(hello, from: 1, &pair)
        for ticket: UInt64 in [7, 8] {
            pop.ticket = ticket
            send(pop, from: 1, &pair)
        }
        _ = pair("RPUSH l x")
        var polls = [poll()]
        send(KeyBatch(kind: .done, tickets: [7]), from: 1, &pair)
        // Neither a repeated greeting nor that of another node's relay ends a wait.
        for (relay, node): (UInt64, UInt64) in [(4, 5), (1, 0)] {
            hello.node = node
            send(hello, from: relay, &pair)
        }
        for (relay, shard): (UInt64, UInt32) in [(2, 1), (3, 0)] {
            hello.shard = shard
            send(hello, from: relay, &pair)
            polls.append(poll())
        }
        #expect(polls == [.replied(bytes("\0\u{7}$1\r\nx\r\n\u{1}")), .replied([2, 1]), .replied([2, 2])])
        #expect(pair.owner.relaysWithClients { $0 == 5 }.map(\.relay.rawValue) == [2, 3])
        #expect(pair.owner.node(of: RelayID(rawValue: 4)) == 5)
    }

    @Test("hidden commands describe values up to a size, and list the keys of a slot")
    func hidden() {
        var pair = PartitionPair(level: 5)
        for line in ["SETRANGE {a}1 65519 x", "SETRANGE {a}2 65520 x", "SADD b m"] { _ = pair(line) }
        for (line, ending) in [
            (".describe {a}1", #"x"]]]"#), (".describe {a}2 none", "nil], nil]"), (".describe b", #"["m"]]]"#),
            (".slotcount 15495", "2"), (".slotkeys 3300 5", #"["b"]"#),
        ] { #expect(pair.read(line).suffix(ending.count) == ending) }
        #expect(pair.read(".slotkeys 15495 1").count == #"["{a}1"]"#.count)
        for slot in [3300, 15495] { #expect(pair.read(".slotkeys \(slot) 0") == "[]") }
    }

    @Test("exports and listings have the deadlines of keys, and leave out what has expired")
    func expired() throws {
        var redis = KeyspaceSession()
        func listing(after delay: UInt64) -> Set<[UInt8]> {
            var rows: Set<[UInt8]> = []
            KeyListing.forEachKey(of: redis.keys, outliving: UInt64(redis.keys.now) + delay) { encode in
                var writer = ByteWriter()
                encode(&writer)
                rows.insert(writer.bytes)
            }
            return rows
        }
        for line in ["SET k v PX 200", "SET gone v PX 100", "HSET h f v", "HPEXPIRE h 100 FIELDS 1 f"] {
            _ = redis(line)
        }
        #expect([99, 100, 200].map { listing(after: $0).count } == [3, 1, 0])
        redis.keys.now += 100
        var reply = RESPWriter()
        var row = ByteWriter([0xfc])
        try StoredCall(KeyspaceSession.split(".export 0")).lend { call in
            Result { try redis.keys.exportRows(call, &reply) }
        }.get()
        row.write(redis.keys.now + 100)
        #expect(reply.bytes == bytes("*2\r\n$1\r\n0\r\n$14\r\n") + row.bytes + bytes("\0\u{1}k\u{1}v\r\n"))
        var listings: Set<Set<[UInt8]>> = []
        for line in [
            "HSET g f 1", "HSETEX g PX 5 FIELDS 1 soon 1", "HSET g f 2", "HPEXPIRE g 50 FIELDS 1 f", "PERSIST k",
        ] {
            _ = redis(line)
            listings.insert(listing(after: 5))
        }
        #expect(listings.count == 4, "only the field that expires soon makes no difference")
    }

    @Test("a batch runs once and only after those before it, and a long reply is not kept for its repeat")
    func order() {
        var pair = PartitionPair(level: 5)
        func outcome(_ line: String, _ number: UInt64, seen: UInt64) -> KeyOutcome? {
            let data = batch(line).encoded()
            let effects = pair.log { $0.batch(relay: Self.relay, sequence: number, acknowledgedBelow: seen, data[...]) }
            guard case .decided(_, _, let decided)? = effects.first else { return nil }
            return decided
        }
        let steps: [(number: UInt64, seen: UInt64, count: Int?)] = [
            (1, 0, 1), (1, 0, 1), (3, 0, nil), (5, 4, nil), (4, 4, 2), (7, 7, 3),
        ]
        for (number, seen, count) in steps {
            let found = outcome("INCR n", number, seen: seen)
            #expect(found == count.map { KeyOutcome.replied(bytes(":\($0)\r\n")) }, "\(number)")
        }
        _ = outcome("SETRANGE long 65536 x", 8, seen: 8)
        let areKnown = (0..<2).map { _ in outcome("GET long", 9, seen: 9) != KeyOutcome.unknown }
        #expect(areKnown == [true, false])
        let areKept = (0..<2).map { _ in outcome("GETRANGE long 1 65526", 10, seen: 10) != KeyOutcome.unknown }
        #expect(areKept == [true, true], "a reply of exactly 64 KiB")
    }

    @Test("a new owner whose clock is behind loses no key and revives none, and one changed watch aborts")
    func newOwner() {
        var pair = PartitionPair(level: 5)
        for line in ["SET gone v PX 100", "SET kept v", "SET changed v"] { _ = pair(line) }
        let watches = ["kept", "changed"].map(bytes).map {
            KeyBatch.Watch(database: 0, key: $0, version: pair.owner.keyspace.watchVersion(0, $0))
        }
        pair.time += 100
        _ = pair("SET changed w")
        pair.time -= 50
        pair.log { $0.begin(seed: 7) }
        let replies = [pair.read("EXISTS gone kept"), pair.write(.transaction(watches: watches, commands: []))]
        #expect(replies == ["1", "nil"])
    }

    @Test("timeouts and deadlines are due at their time, and only a batch's last command waits")
    func due() {
        for lines in [["BLPOP l 0.5"], ["SET k v PX 500"], ["HSET h f v", "HPEXPIRE h 500 FIELDS 1 f"]] {
            var pair = PartitionPair(level: 5)
            for line in lines { _ = pair(line, ticket: 7) }
            pair.log { $0.forget([Self.relay]) }
            pair.time += 500
            #expect(pair.owner.isDue(pair.time) && !pair.owner.isDue(pair.time - 1), "\(lines)")
            pair.log { $0.expire() }
            pair.log { $0.forget([PartitionPair.relay]) }
            #expect(!pair.owner.isDue(pair.time) && pair.owner.served.isEmpty, "\(lines)")
        }
        var pair = PartitionPair(level: 5)
        let reply = pair.write(batch("BLPOP l 0").items[0], batch("DBSIZE").items[0], ticket: 7)
        #expect(reply == "nil 0")
    }
}
