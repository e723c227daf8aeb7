import Foundation
import Primitives
import Testing

@testable import Rooms

private func newPartition(
    retention: UInt64 = 10_000,
    limits: RoomLimits = RoomLimits(),
    tail: Int = 4 << 20
) throws -> Partition {
    var partition = try Partition(
        namespaces: [
            NamespacePolicy(prefix: Array("long:".utf8), retentionMilliseconds: 30 * 24 * 3_600_000),
            NamespacePolicy(retentionMilliseconds: retention),
        ],
        limits: limits,
        tail: tail
    )
    try partition.entry { $0.adopt(format: PartitionFormat.newest) }
    return partition
}

@Suite("Room deletion") struct RoomDeletionTests {
    @Test("a room is deleted once its messages have expired; a returning client finds a new epoch")
    func deletion() throws {
        var partition = try newPartition()
        let before = partition.head("order")
        try partition.publish("order", ["1"])
        #expect(partition.head("order").epoch == before.epoch, "the epoch was known before the first message")
        #expect(try partition.end(["order"]) == 0, "it has a message")
        #expect(partition.state.era == 0)
        partition.now += 10_001
        #expect(try partition.end(["order"]) == 1)
        let gone = partition.head("order")
        #expect(gone.epoch != before.epoch)
        #expect(gone.next == 1)
        try partition.publish("order", ["2"])
        #expect(partition.head("order") == RoomHead(epoch: gone.epoch, first: 1, next: 2))
        #expect(try partition.read("order", from: 1).map(\.1) == ["2"])
    }

    @Test("a room stays while an idempotency key, a producer or a cursor is remembered")
    func needed() throws {
        var partition = try newPartition(limits: RoomLimits(keyWindow: 60_000))
        try partition.publish("key", ["1"], key: "k")
        try partition.publish(
            "producer",
            ["1"],
            producer: ProducerStamp(id: [1], epoch: 1, sequence: 0)
        )
        try partition.publish("cursor", ["1"])
        let position = Position(epoch: partition.head("cursor").epoch, offset: 1)
        try partition.entry {
            $0.cursors([CursorUpdate(room: RoomName("cursor"), consumer: [7], position: position)])
        }
        let all = ["key", "producer", "cursor"]
        partition.now += 59_000
        #expect(try partition.end(all) == 0)
        partition.now += 2000
        #expect(try partition.end(all) == 1)
        #expect(!partition.state.contains(RoomName("key")))
        partition.now += 24 * 3_600_000
        #expect(try partition.end(all) == 1)
        #expect(partition.state.cursor([7], in: RoomName("cursor")) == 1)
        partition.now += PartitionState.cursorIdle
        #expect(try partition.end(all) == 1)
        // An acknowledgement that was still in flight does not recreate the room.
        try partition.entry {
            $0.cursors([CursorUpdate(room: RoomName("cursor"), consumer: [7], position: position)])
        }
        #expect(partition.state.roomCount == 0)
    }

    @Test("a cursor keeps its room for a week, or for the room's retention if that is longer")
    func cursorLifetime() throws {
        for (room, days): (String, UInt64) in [("short", 7), ("long:a", 30)] {
            var partition = try newPartition()
            let position = Position(epoch: partition.head(room).epoch, offset: 0)
            try partition.entry { $0.cursors([CursorUpdate(room: RoomName(room), consumer: [7], position: position)]) }
            partition.now += days * 86_400_000
            #expect(try partition.end([room]) == 0, "\(room)")
            let vacant = [partition.now, partition.now + 1].map { partition.state.vacantRooms(since: $0, limit: 9) }
            #expect(vacant == [[], [RoomName(room)]])
            partition.now += 1
            #expect(try partition.end([room]) == 1, "\(room)")
        }
    }

    @Test("a cursor that is used without moving keeps its room")
    func usedCursor() throws {
        var partition = try newPartition()
        for _ in 0..<2 {
            try partition.store("c", CursorDetails())
            partition.now += PartitionState.cursorIdle
        }
        #expect(try partition.end(["a"]) == 0)
    }

    @Test("the first thing in a room to expire is due at its time, and is removed neither earlier nor later")
    func dueTimes() throws {
        let room = RoomName("a")
        let day = UInt64(86_400_000)
        let stamp = ProducerStamp(id: [1], epoch: 0, sequence: 0)
        func publish(_ producer: ProducerStamp?, _ key: ArraySlice<UInt8>, by user: UserKey = .unknown) -> [UInt8] {
            PublishCommand(room: room, producer: producer, idempotencyKey: key, body: [1], author: Author(user))
                .encoded()
        }
        func stream(_ change: (inout StreamCommand) -> Void) -> [UInt8] {
            var command = StreamCommand(.create, by: Author(.backend))
            change(&command)
            return RoomOperation.stream(room, command).encoded()
        }
        let timed = stream { $0.options.lifetime = .idle(seconds: 1) }
        let stamped = stream { ($0.messages, $0.producer) = ([[1]], stamp) }
        let cases: [(command: [UInt8], retention: UInt64, life: UInt64)] = [
            (publish(nil, [1], by: .backend), day, 300_000), (publish(stamp, [1]), 0, 300_000),
            (publish(stamp, []), 0, day), (publish(nil, [1]), 1000, 1000), (timed, 0, 1200), (stamped, 0, day),
            (stream { _ in }, 0, day),
        ]
        for (row, (command, retention, life)) in cases.enumerated() {
            var partition = try newPartition(retention: retention)
            _ = try partition.send(command)
            let last = partition.now + life
            for time in [last, last + 1] {
                let due = [last, last + 1].map(partition.state.isExpiryDue)
                #expect(due == [false, true], "\(row)")
                partition.now = time
                try partition.entry { $0.expire(slots: [0]) }
            }
            #expect(!partition.state.isExpiryDue(at: last + 2), "\(row)")
        }
    }

    @Test("the owner learns which rooms have expired or are vacant, and when the partition is crowded")
    func candidates() throws {
        var partition = try newPartition(limits: RoomLimits(roomsPerPartition: 4))
        let a = RoomName("a")
        let b = RoomName("b")
        let c = RoomName("c")
        let due = partition.now + 10_001
        for room in ["a", "b"] { try partition.publish(room, ["1"]) }
        #expect(!partition.state.isCrowded)
        partition.now += 5000
        try partition.publish("c", ["1"])
        let state = partition.state
        #expect(state.isCrowded)
        #expect([due - 1, due].map(state.isHousekeepingDue) == [false, true])
        #expect([due - 1, due].map { Set(state.overdueRooms(at: $0, limit: 9)) } == [[], [a, b]])
        #expect([1, 9].map { state.expiredRoomSlots(at: due, limit: $0).units } == [1, 2])

        partition.now = due
        try partition.entry { $0.expire(slots: state.expiredRoomSlots(at: due, limit: 9).slots) }
        for room in [a, c] { partition.state.delayVacancy(of: room, until: due + 1) }
        let vacant = [due - 1, due, due + 1].map { Set(partition.state.vacantRooms(since: $0, limit: 9)) }
        #expect(vacant == [[], [b], [a, b]])
        #expect([a, c, RoomName("none")].map(partition.state.isVacant) == [true, false, true])
        #expect(throws: DecodeError.self) { try partition.entry { $0.expire(slots: [3]) } }
    }

    @Test("the epoch of a room that does not exist is forgotten unless the owner names it again")
    func forgottenEpoch() throws {
        var partition = try newPartition()
        let told = partition.head("told").epoch
        _ = try partition.end([], told: ["told"])
        for era in 1...PartitionState.erasKept + 1 {
            try partition.publish("order", ["1"])
            partition.now += 10_001
            _ = try partition.end(["order"])
            let isKept = partition.head("told").epoch == told
            #expect(isKept == (era <= PartitionState.erasKept), "era \(era)")
        }
    }

    @Test("an empty room with a subscriber keeps its epoch while thousands of others come and go")
    func subscribedEmptyRoom() throws {
        var partition = try newPartition()
        let ann = partition.head("#ann").epoch
        for round in 0..<1000 {
            try partition.publish("order \(round)", ["1"])
            partition.now += 10_001
            // The owner names her room again from time to time.
            let told = round % 100 == 0 ? ["#ann"] : []
            #expect(try partition.end(["order \(round)"], told: told) == 1)
            #expect(partition.head("#ann").epoch == ann)
        }
        try partition.publish("#ann", ["hello"])
        #expect(partition.head("#ann").epoch == ann)
        partition.now += 10_001
        #expect(try partition.end(["#ann"], told: ["#ann"]) == 1)
        #expect(partition.head("#ann").epoch != ann, "this epoch has had a message")
    }

    @Test("at the limit, a new cursor replaces one that was idle for a day, or else is refused")
    func cursorBound() throws {
        var partition = try newPartition()
        try partition.publish("long:jobs", ["1"])
        let name = RoomName("long:jobs")
        let position = Position(epoch: partition.head("long:jobs").epoch, offset: 1)
        func consumer(_ number: Int) -> [UInt8] { Array("c\(number)".utf8) }
        func note(_ numbers: Range<Int>) throws {
            try partition.entry {
                $0.cursors(numbers.map { CursorUpdate(room: name, consumer: consumer($0), position: position) })
            }
        }
        try note(0..<1)
        partition.now += 1000
        try note(1..<PartitionState.cursorsPerRoom)
        #expect(partition.state.refusesCursor(in: name))
        try note(50_000..<50_001)
        #expect(partition.state.cursor(consumer(50_000), in: name) == nil)
        partition.now += PartitionState.cursorReplaceableAfter
        try partition.entry { $0.housekeeping() }
        #expect(!partition.state.refusesCursor(in: name))
        try note(50_000..<50_001)
        #expect(partition.state.cursor(consumer(50_000), in: name) == 1)
        #expect(partition.state.cursor(consumer(0), in: name) == nil, "the one that was idle for longest")
        #expect(partition.state.cursor(consumer(1), in: name) == 1)
    }

    /// `VENCEJO_ROOMS=5000000` makes it five million rooms.
    @Test("memory stays flat however many single-use rooms there have been")
    func flatMemory() throws {
        let wanted = ProcessInfo.processInfo.environment["VENCEJO_ROOMS"].flatMap { Int($0) } ?? 300_000
        var state = PartitionState(partition: PartitionID(0), tailBytesMax: 256 << 10)
        var effects: [PartitionState.Effect] = []
        var index: LogIndex = 0
        var now: Timestamp = 1_700_000_000_000
        func entry(_ fill: (inout RoomEntryWriter) -> Void) throws {
            var batch = RoomEntryWriter(timestamp: now)
            fill(&batch)
            index += 1
            effects.removeAll(keepingCapacity: true)
            try state.apply(index: index, data: batch.bytes, into: &effects)
        }
        try entry {
            $0.configure(NamespaceTable([NamespacePolicy(retentionMilliseconds: 10_000)]), epochSeed: 5)
            $0.adopt(format: PartitionFormat.newest)
        }
        var sizes: [(resident: Int, snapshot: Int, log: UInt64)] = []
        var sequence: UInt64 = 0
        let body = MessageBody(payload: Array("{\"paid\":true}".utf8)[...]).encoded()
        for round in 0..<(wanted / 1000) {
            try entry { batch in
                for number in 0..<1000 {
                    sequence += 1
                    let room = RoomName("order:\(round * 1000 + number)")
                    batch.publish(
                        relay: RelayID(rawValue: 1),
                        sequence: sequence,
                        acknowledgedBelow: sequence,
                        command: PublishCommand(room: room, body: body[...]).encoded()[...]
                    )
                }
            }
            let refused = effects.count {
                if case .published(_, _, _, .limitReached, _) = $0 { true } else { false }
            }
            #expect(refused == 0)
            now += 1000
            try entry { $0.housekeeping() }
            let vacant = state.vacantRooms(since: now, limit: 4096)
            if !vacant.isEmpty { try entry { $0.end(vacant, told: []) } }
            if round == wanted / 10_000 || round == wanted / 1000 - 1 {
                sizes.append((residentBytes(), state.encodeSnapshot().count, index - state.logFloor))
            }
        }
        let early = sizes[0]
        let late = sizes[1]
        #expect(state.roomCount <= 12_000)
        #expect(Double(late.snapshot) <= Double(early.snapshot) * 1.2)
        #expect(late.log <= early.log + 2)
        #expect(Double(late.resident) <= Double(early.resident) * 1.2, "\(early.resident) then \(late.resident) bytes")
    }

    private func residentBytes() -> Int {
        let fields = (try? String(contentsOfFile: "/proc/self/statm", encoding: .utf8))?.split(separator: " ") ?? []
        return fields.count > 1 ? (Int(fields[1]) ?? 0) * 4096 : 0
    }

    @Test(
        "replicas agree and positions stay unique under random publishes, deletions, cursors, expiry and restarts"
    )
    func anyMix() throws {
        for seed in 0..<(UInt64(40)) {
            var random = Xoshiro256(seed: seed)
            let limits = RoomLimits(roomsPerPartition: 12, keysPerRoom: 3, keyWindow: 3000)
            var partition = try newPartition(retention: 2000, limits: limits, tail: 300)
            var other = try PartitionState(partition: PartitionID(3), snapshot: partition.state.encodeSnapshot())
            var messages: [String: String] = [:]
            var applied = partition.log.count
            for step in 0..<300 {
                partition.now += random.below(random.chance(1, in: 20) ? 5000 : 300)
                let room = (random.chance(1, in: 3) ? "long:" : "r") + "\(random.below(9))"
                switch random.below(10) {
                case 0: try partition.entry { $0.housekeeping() }
                case 4 where random.chance(1, in: 2): try partition.sweep(bytes: Int(random.below(400)))
                case 1, 2:
                    let vacant = partition.state.vacantRooms(since: partition.now, limit: Int(random.below(5)))
                    let names = vacant + [RoomName(room)]
                    try partition.entry { $0.end(names, told: [RoomName("told \(random.below(4))")]) }
                case 3:
                    let head = partition.head(room)
                    let position = Position(epoch: head.epoch, offset: random.below(head.next))
                    try partition.entry {
                        $0.cursors([CursorUpdate(room: RoomName(room), consumer: [1], position: position)])
                    }
                default:
                    let key = random.chance(1, in: 4) ? "k\(random.below(5))" : ""
                    let outcomes = try partition.publish(room, ["\(step)"], key: key)
                    guard case .appended(let at)? = outcomes.first else { continue }
                    let place = "\(room) \(at.epoch) \(at.offset)"
                    #expect(messages[place] == nil, "seed \(seed): \(place) is \(messages[place] ?? "") and \(step)")
                    messages[place] = "\(step)"
                }
                var ignored: [PartitionState.Effect] = []
                for entry in partition.log[applied...] {
                    try other.apply(index: entry.index, data: entry.data, into: &ignored)
                }
                applied = partition.log.count
                #expect(other.encodeSnapshot() == partition.state.encodeSnapshot(), "seed \(seed), step \(step)")
                if random.chance(1, in: 15) {
                    other = try PartitionState(partition: PartitionID(3), snapshot: other.encodeSnapshot())
                }
                guard random.chance(1, in: 10) else { continue }
                let head = partition.head(room)
                for (offset, text) in try partition.read(room, from: head.first) {
                    #expect(messages["\(room) \(head.epoch) \(offset)"] == text, "seed \(seed), \(room) \(offset)")
                }
                #expect(try partition.read(room, from: head.first).count == Int(head.next - head.first))
            }
        }
    }

    @Test("a message that expires between two parts of a sweep leaves no hole between those that were moved")
    func sweepInParts() throws {
        var partition = try newPartition(retention: 2000, tail: 0)
        let begin = partition.now
        for (number, time) in [UInt64(0), 100, 1900].enumerated() {
            partition.now = begin + time
            try partition.publish("room", ["\(number + 1)"])
        }
        partition.now = begin + 1950
        try partition.sweep(bytes: 1)
        #expect(try partition.read("room", from: 1).map(\.0) == [1, 2, 3])
        partition.now = begin + 2150
        try partition.sweep(bytes: 1)
        #expect(try partition.read("room", from: 1).map(\.0) == [3])
        #expect(partition.head("room").first == 3)
    }

    @Test("moved messages keep their offsets and timestamps, and are read from their new location")
    func moving() throws {
        var partition = try newPartition(tail: 0)
        var expected: [(UInt64, String)] = []
        for number in 0..<400 {
            if number % 4 == 0 {
                try partition.publish("long:a", ["\(number)", "\(number)+"])
                expected.append((UInt64(expected.count + 1), "\(number)"))
                expected.append((UInt64(expected.count + 1), "\(number)+"))
            }
            try partition.publish("busy", ["traffic"])
            partition.now += 300
            if number % 60 == 59 { try partition.sweep(bytes: 800) }
            guard number % 7 == 0 else { continue }
            let from = UInt64(1 + number % expected.count)
            let read = try partition.read("long:a", from: from)
            #expect(read.map(\.0) == expected[(Int(from) - 1)...].map(\.0))
            #expect(read.map(\.1) == expected[(Int(from) - 1)...].map(\.1))
        }
        try partition.sweep()
        #expect(partition.state.logFloor == LogIndex(partition.log.count), "one entry has everything")
        #expect(try partition.read("long:a", from: 1).map(\.1) == expected.map(\.1))
        // Moved messages keep their age: the oldest expire first.
        partition.now += 30 * 24 * 3_600_000 - 60_000
        try partition.entry { $0.housekeeping() }
        let head = partition.head("long:a")
        #expect(head.first > 1)
        #expect(head.first < head.next)
        #expect(try partition.read("long:a", from: 1).first?.0 == head.first)
        partition.now += 120_000
        try partition.entry { $0.housekeeping() }
        #expect(partition.head("long:a").first == head.next)
    }

    @Test("the expiry queue finds the same rooms as a full scan")
    func due() throws {
        var random = Xoshiro256(seed: 9)
        for format in [PartitionFormat.first, PartitionFormat.newest] {
            var partition = try Partition(
                namespaces: [NamespacePolicy(retentionBytes: 300, retentionMilliseconds: 4000)],
                limits: RoomLimits(keyWindow: 2500)
            )
            try partition.entry { $0.adopt(format: format) }
            for step in 0..<3000 {
                partition.now += random.below(200)
                try partition.publish(
                    "r\(random.below(30))",
                    ["\(step)"],
                    key: random.chance(1, in: 3) ? "\(step)" : ""
                )
                guard random.chance(1, in: 20) else { continue }
                try partition.entry { $0.housekeeping() }
                var all = partition.state
                for slot in all.rooms.occupied { all.expire(slot) }
                #expect(all.encodeSnapshot() == partition.state.encodeSnapshot())
                let starts = partition.state.rooms.compactMap(\.logStart)
                #expect(partition.state.logFloor == min(starts.min() ?? .max, partition.state.applied + 1))
            }
        }
    }

    @Test("a room is only overdue when its keys and producers have expired, and never with a table or a stream")
    func overdue() throws {
        var partition = try newPartition()
        try partition.publish("plain", ["1"])
        try partition.publish("key", ["1"], key: "k")
        try partition.publish("producer", ["1"], producer: ProducerStamp(id: [1], epoch: 1, sequence: 0))
        _ = try partition.send(PublishCommand(RoomName("table"), MessageBody(payload: [49], key: [1])).encoded())
        var stream = StreamCommand(.create)
        stream.messages = [[1]]
        _ = try partition.send(RoomOperation.stream(RoomName("stream"), stream).encoded())
        let found = ([10_001, 300_001, 86_400_001] as [UInt64]).map { pause in
            partition.state.overdueRooms(at: partition.now + pause, limit: 9).map(\.description).sorted()
        }
        #expect(found == [["plain"], ["key", "plain"], ["key", "plain", "producer"]])
    }

    @Test("a room that is recreated during a sweep does not get its former messages", arguments: [false, true])
    func recreatedInSweep(isNoticed: Bool) throws {
        var partition = try newPartition(tail: 0)
        for room in ["a", "b"] { try partition.publish(room, ["old"]) }
        var seen = partition.state
        var sweep = try #require(LogSweep(partition.state, at: partition.now))
        for entry in partition.log[2...] { try sweep.consume(entry, seen) }
        _ = try partition.send(RoomOperation.clear(RoomName("a")).encoded())
        _ = try partition.end(["a"])
        try partition.publish("a", ["new"])
        if isNoticed {
            seen = partition.state
            for entry in partition.log[4...] { try sweep.consume(entry, seen) }
        }
        try partition.entry { sweep.write(into: &$0, seen) }
        #expect(try ["a", "b"].flatMap { try partition.read($0, from: 1).map(\.1) } == ["new", "old"])
    }
}

@Test("a snapshot that keeps the era of one room twice is refused")
func repeatedEra() {
    let row = [UInt8](repeating: 0, count: 10)
    let loads = [[0, 1] + row, [0, 2] + row + row].map { (bytes: [UInt8]) in
        bytes.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            return (try? RoomEras(from: &reader)) != nil
        }
    }
    #expect(loads == [true, false])
}
