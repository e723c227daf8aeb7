import Primitives

/// A hash table whose entries hold one value each.
package typealias KeyTable<Value: Sendable> = HashTable<EntryChunk<Value>>

/// A hash table for keys, fields and members. It uses linear hashing over a slab of entries, which is divided into
/// chunks. The kind of the chunks decides how an entry is stored.
///
/// - The slab has no holes, because the last entry moves to the slot of a removed one. Therefore memory follows the
///   count, slots are numbers below `count`, and a random slot is a fair choice.
/// - The table grows and shrinks by one bucket at a time, so no rehash blocks the event loop.
/// - `scan` walks in the order of bit-reversed hashes. A bucket is an interval in that order, and a split divides the
///   interval in half. Therefore a cursor stays valid when the table grows or shrinks: an entry that is in the table
///   throughout a scan is returned at least once, as Redis promises.
/// - Copies share all chunks, and a write copies only the chunks that it changes. Therefore a snapshot is just a copy.
/// - The order depends only on the seed, the keys and their history, so it is the same on all replicas.
package struct HashTable<Chunk: TableChunk>: Sendable {
    private static var chunkBits: Int { 6 }
    private static var chunkSize: Int { 1 << chunkBits }
    /// The number of entries per bucket above which a bucket is split.
    private static var load: Int { 1 }

    private struct Link {
        /// The lower half of the key's hash.
        let hash: UInt32
        /// The next slot in the chain of the entry's bucket, or -1.
        var next: Int32
    }

    private(set) var seed: UInt64
    private var chunks = GroupedArray<Chunk>()
    /// One for each entry. They are not in the chunks, because each new key changes the links of some old ones. While a
    /// snapshot is written, a growing table would copy nearly all its chunks, and leave as many holes in the heap.
    private var links = GroupedArray<Link>()
    /// The first entry of each bucket, or -1. There are `1 << level` + `split` buckets.
    private(set) var heads = GroupedArray<Int32>([-1])
    private(set) var level = 0
    private(set) var split = 0
    package private(set) var count = 0

    package init(seed: UInt64) { self.seed = seed }

    /// Creates a table for this number of entries, which are then added. The result is the same as if it had grown
    /// incrementally.
    init(seed: UInt64, expecting count: Int) {
        self.seed = seed
        guard count > 1 else { return }
        level = Int.bitWidth - 1 - count.leadingZeroBitCount
        split = count - 1 << level
        heads = GroupedArray(repeating: -1, count: count)
    }

    package var isEmpty: Bool { count == 0 }

    // MARK: Lookup

    func hash(_ key: UnsafeRawBufferPointer) -> UInt64 { Self.hash(key, seed) }

    static func hash(_ key: UnsafeRawBufferPointer, _ seed: UInt64) -> UInt64 {
        // FNV over words, with a strong final step. The seed is random, so that clients cannot choose keys that
        // collide.
        var state = seed ^ UInt64(truncatingIfNeeded: key.count) &* 0x9e37_79b9_7f4a_7c15
        var position = 0
        while position + 8 <= key.count {
            let word = key.loadUnaligned(fromByteOffset: position, as: UInt64.self)
            state = SplitMix64.mix(state ^ word)
            position += 8
        }
        return SplitMix64.mix(state ^ UnsafeRawBufferPointer(rebasing: key[position...]).firstWord)
    }

    @inline(__always)
    func bucket(_ hash: UInt64) -> Int {
        let (hash, bit) = (Int(truncatingIfNeeded: hash), 1 &<< level)
        let low = hash & (bit &- 1)
        // A mask instead of a branch, which the processor could not predict.
        let ifSplit = (low &- split) >> (Int.bitWidth - 1)
        return low | hash & bit & ifSplit
    }

    /// Returns the entry's slot, which is valid until the next insertion or removal.
    @inline(__always)
    package func find(_ key: some ByteString) -> Int32? {
        guard count > 0 else { return nil }
        return find(key, hash(of: key))
    }

    /// The same for a table in an array. `tables[0].find(key)` would copy the table first, and retain all its parts.
    /// The compiler leaves that out only for a parameter that is borrowed.
    static func find(_ key: some ByteString, in table: borrowing HashTable) -> Int32? { table.find(key) }

    @inline(__always)
    private func find(_ key: some ByteString, _ hash: UInt64) -> Int32? {
        var slot = heads[bucket(hash)]
        while slot >= 0 {
            let link = links[Int(slot)]
            // Entries are read in place, because a copy would retain the key and the value.
            if link.hash == UInt32(truncatingIfNeeded: hash), hasKey(key, at: slot) { return slot }
            slot = link.next
        }
        return nil
    }

    func hash(of key: some ByteString) -> UInt64 {
        // A closure that used `self` would copy the table, and retain all its parts.
        let seed = seed
        return key.borrow { Self.hash(UnsafeRawBufferPointer($0), seed) }
    }

    /// Returns the slot of a key with this hash for which `fits` is true.
    func find(hash: UInt64, where fits: (Chunk.Content) -> Bool) -> Int32? {
        guard count > 0 else { return nil }
        var slot = heads[bucket(hash)]
        while slot >= 0 {
            // Entries only have half of the hash.
            let isCandidate = self.hash(at: slot) == UInt32(truncatingIfNeeded: hash)
            if isCandidate, fits(self[slot]), self.hash(of: key(at: slot)) == hash { return slot }
            slot = next(of: slot)
        }
        return nil
    }

    private static func chunk(_ slot: Int32) -> Int { Int(slot) >> chunkBits }
    private static func index(_ slot: Int32) -> Int { Int(slot) & (chunkSize - 1) }

    /// Returns the same slot if its entry has this hash, and otherwise the next slot in the chain.
    @inline(__always)
    func next(_ slot: Int32, unless hash: UInt64) -> Int32 {
        self.hash(at: slot) == UInt32(truncatingIfNeeded: hash) ? slot : next(of: slot)
    }

    @inline(__always)
    func prefetchLink(_ slot: Int32) { if slot >= 0 { links.address(of: Int(slot))?.prefetch() } }

    @inline(__always)
    func prefetchChunk(_ slot: Int32) { chunks.address(of: Self.chunk(slot))?.prefetch() }

    /// Returns true if there is an entry at this slot and it has this key.
    func holds(_ key: some ByteString, at slot: Int32) -> Bool { isOccupied(slot) && hasKey(key, at: slot) }

    @inline(__always)
    private func hasKey(_ key: some ByteString, at slot: Int32) -> Bool {
        key.borrow { key in read(slot) { chunk, index in chunk.hasKey(key, at: index) } }
    }

    package func key(at slot: Int32) -> [UInt8] { read(slot) { chunk, index in chunk.key(at: index) } }

    private func hash(at slot: Int32) -> UInt32 { links[Int(slot)].hash }

    /// Gives access to the chunk that contains this slot.
    @inline(__always)
    func read<R>(_ slot: Int32, _ body: (borrowing Chunk, _ index: Int) -> R) -> R {
        chunks.read(Self.chunk(slot)) { chunk in body(chunk, Self.index(slot)) }
    }

    @inline(__always)
    mutating func change<R>(_ slot: Int32, _ body: (inout Chunk, _ index: Int) -> R) -> R {
        chunks.change(Self.chunk(slot)) { chunk in body(&chunk, Self.index(slot)) }
    }

    /// The content at a slot that `find`, `insert` or `scan` returned.
    package subscript(slot: Int32) -> Chunk.Content {
        @inline(__always) get { read(slot) { chunk, index in chunk[index] } }
        @inline(__always) set { change(slot) { chunk, index in chunk[index] = newValue } }
    }

    package subscript(key: some ByteString) -> Chunk.Content? { find(key).map { self[$0] } }

    // MARK: Mutation

    /// Adds a key that is not in the table, and returns its slot.
    @discardableResult
    package mutating func insert(_ key: some ByteString, _ content: Chunk.Content) -> Int32 {
        insert(key, hash(of: key), content)
    }

    private mutating func insert(_ key: some ByteString, _ hash: UInt64, _ content: Chunk.Content) -> Int32 {
        let slot = Int32(count)
        let bucket = bucket(hash)
        append(key, hash, next: heads[bucket], content)
        heads[bucket] = slot
        if count > heads.count * Self.load { grow() }
        return slot
    }

    /// Adds a key unless it is in the table. Returns true if it was not.
    mutating func add(_ key: some ByteString, _ content: Chunk.Content) -> Bool {
        let hash = hash(of: key)
        guard count == 0 || find(key, hash) == nil else { return false }
        _ = insert(key, hash, content)
        return true
    }

    /// Sets the content of a key, whether or not the key exists. Returns true if it is new.
    @discardableResult
    package mutating func set(_ key: some ByteString, _ content: Chunk.Content) -> Bool {
        if let slot = find(key) {
            self[slot] = content
            return false
        }
        insert(key, content)
        return true
    }

    @discardableResult
    package mutating func remove(_ key: some ByteString) -> Chunk.Content? {
        guard let slot = find(key) else { return nil }
        let removed = self[slot]
        remove(at: slot)
        return removed
    }

    /// Removes an entry. The last one moves to its slot.
    mutating func remove(at slot: Int32) {
        relink(slot, to: next(of: slot), from: bucket(UInt64(hash(at: slot))))
        count -= 1
        let end = Int32(count)
        if slot != end { relink(end, to: slot, from: bucket(UInt64(hash(at: end)))) }
        let (last, isEmpty) = chunks.change(chunks.count - 1) { ($0.removeLast(), $0.count == 0) }
        if isEmpty { chunks.removeLast() }
        let lastLink = links.removeLast()
        if slot != end {
            change(slot) { chunk, index in chunk.replace(index, with: last) }
            links[Int(slot)] = lastLink
        }
        if count == 0 {
            self = HashTable(seed: seed)
        } else {
            // Up to four buckets are removed for each entry, so that the number of buckets keeps up with the number of
            // entries.
            for _ in 0..<4 where heads.count > 4 && count < heads.count * Self.load / 4 { shrink() }
        }
    }

    package mutating func removeAll() { self = HashTable(seed: seed) }

    private mutating func setNext(_ slot: Int32, _ next: Int32) { links.change(Int(slot)) { $0.next = next } }

    /// Replaces `slot` by `other` in the bucket's chain.
    private mutating func relink(_ slot: Int32, to other: Int32, from bucket: Int) {
        if heads[bucket] == slot {
            heads[bucket] = other
            return
        }
        var at = heads[bucket]
        while at >= 0 {
            let next = next(of: at)
            if next == slot {
                setNext(at, other)
                return
            }
            at = next
        }
    }

    private mutating func grow() {
        let from = split
        heads.append(-1)
        let bit = UInt32(1) << UInt32(level)
        split += 1
        if split == 1 << level {
            split = 0
            level += 1
        }
        var slot = heads[from]
        heads[from] = -1
        // Both chains keep the order of the old one, so that the split adds no new dependence on history.
        var tails: (Int32, Int32) = (-1, -1)
        let to = heads.count - 1
        while slot >= 0 {
            let next = next(of: slot)
            setNext(slot, -1)
            if hash(at: slot) & bit == 0 {
                if tails.0 < 0 { heads[from] = slot } else { setNext(tails.0, slot) }
                tails.0 = slot
            } else {
                if tails.1 < 0 { heads[to] = slot } else { setNext(tails.1, slot) }
                tails.1 = slot
            }
            slot = next
        }
    }

    private mutating func shrink() {
        if split == 0 {
            level -= 1
            split = 1 << level
        }
        split -= 1
        var slot = heads.removeLast()
        while slot >= 0 {
            let next = next(of: slot)
            setNext(slot, heads[split])
            heads[split] = slot
            slot = next
        }
    }

    // MARK: Coding, see HashTable+Coding.swift

    /// Returns true if there is an entry at this slot.
    func isOccupied(_ slot: Int32) -> Bool { slot >= 0 && slot < count }

    func next(of slot: Int32) -> Int32 { links[Int(slot)].next }

    /// Takes over the buckets of an encoded table. Its entries are then added by `append`, in order.
    mutating func adopt(level: Int, split: Int, heads: [Int32]) {
        self.level = level
        self.split = split
        self.heads = GroupedArray(heads)
    }

    mutating func append(_ key: some ByteString, _ hash: UInt64, next: Int32, _ content: Chunk.Content) {
        if count >> Self.chunkBits == chunks.count {
            // Only a table that expects more entries has more buckets than entries here.
            let expected = min(Self.chunkSize, max(0, heads.count - count))
            // In a large table, the cost of reserving a whole chunk is negligible.
            let chunk =
                chunks.count < 8
                ? Chunk(capacity: expected)
                : chunks.change(chunks.count - 1) { $0.successor(capacity: Self.chunkSize) }
            chunks.append(chunk)
        }
        chunks.change(chunks.count - 1) { $0.append(key, content) }
        links.append(Link(hash: UInt32(truncatingIfNeeded: hash), next: next))
        count += 1
    }

    // MARK: Iteration

    /// Calls `body` for the entries of one or more buckets, until it has seen about `wanted` entries. Returns the
    /// cursor for the next call, or 0 at the end. Any cursor is valid.
    package func scan(_ cursor: UInt64, _ wanted: Int, _ body: (Int32) -> Void) -> UInt64 {
        guard count > 0 else { return 0 }
        var position = cursor
        var seen = 0
        var visited = 0
        // An empty bucket counts as a tenth of an entry, as in Redis, so that every call ends.
        while seen < max(1, wanted), visited < max(1, wanted) * 10 {
            let hash = HashTable.reversed(position)
            let bucket = bucket(hash)
            let depth = bucket < split || bucket >= 1 << level ? level + 1 : level
            var slot = heads[bucket]
            while slot >= 0 {
                body(slot)
                seen += 1
                slot = next(of: slot)
            }
            visited += 1
            guard depth > 0 else { return 0 }
            // The bucket is the interval of reversed hashes that begin with its reversed number.
            let width = UInt64(1) << UInt64(64 - depth)
            position = (position & ~(width - 1)) &+ width
            if position == 0 { return 0 }
        }
        return position
    }

    /// Returns where the entry is in the order of `scan`.
    func scanPosition(of slot: Int32) -> UInt64 { HashTable.reversed(hash(of: key(at: slot))) }

    private static func reversed(_ value: UInt64) -> UInt64 {
        var v = value
        v = (v >> 1) & 0x5555_5555_5555_5555 | (v & 0x5555_5555_5555_5555) << 1
        v = (v >> 2) & 0x3333_3333_3333_3333 | (v & 0x3333_3333_3333_3333) << 2
        v = (v >> 4) & 0x0f0f_0f0f_0f0f_0f0f | (v & 0x0f0f_0f0f_0f0f_0f0f) << 4
        return v.byteSwapped
    }

    /// Calls `body` for every entry in the order of slots, until `body` returns false.
    package func forEach(
        _ body: (_ slot: Int32, _ key: [UInt8], _ content: Chunk.Content) throws -> Bool
    ) rethrows {
        for row in 0..<chunks.count {
            let chunk = chunks[row]
            for index in 0..<chunk.count {
                guard try body(Int32(row << Self.chunkBits | index), chunk.key(at: index), chunk[index]) else { return }
            }
        }
    }

    package var keys: [[UInt8]] {
        var keys: [[UInt8]] = []
        keys.reserveCapacity(count)
        forEach { _, key, _ in
            keys.append(key)
            return true
        }
        return keys
    }

    /// Returns the slot of a random entry. All entries are equally likely. The table must not be empty.
    package func randomSlot(_ random: inout Xoshiro256) -> Int32 {
        precondition(count > 0)
        return Int32(random.below(UInt64(count)))
    }
}
