import Primitives

/// The newest publication of each key of a room.
///
/// Rows are sorted by key, so a page goes on where the last one has ended, whatever has changed in between and
/// whichever node answers. They lie one after the other in blocks of up to 1 KiB: a row takes about a dozen bytes
/// besides its message, and a snapshot shares all blocks that do not change while it is written.
package struct KeyedTable: Sendable {
    /// The limit for all tables of a partition. It decides outcomes, so it may only change with a feature level.
    package static let bytesMax = 256 << 20
    private static let blockBytes = 1024

    private struct Block: Sendable {
        /// For each row: the length-prefixed body, and its offset, timestamp and time to live as varints.
        var bytes: [UInt8]
        /// No row expires before this. Blocks differ between replicas, so nothing may depend on them.
        var due: Timestamp
        /// The beginning of the first key. With it, a search among thousands of blocks mostly touches only one.
        private(set) var fence: UInt128 = 0

        init(bytes: [UInt8], due: Timestamp = 0) {
            (self.bytes, self.due) = (bytes, due)
            noteFirstKey()
        }

        mutating func noteFirstKey() {
            if !bytes.isEmpty { fence = bytes[Row(bytes, at: 0).key].withUnsafeBytes(Block.fence(of:)) }
        }

        /// The first 16 bytes, filled up with zeros. Numbers that differ are in the order of their keys.
        static func fence(of key: UnsafeRawBufferPointer) -> UInt128 {
            var fence: UInt128 = 0
            withUnsafeMutableBytes(of: &fence) { $0.copyMemory(from: .init(rebasing: key.prefix(16))) }
            return fence.bigEndian
        }
    }

    /// A row, and where it is in its block.
    private struct Row {
        let whole: Range<Int>
        let body: Range<Int>
        let key: Range<Int>
        let offset: UInt64
        let timestamp: Timestamp
        let deadline: Timestamp

        init(decoding block: UnsafeRawBufferPointer, from start: Int) throws(DecodeError) {
            var reader = ByteReader(block)
            reader.position = start
            let count = try reader.readCount(limit: reader.remaining, "row")
            let first = reader.position
            guard let key = MessageBody.keyRange(in: try reader.readRaw(count: count)) else { throw .malformed("row") }
            self.key = (first + key.lowerBound)..<(first + key.upperBound)
            body = first..<reader.position
            (offset, timestamp) = (try reader.readVarint(), try reader.readVarint())
            let timeToLive = try reader.readVarint()
            deadline = timeToLive == 0 ? .max : timestamp + min(timeToLive, .max - timestamp)
            whole = start..<reader.position
        }

        init(_ block: [UInt8], at start: Int) {
            guard let row = block.withUnsafeBytes({ try? Row(decoding: $0, from: start) }) else {
                preconditionFailure("rows are checked when they enter a table")
            }
            self = row
        }

        /// Returns a negative order if the row's key is before `key`, and where the row ends. A search does this some
        /// dozen times, so it decodes no more than it needs.
        @inline(__always)
        static func compare(
            at start: Int,
            in block: UnsafeRawBufferPointer,
            with key: UnsafeRawBufferPointer
        ) -> (order: Int, end: Int) {
            var reader = ByteReader(block)
            reader.position = start
            guard let count = try? reader.readVarint(), let body = try? reader.readRaw(count: Int(count)),
                let own = MessageBody.keyRange(in: body)
            else { preconditionFailure("rows are checked when they enter a table") }
            var (end, numbers) = (reader.position, 3)
            while numbers > 0 { (numbers, end) = (numbers - (block[end] < 0x80 ? 1 : 0), end + 1) }
            let common = min(own.count, key.count)
            var same = 0
            while same + 8 <= common,
                body.loadUnaligned(fromByteOffset: own.lowerBound + same, as: UInt64.self)
                    == key.loadUnaligned(fromByteOffset: same, as: UInt64.self)
            {
                same += 8
            }
            while same < common, body[own.lowerBound + same] == key[same] { same += 1 }
            return (same < common ? Int(body[own.lowerBound + same]) - Int(key[same]) : own.count - key.count, end)
        }
    }

    /// None is empty.
    private var blocks: [Block] = []
    private var rowCount = 0
    package private(set) var byteCount = 0
    /// Rows up to this offset have been cleared, and so many of them still wait for their removal.
    private var cleared: (upTo: UInt64, count: Int) = (0, 0)
    /// The memory in which rows are written.
    private var spare: [UInt8] = []
    /// The blocks that `prefetch` has found for the next changes, last first. They are only hints.
    private var foreseen: [Int] = []

    package init() {}

    /// The number of keys.
    package var count: Int { rowCount - cleared.count }
    var isEmpty: Bool { rowCount == 0 }

    // MARK: Reading

    /// Returns the key's publication, unless it has expired at `time`.
    package func publication(of key: ArraySlice<UInt8>, at time: Timestamp) -> Publication? {
        guard let (block, row) = find(key), !isOver(row, at: time) else { return nil }
        return publication(row, in: block)
    }

    /// The offset and size of the key's row, even if it has expired.
    func stored(_ key: ArraySlice<UInt8>) -> (offset: UInt64, bytes: Int, isCounted: Bool)? {
        find(key).map { ($0.row.offset, $0.row.body.count, $0.row.offset > cleared.upTo) }
    }

    package func hasKey(beginningWith prefix: ArraySlice<UInt8>) -> Bool {
        var isFound = false
        walk(from: prefix) { block, row in
            isFound = blocks[block].bytes[row.key].starts(with: prefix)
            return false
        }
        return isFound
    }

    /// Returns the publications of the keys after `key`, and the key to continue after if there may be more. Expired
    /// rows count towards the limit, so that a page takes a bounded time after a large table was cleared.
    package func page(
        after key: ArraySlice<UInt8>,
        limit: Int,
        bytes: Int,
        at time: Timestamp
    ) -> (publications: [Publication], next: [UInt8]?) {
        var publications: [Publication] = []
        var (seen, weight) = (0, 0)
        var last: ArraySlice<UInt8> = []
        var next: [UInt8]?
        walk(from: key) { block, row in
            let own = blocks[block].bytes[row.key]
            if seen == 0, own == key { return true }
            weight += row.body.count + TableQuery.rowOverhead
            guard seen == 0 || seen < limit && weight <= bytes else {
                next = Array(last)
                return false
            }
            (seen, last) = (seen + 1, own)
            if !isOver(row, at: time) { publications.append(publication(row, in: block)) }
            return true
        }
        return (publications, next)
    }

    private func isOver(_ row: Row, at time: Timestamp) -> Bool { row.deadline <= time || row.offset <= cleared.upTo }

    private func publication(_ row: Row, in block: Int) -> Publication {
        Publication(offset: row.offset, timestamp: row.timestamp, body: blocks[block].bytes[row.body])
    }

    /// Visits the rows from `key` on, until `visit` returns false.
    private func walk(from key: ArraySlice<UInt8>, _ visit: (_ block: Int, Row) -> Bool) {
        guard !blocks.isEmpty else { return }
        var (block, start, _) = KeyedTable.place(of: key, in: blocks)
        while block < blocks.count {
            while start < blocks[block].bytes.count {
                let row = Row(blocks[block].bytes, at: start)
                guard visit(block, row) else { return }
                start = row.whole.upperBound
            }
            (block, start) = (block + 1, 0)
        }
    }

    private func find(_ key: ArraySlice<UInt8>) -> (block: Int, row: Row)? {
        guard !blocks.isEmpty, case (let block, _, let row?) = KeyedTable.place(of: key, in: blocks) else { return nil }
        return (block, row)
    }

    /// Returns where the key's row is, or belongs. `hint` is a block in which it may be.
    private static func place(of key: ArraySlice<UInt8>, in blocks: [Block], hint: Int? = nil) -> (
        block: Int, start: Int, row: Row?
    ) {
        key.withUnsafeBytes { key in
            let fence = Block.fence(of: key)
            var (low, high) = (0, blocks.count)
            if let hint, hint < high {
                if blocks[hint].fence < fence {
                    low = hint
                } else if hint > 0, blocks[hint - 1].fence < fence {
                    low = hint - 1
                }
                if hint + 1 < high, blocks[hint + 1].fence > fence { high = hint + 1 }
            }
            while high - low > 1 {
                let middle = (low + high) / 2
                let isAfter =
                    blocks[middle].fence == fence
                    ? blocks[middle].bytes.withUnsafeBytes { Row.compare(at: 0, in: $0, with: key).order > 0 }
                    : blocks[middle].fence > fence
                if isAfter { high = middle } else { low = middle }
            }
            let (start, isThere) = blocks[low].bytes.withUnsafeBytes { bytes in
                // Where a row ends is only known once it is loaded. This way, all of them load at the same time.
                if hint != low { UnsafeRawBufferPointer(rebasing: bytes.prefix(KeyedTable.blockBytes)).prefetch() }
                var start = 0
                while start < bytes.count {
                    let (order, end) = Row.compare(at: start, in: bytes, with: key)
                    guard order < 0 else { return (start, order == 0) }
                    start = end
                }
                return (start, false)
            }
            return (low, start, isThere ? Row(blocks[low].bytes, at: start) : nil)
        }
    }

    /// True if the table is so large that a search waits for memory.
    var isWorthPrefetching: Bool { blocks.count >= 256 }

    /// What `prefetch` needs to know of a key.
    static func fence(of key: UnsafeRawBufferPointer) -> UInt128 { Block.fence(of: key) }

    /// Loads what the next changes, which have these keys, will read. The steps of one search depend on each other, but
    /// those of several do not, so that their waits for memory overlap when all take each step together.
    mutating func prefetch(_ fences: [UInt128]) {
        foreseen.removeAll(keepingCapacity: true)
        foreseen.append(contentsOf: repeatElement(0, count: fences.count))
        foreseen.withUnsafeMutableBufferPointer { [blocks] lows in
            blocks.withUnsafeBufferPointer { KeyedTable.prefetch(fences, in: $0, lows) }
        }
        foreseen.reverse()
    }

    private static func prefetch(
        _ fences: [UInt128],
        in blocks: UnsafeBufferPointer<Block>,
        _ lows: UnsafeMutableBufferPointer<Int>
    ) {
        guard let first = blocks.baseAddress else { return }
        var length = blocks.count
        while length > 1 {
            let half = length / 2
            // Without a branch, which would be guessed wrong every other time.
            for row in lows.indices { lows[row] &+= half & (blocks[lows[row] &+ half].fence <= fences[row] ? -1 : 0) }
            length -= half
        }
        for low in lows {
            // A block begins with the address of its array. To ask the array would count a reference to it, and wait
            // for the very memory that is to be loaded. A wrong address would do no harm.
            let address = UnsafeRawPointer(first + low).load(as: UnsafeRawPointer?.self)
            UnsafeRawBufferPointer(start: address, count: KeyedTable.blockBytes).prefetch()
        }
    }

    // MARK: Changing

    /// Sets or removes the row that the publication names, and returns by how many bytes the table has grown. With a
    /// `timeToLive` of 0, the row stays until it is removed.
    @discardableResult
    package mutating func apply(_ publication: Publication, timeToLive: UInt64 = 0) -> (growth: Int, isEmpty: Bool) {
        guard let key = MessageBody.key(of: publication.body) else { return (0, rowCount == 0) }
        let before = byteCount
        if blocks.isEmpty { blocks = [Block(bytes: [], due: .max)] }
        let hint = foreseen.popLast()
        let (block, start, former) = KeyedTable.place(of: key, in: blocks, hint: hint)
        var newRow = ByteWriter()
        swap(&newRow.bytes, &spare)
        defer {
            newRow.bytes.removeAll(keepingCapacity: newRow.bytes.capacity <= KeyedTable.blockBytes)
            swap(&newRow.bytes, &spare)
        }
        if !MessageBody.isRemoval(publication.body) {
            newRow.writeBytes(publication.body)
            newRow.writeVarint(publication.offset)
            newRow.writeVarint(publication.timestamp)
            newRow.writeVarint(timeToLive)
            rowCount += 1
            byteCount += publication.body.count
            if timeToLive > 0 { blocks[block].due = min(blocks[block].due, Row(newRow.bytes, at: 0).deadline) }
        }
        if let former {
            rowCount -= 1
            byteCount -= former.body.count
            if former.offset <= cleared.upTo { cleared.count -= 1 }
        }
        if let old = former?.whole, old.count == newRow.count {
            blocks[block].bytes.withUnsafeMutableBytes { bytes in
                newRow.bytes.withUnsafeBytes {
                    UnsafeMutableRawBufferPointer(rebasing: bytes[old]).copyMemory(from: $0)
                }
            }
        } else {
            blocks[block].bytes.replaceSubrange(former?.whole ?? start..<start, with: newRow.bytes)
            if start == 0 { blocks[block].noteFirstKey() }
            reshape(block)
        }
        return (byteCount - before, rowCount == 0)
    }

    /// Splits a block that is full, and frees what one that has shrunk does not need.
    private mutating func reshape(_ block: Int) {
        let (bytes, due) = (blocks[block].bytes, blocks[block].due)
        if bytes.isEmpty {
            blocks.remove(at: block)
        } else if bytes.count > KeyedTable.blockBytes {
            var cut = Row(bytes, at: 0).whole.upperBound
            while cut < bytes.count, case let end = Row(bytes, at: cut).whole.upperBound, end <= bytes.count / 2 {
                cut = end
            }
            guard cut < bytes.count else { return }
            let halves = [bytes[..<cut], bytes[cut...]].map { Block(bytes: Array($0), due: due) }
            blocks.replaceSubrange(block...block, with: halves)
        } else if bytes.count * 4 < bytes.capacity {
            blocks[block].bytes = bytes.withUnsafeBytes { [UInt8]($0) }
        }
    }

    /// Lets all rows expire. They are gone for readers at once, while subscribers get a removal for each.
    mutating func clear(upTo offset: UInt64) {
        cleared = (offset, rowCount)
        for block in blocks.indices { blocks[block].due = 0 }
    }

    /// Returns up to `limit` rows that have expired, and when to ask again. They stay until their removals are applied.
    mutating func expired(at time: Timestamp, limit: Int) -> (rows: [(key: [UInt8], offset: UInt64)], due: Timestamp) {
        var rows: [(key: [UInt8], offset: UInt64)] = []
        var due = Timestamp.max
        for block in blocks.indices {
            if blocks[block].due <= time {
                guard rows.count < limit else { return (rows, 0) }
                let bytes = blocks[block].bytes
                var (start, earliest) = (0, Timestamp.max)
                while start < bytes.count {
                    let row = Row(bytes, at: start)
                    if isOver(row, at: time) { rows.append((Array(bytes[row.key]), row.offset)) }
                    earliest = min(earliest, row.offset <= cleared.upTo ? 0 : row.deadline)
                    start = row.whole.upperBound
                }
                blocks[block].due = earliest
            }
            due = min(due, blocks[block].due)
        }
        return (rows, due)
    }

    // MARK: Bytes

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(cleared.upTo)
        writer.writeVarint(UInt64(blocks.reduce(0) { $0 + $1.bytes.count }))
        for block in blocks { writer.writeRaw(block.bytes) }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        cleared.upTo = try reader.readVarint()
        let rows = try reader.readRaw(count: try reader.readCount(limit: reader.remaining, "table"))
        var (first, start) = (0, 0)
        var last = 0..<0
        while start < rows.count {
            let row = try Row(decoding: rows, from: start)
            guard rowCount == 0 || rows[last].lexicographicallyPrecedes(rows[row.key]) else {
                throw .malformed("table")
            }
            (last, start) = (row.key, row.whole.upperBound)
            rowCount += 1
            byteCount += row.body.count
            if row.offset <= cleared.upTo { cleared.count += 1 }
            guard start - first >= KeyedTable.blockBytes / 2 || start == rows.count else { continue }
            blocks.append(Block(bytes: Array(rows[first..<start])))
            first = start
        }
    }
}
