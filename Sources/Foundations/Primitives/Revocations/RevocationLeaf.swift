/// A summary of the rows in a leaf, a page (a group of leaves) or a whole `RevocationTable`. It lets a search skip
/// those rows without reading them.
struct RevocationTotals: Equatable, Sendable {
    var count = 0
    /// The total size of the users' names and the encoded records.
    var bytes = 0
    /// The sum of the leaves' hashes, which shows whether rows have changed. An empty leaf counts as 0.
    var digest: UInt64 = 0
    /// The earliest time at which one of the revocations expires.
    var earliestExpiry = Timestamp.max

    mutating func add(_ other: RevocationTotals) {
        count += other.count
        bytes += other.bytes
        digest &+= other.digest
        earliestExpiry = min(earliestExpiry, other.earliestExpiry)
    }
}

/// A few rows of a `RevocationTable`, sorted by user and packed into one allocation. A row is the length of a user's
/// name, the name, and a `RevocationRecord`. Leaves with equal rows have equal bytes.
struct RevocationLeaf: Equatable, Sendable {
    private(set) var bytes: [UInt8] = []
    private(set) var totals = RevocationTotals()

    init() {}

    init(bytes: [UInt8]) throws(DecodeError) {
        self.bytes = bytes
        totals = try bytes.decoded { reader throws(DecodeError) in
            var totals = RevocationTotals()
            while !reader.isAtEnd {
                let length = try reader.readCount(limit: reader.remaining, "revoked user")
                let start = reader.position
                _ = try reader.readRaw(count: length)
                totals.earliestExpiry = min(totals.earliestExpiry, try RevocationRecord(from: &reader).until)
                totals.count += 1
                totals.bytes += reader.position - start
            }
            return totals
        }
        totals.digest = bytes.isEmpty ? 0 : RevocationLeaf.hash(bytes)
    }

    /// Hashes a leaf's bytes to get its digest, or a user's name to select the user's leaf. Snapshots and standby
    /// clusters depend on the results, so the algorithm must never change.
    static func hash(_ bytes: [UInt8]) -> UInt64 {
        bytes.withUnsafeBytes { raw in
            var hash = UInt64(raw.count)
            let whole = raw.count & ~7
            for offset in stride(from: 0, to: whole, by: 8) {
                hash = SplitMix64.mix(hash &+ raw.loadUnaligned(fromByteOffset: offset, as: UInt64.self).littleEndian)
            }
            return SplitMix64.mix(hash &+ raw[whole...].reduce(1) { $0 << 8 | UInt64($1) })
        }
    }

    subscript(user: [UInt8]) -> RevocationRecord? {
        var found: RevocationRecord?
        visit { name, record, _ in
            if name.count == user.count, name.elementsEqual(user) { found = record }
            return found == nil
        }
        return found
    }

    /// Returns a copy of the leaf in which `user` has `record`. A nil record removes the user.
    func setting(_ user: [UInt8], to record: RevocationRecord?) -> RevocationLeaf {
        var replaced = bytes.count..<bytes.count
        visit { name, _, place in
            if name.lexicographicallyPrecedes(user) { return true }
            replaced = name.elementsEqual(user) ? place : place.prefix(0)
            return false
        }
        var row = ByteWriter()
        if let record {
            row.writeBytes(user)
            row.writeRaw(record.encoded)
        }
        var writer = ByteWriter(capacity: bytes.count - replaced.count + row.count)
        writer.writeRaw(bytes[..<replaced.lowerBound])
        writer.writeRaw(row.bytes)
        writer.writeRaw(bytes[replaced.upperBound...])
        guard let leaf = try? RevocationLeaf(bytes: writer.bytes) else { preconditionFailure("a leaf can be read") }
        return leaf
    }

    func rows(where isWanted: (RevocationRecord) -> Bool = { _ in true }) -> [RevocationTable.Row] {
        var rows: [RevocationTable.Row] = []
        visit { name, record, _ in
            if isWanted(record) { rows.append((Array(name), record)) }
            return true
        }
        return rows
    }

    /// Returns the rows that are new or different since `former`, and then each removed user with a nil record.
    func changes(since former: RevocationLeaf) -> [RevocationTable.Change] {
        guard totals.digest != former.totals.digest else { return [] }
        var left = Dictionary(former.rows().map { ($0.user, $0.record) }) { $1 }
        let changed: [RevocationTable.Change] = rows().filter { left.removeValue(forKey: $0.user) != $0.record }
            .map { ($0.user, $0.record) }
        return changed + left.keys.sorted { $0.lexicographicallyPrecedes($1) }.map { ($0, nil) }
    }

    /// Calls `body` with each row's user name, record and range in `bytes`, until `body` returns false.
    @inline(__always)
    func visit(_ body: (UnsafeRawBufferPointer, RevocationRecord, Range<Int>) -> Bool) {
        bytes.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            while !reader.isAtEnd {
                let start = reader.position
                guard let length = try? reader.readVarint(), let name = try? reader.readRaw(count: Int(length)),
                    let record = try? RevocationRecord(from: &reader)
                else { preconditionFailure("a leaf was checked when it was made") }
                guard body(name, record, start..<reader.position) else { return }
            }
        }
    }
}
