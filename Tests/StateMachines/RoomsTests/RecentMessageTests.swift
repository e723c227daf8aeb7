import Primitives
import Rooms
import Testing

@Suite struct RecentMessageTests {
    private func cached(_ room: String, from offset: UInt64, limit: Int = 1000, in partition: Partition) -> [UInt64]? {
        let read = partition.state.read(RoomName(room), from: offset, limit: limit, maxBytes: .max)
        guard case .publications(let publications) = read else { return nil }
        return publications.map(\.offset)
    }

    @Test("a read continues from a room's kept messages into the partition's newest, and skips those of other rooms")
    func interleaved() throws {
        var partition = try Partition()
        let text = String(repeating: "x", count: 1000)
        for _ in 1...40 { for room in ["a", "b"] { try partition.publish(room, [text]) } }
        for offset: UInt64 in 1...40 {
            #expect(cached("a", from: offset, in: partition) == Array(offset...40))
            #expect(cached("b", from: offset, limit: 3, in: partition) == Array((offset...40).prefix(3)))
        }
    }

    @Test("without a cache, a room's older messages are read from the log and its newest from memory")
    func shortQueueOnly() throws {
        var partition = try Partition(tail: 32 << 10)
        try partition.publish("a", Array(repeating: String(repeating: "x", count: 1000), count: 100))
        #expect(cached("a", from: 50, in: partition) == nil)
        #expect(cached("a", from: 90, in: partition) == Array(90...100))
    }

    @Test("a room that gets the slot of a deleted one does not get its newest messages")
    func reusedSlot() throws {
        var partition = try Partition()
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        try partition.publish("old", ["secret 1", "secret 2"])
        _ = try partition.send(RoomOperation.clear(RoomName("old")).encoded())
        #expect(try partition.end(["old"]) == 1)
        try partition.publish("new", ["one", "two", "three"])
        #expect(try partition.read("new", from: 1).map(\.1) == ["one", "two", "three"])
    }

    @Test("plain publishes and other commands have their effects in the order of the log, across entries")
    func orderOfEffects() throws {
        var partition = try Partition()
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        var (effects, sequence) = (AppliedEffects(), UInt64(0))
        for keys in [["", "", "k1", ""], ["", "k2"], ["", ""]] {
            var batch = RoomEntryWriter(timestamp: partition.now)
            for key in keys {
                sequence += 1
                let body = MessageBody(payload: [UInt8(sequence)]).encoded()[...]
                let command = PublishCommand(room: RoomName("a"), idempotencyKey: ArraySlice(key.utf8), body: body)
                batch.publish(
                    relay: RelayID(rawValue: 1),
                    sequence: sequence,
                    acknowledgedBelow: 0,
                    command: command.encoded()[...]
                )
            }
            let index = partition.state.applied + 1
            try partition.state.apply(
                index: index,
                data: batch.bytes,
                into: &effects,
                needsEffects: true,
                mayHaveReaders: false
            ) { _ in false }
        }
        #expect(effects.count == 8 && effects.appends.map(\.sequence) == [7, 8])
        effects.listAll()
        let found = effects.listed.compactMap { effect -> [UInt64]? in
            guard case .published(_, let sequence, RoomName("a"), _, let publication?) = effect else { return nil }
            return [sequence, publication.offset, UInt64(publication.body.last ?? 0)]
        }
        #expect(found == (1...8).map { [$0, $0, $0] })
    }

    @Test("names of any length are equal only if all of their bytes are")
    func equalNames() {
        for count in 0...33 {
            let bytes = (0..<count).map { UInt8($0) }
            #expect(RoomName(bytes) == RoomName(([9] + bytes).dropFirst()) && RoomName(bytes) != RoomName(bytes + [0]))
            for index in bytes.indices {
                var other = bytes
                other[index] ^= 0x80
                #expect(RoomName(bytes) != RoomName(other))
            }
        }
    }

    @Test("commands that are written together have the same bytes as single ones, and stop at the entry's limit")
    func writtenTogether() {
        let relay = RelayID(rawValue: 7)
        let commands = [1, 200, 500, 3, 20_000, 9].map { [UInt8](repeating: 0, count: $0)[...] }
        var (together, single) = (RoomEntryWriter(timestamp: 5), RoomEntryWriter(timestamp: 5))
        let rest = together.publish(relay: relay, first: 127, acknowledgedBelow: 3, commands, 1..<6, upTo: 1000)
        for row in 1..<5 {
            single.publish(relay: relay, sequence: 127 + UInt64(row), acknowledgedBelow: 3, command: commands[row])
        }
        #expect(rest == 5..<6 && together.count == 4 && together.bytes == single.bytes)
        #expect(RoomEntryWriter(timestamp: 5).bytes == [RoomEntryWriter.version, 5])
    }
}
