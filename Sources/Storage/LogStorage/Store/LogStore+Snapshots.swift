import Locks
import LogFormat
import Primitives

extension LogStore {
    /// Stores a snapshot of a state machine, durable on return, and removes all but the newest `snapshotsKept`.
    package func saveSnapshot(
        group: GroupID,
        descriptor: SnapshotDescriptor,
        state content: [UInt8]
    ) throws(StorageError) {
        try saveSnapshot(group: group, descriptor: descriptor) { take in take(content) }
    }

    /// Stores a snapshot that `encode` hands over piece by piece.
    package func saveSnapshot(
        group: GroupID,
        descriptor: SnapshotDescriptor,
        encode: SnapshotFile.Encode
    ) throws(StorageError) {
        let file = try beginSnapshot(group: group, descriptor: descriptor)
        try endSnapshot(file, file.write(encode))
    }

    /// The file that is to be written for a snapshot. Any thread may write it.
    func beginSnapshot(group: GroupID, descriptor: SnapshotDescriptor) throws(StorageError) -> SnapshotFile {
        let incarnation = try locked { (state) throws(StorageError) in
            try state.checkUsable()
            return state.groups[try state.known(group)].incarnation
        }
        let folder = try groupDirectory(group, incarnation)
        return SnapshotFile(disk, folder: folder, group: group, incarnation: incarnation, descriptor: descriptor)
    }

    /// Registers a written snapshot, or throws the error of a failed write.
    func endSnapshot(_ file: SnapshotFile, _ outcome: Result<Void, DiskError>) throws(StorageError) {
        try noteWritten(outcome)
        let kept = max(1, settings.snapshotsKept)
        let removable = shared.withLock { state -> [String] in
            guard let slot = state.slots[file.group], state.groups[slot].incarnation == file.incarnation else {
                return []
            }
            return state.groups[slot].addSnapshot(file.descriptor.index, file.descriptor.term, keeping: kept)
        }
        removeFiles(removable, in: file.folder)
    }

    func noteWritten(_ outcome: Result<Void, DiskError>) throws(StorageError) {
        try maintain { () throws(DiskError) in try outcome.get() }
        shared.withLock { $0.statistics.snapshotsWritten += 1 }
    }

    /// Reads the newest readable snapshot of a group. Returns nil if the group has no snapshots, and fails with
    /// `.corrupt` if all of them are damaged.
    package func newestSnapshot(
        group: GroupID
    ) throws(StorageError) -> (descriptor: SnapshotDescriptor, state: [UInt8])? {
        let (incarnation, names) = shared.withLock { state -> (UInt64, [String]) in
            guard let slot = state.slots[group] else { return (0, []) }
            let log = state.groups[slot]
            return (log.incarnation, log.snapshots.map { DataDirectory.snapshotName($0.index, $0.term) })
        }
        var damage: Damage?
        for name in names {
            switch disk.readSnapshot(directory, name, group: group, incarnation: incarnation) {
            case .success(let snapshot): return snapshot
            case .failure(.disk(let error)): throw StorageError(error)
            case .failure(.unsupported(let value)): throw .unsupported(file: name, value: value)
            case .failure(.damaged(let offset)):
                damage = damage ?? snapshotDamage(name, offset, group: group, incarnation: incarnation)
            }
        }
        if let damage { throw .corrupt(damage) }
        return nil
    }
}

func snapshotDamage(_ name: String, _ offset: Int, group: GroupID, incarnation: UInt64) -> Damage {
    Damage(
        .snapshot,
        file: "groups/\(DataDirectory.groupName(group, incarnation))/\(name)",
        offset: offset,
        groups: [group]
    )
}

extension Disk {
    /// Reads and verifies one snapshot file.
    func readSnapshot(
        _ directory: DataDirectory,
        _ name: String,
        group: GroupID,
        incarnation: UInt64
    ) -> Result<(descriptor: SnapshotDescriptor, state: [UInt8]), FileReadError> {
        let bytes: [UInt8]
        do throws(DiskError) {
            let limit = LogLimits.snapshotState + LogLimits.snapshotState / 64 + LogLimits.meta
            bytes = try contents(of: "\(directory.group(group, incarnation))/\(name)", limit: limit)
        } catch {
            return .failure(.disk(error))
        }
        do throws(DecodeError) {
            let read = try bytes.withBytes { (raw) throws(DecodeError) in
                try SnapshotFormat.decode(raw, group: group)
            }
            guard let named = DataDirectory.parseSnapshot(name), read.incarnation == incarnation,
                named.index == read.descriptor.index, named.term == read.descriptor.term
            else { return .failure(.damaged(offset: 0)) }
            return .success((read.descriptor, read.state))
        } catch {
            return .failure(FileReadError(error, at: 0))
        }
    }
}

extension GroupLog {
    /// Adds a durable snapshot. Returns the names of the snapshots that are no longer kept.
    mutating func addSnapshot(_ index: LogIndex, _ term: Term, keeping count: Int) -> [String] {
        snapshots.removeAll { $0.index == index && $0.term == term }
        let position = snapshots.firstIndex { $0.index < index } ?? snapshots.count
        snapshots.insert((index, term), at: position)
        let removed = snapshots.dropFirst(count).map { DataDirectory.snapshotName($0.index, $0.term) }
        snapshots.removeLast(removed.count)
        return removed
    }
}
