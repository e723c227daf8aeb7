import Primitives
import Rooms
import Testing

@Suite struct RoomUsageTests {
    @Test("a room's usage is its retained messages, its table and its schedule, and not those of other rooms")
    func usage() throws {
        var partition = try Partition(namespaces: [NamespacePolicy(retentionCount: 2)])
        try partition.entry { $0.adopt(format: PartitionFormat.newest) }
        try partition.publish("plain", ["1", "2", "3", "4", "5"])
        let logBytes = partition.state.retainedBytes
        var row = MessageBody(payload: [UInt8](repeating: 49, count: 1000)[...])
        let later = ScheduledMessage(id: [1], due: 0, body: row.encoded())
        _ = try partition.send(RoomOperation.schedule(RoomName("later"), later, delay: 5).encoded())
        row.key = [1]
        _ = try partition.send(PublishCommand(RoomName("table"), row, TableTerms()).encoded())

        let usages = ["plain", "table", "later", "none"].map { RoomUsage(of: RoomName($0), in: &partition.state) }
        #expect(usages.map(\.messages) == [2, 1, 0, 0])
        #expect(usages.map(\.logBytes) == [logBytes, partition.state.retainedBytes - logBytes, 0, 0])
        #expect(usages.map { $0.tableBytes / 1000 } == [0, 1, 0, 0])
        #expect(usages.map { $0.scheduledBytes / 1000 } == [0, 0, 1, 0])
    }
}
