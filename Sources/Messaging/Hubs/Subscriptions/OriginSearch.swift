import Primitives
import Rooms

/// Where the subscriptions to a best-effort room began. They are owed the messages that were stored later.
enum RoomOrigin {
    case position(Position)
    /// The room's owner, or Redis, could not be asked for a position.
    case time(Timestamp)
}

/// Finds an origin in the room's current epoch. For a time, this is a binary search that reads one message per step.
struct OriginSearch {
    private let origin: RoomOrigin
    private var epoch: UInt64 = 0
    /// The messages up to this offset are earlier than the origin.
    private var earlier: UInt64 = 0
    /// Those from this offset on are later, or retention has removed them. Nil before the first reply.
    private var later: UInt64?

    init(for origin: RoomOrigin) { self.origin = origin }

    /// The last message before the origin, with the offset 0 if there is none. Nil until the search has finished.
    var result: Position? { later == earlier + 1 ? Position(epoch: epoch, offset: earlier) : nil }

    /// Where to read next.
    var offset: UInt64 { later.map { (earlier + $0) / 2 } ?? 1 }

    /// Takes the reply to a read from `offset`.
    mutating func receive(_ reply: FetchReply) {
        guard later == nil || reply.head.epoch == epoch else { return self = OriginSearch(for: origin) }
        epoch = reply.head.epoch
        switch origin {
        case .position(let last):
            earlier = last.epoch == epoch ? min(last.offset, reply.head.next - 1) : reply.lineage.offset(of: last)
            later = earlier + 1
        case .time(let time):
            guard let message = reply.publications.first, message.timestamp < time else { return later = offset }
            let end = later ?? reply.head.next
            (earlier, later) = (min(message.offset, end - 1), end)
        }
    }
}
