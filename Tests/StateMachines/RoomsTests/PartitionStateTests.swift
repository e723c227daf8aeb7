import Primitives
import Rooms
import Testing

private func stamp(_ id: String, _ epoch: UInt64, _ sequence: UInt64) -> ProducerStamp {
    ProducerStamp(id: Array(id.utf8)[...], epoch: epoch, sequence: sequence)
}

private func offset(_ outcome: PublishOutcome?) -> UInt64? {
    switch outcome {
    case .appended(let position), .duplicate(let position): position.offset
    default: nil
    }
}

@Suite struct PartitionStateTests {
    @Test("offsets are dense from 1 per room, in the order of the log, whatever else the entries carry")
    func order() throws {
        var partition = try Partition()
        var expected: [String: [String]] = [:]
        var random = Xoshiro256(seed: 5)
        for entry in 0..<300 {
            let room = "r\(random.below(7))"
            let texts = (0..<(1 + random.below(5))).map { "\(entry).\($0)" }
            try partition.publish(room, texts)
            expected[room, default: []] += texts
        }
        for (room, texts) in expected {
            let read = try partition.read(room, from: 1)
            #expect(read.map(\.0) == (1...UInt64(texts.count)).map { $0 })
            #expect(read.map(\.1) == texts)
        }
    }

    @Test("messages that left memory are read from the log, from any offset, without the rejected ones")
    func logScan() throws {
        var partition = try Partition(tail: 2000)
        for n in 0..<400 {
            try partition.publish("a", ["a\(n)"], key: "k\(n / 2)")
            try partition.publish("b", ["b\(n)", "b\(n)+"])
        }
        // Every second publish to a repeated a key.
        #expect(partition.state.head(of: RoomName("a")).next == 201)
        for from in [UInt64(1), 2, 63, 64, 65, 100, 128, 129, 199, 200] {
            let read = try partition.read("a", from: from)
            #expect(read.map(\.0) == (from...200).map { $0 }, "from \(from)")
            #expect(read.map(\.1) == (from...200).map { "a\(($0 - 1) * 2)" })
        }
        let tail = try partition.read("b", from: 700)
        #expect(tail.first?.0 == 700)
        #expect(tail.last?.0 == 800)
    }

    @Test("a producer's retry gets its first offset; gaps, old generations and unknown producers are told apart")
    func producers() throws {
        var partition = try Partition()
        for n in 0..<20 { try partition.publish("r", ["\(n)"], producer: stamp("p", 1, UInt64(n))) }
        #expect(offset(try partition.publish("r", ["x"], producer: stamp("p", 1, 19)).first) == 20)
        #expect(offset(try partition.publish("r", ["x"], producer: stamp("p", 1, 12)).first) == 13)
        #expect(try partition.publish("r", ["x"], producer: stamp("p", 1, 11)) == [.duplicateUnknownOffset])
        #expect(try partition.publish("r", ["x"], producer: stamp("p", 1, 21)) == [.sequenceGap(expected: 20)])
        #expect(try partition.publish("r", ["x"], producer: stamp("p", 2, 5)) == [.sequenceGap(expected: 0)])
        #expect(offset(try partition.publish("r", ["new"], producer: stamp("p", 2, 0)).first) == 21)
        #expect(try partition.publish("r", ["x"], producer: stamp("p", 1, 20)) == [.fenced(currentGeneration: 2)])
        #expect(try partition.publish("r", ["x"], producer: stamp("q", 1, 3)) == [.unknownProducer])
        #expect(partition.state.head(of: RoomName("r")).next == 22, "nothing but the new one was appended")
    }

    @Test("a producer is remembered for a day after its last message, not its first")
    func idleProducer() throws {
        var partition = try Partition()
        let steps: [(hours: UInt64, sequence: UInt64)] = [(0, 0), (20, 1), (23, 1), (2, 1)]
        var outcomes: [PublishOutcome] = []
        for (relay, step) in zip(UInt64(1)..., steps) {
            partition.now += step.hours * 3_600_000
            try partition.entry { $0.housekeeping() }
            let producer = stamp("p", 1, step.sequence)
            outcomes += try partition.publish("r", ["x"], producer: producer, relay: relay, sequence: 1)
        }
        let last = Position(epoch: partition.head("r").epoch, offset: 2)
        #expect(outcomes.suffix(3) == [.appended(last), .duplicate(last), .unknownProducer])
    }

    @Test("an idempotency key is remembered for its window and count, by log time")
    func keys() throws {
        var partition = try Partition(limits: RoomLimits(keysPerRoom: 3, keyWindow: 1000))
        #expect(offset(try partition.publish("r", ["1"], key: "a").first) == 1)
        guard case .duplicate = try partition.publish("r", ["1"], key: "a")[0] else {
            Issue.record("not known"); return
        }
        partition.now += 1001
        try partition.publish("r", ["2"], key: "b")
        #expect(offset(try partition.publish("r", ["3"], key: "a").first) == 3, "the key has expired")
        for key in ["c", "d", "e"] { try partition.publish("r", ["4"], key: key) }
        #expect(offset(try partition.publish("r", ["7"], key: "b").first) == 7, "pushed out by newer ones")
        #expect(offset(try partition.publish("r", ["5"], key: "d").first) == 5, "the oldest of three")
        #expect(offset(try partition.publish("r", ["8"], key: "c").first) == 8)
    }

    @Test("a relay that sends its stream again after a failover is answered with the first outcomes")
    func relayStreams() throws {
        var partition = try Partition()
        let first = try partition.publish("r", ["a"], relay: 7, sequence: 1)
        let second = try partition.publish("r", ["b"], relay: 7, sequence: 2)
        #expect(try partition.publish("r", ["a"], relay: 7, sequence: 1) == first)
        #expect(try partition.publish("r", ["b"], relay: 7, sequence: 2) == second)
        #expect(try partition.publish("r", ["d"], relay: 7, sequence: 4) == [], "a hole is never appended")
        let third = try partition.publish("r", ["c"], relay: 7, sequence: 3, acknowledgedBelow: 3)
        #expect(offset(third.first) == 3)
        #expect(try partition.publish("r", ["a"], relay: 7, sequence: 1) == [], "its outcome was seen and forgotten")
        #expect(partition.state.head(of: RoomName("r")).next == 4)
    }

    @Test("from feature level 5, a relay continues after commands that were answered and then lost", arguments: [4, 5])
    func lostCommands(level: UInt16) throws {
        var partition = try Partition()
        try partition.entry { $0.adopt(format: PartitionFormat.adopted(at: level)) }
        try partition.publish("r", ["a"], relay: 7, sequence: 1)
        #expect(try partition.publish("r", ["e"], relay: 7, sequence: 5, acknowledgedBelow: 4) == [])
        let outcomes = try partition.publish("r", ["d"], relay: 7, sequence: 4, acknowledgedBelow: 4)
        #expect(offset(outcomes.first) == (level == 5 ? 2 : nil))
    }

    @Test("a relay is forgotten after a long silence, but not when the clock jumps by an hour")
    func silentRelays() throws {
        var partition = try Partition()
        let first = try partition.publish("r", ["a"], relay: 7, sequence: 1)
        try partition.entry { $0.housekeeping() }
        partition.now += 3_600_000
        try partition.entry { $0.housekeeping() }
        #expect(try partition.publish("r", ["a"], relay: 7, sequence: 1) == first, "a retry is not applied again")
        // Time that advances minute by minute does count as silence.
        for _ in 0..<11 {
            partition.now += 60_000
            try partition.entry { $0.housekeeping() }
        }
        #expect(try partition.publish("r", ["a"], relay: 7, sequence: 1) != first)
    }

    @Test("retention by count is exact; by size and time it drops whole runs, and frees the log")
    func retention() throws {
        var partition = try Partition(namespaces: [
            NamespacePolicy(prefix: Array("count:".utf8), retentionCount: 10),
            NamespacePolicy(prefix: Array("bytes:".utf8), retentionBytes: 1000),
            NamespacePolicy(prefix: Array("time:".utf8), retentionMilliseconds: 60_000),
        ])
        for n in 0..<500 {
            try partition.publish("count:x", ["\(n)"])
            try partition.publish("bytes:x", ["0123456789"])
            try partition.publish("time:x", ["\(n)"])
            partition.now += 1000
        }
        #expect(partition.state.head(of: RoomName("count:x")).first == 491)
        let bytes = partition.state.head(of: RoomName("bytes:x"))
        #expect(bytes.next - bytes.first >= 1000 / 11)
        #expect(bytes.next - bytes.first <= 1000 / 11 + 64)
        let time = partition.state.head(of: RoomName("time:x"))
        #expect(time.next - time.first >= 60)
        #expect(time.next - time.first <= 60 + 64)
        #expect(partition.state.logFloor > 1000, "unneeded entries may be dropped")
        partition.now += 120_000
        try partition.entry { $0.housekeeping() }
        #expect(partition.state.head(of: RoomName("time:x")).first == 501, "messages expire in an idle room too")
    }

    @Test("a run is dropped when the later ones fill the retention by size, and not before")
    func retentionBySize() throws {
        var partition = try Partition(namespaces: [NamespacePolicy(retentionBytes: 128)])
        try partition.publish("a", Array(repeating: "x", count: 127))
        #expect(partition.head("a").first == 1)
        try partition.publish("a", ["x"])
        #expect(partition.head("a").first == 65)
    }

    @Test("new namespaces apply to existing rooms, and change neither epochs nor the log's time")
    func reconfigured() throws {
        var partition = try Partition()
        try partition.publish("a", ["1", "2", "3"])
        let epoch = partition.head("unused").epoch
        let time = partition.now
        let other = NamespacePolicy(prefix: [98], deliveryClass: .bestEffort, priority: .low, messageTimeToLive: 7)
        let table = NamespaceTable([NamespacePolicy(retentionCount: 1), other])
        partition.now -= 1000
        try partition.entry { $0.configure(table, epochSeed: 5) }
        try partition.entry { $0.housekeeping() }
        #expect(partition.head("a").first == 3)
        #expect(partition.head("unused").epoch == epoch)
        #expect(partition.state.now == time)
        #expect(partition.state.namespaces == table)
        #expect(partition.state.stores(RoomName("a")))
        #expect(!partition.state.stores(RoomName("b")))
    }

    @Test("a read ends at its limits and leaves out exactly what has expired", arguments: [0, 1 << 20])
    func readLimits(tail: Int) throws {
        var partition = try Partition(namespaces: [NamespacePolicy(retentionMilliseconds: 1000)], tail: tail)
        let room = RoomName("a")
        let start = partition.now
        for text in ["1", "2", "3"] {
            partition.now += 1
            try partition.publish("a", [text])
        }
        func offsets(limit: Int = 9, bytes: Int = 99, at time: Timestamp = 0) throws -> [UInt64] {
            switch partition.state.read(room, from: 1, limit: limit, maxBytes: bytes, at: time) {
            case .publications(let found): return found.map(\.offset)
            case .log(var scan):
                while !scan.isComplete { try scan.consume(partition.log[Int(scan.index) - 1]) }
                return scan.publications.map(\.offset)
            }
        }
        let found = try [offsets(limit: 2), offsets(bytes: 4), offsets(bytes: 1), offsets(at: start + 1002)]
        #expect(found == [[1, 2], [1, 2], [1], [2, 3]])
        let firsts = [start + 1003, start + 1004].map { partition.state.head(of: room, at: $0).first }
        #expect(firsts == [1, 4])
    }

    @Test(
        "replicas of one log are byte-identical, as is one built from a snapshot and the rest of the log"
    )
    func snapshots() throws {
        var partition = try Partition(namespaces: [NamespacePolicy(prefix: Array("few:".utf8), retentionCount: 5)])
        var random = Xoshiro256(seed: 11)
        var middle: (index: Int, bytes: [UInt8])?
        for n in 0..<400 {
            partition.now += random.below(2000)
            let room = random.chance(1, in: 3) ? "few:\(random.below(3))" : "r\(random.below(4))"
            try partition.publish(
                room,
                ["\(n)"],
                producer: random.chance(1, in: 2) ? stamp("p\(random.below(3))", 1, random.below(6)) : nil,
                key: random.chance(1, in: 3) ? "k\(random.below(20))" : ""
            )
            if random.chance(1, in: 10) {
                let position = Position(epoch: partition.state.head(of: RoomName(room)).epoch, offset: 1)
                try partition.entry {
                    $0.cursors([CursorUpdate(room: RoomName(room), consumer: [1], position: position)])
                }
            }
            if n == 200 { middle = (partition.log.count, partition.state.encodeSnapshot()) }
        }
        var replay = PartitionState(partition: PartitionID(3))
        var ignored: [PartitionState.Effect] = []
        for entry in partition.log { try replay.apply(index: entry.index, data: entry.data, into: &ignored) }
        #expect(replay.encodeSnapshot() == partition.state.encodeSnapshot())
        let start = try #require(middle)
        var restored = try PartitionState(partition: PartitionID(3), snapshot: start.bytes)
        for entry in partition.log[start.index...] {
            try restored.apply(index: entry.index, data: entry.data, into: &ignored)
        }
        #expect(restored.encodeSnapshot() == partition.state.encodeSnapshot())
        #expect(restored.digest == partition.state.digest)
    }

    @Test("a cursor belongs to its user; an unowned one goes to the first user who uses it")
    func cursorsOfUsers() throws {
        var partition = try Partition()
        try partition.publish("a", ["1", "2", "3"])
        let room = RoomName("a")
        let epoch = partition.head("a").epoch
        let name = Array("phone".utf8)
        let ann = ConsumerName.make(name, of: [1])
        let carl = ConsumerName.make(name, of: [2])
        func move(_ consumer: [UInt8], to offset: UInt64, _ partition: inout Partition) throws {
            let position = Position(epoch: epoch, offset: offset)
            try partition.entry { $0.cursors([CursorUpdate(room: room, consumer: consumer, position: position)]) }
        }
        try move(name, to: 1, &partition)
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        let claim = try #require(partition.state.claim(of: ann, in: room))
        try partition.entry { $0.cursors([claim]) }
        #expect(partition.state.cursor(ann, in: room) == 1)
        #expect(partition.state.claim(of: ann, in: room) == nil)
        try move(ann, to: 2, &partition)
        #expect(partition.state.cursor(carl, in: room) == nil)
        #expect(partition.state.cursor(name, in: room) == nil)
        try move(carl, to: 3, &partition)
        let restored = try PartitionState(partition: PartitionID(3), snapshot: partition.state.encodeSnapshot())
        #expect(restored.cursor(ann, in: room) == 2)
        #expect(restored.cursor(carl, in: room) == 3)
    }

    @Test("a cursor without a user is not claimed with an offset of a former epoch")
    func claimInNewEpoch() throws {
        var partition = try Partition()
        try partition.publish("a", ["1", "2", "3"])
        let room = RoomName("a")
        let ann = ConsumerName.make([7], of: [1])
        let position = Position(epoch: partition.head("a").epoch, offset: 3)
        try partition.entry { $0.cursors([CursorUpdate(room: room, consumer: [7], position: position)]) }
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        try partition.entry { $0.recover(epochSeed: 77) }
        #expect(partition.state.isCursorOfFormerEpoch(ann, in: room))
        #expect(partition.state.claim(of: ann, in: room) == nil)
    }

    @Test("a cursor restarts in a new epoch")
    func cursorInNewEpoch() throws {
        var partition = try Partition()
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        try partition.publish("a", ["1", "2", "3"])
        let room = RoomName("a")
        func move(to offset: UInt64, _ partition: inout Partition) throws {
            let position = Position(epoch: partition.head("a").epoch, offset: offset)
            try partition.entry { $0.cursors([CursorUpdate(room: room, consumer: [7], position: position)]) }
        }
        try move(to: 3, &partition)
        try partition.entry { $0.recover(epochSeed: 77) }
        #expect(partition.state.isCursorOfFormerEpoch([7], in: room))
        try move(to: 1, &partition)
        #expect(partition.state.cursor([7], in: room) == 1)
        #expect(!partition.state.isCursorOfFormerEpoch([7], in: room))
    }

    @Test("a cursor only moves forward, never past the room's end, and may be set before the first message")
    func cursors() throws {
        var partition = try Partition()
        let name = RoomName("jobs")
        let epoch = partition.state.head(of: name).epoch
        func move(_ offset: UInt64, epoch: UInt64) throws {
            try partition.entry {
                $0.cursors([
                    CursorUpdate(room: name, consumer: [7], position: Position(epoch: epoch, offset: offset))
                ])
            }
        }
        try move(0, epoch: epoch)
        #expect(partition.state.cursor([7], in: name) == 0)
        for n in 0..<10 { try partition.publish("jobs", ["\(n)"]) }
        try move(6, epoch: epoch)
        try move(4, epoch: epoch)
        try move(11, epoch: epoch)
        try move(9, epoch: epoch &+ 1)
        #expect(partition.state.cursor([7], in: name) == 6)
        #expect(partition.state.head(of: name).epoch == epoch, "the epoch was known before the room existed")
    }

    @Test("the limits on rooms per partition and producers per room refuse publishes with a reason")
    func bounds() throws {
        var partition = try Partition(limits: RoomLimits(roomsPerPartition: 2, producersPerRoom: 1))
        try partition.publish("a", ["1"], producer: stamp("p", 1, 0))
        #expect(try partition.publish("a", ["1"], producer: stamp("q", 1, 0)) == [.limitReached])
        #expect(offset(try partition.publish("a", ["2"], producer: stamp("p", 1, 1)).first) == 2)
        try partition.publish("b", ["1"])
        #expect(try partition.publish("c", ["1"]) == [.limitReached])
    }

    @Test("a damaged entry, or one from a later version, throws and changes no offsets")
    func hostileEntries() throws {
        var partition = try Partition()
        try partition.publish("r", ["1"])
        var random = Xoshiro256(seed: 3)
        let good = partition.log[1].data
        for _ in 0..<3000 {
            var copy = partition.state
            var bytes = good
            for _ in 0..<(1 + random.below(4)) {
                bytes[Int(random.below(UInt64(bytes.count)))] = UInt8(truncatingIfNeeded: random.next())
            }
            var effects: [PartitionState.Effect] = []
            try? copy.apply(index: 3, data: bytes, into: &effects)
        }
        var copy = partition.state
        var effects: [PartitionState.Effect] = []
        #expect(throws: DecodeError.unknown(field: "command batch version", value: 9)) {
            try copy.apply(index: 3, data: [9, 0], into: &effects)
        }
    }

    @Test("a snapshot with any byte changed or missing is refused or decoded, and never traps")
    func hostileSnapshots() throws {
        var partition = try Partition()
        for n in 0..<50 { try partition.publish("r\(n % 5)", ["\(n)"], key: "k\(n)") }
        let good = partition.state.encodeSnapshot()
        var random = Xoshiro256(seed: 8)
        for _ in 0..<3000 {
            var bytes = good
            bytes[Int(random.below(UInt64(bytes.count)))] = UInt8(truncatingIfNeeded: random.next())
            _ = try? PartitionState(partition: PartitionID(3), snapshot: bytes)
        }
        for count in 0..<good.count where count % 7 == 0 {
            #expect(throws: DecodeError.self) {
                try PartitionState(partition: PartitionID(3), snapshot: Array(good[..<count]))
            }
        }
    }
}

@Suite struct NamespaceTests {
    @Test("the longest prefix decides a room's class, priority and retention")
    func longestPrefix() {
        let table = NamespaceTable([
            NamespacePolicy(prefix: Array("gov:".utf8), deliveryClass: .retained),
            NamespacePolicy(prefix: Array("gov:alerts:critical".utf8), deliveryClass: .guaranteed, priority: .critical),
            NamespacePolicy(prefix: Array("citizen:".utf8), deliveryClass: .bestEffort, priority: .low),
        ])
        #expect(table.policy(for: RoomName("gov:alerts:critical")).priority == .critical)
        #expect(table.policy(for: RoomName("gov:alerts")).deliveryClass == .retained)
        #expect(table.policy(for: RoomName("citizen:notifications")).deliveryClass == .bestEffort)
        #expect(table.policy(for: RoomName("anything")).deliveryClass == .guaranteed)
    }

    @Test("a message is stale exactly when its own time to live has passed")
    func stale() throws {
        let body = MessageBody(payload: [49], timeToLive: 100).encoded()
        let publication = Publication(offset: 1, timestamp: 1000, body: body[...])
        #expect(!publication.isStale(at: 1100))
        #expect(publication.isStale(at: 1101))
        #expect(!publication.isStale(at: 900), "a clock that went back makes nothing stale")
        let eternal = Publication(offset: 1, timestamp: 1000, body: MessageBody(payload: [49]).encoded()[...])
        #expect(!eternal.isStale(at: .max))
    }

    @Test("a sender's room info uses a separate encoding, which nodes at feature level 2 do not support")
    func senders() throws {
        let user = Array("ann".utf8)[...]
        let info = Array("1".utf8)[...]
        for (roomInfo, flags) in [([], 9), (info, 17)] as [(ArraySlice<UInt8>, UInt8)] {
            let sender = MessageBody.Sender(user: user, client: user, info: info, roomInfo: roomInfo)
            let body = MessageBody(payload: info, sender: sender)
            #expect(body.encoded().first == flags)
            #expect(try MessageBody(decoding: body.encoded()[...]) == body)
        }
    }
}
