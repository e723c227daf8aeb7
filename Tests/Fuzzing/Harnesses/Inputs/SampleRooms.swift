import Primitives
import Rooms

/// Room partitions with every kind of state.
enum SampleRooms {
    static let id = PartitionID(3)

    static func partition(level: UInt16) throws -> PartitionState {
        var state = PartitionState(partition: id)
        var effects = [PartitionState.Effect]()
        func apply(_ fill: (inout RoomEntryWriter) -> Void) throws {
            var entry = RoomEntryWriter(timestamp: 1_700_000_000_000 + state.applied)
            fill(&entry)
            try state.apply(index: state.applied + 1, data: entry.bytes, into: &effects)
        }
        try apply {
            $0.configure(NamespaceTable([NamespacePolicy(prefix: [97], retentionCount: 5)]), epochSeed: 99)
            $0.adopt(format: PartitionFormat.adopted(at: level))
        }
        for (sequence, command) in zip(UInt64(1)..., commands(level: level)) {
            try apply {
                $0.publish(relay: RelayID(rawValue: 1), sequence: sequence, acknowledgedBelow: 0, command: command[...])
            }
        }
        let position = Position(epoch: state.head(of: RoomName("a")).epoch, offset: 1)
        try apply { $0.cursors([CursorUpdate(room: RoomName("a"), consumer: [99], position: position)]) }
        return state
    }

    private static func commands(level: UInt16) -> [[UInt8]] {
        let room = RoomName("a")
        let body = MessageBody(payload: [49]).encoded()
        let producer = ProducerStamp(id: [112], epoch: 0, sequence: 0)
        let publishes = [
            PublishCommand(room: room, producer: producer, body: body[...]).encoded(),
            PublishCommand(room: room, idempotencyKey: [107], body: body[...]).encoded(),
        ]
        guard level >= FeatureLevel.edits else { return publishes }
        var stream = StreamCommand(.appendOrCreate, by: Author(UserKey(user: [117])))
        stream.messages = [body[...]]
        let row = MessageBody(payload: [49], key: [107])
        return publishes + [
            PublishCommand(RoomName("t"), row, TableTerms(timeToLive: 5000)).encoded(),
            RoomOperation.schedule(room, ScheduledMessage(id: [105], due: 0, body: body), delay: 5000).encoded(),
            RoomOperation.stream(RoomName("s"), stream).encoded(),
        ]
    }
}
