import Primitives
import Rooms
import Testing

/// Folded messages that leave memory, and those from before a room was editable.
@Suite struct SpillTests {
    private let room = Partition.editable

    private func spilling(count: UInt64 = 0) throws -> Partition {
        var partition = try Partition.editing(count: count)
        try partition.adoptSpilling()
        return partition
    }

    private func erase(_ offset: UInt64, _ partition: inout Partition) throws {
        _ = try partition.send(RoomOperation.erase(room, .messages([offset]), epoch: 0).encoded())
    }

    private func logHas(_ text: String, _ partition: Partition) -> Bool {
        partition.log.contains { $0.index >= partition.state.logFloor && $0.data.contains(Array(text.utf8)) }
    }

    // MARK: Spilling

    @Test("a busy room takes nothing from a quiet one")
    func quietRoom() throws {
        var partition = try spilling()
        try partition.post(Partition.message("1"))
        let large = MessageBody(payload: [UInt8](repeating: 0, count: 33 << 20)[...], isJSON: false)
        for name in ["b", "c"] { try partition.post(large, in: RoomName(name)) }
        try partition.spill(bytes: 1)
        #expect(try partition.folded() == ["1 1"] && partition.state.residentFoldedBytes > 66 << 20)
        try partition.change(.remove, 1)
        #expect(try partition.folded() == ["1 null remove 1 v2"])
    }

    @Test func `a spilled message takes an edit that would not fit into one entry with it, but no such append`() throws
    {
        var partition = try Partition.editing(rules: EditRules(maxBytes: 16 << 20))
        try partition.adoptSpilling()
        try partition.post(Partition.message(String(repeating: "a", count: 3 << 20), isJSON: false))
        try partition.spill()
        let large = String(repeating: "b", count: 14 << 20)
        #expect(try partition.change(.append, 1, large, isJSON: false) == .changeRefused(.tooLarge, number: 16 << 20))
        try partition.change(.edit, 1, large, isJSON: false)
        #expect(partition.log.allSatisfy { $0.data.count < 16 << 20 })
        let body = try MessageBody(decoding: try #require(partition.page().publications.first).body)
        #expect(body.payload.count == 14 << 20)
    }

    @Test("an answer whose first appends have left the history and the log stays whole, and can go on")
    func longAnswer() throws {
        var partition = try spilling(count: 2)
        try partition.post(Partition.message("'a'"))
        for _ in 0..<200 { try partition.change(.append, 1, "'b'") }
        try partition.spill()
        for _ in 0..<2 { try partition.sweep() }
        try partition.restart()
        #expect(partition.state.residentFoldedBytes == 0 && partition.state.logFloor == partition.state.applied)
        try partition.change(.append, 1, "'c'")
        #expect(try partition.folded() == ["1 'a\(String(repeating: "b", count: 200))c' folded 1 v202"])
    }

    @Test("a spilled message takes about ten bytes of memory, and the last 50 are in at most two entries")
    func costs() throws {
        var partition = try spilling()
        try partition.publish("a", (0..<6400).map { "\"\($0)\"" })
        for record in partition.state.evictions(bytes: .max, at: partition.now) {
            try partition.entry { $0.spill(record) }
        }
        #expect(partition.state.foldedBytes < 6400 * 12)
        let page = partition.state.readFolded(room, .reversed, from: 6380, limit: 50, maxBytes: .max, at: 0)
        #expect(page.wanted.count == 2)
    }

    @Test("a change without the body of its spilled message is refused as a temporary failure")
    func withoutBody() throws {
        var partition = try spilling()
        try partition.post(Partition.message("'a'", from: "ann"))
        try partition.spill()
        #expect(try partition.change(.edit, 1, "2", from: "bob") == .changeRefused(.notOwn))
        partition.loadsSpilledMessages = false
        #expect(try partition.change(.edit, 1, "2", from: "ann") == .changeRefused(.loading))
        #expect(try partition.folded() == ["1 'a'"])
    }

    @Test("an eviction leaves alone what was changed or erased on its way through the log")
    func overtaken() throws {
        var partition = try spilling()
        for text in ["'a'", "'secret'", "'c'"] { try partition.post(Partition.message(text)) }
        let records = partition.state.evictions(bytes: .max, at: partition.now)
        try partition.change(.append, 1, "'b'")
        try erase(2, &partition)
        try partition.entry { for record in records { $0.spill(record) } }
        try partition.sweep()
        #expect(try partition.folded() == ["1 'ab' folded 1 v4", "2 null remove 2 v2", "3 'c'"])
        #expect(!logHas("secret", partition))
    }

    @Test("a sweep drops the spilled copies of erased messages, and a search finds those that the history lacks")
    func erasure() throws {
        var partition = try spilling(count: 3)
        for text in ["'secret'", "'kept'", "3"] { try partition.post(Partition.message(text)) }
        for _ in 0..<2 { try partition.change(.edit, 3, "4") }
        try partition.spill()
        var search = try #require(LogSweep(partition.state, at: 0))
        while search.index <= partition.state.applied {
            try search.consume(partition.retained(search.index), partition.state)
        }
        let found = search.takeMessages(in: partition.state)[room]?.map(\.offset).sorted()
        #expect(found == [1, 2, 3, 4, 5])
        try erase(1, &partition)
        try partition.sweep()
        #expect(!logHas("secret", partition))
        #expect(try partition.folded() == ["1 null remove 1 v1", "2 'kept'", "3 4 folded 3 v5"])
    }

    @Test("a large message stays in memory while it grows")
    func growing() throws {
        var partition = try spilling()
        try partition.post(Partition.message("''"))
        try partition.change(.append, 1, "'\(String(repeating: "a", count: 20_000))'")
        #expect(partition.state.evictions(bytes: .max, at: partition.now + 1000).isEmpty)
        #expect(partition.state.evictions(bytes: .max, at: partition.now + 10_000).count == 1)
    }

    @Test("a message that would not fit into a log entry with its change stays in memory, and comes back in parts")
    func oversized() throws {
        var partition = try Partition.editing(rules: EditRules(maxBytes: 16 << 20))
        try partition.adoptSpilling()
        let piece = String(repeating: "a", count: 1 << 20)
        try partition.post(Partition.message("", isJSON: false))
        for _ in 0..<5 { try partition.change(.append, 1, piece, isJSON: false) }
        try partition.post(Partition.message("2"))
        func sizes() throws -> [Int] {
            try partition.page().publications.map { try MessageBody(decoding: $0.body).payload.count }
        }
        partition.now += 10_000
        try partition.spill()
        try partition.restart()
        #expect(try sizes() == [5 << 20, 1] && partition.state.residentFoldedBytes == 0)
        try partition.change(.append, 1, "b", isJSON: false)
        for isEditable in [false, true] { try partition.setEditable(isEditable) }
        try partition.replay()
        try partition.restart()
        #expect(try sizes() == [5 << 20 + 1, 1])
        #expect(partition.log.allSatisfy { $0.data.count < 2 << 20 })
        try erase(1, &partition)
        #expect(partition.state.foldedBytes < 1000)
    }

    // MARK: Earlier messages

    @Test("messages from before a room was editable are folded and can be changed, while newer ones go on")
    func earlier() throws {
        var partition = try Partition()
        for number in 1...7 { try partition.post(Partition.message("'\(number)'")) }
        try partition.setEditable(true)
        try partition.post(Partition.message("'8'"))
        try partition.adoptSpilling()
        #expect(try partition.change(.append, 2, "'x'") == .changeRefused(.loading))
        try partition.change(.append, 8, "'x'")
        try partition.replay(records: 1)
        try partition.restart()
        try partition.replay()
        try partition.change(.append, 2, "'x'")
        let expected = [
            "1 '1'", "2 '2x' folded 2 v10", "3 '3'", "4 '4'", "5 '5'", "6 '6'", "7 '7'", "8 '8x' folded 8 v9",
        ]
        #expect(try partition.folded() == expected && partition.state.incompletelyFoldedRoom == nil)
        #expect(partition.page(.versions).first == 1)
    }

    @Test("a replay has the same result as folding at the time", arguments: UInt64(1)...8)
    func replayed(seed: UInt64) throws {
        var random = SplitMix64(state: seed)
        var partition = try spilling()
        for step in 0..<200 {
            partition.now += 1
            let offset = partition.head("a").next - min(partition.head("a").next, random.next() % 30)
            switch random.next() % 20 {
            case 0: try partition.change(.remove, offset, isOfLevel6: true)
            case 1: try erase(offset, &partition)
            case 2: try partition.change(.edit, offset, "'e\(step)'", isOfLevel6: true, newTags: "{'a':'\(step)'}")
            case 3..<12: try partition.change(.append, offset, "'+\(step)'")
            default: try partition.post(Partition.message("'m\(step)'"))
            }
        }
        let expected = try partition.folded(.versions)
        for isEditable in [false, true] { try partition.setEditable(isEditable) }
        try partition.replay(pageSize: 7, records: 3)
        try partition.replay(pageSize: 100)
        #expect(try partition.folded(.versions) == expected)
    }

    @Test("a message whose beginning has left the history is not shown, and a subscriber is told to drop it")
    func incomplete() throws {
        var partition = try spilling(count: 3)
        for text in ["'a'", "'b'"] { try partition.post(Partition.message(text)) }
        for offset in [UInt64(2), 1] { try partition.change(.append, offset, "'x'") }
        for isEditable in [false, true] { try partition.setEditable(isEditable, count: 3) }
        try partition.replay()
        #expect(try partition.folded() == ["2 'bx' folded 2 v3"])
        #expect(try partition.folded(.versions).last == "4 null remove 1 v4")
        #expect(try partition.change(.append, 1, "'y'") == .changeRefused(.expired))
    }

    @Test("a replay that an erasure has overtaken has no effect")
    func replayAfterErasure() throws {
        var partition = try Partition()
        try partition.post(Partition.message("'secret'"))
        try partition.adoptSpilling()
        try partition.setEditable(true)
        let begun = FoldReplay(room, in: &partition.state)
        var replay = try #require(begun)
        let page = try partition.history()
        let records = replay.consume(page, in: &partition.state) + replay.consume(page, in: &partition.state)
        try erase(1, &partition)
        try partition.entry { for record in records { $0.spill(record) } }
        #expect(records.count == 1 && partition.state.unfoldedOffsets(of: room) == 1..<2)
        try partition.replay()
        #expect(try partition.folded() == ["1 null remove 1 v1"])
    }

    @Test("an earlier message that imitates a change is served as a whole message")
    func imitation() throws {
        var partition = try Partition()
        var tagged = Partition.message("2")
        tagged.tags = Partition.quoted("{'vencejo.change':'remove','vencejo.message':'1'}")
        for message in [Partition.message("1"), tagged] { try partition.post(message) }
        let history = try partition.history()
        #expect(partition.state.unambiguous(history, in: room) == history)
        try partition.setEditable(true)
        #expect(
            try partition.state.unambiguous(history, in: room).map(Partition.describe) == ["1 1", "2 2 folded 2 v2"]
        )
    }
}
