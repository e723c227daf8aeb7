import Primitives
import Rooms

/// A request from a hub to the owners of its rooms: either through a node's relays, or to Redis.
package enum RoomRequest: Sendable {
    /// A guaranteed message. Answered by `.published`, or by `.received` if it is counted.
    case publish(
        hub: Int,
        RequestToken,
        PartitionID,
        command: ArraySlice<UInt8>,
        deadline: Instant,
        isCounted: Bool
    )
    /// A best-effort message without an answer.
    case announce(PartitionID, RoomName, body: ArraySlice<UInt8>)
    /// A best-effort message, answered by `.received`.
    case announceCounted(hub: Int, RequestToken, PartitionID, RoomName, body: ArraySlice<UInt8>)
    /// A Redis client's message to what may be a plain channel (`RedisPublishing.offer`). Answered by `.received`.
    case offer(hub: Int, RequestToken, PartitionID, OfferKind, RoomName, body: ArraySlice<UInt8>)
    /// The hub has its first subscriber in the room. `count` is the number of subscribers. With `isStored`, the hub
    /// needs the room's stored messages even if its class has become best-effort.
    case register(hub: Int, PartitionID, RoomName, count: Int32, isStored: Bool = false)
    /// Like `register`, for a Redis client in what may be a plain channel. Answered by `.listening` or `.registered`.
    /// Before the hub gives anybody a position in the room, it sends `register` with a count of 0.
    case listen(hub: Int, PartitionID, RoomName, count: Int32)
    case unregister(hub: Int, PartitionID, RoomName, count: Int32)
    /// Changes the number of subscribers by `delta`. Answered by `.counted` unless the token is 0.
    case subscriberCount(hub: Int, PartitionID, RoomName, delta: Int32, token: UInt64)
    /// The new numbers of subscribers of patterns. Answered by `.counted`.
    case patterns(hub: Int, PartitionID, [PatternCount], token: UInt64)
    indirect case channelQuery(hub: Int, token: UInt64, PartitionID, ChannelQuery)
    indirect case fetch(hub: Int, Fetch)
    /// Stores the position of a named consumer. Unless it is urgent, it is briefly delayed and batched with others.
    case acknowledge(PartitionID, CursorUpdate, isUrgent: Bool = false)
    /// Stores the room's delayed positions now. Unless the token is 0, `.cursorsSaved` follows once they are durable,
    /// or cannot be stored for the time being.
    case saveCursors(hub: Int, PartitionID, RoomName, token: UInt64)
    indirect case presence(PartitionID, PresenceRequest)
    indirect case lifecycle(PartitionID, RoomName, VisitChange)

    package enum OfferKind: Sendable {
        /// If the room wants the message stored, the relay stores it.
        case publish
        /// In that case, the answer is the error `notStored`, and the sender stores the message itself.
        case forward
        /// Like `forward`, but the message may have been passed on before, so the owner does not pass it on.
        case inquiry
    }

    /// A read from a room's owner.
    package struct Fetch: Sendable {
        package var token: UInt64
        package var partition: PartitionID
        package var room: RoomName
        package var linearizable: Bool
        package var epoch: UInt64
        package var from: UInt64
        package var limit: UInt32
        package var consumer: [UInt8]
        package var author = Author.unknown
        /// Nil unless messages are read folded.
        package var foldOrder: FoldOrder?
        /// With `from` 0: an owner that can should add these messages to the head.
        package var last: LastMessages?
        /// The answer is not needed after this time.
        package var deadline = Instant.distantFuture

        package init(
            token: UInt64 = 0,
            partition: PartitionID,
            room: RoomName,
            linearizable: Bool = false,
            epoch: UInt64 = 0,
            from: UInt64 = 0,
            limit: UInt32 = 0,
            consumer: [UInt8] = [],
            deadline: Instant = .distantFuture
        ) {
            self.token = token
            self.partition = partition
            self.room = room
            self.linearizable = linearizable
            self.epoch = epoch
            self.from = from
            self.limit = limit
            self.consumer = consumer
            self.deadline = deadline
        }
    }
}
