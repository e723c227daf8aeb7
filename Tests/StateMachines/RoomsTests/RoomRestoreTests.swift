import Primitives
import Rooms
import Testing

@Suite struct RoomRestoreTests {
    /// One message for each letter.
    private static func messages(_ letters: String, from offset: UInt64 = 1, timeToLive: UInt64 = 0) -> [Publication] {
        zip(offset..., letters.utf8).map {
            Publication(
                offset: $0,
                timestamp: $0,
                body: MessageBody(payload: [$1], timeToLive: timeToLive).encoded()[...]
            )
        }
    }

    private static func missing(_ saved: String, _ present: [Publication], count: UInt64 = 0, bytes: UInt64 = 0)
        -> [UInt64]
    {
        var missing = MissingMessages()
        for message in messages(saved) { missing.noteSaved(message) }
        for message in present { missing.notePresent(message) }
        let selected = missing.select(retentionCount: count, retentionBytes: bytes)
        #expect(selected.offsets.count + selected.present + selected.excess == saved.count)
        return selected.offsets.sorted()
    }

    @Test("an original matches itself, and a restored message matches the oldest one with the same content")
    func equalContents() {
        #expect(Self.missing("aba", Self.messages("a", from: 3)) == [1, 2])
        #expect(Self.missing("aba", Self.messages("xa", from: 9, timeToLive: 5)) == [2, 3])
        #expect(Self.missing("aba", Self.messages("aab", from: 3)).isEmpty)
        #expect(Self.missing("aba", Self.messages("xyz")) == [1, 2, 3])
    }

    @Test("restored messages push no others out of the room")
    func retention() {
        #expect(Self.missing("abcd", Self.messages("xy", from: 5), count: 4) == [3, 4])
        #expect(Self.missing("abcd", Self.messages("xycd", from: 5), count: 4).isEmpty)
        #expect(Self.missing("abcd", Self.messages("xy", from: 5), bytes: 6) == [4])
        #expect(Self.missing("abcd", [], bytes: 6) == [1, 2, 3, 4])
    }

    @Test("a call that would store an unreadable message, or remove something, is refused")
    func badCalls() {
        let room = RoomName("a")
        var append = StreamCommand(.append)
        append.messages = [[0xff]]
        let long = MessageBody(payload: [49], key: [UInt8](repeating: 1, count: 1025))
        let calls: [RestoreCall] = [
            .operation([.stream(room, append)]), .publish([PublishCommand(room, long)]),
            .publish(Array(repeating: PublishCommand(room: room, body: [1]), count: 257)),
            .publish([PublishCommand(room: room, body: [0xff])]), .operation([.clear(room)]),
            .operation([.stream(room, StreamCommand(.delete))]),
            .publish([PublishCommand(room: room, body: [1], terms: TableTerms())]),
            .operation([.schedule(room, ScheduledMessage(id: [1], due: 1, body: []), delay: 0)]),
        ]
        for call in calls { #expect(throws: DecodeError.self) { try RestoreCall(decoding: call.encoded()) } }
    }

    @Test("calls and answers survive a round trip")
    func roundTrip() throws {
        let (room, place) = (RoomName([0xff]), SchedulePosition(due: 5, serial: 6))
        for call in [RestoreCall.history(room, after: 3, limit: .max), .scheduled(room, after: place)] {
            #expect(try RestoreCall(decoding: call.encoded()) == call)
        }
        var answer = RestoreAnswer()
        answer.top = 1
        answer.retentionCount = 2
        answer.retentionBytes = 3
        answer.next = place
        answer.publications = Self.messages("ab")
        answer.scheduledIDs = [[1]]
        answer.outcomes = [.tableFull]
        #expect(try RestoreAnswer(decoding: answer.encoded()) == answer)
    }

    @Test("a tally counts each kind of state, and its checksum follows the content but not the epochs")
    func tallies() throws {
        var partition = try Partition(level: 4, NamespacePolicy(retentionCount: 3))
        func tallies() -> [StateTally] {
            StateKind.allCases.prefix(6).map { kind in
                var tally = StateTally()
                tally.add(kind, of: partition.state)
                return tally
            }
        }
        func changed(by change: () throws -> Void) rethrows -> [StateKind] {
            let before = tallies()
            try change()
            return zip(StateKind.allCases, zip(before, tallies())).filter { $1.0.checksum != $1.1.checksum }.map(\.0)
        }
        for key in ["1", "2", "3", "4"] { try partition.publish("a", ["x"], key: key) }
        try partition.store("c", CursorDetails())
        let later = ScheduledMessage(id: [1], due: 1, body: [1])
        _ = try partition.send(RoomOperation.schedule(RoomName("a"), later, delay: 5).encoded())
        let rows = [1, 2, 2].map { PublishCommand(RoomName("t"), MessageBody(payload: [49], key: [$0])).encoded() }
        for row in rows { _ = try partition.send(row) }
        #expect(tallies().map(\.count) == [2, 6, 4, 1, 1, 2])
        let changes = [
            try changed { try partition.store("c", at: 2, CursorDetails()) },
            try changed { _ = try partition.send(rows[0]) },
            try changed { try partition.entry { $0.recover(epochSeed: 77) } },
        ]
        #expect(changes == [[.cursors], [.rooms, .messages, .tableKeys], []])
    }
}
