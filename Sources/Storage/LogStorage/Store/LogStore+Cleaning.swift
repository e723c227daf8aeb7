import Locks
import LogFormat
import Primitives

/// Removes dropped entries from the disk soon, even if nothing is written any more.
///
/// Segments below a group's floor are removed immediately. Other dropped entries would stay: in the write-ahead log
/// until its file is full, in recycled files after the new records, and in segments that begin below the floor and end
/// above it.
extension LogStore {
    /// Whether some file still contains dropped entries, so that `clean` has work to do.
    package var holdsDropped: Bool { shared.withLock { $0.holdsDropped } }

    /// Belongs to the writer's side. Begins a write-ahead file that is not recycled. The old files and the spare one
    /// are removed once `flushStep` has moved the entries that are still needed. Fails with `.full` like an append:
    /// then try again later.
    package func clean() throws(StorageError) {
        guard holdsDropped, writer.record.isEmpty else { return }
        try rotate(recycling: false)
        shared.withLock { state in
            state.holdsDropped = false
            state.mayCut = true
            for file in state.sealed.indices { state.sealed[file].mustErase = true }
        }
    }
}

extension LogState {
    /// Finds a first segment that begins below its group's floor and should be rewritten without that part. A large
    /// segment that is mostly needed is left alone until the floor has risen further, or a purge needs it.
    mutating func cutRun(_ settings: LogSettings) -> MergeRun? {
        for slot in groups.indices {
            let log = groups[slot]
            guard let head = log.segments.first, head.first < log.floor, log.floor <= head.end, !head.isDamaged else {
                continue
            }
            let isMostlyDropped = log.floor - head.first > head.end - log.floor
            let isPurged = head.first < purges[log.group]?.below ?? 0
            guard isMostlyDropped || isPurged || head.fileBytes <= settings.cutLimit else { continue }
            log.checkSnapshotCovers(below: log.floor)
            return MergeRun(
                slot: slot,
                group: log.group,
                incarnation: log.incarnation,
                segments: [head],
                first: log.floor,
                previousTerm: log.term(at: log.floor - 1) ?? 0
            )
        }
        return nil
    }
}
