import Glibc
import Locks
import LogFormat
import Primitives

/// A new incarnation of a group's log. It is on disk, but the write-ahead log does not refer to it yet.
struct PreparedLog: Sendable {
    var log: GroupLog
}

/// Changes to the whole log of a group. The maintenance side prepares a change, one durable write-ahead record puts it
/// into effect, and then the maintenance side removes the old files.
extension LogStore {
    /// Replaces a group's log by a leader's snapshot and the entries that came with it. Durable on return.
    ///
    /// `entries` are consecutive and end where the leader's log ended. They may begin below the snapshot's index, so
    /// that clients can read old messages, and must reach at least up to it, or be empty. `previousTerm` is the term of
    /// the entry before the first one, or 0 if unknown. The group is no longer faulty afterwards.
    ///
    /// If the group has an incoming log (`appendIncoming`), `entries` are the rest of it.
    package func installSnapshot(
        group: GroupID,
        descriptor: SnapshotDescriptor,
        state content: [UInt8],
        entries: [Entry],
        previousTerm: Term = 0
    ) throws(StorageError) {
        let prepared = try prepareInstall(group, descriptor, content, entries, previousTerm: previousTerm)
        do throws(StorageError) {
            try commitInstall(prepared)
        } catch {
            abandon(prepared, error)
            throw error
        }
        try removeOtherIncarnations(group, than: prepared.log.incarnation)
    }

    /// Removes a group's log and snapshots after a committed command has removed the replica from this node. Term and
    /// vote are kept.
    package func discardGroup(group: GroupID) throws(StorageError) {
        let incarnation = try commitDiscard(group)
        try removeOtherIncarnations(group, than: incarnation)
    }

    /// Applies retention: drops the segments that are completely below `below`, but no entry above the newest snapshot.
    /// Returns the first index that is left.
    @discardableResult
    package func dropLog(group: GroupID, below: LogIndex) throws(StorageError) -> LogIndex {
        if try commitFloor(group, below) { try removeDropped(group) }
        return retained(group: group).firstIndex
    }

    // MARK: - Commit (writer's side)

    func commitInstall(_ prepared: PreparedLog) throws(StorageError) {
        let log = prepared.log
        let (slot, hardState) = try locked { (state) throws(StorageError) in
            try state.checkUsable()
            let slot = state.slot(of: log.group)
            return (slot, state.groups[slot].hardState)
        }
        try writeStaged()
        // Term and vote outlive the log. This record repeats them, so that they survive if older records become
        // unreadable.
        let item = ItemHead(
            group: log.group,
            incarnation: log.incarnation,
            hardState: hardState,
            floor: log.floor,
            // A restored group may not have a snapshot yet. Its log then starts with its first entry.
            change: log.snapshots.isEmpty ? nil : .newIncarnation
        )
        let floor = shared.withLock { $0.groups[slot].floor }
        do throws(StorageError) {
            stage(change: item, slot: slot)
            try writeStaged()
            // If the sync finds the disk full, the old log stays in effect.
            _ = try sync()
        } catch {
            shared.withLock { $0.groups[slot].floor = floor }
            throw error
        }
        shared.withLock { $0.replaceLog(slot, with: log) }
    }

    func commitDiscard(_ group: GroupID) throws(StorageError) -> UInt64 {
        try writeStaged()
        let (slot, log) = try locked { (state) throws(StorageError) in
            try state.checkUsable()
            let slot = try state.known(group)
            return (slot, state.groups[slot])
        }
        var kept = log.hardState
        kept.commit = 0
        let incarnation = log.incarnation + 1
        try commit(
            ItemHead(group: group, incarnation: incarnation, hardState: kept, change: .discarded),
            slot: slot
        )
        shared.withLock { $0.holdsDropped = true }
        return incarnation
    }

    /// Stores a new retention floor durably. Returns false if there is nothing below it.
    func commitFloor(_ group: GroupID, _ below: LogIndex) throws(StorageError) -> Bool {
        let (slot, log) = try locked { (state) throws(StorageError) in
            try state.checkUsable()
            let slot = try state.known(group)
            return (slot, state.groups[slot])
        }
        let floor = min(below, log.snapshotIndex + 1)
        // A floor inside the first segment removes no file yet, but `clean` may trim that segment.
        guard floor > log.first else { return false }
        guard floor > log.floor else { return true }
        try commit(ItemHead(group: group, incarnation: log.incarnation, floor: floor), slot: slot)
        return true
    }

    private func commit(_ item: ItemHead, slot: Int) throws(StorageError) {
        try writeStaged()
        stage(change: item, slot: slot)
        try writeStaged()
        _ = try sync()
    }

    // MARK: - Clean up (maintenance side)

    /// Removes the files of a prepared log whose record could not be written. If the record may have reached the disk,
    /// the files stay, and the next start decides.
    func abandon(_ prepared: PreparedLog, _ error: StorageError) {
        // After a failed sync, the record may still have reached the disk.
        guard case .full(let cause) = error, cause.operation != .synchronize else { return }
        checkUnused(prepared.log.group, prepared.log.incarnation)
        try? disk.removeAll(in: directory.group(prepared.log.group, prepared.log.incarnation))
    }

    private func checkUnused(_ group: GroupID, _ incarnation: UInt64) {
        let current = shared.withLock { state in state.slots[group].map { state.groups[$0].incarnation } }
        invariant(incarnation != current, "a log in use is never removed", "group \(group), incarnation \(incarnation)")
    }

    func removeDropped(_ group: GroupID) throws(StorageError) {
        let (folder, replaced, names) = try locked { (state) throws(StorageError) in
            let slot = try state.known(group)
            // A crash could bring back replaced entries until their replacement is durable, so no segment may go before
            // that. The next call removes them.
            guard state.replacementsAreDurable else { return ("", [String](), [String]()) }
            let replaced = state.takeObsolete(slot)
            let names = state.groups[slot].drop(below: state.groups[slot].floor)
            state.statistics.segmentsDropped += UInt64(names.count)
            state.holdsDropped = true
            return (
                self.directory.group(group, state.groups[slot].incarnation),
                replaced,
                names + state.groups[slot].dropSnapshots()
            )
        }
        // Remove segments with replaced entries first. Example: a new leader has replaced the entries from 80 on, and
        // the log is dropped below 92. A segment that still has the old entries from 111 on would be mistaken for the
        // rest of the log at the next start.
        try removeDurably(replaced, in: folder)
        // Oldest first, so that the remaining segments are contiguous after a crash.
        try remove(names, in: folder)
    }

    func removeDurably(_ names: [String], in folder: String) throws(StorageError) {
        guard !names.isEmpty else { return }
        try remove(names, in: folder)
        try maintain { () throws(DiskError) in try disk.synchronizeDirectory(folder) }
    }

    private func remove(_ names: [String], in folder: String) throws(StorageError) {
        for name in names {
            try maintain { () throws(DiskError) in
                do throws(DiskError) {
                    try disk.removeGradually("\(folder)/\(name)")
                } catch  where error.code == ENOENT {}
            }
        }
    }

    /// Removes the files of older incarnations. If the disk is full, some may stay until the next start removes them:
    /// the record that replaced them is durable.
    func removeOtherIncarnations(_ group: GroupID, than incarnation: UInt64) throws(StorageError) {
        do throws(StorageError) {
            try maintain { () throws(DiskError) in
                for name in try disk.list(directory.groups) {
                    guard let found = DataDirectory.parseGroup(name), found.group == group,
                        found.incarnation < incarnation
                    else { continue }
                    checkUnused(group, found.incarnation)
                    try disk.removeAll(in: "\(directory.groups)/\(name)")
                }
                try disk.synchronizeDirectory(directory.groups)
            }
        } catch {
            guard case .full = error else { throw error }
        }
    }
}
