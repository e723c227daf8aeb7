import BackupFormat
import Broker
import Keys
import LogStorage
import PeerProtocol
import Primitives
import Rooms

/// Reads the logs that a restore has put together. No node runs on them, so nothing in them expires.
package struct RestoredLogs<D: Disk>: Sendable {
    private let readBytes = 1 << 20
    private let store: LogStore<D>
    private let cut: ClusterCut

    package init(_ store: LogStore<D>, _ cut: ClusterCut) {
        self.store = store
        self.cut = cut
    }

    /// Calls `body` for the entries `first...last` until it returns false.
    func readEntries(of group: GroupID, _ first: LogIndex, _ last: LogIndex, _ body: (Entry) throws -> Bool) throws {
        var next = first
        while next <= last {
            let entries = try store.read(group: group, from: next, upTo: last, maxBytes: readBytes)
            guard !entries.isEmpty else { throw missingEntry(of: group, at: next) }
            for entry in entries { guard try body(entry) else { return } }
            next += LogIndex(entries.count)
        }
    }

    private func missingEntry(of group: GroupID, at index: LogIndex) -> RestoreRefusal {
        RestoreRefusal("entry \(index) is missing from the log of \(group): see `vencejo log check`")
    }

    package func hasRooms(_ partition: PartitionID) -> Bool { Int(partition.rawValue) < cut.partitions }

    /// Applies a partition's log up to `end`.
    package func state(of partition: PartitionID, upTo end: LogIndex) throws -> SnapshotState {
        let group = GroupID(partition: partition)
        let snapshot = try store.newestSnapshot(group: group)
        func replay<Effect>(_ apply: (Entry, inout [Effect]) throws -> Void) throws {
            var effects: [Effect] = []
            try readEntries(of: group, (snapshot?.descriptor.index ?? 0) + 1, end) { entry in
                if entry.kind == .command { try apply(entry, &effects) }
                effects.removeAll(keepingCapacity: true)
                return true
            }
        }
        if hasRooms(partition) {
            var rooms = PartitionState(partition: partition, tailBytesMax: 0)
            if let snapshot {
                rooms = try PartitionState(partition: partition, snapshot: snapshot.state, tailBytesMax: 0)
            }
            try replay { try rooms.apply(index: $0.index, data: $0.data, into: &$1) }
            rooms.skip(to: end)
            return .rooms(rooms)
        }
        let share = KeyShare(partition: Int(partition.rawValue) - cut.partitions, of: cut.keyPartitions)
        var keys = KeyPartition(partition: partition, share: share)
        if let snapshot { keys = try KeyPartition(partition: partition, snapshot: snapshot.state, share: share) }
        try replay { try keys.apply(index: $0.index, data: $0.data, into: &$1) }
        return .keys(keys)
    }

    /// Applies the control group's log up to `end`, and makes `node` the only member.
    package func cluster(upTo end: LogIndex, foundedBy node: ClusterNode, at now: Timestamp) throws -> RestoredCluster {
        let snapshot = try store.newestSnapshot(group: .control)
        var entries: [Entry] = []
        try readEntries(of: .control, (snapshot?.descriptor.index ?? 0) + 1, end) { entry in
            entries.append(entry)
            return true
        }
        return try RestoredCluster(cut, snapshot: snapshot?.state ?? [], entries: entries, node: node, time: now)
    }

    package func lacksMessages(of state: PartitionState) -> Bool {
        state.logFloor < store.retained(group: GroupID(partition: state.partition)).firstIndex
    }

    /// For a state that lacks messages, returns the time of the first later one that does not. Nil if there is none.
    package func nextCompleteTime(after state: PartitionState) throws -> Timestamp? {
        let group = GroupID(partition: state.partition)
        let last = min(store.retained(group: group).lastIndex, cut[group]?.index ?? 0)
        var (state, effects) = (state, [PartitionState.Effect]())
        try readEntries(of: group, state.applied + 1, last) { entry in
            if entry.kind == .command { try state.apply(index: entry.index, data: entry.data, into: &effects) }
            effects.removeAll(keepingCapacity: true)
            return lacksMessages(of: state)
        }
        return lacksMessages(of: state) ? nil : state.now
    }

    /// Returns the next page of the messages that a room has retained. It is empty at the end.
    package func messages(of room: RoomName, in state: PartitionState, from offset: UInt64) throws -> [Publication] {
        switch state.read(room, from: offset, limit: 4096, maxBytes: readBytes) {
        case .publications(let publications): return publications
        case .log(var scan):
            let group = GroupID(partition: state.partition)
            while !scan.isComplete {
                let wanted = scan.wanted(upTo: state.applied)
                let entries = try store.read(group: group, each: wanted, maxBytes: readBytes)
                guard !entries.isEmpty else { throw missingEntry(of: group, at: scan.index) }
                for entry in entries { while !scan.isComplete, entry.index == scan.index { try scan.consume(entry) } }
            }
            return scan.publications
        }
    }

    /// Returns a partition's last entry written at or before `until`, which the backups must cover.
    func lastEntry(of partition: PartitionID, upTo end: LogIndex, until: Timestamp) throws -> LogIndex {
        let group = GroupID(partition: partition)
        var timeline = PartitionTimeline(hasRooms: hasRooms(partition))
        var last: LogIndex = 0
        if let snapshot = try store.newestSnapshot(group: group) {
            timeline.add(snapshot: snapshot.state)
            last = snapshot.descriptor.index
        }
        try readEntries(of: group, last + 1, end) { entry in
            timeline.add(entry)
            guard timeline.newest <= until else { return false }
            last = entry.index
            return true
        }
        return last
    }
}
