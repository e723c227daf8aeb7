import Primitives
import Rooms
import Testing

extension Partition {
    @discardableResult
    fileprivate mutating func erase(_ scope: ErasureScope, epoch: UInt64 = 0) throws -> PublishOutcome? {
        try send(RoomOperation.erase(Partition.editable, scope, epoch: epoch).encoded())
    }

    /// What an owner does for the erasures so far.
    fileprivate mutating func rewrite(bytes: Int = .max) throws {
        let number = state.erasures.count
        let end = state.applied
        while state.logFloor <= end { try sweep(bytes: bytes) }
        try entry { $0.rewritten(after: number) }
    }

    /// Whether the snapshot has the text, or the log that a purge would leave.
    fileprivate func has(_ text: String) -> Bool {
        let floor = state.erasures.floor
        let parts: [[UInt8]] = log.filter { $0.index >= floor }.map(\.data) + [state.encodeSnapshot()]
        let wanted = Array(text.utf8)
        return parts.contains { part in
            part.indices.contains { part[$0] == wanted[0] && part[$0...].starts(with: wanted) }
        }
    }

    fileprivate func complete(_ scan: inout LogScan) throws {
        while !scan.isComplete { try scan.consume(log[Int(scan.index) - 1]) }
    }

    fileprivate func history() throws -> [String] {
        switch state.read(Partition.editable, from: 1, limit: .max, maxBytes: .max) {
        case .publications(let publications): return try publications.map(Partition.describe)
        case .log(var scan):
            try complete(&scan)
            return try scan.publications.map(Partition.describe)
        }
    }
}

@Suite struct ErasureTests {
    private let room = Partition.editable

    private func refused(_ reason: ChangeRefusal) -> PublishOutcome? { PublishOutcome.changeRefused(reason) }

    @Test func `a repeated erasure says whether it is finished, and only its own history can finish it`() throws {
        var partition = try Partition()
        for text in ["'one'", "'two'"] { try partition.post(Partition.message(text)) }
        try partition.erase(.messages([1]))
        let mark = try #require(partition.state.erasures.newest)
        try partition.erase(.messages([2]))
        func finish(_ mark: ErasureLedger.Mark) throws -> PublishOutcome? {
            try partition.send(RoomOperation.advanceErasures(room, to: .finished, upTo: mark).encoded())
        }
        #expect(try finish(.init(number: 1, time: mark.time + 1)) == refused(.unknown))
        #expect(try finish(.init(number: 3, time: mark.time)) == refused(.unknown))
        #expect(try partition.erase(.messages([1])) == .removed(1))
        #expect(try finish(mark) == .erasureFinished)
        try partition.restart()
        #expect(try partition.erase(.messages([1])) == .erasureFinished)
        #expect(try partition.erase(.messages([2])) == .removed(1))
        #expect(partition.state.erasures.count == 2)
    }

    @Test("an erased message reads as a marker at once, and leaves the log with the next rewrite")
    func message() throws {
        var partition = try Partition()
        for text in ["'one'", "'card'", "'three'"] { try partition.post(Partition.message(text, from: "ann")) }
        let size = partition.state.retainedBytes
        #expect(try partition.erase(.messages([2])) == .removed(1))
        let expected = ["1 'one'", "2 null remove 2 v2", "3 'three'"]
        #expect(try partition.history() == expected)
        try partition.restart()
        #expect(try partition.history() == expected && partition.has("card"))
        try partition.rewrite()
        #expect(try partition.history() == expected && !partition.has("card"))
        #expect(partition.state.erased(in: room) == nil)
        #expect(partition.state.retainedBytes == size)
        #expect(try partition.erase(.messages([2])) == .removed(1))
    }

    @Test("an unknown offset, another epoch and the offset of a change are refused")
    func refusals() throws {
        var partition = try Partition.editing()
        #expect(try partition.erase(.messages([1])) == refused(.unknown))
        try partition.post(Partition.message("'a'"))
        try partition.change(.append, 1, "'b'")
        for offset: UInt64 in [0, 3, .max] { #expect(try partition.erase(.messages([offset])) == refused(.unknown)) }
        #expect(try partition.erase(.messages([1]), epoch: 2) == refused(.wrongEpoch))
        #expect(try partition.erase(.messages([2])) == refused(.notAMessage))
        #expect(partition.state.erasures.count == 0)
    }

    @Test("a message is erased with its changes, and cannot be changed any more")
    func changes() throws {
        var partition = try Partition.editing()
        try partition.post(Partition.message("'card'"))
        try partition.change(.append, 1, "'digits'")
        try partition.erase(.messages([1]))
        #expect(try partition.change(.edit, 1, "1") == refused(.erased))
        #expect(try partition.folded() == ["1 null remove 1 v2"])
        try partition.rewrite()
        #expect(try partition.history() == ["1 null remove 1 v1", "2 null remove 1 v2"])
        #expect(!partition.has("card"))
        #expect(!partition.has("digits"))
    }

    @Test("an erased row leaves its table, and reads as the removal of its key")
    func row() throws {
        var partition = try Partition()
        let body = MessageBody(payload: ArraySlice("card".utf8), key: [7])
        _ = try partition.send(PublishCommand(room: room, body: body.encoded()[...], terms: TableTerms([])).encoded())
        try partition.erase(.messages([1]))
        let now = partition.now
        let table = partition.state.table(of: room)
        #expect(table.publication(of: [7], at: now) == nil)
        let removals = partition.state.expiredKeys(at: now, limit: 10)
        #expect(removals.count == 1)
        try partition.rewrite()
        #expect(try partition.history() == ["1 null"] && !partition.has("card"))
    }

    @Test("a room loses its history and schedule, and a user their scheduled messages")
    func roomAndUser() throws {
        var partition = try Partition()
        try partition.post(Partition.message("'card'"))
        for user in ["ann", "bob"] {
            let body = Partition.message("'later'", from: user).encoded()
            let message = ScheduledMessage(id: Array(user.utf8), due: 0, body: body)
            _ = try partition.send(RoomOperation.schedule(room, message, delay: 1000).encoded())
        }
        #expect(try partition.erase(.user(UserKey(user: Array("ann".utf8)))) == .removed(1))
        #expect(try partition.erase(.room) == .removed(2))
        try partition.rewrite()
        #expect(!partition.has("card"))
        #expect(!partition.has("later"))
    }

    @Test("a room that is created again does not inherit a pending erasure")
    func recreated() throws {
        var partition = try Partition(tail: 0)
        try partition.post(Partition.message("1"))
        let older = partition.state
        try partition.erase(.room)
        #expect(try partition.end(["a"]) == 1)
        partition.now += 1
        try partition.post(Partition.message("2"))
        try partition.restart()
        #expect(try partition.history() == ["1 2"])
        let erased = ErasureFilter(partition.state.erasures.records(after: older)).messages(of: room, in: older)
        #expect(erased.covers(Publication(offset: 1, timestamp: partition.now - 1, body: [1])))
        #expect(!erased.covers(Publication(offset: 1, timestamp: partition.now, body: [1])))
    }

    @Test("a scan that an erasure overtakes hides the message, or has to begin again")
    func inFlight() throws {
        var partition = try Partition(tail: 0)
        try partition.post(Partition.message("'card'"))
        guard case .log(var scan) = partition.state.read(room, from: 1, limit: 9, maxBytes: .max) else {
            Issue.record("the message is in memory")
            return
        }
        try partition.complete(&scan)
        var late = scan
        try partition.erase(.messages([1]))
        let isCurrent = scan.hideLaterErasures(of: partition.state)
        #expect(try isCurrent && scan.publications.map(Partition.describe) == ["1 null remove 1 v1"])
        try partition.rewrite()
        let isLateCurrent = late.hideLaterErasures(of: partition.state)
        #expect(!isLateCurrent)
    }

    @Test("pending erasures are bounded, and finished ones make way")
    func bounds() throws {
        var partition = try Partition()
        try partition.publish("a", [String](repeating: "1", count: ErasureScope.offsetsMax + 300))
        let older = partition.state
        let size = UInt64(ErasureScope.offsetsMax)
        let scopes: [ErasureScope] = (UInt64(1)...300).map { (first: UInt64) -> ErasureScope in
            let offsets: Range<UInt64> = first..<(first + size)
            return ErasureScope.messages(Array(offsets))
        }
        var count = 0
        while count < 299, try partition.erase(scopes[count]) != refused(.tooManyErasures) { count += 1 }
        #expect(count == 253)
        #expect(!partition.state.erasures.lacksRecords(after: older))
        #expect(try partition.erase(scopes[0]) == .removed(size))
        try partition.rewrite()
        #expect(try partition.erase(scopes[count]) == .removed(size))
        #expect(partition.state.erasures.lacksRecords(after: older))
    }

    @Test func `a record stays until its copies are searched, and only the search can add to a full ledger`() throws {
        var partition = try Partition()
        try partition.entry { $0.adopt(format: PartitionFormat.finish) }
        try partition.publish("a", (1...1024).map { "\($0)" })
        for round in 0..<300 as Range<UInt64> {
            let offsets = Array((1...1024).filter { $0 != round + 1 })
            if round == 200 { try partition.rewrite() }
            #expect(try partition.erase(.messages(offsets)) == .removed(1023))
        }
        try partition.rewrite()
        try partition.restart()
        #expect(partition.state.erasures.remembered.count == 300)
        #expect(try partition.erase(.messages([1])) == refused(.tooManyErasures))
        let mark = try #require(partition.state.erasures.newest)
        _ = try partition.send(RoomOperation.advanceErasures(room, to: .searched, upTo: mark).encoded())
        #expect(try partition.erase(.messages([1])) == .removed(1))
        #expect(partition.state.erasures.remembered.count < 300)
        #expect(partition.state.erasures.finished == 0)
    }

    @Test("dead letters are recognized by their message, its room or its sender, also inside other letters")
    func letters() {
        let copy = "'id':'ab-9','offset':9,'change':{'message':4},'info':{'user':'ann'}"
        let hook = "{'channel':'a','data':1,\(copy)}"
        let nested = "{'channel':'dead','pub':{'data':\(hook),'id':'1-1','offset':1}}"
        func covers(_ scope: ErasureScope, epoch: UInt64 = 0xab) -> [Bool] {
            let record = ErasureRecord(room: room, scope: scope, epochs: [epoch])
            return [hook, nested, "[]"].map { record.covers(letter: Partition.quoted($0)) }
        }
        let scopes: [ErasureScope] = [.messages([4]), .room, .user(UserKey(user: Array("ann".utf8)))]
        for scope in scopes { #expect(covers(scope) == [true, true, false]) }
        #expect(covers(.messages([5])) == [false, false, false])
        #expect(covers(.messages([4]), epoch: 1) == [false, false, false])
    }

    @Test("erasure changes nothing but its messages, whatever is moved, dropped or restarted", arguments: 0..<20)
    func model(seed: Int) throws {
        var random = Xoshiro256(seed: UInt64(seed))
        let policy = NamespacePolicy(retentionBytes: seed % 2 == 0 ? 0 : 1500)
        var partition = try Partition(namespaces: [policy], tail: seed % 3 == 0 ? 0 : 1 << 20)
        var untouched = try Partition(namespaces: [policy])
        // The first format has no moved messages.
        try partition.entry { $0.adopt(format: PartitionFormat.adopted(at: FeatureLevel.edits)) }
        var texts: [String] = []
        var erased: Set<UInt64> = []
        for _ in 0..<250 {
            switch random.below(12) {
            case 0 where !texts.isEmpty:
                let offset = 1 + random.below(UInt64(texts.count))
                erased.insert(offset)
                #expect(try partition.erase(.messages([offset])) == .removed(1))
            case 1: try partition.sweep(bytes: 1 + Int(random.below(400)))
            case 2: try partition.restart()
            case 3 where random.below(4) == 0: try partition.rewrite(bytes: 300)
            default:
                let text = "<\(texts.count + 1)" + String(repeating: "x", count: Int(random.below(30))) + ">"
                texts.append(text)
                try partition.publish("a", [text])
                try untouched.publish("a", [text])
            }
        }
        try partition.rewrite()
        let head = partition.head("a")
        // Moves cut runs elsewhere, so retention by size may drop somewhat more or less.
        #expect(head.first <= untouched.head("a").first + PartitionState.anchorInterval)
        var next = head.first
        while next < head.next {
            let page = try partition.read("a", from: next)
            try #require(page.first?.0 == next)
            for (offset, text) in page { #expect(text == (erased.contains(offset) ? "null" : texts[Int(offset) - 1])) }
            next += UInt64(page.count)
        }
        for offset in erased { #expect(!partition.has(texts[Int(offset) - 1])) }
    }

    @Test("the offset of a change is refused also after a later message has left the folds")
    func changeBelowFloor() throws {
        var partition = try Partition.editing(count: 2)
        try partition.post(Partition.message("'a'"))
        try partition.change(.append, 1, "'b'")
        try partition.post(Partition.message("'other'"))
        try partition.change(.append, 1, "'c'")
        try partition.post(Partition.message("'last'"))
        #expect(try partition.folded() == ["1 'abc' folded 1 v4", "5 'last'"])
        #expect(try partition.erase(.messages([2])) == refused(.notAMessage))
        try partition.restart()
        #expect(try partition.erase(.messages([2])) == refused(.notAMessage))
        #expect(try partition.erase(.messages([3])) == .removed(1))
    }

    /// Each case is the kind of the last change to message 1, its new tags, and whether offset 2 is still part of it.
    @Test(
        arguments: [(.append, "{}", true), (.edit, nil, true), (.edit, "{}", false), (.remove, nil, false)]
            as [(MessageChange.Kind, String?, Bool)],
        [false, true]
    )
    func `a forgotten offset is refused while a message may have its content`(
        last: (kind: MessageChange.Kind, tags: String?, isRefused: Bool),
        spills: Bool
    ) throws {
        var partition = try Partition.editing(count: 3)
        try partition.adoptSpilling()
        try partition.post(Partition.message("'a'"))
        try partition.change(.append, 1, "'secret'", isOfLevel6: true, newTags: "{'name':'secret'}")
        for _ in 0..<300 {
            try partition.post(Partition.message("'other'"))
            try partition.change(.append, 1, "'.'", isOfLevel6: true)
        }
        try partition.change(last.kind, 1, last.kind == .remove ? "null" : "'b'", isOfLevel6: true, newTags: last.tags)
        if spills { try partition.spill() }
        try partition.restart()
        let expected: PublishOutcome = last.isRefused ? .changeRefused(.mayBeChange, number: 1) : .removed(1)
        #expect(try partition.erase(.messages([2])) == expected)
        for _ in 0..<2 { try partition.change(.append, 1, "'.'", isOfLevel6: true) }
        #expect(try partition.erase(.messages([2])) == expected, "a repeated call gets the same answer")
        #expect(try partition.erase(.messages([1])) == .removed(1))
        #expect(try partition.erase(.messages([3])) == .removed(1))
    }

    @Test func `the offset of a change is refused after its room was folded from the history`() throws {
        var partition = try Partition.editing()
        try partition.adoptSpilling()
        try partition.post(Partition.message("'a'"))
        try partition.change(.append, 1, "'b'", isOfLevel6: true)
        try partition.post(Partition.message("'other'"))
        try partition.setEditable(false)
        try partition.setEditable(true)
        try partition.replay(pageSize: 2, records: 1)
        #expect(try partition.erase(.messages([2])) == refused(.loading))
        try partition.replay()
        #expect(try partition.erase(.messages([2])) == refused(.notAMessage))
        #expect(try partition.erase(.messages([3])) == .removed(1))
    }

    @Test func `a restore erases an edit by its own offset only if no message has its text`() throws {
        var partition = try Partition.editing()
        try partition.post(Partition.message("'a'"))
        try partition.change(.edit, 1, "'secret'", isOfLevel6: true)
        let erasure = RoomOperation.erase(room, .messages([2]), epoch: 0)
        #expect(partition.state.acceptedForm(ofLaterErasure: erasure) == nil)
        try partition.change(.edit, 1, "'b'", isOfLevel6: true)
        let accepted = try #require(partition.state.acceptedForm(ofLaterErasure: erasure))
        #expect(try partition.send(accepted.encoded()) == .removed(1))
        #expect(try partition.folded() == ["1 'b' folded 1 v3"])
    }

    @Test func `only an erasure's removal may name the former epoch of its message`() throws {
        var partition = try Partition.editing()
        try partition.post(Partition.message("'old'"))
        var terms = ChangeTerms(epoch: partition.head("a").epoch)
        try partition.entry { $0.recover(epochSeed: 77) }
        try partition.post(Partition.message("'new'"))
        #expect(try partition.change(.remove, 1, terms: terms, isOfLevel6: true) == refused(.wrongEpoch))
        terms.version = ChangeTerms.versionOfErasure
        #expect(try partition.change(.remove, 2, terms: terms, isOfLevel6: true) == refused(.wrongEpoch))
        try partition.change(.remove, 1, terms: terms, isOfLevel6: true)
        #expect(try partition.folded() == ["1 null remove 1 v3", "2 'new'"])
    }

    @Test("a copy that went on in a former epoch keeps its own message at an erased offset")
    func divergedCopy() throws {
        var partition = try Partition(level: FeatureLevel.edits)
        try partition.publish("a", ["1", "2", "3", "4", "5"])
        var copy = partition
        try copy.publish("a", ["lost", "lost"])
        try partition.entry { $0.recover(epochSeed: 77) }
        try partition.publish("a", ["6", "7"])
        let later = partition.state
        try partition.erase(.messages([5, 7]))
        try partition.restart()
        let record = try #require(partition.state.erasures.records(after: copy.state).first)
        #expect(copy.state.offsets(erasedBy: record) == [5])
        #expect(later.offsets(erasedBy: record) == [5, 7])
        let filter = ErasureFilter([record])
        let former = copy.head("a").epoch
        func reachesCopy(of offset: UInt64) -> Bool {
            let origin = MessageOrigin(sources: [.init(room: room, position: Position(epoch: former, offset: offset))])
            return ErasedOrigins([record]).covers(origin, copiedAt: 1)
        }
        #expect(reachesCopy(of: 5))
        #expect(!reachesCopy(of: 7), "it is the dead letter of a lost message")
        #expect(filter.messages(of: room, in: copy.state).unknownBefore == partition.now + 1)
        #expect(filter.messages(of: room, in: later).unknownBefore == 0)
        #expect(later.outcome(ofErasing: .messages([5]), in: room, epoch: former) == .removed(1))
        #expect(later.outcome(ofErasing: .messages([6]), in: room, epoch: former) == refused(.unknown))
        #expect(later.outcome(ofErasing: .messages([0, 1, 7, 8]), in: room, epoch: 0) == .removed(2))
    }

    @Test("a repeated erasure adds no record, unless its offset has another message by now")
    func repeated() throws {
        var partition = try Partition(level: FeatureLevel.edits)
        try partition.post(Partition.message("'card'"))
        for _ in 0..<2 { #expect(try partition.erase(.messages([1])) == .removed(1)) }
        try partition.rewrite()
        try partition.restart()
        #expect(try partition.erase(.messages([1])) == .removed(1))
        #expect(partition.state.erasures.count == 1)

        try partition.erase(.room)
        #expect(try partition.end(["a"]) == 1)
        try partition.post(Partition.message("'again'"))
        try partition.erase(.messages([1]))
        #expect(try partition.history() == ["1 null remove 1 v1"])
    }

    @Test("a message of /ws without a sender belongs to the user in its payload, also in a dead letter")
    func plainMessages() throws {
        let partition = try Partition()
        let record = ErasureRecord(room: room, scope: .user(UserKey(user: Array("ann".utf8))), epochs: [])
        let erased = ErasureFilter([record]).messages(of: room, in: partition.state)
        func covers(_ body: MessageBody) -> Bool {
            erased.covers(Publication(offset: 1, timestamp: 1, body: body.encoded()[...]))
        }
        let text = "{'type': 'message', 'content': 'card', 'user': 'ann'}"
        #expect(covers(MessageBody(payload: Partition.quoted(text))))
        #expect(!covers(Partition.message(text, from: "bob")))
        #expect(!covers(MessageBody(payload: Partition.quoted("{'type':'message','user':'bob'}"))))
        #expect(!covers(MessageBody(payload: Partition.quoted("{'type':'invoice','user':'ann'}"))))
        #expect(record.covers(letter: Partition.quoted("{'channel':'a','pub':{'data':\(text)}}")))
    }

    @Test("the latest erasure covers the messages and dead letters before it, four letters deep")
    func times() throws {
        var text = "{'channel':'a','info':{'user':'ann'}}"
        for _ in 0..<3 { text = "{'channel':'dead','data':\(text)}" }
        let body = Partition.message(text, from: "ann").encoded()
        let state = try Partition().state
        for scope in [ErasureScope.room, .user(UserKey(user: Array("ann".utf8)))] {
            let records = [9, 5].map { ErasureRecord(room: room, scope: scope, epochs: [], before: $0) }
            for (time, isCovered): (Timestamp, Bool) in [(8, true), (9, false)] {
                let letter = Publication(offset: 1, timestamp: time, body: body[...])
                #expect(ErasureFilter(records).covers(letter: letter) == isCovered)
                #expect(ErasureFilter(records).messages(of: room, in: state).covers(letter) == isCovered)
            }
        }
    }
}
