import Primitives
import Rooms
import Testing

@Suite struct PlainPublishTests {
    @Test("a replica that knows where its rooms are agrees with one that has just loaded a snapshot")
    func hintsChangeNothing() throws {
        var partition = try Partition()
        try partition.entry { $0.adopt(format: PartitionFormat.identity) }
        // These names share a hint.
        let first = "a:same-ending"
        let second = "b:same-ending"
        let rooms = [first, first, first, second, second, second, first, first, second]
        for (number, room) in rooms.enumerated() {
            // The second one is a retry.
            for _ in 0..<2 {
                var cold = try PartitionState(
                    partition: PartitionID(3),
                    snapshot: partition.state.encodeSnapshot(),
                    tailBytesMax: 0
                )
                let outcomes = try partition.publish(room, ["\(number)"], sequence: UInt64(number + 1))
                let entry = try #require(partition.log.last)
                var effects: [PartitionState.Effect] = []
                try cold.apply(index: entry.index, data: entry.data, into: &effects, needsEffects: false)
                #expect(outcomes.count == 1)
                #expect(cold.digest == partition.state.digest)
            }
        }
        #expect(try partition.read(first, from: 1).map(\.1) == ["0", "1", "2", "6", "7"])
        #expect(try partition.read(second, from: 1).map(\.1) == ["3", "4", "5", "8"])
    }

    @Test("a plain publish is encoded like any other")
    func encoding() {
        let (room, body): (RoomName, ArraySlice<UInt8>) = (RoomName("room"), [0, 1, 2])
        let message = PlainMessage(room: room, body: body)
        #expect(message.command == PublishCommand(room: room, body: body).encoded())
        #expect(message.room == room && message.body == body)
    }
}
