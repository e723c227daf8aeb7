import BackupFormat
import BackupLogs
import Broker
import Hubs
import Keys
import LogFormat
import LogStorage
import Primitives
import Rooms
import ServerKit
import TestKit
import Testing

@Suite(.ownThread) struct RestoredKeysTests {
    /// A log entry that begins a key partition, and runs these commands.
    private func keyEntry(stream: UInt64, _ lines: [String]) -> Entry {
        var batch = KeyBatch(kind: .commands)
        for line in lines {
            let words: [[UInt8]] = line.split(separator: " ").map { Array($0.utf8) }
            batch.items.append(.command(database: 0, arguments: words))
        }
        var writer = KeyEntryWriter(timestamp: 1000, randomSeed: 1)
        writer.begin(seed: 1)
        writer.level(KeyCommands.all.newestLevel)
        writer.stream(stream, StoredChannels())
        writer.batch(relay: RelayID(rawValue: 1), sequence: 0, acknowledgedBelow: 0, batch.encoded()[...])
        return Entry(term: 1, index: 1, data: writer.bytes)
    }

    /// Merges two key partitions that have run `lines`, the second one without SET. Room `a` has its first message
    /// already. Returns the payloads of that room.
    private func merge(_ lines: [String]) throws -> [String] {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        let former = try LogStore.open(disk: PosixDisk(), directory: folder.path + "/former", seed: 1).store
        defer { try? former.close() }
        let store = try LogStore.open(disk: PosixDisk(), directory: folder.path + "/new", seed: 1).store
        defer { try? store.close() }
        let groups: [GroupID] = [0, 1, 2].map { (number: UInt32) in GroupID(partition: PartitionID(number)) }
        var command = Rooms.PublishCommand(room: RoomName("a"), body: MessageBody(payload: [49]).encoded()[...])
        command.forward = ForwardStamp(source: PartitionID(2), stream: 8, number: 1, previous: 0)
        var rooms = RoomEntryWriter(timestamp: 1000)
        rooms.publish(relay: RelayID(rawValue: 1), sequence: 0, acknowledgedBelow: 0, command: command.encoded()[...])
        try store.append([LogItem(group: groups[0], entries: [Entry(term: 1, index: 1, data: rooms.bytes)])])
        try former.append([LogItem(group: groups[1], entries: [keyEntry(stream: 7, lines)])])
        let second: [String] = lines.filter { !$0.hasPrefix("SET") }
        try former.append([LogItem(group: groups[2], entries: [keyEntry(stream: 8, second)])])
        let cut = ClusterCut(
            cluster: "shop",
            time: 1000,
            featureLevel: FeatureLevel.newest,
            partitions: 1,
            keyPartitions: 2,
            groups: groups.map { GroupCut(group: $0, index: 1, term: 1) },
            leaders: []
        )
        let hub = HubSettings(map: PartitionMap(partitions: 1), namespaces: NamespaceTable([NamespacePolicy()]))
        let ends: [GroupID: LogIndex] = [groups[0]: 1, groups[1]: 1, groups[2]: 1]
        var keys = RestoredKeys(from: former, into: store, cut, ends: ends, hub: hub, seed: 1)
        try keys.write(partitions: 1, on: NodeID(1))
        #expect(keys.ends[groups[2]] == nil)
        let logs = RestoredLogs(store, cut)
        guard case .rooms(let state) = try logs.state(of: PartitionID(0), upTo: keys.ends[groups[0]] ?? 0) else {
            return []
        }
        return try logs.messages(of: RoomName("a"), in: state, from: 1).map { (message: Publication) -> String in
            String(decoding: try MessageBody(decoding: message.body).payload, as: UTF8.self)
        }
    }

    @Test("the waiting messages of dissolved key partitions reach their room exactly once")
    func messages() throws {
        let payloads: [String] = try merge([".publish a 1", ".publish a 2"])
        #expect(payloads == ["1", "1", "2", "2"])
    }

    @Test("fewer key partitions are refused if they would evict keys")
    func eviction() {
        let lines: [String] = ["SET a 1", ".configure maxmemory 1 maxmemory-policy allkeys-lru"]
        let failure: String = BackupSample.failure { try merge(lines) }
        #expect(failure.contains("keys.max_memory"))
    }
}
