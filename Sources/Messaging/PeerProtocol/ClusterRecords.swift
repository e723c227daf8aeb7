import Primitives

/// A registry that the control group replicates to every node. It has the Redis users and revocations.
package struct ClusterRecords: Equatable, Sendable {
    /// The number of changes so far.
    package private(set) var revision: UInt64 = 0
    /// The rows whose names begin with `RecordPrefix.revoked`.
    package private(set) var revocations = RevocationTable()
    /// The other rows, hashed by name. Each revision is shared with other threads, so the next change copies what it
    /// touches. With thousands of users, that is one bucket instead of all rows.
    private var buckets = [[[UInt8]: [UInt8]]](repeating: [:], count: 128)
    private var byteCount = 0
    /// The change that led to this revision, if it was made here.
    private var last: Change?

    /// New values of some rows.
    package struct Change: Equatable, Sendable {
        package struct Row: Equatable, Sendable {
            package var name: [UInt8]
            /// Nil removes the row.
            package var value: [UInt8]?

            package init(name: [UInt8], value: [UInt8]?) {
                self.name = name
                self.value = value
            }
        }

        /// The revision that the change is based on. If the registry has another one, nothing is changed.
        package var revision: UInt64
        package var rows: [Row]

        package init(revision: UInt64, rows: [Row]) {
            self.revision = revision
            self.rows = rows
        }
    }

    /// The limit for the rows. From feature level 6, it does not count the revocations, which have their own.
    package static let bytesMax = 1 << 20
    private static let rowsMax = 100_000
    /// Counted for each row, besides its name and value.
    private static let rowOverhead = 16

    package init() {}

    package subscript(name: [UInt8]) -> [UInt8]? {
        if let user = ClusterRecords.revokedUser(name) {
            revocations[user]?.encoded
        } else {
            buckets[bucket(of: name)][name]
        }
    }

    /// The rows whose names begin with `prefix`, by the rest of their names. Revocations are not among them.
    package func rows(_ prefix: [UInt8] = []) -> [[UInt8]: [UInt8]] {
        let found = buckets.joined().filter { $0.key.starts(with: prefix) }
        return Dictionary(uniqueKeysWithValues: found.map { (Array($0.key.dropFirst(prefix.count)), $0.value) })
    }

    private static func revokedUser(_ name: [UInt8]) -> [UInt8]? {
        name.starts(with: RecordPrefix.revoked) ? Array(name.dropFirst(RecordPrefix.revoked.count)) : nil
    }

    private func bucket(of name: [UInt8]) -> Int {
        Int(name.reduce(0) { SplitMix64.mix($0 &+ UInt64($1)) } % UInt64(buckets.count))
    }

    /// The size of all rows, as it counts below feature level 6.
    private var totalBytes: Int {
        let overhead = RecordPrefix.revoked.count + ClusterRecords.rowOverhead
        return byteCount + revocations.byteCount + revocations.count * overhead
    }

    /// The share of `bytesMax` that is used.
    package var usage: Double { Double(byteCount) / Double(ClusterRecords.bytesMax) }

    /// Returns false if the change is based on another revision, or would exceed `bytesMax`.
    package func accepts(_ change: Change, at level: UInt16 = FeatureLevel.newest) -> Bool {
        guard change.revision == revision else { return false }
        let countsAll = level < FeatureLevel.manyRevocations
        var total = countsAll ? totalBytes : byteCount
        var seen: [[UInt8]: Int] = [:]
        for row in change.rows where countsAll || !row.name.starts(with: RecordPrefix.revoked) {
            let size = row.value.map { ClusterRecords.size(row.name, $0) } ?? 0
            total += size - (seen[row.name] ?? self[row.name].map { ClusterRecords.size(row.name, $0) } ?? 0)
            seen[row.name] = size
        }
        return total <= ClusterRecords.bytesMax
    }

    /// Which limit a change of the current revision exceeds. A standby's copy may pass that of revocations on its way.
    package func refusal(of change: Change) -> String? {
        guard accepts(change) else {
            return "the cluster's records would take more than \(ClusterRecords.bytesMax) bytes: "
                + "remove Redis users or ACL rules"
        }
        guard revocations.usage >= 1 else { return nil }
        let isGrowing = change.rows.contains {
            $0.value != nil && $0.name.starts(with: RecordPrefix.revoked) && self[$0.name] == nil
        }
        return isGrowing ? RevocationTable.refusal : nil
    }

    private static func size(_ name: [UInt8], _ value: [UInt8]) -> Int { name.count + value.count + rowOverhead }

    /// Returns the registry after the change, or nil if it is not accepted.
    package func changed(by change: Change, at level: UInt16 = FeatureLevel.newest) -> ClusterRecords? {
        guard accepts(change, at: level) else { return nil }
        var changed = self
        changed.advance(to: revision + 1, by: change.rows)
        changed.last = change
        return changed
    }

    /// Repeats changes that were accepted before.
    package mutating func advance(to revision: UInt64, by rows: [Change.Row]) {
        for row in rows { set(row.name, row.value) }
        self.revision = revision
        last = nil
    }

    /// Returns the rows that differ from an earlier revision, without revocations. The common case, the previous
    /// revision, needs no search.
    package func changes(since former: ClusterRecords) -> [Change.Row] {
        if let last, revision == former.revision + 1, last.revision == former.revision {
            return last.rows.filter { !$0.name.starts(with: RecordPrefix.revoked) }
        }
        let removed = former.buckets.joined().filter { self[$0.key] == nil }
        let changed = buckets.joined().filter { former[$0.key] != $0.value }
        return removed.map { Change.Row(name: $0.key, value: nil) }
            + changed.map { Change.Row(name: $0.key, value: $0.value) }
    }

    package static func == (one: ClusterRecords, other: ClusterRecords) -> Bool {
        one.revision == other.revision && one.buckets == other.buckets && one.revocations == other.revocations
    }

    /// After recovery from the loss of a quorum, some nodes may have seen changes that are now lost. Their revision
    /// numbers must not be reused.
    package mutating func skipRevisions() { if revision > 0 { revision += 1 << 32 } }

    private mutating func set(_ name: [UInt8], _ value: [UInt8]?) {
        if let user = ClusterRecords.revokedUser(name) {
            return revocations[user] = value.flatMap { RevocationRecord(decoding: $0) }
        }
        let bucket = bucket(of: name)
        if let old = buckets[bucket].removeValue(forKey: name) { byteCount -= ClusterRecords.size(name, old) }
        guard let value else { return }
        buckets[bucket][name] = value
        byteCount += ClusterRecords.size(name, value)
    }

    // MARK: Encoding

    /// Stands in place of the number of rows, and is followed by the revocations and then by the other rows. Only a
    /// cluster at feature level 6 can have records that need it.
    private static let tableMark = rowsMax + 1

    /// The rows in the order of their names.
    package func sortedRows(withRevocations: Bool) -> [Change.Row] {
        var rows = buckets.joined().map { Change.Row(name: $0.key, value: $0.value) }
        if withRevocations { rows += revocations.rows.map { .revocation(of: $0.user, $0.record) } }
        return rows.sorted { $0.name.lexicographicallyPrecedes($1.name) }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(revision)
        let isLarge = totalBytes > ClusterRecords.bytesMax
        if isLarge {
            writer.writeVarint(UInt64(ClusterRecords.tableMark))
            revocations.encode(into: &writer)
        }
        let rows = sortedRows(withRevocations: !isLarge)
        writer.writeVarint(UInt64(rows.count))
        for row in rows {
            writer.writeBytes(row.name)
            writer.writeBytes(row.value ?? [])
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        revision = try reader.readVarint()
        var count = try reader.readCount(limit: ClusterRecords.tableMark, "records")
        if count == ClusterRecords.tableMark {
            revocations = try RevocationTable(from: &reader)
            count = try reader.readCount(limit: ClusterRecords.rowsMax, "records")
        }
        for _ in 0..<count {
            let name = try reader.readBytes(limit: ClusterRecords.bytesMax, "record")
            set(name, try reader.readBytes(limit: ClusterRecords.bytesMax, "record"))
        }
    }
}

extension ClusterRecords.Change {
    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(revision)
        writer.writeVarint(UInt64(rows.count))
        for row in rows {
            writer.writeBytes(row.name)
            writer.write(UInt8(row.value == nil ? 0 : 1))
            if let value = row.value { writer.writeBytes(value) }
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        revision = try reader.readVarint()
        rows = []
        // A row takes at least two bytes.
        for _ in 0..<(try reader.readCount(limit: reader.remaining / 2, "records")) {
            let name = try reader.readBytes(limit: ClusterRecords.bytesMax, "record")
            let hasValue = try reader.readByte() != 0
            let value = hasValue ? try reader.readBytes(limit: ClusterRecords.bytesMax, "record") : nil
            rows.append(Row(name: name, value: value))
        }
    }
}
