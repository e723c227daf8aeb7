import Primitives

/// The order of a *folded* read, which returns each message with its changes applied. Since feature level 5.
package enum FoldOrder: UInt8, Sendable {
    /// For subscriptions: by *version*, the offset of a message's latest change, or its own offset if it is unchanged.
    /// Publications carry the version as their offset, so a subscriber that resumes from an offset gets exactly the
    /// messages that were published or changed since.
    case versions
    /// Oldest first, by the offset at which each message was published.
    case offsets
    /// Newest first. A read from offset 10 returns the messages at offsets 9, 8 and so on.
    case reversed
}

/// The result of a folded read, as of one moment. Some bodies may be *spilled*: in the log, and not in memory. To load
/// them, the caller reads each log entry in `wanted`, and passes it to `consume`.
package struct FoldedPage: Sendable {
    /// Where the room's folded history starts: no retained message has a lower offset. With the order `.versions`, this
    /// is the first version that retention has not removed.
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

    /// The offset at which the page's last message was published. Available before the bodies have been loaded.
    package var lastOffset: UInt64? { messages.last?.offset }

    /// Leaves out the messages whose bodies are only in the log. An erasure uses this when it has already scanned the
    /// room's log, and so has seen those bodies.
    package mutating func dropSpilled() { messages.removeAll { $0.place != nil } }

    /// The page's messages. Read this only after all bodies have been loaded, when `wanted` is empty.
    package var publications: [Publication] { messages.map { $0.publication(in: order) } }
}
