import Primitives

/// `maxmemory`: an estimate of the keys' memory, which is updated with each change, and the eviction of keys when it is
/// above the limit.
///
/// Everything here depends only on the replicated state and on the time and random seed of the log entry. Therefore all
/// replicas evict the same keys.
///
/// Source of the rules: https://redis.io/docs/latest/develop/reference/eviction/ and Redis 7's evict.c. Redis keeps a
/// pool of the best candidates that it has seen. Here, the best key of one sample is evicted.
extension Keyspace {
    // MARK: Estimate

    /// The memory of a keyspace without keys: the table of removals, and the databases.
    static let emptyBytes = 40 << 10

    /// The estimated memory of the keyspace: what `MEMORY USAGE` reports for all its keys, and a little for the
    /// keyspace itself.
    package var memoryEstimate: Int { Keyspace.emptyBytes + keyBytes + parts.byteCount }

    var costs: MemoryCosts {
        level >= Keyspace.packingLevel ? .current : level >= FeatureLevel.keyspaceV2 ? .second : .first
    }

    /// Raises the feature level, with which the estimate changes.
    mutating func raise(to level: UInt16) {
        guard level > self.level else { return }
        if self.level < Keyspace.packingLevel, level >= Keyspace.packingLevel {
            for database in databases.indices { databases[database].olderCount = keyCount(database) }
        }
        let hasSameCosts = self.level >= Keyspace.packingLevel
        self.level = level
        guard !hasSameCosts else { return }
        for database in databases.indices { databases[database].expires.forgetNames() }
        keyBytes = databases.indices.reduce(0) { $0 + byteCount(of: $1) }
    }

    /// The configuration by which streams grow. A change of a node takes time in proportion to its entries, so a node
    /// without a limit would make appends quadratic.
    var streamConfiguration: KeyspaceConfiguration {
        var bounded = configuration
        if level >= FeatureLevel.boundedStreamNodes, !(1...4096 ~= bounded.streamNodeMaxEntries) {
            bounded.streamNodeMaxEntries = 4096
        }
        return bounded
    }

    /// Counts the memory of a database key by key.
    func byteCount(of database: Int) -> Int {
        databases[database].objects.byteCount(costs) + databases[database].categoryIndex.byteCount
    }

    // MARK: Uses

    /// Notes that a command has used a key. If the command is in the log, every replica notes it. If it is a read
    /// outside of the log, only the owner does, and tells the others in its next entry, at most once a second for each
    /// key.
    @inline(__always)
    mutating func noteUse(_ database: Int, _ key: some ByteString, _ found: Database.Found) {
        if case .time(let now) = usedNow, now == (isReading ? found.object.usedAt : found.object.loggedUse) { return }
        key.borrow { noteNewUse(database, $0, found.slot) }
    }

    @inline(never)
    private mutating func noteNewUse(_ database: Int, _ key: BorrowedBytes, _ slot: Int32) {
        guard case .time(let now) = usedNow else { return countUse(database, key, slot) }
        let isReading = isReading
        databases[database].objects.change(slot) { chunk, index in
            chunk.changeFixed(at: index) { if isReading { $0.usedAt = now } else { $0.note(now) } }
        }
        if isReading, configuration.maxMemory != 0, configuration.maxMemoryPolicy.isLRU { uses.note(database, key) }
        if recorder.isActive { recorder.noteUse(database, key) }
    }

    /// Counts a use of the key for the LFU policies, once for each command.
    ///
    /// A read outside of the log only changes the count that the owner shows. When that is above the count that the log
    /// knows of, the next entry tells all replicas to raise theirs. The higher the count is, the less often that
    /// happens, so a key that is read all the time takes little space in the log. Replicas apply it without randomness.
    mutating func countUse(_ database: Int, _ key: some ByteString, _ slot: Int32) {
        guard counted != (database, slot) else { return }
        counted = (database, slot)
        let object = databases[database].object(at: slot)
        let old = isReading ? object.usedAt : object.loggedUse
        var frequency = frequency(of: old)
        frequency.use(configuration, &random)
        guard frequency.field != old else { return }
        if isReading {
            databases[database].objects[slot].usedAt = frequency.field
            if frequency.count > self.frequency(of: object.loggedUse).count { uses.note(database, key) }
        } else {
            databases[database].objects[slot].note(frequency.field)
        }
    }

    /// Notes that a client has read the key at the owner.
    mutating func use(_ database: Int, _ key: some ByteString) {
        guard let found = databases[database].findLive(key, at: now) else { return }
        guard configuration.maxMemoryPolicy.isLFU else { return noteUse(database, key, found) }
        let slot = found.slot
        var frequency = frequency(of: databases[database].objects[slot].loggedUse)
        frequency.raise()
        databases[database].objects[slot].note(frequency.field)
    }

    /// Gives a key that has been renamed or moved the frequency that it had before.
    mutating func keepFrequency(of object: Object, _ database: Int, _ key: some ByteString) {
        guard configuration.maxMemoryPolicy.isLFU, let slot = slot(database, key) else { return }
        databases[database].objects[slot].note(object.loggedUse)
    }

    /// Returns the present frequency of a key with this field.
    func frequency(of field: UInt32) -> UseFrequency {
        UseFrequency(field: field).decayed(to: now, configuration)
    }

    // MARK: Eviction

    /// The maximum number of keys that are evicted before one command. Redis stops after half a millisecond. Remaining
    /// keys are evicted before the next commands, and by the owner's own entries.
    static let evictionLimit = 256

    /// The share of `maxmemory` in use, or 0 if there is no limit, or keys can be evicted to stay below it.
    package var limitUsage: Double {
        let policy = configuration.maxMemoryPolicy
        let hasExpiring = (0..<Keyspace.databaseCount).contains { expiringCount($0) > 0 }
        guard configuration.maxMemory > 0, policy == .noEviction || policy.isVolatile && !hasExpiring else { return 0 }
        return Double(memoryEstimate) / Double(configuration.maxMemory)
    }

    static let outOfMemory = "OOM command not allowed when used memory > 'maxmemory'."

    /// Evicts keys before a logged command. Returns false if memory is still full and the command may need more.
    @inline(__always)
    mutating func admits(_ name: BorrowedBytes) -> Bool { configuration.maxMemory == 0 || admitsUnderLimit(name) }

    @inline(never)
    private mutating func admitsUnderLimit(_ name: BorrowedBytes) -> Bool {
        guard !isReading, isOverLimit else { return true }
        if recorder.isActive { recorder.note(.evict) }
        if evictIfNeeded(limit: Keyspace.evictionLimit) { return true }
        // Replicas that do not know a command yet let it pass, and answer that it is unknown. This one must do so too.
        guard let row = commands.find(name), commands.rows[row].level <= level else { return true }
        return !commands.rows[row].takesMemory
    }

    private var isOverLimit: Bool { configuration.maxMemory != 0 && Int64(memoryEstimate) > configuration.maxMemory }

    /// True if the limit is exceeded and no key may be evicted.
    @inline(__always) var isOutOfMemory: Bool { configuration.maxMemory != 0 && isOverLimit && !canEvict }

    /// True if the limit is exceeded and there is a key that may be evicted.
    var canEvict: Bool {
        guard isOverLimit, configuration.maxMemoryPolicy != .noEviction else { return false }
        return databases.indices.contains { evictableCount($0) > 0 }
    }

    private func evictableCount(_ database: Int) -> Int {
        configuration.maxMemoryPolicy.isVolatile ? expiringCount(database) : keyCount(database)
    }

    /// Evicts up to `limit` keys while the memory limit is exceeded. Returns false if it is exceeded and no key may be
    /// evicted.
    @discardableResult
    mutating func evictIfNeeded(limit: Int) -> Bool {
        var left = limit
        while isOverLimit {
            guard left > 0 else { return true }
            guard let victim = nextVictim() else { return false }
            remove(victim.database, victim.key)
            count(.eviction, victim.key)
            notify(.evicted, "evicted", victim.database, victim.key)
            left -= 1
        }
        return true
    }

    private mutating func nextVictim() -> DatabaseKey? {
        switch configuration.maxMemoryPolicy {
        case .noEviction: return nil
        case .volatileTTL: return nearestDeadline()
        case .allKeysRandom, .volatileRandom: return randomEvictable()?.key
        case .allKeysLRU, .volatileLRU, .allKeysLFU, .volatileLFU:
            let isLFU = configuration.maxMemoryPolicy.isLFU
            var least: (key: DatabaseKey, use: UInt32)?
            for _ in 0..<configuration.maxMemorySamples {
                guard let (key, slot) = randomEvictable() else { break }
                let loggedUse = databases[key.database].objects[slot].loggedUse
                let use = isLFU ? UInt32(frequency(of: loggedUse).count) : loggedUse
                if least.map({ use < $0.use }) ?? true { least = (key, use) }
            }
            return least?.key
        }
    }

    /// Returns the key with the least time to live. Redis only looks for it in a sample; this is the least of all keys.
    private mutating func nearestDeadline() -> DatabaseKey? {
        while true {
            var nearest: (database: Int, deadline: Int64)?
            for database in databases.indices {
                guard let deadline = databases[database].expires.firstDeadline else { continue }
                if nearest.map({ deadline < $0.deadline }) ?? true { nearest = (database, deadline) }
            }
            guard let (database, deadline) = nearest, let row = databases[database].expires.popDue(deadline) else {
                return nil
            }
            if let slot = slot(of: row, database) {
                return DatabaseKey(database: database, key: databases[database].objects.key(at: slot))
            }
        }
    }

    /// Returns a random key that the policy may evict.
    private mutating func randomEvictable() -> (key: DatabaseKey, slot: Int32)? {
        let total = databases.indices.reduce(0) { $0 + evictableCount($1) }
        guard total > 0 else { return nil }
        var place = Int(random.below(UInt64(total)))
        var database = 0
        while place >= evictableCount(database) {
            place -= evictableCount(database)
            database += 1
        }
        if configuration.maxMemoryPolicy.isVolatile { return randomExpiring(database) }
        let key = databases[database].objects.key(at: Int32(place))
        return (DatabaseKey(database: database, key: key), Int32(place))
    }

    /// Returns a random key of the database that has a deadline.
    private mutating func randomExpiring(_ database: Int) -> (key: DatabaseKey, slot: Int32)? {
        // Afterwards, at least every other row is valid, or there are few rows.
        compactExpires(database)
        let count = databases[database].expires.rowCount
        guard count > 0 else { return nil }
        let first = Int(random.below(UInt64(count)))
        for step in 0..<count {
            let row = databases[database].expires[(first + step) % count]
            if let slot = slot(of: row, database) {
                return (DatabaseKey(database: database, key: databases[database].objects.key(at: slot)), slot)
            }
        }
        return nil
    }

    /// Returns the slot of the key with this deadline, or nil if the row is stale because the deadline has changed.
    private func slot(of row: ExpiryQueue.Row, _ database: Int) -> Int32? {
        databases[database].objects.find(hash: row.hash) { $0.expiresAt == row.deadline }
    }
}

/// Keys that reads have used. Only the last ones are kept, so that the entry that carries them has a limited size.
struct UsedKeys: Sendable {
    static let countMax = 1024
    /// Longer keys are not reported.
    static let keyBytesMax = 128

    private var keys: [(database: Int, key: [UInt8])] = []
    /// The index of the oldest key, once there are `countMax`.
    private var oldest = 0

    mutating func note(_ database: Int, _ key: some ByteString) {
        guard key.count <= UsedKeys.keyBytesMax else { return }
        if keys.count < UsedKeys.countMax {
            keys.append((database, key.owned))
        } else {
            keys[oldest] = (database, key.owned)
            oldest = (oldest + 1) % UsedKeys.countMax
        }
    }

    mutating func take() -> [(database: Int, key: [UInt8])] {
        guard !keys.isEmpty else { return [] }
        defer { self = UsedKeys() }
        return keys
    }
}

/// `keys.max_memory` and `keys.max_memory_policy` of cluster.toml.
package struct MemoryLimit: Equatable, Sendable {
    /// 0: no limit.
    package var bytes: Int64 = 0
    package var policy = KeyspaceConfiguration.MemoryPolicy.noEviction

    package init() {}

    package init(bytes: Int64, policy: KeyspaceConfiguration.MemoryPolicy) {
        self.bytes = bytes
        self.policy = policy
    }

    package func encode(into writer: inout ByteWriter) {
        writer.write(bytes)
        writer.writeString(policy.rawValue)
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        bytes = Int64(bitPattern: try reader.read(UInt64.self))
        guard bytes >= 0, let known = KeyspaceConfiguration.MemoryPolicy(rawValue: try reader.readString(limit: 32))
        else { throw .malformed("memory limit") }
        policy = known
    }
}
