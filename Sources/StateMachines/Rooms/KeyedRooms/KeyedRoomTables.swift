import Primitives

/// The tables of a partition's keyed rooms, by the rooms' slots.
///
/// Finding a row in a large table takes about as long as the rest of a publish, and most changes can be decided without
/// that lookup. They wait in a *write buffer* and are flushed to the tables in batches, usually after their replies
/// have been sent. Every read flushes the buffer first, so the delay is never visible.
struct KeyedRoomTables: Sendable {
    /// The number of rows to look up together. More would evict each other from the L1 cache.
    private static let step = 32
    /// The maximum size of the rows in the buffer.
    private static let bufferBytes = 256 << 10

    private var tables: [Int: KeyedTable] = [:]
    /// The rows that wait to be set, and the room of each. None of them can leave a table empty.
    private var buffer: [NewRow] = []
    private var slots: [Int] = []
    /// The encoded rows.
    private var memory: [UInt8] = []
    /// The number of rows at the front of the buffer that are already in their tables.
    private var flushed = 0
    /// The number of keys in all tables, and the size of their messages. Rows in the buffer are counted as new keys.
    private var keyCount = 0
    private(set) var byteCount = 0

    var isEmpty: Bool { tables.isEmpty && buffer.isEmpty }
    var hasUnflushedRows: Bool { !buffer.isEmpty }

    // MARK: Reading

    mutating func table(in slot: Int) -> KeyedTable? {
        flush()
        return tables[slot]
    }

    /// Returns whether a table can take a message that sets a key. A `keysMax` of 0 allows any number of keys.
    mutating func fits(_ body: ArraySlice<UInt8>, in slot: Int, keysMax: Int) -> Bool {
        let hasKeysLeft = keysMax == 0 || keyCount < keysMax || (tables[slot]?.count ?? 0) + buffer.count < keysMax
        if hasKeysLeft, byteCount + body.count <= KeyedTable.bytesMax { return true }
        guard let key = MessageBody.key(of: body) else { return true }
        let table = table(in: slot) ?? KeyedTable()
        let former = table.stored(key)
        return byteCount - (former?.bytes ?? 0) + body.count <= KeyedTable.bytesMax
            && (keysMax == 0 || table.count < keysMax || former?.isCounted == true)
    }

    // MARK: Changing

    /// Sets or removes the row with the publication's key, and returns whether the room has any rows afterwards.
    mutating func apply(_ publication: Publication, timeToLive: UInt64, in slot: Int) -> Bool {
        let offset = publication.offset
        let timestamp = publication.timestamp
        let isPostponed = publication.body.withUnsafeBytes {
            postpone($0, offset: offset, timestamp: timestamp, timeToLive: timeToLive, in: slot)
        }
        if isPostponed { return true }
        flush()
        change(slot) { $0.apply(publication, timeToLive: timeToLive) }
        if tables[slot]?.isEmpty == true { tables[slot] = nil }
        return tables[slot] != nil
    }

    /// Adds the change to the buffer, unless it is a removal or very large.
    private mutating func postpone(
        _ body: UnsafeRawBufferPointer,
        offset: UInt64,
        timestamp: Timestamp,
        timeToLive: UInt64,
        in slot: Int
    ) -> Bool {
        let size = body.count + TableRow.overheadMax
        guard size <= KeyedRoomTables.bufferBytes else { return false }
        if bufferEnd + size > KeyedRoomTables.bufferBytes { flush() }
        let start = bufferEnd
        if memory.count < start + size { memory += repeatElement(0, count: max(size, memory.count)) }
        let row = memory.withUnsafeMutableBytes {
            NewRow(body, offset: offset, timestamp: timestamp, timeToLive: timeToLive, into: $0, at: start)
        }
        guard let row else { return false }
        buffer.append(row)
        slots.append(slot)
        (keyCount, byteCount) = (keyCount + 1, byteCount + row.bodyBytes)
        return true
    }

    private var bufferEnd: Int { buffer.last?.whole.upperBound ?? 0 }

    /// Flushes the oldest rows of the buffer. This takes a few microseconds.
    mutating func flushSome() {
        let limit = min(flushed + KeyedRoomTables.step, buffer.count)
        var rows: [NewRow] = []
        swap(&rows, &buffer)
        while flushed < limit {
            let slot = slots[flushed]
            let run = flushed..<(slots[flushed..<limit].firstIndex { $0 != slot } ?? limit)
            for index in run { (keyCount, byteCount) = (keyCount - 1, byteCount - rows[index].bodyBytes) }
            change(slot) { [memory] table in
                rows.withUnsafeMutableBufferPointer { rows in
                    memory.withUnsafeBytes { table.set(UnsafeMutableBufferPointer(rebasing: rows[run]), in: $0) }
                }
            }
            flushed = run.upperBound
        }
        swap(&rows, &buffer)
        guard flushed == buffer.count else { return }
        let isSmall = memory.count <= 16 << 10
        buffer.removeAll(keepingCapacity: isSmall)
        slots.removeAll(keepingCapacity: isSmall)
        if !isSmall { memory = [] }
        flushed = 0
    }

    private mutating func change(_ slot: Int, _ body: (inout KeyedTable) -> Void) {
        func growth(of table: inout KeyedTable) -> (keys: Int, bytes: Int) {
            let keys = table.count
            let bytes = table.byteCount
            body(&table)
            return (table.count - keys, table.byteCount - bytes)
        }
        let (keys, bytes) = growth(of: &tables[slot, default: KeyedTable()])
        (keyCount, byteCount) = (keyCount + keys, byteCount + bytes)
    }

    private mutating func flush() {
        while hasUnflushedRows { flushSome() }
    }

    /// Expires all rows of a room, and returns the number of its keys. Nil if it has no table.
    mutating func clear(_ slot: Int, upTo offset: UInt64) -> Int? {
        guard let count = table(in: slot)?.count else { return nil }
        change(slot) { $0.clear(upTo: offset) }
        return count
    }

    /// See `KeyedTable.erase`.
    mutating func erase(_ erased: ErasedMessages, in slot: Int) {
        guard table(in: slot) != nil else { return }
        change(slot) { $0.erase(erased) }
    }

    /// See `KeyedTable.expired`. Nil if the room has no table.
    mutating func expired(in slot: Int, at time: Timestamp, limit: Int) -> KeyedTable.Expired? {
        flush()
        return tables[slot]?.expired(at: time, limit: limit)
    }

    // MARK: Snapshots

    /// All tables, sorted by slot.
    var all: [(slot: Int, table: KeyedTable)] {
        var copy = self
        copy.flush()
        // The totals decide whether a publish fits, and a replica that starts from a snapshot counts them again.
        assert(copy.tables.values.reduce(0) { $0 + $1.count } == copy.keyCount, "each key is counted once")
        assert(copy.tables.values.reduce(0) { $0 + $1.byteCount } == copy.byteCount, "each row is counted once")
        return copy.tables.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// Returns false if the room already has a table.
    mutating func restore(_ table: KeyedTable, in slot: Int) -> Bool {
        guard tables[slot] == nil else { return false }
        if !table.isEmpty { tables[slot] = table }
        (keyCount, byteCount) = (keyCount + table.count, byteCount + table.byteCount)
        return true
    }
}
