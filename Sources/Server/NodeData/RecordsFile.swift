import LogStorage
import NodeKit
import PeerProtocol
import Primitives

/// Decides how a node saves the Redis users and revocations (`ClusterRecords`), so that it knows them after a restart.
///
/// One file has all records. Rewriting it for each of many revocations would cost more and more, so a second file
/// has the changes since the first was written.
package struct RecordsFile {
    static let name = "records"
    private static let changesName = "records-changes"
    private static let changedBytesMax = 128 << 10

    /// The revision and the size of the first file. Nil if it has to be written.
    private var base: (revision: UInt64, bytes: Int)?
    private var changed: [[UInt8]: ClusterRecords.Change.Row] = [:]
    private var changedBytes = 0
    /// False while the caller has to call `nextWrite`, and write the result. It turns true when `nextWrite` returns the
    /// last write that is needed, so before that write has reached the disk. Saving all records takes two writes:
    /// one of the first file, and one that replaces the outdated second file.
    package private(set) var isSaved = true

    package init() {}

    static func read<D: Disk>(in store: LogStore<D>) throws -> ClusterRecords {
        guard let all = try store.readMeta(name) else { return ClusterRecords() }
        guard var records = try? all.decoded({ reader throws(DecodeError) in try ClusterRecords(from: &reader) }) else {
            throw NodeError.damagedMeta(name)
        }
        guard let bytes = try store.readMeta(changesName) else { return records }
        let changes = try? bytes.decoded { reader throws(DecodeError) in
            try (base: reader.readVarint(), change: ClusterRecords.Change(from: &reader))
        }
        guard let (base, change) = changes else { throw NodeError.damagedMeta(changesName) }
        if base == records.revision { records.advance(to: change.revision, by: change.rows) }
        return records
    }

    /// Notes what has changed from `former` to `records`, for `nextWrite`.
    ///
    /// - Parameter rows: the result of `records.changes(since: former)`. That leaves out the revocations, which this
    ///   method compares itself.
    package mutating func note(
        _ records: ClusterRecords,
        since former: ClusterRecords,
        _ rows: [ClusterRecords.Change.Row]
    ) {
        isSaved = false
        // If the revocations have grown or shrunk by more than the second file may hold, write all records instead.
        let growth = abs(records.revocations.byteCount - former.revocations.byteCount)
        guard base != nil, records.revision > former.revision, growth < RecordsFile.changedBytesMax else {
            return base = nil
        }
        let revocations = records.revocations.changes(since: former.revocations)
        for row in rows + revocations.map({ .revocation(of: $0.user, $0.record) }) {
            changed[row.name] = row
            changedBytes += row.name.count + (row.value?.count ?? 0)
        }
    }

    /// Call it after a write has failed. The next write then has all records.
    package mutating func noteFailure() { base = nil }

    package mutating func nextWrite(_ records: ClusterRecords) -> (name: String, bytes: [UInt8]) {
        var writer = ByteWriter()
        if let base, changedBytes <= min(base.bytes, RecordsFile.changedBytesMax) {
            writer.writeVarint(base.revision)
            ClusterRecords.Change(revision: records.revision, rows: Array(changed.values)).encode(into: &writer)
            isSaved = true
            return (RecordsFile.changesName, writer.bytes)
        }
        records.encode(into: &writer)
        // The next write must replace the old changes file. Otherwise the next start could apply that file, if its base
        // revision equals the new one: a cluster reuses revision numbers after it has lost committed writes.
        isSaved = false
        base = (records.revision, writer.count)
        changed = [:]
        changedBytes = 0
        return (RecordsFile.name, writer.bytes)
    }
}
