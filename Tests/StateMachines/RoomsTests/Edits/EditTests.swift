import Primitives
import Rooms
import Testing

@Suite struct EditTests {
    private func refused(_ reason: ChangeRefusal, _ number: UInt64 = 0) -> PublishOutcome? {
        PublishOutcome.changeRefused(reason, number: number)
    }

    @Test("changes are later publications, and a folded read has each message once in any order")
    func folding() throws {
        var partition = try Partition.editing()
        for text in ["'Hel'", "1", "2", "3"] { try partition.post(Partition.message(text)) }
        try partition.change(.edit, 3, "[2]")
        try partition.change(.append, 1, #" 'lo \'' "#)
        try partition.change(.remove, 2)
        let all: [String] = [#"1 'Hello \'' folded 1 v6"#, "2 null remove 2 v7", "3 [2] folded 3 v5", "4 3"]
        #expect(try partition.folded() == all)
        #expect(try partition.folded(.reversed, from: 4, limit: 2) == [all[2], all[1]])
        let changed: [String] = ["5 [2] folded 3 v5", #"6 'Hello \'' folded 1 v6"#]
        #expect(try partition.folded(.versions, from: 5, limit: 2) == changed)
        #expect(partition.page(bytes: 1).publications.count == 1)
        try partition.sweep()
        try partition.restart()
        #expect(try partition.folded() == all)
        #expect(try partition.read("a", from: 1).count == 7)
    }

    @Test("bytes are appended to bytes, and strings to strings")
    func appending() throws {
        var partition = try Partition.editing()
        try partition.post(Partition.message("a", isJSON: false))
        try partition.post(Partition.message("{}"))
        try partition.post(Partition.message("''"))
        try partition.change(.append, 1, "'b'", isJSON: false)
        #expect(try partition.folded(limit: 1) == ["1 a'b' folded 1 v4"])
        #expect(try partition.change(.append, 1, "'c'") == refused(.notAppendable))
        #expect(try partition.change(.append, 2, "'c'") == refused(.notAppendable))
        #expect(try partition.change(.append, 3, "c", isJSON: false) == refused(.notAppendable))
        for piece in ["1", "'", ""] { #expect(try partition.change(.append, 3, piece) == refused(.notAppendable)) }
    }

    @Test("a change that cannot be made has a precise outcome, and no effect")
    func refusals() throws {
        var partition = try Partition.editing(count: 4, rules: EditRules(maxBytes: 6, allowsSenders: true))
        #expect(try partition.change(.edit, 1) == refused(.unknown))
        #expect(partition.state.roomCount == 0)
        var fleeting = Partition.message("0")
        fleeting.timeToLive = 5
        let own = Partition.message("'ab'", from: "ann")
        for message in [own, own, own, Partition.message("0"), fleeting] { try partition.post(message) }
        try partition.change(.remove, 3, from: "ann")
        partition.now += 6
        let before = try partition.folded()
        #expect(try partition.change(.edit, 0) == refused(.unknown))
        #expect(try partition.change(.edit, .max) == refused(.unknown))
        #expect(try partition.change(.edit, 1) == refused(.expired))
        #expect(try partition.change(.edit, 5) == refused(.expired))
        #expect(try partition.change(.edit, 6) == refused(.notAMessage))
        #expect(try partition.change(.edit, 3) == refused(.removed))
        #expect(try partition.change(.edit, 2, from: "bob") == refused(.notOwn))
        #expect(try partition.change(.edit, 4, from: "ann") == refused(.notOwn))
        #expect(try partition.change(.edit, 4, from: "") == refused(.notOwn))
        #expect(try partition.change(.edit, 2, terms: ChangeTerms(version: 3)) == refused(.wrongVersion, 2))
        #expect(try partition.change(.edit, 2, terms: ChangeTerms(epoch: 2)) == refused(.wrongEpoch))
        #expect(try partition.change(.append, 2, "'cde'") == refused(.tooLarge, 6))
        #expect(try partition.change(.folded, 2) == refused(.imitation))
        #expect(try partition.folded() == before)
        let epoch = partition.head("a").epoch
        let outcome = try partition.change(.append, 2, "'cd'", terms: ChangeTerms(epoch: epoch, version: 2))
        #expect(outcome == PublishOutcome.appended(Position(epoch: epoch, offset: 7)))
        try partition.restart()
        #expect(try partition.read("a", from: 7).count == 1)
    }

    @Test("the namespace in the log decides who may change messages")
    func rules() throws {
        var partition = try Partition.editing(rules: EditRules())
        try partition.post(Partition.message("1", from: "ann"))
        #expect(try partition.change(.edit, 1, from: "ann") == refused(.backendsOnly))
        try partition.entry { $0.configure(NamespaceTable([]), epochSeed: 1) }
        #expect(try partition.change(.edit, 1) == refused(.notEditable))
        #expect(partition.state.foldedBytes == 0)
    }

    @Test("a repeated change takes effect once")
    func idempotency() throws {
        var partition = try Partition.editing()
        try partition.post(Partition.message("''"))
        let terms = ChangeTerms(version: 1)
        try partition.change(.append, 1, "'a'", terms: terms, key: "k")
        let first = PublishOutcome.duplicate(Position(epoch: partition.head("a").epoch, offset: 2))
        #expect(try partition.change(.append, 1, "'a'", terms: terms, key: "k") == first)
        #expect(try partition.folded() == ["1 'a' folded 1 v2"])
    }

    @Test("only editable rooms refuse messages that look like changes, however they are sent")
    func imitations() throws {
        var tagged = Partition.message("1")
        tagged.tags = Partition.quoted(#"{'a':'b','\u0076encejo.change':'edit'}"#)
        let notice = Partition.message("{'data':[],'type':'vencejo.change'}", isJSON: false)
        for message in [tagged, notice] {
            var editable = try Partition.editing()
            var plain = try Partition()
            try editable.post(Partition.message("'vencejo.change'"))
            #expect(try editable.post(message) == refused(.imitation))
            let later = ScheduledMessage(id: [1], due: .max, idempotencyKey: [], body: message.encoded())
            let schedule = RoomOperation.schedule(Partition.editable, later, delay: 0)
            #expect(try editable.send(schedule.encoded()) == refused(.imitation))
            var write = StreamCommand(.append)
            write.messages = [message.encoded()[...]]
            let append = RoomOperation.stream(Partition.editable, write)
            #expect(try editable.send(append.encoded()) == refused(.imitation))
            try plain.post(message)
            #expect(editable.head("a").next == 2)
            #expect(plain.head("a").next == 2)
        }
    }

    @Test("an answer stays whole while its first appends leave the history, and then expires as a whole")
    func retention() throws {
        var partition = try Partition.editing(count: 100, bytes: 1024, age: 1000)
        try partition.post(Partition.message("''"))
        for _ in 0..<300 {
            partition.now += 10
            try partition.change(.append, 1, "'token'")
        }
        #expect(partition.head("a").first > 200)
        let answer: String = "1 '" + String(repeating: "token", count: 300) + "' folded 1 v301"
        #expect(try partition.folded() == [answer])
        partition.now += 1001
        #expect(partition.page(.versions).first == 302)
        #expect(try partition.folded().isEmpty)
        #expect(try partition.end(["a"]) == 1)
        #expect(partition.state.foldedBytes == 0)
    }

    @Test("removing a history removes its folded messages")
    func clearing() throws {
        var partition = try Partition.editing()
        try partition.post(Partition.message("1"))
        _ = try partition.send(RoomOperation.clear(Partition.editable).encoded())
        #expect(try partition.change(.edit, 1) == refused(.expired))
        #expect(partition.state.foldedBytes == 0)
        #expect(partition.page(.versions).first == 2)
    }

    @Test("below feature level 6, a full partition drops the message whose latest change is oldest, in any room")
    func memory() throws {
        var partition = try Partition.editing()
        let large = MessageBody(payload: [UInt8](repeating: 0, count: 22 << 20)[...], isJSON: false)
        try partition.post(Partition.message("1"))
        for name in ["b", "c", "d"] {
            partition.now += 1
            try partition.post(large, in: RoomName(name))
            partition.now += 1
            try partition.change(.edit, 1, "2")
        }
        let state = partition.state
        let now = partition.now
        let counts: [Int] = ["a", "b", "c", "d"].map { (name: String) -> Int in
            state.readFolded(RoomName(name), .offsets, from: 1, limit: 1, maxBytes: 1, at: now).publications.count
        }
        #expect(counts == [1, 0, 1, 1])
    }

    @Test("a table without editable namespaces leaves the partition's format alone")
    func format() throws {
        let table = NamespaceTable([NamespacePolicy(edits: EditRules(maxBytes: 7, allowsSenders: true))])
        var partition = try Partition()
        try partition.entry { $0.adopt(format: PartitionFormat.adopted(at: FeatureLevel.edits)) }
        #expect(!partition.state.mayHaveChanges)
        try partition.entry { $0.configure(table, epochSeed: 1) }
        try partition.restart()
        #expect(partition.state.mayHaveChanges)
        #expect(partition.state.namespaces == table)
    }

    @Test("a restore takes whole messages, and none that the backup or the room has removed")
    func restoring() throws {
        var partition = try Partition.editing(count: 3)
        for text in ["'a'", "2", "3"] { try partition.post(Partition.message(text)) }
        try partition.change(.append, 1, "'b'")
        try partition.change(.remove, 2)
        var history = FoldedHistory(folded: partition.page().publications)
        let read = partition.state.read(Partition.editable, from: 1, limit: 10, maxBytes: .max)
        if case .publications(let retained) = read { for publication in retained { history.add(publication) } }
        #expect(try history.messages.map(Partition.describe) == ["1 'ab'", "3 3"])
        try partition.change(.remove, 3)
        var missing = MissingMessages()
        for message in history.messages { missing.noteSaved(message) }
        let lost: Set<UInt64> = missing.select(retentionCount: 0, retentionBytes: 0).offsets
        #expect(lost == [1, 3])
        for message in partition.page().publications { missing.notePresent(message) }
        #expect(missing.select(retentionCount: 0, retentionBytes: 0).offsets.isEmpty)
    }

    // MARK: Against a model

    private struct Model {
        struct Message {
            let offset: UInt64
            var version: UInt64
            var time: Timestamp
            /// Nil after a removal.
            var text: String?

            func line(at shown: UInt64) -> String {
                guard let text else { return "\(shown) null remove \(offset) v\(version)" }
                return version == offset ? "\(shown) '\(text)'" : "\(shown) '\(text)' folded \(offset) v\(version)"
            }
        }

        static let count: UInt64 = 6
        static let age: UInt64 = 400

        /// In the order of their versions.
        var messages: [Message] = []
        var next: UInt64 = 1

        mutating func expire(at now: Timestamp) {
            messages = Array(messages.filter { $0.time + Model.age >= now }.suffix(Int(Model.count)))
        }

        mutating func post(_ text: String, at now: Timestamp) {
            messages.append(Message(offset: next, version: next, time: now, text: text))
            next += 1
        }

        mutating func change(_ kind: MessageChange.Kind, _ offset: UInt64, _ text: String, at now: Timestamp) {
            guard let row = messages.firstIndex(where: { $0.offset == offset }), let old = messages[row].text else {
                return
            }
            messages.remove(at: row)
            let new: String? = kind == .remove ? nil : kind == .edit ? text : old + text
            messages.append(Message(offset: offset, version: next, time: now, text: new))
            next += 1
        }
    }

    @Test("random changes, spills, restarts, sweeps and retention agree with a simple model", arguments: UInt64(1)...16)
    func model(seed: UInt64) throws {
        var random = SplitMix64(state: seed)
        var partition = try Partition.editing(count: Model.count, age: Model.age)
        let spills = seed > 4
        if spills { try partition.adoptSpilling() }
        var model = Model()
        let kinds: [MessageChange.Kind] = [.append, .append, .append, .edit, .remove]
        for step in 0..<300 {
            let pause: UInt64 = random.next() % 60 == 0 ? 500 : 30
            partition.now += random.next() % pause
            model.expire(at: partition.now)
            switch random.next() % 12 {
            case 0: try partition.restart()
            case 1: try partition.sweep()
            case 2: try partition.entry { $0.housekeeping() }
            case 3, 4, 5:
                try partition.post(Partition.message("'m\(step)'"))
                model.post("m\(step)", at: partition.now)
            default:
                let kind = kinds[Int(random.next() % 5)]
                let offset: UInt64 = model.next - min(model.next, random.next() % 14)
                try partition.change(kind, offset, "'+\(step)'")
                model.change(kind, offset, "+\(step)", at: partition.now)
            }
            if spills, random.next() % 4 == 0 { try partition.spill() }
            model.expire(at: partition.now)
            let byVersion: [String] = model.messages.map { $0.line(at: $0.version) }
            let byOffset: [String] = model.messages.sorted { $0.offset < $1.offset }.map { $0.line(at: $0.offset) }
            let found: [[String]] = [try partition.folded(.versions), try partition.folded()]
            try #require(found == [byVersion, byOffset], "step \(step)")
            try #require(partition.head("a").next == model.next)
            let middle = model.next - min(model.next, random.next() % 14)
            let sorted = model.messages.sorted { $0.offset < $1.offset }.map { ($0.offset, $0.line(at: $0.offset)) }
            let before = sorted.filter { $0.0 < middle }.reversed()
            let after = sorted.filter { $0.0 >= middle }
            try #require(try partition.folded(.reversed, from: middle, limit: 3) == before.prefix(3).map { $0.1 })
            try #require(try partition.folded(.offsets, from: middle, limit: 3) == after.prefix(3).map { $0.1 })
        }
        var replica = PartitionState(partition: PartitionID(3))
        var effects: [PartitionState.Effect] = []
        for entry in partition.log { try replica.apply(index: entry.index, data: entry.data, into: &effects) }
        #expect(replica.digest == partition.state.digest)
    }

    @Test("folded messages may fill their retention and a page exactly, and weigh 128 bytes more each")
    func sizes() throws {
        var partition = try Partition.editing(bytes: 6, rules: EditRules(maxBytes: 2))
        for text in ["1", "2", "3", "4"] { try partition.post(Partition.message(text)) }
        #expect(partition.state.foldedBytes == 390)
        #expect(partition.page(bytes: 4).publications.map(\.offset) == [2, 3])
        #expect(try partition.change(.edit, 4, "123") == refused(.tooLarge, 2))
        try partition.change(.remove, 3)
        try partition.change(.edit, 4, "12")
        #expect(partition.state.foldedBytes == 389)
        _ = try partition.send(RoomOperation.erase(Partition.editable, .messages([4]), epoch: 0).encoded())
        #expect(partition.state.foldedBytes == 387)
    }

    @Test(
        "binary data continues any bytes, although their start was valid JSON, but not a string that was sent as JSON"
    )
    func bytes() throws {
        var partition = try Partition.editing()
        var quotedBytes = Partition.message("'a'")
        // The mark of a scalar that arrived in base64.
        quotedBytes.tags = Partition.quoted("{\t \t}")
        for message in ["1", "{}", "''", "'a'"].map({ Partition.message($0) }) + [quotedBytes] {
            try partition.post(message)
        }
        for offset in UInt64(1)...5 {
            let outcome = try partition.change(.append, offset, "x", isJSON: false, isOfLevel6: true)
            #expect((outcome == refused(.notAppendable)) == (offset == 4))
        }
        let bodies = try partition.page().publications.map { try MessageBody(decoding: $0.body) }
        #expect(bodies.map(\.payload) == ["1x", "{}x", "x", "'a'", "'a'x"].map(Partition.quoted))
        #expect(bodies.map(\.isJSON) == [false, false, false, true, false])
    }

    @Test("the other tags of a change are reserved too, and no change may look like a notice")
    func reserved() throws {
        var partition = try Partition.editing()
        var message = Partition.message("1")
        for tag in ["message", "version"] {
            message.tags = Partition.quoted("{'vencejo.\(tag)':'1'}")
            #expect(try partition.post(message) == refused(.imitation))
        }
        #expect(try partition.change(.edit, 1, "{'type':'vencejo.change'}") == refused(.imitation))
    }
}
