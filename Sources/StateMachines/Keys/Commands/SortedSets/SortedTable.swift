import Primitives

/// The large form of a sorted set: the score of each member, and the rows in order.
struct SortedTable: Sendable {
    private(set) var scores: KeyTable<Double>
    private(set) var rows = SortedRows()
    private var memberBytes = 0
    /// The length of the longest member that there has ever been.
    private(set) var longestMember = 0

    init(seed: UInt64) { scores = KeyTable(seed: seed) }

    /// Creates a sorted set of many members at once.
    init(_ scores: KeyTable<Double>) {
        self.scores = scores
        var unsorted: [SortedRows.Row] = []
        unsorted.reserveCapacity(scores.count)
        scores.forEach { _, member, score in
            unsorted.append(SortedRows.Row(score: score, member: member))
            return true
        }
        for row in unsorted { measure(row.member) }
        unsorted.sort(by: SortedRows.Row.precedes)
        rows = SortedRows(sorted: unsorted)
    }

    var isEmpty: Bool { scores.isEmpty }
    var count: Int { scores.count }

    // See `ContainerValue` for these two.
    var byteEstimate: Int { 128 + count * 104 + memberBytes }
    var footprint: Int { 2 * MemoryCosts.table + count * 100 + memberBytes }

    /// All rows, in order.
    var all: [SortedRows.Row] {
        var all: [SortedRows.Row] = []
        all.reserveCapacity(count)
        rows.forEach(0..<count) { all.append($0) }
        return all
    }

    /// The effect of `set`.
    enum Change {
        case added
        case changed
        case unchanged
    }

    func score(of member: some ByteString) -> Double? { scores[member] }

    /// Returns the rank, counted from the lowest score.
    func rank(of member: some ByteString) -> Int? {
        guard let slot = scores.find(member) else { return nil }
        return rows.rank(of: SortedRows.Row(score: scores[slot], member: scores.key(at: slot)))
    }

    @discardableResult
    mutating func set(_ member: some ByteString, _ score: Double) -> Change {
        guard let slot = scores.find(member) else {
            let member = member.owned
            scores.insert(member, score)
            rows.insert(SortedRows.Row(score: score, member: member))
            measure(member)
            return .added
        }
        let old = scores[slot]
        if old == score { return .unchanged }
        scores[slot] = score
        rows.move(SortedRows.Row(score: old, member: scores.key(at: slot)), to: score)
        return .changed
    }

    private mutating func measure(_ member: some ByteString) {
        memberBytes += member.count
        longestMember = max(longestMember, member.count)
    }

    mutating func remove(_ member: some ByteString) -> Bool {
        guard let slot = scores.find(member) else { return false }
        rows.remove(SortedRows.Row(score: scores[slot], member: scores.key(at: slot)))
        scores.remove(at: slot)
        memberBytes -= member.count
        return true
    }

    /// Removes and returns the rows with these ranks.
    @discardableResult
    mutating func remove(ranks: Range<Int>) -> [SortedRows.Row] {
        let removed = rows.remove(ranks)
        for row in removed {
            scores.remove(row.member)
            memberBytes -= row.member.count
        }
        return removed
    }

    // MARK: Snapshot

    /// The order of the rows is not written, because it follows from the scores.
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(longestMember))
        scores.encode(into: &writer) { _, score, writer in writer.write(score.bitPattern) }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let longest = try reader.readCount(limit: Int(Int32.max), "sorted set")
        self.init(
            try KeyTable(from: &reader) { (reader) throws(DecodeError) in
                let score = Double(bitPattern: try reader.read(UInt64.self))
                if score.isNaN { throw .malformed("sorted set") }
                return score
            }
        )
        longestMember = max(longestMember, longest)
    }
}
