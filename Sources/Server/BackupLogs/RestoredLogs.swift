import BackupFormat
import Broker
import Keys
import LogFormat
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
    ///
    /// - Parameter keyPartitions: their new number, if it changes.
    package func cluster(
        upTo end: LogIndex,
        foundedBy node: ClusterNode,
        at now: Timestamp,
        keyPartitions: Int? = nil
    ) throws -> RestoredCluster {
        let snapshot = try store.newestSnapshot(group: .control)
        var entries: [Entry] = []
        try readEntries(of: .control, (snapshot?.descriptor.index ?? 0) + 1, end) { entry in
            entries.append(entry)
            return true
        }
        return try RestoredCluster(
            cut,
            snapshot: snapshot?.state ?? [],
            entries: entries,
            node: node,
            time: now,
            keyPartitions: keyPartitions
        )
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
                try scan.consume(entries)
            }
            return scan.publications
        }
    }

    /// Returns the next page of a room's folded messages, in the order of their offsets. It is empty at the end.
    package func foldedMessages(of room: RoomName, in state: PartitionState, from offset: UInt64, at time: Timestamp)
        throws -> [Publication]
    {
        let group = GroupID(partition: state.partition)
        var page = state.readFolded(room, .offsets, from: offset, limit: 4096, maxBytes: readBytes, at: time)
        while let first = page.wanted.first {
            let entries = try store.read(group: group, each: page.wanted, maxBytes: readBytes)
            guard entries.first?.index == first else { throw missingEntry(of: group, at: first) }
            for entry in entries { try page.consume(entry) }
        }
        return page.publications
    }

    /// Replaces a partition's log after `end` with the erasures that it lacks there. Returns the new end.
    package func applyErasures(of ledger: ErasureLedger, to partition: PartitionID, after end: LogIndex) throws
        -> LogIndex
    {
        let group = GroupID(partition: partition)
        guard case .rooms(var rooms) = try state(of: partition, upTo: end) else { return end }
        let refusal = RestoreRefusal(
            "\(group) has had too many erasures since that time to apply them all: leave out the backups after the "
                + "first one that covers that time, and erase again afterwards"
        )
        guard !ledger.lacksRecords(after: rooms) else { throw refusal }
        let (term, relay) = (RestoredCluster.firstTerm(after: cut) - 1, RelayID(rawValue: SplitMix64.mix(cut.time)))
        var entries: [Entry] = []
        for planned in try operations(for: ledger.records(after: rooms), in: rooms) {
            guard let operation = rooms.acceptedForm(ofLaterErasure: planned) else {
                throw RestoreRefusal(
                    "\(planned.room) has a message that may contain an edit which was erased later: leave out the "
                        + "backups after the first one that covers that time, and repeat the later erasures afterwards"
                )
            }
            let number = UInt64(entries.count) + 1
            var batch = RoomEntryWriter(timestamp: rooms.now)
            batch.publish(relay: relay, sequence: number, acknowledgedBelow: number, command: operation.encoded()[...])
            var effects: [PartitionState.Effect] = []
            try rooms.apply(index: end + number, data: batch.bytes, into: &effects)
            guard case .published(_, _, _, let outcome, _)? = effects.last,
                outcome != .changeRefused(.tooManyErasures)
            else { throw refusal }
            entries.append(Entry(term: term, index: end + number, data: batch.bytes))
        }
        if !entries.isEmpty { try store.append([LogItem(group: group, entries: entries)]) }
        return end + LogIndex(entries.count)
    }

    /// A user's messages that had expired when they were erased may be retained in this state, so it is searched.
    private func operations(for records: [ErasureRecord], in older: PartitionState) throws -> [RoomOperation] {
        var (rooms, result) = (older, [RoomOperation]())
        for record in records {
            var scope = record.scope
            if case .messages = scope { scope = .messages(rooms.offsets(erasedBy: record)) }
            result.append(.erase(record.room, scope, epoch: 0))
        }
        let users = ErasureFilter(records.filter(\.isOfUser))
        guard users.hasUsers else { return result }
        for room in rooms.roomNames.sorted(by: RoomName.precedes) {
            let erased = users.messages(of: room, in: rooms)
            var found = Set(users.removedMessages(of: room, in: rooms))
            func search(_ read: (_ from: UInt64) throws -> [Publication]) rethrows {
                var page = try read(1)
                while let last = page.last {
                    found.formUnion(page.filter { erased.covers($0) }.map(\.messageOffset))
                    page = try read(last.offset + 1)
                }
            }
            try search { try messages(of: room, in: rooms, from: $0) }
            // Folded messages and rows can outlive their publications.
            try search { try foldedMessages(of: room, in: rooms, from: $0, at: 0) }
            let rows = rooms.table(of: room).page(after: [], limit: .max, bytes: .max, at: 0).publications
            found.formUnion(rows.filter { erased.covers($0) }.map(\.messageOffset))
            let offsets = found.sorted()
            for start in stride(from: 0, to: offsets.count, by: ErasureScope.offsetsMax) {
                let part = Array(offsets[start...].prefix(ErasureScope.offsetsMax))
                result.append(.erase(room, .messages(part), epoch: 0))
            }
        }
        return result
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
