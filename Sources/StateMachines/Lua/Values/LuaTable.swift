/// A table: the values of 1, 2, 3 … in an array, and all other entries in the order in which their keys were added.
///
/// The order of `next` therefore depends on what the script did, and on nothing else. An entry whose value is nil keeps
/// its position until the entries need more space, so a script may remove entries while it walks over them.
package struct LuaTable {
    struct Entry {
        var key: LuaValue
        var value: LuaValue
        var hash: UInt32
        /// The entry before this one in the same bucket; -1: none.
        var next: Int32
    }

    struct Body {
        var header: ObjectHeader
        /// For `tostring`; 0: not assigned yet.
        var name = 0
        let heap: Heap
        var metatable: UnsafeMutablePointer<Body>?
        var array: UnsafeMutablePointer<LuaValue>?
        var arrayCount = 0
        var arrayCapacity = 0
        var entries: UnsafeMutablePointer<Entry>?
        var entryCount = 0
        var entryCapacity = 0
        /// The last entry of each bucket; there are as many as `entryCapacity`, or none for a few entries.
        var buckets: UnsafeMutablePointer<Int32>?
    }

    let body: UnsafeMutablePointer<Body>

    /// Tables of up to this many entries are searched from the first to the last.
    private static let scanned = 8

    @inline(__always)
    init(body: UnsafeMutablePointer<Body>) { self.body = body }

    init(body: UnsafeMutablePointer<Body>, array: Int, entries: Int) {
        self.body = body
        if array > 0 { growArray(to: array) }
        if entries > 0 { rebuild(capacity: LuaTable.capacity(for: entries)) }
    }

    // MARK: Properties

    package var metatable: LuaTable? {
        get { body.pointee.metatable.map { LuaTable(body: $0) } }
        nonmutating set {
            assert(!isReadOnly, "the table is read-only")
            body.pointee.metatable = newValue?.body
        }
    }

    @inline(__always)
    var isReadOnly: Bool { body.pointee.header.isReadOnly }

    /// A border: some n with a value at n and none at n + 1. With holes there are several (Lua manual 2.5.5).
    @inline(__always)
    package var length: Int {
        let count = body.pointee.arrayCount
        guard count > 0, let array = body.pointee.array, array[count - 1].isNil else { return count }
        var (low, high) = (0, count)
        while high - low > 1 {
            let middle = (low + high) / 2
            if array[middle - 1].isNil { high = middle } else { low = middle }
        }
        return low
    }

    /// Returns the index that a number stands for; 0: it can only be the key of an entry.
    @inline(__always)
    static func index(_ number: Double) -> Int {
        guard number >= 1, number < 0x1p31 else { return 0 }
        let index = Int(number)
        return Double(index) == number ? index : 0
    }

    // MARK: Reading

    /// Without metamethods (`rawget`).
    package subscript(_ key: LuaValue) -> LuaValue {
        @inline(__always) get {
            if key.isString { return self[key.asString] }
            if key.isNumber {
                let index = LuaTable.index(key.asNumber)
                if index > 0, index <= body.pointee.arrayCount {
                    return body.pointee.array.unsafelyUnwrapped[index - 1]
                }
            }
            return find(key, LuaTable.hash(key))?.pointee.value ?? .nil
        }
        nonmutating set { set(key, newValue) }
    }

    package subscript(_ index: Int) -> LuaValue {
        @inline(__always) get {
            if index > 0, index <= body.pointee.arrayCount { return body.pointee.array.unsafelyUnwrapped[index - 1] }
            let key = LuaValue(index)
            return find(key, LuaTable.hash(key))?.pointee.value ?? .nil
        }
        nonmutating set { set(LuaValue(index), newValue) }
    }

    package subscript(_ key: LuaString) -> LuaValue {
        @inline(__always) get { find(key)?.pointee.value ?? .nil }
    }

    /// Returns the entry of a string, whose value may be nil.
    @inline(__always)
    func find(_ key: LuaString) -> UnsafeMutablePointer<Entry>? {
        guard let entries = body.pointee.entries else { return nil }
        let hash = key.hash
        let bits = LuaValue(key).bits
        if let buckets = body.pointee.buckets {
            var place = buckets[Int(hash) & (body.pointee.entryCapacity - 1)]
            while place >= 0 {
                let entry = entries + Int(place)
                if entry.pointee.hash == hash, isSame(entry.pointee.key, bits, key) { return entry }
                place = entry.pointee.next
            }
            return nil
        }
        var entry = entries
        let end = entries + body.pointee.entryCount
        while entry < end {
            if entry.pointee.hash == hash, isSame(entry.pointee.key, bits, key) { return entry }
            entry += 1
        }
        return nil
    }

    @inline(__always)
    private func isSame(_ candidate: LuaValue, _ bits: UInt64, _ key: LuaString) -> Bool {
        candidate.bits == bits || (candidate.isString && candidate.asString == key)
    }

    /// Returns the entry of a key of any kind, whose value may be nil.
    private func find(_ key: LuaValue, _ hash: UInt32) -> UnsafeMutablePointer<Entry>? {
        guard let entries = body.pointee.entries else { return nil }
        if let buckets = body.pointee.buckets {
            var place = buckets[Int(hash) & (body.pointee.entryCapacity - 1)]
            while place >= 0 {
                let entry = entries + Int(place)
                if entry.pointee.hash == hash, entry.pointee.key == key { return entry }
                place = entry.pointee.next
            }
            return nil
        }
        for place in 0..<body.pointee.entryCount {
            let entry = entries + place
            if entry.pointee.hash == hash, entry.pointee.key == key { return entry }
        }
        return nil
    }

    private static func hash(_ key: LuaValue) -> UInt32 {
        if key.isString { return key.asString.hash }
        // 0 and -0 are the same key.
        let bits = key.isNumber && key.asNumber == 0 ? 0 : key.bits
        return UInt32(truncatingIfNeeded: LuaString.mix(bits))
    }

    // MARK: Iteration

    /// Returns the position after `key`, or nil if there is no such key. A nil key starts the iteration.
    func place(after key: LuaValue) -> Int? {
        if key.isNil { return 0 }
        if key.isNumber {
            let index = LuaTable.index(key.asNumber)
            if index > 0, index <= body.pointee.arrayCount { return index }
        }
        guard let entry = find(key, LuaTable.hash(key)), let entries = body.pointee.entries else { return nil }
        return body.pointee.arrayCount + (entry - entries) + 1
    }

    /// Returns the first key and value at `place` or after it, and the position after them.
    func next(from place: Int) -> (key: LuaValue, value: LuaValue, place: Int)? {
        var place = place
        let count = body.pointee.arrayCount
        while place < count, let array = body.pointee.array {
            let value = array[place]
            place += 1
            if !value.isNil { return (LuaValue(place), value, place) }
        }
        while place < count + body.pointee.entryCount, let entries = body.pointee.entries {
            let entry = entries[place - count]
            place += 1
            if !entry.value.isNil { return (entry.key, entry.value, place) }
        }
        return nil
    }

    /// Calls `body` with each entry, in the order of `next`, until it returns false.
    package func forEach<E: Error>(_ body: (LuaValue, LuaValue) throws(E) -> Bool) throws(E) {
        var place = 0
        while let (key, value, after) = next(from: place) {
            guard try body(key, value) else { return }
            place = after
        }
    }

    // MARK: Writing

    /// Without metamethods (`rawset`). The key must not be nil or NaN, and the table not read-only.
    func set(_ key: LuaValue, _ value: LuaValue) {
        assert(!isReadOnly, "the table is read-only")
        assert(!key.isNil && !(key.isNumber && key.asNumber.isNaN), "the key cannot be found again")
        if key.isNumber {
            let index = LuaTable.index(key.asNumber)
            let count = body.pointee.arrayCount
            if index > 0, index <= count {
                body.pointee.array.unsafelyUnwrapped[index - 1] = value
                return
            }
            if index == count + 1, !value.isNil {
                append(value)
                if body.pointee.entryCount > 0 { moveEntriesToArray() }
                return
            }
        }
        setEntry(key, value)
    }

    /// Sets a value if that needs neither an allocation nor a metamethod. Returns false if it does.
    @inline(__always)
    func setInPlace(_ key: LuaValue, _ value: LuaValue) -> Bool {
        if isReadOnly { return false }
        if key.isNumber {
            let index = LuaTable.index(key.asNumber)
            let count = body.pointee.arrayCount
            guard index > 0, index <= count, let array = body.pointee.array else { return false }
            if body.pointee.metatable != nil, array[index - 1].isNil { return false }
            array[index - 1] = value
            return true
        }
        guard key.isString, let entry = find(key.asString), !entry.pointee.value.isNil else { return false }
        entry.pointee.value = value
        return true
    }

    @inline(__always)
    func append(_ value: LuaValue) {
        let count = body.pointee.arrayCount
        if count == body.pointee.arrayCapacity { growArray(to: max(4, count * 2)) }
        body.pointee.array.unsafelyUnwrapped[count] = value
        body.pointee.arrayCount = count + 1
    }

    /// The array has grown and may now reach integer keys in the hash part. Moves them, so that no live entry has the
    /// key that directly follows the array.
    private func moveEntriesToArray() {
        while let value = takeEntry(body.pointee.arrayCount + 1) { append(value) }
    }

    private func takeEntry(_ index: Int) -> LuaValue? {
        let key = LuaValue(index)
        guard let entry = find(key, LuaTable.hash(key)), !entry.pointee.value.isNil else { return nil }
        defer { entry.pointee.value = .nil }
        return entry.pointee.value
    }

    private func setEntry(_ key: LuaValue, _ value: LuaValue) {
        let hash = LuaTable.hash(key)
        if let entry = find(key, hash) {
            entry.pointee.value = value
            return
        }
        if value.isNil { return }
        if body.pointee.entryCount == body.pointee.entryCapacity { compactOrGrow() }
        let place = body.pointee.entryCount
        let entry = body.pointee.entries.unsafelyUnwrapped + place
        entry.initialize(to: Entry(key: key, value: value, hash: hash, next: -1))
        body.pointee.entryCount = place + 1
        link(entry, place)
    }

    @inline(__always)
    private func link(_ entry: UnsafeMutablePointer<Entry>, _ place: Int) {
        guard let buckets = body.pointee.buckets else { return }
        let bucket = Int(entry.pointee.hash) & (body.pointee.entryCapacity - 1)
        entry.pointee.next = buckets[bucket]
        buckets[bucket] = Int32(place)
    }

    /// Writes a list of values from `first` on, nils included, as a constructor does.
    func setList(_ values: UnsafeMutablePointer<LuaValue>, count: Int, first: Int) {
        guard count > 0 else { return }
        guard first == body.pointee.arrayCount + 1 else {
            for offset in 0..<count { set(LuaValue(first + offset), values[offset]) }
            return
        }
        let needed = first - 1 + count
        if needed > body.pointee.arrayCapacity { growArray(to: needed) }
        (body.pointee.array.unsafelyUnwrapped + (first - 1)).update(from: values, count: count)
        body.pointee.arrayCount = needed
        if body.pointee.entryCount > 0 {
            for index in first...needed { _ = takeEntry(index) }
            moveEntriesToArray()
        }
    }

    // MARK: Storage

    private static func capacity(for count: Int) -> Int {
        var capacity = 4
        while capacity < count { capacity *= 2 }
        return capacity
    }

    /// Drops entries without a value, and doubles the capacity if that frees less than a quarter of it.
    private func compactOrGrow() {
        var live = 0
        for place in 0..<body.pointee.entryCount where !body.pointee.entries.unsafelyUnwrapped[place].value.isNil {
            live += 1
        }
        let capacity = body.pointee.entryCapacity
        rebuild(capacity: live > capacity - capacity / 4 || capacity == 0 ? max(4, capacity * 2) : capacity)
    }

    private func rebuild(capacity: Int) {
        let (old, oldCount, oldCapacity) = (body.pointee.entries, body.pointee.entryCount, body.pointee.entryCapacity)
        body.pointee.buckets?.deallocate()
        let entries = body.pointee.heap.body.pointee.blocks.take(Entry.self, count: capacity)
        body.pointee.entries = entries
        body.pointee.entryCapacity = capacity
        body.pointee.buckets = nil
        if capacity > LuaTable.scanned {
            let buckets = UnsafeMutablePointer<Int32>.allocate(capacity: capacity)
            buckets.initialize(repeating: -1, count: capacity)
            body.pointee.buckets = buckets
        }
        var count = 0
        for place in 0..<oldCount {
            var entry = old.unsafelyUnwrapped[place]
            if entry.value.isNil { continue }
            entry.next = -1
            (entries + count).initialize(to: entry)
            link(entries + count, count)
            count += 1
        }
        body.pointee.entryCount = count
        old?.deallocate()
        body.pointee.heap.body.pointee.bytes += LuaTable.entryBytes(capacity) - LuaTable.entryBytes(oldCapacity)
    }

    private static func entryBytes(_ capacity: Int) -> Int {
        capacity * (MemoryLayout<Entry>.stride + (capacity > scanned ? MemoryLayout<Int32>.stride : 0))
    }

    private func growArray(to capacity: Int) {
        let array = body.pointee.heap.body.pointee.blocks.take(LuaValue.self, count: capacity)
        if let old = body.pointee.array {
            array.update(from: old, count: body.pointee.arrayCount)
            old.deallocate()
        }
        let growth = capacity - body.pointee.arrayCapacity
        body.pointee.array = array
        body.pointee.arrayCapacity = capacity
        body.pointee.heap.body.pointee.bytes += growth * MemoryLayout<LuaValue>.stride
    }

    /// `release` gets the blocks of the heap's pool, with their sizes.
    @inline(__always)
    func freeStorage(_ release: (UnsafeMutableRawPointer, Int) -> Void) {
        if let array = body.pointee.array { release(array, body.pointee.arrayCapacity * MemoryLayout<LuaValue>.stride) }
        if let rows = body.pointee.entries { release(rows, body.pointee.entryCapacity * MemoryLayout<Entry>.stride) }
        body.pointee.buckets?.deallocate()
        body.pointee.heap.body.pointee.bytes -=
            body.pointee.arrayCapacity * MemoryLayout<LuaValue>.stride + LuaTable.entryBytes(body.pointee.entryCapacity)
    }

    func reachContent(_ heap: Heap) {
        if let metatable = body.pointee.metatable { heap.reach(LuaValue(LuaTable(body: metatable))) }
        for index in 0..<body.pointee.arrayCount { heap.reach(body.pointee.array.unsafelyUnwrapped[index]) }
        for place in 0..<body.pointee.entryCount {
            // A key stays although its value is nil, because `next` may still ask for it.
            let entry = body.pointee.entries.unsafelyUnwrapped[place]
            heap.reach(entry.key)
            heap.reach(entry.value)
        }
    }
}
