import Primitives
import Rooms
import Testing

extension Partition {
    /// Sends a part in which each payload is the message's offset, and returns the room's last position.
    @discardableResult
    fileprivate mutating func store(
        _ room: String,
        epoch: UInt64 = 50,
        _ offsets: Range<UInt64>,
        age: UInt64 = 0,
        cursors: [RoomPart.Cursor] = [],
        keys: [RoomPart.Key] = []
    ) throws -> Position? {
        let publications = offsets.map { offset in
            let body = MessageBody(payload: Array("\(offset)".utf8)[...])
            return Publication(offset: offset, timestamp: now - age, body: body.encoded()[...])
        }
        let part = RoomPart(
            room: RoomName(room),
            epoch: epoch,
            first: offsets.lowerBound,
            publications: publications,
            cursors: cursors,
            keys: keys
        )
        let relay = RelayID(rawValue: 1000 + UInt64(log.count))
        try entry { $0.publish(relay: relay, sequence: 1, acknowledgedBelow: 0, command: part.encoded()[...]) }
        guard case .published(_, _, _, .appended(let position), _) = effects.last else { return nil }
        return position
    }
}

/// Rooms that are taken over from another system.
@Suite struct RoomPartTests {
    @Test("an imported room keeps its epoch, offsets, cursors and idempotency keys, and continues from them")
    func continues() throws {
        var partition = try Partition()
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        let cursor = RoomPart.Cursor(consumer: ConsumerName.make("phone".utf8, of: Array("ann".utf8)), offset: 8)
        let key = RoomPart.Key(key: Array("k".utf8), offset: 3, time: partition.now)
        #expect(try partition.store("a", 7..<7, cursors: [cursor], keys: [key]) == Position(epoch: 50, offset: 6))
        #expect(try partition.store("a", 7..<10) == Position(epoch: 50, offset: 9))
        #expect(try partition.publish("a", ["x"], key: "k") == [.duplicate(Position(epoch: 50, offset: 3))])
        #expect(try partition.publish("a", ["10"]) == [.appended(Position(epoch: 50, offset: 10))])
        #expect(try partition.read("a", from: 1).map(\.1) == ["7", "8", "9", "10"])
        #expect(partition.state.cursor(cursor.consumer, in: RoomName("a")) == 8)
    }

    @Test("an unowned cursor goes to its first user, and a later pass only moves cursors forward")
    func consumers() throws {
        var partition = try Partition()
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        let phone = Array("phone".utf8)
        for offset: UInt64 in [2, 4, 3] {
            try partition.store("a", 1..<6, cursors: [RoomPart.Cursor(consumer: phone, offset: offset)])
        }
        #expect(partition.state.cursor(ConsumerName.make(phone, of: Array("ann".utf8)), in: RoomName("a")) == 4)
    }

    @Test("parts that are repeated, early, of an older epoch, or later than a publish change nothing")
    func strays() throws {
        var partition = try Partition()
        try partition.store("a", 1..<4)
        let last = Position(epoch: 50, offset: 3)
        #expect(try partition.store("a", 2..<6) == last)
        #expect(try partition.store("a", 5..<7) == last)
        #expect(try partition.store("a", epoch: 49, 4..<7) == last)
        try partition.publish("a", ["4"])
        #expect(try partition.store("a", 5..<7) == Position(epoch: 50, offset: 4))
        #expect(try partition.store("a", epoch: 51, 1..<2) == Position(epoch: 50, offset: 4))
        #expect(try partition.read("a", from: 1).map(\.1) == ["1", "2", "3", "4"])
    }

    @Test("a newer epoch replaces the room with its cursors and keys")
    func newerEpoch() throws {
        var partition = try Partition()
        let key = RoomPart.Key(key: Array("k".utf8), offset: 5, time: partition.now)
        try partition.store("a", 1..<6, cursors: [RoomPart.Cursor(consumer: [1], offset: 5)], keys: [key])
        try partition.store("a", epoch: 51, 1..<3)
        #expect(partition.state.cursor([1], in: RoomName("a")) == nil)
        #expect(try partition.publish("a", ["3"], key: "k") == [.appended(Position(epoch: 51, offset: 3))])
    }

    @Test("messages expire by the time at which they were first published")
    func expiry() throws {
        var partition = try Partition(namespaces: [NamespacePolicy(retentionMilliseconds: 60_000)])
        try partition.store("a", 1..<4, age: 50_000)
        partition.now += 20_000
        try partition.entry { $0.housekeeping() }
        #expect(partition.head("a") == RoomHead(epoch: 50, first: 4, next: 4))
    }

    @Test("every room matches a model after random parts, gaps, sweeps and snapshots", arguments: 1...UInt64(30))
    func random(seed: UInt64) throws {
        var random = Xoshiro256(seed: seed)
        var partition = try Partition(namespaces: [NamespacePolicy(retentionCount: 150)], tail: 0)
        var model: [String: Range<UInt64>] = ["a": 1..<1, "b": 1..<1, "c": 1..<1]
        for step in 0..<60 {
            let room = ["a", "b", "c"][Int(random.below(3))]
            var first = model[room]!.lowerBound
            var next = model[room]!.upperBound
            let count = UInt64(1 + random.below(90))
            if random.below(5) == 0 {
                try partition.sweep(bytes: Int(random.below(4000)) + 1)
            } else if step >= 40 {
                try partition.publish(room, (next..<(next + count)).map { "\($0)" })
                next += count
            } else if random.below(8) == 0 {
                first = next + count
                next = next + count
                try partition.store(room, next..<next)
            } else {
                // The publishers' clocks differ.
                try partition.store(room, next..<(next + count), age: UInt64(random.below(50)))
                try partition.store(room, next..<(next + count))
                next += count
            }
            model[room] = max(first, next - min(next, 150))..<next
            for (name, offsets) in model {
                #expect(try partition.read(name, from: 1).map(\.1) == offsets.map { "\($0)" }, "step \(step)")
            }
            let copy = try PartitionState(partition: PartitionID(3), snapshot: partition.state.encodeSnapshot())
            #expect(copy.digest == partition.state.digest)
            #expect(copy.retainedBytes == partition.state.retainedBytes)
        }
    }

    @Test("a part brings its room's former epochs, and is refused at the limit on rooms")
    func formerEpochs() throws {
        var partition = try Partition(limits: RoomLimits(roomsPerPartition: 1))
        let cursor = RoomPart.Cursor(consumer: [1], offset: 2, isOfFormerEpoch: true)
        var part = RoomPart(room: RoomName("a"), epoch: 50, first: 4, cursors: [cursor])
        part.lineage.close(at: Position(epoch: 40, offset: 2))
        _ = try partition.send(part.encoded())
        try partition.restart()
        let state = partition.state
        #expect(state.lineage(of: part.room) == part.lineage)
        #expect(state.isCursorOfFormerEpoch([1], in: part.room))
        try partition.store("a", epoch: 51, 1..<2)
        #expect(partition.state.lineage(of: part.room).isEmpty)
        #expect(try partition.send(RoomPart(room: RoomName("b"), epoch: 1, first: 1).encoded()) == .limitReached)
    }

    @Test("a part brings no more cursors than a room may have, and no idempotency key beyond its window")
    func limits() throws {
        var partition = try Partition()
        let cursors = (0...PartitionState.cursorsPerRoom).map {
            RoomPart.Cursor(consumer: Array("\($0)".utf8), offset: 1)
        }
        let key = RoomPart.Key(key: Array("k".utf8), offset: 1, time: partition.now - 300_001)
        try partition.store("a", 1..<2, cursors: cursors, keys: [key])
        #expect(cursors.suffix(2).map { partition.state.cursor($0.consumer, in: RoomName("a")) } == [1, nil])
        #expect(try partition.publish("a", ["2"], key: "k") == [.appended(Position(epoch: 50, offset: 2))])
    }
}
