import Primitives

/// Removes invalidated keys within a budget, so that a large category does not block the event loop.
///
/// The budget decides which keys a log entry removes, so changing it needs a new feature level.
struct InvalidationSweep: Sendable {
    /// Removing a key takes about as long as looking at this many names.
    private static let removalCost = 32

    /// For the dependents of an entry's writes, whose removal is only atomic within it.
    static let atomic = InvalidationSweep(removals: 16_384)
    /// For a request that its sender repeats until it is complete.
    static let step = InvalidationSweep(removals: 4096)

    private var budget: Int
    private(set) var removedKeys = 0

    private init(removals: Int) { budget = removals * InvalidationSweep.removalCost }

    /// Returns false if keys may be left. Keys with a version above `newest` are kept.
    mutating func apply(
        _ invalidation: CategoryInvalidation,
        to keys: inout Keyspace,
        upToVersion newest: UInt64 = .max
    )
        -> Bool
    {
        guard let category = keys.categories.rows.firstIndex(where: { $0.prefix == invalidation.category }) else {
            return true
        }
        guard budget > 0 || invalidation.keys.isExact else { return false }
        // Only removals end a search that has begun. Otherwise each attempt might stop at the same key.
        // They may take as long as a scan does, so that its repetitions do not add up to quadratic work.
        var left = max(budget, invalidation.scannedNames(in: keys)) / InvalidationSweep.removalCost + 1
        for database in invalidation.databases {
            let found = find(invalidation.keys, category, limit: left, in: keys.databases[database], keys.categories)
            for key in found where keys.invalidate(database, key, upToVersion: newest) { removedKeys += 1 }
            budget -= found.count * InvalidationSweep.removalCost
            if !invalidation.keys.isExact { left -= found.count }
            if left == 0 { return false }
        }
        return true
    }

    private mutating func find(
        _ pattern: NamePattern,
        _ category: Int,
        limit: Int,
        in database: Keyspace.Database,
        _ categories: KeyCategories
    ) -> [[UInt8]] {
        let (head, objects) = (pattern.head, database.objects)
        if pattern.isExact {
            return objects.find(head) != nil && categories.index(ofRemovable: head) == category ? [head] : []
        }
        var found: [[UInt8]] = []
        guard categories.rows[category].rules.isEmpty else {
            database.categoryIndex.forEach(inCategory: category, prefix: head) { key in
                budget -= 1
                if pattern.matches(key[...]) { found.append(key) }
                return found.count < limit
            }
            return found
        }
        // A category without rules does not pay for an index.
        let prefix = head.count > categories.rows[category].prefix.count ? head : categories.rows[category].prefix
        for slot in (0..<Int32(objects.count)).reversed() {
            budget -= 1
            guard objects.read(slot, { $0.withKey(at: $1) { $0.starts(with: prefix) } }) else { continue }
            let key = objects.key(at: slot)
            if pattern.matches(key[...]), categories.index(of: key) == category { found.append(key) }
            if found.count == limit { break }
        }
        return found
    }
}
