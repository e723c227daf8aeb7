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
    /// A key, and whether its deadline has come.
    struct Found {
        let slot: Int32
        let object: Keyspace.Object
        let isDue: Bool
        /// The deadline of a field of any hash has come.
        let areFieldsDue: Bool
    }

    @inline(__always)
    mutating func find(_ key: some ByteString, at now: Int64) -> Found? { key.borrow { find(borrowed: $0, at: now) } }

    @inline(never)
    private mutating func find(borrowed key: BorrowedBytes, at now: Int64) -> Found? {
        guard let slot = objects.find(key) else { return nil }
        let object = objects[slot]
        return Found(
            slot: slot,
            object: object,
            isDue: object.expiresAt != 0 && object.expiresAt <= now,
            areFieldsDue: !hashDeadlines.isEmpty && hashDeadlines.hasDue(now)
        )
    }

    /// See `Keyspace.slot`.
    @inline(__always)
    mutating func findLive(_ key: some ByteString, at now: Int64) -> Found? {
        guard let found = find(key, at: now), !found.isDue else { return nil }
        return found.areFieldsDue && isFullyExpired(at: found.slot, now) ? nil : found
    }

    @inline(never)
    private mutating func isFullyExpired(at slot: Int32, _ now: Int64) -> Bool { objects.isFullyExpired(at: slot, now) }

    @inline(never)
    mutating func object(at slot: Int32) -> Keyspace.Object { objects[slot] }

    @inline(never)
    mutating func value(at slot: Int32) -> Value { objects.value(at: slot) }

    /// See `ValueChunk.string`. Passing it to a closure would retain all arrays of the chunk.
    @inline(never)
    mutating func string(at slot: Int32) -> BorrowedBytes? { objects.read(slot) { $0.string(at: $1) } }

    /// See `Value.elementCount`. 0 if the key is not live.
    @inline(never)
    mutating func elementCount(of key: BorrowedBytes, at now: Int64) -> Int {
        guard let slot = findLive(key, at: now)?.slot else { return 0 }
        return objects.read(slot) { $0.elementCount(at: $1) }
    }

    /// Returns the estimated memory of a value, and the earliest deadline of its fields.
    @inline(never)
    mutating func measureValue(at slot: Int32, _ costs: MemoryCosts) -> (bytes: Int, nextDeadline: Int64) {
        if let string = string(at: slot) { return (costs.text(string.count), 0) }
        return objects.read(slot) { ($0.valueBytes(at: $1, costs), $0.nextDeadline(at: $1)) }
    }

    @inline(never)
    mutating func holds(_ key: some ByteString, at slot: Int32) -> Bool { objects.holds(key, at: slot) }

    /// Returns the former deadline. Its row in `expires` is then stale, unless both are the same.
    @inline(never)
    mutating func setDeadline(_ deadline: Int64, of key: BorrowedBytes, at slot: Int32) -> Int64 {
        let old = objects.read(slot) { $0.deadline($1) }
        guard old != deadline else { return old }
        objects.change(slot) { $0.setDeadline($1, deadline) }
        if deadline != 0 { expires.add(deadline, objects.hash(of: key)) }
        return old
    }

    @inline(never)
    mutating func isTaken(at slot: Int32) -> Bool { objects.isOccupied(slot) && objects.isTaken(at: slot) }
}
