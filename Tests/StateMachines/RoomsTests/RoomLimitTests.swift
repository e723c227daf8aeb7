import Primitives
import Testing

@testable import Rooms

@Suite("Limits and figures of a partition") struct RoomLimitTests {
    private let room = RoomName("a")

    private func bytes(_ count: Int) -> [UInt8] { [UInt8](repeating: 97, count: count) }

    @Test("each field of a command may reach its limit, but not exceed it", arguments: [0, 1])
    func fields(excess: Int) {
        let name = RoomName(bytes(1024 + excess))
        let field = bytes(255 + excess)
        let producer = ProducerStamp(id: field[...], epoch: 0, sequence: 0)
        let terms = TableTerms([TableTerms.Condition](repeating: .epoch(1), count: 16 + excess))
        var sequenced = StreamCommand(.append)
        var batch = StreamCommand(.append)
        sequenced.writerSequence = field
        batch.messages = [ArraySlice<UInt8>](repeating: [], count: 50_000 + excess)
        let commands: [[UInt8]] = [
            PublishCommand(room: name, idempotencyKey: [1], body: [1]).encoded(),
            PublishCommand(room: room, producer: producer, body: [1]).encoded(),
            PublishCommand(room: room, idempotencyKey: field[...], body: [1]).encoded(),
            PublishCommand(room: room, body: [1], terms: terms).encoded(),
            RoomOperation.clear(name).encoded(), RoomOperation.cancel(room, id: field).encoded(),
            RoomOperation.stream(room, sequenced).encoded(), RoomOperation.stream(room, batch).encoded(),
            RoomOperation.erase(room, .messages([UInt64](repeating: 1, count: 1024 + excess)), epoch: 0).encoded(),
        ]
        let expected = [Bool](repeating: excess == 0, count: commands.count)
        #expect(commands.map { RoomEntryWriter.isWellFormed($0[...]) } == expected)
    }

    @Test("the longest names and keys can be stored, imported and restored")
    func longest() throws {
        var partition = try Partition(level: 4)
        let name = String(repeating: "a", count: 1024)
        let isStored = try partition.store(name + name, in: name, CursorDetails())
        try partition.restart()
        #expect(isStored)
        #expect(RoomPart.fits(room: RoomName(name), head: partition.head(name)))
        let row = PublishCommand(room, MessageBody(payload: [49], key: bytes(1024)))
        _ = try RestoreCall(decoding: RestoreCall.publish([PublishCommand](repeating: row, count: 256)).encoded())
    }

    private func step(_ number: Int, row: Int64, outbox: UInt64 = 1) -> OutboxStamp {
        let receipt = OutboxReceipt(id: row, digest: [], step: number)
        return OutboxStamp(outbox: outbox, claim: 1, batch: 0, floor: 1, .step(number: UInt64(number), receipt))
    }

    private func claim(_ outbox: UInt64) -> OutboxStamp {
        OutboxStamp(outbox: outbox, claim: 1, batch: 0, floor: 1, .claim)
    }

    @Test("the 257th outbox replaces one without receipts, or has to wait")
    func outboxes() {
        var ledger = OutboxLedger()
        for outbox in UInt64(1)...257 {
            _ = ledger.admit(claim(outbox))
            if outbox != 9 { ledger.record(.removed(0), of: step(1, row: 1, outbox: outbox)) }
        }
        let outcomes: [PublishOutcome?] = [ledger.admit(claim(258)), ledger.admit(step(1, row: 1, outbox: 9))]
        #expect(outcomes == [.deferred(.full), .deferred(.fenced)])
        #expect(ledger.receiptCount == 256)
    }

    @Test("an outbox with 100,000 receipts only takes repeats and its oldest row, and each step once")
    func receipts() {
        var ledger = OutboxLedger()
        _ = ledger.admit(claim(1))
        for row in Int64(2)...100_000 { ledger.record(.removed(7), of: step(2, row: row)) }
        var outcomes: [PublishOutcome?] = [ledger.admit(step(1, row: 2))]
        ledger.record(.removed(0), of: step(1, row: 2))
        for (number, row): (Int, Int64) in [(2, 100_001), (2, 2), (3, 1), (3, 1)] {
            outcomes.append(ledger.admit(step(number, row: row)))
        }
        #expect(outcomes == [nil, .deferred(.full), .removed(7), nil, .deferred(.outOfOrder)])
    }

    @Test("erasures fill exactly 2 MiB, are finished once, and are forgotten only as far as needed")
    func erasures() {
        func record(_ time: Timestamp, excess: Int = 0) -> ErasureRecord {
            ErasureRecord(room: RoomName(bytes(1_048_512 + excess)), scope: .room, epochs: [], before: time)
        }
        var ledger = ErasureLedger()
        ledger.add(record(5))
        let fits: [Bool] = [0, 1].map { ledger.hasSpace(for: record(6, excess: $0), isFromSearch: false) }
        ledger.add(record(6))
        for (number, index): (UInt64, LogIndex) in [(2, 9), (2, 10), (3, 11)] {
            ledger.noteRewritten(number, at: index, floor: 20)
        }
        ledger.add(record(7))
        let figures: [UInt64] = [ledger.rewritten, ledger.rewrittenAt, ledger.floor, ledger.forgottenBefore]
        #expect(fits == [true, false])
        #expect(figures == [2, 9, 9, 5])
    }

    @Test("a schedule takes exactly 64 MiB, counting names, keys and 256 bytes a message, and a page 1 MiB")
    func schedule() {
        var schedule = Schedule()
        var message = ScheduledMessage(id: [], due: 1, idempotencyKey: [1], body: bytes(1_048_576 - 259))
        for id in UInt8(0)...64 {
            message.id = [id]
            _ = schedule.add(message, to: room)
        }
        let page = schedule.page(of: room, after: SchedulePosition(), limit: 9)
        let figures: [Int] = [schedule.count, schedule.bytes, schedule.bytes(of: room), page.messages.count]
        #expect(figures == [64, 67_108_864, 67_108_864, 1])
    }

    @Test("a partition counts the bytes that it logs, caches, retains and forgets, and the work of expiry")
    func figures() throws {
        var partition = try Partition(namespaces: [NamespacePolicy(retentionCount: 1)])
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        for key in 0..<65 { try partition.publish("a", ["x"], key: "\(key)") }
        let logged: Int = partition.log[2...].map(\.data.count).reduce(0, +)
        let (state, work) = (partition.state, partition.state.expiredRoomSlots(at: .max, limit: 9).units)
        let figures: [Int] = [state.logBytes, state.tailBytes, state.retainedBytes, state.forgottenBytes, work]
        // A message weighs 74 bytes in the cache and 51 in the log.
        #expect(figures == [logged, 4810, 51, 3264, 5])
    }

    @Test("an entry reports how many of its cursors have moved and how many of its rooms are deleted")
    func effects() throws {
        var partition = try Partition(level: 4)
        for name in ["a", "b", "c", "d"] { try partition.publish(name, ["x"]) }
        for name in ["b", "c", "d"] { _ = try partition.send(RoomOperation.clear(RoomName(name)).encoded()) }
        let position = Position(epoch: partition.head("a").epoch, offset: 1)
        let updates = [1, 1, 2].map { (id: UInt8) in CursorUpdate(room: room, consumer: [id], position: position) }
        try partition.entry { $0.cursors(updates) }
        _ = try partition.end(["a", "b", "c", "d"])
        #expect(partition.effects.suffix(2).map { "\($0)" } == ["cursorsMoved(2)", "roomsDeleted(3)"])
    }
}
