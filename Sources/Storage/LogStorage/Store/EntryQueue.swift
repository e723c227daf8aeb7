import Primitives

/// The newest entries of a log, in chunks that copies of the queue share.
///
/// A write-ahead file may have several hundred thousand small entries. Copying or freeing the references to all of them
/// takes many milliseconds, for which the event loops would wait, because it happens under the lock of the store.
struct EntryQueue: RandomAccessCollection, Sendable {
    private static let chunkSize = 1024

    private struct Chunk {
        var entries: [Entry] = []
        var bytes = 0

        init() { entries.reserveCapacity(64) }

        @inline(__always)
        mutating func append(_ entry: consuming Entry) {
            bytes += entry.storedBytes
            entries.append(entry)
        }
    }

    /// All but the last have `chunkSize` entries.
    private var chunks: [Chunk] = []
    /// Removed entries that are still in the first chunk.
    private var removed = 0
    private(set) var count = 0

    var startIndex: Int { 0 }
    var endIndex: Int { count }

    subscript(position: Int) -> Entry {
        precondition(position >= 0 && position < count, "no such entry")
        let slot = position + removed
        return chunks[slot / EntryQueue.chunkSize].entries[slot % EntryQueue.chunkSize]
    }

    @inline(__always)
    mutating func append(_ entry: consuming Entry) {
        if (removed + count) % EntryQueue.chunkSize == 0 { chunks.append(Chunk()) }
        chunks[chunks.count - 1].append(entry)
        count += 1
    }

    mutating func removeAll() { self = EntryQueue() }

    mutating func removeFirst(_ number: Int) {
        precondition(number <= count, "only existing entries can be removed")
        guard number < count else { return removeAll() }
        let former = removed
        removed += number
        count -= number
        let wholeChunks = removed / EntryQueue.chunkSize
        chunks.removeFirst(wholeChunks)
        removed %= EntryQueue.chunkSize
        // Removed entries that remain in the first chunk no longer need their data.
        for slot in (wholeChunks > 0 ? 0 : former)..<removed {
            chunks[0].bytes -= chunks[0].entries[slot].storedBytes
            chunks[0].entries[slot].data = []
        }
    }

    mutating func removeLast(_ number: Int) {
        precondition(number <= count, "only existing entries can be removed")
        guard number < count else { return removeAll() }
        count -= number
        let last = (removed + count - 1) / EntryQueue.chunkSize
        chunks.removeLast(chunks.count - last - 1)
        chunks[last].entries.removeLast(chunks[last].entries.count - (removed + count - last * EntryQueue.chunkSize))
        chunks[last].bytes = chunks[last].entries[(last == 0 ? removed : 0)...].reduce(0) { $0 + $1.storedBytes }
    }

    /// Returns the first entries: at least one if there is any, at most `limit`, and none after they reach `bytes`.
    func first(_ limit: Int, bytes: Int) -> (entries: [ArraySlice<Entry>], bytes: Int) {
        var taken: [ArraySlice<Entry>] = []
        var sum = 0
        var left = Swift.min(limit, count)
        for (row, chunk) in chunks.enumerated() {
            guard left > 0, sum < bytes || taken.isEmpty else { break }
            let start = row == 0 ? removed : 0
            var end = Swift.min(chunk.entries.count, start + left)
            if sum + chunk.bytes <= bytes {
                sum += chunk.bytes
            } else {
                var next = start
                while next < end, sum < bytes || taken.isEmpty && next == start {
                    sum += chunk.entries[next].storedBytes
                    next += 1
                }
                end = next
            }
            taken.append(chunk.entries[start..<end])
            left -= end - start
        }
        return (taken, sum)
    }
}

extension Entry {
    /// About the size of the entry on the disk.
    fileprivate var storedBytes: Int { data.count + 16 }
}
