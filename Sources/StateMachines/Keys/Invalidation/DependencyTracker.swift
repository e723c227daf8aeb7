import Primitives

/// Turns the changes of keys into the removal of the keys that depend on them.
struct DependencyTracker: Sendable {
    /// False without dependencies, and during changes that must not trigger any.
    var isWatching = false
    /// What other partitions have to remove, and what was too much for one entry of this one. Replicated.
    var pending = PendingInvalidations()
    /// Empty between log entries.
    private var changed: [Keyspace.DatabaseKey] = []
    /// Shared by the commands of a log entry.
    private var sweep = InvalidationSweep.atomic

    var hasChanges: Bool { !changed.isEmpty }

    mutating func beginEntry() { sweep = InvalidationSweep.atomic }

    mutating func note(_ key: Keyspace.DatabaseKey, _ graph: DependencyGraph) {
        // Many commands report a change more than once.
        if changed.last != key, graph.watches(key: key.key) { changed.append(key) }
    }

    /// Invalidates the dependents of the changed keys. What the same command has written is above version `newest` and
    /// stays, so that a write in a cycle does not remove itself.
    static func settle(_ keys: inout Keyspace, upToVersion newest: UInt64) {
        var (sweep, seen) = (keys.dependencies.sweep, Set<CategoryInvalidation>())
        for source in keys.dependencies.changed {
            for invalidation in keys.categories.graph.invalidations(forChangeOf: source.key, in: source.database)
            where seen.insert(invalidation).inserted {
                for partition in invalidation.partitions(of: keys.share.partitions) {
                    if partition == keys.share.partition, sweep.apply(invalidation, to: &keys, upToVersion: newest) {
                        continue
                    }
                    keys.version &+= 1
                    keys.dependencies.pending.add(invalidation, number: keys.version, for: partition)
                }
            }
        }
        keys.dependencies.changed = []
        keys.dependencies.sweep = sweep
    }
}
