import Primitives

/// Keys by deadline, in a binary heap. When the deadline of a key changes, its old row stays in the heap and is stale.
/// Therefore the caller checks the key itself after popping a row. The heap is rebuilt when most of its rows are stale.
///
/// A row has the 64-bit hash of the key instead of its name, which would take four times as much memory. If two keys
/// have the same hash, the row applies to the one whose deadline matches.
struct ExpiryQueue: Sendable {
    struct Row: Sendable {
        var deadline: Int64
        var hash: UInt64
    }

    private var rows = GroupedArray<Row>()
    /// The number of keys that have a deadline. All other rows are stale.
    private(set) var count = 0
    /// The names of keys that may have stale rows, by hash. Only snapshots of feature level 1 need them.
    private var staleNames: [UInt64: [UInt8]] = [:]
    private var namesMax = 1024

    init() {}

    var isMostlyStale: Bool { rows.count > 1024 && count * 2 < rows.count }

    /// True if the heap is worth rebuilding although nothing is due, which takes a pass over all keys. Otherwise keys
    /// whose long times to live are renewed all the time would let it grow until the first of them ends.
    func isBloated(forKeys keys: Int) -> Bool { rows.count > 65_536 + 4 * keys }

    var firstDeadline: Int64? { rows.count > 0 ? rows[0].deadline : nil }

    /// The number of all rows, including stale ones.
    var rowCount: Int { rows.count }
    subscript(_ place: Int) -> Row { rows[place] }

    mutating func add(_ deadline: Int64, _ hash: UInt64) {
        let row = Row(deadline: deadline, hash: hash)
        rows.append(row)
        count += 1
        var child = rows.count - 1
        while child > 0 {
            let parent = (child - 1) / 2
            guard row.deadline < rows[parent].deadline else { break }
            rows[child] = rows[parent]
            rows[parent] = row
            child = parent
        }
    }

    /// Notes that a row has become stale. At feature level 1, the key is given.
    mutating func cancelled(_ key: (hash: UInt64, name: [UInt8])?) {
        count -= 1
        guard let key else { return }
        staleNames[key.hash] = key.name
        if staleNames.count > namesMax { forgetUnusedNames() }
    }

    private mutating func forgetUnusedNames() {
        var used: [UInt64: [UInt8]] = [:]
        for place in 0..<rows.count { used[rows[place].hash] = staleNames[rows[place].hash] }
        staleNames = used
        namesMax = max(1024, used.count * 2, rows.count / 4)
    }

    /// All replicas have left feature level 1.
    mutating func forgetNames() { staleNames = [:] }

    /// Removes and returns the row with the earliest deadline, if that is not after `now`.
    mutating func popDue(_ now: Int64) -> Row? {
        guard rows.count > 0, rows[0].deadline <= now else { return nil }
        let first = rows[0]
        let last = rows.removeLast()
        guard rows.count > 0 else { return first }
        rows[0] = last
        var parent = 0
        while true {
            var least = parent
            for child in [2 * parent + 1, 2 * parent + 2] where child < rows.count {
                if rows[child].deadline < rows[least].deadline { least = child }
            }
            guard least != parent else { return first }
            rows[parent] = rows[least]
            rows[least] = last
            parent = least
        }
    }

    // MARK: Snapshot

    /// Writes the heap in its current order, so that keys with the same deadline expire in the same order on every
    /// replica.
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(count))
        writer.writeVarint(UInt64(rows.count))
        for place in 0..<rows.count {
            writer.writeVarint(UInt64(bitPattern: rows[place].deadline))
            writer.write(rows[place].hash)
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let (count, rowCount) = try ExpiryQueue.readCounts(&reader)
        for _ in 0..<rowCount {
            let deadline = Int64(bitPattern: try reader.readVarint())
            rows.append(Row(deadline: deadline, hash: try reader.read()))
        }
        self.count = count
    }

    private static func readCounts(_ reader: inout ByteReader) throws(DecodeError) -> (count: Int, rows: Int) {
        let count = try reader.readCount(limit: reader.remaining, "deadlines")
        let rows = try reader.readCount(limit: reader.remaining, "deadlines")
        guard count <= rows else { throw .malformed("deadlines") }
        return (count, rows)
    }

    /// The format of feature level 1: a key that exists is written as its slot in the table, and any other by name.
    func encode(into writer: inout ByteWriter, _ table: ObjectTable) {
        writer.writeVarint(UInt64(count))
        writer.writeVarint(UInt64(rows.count))
        for place in 0..<rows.count {
            writer.writeVarint(UInt64(bitPattern: rows[place].deadline))
            if let slot = table.find(hash: rows[place].hash, where: { _ in true }) {
                writer.writeVarint(UInt64(slot) + 1)
            } else {
                guard let name = staleNames[rows[place].hash] else {
                    preconditionFailure("a key with a deadline was removed without `cancelled`")
                }
                writer.writeVarint(0)
                writer.writeBytes(name)
            }
        }
    }

    /// - Parameter keepsNames: at feature level 1
    init(from reader: inout ByteReader, _ table: ObjectTable, keepsNames: Bool) throws(DecodeError) {
        let (count, rowCount) = try ExpiryQueue.readCounts(&reader)
        for _ in 0..<rowCount {
            let deadline = Int64(bitPattern: try reader.readVarint())
            let place = try reader.readCount(limit: Int(Int32.max), "deadlines")
            let slot = Int32(place - 1)
            let name: [UInt8]
            if place == 0 {
                name = try reader.readBytes(limit: reader.remaining, "deadlines")
            } else {
                guard table.isOccupied(slot) else { throw .malformed("deadlines") }
                name = table.key(at: slot)
            }
            let hash = table.hash(of: name)
            rows.append(Row(deadline: deadline, hash: hash))
            // A key that lives on without a deadline may be removed before its old row is due.
            if keepsNames, place == 0 || table[slot].expiresAt != deadline { staleNames[hash] = name }
        }
        self.count = count
    }
}
