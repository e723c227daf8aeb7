import BackupFormat
import BackupLogs
import LogStorage
import Primitives
import Rooms
import TestKit
import Testing

@Suite struct RestoredLogTests {
    @Test("a log that lacks messages of its snapshot is complete once they are gone", arguments: [2, 3] as [LogIndex])
    func missingMessages(cut: LogIndex) throws {
        let (room, group) = (RoomName("room"), GroupID(partition: PartitionID(0)))
        let commands = [
            PublishCommand(room: room, body: [1, 49]).encoded(), PublishCommand(room: room, body: [1, 50]).encoded(),
            RoomOperation.clear(room).encoded(),
        ]
        let entries = zip(LogIndex(1)..., commands).map { index, command -> Entry in
            var writer = RoomEntryWriter(timestamp: index * 1000)
            writer.publish(relay: RelayID(rawValue: 1), sequence: index, acknowledgedBelow: 1, command: command[...])
            return Entry(term: 1, index: index, data: writer.bytes)
        }
        var (state, effects) = (PartitionState(partition: PartitionID(0)), [PartitionState.Effect]())
        try state.apply(index: 1, data: entries[0].data, into: &effects)

        let directory = try TemporaryDirectory()
        defer { withExtendedLifetime(directory) {} }
        let store = try LogStore.open(disk: PosixDisk(), directory: directory.path + "/data", seed: 1).store
        defer { try? store.close() }
        try store.installSnapshot(
            group: group,
            descriptor: SnapshotDescriptor(index: 1, term: 1, membership: Membership(voters: [NodeID(1)])),
            state: state.encodeSnapshot(),
            entries: Array(entries[1...]),
            previousTerm: 1
        )
        let whole = ClusterCut(
            cluster: "test",
            time: cut * 1000,
            featureLevel: FeatureLevel.newest,
            partitions: 1,
            keyPartitions: 0,
            groups: [GroupCut(group: group, index: cut, term: 1)],
            leaders: ["n1"]
        )
        let logs = RestoredLogs(store, whole)
        #expect(logs.lacksMessages(of: state))
        #expect(try logs.nextCompleteTime(after: state) == (cut == 3 ? 3000 : nil))
    }
}
