import ClientProtocol
import Hubs
import Primitives
import Rooms

/// What a client protocol adds to a `ClientSession`. It deals in whole messages, and leaves framing to the transport.
/// Publications bypass it, because they are encoded once for all sessions with the same `PushEncoding`.
protocol SessionProtocol: ClientSession {
    // MARK: Required

    /// Handles a complete message of the client.
    func receive(_ message: [UInt8], isBinary: Bool)
    /// Subscribes the client at a backend's request. Returns false if it is still connecting or a quota refuses it.
    func receive(_ subscription: ServerSubscription) -> Bool
    /// Unsubscribes the client at a backend's request. Returns false if it was not subscribed.
    func dismiss(from room: RoomName) -> Bool
    /// The broker has answered the subscribe to a room, and the session still wants it.
    func joined(_ number: UInt64, _ name: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>)
    /// The session left a room before the broker had answered its subscribe.
    func gaveUp(_ number: UInt64)
    /// The room's history has restarted, and the session is no longer in the room.
    func lost(_ membership: Membership)
    /// The broker has answered the publish with this number.
    func published(_ number: UInt64, _ result: Result<PublishOutcome, RequestError>)
    func sendPing()
    /// The reason for closing sessions when the node stops or is drained. Its code makes clients reconnect, to another
    /// node.
    var farewell: Disconnect { get }
    /// True if a drain has to wait for something other than the counted requests.
    var isBusy: Bool { get }

    // MARK: Answers to requests that only some protocols make

    func historyAnswered(_ number: UInt64, _ result: Result<HistoryResult, RequestError>)
    func presenceAnswered(_ number: UInt64, _ result: Result<PresencePage, PresenceError>)
    func tableWasRead(_ number: UInt64, _ result: Result<ChannelReply, RequestError>)

    // MARK: Optional

    /// The id by which other clients and backends know the connection.
    var connectionID: [UInt8] { get }
    /// Further users that a backend has vouched for. Revocations and calls about them apply to the session too.
    var aliases: [[UInt8]] { get }
    func entered(_ membership: Membership, _ success: Hubs.SubscribeResult)
    func left(_ room: HubRoomID)
    /// Ends a subscription that the client is no longer entitled to.
    func expel(from room: RoomName, _ reason: UnsubscribeCode)
    /// Called for each message that is delivered individually, which includes all those of a subscription with
    /// acknowledgements. Returns the attempt number of a redelivery, and otherwise 0.
    func willDeliver(_ offset: UInt64, in room: HubRoomID, isStale: Bool) -> UInt64
    /// The client understands the join and leave pushes of `PresenceAnnouncer`.
    var watchesMembers: Bool { get }
    /// Tells a client that it may publish again, after it was refused because too much was in flight.
    func announceCapacity()
    /// False if the client cannot send anything. Its silence is then no reason to close the session.
    var answersPings: Bool { get }
    /// The close code for a session that was silent for too long.
    var idleCode: UInt16 { get }
    /// True if the rest of a message waits until replies have been sent.
    var hasPausedInput: Bool { get }
    func resumeInput()
    /// The queue may have space again for replies that did not fit.
    func resumeReplies()
    /// The protocol's own deadline. `deadlineIsOver` is called when it has passed.
    var deadline: Instant { get }
    func deadlineIsOver()
    /// The server is closing the session, which may send a last message. Returns the reason in the protocol's terms.
    func willClose(_ disconnect: Disconnect) -> Disconnect
    /// The client is closing the connection because a browser is leaving the page.
    func pageWasLeft()
    /// Releases the state of the protocol.
    func ended()
}

extension SessionProtocol {
    func historyAnswered(_ number: UInt64, _ result: Result<HistoryResult, RequestError>) {}
    func presenceAnswered(_ number: UInt64, _ result: Result<PresencePage, PresenceError>) {}
    func tableWasRead(_ number: UInt64, _ result: Result<ChannelReply, RequestError>) {}

    var connectionID: [UInt8] { extras.assignedID ?? edge.clientIDs.derived(from: id) }
    var aliases: [[UInt8]] { [] }
    func entered(_ membership: Membership, _ success: Hubs.SubscribeResult) {}
    func left(_ room: HubRoomID) {}
    func expel(from room: RoomName, _ reason: UnsubscribeCode) { _ = dismiss(from: room) }
    func willDeliver(_ offset: UInt64, in room: HubRoomID, isStale: Bool) -> UInt64 { 0 }
    var watchesMembers: Bool { false }
    func announceCapacity() {}
    var answersPings: Bool { true }
    var idleCode: UInt16 { 1001 }
    var hasPausedInput: Bool { false }
    func resumeInput() {}
    func resumeReplies() {}
    var deadline: Instant { .distantFuture }
    func deadlineIsOver() {}
    func willClose(_ disconnect: Disconnect) -> Disconnect { disconnect }
    func pageWasLeft() {}
    func ended() {}
}
