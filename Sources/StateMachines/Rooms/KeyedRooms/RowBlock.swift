import Primitives

/// Up to 32 neighbouring rows of a `KeyedTable`, sorted by key, in one allocation.
///
/// The rows follow a directory, which holds each key's tag and the start of its row. A lookup therefore reads the
/// directory and usually a single row. In a large table, each further row would cost a cache miss.
struct RowBlock: Sendable {
    private static let rowsMax = 32
    /// Only a block with a single row is larger.
    private static let bytesMax = 4096
    private static let directoryBytes = 3 * rowsMax

    /// `rowsMax` tags, then `rowsMax` start positions of two bytes each, then the rows.
    private(set) var bytes: [UInt8]
    private(set) var count = 0
    /// No row expires before this. Blocks differ between replicas, so nothing may depend on them.
    var due: Timestamp

    /// The rows must fit into one block.
    init(rows: UnsafeRawBufferPointer, due: Timestamp) {
        self.due = due
        bytes = []
        bytes.reserveCapacity(RowBlock.directoryBytes + rows.count)
        bytes.append(contentsOf: repeatElement(0, count: RowBlock.directoryBytes))
        bytes.append(contentsOf: rows)
        var start = 0
        while start < rows.count {
            note(TableKey(TableRow.key(in: rows, at: start)).tag, RowBlock.directoryBytes + start, at: count)
            (start, count) = (TableRow(rows, at: start).whole.upperBound, count + 1)
        }
        assert(count <= RowBlock.rowsMax, "rows are divided before they enter a block")
    }

    /// Divides sorted rows among blocks that are a little more than half full.
    static func blocks(of rows: UnsafeRawBufferPointer, due: Timestamp) -> [RowBlock] {
        var blocks: [RowBlock] = []
        var first = 0
        while first < rows.count {
            var (end, count) = (TableRow(rows, at: first).whole.upperBound, 1)
            while end < rows.count, count <= rowsMax / 2 {
                let next = TableRow(rows, at: end).whole.upperBound
                guard next - first <= bytesMax * 5 / 8 else { break }
                (end, count) = (next, count + 1)
            }
            blocks.append(RowBlock(rows: UnsafeRawBufferPointer(rebasing: rows[first..<end]), due: due))
            first = end
        }
        return blocks
    }

    // MARK: Reading

    var rows: ArraySlice<UInt8> { bytes[RowBlock.directoryBytes...] }

    /// The ranges of the returned row refer to `bytes`.
    subscript(index: Int) -> TableRow { bytes.withUnsafeBytes { TableRow($0, at: RowBlock.start(index, in: $0)) } }

    func withFirstKey<Result>(_ body: (TableKey) -> Result) -> Result {
        bytes.withUnsafeBytes { body(RowBlock.key(0, in: $0)) }
    }

    /// Returns the index of the key's row.
    func index(of key: TableKey, tag: UInt8) -> Int? {
        bytes.withUnsafeBytes { bytes in
            (0..<count).first { bytes[$0] == tag && RowBlock.key($0, in: bytes).compare(key) == 0 }
        }
    }

    /// Returns the number of rows before the key.
    func rows(before key: TableKey) -> Int {
        bytes.withUnsafeBytes { bytes in
            var (low, high) = (0, count)
            while low < high {
                let middle = (low + high) / 2
                if RowBlock.key(middle, in: bytes).compare(key) < 0 { low = middle + 1 } else { high = middle }
            }
            return low
        }
    }

    private static func start(_ index: Int, in bytes: UnsafeRawBufferPointer) -> Int {
        Int(bytes.loadUnaligned(fromByteOffset: rowsMax + 2 * index, as: UInt16.self))
    }

    private func end(_ index: Int, in bytes: UnsafeRawBufferPointer) -> Int {
        index + 1 < count ? RowBlock.start(index + 1, in: bytes) : bytes.count
    }

    private static func key(_ index: Int, in bytes: UnsafeRawBufferPointer) -> TableKey {
        TableKey(TableRow.key(in: bytes, at: start(index, in: bytes)))
    }

    // MARK: Prefetching

    static func prefetchDirectory(of block: UnsafePointer<RowBlock>) {
        // A block's first word is the address of its array. Going through the array would retain it, and so stall on
        // the very memory that we want to prefetch. Prefetching a wrong address is harmless.
        let address = UnsafeRawPointer(block).load(as: UnsafeRawPointer?.self)
        UnsafeRawBufferPointer(start: address, count: 64 + directoryBytes).prefetch()
    }

    /// Prefetches the beginning of the first row with this tag.
    func prefetchRow(_ tag: UInt8) {
        bytes.withUnsafeBytes { bytes in
            guard let index = (0..<count).first(where: { bytes[$0] == tag }) else { return }
            let start = RowBlock.start(index, in: bytes)
            UnsafeRawBufferPointer(rebasing: bytes[start...].prefix(min(end(index, in: bytes) - start + 48, 256)))
                .prefetch()
        }
    }

    // MARK: Changing

    /// Sets the key's row, or removes it if `row` is empty, and returns a summary of the previous row. A block that is
    /// not `isValidSize` afterwards has to be replaced by `RowBlock.blocks` of its rows.
    mutating func put(_ row: UnsafeRawBufferPointer, for key: TableKey, tag: UInt8) -> TableRow.Summary? {
        guard let index = index(of: key, tag: tag) else {
            guard !row.isEmpty else { return nil }
            let index = rows(before: key)
            let start = index < count ? bytes.withUnsafeBytes { RowBlock.start(index, in: $0) } : bytes.count
            replace(start..<start, at: index, with: row, tag)
            return nil
        }
        let (range, former) = bytes.withUnsafeBytes { bytes in
            let start = RowBlock.start(index, in: bytes)
            return (start..<end(index, in: bytes), TableRow.Summary(bytes, at: start))
        }
        if range.count == row.count {
            bytes.withUnsafeMutableBytes { UnsafeMutableRawBufferPointer(rebasing: $0[range]).copyMemory(from: row) }
        } else {
            replace(range, at: index, with: row, tag)
        }
        return former
    }

    /// False if the block is empty or too full.
    var isValidSize: Bool { count == 1 || (2...RowBlock.rowsMax).contains(count) && bytes.count <= RowBlock.bytesMax }

    private mutating func replace(_ range: Range<Int>, at index: Int, with row: UnsafeRawBufferPointer, _ tag: UInt8) {
        let (removed, added) = (range.isEmpty ? 0 : 1, row.isEmpty ? 0 : 1)
        let following = (index + removed)..<count
        bytes.replaceSubrange(range, with: row)
        count += added - removed
        guard isValidSize else { return }
        move(following, by: added - removed, bytes: row.count - range.count)
        if added == 1 { note(tag, range.lowerBound, at: index) }
        if bytes.count * 4 < bytes.capacity { bytes = bytes.withUnsafeBytes { [UInt8]($0) } }
    }

    private mutating func note(_ tag: UInt8, _ start: Int, at index: Int) {
        bytes.withUnsafeMutableBytes { RowBlock.note(tag, start, at: index, in: $0) }
    }

    private static func note(_ tag: UInt8, _ start: Int, at index: Int, in bytes: UnsafeMutableRawBufferPointer) {
        bytes[index] = tag
        bytes.storeBytes(of: UInt16(start), toByteOffset: rowsMax + 2 * index, as: UInt16.self)
    }

    /// Updates the directory for rows that have moved by `shift` positions and `growth` bytes.
    private mutating func move(_ indices: Range<Int>, by shift: Int, bytes growth: Int) {
        bytes.withUnsafeMutableBytes { bytes in
            for step in 0..<indices.count {
                let index = shift > 0 ? indices.upperBound - 1 - step : indices.lowerBound + step
                let start = RowBlock.start(index, in: UnsafeRawBufferPointer(bytes))
                RowBlock.note(bytes[index], start + growth, at: index + shift, in: bytes)
            }
        }
    }
}
