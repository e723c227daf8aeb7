import BackupFormat
import Broker
import Hubs
import Keys
import LogFormat
import LogStorage
import Primitives
import Rooms

/// Writes the keys of a backup into another number of partitions. One old and one new partition are in memory at a
/// time.
package struct RestoredKeys<D: Disk> {
    private let former: RestoredLogs<D>
    private let store: LogStore<D>
    private let cut: ClusterCut
    private let hub: HubSettings
    /// Between the terms of the backup and that of the new cluster.
    private let term: Term
    private var random: Xoshiro256
    /// The partitions of rooms that are known to apply what is appended to their logs.
    private var checked: Set<PartitionID> = []
    /// The last entry of each group.
    package private(set) var ends: [GroupID: LogIndex]

    /// - Parameters:
    ///   - former: has the backup's key partitions.
    ///   - store: has its other groups.
    package init(
        from former: LogStore<D>,
        into store: LogStore<D>,
        _ cut: ClusterCut,
        ends: [GroupID: LogIndex],
        hub: HubSettings,
        seed: UInt64
    ) {
        self.former = RestoredLogs(former, cut)
        self.store = store
        self.cut = cut
        self.hub = hub
        self.ends = ends
        term = RestoredCluster.firstTerm(after: cut) - 1
        random = Xoshiro256(seed: seed)
    }

    private func id(_ number: Int) -> PartitionID { PartitionID(UInt32(cut.partitions + number)) }

    private func load(_ number: Int) throws -> KeyPartition {
        let end = ends[GroupID(partition: id(number))] ?? 0
        guard case .keys(let keys) = try former.state(of: id(number), upTo: end) else {
            preconditionFailure("the partitions after those of rooms have keys")
        }
        return keys
    }

    /// Installs a snapshot for each of `count` partitions, with `node` as its only member.
    package mutating func write(partitions count: Int, on node: NodeID) throws {
        var plan = KeyRepartition(from: cut.keyPartitions, to: count)
        for number in 0..<cut.keyPartitions { plan.note(try load(number)) }
        let index: LogIndex = (ends.values.max() ?? 0) + 1
        let descriptor = SnapshotDescriptor(index: index, term: term, membership: Membership(voters: [node]))
        var source: KeyRepartition.Source?
        for number in 0..<count {
            var keys = plan.makePartition(id(number), number: number, index: index, seed: random.next())
            for old in plan.sources(of: number) {
                if source?.number != old {
                    source = nil
                    var state = try load(old)
                    source = plan.source(old, from: &state)
                    try deliverMessages(of: state)
                }
                if let source { keys.copyKeys(from: source) }
            }
            if count < cut.keyPartitions, keys.mustEvict {
                throw RestoreRefusal(
                    "with keys.partitions = \(count), a partition would have \(keys.keyspace.memoryEstimate) bytes and "
                        + "evict keys: raise keys.max_memory, which is per partition, and take another backup"
                )
            }
            let group = GroupID(partition: id(number))
            try store.installSnapshot(group: group, descriptor: descriptor, state: keys.encodeSnapshot(), entries: [])
        }
        for number in 0..<max(count, cut.keyPartitions) {
            ends[GroupID(partition: id(number))] = number < count ? index : nil
        }
    }

    /// Appends the messages that an old partition has yet to forward to the logs of their rooms. These recognize the
    /// ones that they have by the stamp, which names the old partition.
    private mutating func deliverMessages(of keys: KeyPartition) throws {
        let relay = RelayID(rawValue: random.next())
        var batches: [PartitionID: [[UInt8]]] = [:]
        let largest = RoomEntryWriter.commandBytesMax
        for entry in keys.keyspace.messages.entries(after: 0) {
            let message = ScriptMessage(entry, hub.channelNames)
            guard message.refusal(keyedRooms: hub.keyedRooms, largestCommand: largest) == nil else { continue }
            let stamp = message.stamp(from: keys.partition, previous: 0)
            let policy = hub.namespaces.policy(for: message.room)
            let command = policy.command(forwarding: message.body, to: message.room, stamp: stamp)
            let partition = hub.map.partition(of: command.room)
            let number = UInt64(batches[partition]?.count ?? 0) + 1
            var batch = RoomEntryWriter(timestamp: keys.now)
            batch.publish(relay: relay, sequence: number, acknowledgedBelow: number, command: command.encoded()[...])
            batches[partition, default: []].append(batch.bytes)
        }
        for (partition, list) in batches {
            let group = GroupID(partition: partition)
            var end: LogIndex = ends[group] ?? 0
            if checked.insert(partition).inserted { try check(partition, upTo: end) }
            // Each append stays far below the size of a record of the log.
            var entries = [Entry]()
            var bytes = 0
            for (row, data) in list.enumerated() {
                end += 1
                entries.append(Entry(term: term, index: end, data: data))
                bytes += data.count
                guard bytes >= 1 << 20 || row == list.count - 1 else { continue }
                try store.append([LogItem(group: group, entries: entries)])
                entries = []
                bytes = 0
            }
            ends[group] = end
        }
    }

    private func check(_ partition: PartitionID, upTo end: LogIndex) throws {
        guard case .rooms(let rooms) = try RestoredLogs(store, cut).state(of: partition, upTo: end),
            rooms.copy.loadStart == nil
        else {
            throw RestoreRefusal("\(partition) was still being copied from the primary: use a later backup")
        }
    }
}
