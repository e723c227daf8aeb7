import LogFormat
import Primitives

/// The write-ahead record that is being built, and its items, which enter their logs once it is written.
struct StagedRecord {
    /// How much of a batch is staged: the items before `part`, and the entries before `entry`.
    struct Position {
        fileprivate var part = 0
        fileprivate var entry = 0
    }

    private struct Item {
        let head: ItemHead
        let slot: Int
        /// A part of its source's entries.
        let entries: Range<Int>
    }

    /// The entries of a batch, and the `items` that come from it.
    private struct Source {
        let entries: [Entry]
        let items: Range<Int>
    }

    var encoder = RecordEncoder()
    private var items: [Item] = []
    private var sources: [Source] = []
    private(set) var entryCount = 0

    var isEmpty: Bool { encoder.isEmpty }
    var itemCount: Int { items.count }

    /// Adds an item without entries.
    mutating func add(_ head: ItemHead, slot: Int) {
        encoder.add(head, entries: Span())
        sources.append(Source(entries: [], items: items.count..<items.count + 1))
        items.append(Item(head: head, slot: slot, entries: 0..<0))
    }

    /// Adds the rest of a batch. Returns false if the record is full first. A large item is split over several records.
    mutating func add(_ batch: LogBatch, from next: inout Position, places: [StagedEnds.Place]) -> Bool {
        let (parts, entries, firstItem) = (batch.parts, batch.entries, items.count)
        let span = entries.span
        while next.part < parts.count {
            let (part, from) = (parts[next.part], next.entry)
            var (to, size) = (from, 64)
            while to < part.entries.upperBound, size < LogLimits.batchBytes {
                size += span[to].data.count + 16
                to += 1
            }
            let fits = encoder.bodyLength + size <= LogLimits.batchBytes
            guard fits && encoder.groupCount < LogLimits.groupsPerRecord || encoder.isEmpty else { break }
            let head = ItemHead(
                group: part.group,
                incarnation: places[next.part].incarnation,
                hardState: from == part.entries.lowerBound ? part.hardState : nil
            )
            encoder.add(head, entries: span.extracting(from..<to))
            items.append(Item(head: head, slot: places[next.part].slot, entries: from..<to))
            entryCount += to - from
            next.entry = to
            if to == part.entries.upperBound { next.part += 1 }
        }
        sources.append(Source(entries: entries, items: firstItem..<items.count))
        return next.part == parts.count
    }

    @inline(__always)
    mutating func forEachItem(_ body: (ItemHead, Span<Entry>, _ slot: Int) -> Void) {
        for source in sources {
            let entries = source.entries
            let span = entries.span
            for row in source.items { body(items[row].head, span.extracting(items[row].entries), items[row].slot) }
        }
    }

    mutating func removeAll() {
        encoder.begin()
        items.removeAll(keepingCapacity: true)
        sources.clear()
        entryCount = 0
    }
}
