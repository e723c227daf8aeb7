import Primitives

/// An entry's metadata: what a table stores besides its key and value.
package protocol EntryMetadata: Sendable {
    /// Everything except the deadline. Most entries have none, so it takes no space in their rows.
    associatedtype Fixed: BitwiseCopyable & Sendable

    init(_ fixed: Fixed, expiresAt: Int64)
    var fixed: Fixed { get }
    /// 0: never.
    var expiresAt: Int64 { get }
}

/// The metadata of a field of a hash, or of a member of a set.
package struct NoMetadata: EntryMetadata {
    init() {}
    package init(_ fixed: Void, expiresAt: Int64) {}
    package var fixed: Void { () }
    package var expiresAt: Int64 { 0 }
}

/// The keys of a database with their values, the fields of a large hash with theirs, or the members of a large set.
///
/// An array has 40 bytes of overhead, as much as a typical key or value. Therefore everything short is together in one
/// array, `bytes`, in the order of the entries: the key, the deadline if there is one, and the value. A change of a
/// length moves everything after it, which is at most 25 KiB. For a long key or a large value, `bytes` only has one
/// byte, its index in `boxes`.
package struct ValueChunk<Metadata: EntryMetadata>: TableChunk {
    /// The `keyCount` of a key in `boxes`.
    private static var long: UInt8 { 255 }

    /// How much a packed value may shrink and still keep its space. A queue that gains and loses an element, or a field
    /// whose value varies in length, then moves nothing.
    private static var paddingMax: Int { 24 }

    /// What the bytes of a value mean.
    fileprivate enum Form: UInt8 {
        case none
        case string
        case integer
        case packed
        case boxed
    }

    fileprivate struct Row {
        /// Where the key begins in `bytes`.
        var begin: UInt16
        var keyCount: UInt8
        /// The form, `hasDeadline`, `isTaken` and `isPadded`.
        var flags: UInt8 = 0
        var fixed: Metadata.Fixed

        var form: Form {
            @inline(__always) get { Form(rawValue: flags & 7) ?? .none }
            set { flags = flags & ~7 | newValue.rawValue }
        }
        var hasDeadline: Bool {
            get { flags & 8 != 0 }
            set { flags = newValue ? flags | 8 : flags & ~8 }
        }
        var isTaken: Bool {
            get { flags & 16 != 0 }
            set { flags = newValue ? flags | 16 : flags & ~16 }
        }
        /// True if unused bytes follow a packed value. The last of them is their number.
        var isPadded: Bool {
            get { flags & 32 != 0 }
            set { flags = newValue ? flags | 32 : flags & ~32 }
        }

        var hasLongKey: Bool { keyCount == ValueChunk.long }
        var keyEnd: Int { Int(begin) + (hasLongKey ? 1 : Int(keyCount)) }
        var valueBegin: Int { keyEnd + (hasDeadline ? 8 : 0) }
    }

    static var rowBytes: Int { MemoryLayout<Row>.stride }

    package struct Entry {
        fileprivate var row: Row
        fileprivate var bytes: [UInt8]
        fileprivate var longKey: Value?
        fileprivate var boxed: Value?
    }

    private var rows: [Row] = []
    private var bytes: [UInt8] = []
    /// Nil marks a free slot. The last one is never free.
    private var boxes: [Value?] = []

    package init(capacity: Int) { rows.reserveCapacity(capacity) }

    package var count: Int { rows.count }

    package subscript(index: Int) -> Metadata {
        @inline(__always) get { Metadata(rows[index].fixed, expiresAt: deadline(index)) }
        @inline(__always) set {
            rows[index].fixed = newValue.fixed
            if newValue.expiresAt != deadline(index) { setDeadline(index, newValue.expiresAt) }
        }
    }

    /// Changes the metadata other than the deadline, which takes longer to find.
    @inline(__always)
    mutating func changeFixed(at index: Int, _ body: (inout Metadata) -> Void) {
        var metadata = Metadata(rows[index].fixed, expiresAt: 0)
        body(&metadata)
        rows[index].fixed = metadata.fixed
    }

    @inline(__always)
    func deadline(_ index: Int) -> Int64 {
        guard rows[index].hasDeadline else { return 0 }
        let offset = rows[index].keyEnd
        return bytes.withUnsafeBufferPointer { $0.load(Int64.self, at: offset) }
    }

    mutating func setDeadline(_ index: Int, _ deadline: Int64) {
        if rows[index].hasDeadline, deadline != 0 {
            let offset = rows[index].keyEnd
            return bytes.withUnsafeMutableBytes { $0.storeBytes(of: deadline, toByteOffset: offset, as: Int64.self) }
        }
        let old = rows[index].keyEnd..<rows[index].valueBegin
        if deadline == 0 { replace(old, of: index, with: .nothing) } else { replace(old, of: index, number: deadline) }
        rows[index].hasDeadline = deadline != 0
    }

    // MARK: Keys

    package func key(at index: Int) -> [UInt8] {
        rows[index].hasLongKey ? boxedString(at: Int(rows[index].begin)) : withKey(at: index) { [UInt8]($0) }
    }

    @inline(__always)
    func withKey<R>(at index: Int, _ body: (BorrowedBytes) -> R) -> R {
        let row = rows[index]
        if row.hasLongKey { return boxedString(at: Int(row.begin)).withUnsafeBufferPointer(body) }
        return bytes.withUnsafeBufferPointer { body($0.part(Int(row.begin)..<row.keyEnd)) }
    }

    @inline(__always)
    package func hasKey(_ key: BorrowedBytes, at index: Int) -> Bool {
        let (begin, count) = (Int(rows[index].begin), rows[index].keyCount)
        guard count != ValueChunk.long else { return boxedString(at: begin).equals(key) }
        return bytes.withUnsafeBufferPointer { BorrowedBytes(start: $0.baseAddress! + begin, count: Int(count)) }
            .equals(key)
    }

    // MARK: Values

    private func end(of index: Int) -> Int { index + 1 < rows.count ? Int(rows[index + 1].begin) : bytes.count }
    @inline(__always)
    private func valueRange(_ index: Int) -> Range<Int> { rows[index].valueBegin..<end(of: index) }

    private func packedRange(_ index: Int) -> Range<Int> {
        let reserved = valueRange(index)
        return reserved.lowerBound..<reserved.upperBound
            - (rows[index].isPadded ? Int(bytes[reserved.upperBound - 1]) : 0)
    }

    func value(at index: Int) -> Value {
        let range = valueRange(index)
        return switch rows[index].form {
        case .none: .taken
        case .string: .string(bytes.withUnsafeBufferPointer { [UInt8]($0.part(range)) })
        case .integer: .integer(bytes.withUnsafeBufferPointer { $0.load(Int64.self, at: range.lowerBound) })
        case .packed: .packed(PackedBytes(window: packedRange(index), onto: bytes))
        case .boxed: box(at: range.lowerBound)
        }
    }

    /// Calls `body` with a value that is a `.string`. Returns nil for other values.
    @inline(__always)
    func withString<R>(at index: Int, _ body: (BorrowedBytes) -> R) -> R? {
        let range = valueRange(index)
        if rows[index].form == .string { return bytes.withUnsafeBufferPointer { body($0.part(range)) } }
        guard case .string(let string)? = boxedValue(index) else { return nil }
        return string.withUnsafeBufferPointer(body)
    }

    /// A value that is a `.string`. It is valid until the chunk is changed or freed.
    @inline(__always)
    func string(at index: Int) -> BorrowedBytes? {
        switch rows[index].form {
        case .string:
            let range = valueRange(index)
            return bytes.withUnsafeBufferPointer { $0.part(range) }
        case .boxed:
            guard case .string(let string)? = boxes[Int(bytes[rows[index].valueBegin])] else { return nil }
            return string.withUnsafeBufferPointer { $0 }
        case .none, .integer, .packed: return nil
        }
    }

    /// See `Value.elementCount`.
    @inline(__always)
    func elementCount(at index: Int) -> Int {
        switch rows[index].form {
        case .none, .string, .integer: return 0
        case .packed:
            let start = rows[index].valueBegin
            return bytes.withUnsafeBufferPointer { PackedBytes.elementCount($0.part(start..<$0.count)) }
        case .boxed: return box(at: rows[index].valueBegin).elementCount
        }
    }

    /// Adds to a value that is an `.integer`, and returns the sum. Returns nil for other values, and on overflow.
    mutating func add(_ amount: Int64, at index: Int) -> Int64? {
        guard rows[index].form == .integer else { return nil }
        let offset = rows[index].valueBegin
        let old = bytes.withUnsafeBufferPointer { $0.load(Int64.self, at: offset) }
        guard case (let sum, false) = old.addingReportingOverflow(amount) else { return nil }
        bytes.withUnsafeMutableBytes { $0.storeBytes(of: sum, toByteOffset: offset, as: Int64.self) }
        return sum
    }

    /// Changes a list of several nodes in place. It must not shrink. Returns nil for other values.
    @inline(__always)
    mutating func growList<R>(at index: Int, _ body: (inout ListValue) -> R) -> R? {
        guard rows[index].form == .boxed else { return nil }
        let place = Int(bytes[rows[index].valueBegin])
        guard var list = ListValue.box(in: box(at: rows[index].valueBegin)) else { return nil }
        // A second reference would make `body` copy the list.
        boxes[place] = nil
        defer { boxes[place] = .list(list) }
        return body(&list.content)
    }

    mutating func setValue(_ value: Value, at index: Int) {
        let old = valueRange(index)
        rows[index].isTaken = false
        rows[index].isPadded = false
        if rows[index].form == .boxed {
            guard value.isShort else { return boxes[Int(bytes[old.lowerBound])] = value }
            _ = removeBox(at: old.lowerBound)
        }
        switch value {
        case .taken:
            replace(old, of: index, with: .nothing)
            rows[index].form = .none
        case .integer(let number):
            replace(old, of: index, number: number)
            rows[index].form = .integer
        case .string(let string) where value.isShort:
            string.withUnsafeBufferPointer { replace(old, of: index, with: $0) }
            rows[index].form = .string
        case .packed(let packed) where value.isShort:
            let padding = old.count - packed.size
            if (1...ValueChunk.paddingMax).contains(padding) {
                bytes.withUnsafeMutableBytes { bytes in
                    packed.read { bytes.put($0, at: old.lowerBound) }
                    bytes[old.upperBound - 1] = UInt8(padding)
                }
                rows[index].isPadded = true
            } else {
                packed.read { replace(old, of: index, with: $0) }
            }
            rows[index].form = .packed
        default:
            replace(old, of: index, number: addBox(value))
            rows[index].form = .boxed
        }
    }

    /// Like `setValue` for a `.string`, which must not be borrowed from this chunk. It needs no new memory if it is
    /// short, or as long as the one that it replaces.
    @inline(__always)
    mutating func setString(_ string: BorrowedBytes, at index: Int) {
        let (form, old) = (rows[index].form, valueRange(index))
        if string.count <= MemoryCosts.shortMax, form != .boxed {
            replace(old, of: index, with: string)
            (rows[index].isPadded, rows[index].form) = (false, .string)
        } else if form != .boxed || !overwriteBox(Int(bytes[old.lowerBound]), with: string) {
            setValue(.string(string.owned), at: index)
        }
    }

    /// A long string is not overwritten, because that would first copy it if a snapshot shares it.
    private mutating func overwriteBox(_ place: Int, with string: BorrowedBytes) -> Bool {
        guard string.count <= 4096 else { return false }
        return boxes.withUnsafeMutableBufferPointer { boxes in
            guard case .string(var held)? = boxes[place], held.count == string.count else { return false }
            boxes[place] = nil
            held.withUnsafeMutableBytes { $0.put(string, at: 0) }
            boxes[place] = .string(held)
            return true
        }
    }

    /// Moves the value out, so that it can be changed in place. Until `setValue`, `isTaken` is true.
    ///
    /// - Parameter spare: memory for the copy of a packed value. It is left empty if it is used.
    mutating func takeValue(at index: Int, spare: inout PackedBytes) -> Value {
        rows[index].isTaken = true
        // Short values stay where they are. Most changes keep their length, and then nothing has to move.
        if rows[index].form == .packed {
            var packed = PackedBytes.unused
            swap(&packed, &spare)
            let range = packedRange(index)
            bytes.withUnsafeBufferPointer { packed.assign($0.part(range)) }
            return .packed(packed)
        }
        guard rows[index].form == .boxed else { return value(at: index) }
        var taken: Value? = .taken
        swap(&taken, &boxes[Int(bytes[rows[index].valueBegin])])
        return taken ?? .taken
    }

    func isTaken(at index: Int) -> Bool { rows[index].isTaken }

    /// The estimated memory of the value in bytes.
    @inline(__always)
    func valueBytes(at index: Int, _ costs: MemoryCosts) -> Int {
        string(at: index).map { costs.text($0.count) } ?? costs.value(value(at: index))
    }

    /// The same for the key and its deadline.
    func keyBytes(at index: Int, _ costs: MemoryCosts) -> Int {
        costs.row + costs.text(withKey(at: index) { $0.count }) + (rows[index].hasDeadline ? costs.deadline : 0)
    }

    // Only boxed hashes have fields with deadlines.
    func nextDeadline(at index: Int) -> Int64 { boxedValue(index)?.nextDeadline ?? 0 }
    func isFullyExpired(at index: Int, _ now: Int64) -> Bool { boxedValue(index)?.isFullyExpired(at: now) ?? false }

    // These only return the addresses to prefetch. Prefetching here would copy the chunk and retain its arrays.
    typealias Address = UnsafeRawPointer?

    /// What `addresses(ofEntry:)` reads.
    @inline(__always)
    func addresses(ofRow index: Int) -> (Address, Address, Address, Address) {
        (rows.addressOfHeader, rows.address(of: index), rows.address(of: index + 1), bytes.addressOfHeader)
    }

    /// The beginning of a key and the end of its value.
    @inline(__always)
    func addresses(ofEntry index: Int) -> (Address, Address) {
        (bytes.address(of: Int(rows[index].begin)), bytes.address(of: end(of: index) - 1))
    }

    /// The box of a value that has one.
    @inline(__always)
    func addressOfBox(_ index: Int) -> Address {
        rows[index].form == .boxed ? boxes.address(of: Int(bytes[rows[index].valueBegin])) : nil
    }

    /// The elements of a long string. This reads its box, but not its length, which lies before them.
    @inline(__always)
    func addressOfLongString(_ index: Int) -> Address {
        guard rows[index].form == .boxed else { return nil }
        return boxes.withUnsafeBufferPointer { boxes in
            guard case .string(let string)? = boxes[Int(bytes[rows[index].valueBegin])] else { return nil }
            return string.address(of: 0)
        }
    }

    // MARK: Boxes

    /// Returns the box whose index is at this offset of `bytes`.
    private func box(at offset: Int) -> Value {
        guard let value = boxes[Int(bytes[offset])] else { preconditionFailure("a lost box") }
        return value
    }

    private func boxedString(at offset: Int) -> [UInt8] {
        guard case .string(let string) = box(at: offset) else { preconditionFailure("a lost key") }
        return string
    }

    @inline(__always)
    private func boxedValue(_ index: Int) -> Value? {
        rows[index].form == .boxed ? box(at: rows[index].valueBegin) : nil
    }

    private mutating func addBox(_ value: Value) -> UInt8 {
        if let place = boxes.firstIndex(where: { $0 == nil }) {
            boxes[place] = value
            return UInt8(place)
        }
        boxes.append(value)
        return UInt8(boxes.count - 1)
    }

    private mutating func removeBox(at offset: Int) -> Value? {
        let value = boxes[Int(bytes[offset])].take()
        while !boxes.isEmpty, boxes[boxes.count - 1] == nil { boxes.removeLast() }
        if boxes.isEmpty { boxes = [] }
        return value
    }

    private mutating func removeBoxes(_ index: Int) -> (key: Value?, value: Value?) {
        let row = rows[index]
        return (
            row.hasLongKey ? removeBox(at: Int(row.begin)) : nil,
            row.form == .boxed ? removeBox(at: row.valueBegin) : nil
        )
    }

    // MARK: Entries

    package mutating func append(_ key: some ByteString, _ content: Metadata) {
        let (index, end) = (rows.count, bytes.count)
        let isLong = key.count > MemoryCosts.shortMax
        // Automatic growth would allocate more entries than a chunk can hold.
        if index == rows.capacity { rows.reserveCapacity(index < 4 ? 4 : index < 16 ? 16 : index < 32 ? 32 : 64) }
        rows.append(
            Row(begin: UInt16(end), keyCount: isLong ? ValueChunk.long : UInt8(key.count), fixed: content.fixed)
        )
        if isLong {
            replace(end..<end, of: index, number: addBox(.string(key.owned)))
        } else {
            key.borrow { replace(end..<end, of: index, with: $0) }
        }
        if content.expiresAt != 0 { setDeadline(index, content.expiresAt) }
    }

    package mutating func removeLast() -> Entry {
        let (key, value) = removeBoxes(rows.count - 1)
        let row = rows.removeLast()
        let range = Int(row.begin)..<bytes.count
        let content = bytes.withUnsafeBufferPointer { [UInt8]($0.part(range)) }
        bytes.removeLast(range.count)
        return Entry(row: row, bytes: content, longKey: key, boxed: value)
    }

    package mutating func replace(_ index: Int, with entry: Entry) {
        _ = removeBoxes(index)
        let begin = rows[index].begin
        entry.bytes.withUnsafeBufferPointer { replace(Int(begin)..<end(of: index), of: index, with: $0) }
        rows[index] = entry.row
        rows[index].begin = begin
        if let key = entry.longKey { bytes[Int(begin)] = addBox(key) }
        if let value = entry.boxed { bytes[rows[index].valueBegin] = addBox(value) }
    }

    /// The new chunk takes over the buffer in which this one has grown. If each grew by itself, the steps would leave
    /// holes in the heap that take a tenth as much memory as the keys.
    package mutating func successor(capacity: Int) -> ValueChunk {
        var next = ValueChunk(capacity: capacity)
        if bytes.isTight {
            next.bytes.reserveCapacity(bytes.count)
        } else {
            next.bytes = bytes
            bytes.trim()
            next.bytes.removeAll(keepingCapacity: true)
        }
        return next
    }

    private mutating func replace(_ old: Range<Int>, of index: Int, number: some BitwiseCopyable) {
        withUnsafeBytes(of: number) { replace(old, of: index, with: $0.assumingMemoryBound(to: UInt8.self)) }
    }

    /// Replaces a part of what `bytes` holds of an entry.
    private mutating func replace(_ old: Range<Int>, of index: Int, with new: BorrowedBytes) {
        let shift = new.count - old.count
        if shift != 0 {
            let end = bytes.count
            if shift > 0 { bytes.lengthen(by: shift) }
            if old.upperBound < end { bytes.withUnsafeMutableBytes { $0.move(old.upperBound..<end, by: shift) } }
            if shift < 0 { bytes.shorten(by: -shift) }
            precondition(bytes.count <= UInt16.max)
            rows.withUnsafeMutableBufferPointer { rows in
                for later in index + 1..<rows.count { rows[later].begin &+= UInt16(truncatingIfNeeded: shift) }
            }
        }
        if !new.isEmpty { bytes.withUnsafeMutableBytes { $0.put(new, at: old.lowerBound) } }
    }
}

extension Value {
    /// True if a chunk stores the value next to its key.
    fileprivate var isShort: Bool {
        switch self {
        case .taken, .integer: true
        case .string(let string): string.count <= MemoryCosts.shortMax
        case .packed(let packed): packed.size <= PackedBytes.inlineMax
        case .list, .hash, .set, .sortedSet, .stream: false
        }
    }
}
