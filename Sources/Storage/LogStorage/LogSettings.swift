import Primitives

/// When an append is acknowledged, and when it is synced.
package enum SyncPolicy: String, Sendable, CaseIterable {
    /// Acknowledged after fdatasync. Guaranteed rooms and Raft need this.
    case always
    /// Acknowledged after the write, and synced within a second. A power failure loses up to a second of data.
    case everysecond = "everysec"
    /// Acknowledged after the write. Synced with the next append that asks for it, or whenever the system writes it.
    case never
}

/// Sizes and times that determine how the log uses the disk.
package struct LogSettings: Sendable {
    /// Size of a write-ahead file in bytes. The space is preallocated.
    package var walFileSize = 64 << 20
    /// A write-ahead file is also full when its uncompressed records reach this many times `walFileSize`. Entries stay
    /// in memory until they are flushed, and without this limit, well compressed entries would take much more memory
    /// than disk.
    package var walPlainFactor = 2
    /// An absolute limit for the uncompressed bytes of a write-ahead file, for nodes with little memory.
    package var walPlainBytes = Int.max
    /// A file is sealed early once its entries take about this much memory, if the disk has time for it (`SealPacer`).
    package var walMemoryTarget: Int?
    /// Sealed write-ahead files that may wait for the flush. Above that, appends wait.
    package var sealedFileLimit = 4
    /// Write-ahead files that are kept for reuse, so that syncs need not allocate space.
    package var spareFiles = 1
    /// Bytes of entries that one `flushStep` moves to segments.
    package var flushStepBytes = 8 << 20
    /// Segments that one `flushStep` writes. All of them are open at the same time.
    package var flushStepFiles = 64
    /// Number of adjacent segments of similar size that are merged into one.
    package var mergeFanIn = 8
    /// Maximum size of a merged segment in bytes, which also limits the work of one merge. A merged segment is also at
    /// most an eighth of its group's log, because retention drops only whole segments.
    package var mergeLimit = 32 << 20
    /// Segments up to this size in bytes are merged even if the log is small.
    package var mergeFloor = 64 << 10
    /// A segment of at most this many bytes is rewritten as soon as retention has dropped any part of it.
    package var cutLimit = 1 << 20
    /// Dropped entries are removed from the write-ahead log after this time.
    package var cleanAfter = Interval.seconds(60)
    /// Bytes of entries that recovery loads from segments, for all groups together. Entries that are uncommitted or
    /// only in write-ahead files are always loaded.
    package var restoreBudget = 64 << 20
    /// Snapshots kept per group.
    package var snapshotsKept = 2

    /// Minimum time between the starts of two syncs while many appends arrive. Zero turns the delay off.
    package var commitDelay = Interval.microseconds(1000)

    package init() {}
}

/// Counters since the log was opened.
package struct LogStatistics: Equatable, Sendable {
    package var records: UInt64 = 0
    package var items: UInt64 = 0
    package var entries: UInt64 = 0
    /// Bytes of record bodies before and after compression.
    package var plainBytes: UInt64 = 0
    package var storedBytes: UInt64 = 0
    package var syncs: UInt64 = 0
    package var rotations: UInt64 = 0
    package var recycledFiles: UInt64 = 0
    package var segmentsWritten: UInt64 = 0
    package var segmentPlainBytes: UInt64 = 0
    package var segmentStoredBytes: UInt64 = 0
    package var merges: UInt64 = 0
    package var snapshotsWritten: UInt64 = 0
    package var segmentsDropped: UInt64 = 0
    /// Files and bytes on disk: current values, not counters.
    package var walFiles = 0
    package var segmentFiles = 0
    package var segmentBytes = 0
    /// Bytes of write-ahead files whose entries are not all in segments yet.
    package var unflushedBytes = 0

    package init() {}

    /// Uncompressed bytes per byte on disk, for segments and write-ahead records; 1 if nothing was written.
    package var compressionRatio: Double {
        let stored = storedBytes + segmentStoredBytes
        return stored == 0 ? 1 : Double(plainBytes + segmentPlainBytes) / Double(stored)
    }
}
