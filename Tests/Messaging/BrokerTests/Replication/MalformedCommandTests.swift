import Broker
import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

/// An entry that cannot be decoded stops every replica, so nothing from another node may lead to one.
@Suite(.ownThread(nice: 5)) struct MalformedCommandTests {
    @Test("an owner logs no malformed command of another node, and takes the stream once it is sent intact")
    func stream() throws {
        let cluster = try MiniCluster(partitions: 1) { $0.keyPartitions = 1 }
        cluster.run(milliseconds: 3000)
        let (roomOwner, keyOwner) = (try #require(cluster.owner(of: "room")), try #require(cluster.keyOwner()))
        let (publisher, writer) = (
            MiniClient(cluster, on: roomOwner % 3 + 1), MiniClient(cluster, on: keyOwner % 3 + 1)
        )
        var attempts: [PartitionID: Set<UInt32>] = [:]
        cluster.change = { _, message in
            guard case .publish(var stream) = message else { return }
            if attempts[stream.partition] == nil { stream.commands[0] = [0x7f] }
            attempts[stream.partition, default: []].insert(stream.attempt)
            message = .publish(stream)
        }
        for text in ["a", "b"] {
            publisher.publish("room", text)
            writer.execute("APPEND key \(text)")
            cluster.run(milliseconds: 100)
        }
        #expect(attempts.values.map(\.count) == [1, 1], "the relays are not made to try again immediately")
        cluster.run(milliseconds: 3000)
        #expect(!cluster.decisions.contains { if case .end = $0.1 { true } else { false } })
        publisher.subscribe("room", SubscribeOptions(fromBeginning: true))
        let read = writer.execute("GET key", isReadOnly: true)
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [publisher, writer])
        #expect(publisher.received["room"]?.map(\.text) == ["a", "b"])
        #expect(writer.reply(read) == "$2\r\nab\r\n")
    }

    @Test("a command for a room is well-formed exactly if replicas can apply it")
    func roomCommands() {
        let room = RoomName("room")
        let commands: [[UInt8]] = [
            PublishCommand(room: room, body: [1, 49]).encoded(),
            PublishCommand(room: room, idempotencyKey: [7], body: [1, 49], author: Author(.backend)).encoded(),
            RoomOperation.cancel(room, id: [7]).encoded(), RoomPart(room: room, epoch: 1, first: 1).encoded(),
        ]
        for command in commands.flatMap(variants) {
            var entry = RoomEntryWriter(timestamp: 1)
            entry.publish(relay: RelayID(rawValue: 1), sequence: 1, acknowledgedBelow: 1, command: command[...])
            #expect(RoomEntryWriter.isWellFormed(command[...]) == applies(entry), "\(command)")
        }
    }

    @Test("a batch for keys is well-formed exactly if it can be decoded")
    func keyBatches() {
        var (batch, empty) = (KeyBatch(kind: .commands), KeyBatch(kind: .commands))
        let watch = KeyBatch.Watch(database: 0, key: [2], version: 3)
        batch.items = [.command(database: 0, arguments: [[1]]), .transaction(watches: [watch], commands: [(0, [[1]])])]
        empty.items = [.command(database: 0, arguments: [])]
        for bytes in [batch, empty, KeyBatch(kind: .done, tickets: [1])].flatMap({ variants(of: $0.encoded()) }) {
            let isDecoded = bytes.withUnsafeBytes { (try? KeyBatch(decoding: $0)) != nil }
            let isWellFormed = bytes.withUnsafeBytes(KeyBatch.isWellFormed)
            #expect(isWellFormed == isDecoded, "\(bytes)")
        }
    }

    @Test("names that fit into a message between nodes but not into the log are left out of entries")
    func longNames() {
        let (long, position) = ([UInt8](repeating: 97, count: 3000), Position(epoch: 1, offset: 0))
        var entry = RoomEntryWriter(timestamp: 1)
        entry.cursors([CursorUpdate(room: RoomName(long), consumer: [1], position: position)])
        entry.cursors([CursorUpdate(room: RoomName("room"), consumer: long, position: position)])
        entry.end([], told: [RoomName(long)])
        #expect(applies(entry))
    }

    /// The bytes, each of their prefixes, and the bytes with one too many.
    private func variants(of bytes: [UInt8]) -> [[UInt8]] {
        (0...bytes.count + 1).map { Array((bytes + [0xff]).prefix($0)) }
    }

    private func applies(_ entry: RoomEntryWriter) -> Bool {
        var (state, effects) = (PartitionState(partition: PartitionID(0)), [PartitionState.Effect]())
        return (try? state.apply(index: 1, data: entry.bytes, into: &effects)) != nil
    }
}
