import Primitives

/// A small registry that the control group replicates to every node. It holds the Redis users, for example.
package struct ClusterRecords: Equatable, Sendable {
    /// The number of changes so far.
    package private(set) var revision: UInt64 = 0
    /// The rows, hashed by name. Each revision is shared with other threads, so the next change has to copy what it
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

    /// The control group's state is copied as a whole, so it must stay small.
    package static let bytesMax = 1 << 20
    private static let rowsMax = 100_000
    /// Counted for each row, besides its name and value.
    private static let rowOverhead = 16

    package init() {}

    package subscript(name: [UInt8]) -> [UInt8]? { buckets[bucket(of: name)][name] }

    /// The rows whose names begin with `prefix`, by the rest of their names.
    package func rows(_ prefix: [UInt8] = []) -> [[UInt8]: [UInt8]] {
        let found = buckets.joined().filter { $0.key.starts(with: prefix) }
        return Dictionary(uniqueKeysWithValues: found.map { (Array($0.key.dropFirst(prefix.count)), $0.value) })
    }

    private func bucket(of name: [UInt8]) -> Int {
        Int(name.reduce(0) { SplitMix64.mix($0 &+ UInt64($1)) } % UInt64(buckets.count))
    }

    /// Returns false if the change is based on another revision, or would exceed the size limit.
    package func accepts(_ change: Change) -> Bool {
        guard change.revision == revision else { return false }
        var total = byteCount
        var seen: [[UInt8]: Int] = [:]
        for row in change.rows {
            let size = row.value.map { ClusterRecords.size(row.name, $0) } ?? 0
            total += size - (seen[row.name] ?? self[row.name].map { ClusterRecords.size(row.name, $0) } ?? 0)
            seen[row.name] = size
        }
        return total <= ClusterRecords.bytesMax
    }

    private static func size(_ name: [UInt8], _ value: [UInt8]) -> Int { name.count + value.count + rowOverhead }

    /// Returns the registry after the change, or nil if it is not accepted.
    package func changed(by change: Change) -> ClusterRecords? {
        guard accepts(change) else { return nil }
        var changed = self
        for row in change.rows { changed.set(row.name, row.value) }
        changed.revision += 1
        changed.last = change
        return changed
    }

    /// Returns the rows that differ from an earlier revision. The common case, the previous revision, needs no search.
    package func changes(since former: ClusterRecords) -> [Change.Row] {
        if let last, revision == former.revision + 1, last.revision == former.revision { return last.rows }
        let removed = former.buckets.joined().filter { self[$0.key] == nil }
        let changed = buckets.joined().filter { former[$0.key] != $0.value }
        return removed.map { Change.Row(name: $0.key, value: nil) }
            + changed.map { Change.Row(name: $0.key, value: $0.value) }
    }

    package static func == (one: ClusterRecords, other: ClusterRecords) -> Bool {
        one.revision == other.revision && one.buckets == other.buckets
    }

    /// After recovery from the loss of a quorum, some nodes may have seen changes that are now lost. Their revision
    /// numbers must not be reused.
    package mutating func skipRevisions() { if revision > 0 { revision += 1 << 32 } }

    private mutating func set(_ name: [UInt8], _ value: [UInt8]?) {
        let bucket = bucket(of: name)
        if let old = buckets[bucket].removeValue(forKey: name) { byteCount -= ClusterRecords.size(name, old) }
        guard let value else { return }
        buckets[bucket][name] = value
        byteCount += ClusterRecords.size(name, value)
    }

    // MARK: Encoding

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(revision)
        let rows = buckets.joined().sorted { $0.key.lexicographicallyPrecedes($1.key) }
        writer.writeVarint(UInt64(rows.count))
        for (name, value) in rows {
            writer.writeBytes(name)
            writer.writeBytes(value)
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        revision = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: ClusterRecords.rowsMax, "records")) {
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
