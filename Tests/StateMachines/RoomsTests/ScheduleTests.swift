import Primitives
import Rooms
import Testing

extension Partition {
    @discardableResult
    fileprivate mutating func perform(_ operation: RoomOperation, relay: UInt64? = nil) throws -> PublishOutcome? {
        let relay = RelayID(rawValue: relay ?? 1000 + UInt64(log.count))
        try entry { $0.publish(relay: relay, sequence: 1, acknowledgedBelow: 0, command: operation.encoded()[...]) }
        guard case .published(_, _, _, let outcome, _) = effects.last else { return nil }
        return outcome
    }

    /// The payload defaults to the message's id.
    @discardableResult
    fileprivate mutating func schedule(
        _ id: String,
        in room: String = "a",
        after delay: UInt64,
        text: String? = nil,
        key: String = ""
    ) throws -> PublishOutcome? {
        let body = MessageBody(payload: Array((text ?? id).utf8)[...]).encoded()
        let message = ScheduledMessage(id: Array(id.utf8), due: 0, idempotencyKey: Array(key.utf8), body: body)
        return try perform(.schedule(RoomName(room), message, delay: delay))
    }

    /// What an owner would propose at this moment.
    fileprivate mutating func takeReleases() -> [Release] {
        var releases: [Release] = []
        while let release = state.takeRelease(at: now) { releases.append(release) }
        return releases
    }

    fileprivate mutating func write(_ releases: [Release]) throws {
        try entry { batch in for release in releases { batch.release(release) } }
    }

    fileprivate mutating func pass(_ milliseconds: UInt64) throws {
        now += milliseconds
        try write(takeReleases())
    }

    fileprivate func texts(_ room: String = "a") throws -> [String] { try read(room, from: 1).map(\.1) }
}

/// Scheduling messages and clearing histories.
@Suite struct ScheduleTests {
    private let room = RoomName("a")

    /// Nothing stays in memory, so every read goes through the log.
    private func make(limits: RoomLimits = RoomLimits()) throws -> Partition {
        var partition = try Partition(limits: limits, tail: 0)
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        return partition
    }

    @Test("messages are published when due and not before; ties go in the order of scheduling")
    func order() throws {
        var partition = try make()
        #expect(try partition.schedule("late", after: 200) == .scheduled(partition.now + 200))
        let names = (0..<40).map { "m\($0)" }
        for name in names { try partition.schedule(name, after: 100) }
        try partition.pass(99)
        try partition.publish("a", ["now"])
        try partition.pass(1)
        #expect(try partition.texts() == ["now"] + names)
        try partition.pass(100)
        #expect(try partition.texts().last == "late" && partition.state.scheduledCount == 0)
    }

    @Test("a release has no effect if its message was cancelled, replaced or released while it was in flight")
    func overtaken() throws {
        var partition = try make()
        for id in ["cancelled", "replaced", "kept"] { try partition.schedule(id, after: 0) }
        let releases = partition.takeReleases()
        #expect(try partition.perform(.cancel(room, id: Array("cancelled".utf8))) == .removed(1))
        try partition.schedule("replaced", after: 50, text: "moved")
        try partition.publish("a", ["first"])
        try partition.write(releases + releases)
        try partition.pass(50)
        #expect(try partition.texts() == ["first", "kept", "moved"])
        #expect(try partition.perform(.cancel(room, id: Array("kept".utf8))) == .removed(0))
        try partition.sweep()
        #expect(try partition.texts() == ["first", "kept", "moved"])
    }

    @Test("a resent operation gets its first outcome, and a request that is retried late is published once")
    func repeats() throws {
        var partition = try make()
        try partition.schedule("x", after: 10)
        let cancel = RoomOperation.cancel(room, id: Array("x".utf8))
        #expect(
            try [partition.perform(cancel, relay: 5), partition.perform(cancel, relay: 5)] == [
                .removed(1), .removed(1),
            ]
        )
        for id in ["y", "twin"] { try partition.schedule(id, after: 10, key: "once") }
        try partition.pass(10)
        let first = Position(epoch: partition.head("a").epoch, offset: 1)
        #expect(try partition.schedule("y", after: 10, key: "once") == .duplicate(first))
        #expect(try partition.texts() == ["y"] && partition.state.scheduledCount == 0)
    }

    @Test("a snapshot includes messages that an owner has taken, and a former owner gets them back")
    func snapshot() throws {
        var partition = try make()
        let unused = partition.state.encodeSnapshot()
        for id in ["gone", "b", "c"] { try partition.schedule(id, after: 5) }
        try partition.perform(.cancel(room, id: Array("gone".utf8)))
        try partition.schedule("d", after: 5)
        partition.now += 5
        let before = partition.state.digest
        #expect(partition.takeReleases().count == 3)
        #expect(partition.takeReleases().isEmpty)
        var other = partition
        other.state = try PartitionState(partition: PartitionID(3), snapshot: partition.state.encodeSnapshot())
        #expect(other.state.digest == before)
        #expect(unused.count < other.state.encodeSnapshot().count)
        partition.state.forgetReleases()
        try partition.pass(0)
        try other.pass(0)
        #expect(try other.texts() == ["b", "c", "d"] && other.state.digest == partition.state.digest)
    }

    @Test("a message whose room cannot be created waits until the partition has capacity")
    func crowded() throws {
        var partition = try make(limits: RoomLimits(roomsPerPartition: 1))
        try partition.publish("other", ["1"])
        try partition.schedule("x", after: 0)
        try partition.pass(0)
        #expect(partition.state.scheduledCount == 1)
        #expect([partition.now + 999, partition.now + 1000].map(partition.state.isReleaseDue) == [false, true])
        try partition.perform(.clear(RoomName("other")))
        #expect(try partition.end(["other"]) == 1)
        try partition.pass(1000)
        #expect(try partition.texts() == ["x"])
    }

    @Test("a full schedule refuses new messages, accepts a replacement, and has space again after a cancellation")
    func full() throws {
        var partition = try make()
        let large = String(repeating: "x", count: Schedule.bytesMax / 4)
        for id in ["1", "2", "3"] { try partition.schedule(id, after: 1, text: large) }
        #expect(try partition.schedule("4", after: 1, text: large) == .scheduleFull)
        let page = partition.state.scheduled(in: room, after: SchedulePosition(), limit: 9)
        let count = page.messages.count
        let hasMore = page.next != nil
        #expect(count == 1 && hasMore, "a page ends at its size")
        #expect(try partition.schedule("3", after: 2, text: large) == .scheduled(partition.now + 2))
        try partition.perform(.cancel(room, id: Array("1".utf8)))
        #expect(try partition.schedule("4", after: 1, text: large) == .scheduled(partition.now + 1))
    }

    @Test("pages list each message of the room once, in the order of their times", arguments: [1, 7, 100, 1000])
    func pages(_ limit: Int) throws {
        var partition = try make()
        var random = Xoshiro256(seed: UInt64(limit))
        let delays = (0..<100).map { _ in random.below(30) }
        for (number, delay) in delays.enumerated() { try partition.schedule("\(number)", after: delay) }
        try partition.schedule("elsewhere", in: "b", after: 1)
        var listed: [String] = []
        var place: SchedulePosition? = SchedulePosition()
        while let after = place {
            let page = partition.state.scheduled(in: room, after: after, limit: limit)
            #expect(page.total == 100)
            #expect(page.messages.count == min(limit, 100 - listed.count))
            #expect(listed.count < 100)
            listed += page.messages.map { String(decoding: $0.id, as: UTF8.self) }
            place = page.next
        }
        #expect(listed == delays.indices.sorted { (delays[$0], $0) < (delays[$1], $1) }.map { "\($0)" })
    }

    @Test("a cleared room keeps its epoch and offsets and frees the log, even if a sweep was under way")
    func clear() throws {
        var partition = try make()
        try partition.publish("a", ["1", "2", "3"])
        let epoch = partition.head("a").epoch
        let before = partition.state
        var sweep = try #require(LogSweep(before, at: partition.now))
        for entry in partition.log where entry.index >= sweep.index { try sweep.consume(entry, before) }
        #expect(try partition.perform(.clear(room)) == .removed(3))
        #expect(partition.state.retainedBytes == 0)
        #expect(partition.state.logFloor > partition.state.applied)
        try partition.publish("a", ["4"])
        try partition.entry { sweep.write(into: &$0, before) }
        #expect(try partition.texts() == ["4"] && partition.head("a") == RoomHead(epoch: epoch, first: 4, next: 5))
        #expect(try partition.perform(.clear(RoomName("unknown"))) == .removed(0) && partition.state.roomCount == 1)
    }

    @Test("an owner releases only what it has rooms for, and the rest in order when a room is free")
    func blocked() throws {
        var partition = try make(limits: RoomLimits(roomsPerPartition: 2))
        try partition.publish("other", ["1"])
        for (id, room) in [("1", "a"), ("2", "b"), ("3", "other"), ("4", "b")] {
            try partition.schedule(id, in: room, after: 0)
        }
        let first = partition.state.takeReleases(at: partition.now, limit: 100) { _, _ in 0 }
        #expect(first.releases.map(\.command.room.description) == ["a", "other"])
        #expect(first.units == 4)
        try partition.write(first.releases)
        #expect(partition.state.blockedCount == 2)
        #expect(!partition.state.isReleaseDue(at: partition.now))
        var deposed = partition.state
        deposed.forgetReleases()
        #expect(deposed.blockedCount == 0)
        #expect(deposed.scheduledBytes == 520)
        try partition.perform(.clear(room))
        _ = try partition.end(["a"])
        #expect(partition.state.isReleaseDue(at: partition.now))
        let second = partition.state.takeReleases(at: partition.now, limit: 3) { _, _ in 2 }
        try partition.write(second.releases)
        try partition.pass(0)
        #expect(try partition.texts("b") == ["2", "4"] && second.releases.count == 1)
    }

    @Test("a message is due at the later of its time and its delay, and a page has 1 to 1000 of them")
    func bounds() throws {
        var partition = try make()
        let message = ScheduledMessage(id: [1], due: partition.now + 50, body: [1])
        #expect(try partition.perform(.schedule(room, message, delay: 5)) == .scheduled(message.due))
        #expect(try partition.perform(.schedule(room, message, delay: .max)) == .scheduled(.max))
        for number in 0..<1000 { try partition.schedule("\(number)", after: 1) }
        let pages = [0, 2000].map { partition.state.scheduled(in: room, after: SchedulePosition(), limit: $0) }
        #expect(pages.map(\.messages.count) == [1, 1000])
    }
}
