import Locks
import LogFormat
import Primitives

/// Builds a group's next incarnation, on the maintenance side. The retained log that comes with a leader's snapshot can
/// be far larger than memory, so it is written piece by piece, as an *incoming log* that nothing refers to yet.
extension LogStore {
    /// Appends to the incoming log, which the next `installSnapshot` continues. A failure or a restart drops it.
    package func appendIncoming(group: GroupID, entries: [Entry]) throws(StorageError) {
        guard let first = entries.first?.index else { return }
        let log = try extendNextLog(of: group, from: first, previousTerm: 0, by: entries) {
            (folder, isNew) throws(StorageError) in
            guard isNew else { return }
            let marker = "\(folder)/\(DataDirectory.incomingMarker)"
            try maintain { () throws(DiskError) in try disk.replace(marker, in: folder, with: []) }
        }
        shared.withLock { $0.incoming[group] = log }
    }

    /// Removes the group's incoming log, if it has one.
    package func dropIncoming(group: GroupID) throws(StorageError) {
        guard let log = shared.withLock({ $0.incoming.removeValue(forKey: group) }) else { return }
        try maintain { () throws(DiskError) in try disk.removeAll(in: directory.group(group, log.incarnation)) }
    }

    func prepareInstall(
        _ group: GroupID,
        _ descriptor: SnapshotDescriptor,
        _ content: [UInt8],
        _ entries: [Entry],
        previousTerm: Term
    ) throws(StorageError) -> PreparedLog {
        guard content.count <= LogLimits.snapshotState else {
            throw .tooLarge(field: "snapshot", size: content.count, limit: LogLimits.snapshotState)
        }
        let incoming = shared.withLock { $0.incoming[group] }
        let after = descriptor.index + 1
        let first = incoming?.first ?? entries.first?.index ?? after
        let last = entries.last?.index ?? incoming?.last ?? descriptor.index
        guard first <= after, last >= descriptor.index else {
            throw .notContiguous(group: group, first: first, last: last, given: after)
        }
        let before = first == after ? descriptor.term : previousTerm
        var log = try extendNextLog(of: group, from: first, previousTerm: before, by: entries) { _, _ in }
        try removingOnFailure(log) { (folder) throws(StorageError) in
            // Writing the snapshot syncs the folder, and with it this removal.
            if incoming != nil {
                try maintain { () throws(DiskError) in try disk.remove("\(folder)/\(DataDirectory.incomingMarker)") }
            }
            let incarnation = log.incarnation
            let file = SnapshotFile(
                disk,
                folder: folder,
                group: group,
                incarnation: incarnation,
                descriptor: descriptor
            )
            try noteWritten(file.write { take in take(content) })
        }
        log.snapshots = [(descriptor.index, descriptor.term)]
        return PreparedLog(log: log)
    }

    /// Takes the incoming log or begins a new one at `first`, calls `prepare` with its folder, and writes the entries.
    private func extendNextLog(
        of group: GroupID,
        from first: LogIndex,
        previousTerm: Term,
        by entries: [Entry],
        prepare: (_ folder: String, _ isNew: Bool) throws(StorageError) -> Void
    ) throws(StorageError) -> GroupLog {
        let incoming = shared.withLock { $0.incoming.removeValue(forKey: group) }
        var log: GroupLog
        if let incoming {
            log = incoming
        } else {
            log = try nextLog(of: group, from: first, previousTerm: previousTerm)
        }
        try removingOnFailure(log) { (folder) throws(StorageError) in
            try check(entries, follow: log)
            _ = try groupDirectory(group, log.incarnation)
            try prepare(folder, incoming == nil)
            try write(entries, to: &log)
        }
        return log
    }

    private func removingOnFailure(
        _ log: GroupLog,
        _ body: (_ folder: String) throws(StorageError) -> Void
    ) throws(StorageError) {
        let folder = directory.group(log.group, log.incarnation)
        do {
            try body(folder)
        } catch {
            try? disk.removeAll(in: folder)
            throw error
        }
    }

    private func nextLog(of group: GroupID, from first: LogIndex, previousTerm: Term) throws(StorageError) -> GroupLog {
        guard first > 0 else { throw .notContiguous(group: group, first: 1, last: 0, given: first) }
        // Higher than every incarnation so far, including those of installs that were not completed.
        let current = try locked { (state) throws(StorageError) -> UInt64 in
            try state.checkUsable()
            return state.slots[group].map { state.groups[$0].incarnation } ?? 0
        }
        let found = try attempt { () throws(DiskError) in try disk.list(directory.groups) }
        let used = found.compactMap { DataDirectory.parseGroup($0) }.filter { $0.group == group }.map(\.incarnation)
        var log = GroupLog(group: group, incarnation: max(current, used.max() ?? 0) + 1)
        log.first = first
        log.floor = first
        log.flushedUpTo = first - 1
        log.termStarts = [TermStart(index: first - 1, term: previousTerm)]
        return log
    }

    private func check(_ entries: [Entry], follow log: GroupLog) throws(StorageError) {
        for (entry, index) in zip(entries, (log.last + 1)...) {
            guard entry.index == index, index < .max else {
                throw .notContiguous(group: log.group, first: log.first, last: index, given: entry.index)
            }
            guard entry.data.count <= LogLimits.entryData else {
                throw .tooLarge(field: "entry", size: entry.data.count, limit: LogLimits.entryData)
            }
        }
    }

    private func write(_ entries: [Entry], to log: inout GroupLog) throws(StorageError) {
        var rest = entries[...]
        while let first = rest.first?.index {
            var builder = SegmentBuilder(
                group: log.group,
                incarnation: log.incarnation,
                sequence: log.nextSequence,
                first: first,
                previousTerm: log.term(at: first - 1) ?? 0
            )
            while builder.length < settings.mergeLimit, let entry = rest.popFirst() { builder.append(entry) }
            let segment = try write(&builder, group: log.group, incarnation: log.incarnation)
            for start in segment.footer.termStarts where log.termStarts.last?.term != start.term {
                log.termStarts.append(start)
            }
            log.segments.append(segment)
            log.flushedUpTo = segment.end
            log.nextSequence += 1
        }
    }
}
