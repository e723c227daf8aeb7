import Primitives

/// A hash. A small hash is a listpack of fields and values in the order in which they were added, as in Redis. A hash
/// that has exceeded the limits is a hash table, and remains one.
package struct HashValue: ContainerValue {
    struct Pair: Sendable {
        let field: [UInt8]
        var value: [UInt8]
    }

    private var pairs: Listpack
    /// Empty, or one table. The array serves as a box, which keeps the hash itself small.
    private var table: [MemberTable] = []
    /// Empty, or the deadlines of fields. The array is a box too, so hashes without deadlines need no memory for them.
    private var deadlines: [Deadlines] = []
    /// The size of the fields and values in the table, in bytes.
    private var tableBytes = 0

    package init(seed: UInt64) { pairs = Listpack(.hash, seed: seed) }

    package init?(_ packed: PackedBytes) {
        guard packed.kind == .hash else { return nil }
        pairs = Listpack(packed)
    }

    package var packedBytes: PackedBytes? { isCompact && deadlines.isEmpty ? pairs.bytes : nil }
    package static func box(in value: Value) -> Boxed<HashValue>? {
        if case .hash(let held) = value { held } else { nil }
    }
    package static func value(of box: Boxed<HashValue>) -> Value { .hash(box) }

    package var isEmpty: Bool { count == 0 }
    package var isCompact: Bool { table.isEmpty }
    package var count: Int { isCompact ? pairs.count / 2 : table[0].count }
    /// The size of all fields and values, in bytes.
    var payload: Int { isCompact ? pairs.payload : tableBytes }
    private var seed: UInt64 { isCompact ? pairs.bytes.seed : table[0].seed }

    package var byteEstimate: Int {
        payload + count * (isCompact ? 80 : 112) + 96 + (deadlines.isEmpty ? 0 : deadlines[0].byteEstimate)
    }

    package var footprint: Int {
        (isCompact ? pairs.footprint : MemberTable.footprint(count: count, payload: tableBytes))
            + (deadlines.isEmpty ? 0 : deadlines[0].footprint + 4 * MemoryCosts.allocation)
    }

    /// The encoding that `OBJECT ENCODING` reports.
    package var encoding: String { !isCompact ? "hashtable" : deadlines.isEmpty ? "listpack" : "listpackex" }

    // MARK: Fields

    /// Calls `body` with the value of a field. Returns nil if there is no such field.
    func withValue<R>(of field: some ByteString, _ body: (BorrowedBytes) -> R) -> R? {
        guard isCompact else {
            return table.withUnsafeBufferPointer { MemberTable.withValue(of: field, in: $0[0], body) }
        }
        guard let index = pairs.find(field, inPairs: true) else { return nil }
        return pairs.read { body($0[index + 1]) }
    }

    subscript(_ field: some ByteString) -> [UInt8]? { withValue(of: field) { [UInt8]($0) } }

    /// Sets a field. Returns true if it is new. Unless `keepsDeadline` is true, the field no longer expires.
    @discardableResult
    mutating func set(
        _ field: some ByteString,
        _ value: some ByteString,
        _ configuration: KeyspaceConfiguration,
        keepsDeadline: Bool = false
    ) -> Bool {
        if !keepsDeadline { setDeadline(of: field, 0) }
        if isCompact {
            let bound = configuration.hashMaxListpackValue
            let known = pairs.find(field, inPairs: true)
            if field.count > bound || value.count > bound
                || (known == nil && count >= configuration.hashMaxListpackEntries)
            {
                convert()
            } else if let known {
                pairs.replace(known + 1..<known + 2, with: value)
                return false
            } else {
                field.borrow { field in value.borrow { append(field, $0) } }
                return true
            }
        }
        let former = HashValue.set(field, value, in: &table[0])
        tableBytes += value.count + (former.map { -$0 } ?? field.count)
        return former == nil
    }

    /// Returns the length of the former value. Unlike `table[0]`, the parameter is not copied for each access.
    @inline(never)
    private static func set(_ field: some ByteString, _ value: some ByteString, in table: inout MemberTable) -> Int? {
        let known = table.find(field)
        var former: Int?
        if let known { former = table.withValue(at: known) { $0.count } }
        table.setValue(value, at: known ?? table.insert(field, NoMetadata()))
        return former
    }

    private mutating func append(_ field: BorrowedBytes, _ value: BorrowedBytes) {
        pairs.replace(pairs.count..<pairs.count, with: field, value)
    }

    private func valueLength(at slot: Int32) -> Int {
        table.withUnsafeBufferPointer { $0[0].withValue(at: slot) { $0.count } }
    }

    /// Removes a field. Returns false if it does not exist.
    mutating func remove(_ field: some ByteString) -> Bool {
        setDeadline(of: field, 0)
        return removePair(field)
    }

    private mutating func removePair(_ field: some ByteString) -> Bool {
        if isCompact {
            guard let index = pairs.find(field, inPairs: true) else { return false }
            pairs.remove(index..<index + 2)
        } else {
            guard let slot = table.withUnsafeBufferPointer({ MemberTable.find(field, in: $0[0]) }) else { return false }
            tableBytes -= field.count + valueLength(at: slot)
            table[0].remove(at: slot)
        }
        return true
    }

    private mutating func convert() {
        var table = MemberTable(seed: seed)
        forEach { field, value in
            let slot = table.insert(field, NoMetadata())
            table.setValue(value, at: slot)
        }
        tableBytes = pairs.payload
        pairs = .unused
        self.table = [table]
    }

    // MARK: Deadlines

    /// The earliest deadline of a field, or 0.
    package var nextDeadline: Int64 { deadlines.isEmpty ? 0 : deadlines[0].first }

    /// The deadline of a field in milliseconds since 1970, or 0.
    func deadline(of field: some ByteString) -> Int64 { deadlines.isEmpty ? 0 : deadlines[0][field] }

    /// Sets the deadline of a field that exists, or clears it (0).
    mutating func setDeadline(of field: some ByteString, _ deadline: Int64) {
        if deadlines.isEmpty {
            if deadline == 0 { return }
            deadlines = [Deadlines(seed: seed)]
        }
        deadlines[0][field] = deadline
        if deadlines[0].isEmpty { deadlines = [] }
    }

    /// The number of fields that are past their deadlines.
    func dueCount(_ now: Int64) -> Int {
        deadlines.isEmpty || !deadlines[0].hasDue(now) ? 0 : deadlines[0].dueCount(now)
    }

    /// Returns true if all fields are past their deadlines.
    func isFullyExpired(at now: Int64) -> Bool {
        !deadlines.isEmpty && deadlines[0].count == count && deadlines[0].last <= now
    }

    /// Removes up to `limit` fields that are past their deadlines, and returns how many there were.
    mutating func removeDue(_ now: Int64, limit: Int) -> Int {
        guard !deadlines.isEmpty else { return 0 }
        let due = deadlines[0].removeDue(now, limit: limit)
        for field in due where !removePair(field) { preconditionFailure("a deadline without a field") }
        if deadlines[0].isEmpty { deadlines = [] }
        return due.count
    }

    // MARK: Iteration

    func forEach(_ body: (_ field: BorrowedBytes, _ value: BorrowedBytes) -> Void) {
        guard isCompact else {
            let table = table[0]
            for slot in 0..<Int32(table.count) {
                table.withMember(at: slot) { field in table.withValue(at: slot) { body(field, $0) } }
            }
            return
        }
        pairs.read { elements in
            var offset = 0
            for index in stride(from: 0, to: elements.count, by: 2) {
                body(elements.next(index, &offset), elements.next(index + 1, &offset))
            }
        }
    }

    /// The pair at a position below `count`.
    subscript(_ place: Int) -> Pair {
        if isCompact { return Pair(field: pairs[2 * place], value: pairs[2 * place + 1]) }
        return Pair(field: table[0].key(at: Int32(place)), value: table[0].withValue(at: Int32(place)) { [UInt8]($0) })
    }

    /// The hash must not be empty.
    func randomPosition(_ random: inout Xoshiro256) -> Int { Int(random.below(UInt64(count))) }

    /// Like `HashTable.scan`, but a small hash is returned as a whole.
    func scan(_ cursor: UInt64, _ wanted: Int, _ body: (_ field: [UInt8], _ value: [UInt8]) -> Void) -> UInt64 {
        if isCompact {
            forEach { body([UInt8]($0), [UInt8]($1)) }
            return 0
        }
        return table[0].scan(cursor, wanted) { slot in
            let pair = self[Int(slot)]
            body(pair.field, pair.value)
        }
    }

    // MARK: Snapshots

    package func encode(into writer: inout ByteWriter) {
        writer.write(seed)
        // 2 and 3 are 0 and 1 with deadlines, which only commands of feature level 2 set.
        writer.write(UInt8((isCompact ? 0 : 1) + (deadlines.isEmpty ? 0 : 2)))
        if isCompact {
            writer.writeVarint(UInt64(count))
            forEach { field, value in
                writer.writeBytes(field)
                writer.writeBytes(value)
            }
        } else {
            let table = table[0]
            table.encode(into: &writer) { slot, _, writer in table.withValue(at: slot) { writer.writeBytes($0) } }
        }
        if !deadlines.isEmpty { deadlines[0].encode(into: &writer) }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        self.init(seed: try reader.read(UInt64.self))
        let form = try reader.readByte()
        switch form {
        case 0, 2:
            // A pair takes at least two bytes.
            for _ in 0..<(try reader.readCount(limit: reader.remaining / 2, "hash")) {
                append(try reader.borrowBytes("hash field"), try reader.borrowBytes("hash value"))
            }
        case 1, 3:
            var value: [UInt8] = []
            let table = try MemberTable(from: &reader) { (reader) throws(DecodeError) in
                value = try reader.readBytes(limit: reader.remaining, "hash value")
                return NoMetadata()
            } placed: { table, slot in
                table.setValue(value, at: slot)
            }
            self.table = [table]
            pairs = .unused
            var bytes = 0
            forEach { field, value in bytes += field.count + value.count }
            tableBytes = bytes
        case let other: throw .unknown(field: "hash", value: UInt64(other))
        }
        if form >= 2 {
            let deadlines = try Deadlines(from: &reader)
            guard !deadlines.isEmpty, deadlines.allSatisfy({ self[$0] != nil }) else { throw .malformed("deadlines") }
            self.deadlines = [deadlines]
        }
    }
}
