import Primitives
import Rooms

/// A binary search for the last message that a room stored before a given time. Each step reads one message.
struct TimeSearch {
    private let time: Timestamp
    private var epoch: UInt64 = 0
    /// The messages up to this offset are earlier than `time`.
    private var earlier: UInt64 = 0
    /// Those from this offset on are later, or retention has removed them. Nil before the first reply.
    private var later: UInt64?

    init(before time: Timestamp) { self.time = time }

    /// Nil until the search has finished. The offset is 0 if there is no such message.
    var result: Position? { later == earlier + 1 ? Position(epoch: epoch, offset: earlier) : nil }

    /// Where to read next.
    var offset: UInt64 { later.map { (earlier + $0) / 2 } ?? 1 }

    /// Takes the reply to a read from `offset`.
    mutating func receive(_ reply: FetchReply) {
        guard later == nil || reply.head.epoch == epoch else { return self = TimeSearch(before: time) }
        epoch = reply.head.epoch
        guard let message = reply.publications.first, message.timestamp < time else { return later = offset }
        let end = later ?? reply.head.next
        (earlier, later) = (min(message.offset, end - 1), end)
    }
}
