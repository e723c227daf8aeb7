import Primitives
import Rooms
import Testing

func roundTrip<Value>(
    _ encode: (inout ByteWriter) -> Void,
    _ decode: (inout ByteReader) throws(DecodeError) -> Value
) throws -> Value {
    var writer = ByteWriter()
    encode(&writer)
    return try writer.bytes.decoded(decode)
}

/// Names, commands and members, on their way to the log and to other nodes.
@Suite struct RoomValueTests {
    @Test(arguments: [5, 6] as [UInt64])
    func `an entry configures its own namespaces, whichever the replica has expected`(count: UInt64) throws {
        var partition = try Partition()
        partition.state.expectedNamespaces = NamespaceTable([NamespacePolicy(retentionCount: 5)])
        try partition.entry {
            $0.configure(NamespaceTable([NamespacePolicy(retentionCount: count)]), epochSeed: 1)
            $0.adopt(format: PartitionFormat.newest)
        }
        #expect(partition.state.namespaces?.policy(for: RoomName("a")).retentionCount == count)
        #expect(partition.state.format == PartitionFormat.newest)
    }

    private let room = RoomName("a")

    @Test("only cancellations, deletions and removals of keys count as commands that only remove")
    func removals() {
        let operations: [RoomOperation] = [
            .cancel(room, id: [1]), .clear(room), .clearTable(room), .stream(room, StreamCommand(.delete)),
            .stream(room, StreamCommand(.append)),
            .schedule(room, ScheduledMessage(id: [], due: 0, body: []), delay: 0),
        ]
        let changes = [MessageBody(payload: [49], key: [1]), MessageBody(removing: [1])].map {
            PublishCommand(room, $0)
        }
        #expect(RoomOperation.onlyRemoves(RoomOperation.erase(room, .room, epoch: 0).encoded()[...]))
        let commands = operations.map { $0.encoded() } + changes.map { $0.encoded() }
        #expect(
            commands.map { RoomOperation.onlyRemoves($0[...]) } == [true, true, true, true, false, false, false, true]
        )
    }

    @Test("what replicas could not decode stays out of the log")
    func undecodable() throws {
        let long = RoomName([UInt8](repeating: 97, count: 1025))
        let position = Position(epoch: 1, offset: 0)
        let commands: [[UInt8]] = [
            PublishCommand(room: long, body: [1]).encoded(), RoomOperation.clear(room).encoded() + [0], [32, 1, 97],
            RoomPart(room: room, epoch: 0, first: 1).encoded(), RoomPart(room: room, epoch: 1, first: 0).encoded(),
        ]
        #expect(commands.filter { RoomEntryWriter.isWellFormed($0[...]) }.isEmpty)
        let heads: [(UInt64, UInt64, UInt64)] = [(1, 1, 1), (0, 1, 1), (1, 0, 1), (1, 1, 1 << 39)]
        let fits = heads.map { RoomPart.fits(room: room, head: RoomHead(epoch: $0, first: $1, next: $2)) }
        #expect(fits == [true, false, false, false])
        #expect(!RoomPart.fits(room: long, head: RoomHead(epoch: 1, first: 1, next: 1)))
        var partition = try Partition(level: 4)
        let consumer = ConsumerName.make([1], of: [UInt8](repeating: 1, count: 3000))
        try partition.entry {
            $0.cursors([CursorUpdate(room: long, consumer: [1], position: position)])
            $0.cursors([CursorUpdate(room: room, consumer: consumer + [1], position: position)])
            $0.end([], told: [long])
        }
        #expect(consumer.count == ConsumerName.limit)
        #expect(throws: DecodeError.self) { try partition.entry { $0.adopt(format: PartitionFormat.newest + 1) } }
    }

    @Test("names that differ in any byte are different rooms, and users keep the keys under which they are stored")
    func names() {
        let name = [UInt8](1...19)
        let others = name.flatMap { byte in [name.map { $0 == byte ? 0 : $0 }, Array(name[..<Int(byte - 1)])] }
        #expect(!others.contains { RoomName($0) == RoomName(name) })
        #expect(
            [[1, 97], [2, 97], [97]].map { Array(ChannelNames.unmarked(RoomName($0 as [UInt8]))) } == [
                [97], [97], [97],
            ]
        )
        #expect(UserKey(user: Array("1".utf8)).rawValue == 0xb56a_192b_7913_b04c)
    }

    @Test("a member keeps its fields, and is told apart by its data and by when it came")
    func members() throws {
        func make(since: Timestamp) -> PresenceMember {
            PresenceMember(client: [1], user: [2, 2], info: [3], roomInfo: [4], since: since)
        }
        let first = make(since: 7)
        let later = make(since: 1 << 60)
        let changed = try PresenceMember(decoding: first.with(data: [5]).bytes)
        let fields = [changed.client, changed.user, changed.info, changed.roomInfo, changed.data]
        #expect(fields == [[1], [2, 2], [3], [4], [5]])
        #expect(changed.since == 7)
        #expect(changed.id == later.id)
        #expect([changed, later].map(first.isSameVisit) == [true, false])
        #expect([changed, later].map(first.isEquivalent) == [false, true])
        #expect(throws: DecodeError.self) { try PresenceMember(decoding: first.bytes.dropLast()) }
        let query = PresenceQuery(room: room, limit: .max, bytes: .max)
        #expect(query.limit == PresenceQuery.limitMax)
        #expect(query.bytes == PresenceQuery.bytesMax)
        let rows = TableQuery(room: room, limit: .max, bytes: .max)
        let figures: [Int] = [query.limit, query.bytes, rows.limit, rows.bytes, first.weight]
        #expect(figures == [1000, 262_144, 1000, 524_288, 117])
    }
}
