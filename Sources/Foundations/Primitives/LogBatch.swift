/// One group's part of a batch: the state and entries that Raft wants to store together.
package struct LogItem: Equatable, Sendable {
    package var group: GroupID
    package var hardState: HardState?
    /// Entries with consecutive indices. If the first index is not above the log's last one, they replace the log from
    /// there on.
    package var entries: [Entry]

    package init(group: GroupID, hardState: HardState? = nil, entries: [Entry] = []) {
        self.group = group
        self.hardState = hardState
        self.entries = entries
    }
}

/// The items that are written to the log together. A broker fills it, and the log's writer reads it.
///
/// The entries of all items share one array, so an item needs no allocation.
package struct LogBatch: Sendable {
    /// A `LogItem` whose entries are a part of the batch's.
    package struct Part: Sendable {
        package let group: GroupID
        package let hardState: HardState?
        package let entries: Range<Int>
    }

    package private(set) var parts: [Part] = []
    package private(set) var entries: [Entry] = []
    /// The size of the entries' data.
    package private(set) var dataBytes = 0
    private var expected = (parts: 0, entries: 0)

    package init(_ items: [LogItem] = []) {
        for var item in items { add(item.group, hardState: item.hardState, taking: &item.entries) }
    }

    /// An empty batch with space for as much as `model` has. The space follows smaller batches gradually, because turns
    /// differ a lot, and growing costs more than space does.
    package init(sizedLike model: borrowing LogBatch) {
        expected = (
            max(model.parts.count, model.expected.parts * 7 / 8),
            max(model.entries.count, model.expected.entries * 7 / 8)
        )
        parts.reserveCapacity(expected.parts)
        entries.reserveCapacity(expected.entries)
    }

    package var isEmpty: Bool { parts.isEmpty }

    /// Copies of the items, for code that is not on the path of an append.
    package var items: [LogItem] {
        parts.map { LogItem(group: $0.group, hardState: $0.hardState, entries: Array(entries[$0.entries])) }
    }

    /// Adds an item, and leaves `source` empty.
    @inline(__always)
    package mutating func add(_ group: GroupID, hardState: HardState?, taking source: inout [Entry]) {
        let start = entries.count
        source.drain { entry in
            dataBytes += entry.data.count
            entries.append(entry)
        }
        parts.append(Part(group: group, hardState: hardState, entries: start..<entries.count))
    }
}
