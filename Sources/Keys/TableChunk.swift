import Primitives

/// Up to 64 entries of a `HashTable`. Entries are named by their index in the chunk.
package protocol TableChunk: Sendable {
    /// What an entry holds besides its key.
    associatedtype Content: Sendable
    /// An entry that moves to another place.
    associatedtype Entry

    /// - Parameter capacity: the number of entries to make room for.
    init(capacity: Int)
    var count: Int { get }
    subscript(index: Int) -> Content { get set }
    func key(at index: Int) -> [UInt8]
    /// The lower half of the key's hash.
    func hash(at index: Int) -> UInt32

    /// Returns the next place in the chain of the entry's bucket, or -1.
    func next(after index: Int) -> Int32
    /// The same, or nil if the entry has this key.
    func next(after index: Int, unless key: [UInt8], _ hash: UInt32) -> Int32?
    mutating func link(_ index: Int, to next: Int32)

    mutating func append(_ key: [UInt8], _ hash: UInt32, next: Int32, _ content: Content)
    mutating func removeLast() -> Entry
    mutating func replace(_ index: Int, with entry: Entry)
    /// Makes the chunk that follows this full one in a large table.
    mutating func successor(capacity: Int) -> Self
}

/// Entries with an array for each key.
package struct EntryChunk<Value: Sendable>: TableChunk {
    package struct Entry: Sendable {
        // The fields that a lookup reads first are next to each other.
        let key: [UInt8]
        let hash: UInt32
        var next: Int32
        var value: Value
    }

    private var entries: [Entry] = []

    package init(capacity: Int) { entries.reserveCapacity(capacity) }

    package var count: Int { entries.count }

    package subscript(index: Int) -> Value {
        _read { yield entries[index].value }
        _modify { yield &entries[index].value }
    }

    package func key(at index: Int) -> [UInt8] { entries[index].key }
    package func hash(at index: Int) -> UInt32 { entries[index].hash }
    package func next(after index: Int) -> Int32 { entries[index].next }

    @inline(__always)
    package func next(after index: Int, unless key: [UInt8], _ hash: UInt32) -> Int32? {
        entries.withUnsafeBufferPointer { entries in
            entries[index].hash == hash && entries[index].key == key ? nil : entries[index].next
        }
    }

    package mutating func link(_ index: Int, to next: Int32) { entries[index].next = next }

    package mutating func append(_ key: [UInt8], _ hash: UInt32, next: Int32, _ content: Value) {
        entries.append(Entry(key: key, hash: hash, next: next, value: content))
    }

    package mutating func removeLast() -> Entry { entries.removeLast() }
    package mutating func replace(_ index: Int, with entry: Entry) { entries[index] = entry }
    package func successor(capacity: Int) -> EntryChunk { EntryChunk(capacity: capacity) }
}
