import Primitives

/// A sorted set. A small one is a listpack of members and scores in the order of their ranks, as in Redis. One that has
/// exceeded the limits is a `SortedTable`, and remains one.
package struct SortedSetValue: ContainerValue {
    private var pairs: Listpack
    /// In a box, because each command on a packed set copies this value several times.
    private var table: Boxed<SortedTable>?

    package init(seed: UInt64) { pairs = Listpack(.sortedSet, seed: seed) }

    init(_ table: SortedTable) {
        pairs = .unused
        self.table = Boxed(table)
    }

    /// Creates a sorted set of many members at once.
    init(_ scores: KeyTable<Double>) { self.init(SortedTable(scores)) }

    package init?(_ packed: PackedBytes) {
        guard packed.kind == .sortedSet else { return nil }
        pairs = Listpack(packed)
    }

    var isPacked: Bool { table == nil }
    package var packedBytes: PackedBytes? { isPacked ? pairs.bytes : nil }
    package static func box(in value: Value) -> Boxed<SortedSetValue>? {
        if case .sortedSet(let held) = value { held } else { nil }
    }
    package static func value(of box: Boxed<SortedSetValue>) -> Value { .sortedSet(box) }

    package var isEmpty: Bool { count == 0 }
    package var count: Int { table?.content.count ?? pairs.count / 2 }

    /// The encoding that `OBJECT ENCODING` reports. At feature levels that pack no sorted sets, it is what Redis would
    /// use: a member that was too long counts as long as the set exists.
    func encodingName(_ configuration: KeyspaceConfiguration, level: UInt16) -> String {
        guard let table = table?.content else { return "listpack" }
        let isSmall =
            count <= configuration.zsetMaxListpackEntries && table.longestMember <= configuration.zsetMaxListpackValue
        return isSmall && level < Keyspace.packingLevel ? "listpack" : "skiplist"
    }

    /// At the levels that use this estimate, a sorted set is only packed while it is empty.
    package var byteEstimate: Int { table?.content.byteEstimate ?? 0 }
    package var footprint: Int { table?.content.footprint ?? pairs.footprint }

    // MARK: Packed scores

    /// A score is stored without the zero bytes at the end of its fraction, so that 1 takes two bytes and 1000 three.
    private static func withBytes(of score: Double, _ body: (BorrowedBytes) -> Void) {
        let count = 8 - score.bitPattern.trailingZeroBitCount / 8
        withUnsafeBytes(of: score.bitPattern.littleEndian) {
            body($0.assumingMemoryBound(to: UInt8.self).part(8 - count..<8))
        }
    }

    @inline(__always)
    private static func score(_ bytes: BorrowedBytes) -> Double {
        guard !bytes.isEmpty else { return 0 }
        // Reads the eight bytes that end with the score. Before the first one, there is the listpack's header.
        let end = UnsafeRawPointer(bytes.baseAddress.unsafelyUnwrapped + bytes.count)
        let word = UInt64(littleEndian: (end - 8).loadUnaligned(as: UInt64.self))
        return Double(bitPattern: word & (.max &<< UInt64(64 - 8 * bytes.count)))
    }

    private func packedScore(_ rank: Int) -> Double { pairs.read { Self.score($0[2 * rank + 1]) } }
    private func packedRank(of member: some ByteString) -> Int? { pairs.find(member, inPairs: true).map { $0 / 2 } }

    private mutating func insertPacked(_ member: BorrowedBytes, _ score: Double, at rank: Int) {
        Self.withBytes(of: score) { pairs.replace(2 * rank..<2 * rank, with: member, $0) }
    }

    // MARK: Reading

    func score(of member: some ByteString) -> Double? {
        isPacked ? packedRank(of: member).map(packedScore) : table?.content.score(of: member)
    }

    /// Returns the rank, counted from the lowest score.
    func rank(of member: some ByteString) -> Int? {
        isPacked ? packedRank(of: member) : table?.content.rank(of: member)
    }

    /// Returns how many rows are `before`, which must be true for the first rows and false for all others.
    @inline(__always)
    func rank(_ before: (_ score: Double, _ member: BorrowedBytes) -> Bool) -> Int {
        if let rows = table?.content.rows {
            return rows.rank { row in row.member.borrow { before(row.score, $0) } }
        }
        return pairs.read { elements in
            var (low, high) = (0, elements.count / 2)
            while low < high {
                let middle = (low + high) / 2
                var offset = elements.offset(2 * middle)
                let member = elements.next(2 * middle, &offset)
                let score = Self.score(elements.next(2 * middle + 1, &offset))
                if before(score, member) { low = middle + 1 } else { high = middle }
            }
            return low
        }
    }

    /// The same by members alone. With different scores, they are in no order, and the result is arbitrary, as in
    /// Redis. But it must not depend on how the rows are divided, which differs after a snapshot.
    @inline(__always)
    func lexRank(_ before: (BorrowedBytes) -> Bool) -> Int {
        guard let rows = table?.content.rows, rows.count > 1, rows[0].score != rows[rows.count - 1].score else {
            return rank { _, member in before(member) }
        }
        var (low, high) = (0, rows.count)
        while low < high {
            let middle = (low + high) / 2
            if rows[middle].member.borrow(before) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Calls `body` for the rows with these ranks, from last to first if `reversed` is true.
    func forEach<Failure: Error>(
        _ ranks: Range<Int>,
        reversed: Bool = false,
        _ body: (_ score: Double, _ member: BorrowedBytes) throws(Failure) -> Void
    ) throws(Failure) {
        if let rows = table?.content.rows {
            return try rows.forEach(ranks, reversed: reversed) { (row) throws(Failure) in
                try row.member.withUnsafeBufferPointer { (member) throws(Failure) in try body(row.score, member) }
            }
        }
        precondition(ranks.lowerBound >= 0 && ranks.upperBound <= count)
        try pairs.read { (elements) throws(Failure) in
            var offset = elements.offset(2 * (reversed ? ranks.upperBound : ranks.lowerBound))
            if reversed {
                for rank in ranks.reversed() {
                    let score = Self.score(elements.previous(2 * rank + 1, &offset))
                    try body(score, elements.previous(2 * rank, &offset))
                }
            } else {
                for rank in ranks {
                    let member = elements.next(2 * rank, &offset)
                    try body(Self.score(elements.next(2 * rank + 1, &offset)), member)
                }
            }
        }
    }

    /// The rows with these ranks, in order.
    func rows(_ ranks: Range<Int>) -> [SortedRows.Row] {
        var rows: [SortedRows.Row] = []
        rows.reserveCapacity(ranks.count)
        if let table {
            table.content.rows.forEach(ranks) { rows.append($0) }
        } else {
            forEach(ranks) { rows.append(SortedRows.Row(score: $0, member: [UInt8]($1))) }
        }
        return rows
    }

    var all: [SortedRows.Row] { rows(0..<count) }

    /// The row at a position below `count`. Positions are ranks only in a listpack, but each is found quickly.
    func row(at place: Int) -> SortedRows.Row {
        guard let scores = table?.content.scores else {
            return SortedRows.Row(score: packedScore(place), member: pairs[2 * place])
        }
        return SortedRows.Row(score: scores[Int32(place)], member: scores.key(at: Int32(place)))
    }

    /// Visits the rows in the order of their positions, until `body` returns false.
    func forEachByPosition(_ body: (_ member: [UInt8], _ score: Double) -> Bool) {
        if let scores = table?.content.scores { return scores.forEach { _, member, score in body(member, score) } }
        for row in all where !body(row.member, row.score) { return }
    }

    /// See `HashTable.scan`. Up to `wholeMax` rows, and a listpack, are returned at once and in order, as in Redis.
    func scan(_ cursor: UInt64, _ wanted: Int, wholeMax: Int64, _ body: (SortedRows.Row) -> Void) -> UInt64 {
        guard let scores = table?.content.scores, count > wholeMax else {
            for row in all { body(row) }
            return 0
        }
        return scores.scan(cursor, wanted) { body(SortedRows.Row(score: scores[$0], member: scores.key(at: $0))) }
    }

    // MARK: Mutation

    @discardableResult
    mutating func set(_ member: some ByteString, _ score: Double, _ limits: PackingLimits) -> SortedTable.Change {
        if let change = table?.content.set(member, score) { return change }
        let known = packedRank(of: member)
        if let known {
            if packedScore(known) == score { return .unchanged }
            pairs.remove(2 * known..<2 * known + 2)
        } else if count >= limits.sortedMembers || member.count > limits.sortedMemberBytes {
            var table = SortedTable(seed: pairs.bytes.seed)
            for row in all { table.set(row.member, row.score) }
            table.set(member, score)
            self = SortedSetValue(table)
            return .added
        }
        member.borrow { member in
            insertPacked(member, score, at: rank { $0 != score ? $0 < score : $1.precedes(member) })
        }
        return known == nil ? .added : .changed
    }

    mutating func remove(_ member: some ByteString) -> Bool {
        if let isRemoved = table?.content.remove(member) { return isRemoved }
        guard let rank = packedRank(of: member) else { return false }
        pairs.remove(2 * rank..<2 * rank + 2)
        return true
    }

    /// Removes and returns the rows with these ranks.
    mutating func remove(ranks: Range<Int>) -> [SortedRows.Row] {
        if let removed = table?.content.remove(ranks: ranks) { return removed }
        let removed = rows(ranks)
        if !ranks.isEmpty { pairs.remove(2 * ranks.lowerBound..<2 * ranks.upperBound) }
        return removed
    }

    /// Returns the same rows in a listpack, if they are in a table and fit into one.
    func packed(within limits: PackingLimits) -> SortedSetValue? {
        guard let table = table?.content, count <= limits.sortedMembers, table.longestMember <= limits.sortedMemberBytes
        else {
            return nil
        }
        var packed = SortedSetValue(seed: table.scores.seed)
        forEach(0..<count) { packed.insertPacked($1, $0, at: packed.count) }
        return packed
    }

    // MARK: Snapshot

    /// The two forms have tags of their own (see `Value.encode`), because a table's encoding has no space for a flag.
    package func encode(into writer: inout ByteWriter) {
        if let table { return table.content.encode(into: &writer) }
        writer.write(pairs.bytes.seed)
        writer.writeVarint(UInt64(count))
        forEach(0..<count) { score, member in
            writer.writeBytes(member)
            writer.write(score.bitPattern)
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) { self.init(try SortedTable(from: &reader)) }

    init(packedFrom reader: inout ByteReader) throws(DecodeError) {
        self.init(seed: try reader.read(UInt64.self))
        var last: (score: Double, member: BorrowedBytes)?
        for rank in 0..<(try reader.readCount(limit: reader.remaining / 9, "sorted set")) {
            let member = try reader.borrowBytes("member")
            let score = Double(bitPattern: try reader.read(UInt64.self))
            let follows = last.map { $0.score != score ? $0.score < score : $0.member.precedes(member) } ?? true
            guard follows, !score.isNaN, pairs.read({ $0.find(member, inPairs: true) }) == nil else {
                throw .malformed("sorted set")
            }
            insertPacked(member, score, at: rank)
            last = (score, member)
        }
    }
}
