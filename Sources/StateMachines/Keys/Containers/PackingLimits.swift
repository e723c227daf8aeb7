import Primitives

/// How large sets and sorted sets may be while they are packed.
///
/// Hashes, lists and sets of integers are packed at every feature level, because packing them has no observable effect.
/// Other sets and sorted sets are packed from level 3 on: below it, snapshots contain the buckets of their hash tables,
/// and random members and cursors depend on those.
struct PackingLimits: Sendable {
    /// The bound on configured limits. Each change moves the whole buffer, and loading one searches it for each member.
    static let ceiling: Int64 = 1024

    /// The number of members of a set that has only integers.
    var integers: Int64
    /// The number of members of another set, and the length of each.
    var words = 0
    var wordBytes = 0
    /// The number of members of a sorted set, and the length of each.
    var sortedMembers: Int64 = 0
    var sortedMemberBytes: Int64 = 0
}

extension Keyspace {
    /// The feature level from which sets of strings and sorted sets are packed, and estimates are `footprint`s.
    static let packingLevel: UInt16 = FeatureLevel.keyspaceV3

    var packing: PackingLimits {
        guard level >= Keyspace.packingLevel else { return PackingLimits(integers: configuration.setMaxIntsetEntries) }
        return PackingLimits(
            integers: configuration.setMaxIntsetEntries,
            words: Int(min(configuration.setMaxListpackEntries, PackingLimits.ceiling)),
            wordBytes: Int(min(configuration.setMaxListpackValue, PackingLimits.ceiling)),
            sortedMembers: min(configuration.zsetMaxListpackEntries, PackingLimits.ceiling),
            sortedMemberBytes: min(configuration.zsetMaxListpackValue, PackingLimits.ceiling)
        )
    }

    /// Packs some of the values that a lower feature level has left in hash tables. Returns true if there are more keys
    /// to look at.
    ///
    /// This is done in the log, entry by entry, because replicas must agree on the form of each value, and all of them
    /// would stall for seconds if a million values were packed at once.
    mutating func packOlderValues(limit: Int) -> Bool {
        // Inspecting a value is much cheaper than packing it.
        let packingCost = 16
        var left = limit * packingCost
        for database in databases.indices where databases[database].olderCount > 0 {
            // Iterates backwards, because the last key moves into the slot of one that is removed.
            var slot = min(databases[database].olderCount, keyCount(database))
            while slot > 0, left > 0 {
                slot -= 1
                left -= 1
                let value = value(database, at: Int32(slot))
                guard let packed = value.packed(within: packing) else { continue }
                keyBytes += costs.value(packed) - costs.value(value)
                databases[database].objects.setValue(packed, at: Int32(slot))
                left -= packingCost + packed.elementCount
            }
            databases[database].olderCount = slot
            if slot > 0 { return true }
        }
        return false
    }
}

extension Value {
    /// Returns the packed form of a set or a sorted set that is in a hash table, if it fits into one.
    func packed(within limits: PackingLimits) -> Value? {
        switch self {
        case .set(let held): held.content.packed(within: limits)?.wrapped
        case .sortedSet(let held): held.content.packed(within: limits)?.wrapped
        default: nil
        }
    }
}
