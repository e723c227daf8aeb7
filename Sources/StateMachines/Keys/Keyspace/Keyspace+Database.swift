extension Keyspace {
    /// One of the numbered databases.
    struct Database: Sendable {
        var objects: ObjectTable
        var expires: ExpiryQueue
        /// Hashes with fields that expire, by the earliest deadline of a field.
        var hashDeadlines: Deadlines
        /// The keys at slots below this may have values that `packOlderValues` has yet to pack.
        var olderCount = 0
        var categoryIndex = CategoryIndex()

        init(objects: ObjectTable, expires: ExpiryQueue = ExpiryQueue()) {
            self.objects = objects
            self.expires = expires
            hashDeadlines = Deadlines(seed: objects.seed)
        }

        mutating func removeAll() { self = Database(objects: ObjectTable(seed: objects.seed)) }
    }
}

/// The lookups that nearly every command makes.
///
/// These methods change nothing. They are `mutating` because `databases[0].objects[slot]` would copy the table first,
/// and retain its six arrays, which takes longer than the lookup of a key.
extension Keyspace.Database {
    /// Returns the slot of a key, and whether its deadline, or that of a field of any hash, has come.
    @inline(never)
    mutating func find(_ key: [UInt8], at now: Int64) -> (slot: Int32, isDue: Bool, areFieldsDue: Bool)? {
        guard let slot = objects.find(key) else { return nil }
        let deadline = objects[slot].expiresAt
        return (slot, deadline != 0 && deadline <= now, !hashDeadlines.isEmpty && hashDeadlines.hasDue(now))
    }

    /// See `Keyspace.slot`.
    mutating func liveSlot(_ key: [UInt8], at now: Int64) -> Int32? {
        guard let (slot, isDue, areFieldsDue) = find(key, at: now), !isDue else { return nil }
        return areFieldsDue && objects.isFullyExpired(at: slot, now) ? nil : slot
    }

    @inline(never)
    mutating func object(at slot: Int32) -> Keyspace.Object { objects[slot] }

    @inline(never)
    mutating func value(at slot: Int32) -> Value { objects.value(at: slot) }

    /// See `ValueChunk.shortString`. Passing it to a closure would retain all arrays of the chunk.
    @inline(never)
    mutating func shortString(at slot: Int32) -> BorrowedBytes? { objects.read(slot) { $0.shortString(at: $1) } }

    /// Returns the estimated memory of a value, and the earliest deadline of its fields.
    @inline(never)
    mutating func measureValue(at slot: Int32, _ costs: MemoryCosts) -> (bytes: Int, nextDeadline: Int64) {
        objects.read(slot) { ($0.valueBytes(at: $1, costs), $0.nextDeadline(at: $1)) }
    }

    @inline(never)
    mutating func holds(_ key: [UInt8], at slot: Int32) -> Bool { objects.holds(key, at: slot) }

    @inline(never)
    mutating func isTaken(at slot: Int32) -> Bool { objects.isOccupied(slot) && objects.isTaken(at: slot) }
}
