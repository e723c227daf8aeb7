import Primitives
import Rooms
import Testing

extension Partition {
    /// Nothing stays in memory, so every read goes through the log.
    init(level: UInt16, _ policy: NamespacePolicy = NamespacePolicy(), limits: RoomLimits = RoomLimits()) throws {
        try self.init(namespaces: [policy], limits: limits, tail: 0)
        try entry { $0.adopt(format: PartitionFormat.adopted(at: level)) }
    }

    /// Restarts from a snapshot.
    mutating func restart() throws {
        let snapshot = state.encodeSnapshot()
        state = try PartitionState(partition: state.partition, snapshot: snapshot, tailBytesMax: 0)
        #expect(state.encodeSnapshot() == snapshot)
    }

    /// Returns whether the cursor exists afterwards.
    @discardableResult
    mutating func store(_ consumer: String, in room: String = "a", at offset: UInt64 = 0, _ details: CursorDetails)
        throws -> Bool
    {
        let position = Position(epoch: head(room).epoch, offset: offset)
        let update = CursorUpdate(
            room: RoomName(room),
            consumer: Array(consumer.utf8),
            position: position,
            details: details
        )
        try entry { $0.cursors([update]) }
        return state.cursor(update.consumer, in: update.room) != nil
    }

    @discardableResult
    fileprivate mutating func publish(
        in room: String = "a",
        key: String = "",
        stamp: (epoch: UInt64, sequence: UInt64)? = nil,
        by author: Author
    ) throws -> PublishOutcome? {
        let command = PublishCommand(
            room: RoomName(room),
            producer: stamp.map { ProducerStamp(id: [1], epoch: $0.epoch, sequence: $0.sequence) },
            idempotencyKey: Array(key.utf8)[...],
            body: [1],
            author: author
        )
        return try send(command.encoded())
    }

    @discardableResult
    fileprivate mutating func remind(
        in room: String = "a",
        after delay: UInt64,
        key: String = "k",
        by author: Author = .unknown
    ) throws -> PublishOutcome? {
        var message = ScheduledMessage(id: [1], due: 0, idempotencyKey: Array(key.utf8), body: [1])
        message.author = author
        return try send(RoomOperation.schedule(RoomName(room), message, delay: delay).encoded())
    }

    fileprivate mutating func cancel(in room: String = "a") throws {
        #expect(try send(RoomOperation.cancel(RoomName(room), id: [1]).encoded()) == .removed(1))
    }

    fileprivate var due: Timestamp? {
        state.scheduled(in: RoomName("a"), after: SchedulePosition(), limit: 1).messages.first?.due
    }

    fileprivate func at(_ offset: UInt64) -> Position { Position(epoch: head("a").epoch, offset: offset) }
}

/// How messages, requests and users are identified.
@Suite struct IdentityTests {
    private let room = RoomName("a")
    private let backend = Author(.backend)
    private let ann = Author(UserKey(user: Array("ann".utf8)), limits: UserLimits(rooms: 2, cursors: 2))
    private let carl = Author(UserKey(user: Array("carl".utf8)), limits: UserLimits(rooms: 2, cursors: 2))

    @Test(
        "a repeated request neither restarts a delay, nor undoes a move or a cancellation",
        arguments: ["k", "other"]
    )
    func repeatedSchedule(keyOfMove: String) throws {
        var partition = try Partition(level: 4)
        let due = partition.now + 1000
        try partition.remind(after: 1000)
        partition.now += 100
        #expect(try partition.remind(after: 1000) == .scheduled(due) && partition.due == due)
        try partition.remind(after: 5000, key: keyOfMove)
        try partition.remind(after: 1000)
        #expect(partition.due == partition.now + 5000)
        try partition.cancel()
        try partition.entry { $0.recover(epochSeed: 77) }
        try partition.restart()
        try partition.remind(after: 1000)
        try partition.remind(after: 5000, key: keyOfMove)
        #expect(partition.state.scheduledCount == 0)
        partition.now += RoomLimits().keyWindow
        #expect(try partition.remind(after: 1000) == .scheduled(partition.now + 1000), "the window is over")
    }

    @Test("a request is a repeat to the end of its window, whatever its user's limits, but not for another user")
    func receipts() throws {
        var partition = try Partition(level: 4)
        let due = partition.now + 1000
        let window = RoomLimits().keyWindow
        try partition.remind(after: 1000, by: ann)
        partition.now += window
        #expect(try partition.remind(after: 1000, by: Author(ann.user)) == .scheduled(due))
        #expect(try partition.remind(after: 1000, by: carl) == .scheduled(due + window))
        partition.now += window + 1
        #expect(partition.state.isHousekeepingDue(at: partition.now))
        try partition.entry { $0.expire(slots: []) }
        #expect(!partition.state.isHousekeepingDue(at: partition.now))
    }

    @Test("among many cursors, one from before users is claimed once, and a later shared one never")
    func claims() throws {
        var partition = try Partition(level: 2)
        for number in 0..<20 { try partition.store("\(number)", CursorDetails()) }
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        for name in ["7\0ann", "shared"] { try partition.store(name, CursorDetails()) }
        let names = ["7\0ann", "7\0carl", "7", "8\0carl", "shared\0ann"]
        let found = names.filter { partition.state.cursor(Array($0.utf8), in: room) != nil }
        #expect(found == ["7\0ann", "8\0carl"])
    }

    @Test("entries below feature level 4 replay under the old rules")
    func formerRules() throws {
        var partition = try Partition(level: 3)
        try partition.remind(after: 1000)
        try partition.cancel()
        try partition.remind(after: 1000)
        try partition.publish("a", ["1"])
        try partition.entry { $0.recover(epochSeed: 77) }
        #expect(partition.state.scheduledCount == 1)
        #expect(partition.state.lineage(of: room).isEmpty)
        #expect(partition.state.format == PartitionFormat.adopted(at: 3))
    }

    @Test("a message keeps the epoch in which it was published, however many follow")
    func origins() throws {
        var partition = try Partition(level: 4)
        var epochs: [UInt64] = []
        for seed in 1...UInt64(300) {
            if seed % 100 == 1 {
                try partition.publish("a", ["1", "2"])
                epochs += repeatElement(partition.head("a").epoch, count: 2)
            }
            try partition.entry { $0.recover(epochSeed: 1000 + seed) }
        }
        try partition.restart()
        var publications = (1...7).map { Publication(offset: $0, timestamp: 0, body: []) }
        partition.state.lineage(of: room).mark(&publications)
        #expect(publications.map { $0.originalEpoch(in: 5) } == epochs + [5])
    }

    @Test("the count of failed attempts only grows, and survives snapshots and new epochs")
    func attempts() throws {
        var partition = try Partition(level: 4)
        try partition.publish("a", ["1", "2"])
        for count in [1, 3, 2] { try partition.store("c", CursorDetails(failures: FailedAttempts(count, at: 1))) }
        try partition.entry { $0.recover(epochSeed: 77) }
        try partition.store("c", CursorDetails())
        try partition.restart()
        let failures = partition.state.cursorDetails(Array("c".utf8), in: room).failures
        #expect(failures.count(at: 1) == 3)
        #expect(failures.count(at: 2) == 0)
    }

    @Test("the log can be read past the cursor of a user with a long name")
    func longConsumer() throws {
        var partition = try Partition(level: 3)
        try partition.publish("a", ["1"])
        try partition.store(String(repeating: "c", count: 300), CursorDetails())
        try partition.publish("a", ["2"])
        #expect(try partition.read("a", from: 1).map(\.1) == ["1", "2"])
    }

    @Test("a client can neither take, nor fence, nor crowd out the keys and producers of a backend")
    func ownKeys() throws {
        var partition = try Partition(level: 4, limits: RoomLimits(producersPerRoom: 1, keysPerRoom: 2))
        try partition.publish(key: "k", stamp: (.max, 0), by: ann)
        #expect(try partition.publish(key: "k", stamp: (1, 0), by: backend) == .appended(partition.at(2)))
        #expect(try partition.publish(key: "k", by: carl) == .appended(partition.at(3)))
        try partition.restart()
        #expect(try partition.publish(key: "k", by: ann) == .duplicate(partition.at(1)))
        #expect(try partition.publish(stamp: (1, 0), by: carl) == .limitReached)
        for key in ["x", "y", "z"] { try partition.publish(key: key, by: ann) }
        #expect(try partition.publish(key: "k", by: backend) == .duplicate(partition.at(2)))
        #expect(try partition.publish(stamp: (0, 0), by: backend) == .fenced(currentGeneration: 1))
    }

    @Test("keys and producers from before feature level 4 still deduplicate and fence")
    func formerKeys() throws {
        var partition = try Partition(level: 3)
        try partition.publish(key: "k", stamp: (5, 0), by: .unknown)
        try partition.restart()
        #expect(try partition.publish(key: "k", by: backend) == .duplicate(partition.at(1)))
        #expect(try partition.publish(stamp: (4, 0), by: backend) == .fenced(currentGeneration: 5))
        try partition.publish(stamp: (.max, 0), by: ann)
        #expect(try partition.publish(stamp: (5, 1), by: backend) == .appended(partition.at(3)))
        try partition.restart()
        #expect(try partition.publish(stamp: (5, 0), by: backend) == .duplicate(partition.at(1)))
    }

    @Test("a scheduled message is published although another user has taken its key meanwhile")
    func scheduledKey() throws {
        var partition = try Partition(level: 4)
        try partition.remind(after: 0, by: backend)
        try partition.publish(key: "k", by: ann)
        try partition.restart()
        let release = partition.state.takeRelease(at: partition.now)
        try partition.entry { if let release { $0.release(release) } }
        #expect(try partition.remind(after: 0, by: backend) == .duplicate(partition.at(2)))
        #expect(try partition.publish(key: "k", by: carl) == .appended(partition.at(3)))
    }

    @Test("rooms count against their user's limit until they are deleted, however they were created")
    func roomsOfUser() throws {
        var partition = try Partition(level: 4)
        try partition.publish(by: ann)
        try partition.remind(in: "b", after: 1000, by: ann)
        #expect(try partition.end(["b"]) == 0)
        #expect(!partition.state.isVacant(RoomName("b")))
        try partition.restart()
        #expect(try partition.publish(in: "c", by: ann) == .tooManyRoomsOfUser)
        #expect(try partition.remind(in: "c", after: 1000, by: ann) == .tooManyRoomsOfUser)
        #expect(try !partition.store("phone", in: "c", CursorDetails(author: ann)))
        #expect(try partition.store("phone", in: "d", CursorDetails(author: carl)))
        #expect(try partition.publish(by: ann) == .appended(partition.at(2)))
        #expect([ann, carl].map { partition.state.refusesCursor(in: RoomName("c"), of: $0) } == [true, false])
        _ = try partition.end(["b"])
        try partition.cancel(in: "b")
        #expect(partition.state.isVacant(RoomName("b")))
        #expect(try partition.end(["b"]) == 1)
        #expect(try partition.store("phone", in: "c", CursorDetails(author: ann)))
    }

    @Test("at a user's limit, a new cursor only replaces an idle one of the same user")
    func cursorsOfUser() throws {
        var partition = try Partition(level: 4)
        try partition.store("0", CursorDetails(author: carl))
        #expect(
            try ["1", "2", "3"].map { try partition.store($0, CursorDetails(author: ann)) } == [true, true, false]
        )
        try partition.restart()
        #expect([ann, carl].map { partition.state.refusesCursor(in: room, of: $0) } == [true, false])
        partition.now += 1
        try partition.store("1", CursorDetails(author: ann))
        partition.now += 86_399_999
        #expect(try !partition.store("3", CursorDetails(author: ann)))
        partition.now += 1
        try partition.store("3", CursorDetails(author: ann))
        #expect((0...3).filter { partition.state.cursor(Array("\($0)".utf8), in: room) != nil } == [0, 1, 3])
    }

    @Test(
        "an idempotency key is known to the end of its window, and no longer",
        arguments: [UserKey.backend, .anonymous]
    )
    func keyWindow(user: UserKey) throws {
        var partition = try Partition(level: 4, limits: RoomLimits(keyWindow: 1000))
        var outcomes: [PublishOutcome?] = []
        for pause: UInt64 in [0, 1000, 1] {
            partition.now += pause
            try partition.entry { $0.housekeeping() }
            outcomes.append(try partition.publish(key: "k", by: Author(user)))
        }
        #expect(outcomes == [.appended(partition.at(1)), .duplicate(partition.at(1)), .appended(partition.at(2))])
    }

    @Test("forwarded messages are appended once and in order, separately for each source and stream")
    func forwarded() throws {
        var partition = try Partition(level: 5)
        func send(_ source: UInt32, _ stream: UInt64, _ number: UInt64, after: UInt64 = 0) throws -> PublishOutcome? {
            var command = PublishCommand(room: room, body: [1])
            command.forward = ForwardStamp(source: PartitionID(source), stream: stream, number: number, previous: after)
            let outcome = try partition.send(command.encoded())
            if case .appended? = outcome { return nil }
            return outcome
        }
        let first = try [send(1, 7, 3), send(1, 7, 3), send(1, 7, 6, after: 4), send(2, 7, 3), send(1, 8, 1)]
        #expect(first == [nil, .duplicateUnknownOffset, .sequenceGap(expected: 4), nil, nil])
        // The oldest stream of source 2 makes way for the last of these.
        for stream: UInt64 in 100..<356 { _ = try send(2, stream, 1) }
        try partition.restart()
        let later = try [send(1, 7, 4, after: 3), send(1, 7, 4), send(2, 100, 1), send(2, 355, 1)]
        #expect(later == [nil, .duplicateUnknownOffset, .duplicateUnknownOffset, .duplicateUnknownOffset])
    }

    @Test("a lineage keeps the epochs that retained messages may have")
    func lineage() {
        var lineage = EpochLineage()
        for (epoch, end): (UInt64, UInt64) in [(1, 3), (2, 3), (3, 7)] {
            lineage.close(at: Position(epoch: epoch, offset: end))
        }
        #expect([1, 3, 9].map(lineage.end(of:)) == [3, 7, 7])
        let readers = [(1, 5), (2, 3), (9, 0), (9, 5)].map { Position(epoch: $0, offset: $1) }
        #expect(readers.map(lineage.leads(from:)) == [true, true, true, false])
        #expect(!readers.contains(where: EpochLineage().leads(from:)))
        lineage.close(at: Position(epoch: 4, offset: 9), retainingFrom: 7)
        var publications = [3, 7, 8, 10].map { Publication(offset: $0, timestamp: 0, body: []) }
        lineage.mark(&publications)
        #expect(publications.map(\.formerEpoch) == [3, 3, 4, 0])
        for epoch in UInt64(10)...138 { lineage.close(at: Position(epoch: epoch, offset: epoch)) }
        #expect(lineage.end(of: 10) == 138 && lineage.end(of: 11) == 11, "the newest 128 are kept")
    }
}
