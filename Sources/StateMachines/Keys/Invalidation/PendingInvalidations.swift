import DequeModule
import Primitives

/// Numbered invalidations that key partitions have yet to confirm, with a queue for each partition.
///
/// A full queue drops nothing. Its entries are merged into invalidations of their whole categories.
package struct PendingInvalidations: Sendable {
    package struct Entry: Sendable {
        package let invalidation: CategoryInvalidation
        package let number: UInt64
        /// No entry that was merged into this one had a lower number.
        fileprivate let oldest: UInt64
    }

    private struct Queue {
        var entries: Deque<Entry> = []
        var byteCount = 0

        mutating func append(_ entry: Entry) {
            entries.append(entry)
            byteCount += entry.invalidation.byteCount
        }

        func merged() -> Queue {
            var seen: Set<CategoryInvalidation> = []
            let newest = entries.reversed().compactMap { entry -> Entry? in
                let whole = CategoryInvalidation(
                    category: entry.invalidation.category,
                    database: entry.invalidation.database
                )
                guard seen.insert(whole).inserted else { return nil }
                return Entry(invalidation: whole, number: entry.number, oldest: entries[0].oldest)
            }
            return newest.reversed().reduce(into: Queue()) { $0.append($1) }
        }
    }

    private static let queueBytes = 16 << 20
    private static let batchBytes = 512 << 10

    private var queues: [Queue] = []
    /// The number of the last entry that was added.
    package private(set) var lastNumber: UInt64 = 0

    package init() {}

    /// The partitions that have ever had entries are among these.
    package var partitions: Range<Int> { queues.indices }
    package var count: Int { queues.reduce(0) { $0 + $1.entries.count } }

    package mutating func add(_ invalidation: CategoryInvalidation, number: UInt64, for partition: Int) {
        assert(number > lastNumber, "numbers rise")
        lastNumber = number
        while queues.count <= partition { queues.append(Queue()) }
        queues[partition].append(Entry(invalidation: invalidation, number: number, oldest: number))
        if queues[partition].byteCount > PendingInvalidations.queueBytes {
            queues[partition] = queues[partition].merged()
        }
    }

    package mutating func confirm(upTo number: UInt64, by partition: Int) {
        guard partitions.contains(partition) else { return }
        while let first = queues[partition].entries.first, first.number <= number {
            queues[partition].byteCount -= first.invalidation.byteCount
            queues[partition].entries.removeFirst()
        }
    }

    /// Returns as many of the entries after `number` as fit in one batch.
    package func batch(for partition: Int, after number: UInt64) -> [Entry] {
        var (batch, bytes): ([Entry], Int) = ([], 0)
        for entry in queues[partition].entries where entry.number > number {
            batch.append(entry)
            bytes += entry.invalidation.byteCount
            if bytes >= PendingInvalidations.batchBytes { break }
        }
        return batch
    }

    /// The lowest number that the entries after `number` stand for.
    package func oldest(for partition: Int, after number: UInt64) -> UInt64? {
        queues[partition].entries.first { $0.number > number }?.oldest
    }

    // MARK: Coding

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(lastNumber)
        writer.writeVarint(UInt64(queues.count))
        for queue in queues {
            writer.writeVarint(UInt64(queue.entries.count))
            for entry in queue.entries {
                entry.invalidation.encode(into: &writer)
                writer.writeVarint(entry.number)
                writer.writeVarint(entry.oldest)
            }
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        lastNumber = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: Int(HashSlot.count), "key partitions")) {
            var queue = Queue()
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "invalidations")) {
                let invalidation = try CategoryInvalidation(from: &reader)
                let number = try reader.readVarint()
                let oldest = try reader.readVarint()
                queue.append(Entry(invalidation: invalidation, number: number, oldest: oldest))
            }
            queues.append(queue)
        }
    }
}
