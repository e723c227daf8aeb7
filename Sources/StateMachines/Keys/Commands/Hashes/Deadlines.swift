import Primitives

/// Names with deadlines in milliseconds since 1970, in the order of their deadlines.
///
/// In contrast to an `ExpiryQueue`, no row is ever stale, and the deadline of a name and the number of those that are
/// due can be looked up. In return, it takes more memory.
struct Deadlines: Sendable {
    /// The latest deadline, as in Redis 7.4.
    static let latest: Int64 = 1 << 46 - 1

    /// Scores are deadlines, which a `Double` holds exactly.
    private var rows: SortedTable

    init(seed: UInt64) { rows = SortedTable(seed: seed) }

    var isEmpty: Bool { rows.isEmpty }
    var count: Int { rows.count }
    /// The earliest deadline, or 0.
    var first: Int64 { isEmpty ? 0 : Int64(rows.rows[0].score) }
    /// The last deadline, or 0.
    var last: Int64 { isEmpty ? 0 : Int64(rows.rows[count - 1].score) }
    var byteEstimate: Int { rows.byteEstimate }
    var footprint: Int { rows.footprint }

    /// Returns true if a deadline is not after `now`.
    func hasDue(_ now: Int64) -> Bool { !isEmpty && first <= now }

    func dueCount(_ now: Int64) -> Int { rows.rows.rank { $0.score <= Double(now) } }

    /// The deadline of a name. 0 means that it has none.
    subscript(_ name: some ByteString) -> Int64 {
        get { rows.score(of: name).map { Int64($0) } ?? 0 }
        set {
            assert((0...Deadlines.latest).contains(newValue))
            if newValue == 0 { _ = rows.remove(name) } else { rows.set(name, Double(newValue)) }
        }
    }

    /// The name with the earliest deadline, if that is not after `now`.
    func firstDue(_ now: Int64) -> [UInt8]? { hasDue(now) ? rows.rows[0].member : nil }

    /// Removes and returns up to `limit` names whose deadlines are not after `now`, the earliest first.
    mutating func removeDue(_ now: Int64, limit: Int) -> [[UInt8]] {
        rows.remove(ranks: 0..<min(limit, dueCount(now))).map(\.member)
    }

    // MARK: Snapshot

    func encode(into writer: inout ByteWriter) { rows.encode(into: &writer) }

    init(from reader: inout ByteReader) throws(DecodeError) {
        rows = try SortedTable(from: &reader)
        for row in rows.all {
            guard let deadline = Int64(exactly: row.score), (1...Deadlines.latest).contains(deadline) else {
                throw .malformed("deadlines")
            }
        }
    }

    /// Returns true if `isKnown` is true for all names.
    func allSatisfy(_ isKnown: ([UInt8]) -> Bool) -> Bool { rows.all.allSatisfy { isKnown($0.member) } }
}
