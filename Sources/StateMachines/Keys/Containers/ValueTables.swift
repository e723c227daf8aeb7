/// The table of a database.
typealias ObjectTable = HashTable<ObjectChunk>
typealias ObjectChunk = ValueChunk<Keyspace.Object>

extension Keyspace.Object: EntryMetadata {
    /// The numbers are in parts of two bytes, so that a row needs no padding.
    ///
    /// Of the version, 48 bits are kept, because WATCH only compares it with an earlier one. They last for nine years
    /// at a million changes a second, or for 65,536 owners that answer early (`skipVersions`), and then wrap around.
    /// Only from then on would a node at feature level 2, which keeps all bits, see other versions.
    package struct Fixed: BitwiseCopyable, Sendable {
        fileprivate let version: (low: Halves, high: UInt16)
        fileprivate let usedAt: Halves
        fileprivate let loggedUse: Halves
    }

    fileprivate struct Halves: BitwiseCopyable, Sendable {
        private let low: UInt16
        private let high: UInt16

        init(_ value: UInt32) { (low, high) = (UInt16(truncatingIfNeeded: value), UInt16(value >> 16)) }

        var value: UInt32 { UInt32(high) << 16 | UInt32(low) }
    }

    package init(_ fixed: Fixed, expiresAt: Int64) {
        let version = UInt64(fixed.version.high) << 32 | UInt64(fixed.version.low.value)
        self.init(expiresAt: expiresAt, version: version, usedAt: fixed.usedAt.value)
        loggedUse = fixed.loggedUse.value
    }

    @inline(__always)
    package var fixed: Fixed {
        Fixed(
            version: (Halves(UInt32(truncatingIfNeeded: version)), UInt16(truncatingIfNeeded: version >> 32)),
            usedAt: Halves(usedAt),
            loggedUse: Halves(loggedUse)
        )
    }
}

extension HashTable where Chunk == ObjectChunk {
    @inline(__always)
    func value(at slot: Int32) -> Value { read(slot) { chunk, index in chunk.value(at: index) } }

    /// The same without a copy of the table (see `find(_:in:)`).
    static func value(at slot: Int32, in table: borrowing HashTable) -> Value { table.value(at: slot) }

    mutating func setValue(_ value: Value, at slot: Int32) {
        change(slot) { chunk, index in chunk.setValue(value, at: index) }
    }

    mutating func takeValue(at slot: Int32, spare: inout PackedBytes) -> Value {
        change(slot) { chunk, index in chunk.takeValue(at: index, spare: &spare) }
    }

    func isTaken(at slot: Int32) -> Bool { read(slot) { chunk, index in chunk.isTaken(at: index) } }

    /// The estimated memory of an entry.
    func byteCount(at slot: Int32, _ costs: MemoryCosts) -> Int {
        read(slot) { chunk, index in chunk.keyBytes(at: index, costs) + chunk.valueBytes(at: index, costs) }
    }

    /// The same for all entries.
    func byteCount(_ costs: MemoryCosts) -> Int { (0..<Int32(count)).reduce(0) { $0 + byteCount(at: $1, costs) } }

    func nextDeadline(at slot: Int32) -> Int64 { read(slot) { chunk, index in chunk.nextDeadline(at: index) } }

    func isFullyExpired(at slot: Int32, _ now: Int64) -> Bool {
        read(slot) { chunk, index in chunk.isFullyExpired(at: index, now) }
    }

    @discardableResult
    mutating func insert(_ key: some ByteString, _ value: Value, _ object: Keyspace.Object) -> Int32 {
        let slot = insert(key, object)
        setValue(value, at: slot)
        return slot
    }
}

/// The table of a large hash, whose values are strings, or of a large set, whose members have no values.
typealias MemberTable = HashTable<ValueChunk<NoMetadata>>

extension HashTable where Chunk == ValueChunk<NoMetadata> {
    @inline(__always)
    func withMember<R>(at slot: Int32, _ body: (BorrowedBytes) -> R) -> R {
        read(slot) { chunk, index in chunk.withKey(at: index, body) }
    }

    @inline(__always)
    func withValue<R>(at slot: Int32, _ body: (BorrowedBytes) -> R) -> R {
        guard let result = read(slot, { chunk, index in chunk.withString(at: index, body) }) else {
            preconditionFailure("a field without a value")
        }
        return result
    }

    /// Returns nil if there is no such field. Makes no copy of the table (see `find(_:in:)`).
    static func withValue<R>(of field: some ByteString, in table: borrowing HashTable, _ body: (BorrowedBytes) -> R)
        -> R?
    {
        guard let slot = table.find(field) else { return nil }
        return table.withValue(at: slot, body)
    }

    mutating func setValue(_ value: some ByteString, at slot: Int32) {
        value.borrow { value in change(slot) { chunk, index in chunk.setString(value, at: index) } }
    }

    /// The estimated memory of a table with this many entries, whose members and values have `payload` bytes.
    static func footprint(count: Int, payload: Int) -> Int {
        let areLong = payload > count * MemoryCosts.shortMax
        return MemoryCosts.table + payload + count * (19 + (areLong ? MemoryCosts.allocation : 0))
    }
}
