import Primitives

/// A set. While all members are integers and there are few of them (`set-max-intset-entries`), they are sorted
/// integers, and are returned in this order, as in Redis. A few other members are in a listpack, and many in a hash
/// table. A set does not go back to a smaller form.
package struct SetValue: ContainerValue {
    /// An `IntegerSet` or a `Listpack`, unless there is a table.
    private var small: PackedBytes
    /// Empty, or one table. The array serves as a box, in which the table changes in place.
    private var table: [MemberTable] = []
    /// The size of the members in the table, in bytes.
    private var tableBytes = 0

    /// The raw values are stored in snapshots.
    private enum Form: UInt8 {
        case integers
        case table
        case words
    }

    private var form: Form { !table.isEmpty ? .table : small.kind == .integers ? .integers : .words }
    private var integers: IntegerSet { IntegerSet(small) }
    private var words: Listpack { Listpack(small) }
    private var seed: UInt64 { table.isEmpty ? small.seed : table[0].seed }

    package init(seed: UInt64) { small = IntegerSet(seed: seed).bytes }

    /// Creates a set of many members at once. Returns nil if one of them is there twice.
    init?(_ members: [[UInt8]], seed: UInt64, integersMax: Int64) {
        self.init(seed: seed)
        var rest = members[...]
        while count < integersMax, let member = rest.first, Decimal.integer(member) != nil {
            guard insert(member, PackingLimits(integers: integersMax)) else { return nil }
            rest.removeFirst()
        }
        if rest.isEmpty { return }
        becomeTable(expecting: members.count)
        for member in rest { guard addToTable(member) else { return nil } }
    }

    package init?(_ packed: PackedBytes) {
        guard packed.kind == .integers || packed.kind == .words else { return nil }
        small = packed
    }

    package var packedBytes: PackedBytes? { table.isEmpty ? small : nil }
    package static func box(in value: Value) -> Boxed<SetValue>? {
        if case .set(let held) = value { held } else { nil }
    }
    package static func value(of box: Boxed<SetValue>) -> Value { .set(box) }

    package var isEmpty: Bool { count == 0 }
    package var count: Int { table.isEmpty ? small.count : table[0].count }

    /// The encoding that `OBJECT ENCODING` reports.
    package var encodingName: String {
        switch form {
        case .integers: "intset"
        case .words: "listpack"
        case .table: "hashtable"
        }
    }

    package var byteEstimate: Int { table.isEmpty ? 48 + count * 8 : 96 + count * 76 + tableBytes }

    package var footprint: Int {
        switch form {
        case .integers: integers.footprint
        case .words: words.footprint
        case .table: MemberTable.footprint(count: count, payload: tableBytes)
        }
    }

    package func contains(_ member: some ByteString) -> Bool {
        switch form {
        case .integers: Decimal.integer(member).map { integers.place(of: $0).isThere } ?? false
        case .words: words.find(member) != nil
        case .table: table.withUnsafeBufferPointer { MemberTable.find(member, in: $0[0]) != nil }
        }
    }

    // MARK: Mutation

    // These two move the bytes out of `small`, so that they have no other reference and change in place.

    private mutating func changeIntegers(_ body: (inout IntegerSet) -> Void) {
        var integers = integers
        small = .unused
        body(&integers)
        small = integers.bytes
    }

    private mutating func changeWords(_ body: (inout Listpack) -> Void) {
        var words = words
        small = .unused
        body(&words)
        small = words.bytes
    }

    /// Adds a member. Returns false if it exists already.
    mutating func insert(_ member: some ByteString, _ limits: PackingLimits) -> Bool {
        switch form {
        case .table: return addToTable(member)
        case .words: if contains(member) { return false }
        case .integers:
            guard let number = Decimal.integer(member) else { break }
            let place = integers.place(of: number)
            if place.isThere { return false }
            guard count < limits.integers else { break }
            changeIntegers { $0.insert(number, at: place.index) }
            return true
        }
        guard count < limits.words, member.count <= limits.wordBytes else {
            becomeTable(expecting: 0)
            return addToTable(member)
        }
        if form == .integers { small = asWords().bytes }
        changeWords { $0.replace($0.count..<$0.count, with: member) }
        return true
    }

    private mutating func addToTable(_ member: some ByteString) -> Bool {
        guard table[0].add(member, NoMetadata()) else { return false }
        tableBytes += member.count
        return true
    }

    /// - Parameter count: the number of members that the table is going to have; 0: it grows with them.
    private mutating func becomeTable(expecting count: Int) {
        let members = all
        table = [MemberTable(seed: seed, expecting: count)]
        small = .unused
        for member in members { _ = addToTable(member) }
    }

    private func asWords() -> Listpack {
        var words = Listpack(.words, seed: seed)
        forEach { words.append($0) }
        return words
    }

    /// Returns the same members in a listpack, if they are in a table and fit into one.
    func packed(within limits: PackingLimits) -> SetValue? {
        guard form == .table, count <= limits.words else { return nil }
        var longest = 0
        forEach { longest = max(longest, $0.count) }
        return longest <= limits.wordBytes ? SetValue(asWords().bytes) : nil
    }

    /// Removes a member. Returns false if it does not exist.
    mutating func remove(_ member: some ByteString) -> Bool {
        switch form {
        case .integers:
            guard let number = Decimal.integer(member), case (let index, true) = integers.place(of: number) else {
                return false
            }
            changeIntegers { $0.remove(at: index) }
        case .words:
            guard let index = words.find(member) else { return false }
            // The last member fills the gap, as in a table, so that the order does not depend on the form.
            changeWords { words in
                let last = words.count - 1
                if index < last { words.replace(index..<index + 1, with: words[last]) }
                words.remove(last..<last + 1)
            }
        case .table:
            guard table[0].remove(member) != nil else { return false }
            tableBytes -= member.count
        }
        return true
    }

    mutating func removeAll() -> [[UInt8]] {
        let removed = all
        self = SetValue(seed: seed)
        return removed
    }

    // MARK: Iteration

    /// Visits the members in the order of their positions.
    func forEach(_ body: (BorrowedBytes) -> Void) {
        switch form {
        case .integers:
            let integers = integers
            withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 24) { text in
                for index in 0..<integers.count {
                    let start = Decimal.write(integers[index], before: text.count, in: text)
                    body(BorrowedBytes(rebasing: text[start...]))
                }
            }
        case .words:
            words.forEach(0..<count) { member in
                body(member)
                return true
            }
        case .table:
            let table = table[0]
            for slot in 0..<Int32(table.count) { table.withMember(at: slot, body) }
        }
    }

    var all: [[UInt8]] {
        var all: [[UInt8]] = []
        all.reserveCapacity(count)
        forEach { all.append([UInt8]($0)) }
        return all
    }

    /// See `HashTable.scan`. A small set is returned all at once, as in Redis.
    func scan(_ cursor: UInt64, _ wanted: Int, _ body: ([UInt8]) -> Void) -> UInt64 {
        guard table.isEmpty else { return table[0].scan(cursor, wanted) { body(table[0].key(at: $0)) } }
        forEach { body([UInt8]($0)) }
        return 0
    }

    /// The member at a position below `count`, in the order of `all`.
    func member(at place: Int) -> [UInt8] {
        switch form {
        case .integers: Decimal.bytes(of: integers[place])
        case .words: words[place]
        case .table: table[0].key(at: Int32(place))
        }
    }

    // MARK: Snapshot

    package func encode(into writer: inout ByteWriter) {
        writer.write(seed)
        writer.write(form.rawValue)
        switch form {
        case .integers:
            let integers = integers
            writer.writeVarint(UInt64(count))
            for index in 0..<count { writer.write(UInt64(bitPattern: integers[index])) }
        case .words:
            writer.writeVarint(UInt64(count))
            forEach { writer.writeBytes($0) }
        case .table: table[0].encode(into: &writer) { _, _, _ in }
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        let seed = try reader.read(UInt64.self)
        let byte = try reader.readByte()
        switch Form(rawValue: byte) {
        case .integers:
            var integers = IntegerSet(seed: seed)
            for index in 0..<(try reader.readCount(limit: reader.remaining / 8, "set")) {
                let number = Int64(bitPattern: try reader.read(UInt64.self))
                if index > 0, integers[index - 1] >= number { throw .malformed("set") }
                integers.insert(number, at: index)
            }
            small = integers.bytes
        case .words:
            var words = Listpack(.words, seed: seed)
            for _ in 0..<(try reader.readCount(limit: Int(PackingLimits.ceiling), "set")) {
                let member = try reader.borrowBytes("member")
                guard words.read({ $0.find(member) }) == nil else { throw .malformed("set") }
                words.append(member)
            }
            small = words.bytes
        case .table:
            small = .unused
            table = [try MemberTable(from: &reader) { (_) throws(DecodeError) in NoMetadata() }]
            var bytes = 0
            forEach { bytes += $0.count }
            tableBytes = bytes
        case nil: throw .unknown(field: "set", value: UInt64(byte))
        }
    }
}
