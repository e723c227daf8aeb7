import Primitives

/// The names of a partition's rooms: finds the slot of a name, and the name of a slot. A room costs the bytes of its
/// name and about 20 more, but no allocation of its own.
struct RoomDirectory: Sendable {
    /// The names of consecutive slots, one after another. A free slot has an empty name.
    private struct Page {
        static var slots: Int { 32 }

        private var ends = SIMD32<UInt16>()
        private var bytes: [UInt8] = []

        @inline(__always) private func range(of row: Int) -> Range<Int> {
            (row == 0 ? 0 : Int(ends[row - 1]))..<Int(ends[row])
        }

        @inline(__always) func name(at row: Int) -> RoomName { RoomName(bytes[range(of: row)]) }

        @inline(__always) func has(_ name: UnsafeRawBufferPointer, at row: Int) -> Bool {
            bytes.withUnsafeBytes { RoomName.isEqual(UnsafeRawBufferPointer(rebasing: $0[range(of: row)]), name) }
        }

        /// Makes a new array, which has no spare capacity. Names that were handed out keep the old one.
        mutating func setName(at row: Int, to name: ArraySlice<UInt8>) {
            let old = range(of: row)
            var changed: [UInt8] = []
            let size = bytes.count - old.count + name.count
            if size > 0 { changed.reserveCapacity(size) }
            changed += bytes[..<old.lowerBound]
            changed += name
            changed += bytes[old.upperBound...]
            bytes = changed
            for later in row..<Page.slots { ends[later] = UInt16(Int(ends[later]) - old.count + name.count) }
        }
    }

    private struct Bucket {
        var hash: UInt32 = 0
        var slot: Int32 = -1

        var isEmpty: Bool { slot < 0 }
    }

    private static let bucketsMin = 8

    private var pages = GroupedArray<Page>()
    /// A hash table with linear probing, at most three quarters full. Its size is a power of two.
    private var buckets = [Bucket](repeating: Bucket(), count: RoomDirectory.bucketsMin)
    private(set) var count = 0
    private let hashSeed: UInt64

    /// - Parameter hashSeed: see `PartitionState.hashSeed`.
    init(hashSeed: UInt64) { self.hashSeed = hashSeed }

    /// The result shares its storage with a few other names.
    func name(of slot: Int) -> RoomName { pages.read(slot / Page.slots) { $0.name(at: slot % Page.slots) } }

    subscript(name: RoomName) -> Int? { name.bytes.withUnsafeBytes { slot(of: $0) } }

    @inline(__always)
    func slot(of name: UnsafeRawBufferPointer) -> Int? {
        let hash = self.hash(of: name)
        let bucket = buckets[probe(from: hash) { $0.hash == hash && has(name, at: Int($0.slot)) }]
        return bucket.isEmpty ? nil : Int(bucket.slot)
    }

    mutating func insert(_ name: RoomName, at slot: Int) {
        assert(self[name] == nil, "a name has one slot")
        while pages.count <= slot / Page.slots { pages.append(Page()) }
        pages.change(slot / Page.slots) { $0.setName(at: slot % Page.slots, to: name.bytes) }
        count += 1
        if 4 * count > 3 * buckets.count { resize(to: 2 * buckets.count) }
        add(Bucket(hash: name.bytes.withUnsafeBytes(hash(of:)), slot: Int32(slot)))
    }

    mutating func remove(_ slot: Int) {
        let hash = name(of: slot).bytes.withUnsafeBytes(self.hash(of:))
        var hole = probe(from: hash) { $0.slot == slot }
        precondition(!buckets[hole].isEmpty, "only an occupied slot is removed")
        // Moves each later bucket of the cluster into the hole, unless its search begins after the hole.
        var next = (hole + 1) & mask
        while !buckets[next].isEmpty {
            if (next - Int(buckets[next].hash)) & mask >= (next - hole) & mask {
                buckets[hole] = buckets[next]
                hole = next
            }
            next = (next + 1) & mask
        }
        buckets[hole] = Bucket()
        pages.change(slot / Page.slots) { $0.setName(at: slot % Page.slots, to: []) }
        count -= 1
        if 8 * count < buckets.count, buckets.count > RoomDirectory.bucketsMin { resize(to: buckets.count / 2) }
    }

    private var mask: Int { buckets.count - 1 }

    @inline(__always)
    private func has(_ name: UnsafeRawBufferPointer, at slot: Int) -> Bool {
        pages.read(slot / Page.slots) { $0.has(name, at: slot % Page.slots) }
    }

    /// Returns the first bucket on the hash's path that is empty or matches.
    @inline(__always)
    private func probe(from hash: UInt32, until matches: (Bucket) -> Bool) -> Int {
        var index = Int(hash) & mask
        while !buckets[index].isEmpty, !matches(buckets[index]) { index = (index + 1) & mask }
        return index
    }

    private mutating func add(_ bucket: Bucket) {
        let index = probe(from: bucket.hash) { _ in false }
        buckets[index] = bucket
    }

    private mutating func resize(to size: Int) {
        let old = exchange(&buckets, with: Array(repeating: Bucket(), count: size))
        for bucket in old where !bucket.isEmpty { add(bucket) }
    }

    private func hash(of name: UnsafeRawBufferPointer) -> UInt32 {
        UInt32(truncatingIfNeeded: QuickHash.hash(name, seed: hashSeed))
    }
}
