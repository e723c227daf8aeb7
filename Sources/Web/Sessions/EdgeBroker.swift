import Hubs
import Primitives
import Rooms

/// The calls to a shard's hub that need no permission, because they only concern sessions and the rooms they are in.
///
/// Every call may produce directives. They arrive through `ClientEdge.handle`, either right after the call or later in
/// the turn, but never during the call.
package protocol SessionBroker: AnyObject {
    /// See `Hub.knowsCluster`.
    var knowsCluster: Bool { get }
    /// See `Hub.memory`.
    var memory: MemoryPressure { get }
    /// See `Hub.defersInputAfter`.
    var defersInputAfter: Instant { get }
    /// The node is cut off from its cluster, or was cut off or paused so recently that it may not have caught up.
    var mayBeOutOfDate: Bool { get }
    /// Returns nil at the shard's limit.
    func openSession() -> SessionID?
    func closeSession(_ session: SessionID)
    /// Runs a job immediately, or in a later turn if the shard's budget is used up.
    func perform(_ share: WorkBudget.Share, _ job: @escaping WorkBudget.Job)

    /// True if clients should wait for the answer to one request before their next one is read.
    var isBackedUp: Bool { get }
    /// The same for a client that publishes at this priority.
    func isBackedUp(for priority: RoomPriority) -> Bool
    var shedder: LoadShedder { get }
    /// False in Redis mode, and during a takeover from Redis.
    var acceptsEdits: Bool { get }
    /// Whether a message may have a `MessageOrigin`. False in the same cases.
    var acceptsOrigins: Bool { get }
    /// That of the cluster.
    var featureLevel: UInt16 { get }

    /// Adds an event to the lifecycle room.
    func report(_ visit: VisitChange, in room: RoomName)
    /// Takes effect immediately. Returns false if the session was not subscribed.
    func unsubscribe(_ session: SessionID, room: RoomName) -> Bool
    /// Like `EdgeBroker.history`, but the result also has the stored cursor of the session's named consumer.
    func unacknowledged(_ token: RequestToken, room: RoomName, since: Position, limit: Int)
    /// Returns how many messages were acknowledged for the first time.
    func acknowledge(_ session: SessionID, room: RoomName, position: Position) throws(RequestError) -> UInt64
    /// Stores the session's named cursor immediately, with these failed attempts unless it knows of later ones. Returns
    /// false if it has none.
    func storeCursor(_ session: SessionID, _ room: HubRoomID, failures: FailedAttempts) -> Bool
    /// See `Hub.saveCursors`.
    func saveCursors(of session: SessionID) -> Bool

    /// Makes a subscribed session a member of the room. If it `watches`, it is named in `.presenceChanged`.
    func enter(_ session: SessionID, room: RoomName, as member: PresenceMember, watches: Bool)
    func unfollowRoster(_ serial: UInt64)
    func unsubscribePrefix(_ prefix: RoomName)

    /// The connection's queue is empty. Its paused rooms catch up from the log.
    func sessionWritable(_ session: SessionID)
    /// The connection's queue is full. The session has all messages of this stored room below `nextOffset`, and gets no
    /// more until `sessionWritable`. The offset is needed because a turn's output may contain several broadcasts. The
    /// broker's own position is then ahead of what the connection got.
    func pause(_ session: SessionID, _ room: HubRoomID, nextOffset: UInt64)
    /// After `.resubscribe`: the session has discarded the room's queued messages from `nextOffset` on.
    func rewindRenewal(_ session: SessionID, _ room: RoomName, nextOffset: UInt64)
    /// See `Hub.roomsWithoutPosition`.
    func roomsWithoutPosition(of session: SessionID) -> [RoomName]

    /// The slots of the sessions that get `.broadcast`.
    func liveSubscribers(of room: HubRoomID) -> [UInt32]
    func roomName(of room: HubRoomID) -> RoomName
    func policy(of room: HubRoomID) -> NamespacePolicy
    func policy(for room: RoomName) -> NamespacePolicy
}

/// What the client edge needs from a shard's hub. `Hub` conforms to it, and tests use a fake. Within the edge, only
/// `GatedRooms` has these calls.
package protocol EdgeBroker: SessionBroker {
    /// Answered by `.published`. `body` is an encoded `MessageBody`.
    func publish(
        _ token: RequestToken,
        room: RoomName,
        body: ArraySlice<UInt8>,
        producer: ProducerStamp?,
        idempotencyKey: ArraySlice<UInt8>,
        author: Author
    )
    /// See `Hub.publish`.
    func publish(_ token: RequestToken, _ command: consuming PublishCommand, skipsHistory: Bool)
    /// Answered by `.channels`.
    func unread(_ token: RequestToken, query: UnreadQuery)
    /// See `Hub.subscribePrefix`.
    func subscribePrefix(_ prefix: RoomName) -> Bool
    /// Answered by `.published`.
    func perform(_ token: RequestToken, _ operation: RoomOperation)
    /// Answered by `.channels`.
    func scheduled(_ token: RequestToken, room: RoomName, after place: SchedulePosition, limit: Int)
    /// Sets or removes a key of a room's table, or changes a message. Answered by `.published`.
    func change(_ token: RequestToken, _ command: PublishCommand)
    /// Answered by `.channels`.
    func table(_ token: RequestToken, query: TableQuery)
    /// Answered by `.subscribed`.
    func subscribe(_ token: RequestToken, room: RoomName, options: SubscribeOptions)
    /// Answered by `.history`.
    func history(_ token: RequestToken, room: RoomName, since: Position?, limit: Int, reverse: Bool)
    /// The same, with each message once and its changes applied.
    func foldedHistory(_ token: RequestToken, room: RoomName, since: Position?, limit: Int, reverse: Bool)
    /// Answered by `.presenceAnswered`.
    func presence(_ token: RequestToken, query: PresenceQuery)
    /// Sets a member's presence data. Returns false if the session is not a member of the room.
    func describe(_ session: SessionID, room: RoomName, by data: ArraySlice<UInt8>) -> Bool
    /// The room's members and then their changes arrive as `.roster` with the returned number.
    func followRoster(of room: RoomName) -> UInt64
}

extension Hub: EdgeBroker {
    package var acceptsEdits: Bool { acceptsOperations }
    package var acceptsOrigins: Bool { acceptsOperations }

    package func unread(_ token: RequestToken, query: UnreadQuery) { channels(token, query: .unread(query)) }
}
