import Primitives

/// Moves the keys of a stopped cluster into another number of partitions.
///
/// Call `note` for every old partition, and then fill each new one from its `sources`. What belongs to connections
/// (waits, relays, incomplete commands) is left behind.
package struct KeyRepartition: Sendable {
    /// An old partition that is ready to be copied.
    package struct Source: Sendable {
        package let number: Int
        fileprivate let keys: Keyspace
        /// Where the keys of each new partition are.
        fileprivate let places: [Int: [(database: UInt8, slot: Int32)]]
    }

    private let old: Int
    private let new: Int
    /// What all new partitions begin with. It has no keys.
    private var common = Keyspace(seed: 0)
    private var memoryLimit: MemoryLimit?
    private var now: Timestamp = 0
    /// The unconfirmed invalidations, by the old partition that has to apply them.
    private var invalidations: [Int: [CategoryInvalidation]] = [:]

    package init(from old: Int, to new: Int) { (self.old, self.new) = (old, new) }

    /// The old partitions that share hash slots with a new one.
    package func sources(of number: Int) -> Range<Int> {
        (number * old / new)..<(((number + 1) * old + new - 1) / new)
    }

    package mutating func note(_ partition: KeyPartition) {
        guard partition.seed != 0 else { return }
        let keys = partition.keyspace
        // Settings and libraries are the same in all partitions, unless a change was under way.
        if memoryLimit == nil || keys.level > common.level {
            memoryLimit = partition.memoryLimit
            common.level = keys.level
            common.configuration = keys.configuration
            common.functions = keys.functions
            common.scriptInstructions = keys.scriptInstructions
            common.setCategories(keys.categories)
        }
        now = max(now, partition.now)
        common.version = max(common.version, keys.version)
        common.scripts.merge(keys.scripts)
        let pending = partition.pendingInvalidations
        for number in pending.partitions {
            var batch = pending.batch(for: number, after: 0)
            while let last = batch.last {
                invalidations[number, default: []] += batch.map(\.invalidation)
                batch = pending.batch(for: number, after: last.number)
            }
        }
    }

    /// Applies the invalidations that were on their way to an old partition. Afterwards, its forwarding queue is
    /// complete, and the caller must deliver it.
    package func source(_ number: Int, from partition: inout KeyPartition) -> Source {
        partition.keyspace.raise(to: common.level)
        for invalidation in invalidations[number] ?? [] {
            var isComplete = false
            while !isComplete {
                var sweep = InvalidationSweep.step
                isComplete = sweep.apply(invalidation, to: &partition.keyspace)
                partition.keyspace.notifications = []
            }
        }
        var places: [Int: [(database: UInt8, slot: Int32)]] = [:]
        for database in 0..<Keyspace.databaseCount {
            let objects = partition.keyspace.databases[database].objects
            for slot in 0..<Int32(objects.count) {
                let home = KeyShare.partition(ofSlot: HashSlot.slot(of: objects.key(at: slot)), new)
                places[home, default: []].append((database: UInt8(database), slot: slot))
            }
        }
        return Source(number: number, keys: partition.keyspace, places: places)
    }

    /// Returns a new partition without keys, whose log continues after `index`.
    package func makePartition(_ id: PartitionID, number: Int, index: LogIndex, seed: UInt64) -> KeyPartition {
        var keys = Keyspace(seed: seed | 1, level: common.level)
        keys.share = KeyShare(partition: number, of: new)
        keys.now = Int64(clamping: now)
        keys.version = common.version
        keys.configuration = common.configuration
        keys.functions = common.functions
        keys.scripts = common.scripts
        keys.scriptInstructions = common.scriptInstructions
        keys.setCategories(common.categories)
        var partition = KeyPartition(partition: id)
        partition.keyspace = keys
        partition.applied = index
        partition.now = now
        partition.seed = seed | 1
        partition.memoryLimit = memoryLimit ?? MemoryLimit()
        return partition
    }
}

extension KeyPartition {
    /// True if the memory limit makes this partition evict keys as soon as it runs.
    package var mustEvict: Bool { keyspace.canEvict }

    /// Adds the keys of `source` that belong here.
    package mutating func copyKeys(from source: KeyRepartition.Source) {
        for place in source.places[keyspace.share.partition] ?? [] {
            keyspace.copyKey(Int(place.database), at: place.slot, from: source.keys)
        }
    }
}

extension Keyspace {
    /// Unlike `store`, this has no events, invalidates nothing, and keeps the deadline whatever the category says.
    fileprivate mutating func copyKey(_ database: Int, at place: Int32, from source: Keyspace) {
        let objects = source.databases[database].objects
        let key = objects.key(at: place)
        let value = objects.value(at: place)
        let object: Object = objects[place]
        let fresh = Object(version: object.version, usedAt: object.loggedUse)
        let slot = databases[database].objects.insert(key, value, fresh)
        if object.expiresAt != 0 {
            databases[database].objects[slot].expiresAt = object.expiresAt
            let hash = databases[database].objects.hash(of: key)
            databases[database].expires.add(object.expiresAt, hash)
        }
        if value.nextDeadline != 0 { databases[database].hashDeadlines[key] = value.nextDeadline }
        if Int(place) < source.databases[database].olderCount { databases[database].olderCount = Int(slot) + 1 }
        let indexed = databases[database].categoryIndex.update(key, exists: true, categories)
        keyBytes += objects.byteCount(at: place, costs) + indexed
    }
}
