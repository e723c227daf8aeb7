import Primitives

/// Up to 64 entries of a `HashTable`. Entries are named by their index in the chunk.
package protocol TableChunk: Sendable {
    /// What an entry holds besides its key.
    associatedtype Content: Sendable
    /// An entry that moves to another slot.
    associatedtype Entry

    /// - Parameter capacity: the number of entries to reserve space for.
    init(capacity: Int)
    var count: Int { get }
    subscript(index: Int) -> Content { get set }
    func key(at index: Int) -> [UInt8]
    func hasKey(_ key: BorrowedBytes, at index: Int) -> Bool

    mutating func append(_ key: some ByteString, _ content: Content)
    mutating func removeLast() -> Entry
    mutating func replace(_ index: Int, with entry: Entry)
    /// Creates the chunk that follows this full one in a large table.
    mutating func successor(capacity: Int) -> Self
}

/// Entries with an array for each key.
package struct EntryChunk<Value: Sendable>: TableChunk {
    package struct Entry: Sendable {
        let key: [UInt8]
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

    @inline(__always)
    package func hasKey(_ key: BorrowedBytes, at index: Int) -> Bool {
        entries.withUnsafeBufferPointer { $0[index].key.equals(key) }
    }

    package mutating func append(_ key: some ByteString, _ content: Value) {
        entries.append(Entry(key: key.owned, value: content))
    }
    package mutating func removeLast() -> Entry { entries.removeLast() }
    package mutating func replace(_ index: Int, with entry: Entry) { entries[index] = entry }
    package func successor(capacity: Int) -> EntryChunk { EntryChunk(capacity: capacity) }
}
