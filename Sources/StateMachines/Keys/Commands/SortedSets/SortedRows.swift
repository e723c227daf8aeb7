/// The rows of a sorted set, ordered by score and then by the bytes of the member. They are stored in sorted chunks,
/// and the number of rows in each chunk is stored separately. The position of a row in the order is its rank. A range
/// of scores or members is a range of ranks.
///
/// Every operation looks at O(log n) rows. To find a rank, the counts of the chunks are added up. They are next to each
/// other in memory, so this takes some microseconds for a million rows.
struct SortedRows: Sendable {
    struct Row: Sendable {
        var score: Double
        var member: [UInt8]

        static func precedes(_ a: Row, _ b: Row) -> Bool {
            a.score != b.score ? a.score < b.score : SortedRows.precedes(a.member, b.member)
        }
    }

    private static let chunkMax = 128
    /// The number of rows per chunk when many rows are added at once.
    private static let chunkFill = 96

    /// No chunk is empty.
    private var chunks: [[Row]] = []
    private var counts: [Int32] = []
    /// The score of each chunk's last row, so that a search need not visit the chunks that it passes.
    private var lastScores: [Double] = []
    private(set) var count = 0

    init() {}

    /// `rows` must be in order.
    init(sorted rows: [Row]) {
        var start = 0
        while start < rows.count {
            let end = min(rows.count, start + SortedRows.chunkFill)
            chunks.append(Array(rows[start..<end]))
            counts.append(Int32(end - start))
            lastScores.append(rows[end - 1].score)
            start = end
        }
        count = rows.count
    }

    private static func precedes(_ a: [UInt8], _ b: [UInt8]) -> Bool {
        a.withUnsafeBufferPointer { a in b.withUnsafeBufferPointer { a.precedes($0) } }
    }

    // MARK: Positions

    /// Returns the first position whose row is not `before`. `before` must be true for the first rows and false for all
    /// others.
    ///
    /// - Parameter score: if given, all rows with a lower score are `before`, and none with a higher one.
    private func place(score: Double? = nil, _ before: (Row) -> Bool) -> (chunk: Int, index: Int) {
        var low = 0
        var high = chunks.count
        while low < high {
            let middle = (low + high) / 2
            let isBefore: Bool
            if let score, score != lastScores[middle] {
                isBefore = lastScores[middle] < score
            } else {
                isBefore = before(chunks[middle][chunks[middle].count - 1])
            }
            if isBefore { low = middle + 1 } else { high = middle }
        }
        guard low < chunks.count else { return (low, 0) }
        let chunk = low
        low = 0
        high = chunks[chunk].count - 1
        while low < high {
            let middle = (low + high) / 2
            if before(chunks[chunk][middle]) { low = middle + 1 } else { high = middle }
        }
        return (chunk, low)
    }

    private func place(of row: Row) -> (chunk: Int, index: Int) { place(score: row.score) { Row.precedes($0, row) } }

    /// Returns how many rows are `before`.
    func rank(_ before: (Row) -> Bool) -> Int {
        let place = place(before)
        return rowsBefore(chunk: place.chunk) + place.index
    }

    func rank(of row: Row) -> Int {
        let (chunk, index) = place(of: row)
        return rowsBefore(chunk: chunk) + index
    }

    private func rowsBefore(chunk: Int) -> Int {
        // Adds up the counts on the shorter side.
        if chunk > counts.count / 2 {
            var sum = 0
            for index in chunk..<counts.count { sum += Int(counts[index]) }
            return count - sum
        }
        var sum = 0
        for index in 0..<chunk { sum += Int(counts[index]) }
        return sum
    }

    /// The position of a rank below `count`.
    private func place(rank: Int) -> (chunk: Int, index: Int) {
        if rank >= count / 2 {
            var chunk = counts.count - 1
            var start = count - Int(counts[chunk])
            while start > rank {
                chunk -= 1
                start -= Int(counts[chunk])
            }
            return (chunk, rank - start)
        }
        var left = rank
        var chunk = 0
        while left >= Int(counts[chunk]) {
            left -= Int(counts[chunk])
            chunk += 1
        }
        return (chunk, left)
    }

    subscript(rank: Int) -> Row {
        let place = place(rank: rank)
        return chunks[place.chunk][place.index]
    }

    /// Calls `body` for the rows with these ranks, from last to first if `reversed` is true.
    func forEach<Failure: Error>(
        _ ranks: Range<Int>,
        reversed: Bool = false,
        _ body: (Row) throws(Failure) -> Void
    ) throws(Failure) {
        guard !ranks.isEmpty else { return }
        var left = ranks.count
        var (chunk, index) = place(rank: reversed ? ranks.upperBound - 1 : ranks.lowerBound)
        while left > 0 {
            try body(chunks[chunk][index])
            left -= 1
            if reversed {
                index -= 1
                if index < 0, left > 0 {
                    chunk -= 1
                    index = chunks[chunk].count - 1
                }
            } else {
                index += 1
                if index == chunks[chunk].count {
                    chunk += 1
                    index = 0
                }
            }
        }
    }

    // MARK: Mutation

    /// Adds a row that does not exist yet.
    mutating func insert(_ row: Row) {
        count += 1
        guard !chunks.isEmpty else {
            chunks = [[row]]
            counts = [1]
            lastScores = [row.score]
            return
        }
        var (chunk, index) = place(of: row)
        if chunk == chunks.count {
            // The row belongs after the last one. A full chunk is not divided here, so that chunks that are filled in
            // order stay full.
            chunk -= 1
            if counts[chunk] >= SortedRows.chunkMax {
                chunks.append([row])
                counts.append(1)
                lastScores.append(row.score)
                return
            }
            index = chunks[chunk].count
            lastScores[chunk] = row.score
        }
        chunks[chunk].insert(row, at: index)
        counts[chunk] += 1
        if counts[chunk] > SortedRows.chunkMax { divide(chunk) }
    }

    private mutating func divide(_ chunk: Int) {
        let half = chunks[chunk].count / 2
        let upper = Array(chunks[chunk][half...])
        chunks[chunk].removeSubrange(half...)
        counts[chunk] = Int32(half)
        chunks.insert(upper, at: chunk + 1)
        counts.insert(Int32(upper.count), at: chunk + 1)
        lastScores.insert(chunks[chunk][half - 1].score, at: chunk)
    }

    /// Removes a row that exists.
    mutating func remove(_ row: Row) {
        let (chunk, index) = place(of: row)
        _ = take(chunk, index)
    }

    private mutating func take(_ chunk: Int, _ index: Int) -> Row {
        let row = chunks[chunk].remove(at: index)
        counts[chunk] -= 1
        count -= 1
        noteLastScore(chunk)
        join(chunk)
        return row
    }

    private mutating func noteLastScore(_ chunk: Int) {
        if counts[chunk] > 0 { lastScores[chunk] = chunks[chunk][Int(counts[chunk]) - 1].score }
    }

    /// Changes the score of a row that exists.
    mutating func move(_ row: Row, to score: Double) {
        let (chunk, index) = place(of: row)
        if fits(Row(score: score, member: row.member), chunk, index) {
            chunks[chunk][index].score = score
            noteLastScore(chunk)
        } else {
            // The stored member shares its memory with the table of scores.
            insert(Row(score: score, member: take(chunk, index).member))
        }
    }

    /// Returns true if the row fits between its neighbours at this position of the chunk.
    private func fits(_ row: Row, _ chunk: Int, _ index: Int) -> Bool {
        let rows = chunks[chunk]
        let follows = index > 0 ? Row.precedes(rows[index - 1], row) : chunk == 0
        return follows && (index + 1 < rows.count ? Row.precedes(row, rows[index + 1]) : chunk == chunks.count - 1)
    }

    /// Removes and returns the rows with these ranks.
    mutating func remove(_ ranks: Range<Int>) -> [Row] {
        guard !ranks.isEmpty else { return [] }
        var removed: [Row] = []
        removed.reserveCapacity(ranks.count)
        var left = ranks.count
        var (chunk, index) = place(rank: ranks.lowerBound)
        let first = chunk
        var emptied = 0
        while left > 0 {
            let taken = min(left, chunks[chunk].count - index)
            removed.append(contentsOf: chunks[chunk][index..<(index + taken)])
            chunks[chunk].removeSubrange(index..<(index + taken))
            counts[chunk] -= Int32(taken)
            noteLastScore(chunk)
            if counts[chunk] == 0 { emptied += 1 }
            left -= taken
            chunk += 1
            index = 0
        }
        count -= ranks.count
        if emptied > 0 {
            // All chunks that were changed are empty, except the first and the last.
            let from = counts[first] == 0 ? first : first + 1
            chunks.removeSubrange(from..<(from + emptied))
            counts.removeSubrange(from..<(from + emptied))
            lastScores.removeSubrange(from..<(from + emptied))
        }
        if first < chunks.count { join(first) }
        return removed
    }

    /// Prevents many small chunks. An empty chunk is removed, and two neighbours that together fill at most half a
    /// chunk are joined.
    private mutating func join(_ chunk: Int) {
        if counts[chunk] == 0 {
            chunks.remove(at: chunk)
            counts.remove(at: chunk)
            lastScores.remove(at: chunk)
            return
        }
        guard counts[chunk] < SortedRows.chunkMax / 4 else { return }
        for lower in [chunk - 1, chunk] where lower >= 0 && lower + 1 < chunks.count {
            guard Int(counts[lower] + counts[lower + 1]) <= SortedRows.chunkMax / 2 else { continue }
            chunks[lower].append(contentsOf: chunks[lower + 1])
            counts[lower] += counts[lower + 1]
            chunks.remove(at: lower + 1)
            counts.remove(at: lower + 1)
            lastScores.remove(at: lower)
            return
        }
    }
}
