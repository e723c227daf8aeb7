import Primitives
import Testing

@testable import Rooms

extension Partition {
    fileprivate mutating func claim(_ claim: UInt64) throws {
        let outcome = try send(OutboxStamp(outbox: 1, claim: claim, batch: 0, floor: 0, .claim).encoded())
        #expect(outcome == .removed(0))
    }

    /// Publishes the row's ID to the room "a", unless there is another command.
    fileprivate mutating func step(
        _ number: UInt64,
        row: Int64,
        digest: UInt8 = 0,
        claim: UInt64 = 1,
        batch: UInt64,
        floor: Int64 = 1,
        command: [UInt8]? = nil,
        creation: OutboxCreation? = nil
    ) throws -> PublishOutcome? {
        let receipt = OutboxReceipt(id: row, digest: [UInt8](repeating: digest, count: 16), step: 1)
        var stamp = OutboxStamp(outbox: 1, claim: claim, batch: batch, floor: floor, .step(number: number, receipt))
        stamp.creation = creation
        let body = MessageBody(payload: Array("\(row)".utf8)[...]).encoded()
        return try send(
            stamp.encoded(before: command ?? PublishCommand(room: RoomName("a"), body: body[...]).encoded())
        )
    }
}

@Suite struct OutboxLedgerTests {
    @Test("a row is stored once, however late and by whichever reader it is repeated, but its ID may be used again")
    func receipts() throws {
        var partition = try Partition(tail: 0)
        try partition.claim(1)
        _ = try partition.step(1, row: 1, batch: 1)
        partition.now += 365 * 24 * 3_600_000
        try partition.entry { $0.housekeeping() }
        partition.state = try PartitionState(partition: PartitionID(3), snapshot: partition.state.encodeSnapshot())
        try partition.claim(2)
        #expect(try partition.step(2, row: 2, batch: 1) == .deferred(.fenced))
        let first = Position(epoch: partition.head("a").epoch, offset: 1)
        #expect(try partition.step(1, row: 1, claim: 2, batch: 1) == .duplicate(first))
        _ = try partition.step(2, row: 1, digest: 9, claim: 2, batch: 1)
        _ = try partition.step(3, row: 3, claim: 2, batch: 1)
        #expect(try partition.read("a", from: 1).map(\.1) == ["1", "1", "3"])
    }

    @Test("a row that is presented again can leave out its message, and still gets its first outcome")
    func withoutContent() throws {
        var partition = try Partition()
        func command(batch: UInt64) -> ArraySlice<UInt8> {
            let receipt = OutboxReceipt(id: 1, digest: [UInt8](repeating: 0, count: 16), step: 1)
            let stamp = OutboxStamp(outbox: 1, claim: 1, batch: batch, floor: 1, .step(number: 1, receipt))
            let body = MessageBody(payload: ArraySlice("secret".utf8)).encoded()
            return stamp.encoded(before: PublishCommand(room: RoomName("a"), body: body[...]).encoded())[...]
        }
        try partition.claim(1)
        #expect(partition.state.withoutRepeatedContent(command(batch: 1)) == command(batch: 1))
        _ = try partition.send(Array(command(batch: 1)))
        let first = Position(epoch: partition.head("a").epoch, offset: 1)
        let repeated = Array(partition.state.withoutRepeatedContent(command(batch: 2)))
        #expect(!repeated.contains(Array("secret".utf8)))
        #expect(try partition.send(repeated) == .duplicate(first))
    }

    @Test("a step waits for those before it, and a later batch ends the earlier ones and forgets deleted rows")
    func batches() throws {
        var partition = try Partition()
        try partition.claim(1)
        #expect(try partition.step(2, row: 2, batch: 1) == .deferred(.outOfOrder))
        _ = try partition.step(1, row: 1, batch: 2)
        _ = try partition.step(2, row: 2, batch: 2)
        _ = try partition.send(OutboxStamp(outbox: 1, claim: 1, batch: 3, floor: 2, .forget).encoded())
        #expect(partition.state.outboxReceiptCount == 1)
        #expect(try partition.step(1, row: 1, batch: 2) == .deferred(.outOfOrder))
        #expect(try partition.read("a", from: 1).map(\.1) == ["1", "2"])
    }

    @Test("a repeated row does not clear a history again")
    func operations() throws {
        var partition = try Partition()
        let clear = RoomOperation.clear(RoomName("a")).encoded()
        try partition.claim(1)
        for batch in 1...2 as ClosedRange<UInt64> {
            #expect(try partition.step(1, row: 1, batch: batch, command: clear) == .removed(0))
            _ = try partition.step(2, row: 2, batch: batch)
        }
        #expect(try partition.read("a", from: 1).map(\.1) == ["2"])
    }

    /// Each case is how far `created_at` has moved in microseconds, the new columns, and whether it is the same row.
    @Test(
        arguments: [
            (0, [1, 2, 1], true), (0, [1, 1, 2], true), (-19_800_000_000, [1, 2, 2], true),
            (3_599_750_000, [1, 2, 2], true), (750_000, [1, 2, 2], true),
            (0, [1, 1, 1], true), (900_000_000, [1, 1, 1], false), (900_000_000, [2, 1, 2], false),
            (-1_250_000, [1, 2, 2], false), (1, [1, 2, 2], false), (600_000_000, [1, 2, 2], false),
        ] as [(Int64, [UInt64], Bool)]
    )
    func `a row is recognized after a migration, but not a new one with its ID`(
        shift: Int64,
        columns: [UInt64],
        isSame: Bool
    ) throws {
        var partition = try Partition(tail: 0)
        try partition.claim(1)
        let time: Int64 = 1_700_000_000_250_000
        var before = OutboxCreation(microseconds: time, columns: OutboxColumns(table: 1, types: 1, revision: 1))
        before.step = 1
        before.columns.sequenceFile = 1
        _ = try partition.step(1, row: 1, batch: 1, creation: before)
        partition.state = try PartitionState(partition: PartitionID(3), snapshot: partition.state.encodeSnapshot())
        var changed = OutboxColumns(table: columns[0], types: columns[1], revision: columns[2])
        changed.createdAtVersion = 1
        changed.sequenceFile = 1
        var after = OutboxCreation(microseconds: time + shift, columns: changed)
        after.step = 1
        for batch in 2...3 as ClosedRange<UInt64> {
            _ = try partition.step(1, row: 1, digest: 9, batch: batch, creation: after)
        }
        #expect(try partition.read("a", from: 1).count == (isSame ? 1 : 2))
    }

    @Test func `a migration explains no other payload, and another time only if it has altered that column`() {
        var before = OutboxCreation(microseconds: 1_000_000, columns: OutboxColumns(table: 1, types: 1, revision: 1))
        before.fingerprint = 0
        func isSameRow(altersTime: Bool, shift: Int64, fingerprint: UInt64?) -> Bool {
            var after = before
            after.columns.types = 2
            after.columns.createdAtVersion = altersTime ? 1 : 0
            after.microseconds += shift
            after.fingerprint = fingerprint
            return after.match(before, hasSameBytes: false) != .different
        }
        #expect(isSameRow(altersTime: false, shift: 0, fingerprint: 0))
        #expect(!isSameRow(altersTime: false, shift: 0, fingerprint: 7))
        #expect(!isSameRow(altersTime: false, shift: 3_600_000_000, fingerprint: 0))
        #expect(isSameRow(altersTime: true, shift: 3_600_000_000, fingerprint: 0))
        #expect(!isSameRow(altersTime: true, shift: 3_600_000_000, fingerprint: 7))
        #expect(isSameRow(altersTime: false, shift: 0, fingerprint: nil), "the payload has outgrown what is read")
    }

    @Test(arguments: [0, 1234] as [Int64])
    func `after a TRUNCATE, a row that is a time zone away is new unless its fraction of a second matches`(time: Int64)
    {
        var before = OutboxCreation(microseconds: time, columns: OutboxColumns(table: 1, types: 1, revision: 1))
        before.columns.sequenceFile = 1
        var after = before
        var match: OutboxCreation.Match { after.match(before, hasSameBytes: false) }
        let withoutRestart: OutboxCreation.Match = time == 0 ? .ambiguous : .probable
        after.microseconds += 3_600_000_000
        after.columns.types = 2
        after.columns.createdAtVersion = 1
        after.columns.isSequenceFromTruncate = true
        #expect(match == withoutRestart, "the TRUNCATE came before the earlier row")
        after.columns.sequenceFile = 2
        #expect(match == (time == 0 ? .different : .ambiguous))
        after.columns.isSequenceFromTruncate = false
        #expect(match == .ambiguous, "SET LOGGED gives the sequence a new file too")
        after.columns.sequenceVersion = 1
        #expect(match == withoutRestart, "ALTER SEQUENCE explains the new file")
        after.columns.table = 2
        #expect(match == .ambiguous, "a restore")
    }

    /// Each case is whether the reader has seen the table empty, and whether the catalog shows a TRUNCATE.
    @Test(arguments: [false, true], [false, true])
    func `a row that was written again with the same bytes is published or recorded`(
        isNew: Bool,
        isTruncated: Bool
    ) throws {
        var partition = try Partition(tail: 0)
        try partition.claim(1)
        var creation = OutboxCreation(microseconds: 0, columns: OutboxColumns(table: 1, types: 1, revision: 1))
        creation.step = 1
        _ = try partition.step(1, row: 1, batch: 1, creation: creation)
        creation.version = 1
        creation.ticket = 1
        creation.isNew = isNew
        creation.columns.sequenceFile = isTruncated ? 1 : 0
        creation.columns.isSequenceFromTruncate = isTruncated
        let outcomes = try [2, 3].map { (batch: UInt64) in
            partition.state = try PartitionState(partition: PartitionID(3), snapshot: partition.state.encodeSnapshot())
            return try partition.step(1, row: 1, batch: batch, creation: creation)
        }
        let first = Position(epoch: partition.head("a").epoch, offset: 1)
        let second = Position(epoch: first.epoch, offset: 2)
        let expected: [PublishOutcome] =
            isNew || isTruncated
            ? [.appended(second), .duplicate(second)] : [.migratedRow(first), .migratedRow(first)]
        #expect(outcomes == expected)
    }

    @Test func `a receipt from below feature level 6 does not prove that a row is the same`() throws {
        var partition = try Partition()
        try partition.claim(1)
        _ = try partition.step(1, row: 1, batch: 1)
        var creation = OutboxCreation(microseconds: 1, columns: OutboxColumns(table: 1, types: 1, revision: 1))
        creation.step = 1
        let first = Position(epoch: partition.head("a").epoch, offset: 1)
        #expect(try partition.step(1, row: 1, batch: 2, creation: creation) == .migratedRow(first))
    }

    @Test(arguments: [false, true])
    func `only xmin or the reader's own ticket proves that a row is the same`(isVersionOfRow: Bool) {
        var before = OutboxCreation(microseconds: 1, columns: OutboxColumns(table: 1, types: 1, revision: 1))
        before.isVersionOfRow = isVersionOfRow
        before.isNew = true
        var after = before
        var match: OutboxCreation.Match { after.match(before, hasSameBytes: true) }
        #expect(match == .same)
        after.version = 1
        #expect(match == .probable, "the reader knows that this is no new row")
        after = before
        after.ticket = 1
        #expect(match == (isVersionOfRow ? .same : .different))
        after.isNew = false
        #expect(match == (isVersionOfRow ? .same : .probable))
    }

    @Test func `after a migration, a refusal is repeated as it was, and a success marks the row as migrated`() {
        func outcome(repeating first: PublishOutcome, step: UInt64) -> PublishOutcome? {
            var creation = OutboxCreation(microseconds: 1, columns: OutboxColumns(table: 1, types: 1, revision: 1))
            creation.step = step
            creation.columns.sequenceFile = 1
            func stamp(digest: UInt8) -> OutboxStamp {
                let receipt = OutboxReceipt(id: 1, digest: [digest], step: 1)
                var stamp = OutboxStamp(outbox: 1, claim: 1, batch: 1, floor: 1, .step(number: 1, receipt))
                stamp.creation = creation
                return stamp
            }
            var ledger = OutboxLedger()
            _ = ledger.admit(OutboxStamp(outbox: 1, claim: 1, batch: 0, floor: 0, .claim))
            ledger.record(first, of: stamp(digest: 1))
            creation.microseconds += 3_600_000_000
            creation.columns.types = 2
            creation.columns.createdAtVersion = 1
            return ledger.admit(stamp(digest: 2))
        }
        let position = Position(epoch: 1, offset: 1)
        #expect(outcome(repeating: .appended(position), step: 0) == .migratedRow(position))
        #expect(outcome(repeating: .tableFull, step: 0) == nil)
        #expect(outcome(repeating: .tableFull, step: 1) == .tableFull)
        #expect(outcome(repeating: .appended(position), step: 1) == .migratedRow(position))
    }

    /// Each case is the sequence's file before and after the migration, the row's time, the new column types, and
    /// whether the row is almost certain to be the published one.
    @Test(
        arguments: [
            (1, 1, 1234, 2, true), (1, 2, 1234, 2, false), (0, 0, 1234, 2, false), (1, 1, 0, 2, false),
            (1, 1, 1234, 1, true), (1, 1, 1000, 1, false), (1, 1, 1000, 2, true),
        ] as [(UInt32, UInt32, Int64, UInt64, Bool)]
    )
    func `a row whose time has moved counts as migrated only if its ID and its time vouch for it`(
        before: UInt32,
        after: UInt32,
        time: Int64,
        types: UInt64,
        isCertain: Bool
    ) throws {
        var partition = try Partition(tail: 0)
        try partition.claim(1)
        var creation = OutboxCreation(microseconds: time, columns: OutboxColumns(table: 1, types: 1, revision: 1))
        creation.step = 1
        creation.columns.sequenceFile = before
        _ = try partition.step(1, row: 1, batch: 1, creation: creation)
        creation.columns.types = types
        creation.columns.revision = 2
        creation.columns.createdAtVersion = 1
        creation.columns.sequenceFile = after
        creation.microseconds += 3_600_000_000
        let first = Position(epoch: partition.head("a").epoch, offset: 1)
        for batch in 2...3 as ClosedRange<UInt64> {
            let outcome = try partition.step(1, row: 1, digest: 9, batch: batch, creation: creation)
            #expect(outcome == (isCertain ? .migratedRow(first) : .ambiguousRow(first)))
            partition.state = try PartitionState(partition: PartitionID(3), snapshot: partition.state.encodeSnapshot())
        }
    }

    @Test(arguments: [0, 1] as [UInt64])
    func `a refusal is final for a row's step, but not for its report`(step: UInt64) throws {
        var partition = try Partition()
        try partition.claim(1)
        var creation = OutboxCreation(microseconds: 1, columns: OutboxColumns(table: 1, types: 1, revision: 1))
        creation.step = step
        var body = MessageBody(payload: [49])
        body.key = [1]
        let refused = PublishCommand(RoomName("a"), body, TableTerms([.present([1])])).encoded()
        #expect(try partition.step(1, row: 1, batch: 1, command: refused, creation: creation) == .unmet(condition: 0))
        for batch in 2...3 as ClosedRange<UInt64> {
            _ = try partition.step(1, row: 1, batch: batch, creation: creation)
        }
        #expect(partition.head("a").next == (step == 0 ? 2 : 1))
    }
}
