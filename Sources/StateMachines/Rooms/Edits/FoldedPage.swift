import Primitives

/// The order of a folded read. Since feature level 5.
package enum FoldOrder: UInt8, Sendable {
    /// For subscriptions. A publication's offset is its message's version, so a reader that has got as far as some
    /// offset has every message that has not changed since.
    case versions
    case offsets
    /// Newest first, starting below the given offset.
    case reversed
}

/// The result of a folded read, as of one moment. The caller passes the `wanted` log entries until there are none.
package struct FoldedPage: Sendable {
    /// No message is below this offset. In the order of versions, everything from here on is retained.
    package let first: UInt64
    private let order: FoldOrder
    private var messages: [FoldedMessage]

    init(first: UInt64, _ messages: [FoldedMessage], in order: FoldOrder) {
        self.first = first
        self.order = order
        self.messages = messages
    }

    /// The entries with the bodies that are missing, in log order.
    package var wanted: [LogIndex] { Set(messages.compactMap { $0.place?.entry }).sorted() }

    package mutating func consume(_ entry: Entry) throws(DecodeError) {
        for row in messages.indices {
            guard let place = messages[row].place, place.entry == entry.index else { continue }
            messages[row].content = .resident(try place.body(in: entry.data))
        }
    }

    /// The offset of the last message, which need not be loaded.
    package var lastOffset: UInt64? { messages.last?.offset }

    /// For a caller that finds spilled messages in its own pass over the log.
    package mutating func dropSpilled() { messages.removeAll { $0.place != nil } }

    /// Only once no entry is wanted.
    package var publications: [Publication] { messages.map { $0.publication(in: order) } }
}
