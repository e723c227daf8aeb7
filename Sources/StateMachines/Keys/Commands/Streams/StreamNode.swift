import Primitives
import RESP

/// Consecutive entries of a stream. A node in a stream is never empty.
///
/// An entry is one element of a listpack: its ID relative to the node's, where its fields are, and its values. Most
/// entries have the fields of the one before, so those are stored once for such a run. All numbers are varints, and
/// each field and value follows its length.
struct StreamNode: Sendable {
    /// An entry while it is borrowed from its node.
    struct Entry {
        let id: StreamID
        fileprivate let pairCount: Int
        fileprivate let fields: BorrowedBytes
        fileprivate let values: BorrowedBytes
    }

    private var entries = Listpack(.streamNode, capacity: 64)
    /// For each run of entries: the number of fields, their size, and the fields.
    private var fields: [UInt8] = []
    /// Where the last run begins in `fields`.
    private var lastRun = 0
    private var baseMilliseconds: UInt64 = 0

    /// The ID of the last entry that exists.
    private(set) var newestID = StreamID.zero
    /// The ID of the last entry that was added, even if it is deleted. Trimming by ID depends on it.
    private(set) var lastID = StreamID.zero
    /// The number of removed entries. They still count towards the node's limits.
    private(set) var deletedCount = 0
    /// The size of the entries as RESP arrays, to which `stream-node-max-bytes` applies.
    private(set) var replyBytes = 0
    /// The estimated memory. It only depends on the entries that exist, so a snapshot does not change it.
    private(set) var footprint = 3 * MemoryCosts.allocation + 32

    var count: Int { entries.count }
    /// See `ContainerValue.byteEstimate`.
    var byteEstimate: Int { replyBytes + count * 24 + 128 }

    // MARK: Reading

    @inline(__always)
    private func id(_ bytes: inout BorrowedBytes) -> StreamID {
        StreamID(baseMilliseconds + bytes.takeVarint(), bytes.takeVarint())
    }

    func id(at index: Int) -> StreamID {
        entries.read { elements in
            var bytes = elements[index]
            return id(&bytes)
        }
    }

    /// Returns the index of the first entry whose ID is not less than `id`.
    func index(from id: StreamID) -> Int {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) / 2
            if self.id(at: middle) < id { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Calls `body` for the entries in a range, until it returns false. Returns false if it has.
    @discardableResult
    func forEach(_ range: Range<Int>, reversed: Bool = false, _ body: (Entry) -> Bool) -> Bool {
        fields.withUnsafeBufferPointer { fields in
            entries.forEach(range, reversed: reversed) { element in
                var rest = element
                let id = id(&rest)
                var run = fields.part(Int(rest.takeVarint())..<fields.count)
                let pairCount = Int(run.takeVarint())
                return body(Entry(id: id, pairCount: pairCount, fields: run.takeText(), values: rest))
            }
        }
    }

    /// The share of these entries in `footprint`. Field names only count if they differ from the previous entry's.
    private func footprint(of range: Range<Int>) -> Int {
        var sum = 0
        var before: BorrowedBytes?
        var index = max(0, range.lowerBound - 1)
        forEach(index..<range.upperBound) { entry in
            if index >= range.lowerBound {
                sum += Self.footprint(entry.values.count, before?.equals(entry.fields) == true ? nil : entry.fields)
            }
            before = entry.fields
            index += 1
            return true
        }
        return sum
    }

    private static func footprint(_ valueBytes: Int, _ newFields: BorrowedBytes?) -> Int {
        5 + valueBytes + (newFields.map { $0.count + 2 } ?? 0)
    }

    // MARK: Mutation

    /// The size of fields and values as a RESP array.
    static func replyBytes(_ words: Arguments) -> Int {
        words.reduce(lineBytes(words.count)) { $0 + lineBytes($1.count) + $1.count + 2 }
    }

    /// The size of a line such as `$12`.
    fileprivate static func lineBytes(_ number: Int) -> Int {
        var (size, rest) = (4, number)
        while rest >= 10 {
            size += 1
            rest /= 10
        }
        return size
    }

    /// Appends an entry with these fields and values. Its ID must be greater than those of the others.
    mutating func append(_ id: StreamID, _ words: Arguments) {
        if fields.isEmpty { baseMilliseconds = id.ms }
        let size = StreamNode.replyBytes(words)
        // A varint takes less space than a line of RESP, and the numbers before the values take 30 bytes at most.
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: size + 30) { buffer in
            var draft = Draft(buffer)
            for index in stride(from: words.startIndex, to: words.endIndex, by: 2) { draft.text(words[index]) }
            var isAsBefore = false
            if count > 0 {
                forEach(count - 1..<count) { last in
                    isAsBefore = last.fields.equals(draft.bytes)
                    return false
                }
            }
            useFields(draft.bytes, count: words.count / 2)
            footprint += Self.footprint(0, isAsBefore ? nil : draft.bytes)

            draft = Draft(buffer)
            draft.varint(id.ms - baseMilliseconds)
            draft.varint(id.seq)
            draft.varint(UInt64(lastRun))
            let head = draft.count
            for index in stride(from: words.startIndex + 1, to: words.endIndex, by: 2) { draft.text(words[index]) }
            footprint += draft.count - head
            entries.append(draft.bytes)
        }
        replyBytes += size
        newestID = id
        lastID = id
    }

    /// Makes these the fields of the last run.
    private mutating func useFields(_ wanted: BorrowedBytes, count: Int) {
        let isKnown = fields.withUnsafeBufferPointer { fields in
            guard !fields.isEmpty else { return false }
            var run = fields.part(lastRun..<fields.count)
            _ = run.takeVarint()
            return run.takeText().equals(wanted)
        }
        if isKnown { return }
        var run = ByteWriter(capacity: wanted.count + 20)
        run.writeVarint(UInt64(count))
        run.writeBytes(wanted)
        let start = fields.count
        fields.lengthen(by: run.count)
        run.bytes.withUnsafeBufferPointer { run in fields.withUnsafeMutableBytes { $0.put(run, at: start) } }
        lastRun = start
    }

    /// Removes some entries, but not all.
    mutating func remove(_ range: Range<Int>) {
        guard !range.isEmpty else { return }
        var removedBytes = 0
        forEach(range) { entry in
            removedBytes += entry.replyBytes
            return true
        }
        replyBytes -= removedBytes
        // The entry after the range gets a new predecessor.
        footprint -= footprint(of: range.lowerBound..<min(count, range.upperBound + 1))
        entries.remove(range)
        footprint += footprint(of: range.lowerBound..<min(count, range.lowerBound + 1))
        deletedCount += range.count
        newestID = id(at: count - 1)
        // A node without a limit of entries never closes if its stream is trimmed, and would keep all former fields.
        guard fields.count > 2 * replyBytes + 1024 else { return }
        var fresh = StreamNode()
        forEach(0..<count) { entry in
            Arguments.lend(entry.words) { fresh.append(entry.id, $0) }
            return true
        }
        fresh.noteDeleted(deletedCount, lastID: lastID)
        self = fresh
    }

    /// Restores what a snapshot recorded about deleted entries.
    mutating func noteDeleted(_ count: Int, lastID: StreamID) {
        deletedCount = count
        self.lastID = lastID
    }

    /// Frees unused capacity, when nothing more is going to be added.
    mutating func trim() {
        entries.trim()
        fields.trim()
    }
}

extension StreamNode.Entry {
    /// Visits fields and values in turn.
    @inline(__always)
    private func forEachWord(_ body: (BorrowedBytes) -> Void) {
        var (fields, values) = (fields, values)
        for _ in 0..<pairCount {
            body(fields.takeText())
            body(values.takeText())
        }
    }

    /// Fields and values in turn.
    var words: [[UInt8]] {
        var words: [[UInt8]] = []
        forEachWord { words.append([UInt8]($0)) }
        return words
    }

    /// The size of what `appendReply` appends.
    var replyBytes: Int {
        var size = StreamNode.lineBytes(2 * pairCount)
        forEachWord { size += StreamNode.lineBytes($0.count) + $0.count + 2 }
        return size
    }

    func appendReply(to reply: inout RESPWriter) {
        if reply.admits(fields.count + values.count) { lendReply { reply.buffer.append($0) } }
    }

    /// Lends the fields and values as a RESP array.
    func lendReply(_ body: (UnsafeRawBufferPointer) -> Void) {
        // A line with a length and the end of the text take 25 bytes at most.
        let bound = fields.count + values.count + (2 * pairCount + 1) * 25
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: bound) { buffer in
            var draft = Draft(buffer)
            draft.line(UInt8(ascii: "*"), 2 * pairCount)
            forEachWord { word in
                draft.line(UInt8(ascii: "$"), word.count)
                draft.raw(word)
                draft.endLine()
            }
            body(UnsafeRawBufferPointer(draft.bytes))
        }
    }
}

/// Writes into memory that is known to be large enough.
private struct Draft {
    private let buffer: UnsafeMutableBufferPointer<UInt8>
    private(set) var count = 0

    init(_ buffer: UnsafeMutableBufferPointer<UInt8>) { self.buffer = buffer }

    var bytes: BorrowedBytes { BorrowedBytes(rebasing: buffer[..<count]) }

    @inline(__always)
    private mutating func byte(_ value: UInt8) {
        buffer[count] = value
        count &+= 1
    }

    @inline(__always)
    mutating func raw(_ content: BorrowedBytes) {
        UnsafeMutableRawBufferPointer(buffer).put(content, at: count)
        count &+= content.count
    }

    @inline(__always)
    mutating func varint(_ number: UInt64) {
        var rest = number
        while rest >= 0x80 {
            byte(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        byte(UInt8(rest))
    }

    mutating func text(_ content: BorrowedBytes) {
        varint(UInt64(content.count))
        raw(content)
    }

    @inline(__always)
    mutating func line(_ kind: UInt8, _ number: Int) {
        byte(kind)
        if number < 10 {
            byte(UInt8(ascii: "0") + UInt8(number))
        } else {
            count += StreamNode.lineBytes(number) - 3
            _ = Decimal.write(UInt64(number), before: count, in: buffer)
        }
        endLine()
    }

    @inline(__always)
    mutating func endLine() {
        byte(13)
        byte(10)
    }
}

extension BorrowedBytes {
    /// Removes and returns what `Draft.varint` wrote.
    @inline(__always)
    fileprivate mutating func takeVarint() -> UInt64 {
        var (number, length): (UInt64, Int) = (0, 0)
        repeat {
            number |= UInt64(self[length] & 0x7f) &<< UInt64(7 &* length)
            length &+= 1
        } while self[length &- 1] >= 0x80
        self = part(length..<count)
        return number
    }

    /// Removes and returns what `Draft.text` wrote.
    @inline(__always)
    fileprivate mutating func takeText() -> BorrowedBytes {
        let length = Int(takeVarint())
        let text = part(0..<length)
        self = part(length..<count)
        return text
    }
}
