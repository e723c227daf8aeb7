import Glibc
import Locks
import Primitives

/// A group's entries below an index are being removed from all files.
struct Purge: Sendable {
    let incarnation: UInt64
    let below: LogIndex
    /// The write-ahead file that was active when the purge began. No later one is given these entries.
    let file: UInt64
}

/// Purging is retention without its delays and exceptions, and with a check at the end.
extension LogStore {
    /// Takes a step towards removing a group's entries below an index, its snapshots before them, and its former logs.
    /// Returns true once they are durably gone from all files. Until then, call it again after some `flushStep`s.
    ///
    /// - Parameter below: at most the index after the newest snapshot. 0 for a group that was discarded.
    package func purge(group: GroupID, below: LogIndex) throws(StorageError) -> Bool {
        if try beginPurge(group, below: below) { try removeDropped(group) }
        return try finishPurge(group, below: below)
    }

    /// Belongs to the writer's side. Returns true if `removeDropped` has work to do.
    func beginPurge(_ group: GroupID, below: LogIndex) throws(StorageError) -> Bool {
        guard shared.withLock({ $0.slots[group] != nil }) else { return false }
        let hasDropped = try commitFloor(group, below)
        if shared.withLock({ $0.notePurge(of: group, below: below) }) { try clean() }
        return hasDropped
    }

    /// Belongs to the maintenance side.
    func finishPurge(_ group: GroupID, below: LogIndex) throws(StorageError) -> Bool {
        // An incoming log may have what is being purged, and would be removed as a leftover.
        guard shared.withLock({ $0.incoming[group] == nil }) else { return false }
        guard shared.withLock({ $0.slots[group] != nil }) else { return true }
        guard let found = shared.withLock({ $0.takeLeftovers(of: group, below: below) }) else { return false }
        let folder = directory.group(group, found.incarnation)
        try removeDurably(found.names, in: folder)
        // The directories have the last word, because a removal may have failed, and damaged files are in no list.
        let own = DataDirectory.groupName(group, found.incarnation)
        try removeLeftovers(in: directory.wal) { $0.hasSuffix(".damaged") }
        try removeLeftovers(in: directory.groups) { $0 != own && DataDirectory.parseGroup($0)?.group == group }
        try removeLeftovers(in: folder) { name in
            if let segment = DataDirectory.parseSegment(name) { return segment.first < below }
            if let snapshot = DataDirectory.parseSnapshot(name) { return snapshot.index + 1 < below }
            return false
        }
        return true
    }

    private func removeLeftovers(in folder: String, where isLeftover: (String) -> Bool) throws(StorageError) {
        try maintain { () throws(DiskError) in
            let names: [String]
            do throws(DiskError) {
                names = try disk.list(folder)
            } catch {
                guard error.code == ENOENT else { throw error }
                return
            }
            for name in names where isLeftover(name) { try disk.removeAll(in: "\(folder)/\(name)") }
            try disk.synchronizeDirectory(folder)
        }
    }
}

extension LogState {
    /// Returns true if a new write-ahead file is due. That takes a second call, so that groups share one.
    fileprivate mutating func notePurge(of group: GroupID, below: LogIndex) -> Bool {
        guard let slot = slots[group] else { return false }
        if groups[slot].first < below { mayCut = true }
        let incarnation = groups[slot].incarnation
        guard let known = purges[group], known.incarnation == incarnation, known.below == below else {
            let file = active?.sequence ?? sealed.last?.sequence ?? 0
            purges[group] = Purge(incarnation: incarnation, below: below, file: file)
            return false
        }
        guard cleanFrom <= known.file, !sealed.contains(where: { $0.mustErase }) else { return false }
        holdsDropped = true
        return true
    }

    /// Returns the group's files that are no longer in use, or nil while one in use may have purged entries.
    fileprivate mutating func takeLeftovers(of group: GroupID, below: LogIndex)
        -> (incarnation: UInt64, names: [String])?
    {
        guard let slot = slots[group], let purge = purges[group], cleanFrom > purge.file, replacementsAreDurable,
            below == 0 ? groups[slot].last == 0 : groups[slot].first >= below
        else { return nil }
        let obsolete = takeObsolete(slot)
        let snapshots = groups[slot].dropSnapshots()
        return (groups[slot].incarnation, obsolete + snapshots)
    }
}
