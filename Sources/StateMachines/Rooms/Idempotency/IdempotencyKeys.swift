import DequeModule
import Primitives

/// A queue of idempotency keys, oldest first, in which a key can be looked up.
///
/// A busy room has millions, so they are packed into blocks. A write during a snapshot copies one block and the hash
/// table, and expiry frees whole blocks. Each key links to the previous one in its bucket. A link to a key that has
/// left the queue ends the chain, so a removal need not touch the table.
struct IdempotencyKeys: Sendable {
    struct Key {
        var user: UserKey
        var bytes: ArraySlice<UInt8>
        var time: Timestamp
        /// What a retry is answered with, such as the offset of the message.
        var answer: UInt64
    }

    private struct Row: Sendable {
        let user: UserKey
        let time: Timestamp
        let answer: UInt64
        let hash: UInt32
        /// Where the key ends in its block's bytes.
        let end: UInt32
        /// The serial number of the previous key in the bucket.
        var previous: Int
    }

    private struct Block: Sendable {
        var rows: [Row] = []
        var bytes: [UInt8] = []
        var latestTime: Timestamp = 0

        func start(of row: Int) -> Int { row == 0 ? 0 : Int(rows[row - 1].end) }

        subscript(row: Int) -> Key {
            let name = bytes[start(of: row)..<start(of: row + 1)]
            return Key(user: rows[row].user, bytes: name, time: rows[row].time, answer: rows[row].answer)
        }
    }

    /// What a key counts as, besides its length. Refusals depend on it, so it must never change.
    private static let overhead = 64
    private static let blockRows = 1024
    private static let bucketsMin = 4

    private var blocks: Deque<Block> = []
    /// By bucket: the serial number of its newest key. The count is a power of two.
    private var buckets: [Int] = []
    /// The serial number of the oldest key. Each block begins at a multiple of `blockRows`.
    private var first = 0
    private var seed: UInt64 = 0
    private(set) var count = 0
    /// About the memory that the keys take. It is the same on all replicas.
    private(set) var byteCount = 0

    var isEmpty: Bool { count == 0 }
    var oldestTime: Timestamp? { isEmpty ? nil : blocks[0].rows[place(of: first).row].time }
    var newestTime: Timestamp? { blocks.last?.rows.last?.time }

    private func place(of serial: Int) -> (block: Int, row: Int) {
        (serial / Self.blockRows - first / Self.blockRows, serial % Self.blockRows)
    }

    private func hash(_ bytes: ArraySlice<UInt8>, of user: UserKey) -> UInt32 {
        SplitMix64.hash(bytes, seed: seed ^ user.rawValue)
    }

    func answer(to bytes: ArraySlice<UInt8>, of user: UserKey) -> UInt64? {
        guard !isEmpty else { return nil }
        let hash = hash(bytes, of: user)
        var serial = buckets[Int(hash) & (buckets.count - 1)]
        while serial >= first {
            let (block, row) = place(of: serial)
            let found = blocks[block].rows[row]
            if found.hash == hash, found.user == user, blocks[block][row].bytes == bytes { return found.answer }
            serial = found.previous
        }
        return nil
    }

    func forEach(_ visit: (Key) -> Void) {
        for serial in first..<first + count {
            let (block, row) = place(of: serial)
            visit(blocks[block][row])
        }
    }

    /// - Parameter hashSeed: see `PartitionState.hashSeed`.
    mutating func append(_ key: Key, hashSeed: UInt64) {
        if isEmpty { seed = hashSeed }
        if count == buckets.count { rehash(buckets: max(Self.bucketsMin, 2 * count)) }
        let serial = first + count
        if serial.isMultiple(of: Self.blockRows) { blocks.append(Block()) }
        let hash = hash(key.bytes, of: key.user)
        let previous = exchange(&buckets[Int(hash) & (buckets.count - 1)], with: serial)
        func add(to block: inout Block) {
            block.bytes += key.bytes
            let end = UInt32(block.bytes.count)
            block.rows.append(
                Row(user: key.user, time: key.time, answer: key.answer, hash: hash, end: end, previous: previous)
            )
            block.latestTime = max(block.latestTime, key.time)
        }
        add(to: &blocks[blocks.count - 1])
        count += 1
        byteCount += key.bytes.count + Self.overhead
    }

    /// Removes the oldest keys while they have expired, or while there are more than `countMax`.
    mutating func expire(now: Timestamp, window: UInt64, countMax: Int) {
        let before = count
        while let oldest = oldestTime, count > countMax || oldest.later(by: window) <= now {
            let row = place(of: first).row
            let end = blocks[0].latestTime.later(by: window) <= now ? blocks[0].rows.count : row + 1
            byteCount -= blocks[0].start(of: end) - blocks[0].start(of: row) + (end - row) * Self.overhead
            count -= end - row
            first += end - row
            if end == Self.blockRows { blocks.removeFirst() }
        }
        if count < before { shrink() }
    }

    /// Gives back the memory of removed keys, once most of it is theirs.
    private mutating func shrink() {
        if isEmpty || place(of: first).row > max(count, Self.bucketsMin) {
            var rest = IdempotencyKeys()
            forEach { [seed] in rest.append($0, hashSeed: seed) }
            assert(rest.byteCount == byteCount, "each key's bytes are counted once")
            self = rest
        } else if count < buckets.count / 8 {
            rehash(buckets: 2 << (Int.bitWidth - count.leadingZeroBitCount))
        }
    }

    private mutating func rehash(buckets size: Int) {
        var table = [Int](repeating: -1, count: size)
        var serial = first
        func link(_ rows: inout [Row]) {
            for row in serial % Self.blockRows..<rows.count {
                rows[row].previous = exchange(&table[Int(rows[row].hash) & (size - 1)], with: serial)
                serial += 1
            }
        }
        for block in blocks.indices { link(&blocks[block].rows) }
        buckets = table
    }
}
