/// The estimated memory of keys and values in bytes. All replicas evict by the same estimate, so a better one needs a
/// feature level of its own.
struct MemoryCosts: Sendable {
    /// The longest key and the longest string that need no allocation of their own (see `ValueChunk`).
    static let shortMax = 128
    /// The overhead of an array: its header, what malloc adds, and a reference to it.
    static let allocation = 64
    /// The fixed overhead of a hash table.
    static let table = 512

    /// The overhead of each key, besides its name and value.
    let row: Int
    /// The overhead of a name or a string.
    let shortText: Int
    let longText: Int
    private(set) var integer = 0
    /// The cost of a key's time to live, in its chunk and in the `ExpiryQueue`.
    private(set) var deadline = 0
    private(set) var usesFootprints = false

    /// The costs at feature level 1, when each string had its own array.
    static let first = MemoryCosts(row: 96, shortText: 32, longText: 32)
    /// The costs at level 2, when each element of a container had its own array.
    static let second = MemoryCosts(row: 56, shortText: 0, longText: 40)
    static let current = MemoryCosts(
        row: 35,
        shortText: 0,
        longText: allocation,
        integer: 8,
        deadline: 24,
        usesFootprints: true
    )

    func text(_ count: Int) -> Int { count + (count <= MemoryCosts.shortMax ? shortText : longText) }
    func key(_ key: some ByteString) -> Int { row + text(key.count) }

    @inline(__always)
    func container(_ content: some ContainerValue) -> Int { usesFootprints ? content.footprint : content.byteEstimate }

    func value(_ value: Value) -> Int {
        switch value {
        case .string(let bytes): text(bytes.count)
        case .integer: integer
        case .taken: 0
        case .packed(let packed): self.packed(packed)
        case .list(let held): container(held.content)
        case .hash(let held): container(held.content)
        case .set(let held): container(held.content)
        case .sortedSet(let held): container(held.content)
        case .stream(let held): container(held.content)
        }
    }

    private func packed(_ packed: PackedBytes) -> Int {
        if let list = ListValue(packed) { return container(list) }
        if let hash = HashValue(packed) { return container(hash) }
        if let set = SetValue(packed) { return container(set) }
        if let set = SortedSetValue(packed) { return container(set) }
        preconditionFailure("a node is no value")
    }
}
