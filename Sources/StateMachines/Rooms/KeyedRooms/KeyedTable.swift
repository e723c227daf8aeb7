import Primitives

/// The newest publication of each key of a room.
///
/// Rows are sorted by key, so a page continues where the previous one ended, whatever has changed in between and
/// whichever node answers. They are packed into small blocks: a row takes about 20 bytes in addition to its message,
/// and a snapshot shares all blocks that do not change while it is written.
package struct KeyedTable: Sendable {
    /// The limit for all tables of a partition. It decides outcomes, so it may only change with a feature level.
    package static let bytesMax = 256 << 20

    /// No block is empty.
    private var blocks: [RowBlock] = []
    /// For each block, the `TableKey.fence` of its first key at the time it was created. With these, a search among
    /// thousands of blocks usually touches only one. They are never updated, because they determine which block a later
    /// key belongs in.
    private var fences: [UInt128] = []
    private var rowCount = 0
    package private(set) var byteCount = 0
    /// Rows up to offset `upTo` have been cleared, and `count` of them have yet to be removed.
    private var cleared: (upTo: UInt64, count: Int) = (0, 0)

    package init() {}

    /// The number of keys.
    package var count: Int { rowCount - cleared.count }
    var isEmpty: Bool { rowCount == 0 }

    // MARK: Reading

    /// Returns the key's publication, unless it has expired at `time`.
    package func publication(of key: ArraySlice<UInt8>, at time: Timestamp) -> Publication? {
        guard let (block, row) = find(key), !hasExpired(row, at: time) else { return nil }
        return publication(row, in: block)
    }

    /// When the key expires. Nil if it never does, or is not there.
    package func deadline(of key: ArraySlice<UInt8>) -> Timestamp? {
        find(key).flatMap { $0.row.deadline < .max ? $0.row.deadline : nil }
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
            seen = seen + 1
            last = own
            if !hasExpired(row, at: time) { publications.append(publication(row, in: block)) }
            return true
        }
        return (publications, next)
    }

    private func hasExpired(_ row: TableRow, at time: Timestamp) -> Bool {
        row.deadline <= time || row.offset <= cleared.upTo
    }

    private func publication(_ row: TableRow, in block: Int) -> Publication {
        Publication(offset: row.offset, timestamp: row.timestamp, body: blocks[block].bytes[row.body])
    }

    /// Visits the rows from `key` on, until `visit` returns false.
    private func walk(from key: ArraySlice<UInt8>, _ visit: (_ block: Int, TableRow) -> Bool) {
        guard !blocks.isEmpty else { return }
        var (block, first) = key.withUnsafeBytes { key in
            let block = self.block(for: TableKey(key), fence: TableKey(key).fence)
            return (block, blocks[block].rows(before: TableKey(key)))
        }
        while block < blocks.count {
            for index in first..<blocks[block].count where !visit(block, blocks[block][index]) { return }
            block = block + 1
            first = 0
        }
    }

    private func find(_ key: ArraySlice<UInt8>) -> (block: Int, row: TableRow)? {
        guard !blocks.isEmpty else { return nil }
        return key.withUnsafeBytes { bytes in
            let key = TableKey(bytes)
            let block = self.block(for: key, fence: key.fence)
            return blocks[block].index(of: key, tag: key.tag).map { (block, blocks[block][$0]) }
        }
    }

    /// Returns the block that contains the key's row, or that it belongs in. `guess` is tried first.
    private func block(for key: TableKey, fence: UInt128, guess: Int = 0) -> Int {
        var (low, high) = (0, fences.count)
        if guess < high, fences[guess] < fence { low = guess }
        if guess + 1 < high, fences[guess + 1] > fence { high = guess + 1 }
        while high - low > 1 {
            let middle = (low + high) / 2
            let isAfter =
                fences[middle] == fence ? blocks[middle].withFirstKey { $0.compare(key) > 0 } : fences[middle] > fence
            if isAfter { high = middle } else { low = middle }
        }
        return low
    }

    // MARK: Changing

    /// Sets or removes the row with the publication's key. With a `timeToLive` of 0, the row stays until it is removed.
    package mutating func apply(_ publication: Publication, timeToLive: UInt64 = 0) {
        publication.body.withUnsafeBytes { body in
            withUnsafeTemporaryAllocation(byteCount: body.count + TableRow.overheadMax, alignment: 1) { memory in
                if let row = NewRow(
                    body,
                    offset: publication.offset,
                    timestamp: publication.timestamp,
                    timeToLive: timeToLive,
                    into: memory,
                    at: 0
                ) {
                    set(row, in: UnsafeRawBufferPointer(memory))
                } else if let key = TableKey(in: body), !blocks.isEmpty {
                    let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
                    put(nothing, for: key, tag: key.tag, in: block(for: key, fence: key.fence))
                }
            }
        }
    }

    /// Sets the rows in order. In a large table, setting a few dozen together is much faster than setting them one by
    /// one.
    mutating func set(_ rows: UnsafeMutableBufferPointer<NewRow>, in memory: UnsafeRawBufferPointer) {
        if rows.count > 1, blocks.count >= 64 { prefetch(rows) }
        for row in rows { set(row, in: memory) }
    }

    /// Guesses the block of each row, and prefetches the memory that its change will read. The steps of one search
    /// depend on each other, but different searches are independent. Running them in lockstep therefore overlaps their
    /// cache misses.
    private func prefetch(_ rows: UnsafeMutableBufferPointer<NewRow>) {
        fences.withUnsafeBufferPointer { fences in
            let last = fences.count - 1
            for bit in (0..<(Int.bitWidth - last.leadingZeroBitCount)).reversed() {
                for step in rows.indices {
                    let isAfter = fences[min(rows[step].guess | 1 &<< bit, last)] <= rows[step].fence
                    // Written as a shift, because other forms compile to a branch that is mispredicted half the time.
                    rows[step].guess |= (isAfter ? 1 : 0) &<< bit
                }
            }
            for step in rows.indices { rows[step].guess = min(rows[step].guess, last) }
        }
        blocks.withUnsafeBufferPointer { blocks in
            guard let first = blocks.baseAddress else { return }
            for row in rows { RowBlock.prefetchDirectory(of: first + row.guess) }
            for row in rows { blocks[row.guess].prefetchRow(row.tag) }
        }
    }

    private mutating func set(_ row: NewRow, in memory: UnsafeRawBufferPointer) {
        let bytes = UnsafeRawBufferPointer(rebasing: memory[row.whole])
        rowCount += 1
        byteCount += row.bodyBytes
        guard !blocks.isEmpty else { return replaceBlocks(0..<0, with: RowBlock.blocks(of: bytes, due: row.deadline)) }
        let key = TableKey(UnsafeRawBufferPointer(rebasing: memory[row.key]))
        let block = block(for: key, fence: row.fence, guess: row.guess)
        if row.deadline < blocks[block].due { blocks[block].due = row.deadline }
        put(bytes, for: key, tag: row.tag, in: block)
    }

    private mutating func put(_ row: UnsafeRawBufferPointer, for key: TableKey, tag: UInt8, in block: Int) {
        if let former = blocks[block].put(row, for: key, tag: tag) {
            rowCount -= 1
            byteCount -= former.bodyBytes
            if former.offset <= cleared.upTo { cleared.count -= 1 }
        }
        guard !blocks[block].isValidSize else { return }
        let others = blocks[block].rows.withUnsafeBytes { RowBlock.blocks(of: $0, due: blocks[block].due) }
        replaceBlocks(block..<(block + 1), with: others)
    }

    private mutating func replaceBlocks(_ range: Range<Int>, with others: [RowBlock]) {
        blocks.replaceSubrange(range, with: others)
        fences.replaceSubrange(range, with: others.map { $0.withFirstKey(\.fence) })
    }

    /// Expires all rows. Readers stop seeing them immediately, and subscribers get a removal for each.
    mutating func clear(upTo offset: UInt64) {
        cleared = (offset, rowCount)
        for block in blocks.indices { blocks[block].due = 0 }
    }

    /// Leaves only the keys of these rows, and expires them. Subscribers then get a removal for each.
    package mutating func erase(_ erased: ErasedMessages) {
        for blank in blanks(for: erased) {
            apply(blank, timeToLive: 1)
            if blank.offset <= cleared.upTo { cleared.count += 1 }
        }
    }

    private func blanks(for erased: ErasedMessages) -> [Publication] {
        var found: [Publication] = []
        walk(from: []) { block, row in
            guard erased.covers(publication(row, in: block)) else { return true }
            let body = MessageBody(payload: [], key: Array(blocks[block].bytes[row.key]))
            found.append(Publication(offset: row.offset, timestamp: 0, body: body.encoded()[...]))
            return true
        }
        return found
    }

    typealias Expired = (rows: [(key: [UInt8], offset: UInt64)], due: Timestamp)

    /// Returns up to `limit` rows that have expired, and when to check again. They stay until their removals are
    /// applied.
    mutating func expired(at time: Timestamp, limit: Int) -> Expired {
        var rows: [(key: [UInt8], offset: UInt64)] = []
        var due = Timestamp.max
        for block in blocks.indices {
            if blocks[block].due <= time {
                guard rows.count < limit else { return (rows, 0) }
                var earliest = Timestamp.max
                for index in 0..<blocks[block].count {
                    let row = blocks[block][index]
                    if hasExpired(row, at: time) { rows.append((Array(blocks[block].bytes[row.key]), row.offset)) }
                    earliest = min(earliest, row.offset <= cleared.upTo ? 0 : row.deadline)
                }
                blocks[block].due = earliest
            }
            due = min(due, blocks[block].due)
        }
        return (rows, due)
    }

    // MARK: Encoding

    func encode(into writer: inout ByteWriter) {
        assert(blocks.reduce(0) { $0 + $1.count } == rowCount, "every row is in one block")
        writer.writeVarint(cleared.upTo)
        writer.writeVarint(UInt64(blocks.reduce(0) { $0 + $1.rows.count }))
        for block in blocks { writer.writeRaw(block.rows) }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        cleared.upTo = try reader.readVarint()
        let rows = try reader.readRaw(count: try reader.readCount(limit: reader.remaining, "table"))
        var start = 0
        var last = 0..<0
        while start < rows.count {
            let row = try TableRow(decoding: rows, from: start)
            guard rowCount == 0 || rows[last].lexicographicallyPrecedes(rows[row.key]) else {
                throw .malformed("table")
            }
            last = row.key
            start = row.whole.upperBound
            rowCount += 1
            byteCount += row.body.count
            if row.offset <= cleared.upTo { cleared.count += 1 }
        }
        replaceBlocks(0..<0, with: RowBlock.blocks(of: rows, due: 0))
    }
}
