import Locks
import LogFormat
import Primitives

/// The log of one node: a write-ahead log shared by all groups, and segments and snapshots for each group.
///
///     wal/0000000000000007.wal                    batches of all groups, synced before any acknowledgement
///     groups/3.0/<sequence>-<first>-<last>.seg    entries of group 3, incarnation 0: compressed, with an index
///     groups/3.0/<index>-<term>.snap              state machine snapshots, the newest two
///     meta/<name>                                 small files that are replaced as a whole
///
/// There is no manifest. Every file says in its name and header what it is and where it belongs.
///
/// - Important: The store has two sides, and each may be used by one thread at a time. The *writer's side* is `append`,
///   `stage`, `writeStaged`, `sync`, `noteDurable`, `clean` and the commit steps of changes. The *maintenance side* is
///   everything that may take long: `flushStep`, `read`, snapshots, `backup`. They share state under a lock that is
///   never held during I/O. `LogWriter` runs each side on its own thread; a simulator calls both from one thread.
package final class LogStore<D: Disk>: @unchecked Sendable {
    // `@unchecked`: only the writer's side uses `writer`. Everything else is immutable or protected by `shared`.
    let disk: D
    let directory: DataDirectory
    package let settings: LogSettings
    let shared: Lock<LogState>
    var writer: WriteAheadFile

    /// State of the active write-ahead file on the writer's side.
    struct WriteAheadFile {
        var file: DiskFile?
        var header = WALFileHeader(salt: 1, sequence: 0, firstLSN: 1)
        var offset = 0
        var capacity = 0
        /// Uncompressed bytes of the records in this file.
        var plainBytes = 0
        /// The entries that batches have added to this file.
        var entries = 0
        var nextLSN: UInt64
        var durableLSN: UInt64
        /// The newest durable position that a written record contains.
        var notedLSN: UInt64 = 0
        var record = StagedRecord()
        var ends = StagedEnds()
        /// A sync found the disk full. The data that it should have written may be lost although it can still be read,
        /// and another sync would not report that. The file is therefore only valid up to the durable position, and
        /// nothing is appended to it.
        var isCutOff = false
        var unsynced = UnsyncedEntries()
        /// The entries that the sync in progress makes durable.
        var syncing = UnsyncedEntries()
        var salts: Xoshiro256
    }

    init(
        disk: D,
        directory: DataDirectory,
        settings: LogSettings,
        state: consuming sending LogState,
        nextLSN: UInt64,
        salts: Xoshiro256
    ) {
        self.disk = disk
        self.directory = directory
        self.settings = settings
        writer = WriteAheadFile(nextLSN: nextLSN, durableLSN: nextLSN - 1, salts: salts)
        shared = Lock(state)
    }

    deinit {
        if let file = writer.file { disk.close(file) }
    }

    /// Writes the durable position, syncs, and unlocks the data directory. The store must not be used afterwards.
    package func close() throws(StorageError) {
        defer {
            if let file = writer.file { disk.close(file) }
            writer.file = nil
            disk.unlock(directory: directory.root)
        }
        guard writer.file != nil else { return }
        _ = try sync()
        try noteDurable()
        _ = try sync()
    }

    // MARK: - Statistics

    package var statistics: LogStatistics {
        shared.withLock { state in
            var figures = state.statistics
            figures.walFiles = state.sealed.count + (state.active == nil ? 0 : 1)
            for group in state.groups {
                figures.segmentFiles += group.segments.count
                for segment in group.segments { figures.segmentBytes += segment.fileBytes }
            }
            figures.unflushedBytes = state.sealed.reduce(state.active?.end ?? 0) { $0 + $1.bytes }
            return figures
        }
    }

    /// The highest LSN that is durable.
    package var durableLSN: UInt64 { shared.withLock { $0.durableLSN } }

    /// Sealed write-ahead files that wait for `flushStep`.
    package var sealedFiles: Int { shared.withLock { $0.sealed.count } }

    /// The first and last index of a group's log, and the size of its segment files in bytes. `(1, 0, 0)` for an
    /// unknown group.
    package func retained(group: GroupID) -> (firstIndex: LogIndex, lastIndex: LogIndex, bytes: Int) {
        shared.withLock { state in
            guard let slot = state.slots[group] else { return (1, 0, 0) }
            let log = state.groups[slot]
            return (log.first, log.last, log.segments.reduce(0) { $0 + $1.fileBytes })
        }
    }

    /// The last appended hard state of a group. It is kept when the log is replaced or discarded.
    package func hardState(group: GroupID) -> HardState? {
        shared.withLock { state in state.slots[group].map { state.groups[$0].hardState } }
    }

    // MARK: - Errors

    /// Makes the log unusable after an error that leaves the content of the disk unknown.
    func poison(_ error: DiskError) -> StorageError {
        shared.withLock { $0.poison = $0.poison ?? error }
        return .poisoned(error)
    }

    func attempt<T>(_ body: () throws(DiskError) -> T) throws(StorageError) -> T {
        do throws(DiskError) { return try body() } catch { throw StorageError(error) }
    }

    func locked<T: Sendable>(_ body: (inout LogState) throws(StorageError) -> T) throws(StorageError) -> T {
        try shared.withLock { (state) throws(StorageError) in try body(&state) }
    }
}
