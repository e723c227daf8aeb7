/// The keys of one database that invalidation rules may remove, ordered by category and name. It follows from the keys
/// and the categories, so snapshots omit it.
struct CategoryIndex: Sendable {
    /// The memory of an entry besides the name.
    private static let overhead = 64

    /// The score is the index of the category.
    private var rows = SortedRows()
    private(set) var byteCount = 0

    init() {}

    init(_ objects: ObjectTable, _ categories: KeyCategories) {
        guard categories.hasRules else { return }
        var all: [SortedRows.Row] = []
        for slot in 0..<Int32(objects.count) {
            guard let row = CategoryIndex.row(of: objects.key(at: slot), categories) else { continue }
            all.append(row)
            byteCount += CategoryIndex.overhead + row.member.count
        }
        all.sort(by: SortedRows.Row.precedes)
        rows = SortedRows(sorted: all)
    }

    private static func row(of key: [UInt8], _ categories: KeyCategories) -> SortedRows.Row? {
        guard let index = categories.index(ofRemovable: key), !categories.rows[index].rules.isEmpty else { return nil }
        return SortedRows.Row(score: Double(index), member: key)
    }

    /// Notes that a key was created or removed. Returns the change of `byteCount`.
    mutating func update(_ key: [UInt8], exists: Bool, _ categories: KeyCategories) -> Int {
        guard let row = CategoryIndex.row(of: key, categories) else { return 0 }
        if exists { rows.insert(row) } else { rows.remove(row) }
        let change = (exists ? 1 : -1) * (CategoryIndex.overhead + key.count)
        byteCount += change
        return change
    }

    /// Visits the keys of a category that begin with `prefix`, until `body` returns false.
    func forEach(inCategory index: Int, prefix: [UInt8], _ body: ([UInt8]) -> Bool) {
        struct Stop: Error {}
        let first = SortedRows.Row(score: Double(index), member: prefix)
        let end = rows.rank {
            SortedRows.Row.precedes($0, first) || $0.score == first.score && $0.member.starts(with: prefix)
        }
        // Removing keys in this order moves the fewest rows.
        try? rows.forEach(rows.rank(of: first)..<end, reversed: true) { (row) throws(Stop) in
            if !body(row.member) { throw Stop() }
        }
    }
}
