/// Limits of the log's formats. Encoders check them before they write, and decoders before they allocate memory.
package enum LogLimits {
    /// Maximum bytes of an entry's data.
    package static let entryData = 16 << 20
    /// Maximum bytes of a write-ahead record's body before compression.
    package static let recordBody = 32 << 20
    /// Size in bytes after which an appender completes a record and starts the next one.
    package static let batchBytes = 4 << 20
    /// Maximum number of groups in one record.
    package static let groupsPerRecord = 65_535
    /// Maximum bytes of a segment block before compression: its target size and the one entry that exceeds it.
    package static let segmentBlock = 17 << 20
    /// Maximum bytes of a segment file. Merged segments are much smaller.
    package static let segmentFile = 256 << 20
    /// Maximum bytes of a state machine's snapshot before compression. All keys of a partition have to fit.
    package static let snapshotState = 1 << 36
    /// Maximum bytes of one snapshot chunk before compression.
    package static let snapshotChunk = 1 << 20
    /// Maximum bytes of a file in `meta/`.
    package static let meta = 1 << 20
    /// The content of a file in `meta`. The largest has the cluster's revocations.
    package static let metaFile = 80 << 20
}
