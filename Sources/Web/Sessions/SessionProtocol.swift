import ClientProtocol
import Hubs
import Primitives
import Rooms

/// What every client protocol adds to a `ClientSession`. It deals in whole messages, and leaves framing to the
/// transport. Publications bypass it, because they are encoded once for all sessions with the same `PushEncoding`.
protocol SessionProtocol: ClientSession {
    /// The broker has answered the subscribe to a room, and the session still wants it.
    func joined(_ number: UInt64, _ name: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>)
    /// The room's history has restarted, and the session is no longer in the room.
    func lost(_ membership: Membership)
    /// Unsubscribes the client at a backend's request. Returns false if it was not subscribed.
    func dismiss(from room: RoomName) -> Bool
    /// Ends a subscription that the client is no longer entitled to.
    func expel(from room: RoomName, _ reason: UnsubscribeCode)
    func sendPing()
}

/// What only some protocols need, with the defaults for the others. It is the superclass of `ClientSession` rather
/// than a protocol, so that a call is a single dispatch and a session stores no witness table.
class SessionDefaults {
    // MARK: Requests

    /// Handles a complete message of the client.
    func receive(_ message: ArraySlice<UInt8>, isBinary: Bool) {}
    /// True if a message may hold many commands. `limits.max_size` then applies to each, which the protocol checks.
    var batchesCommands: Bool { false }
    /// True if the rest of a message waits until replies have been sent.
    var hasPausedInput: Bool { false }
    /// Continues with paused input, and with replies that did not fit into the queue.
    func resumePausedWork() {}
    /// Tells a client that it may publish again, after it was refused because too much was in flight.
    func announceCapacity() {}
    // The broker's answers, by the number of their request.
    func published(_ number: UInt64, _ result: Result<PublishOutcome, RequestError>) {}
    func historyAnswered(_ number: UInt64, _ result: Result<HistoryResult, RequestError>) {}
    func presenceAnswered(_ number: UInt64, _ result: Result<PresencePage, PresenceError>) {}
    func tableWasRead(_ number: UInt64, _ result: Result<ChannelReply, RequestError>) {}

    // MARK: Rooms

    /// Subscribes the client at a backend's request. Returns false if it is still connecting or a quota refuses it.
    func receive(_ subscription: ServerSubscription) -> Bool { false }
    func entered(_ membership: ClientSession.Membership, _ success: Hubs.SubscribeResult) {}
    func left(_ room: HubRoomID) {}

    /// The subscription to a prefix with this request number has begun.
    func prefixBegan(_ number: UInt64, _ membership: ClientSession.Membership) {}
    /// A reload has changed whether the room has members, or announces them.
    func presenceChanged(in membership: ClientSession.Membership) {}
    /// The session left a room before the broker had answered its subscribe.
    func gaveUp(_ number: UInt64) {}
    /// Called for each message that is delivered individually, which includes all those of a subscription with
    /// acknowledgements. Returns the attempt number of a redelivery, and otherwise 0.
    func willDeliver(_ offset: UInt64, in room: HubRoomID, isStale: Bool) -> UInt64 { 0 }

    // MARK: The connection

    /// Further users that a backend has vouched for. Revocations and calls about them apply to the session too.
    var aliases: [[UInt8]] { [] }
    /// The close code for a session that was silent for too long. Nil if the client cannot send anything, not even
    /// pongs, so that its silence is no reason to close the session.
    var idleCode: UInt16? { 1001 }
    /// The protocol's own deadline. `deadlineIsOver` is called when it has passed.
    var deadline: Instant { .distantFuture }
    func deadlineIsOver() {}
    /// True if a drain has to wait for something other than the counted requests.
    var isBusy: Bool { false }
    /// True if the protocol tells clients their positions in stored rooms, and lets them continue from there.
    var resumesByPosition: Bool { false }
    /// The reason for closing sessions when the node stops, is drained or is cut off. Its code makes clients reconnect,
    /// to another node.
    var farewell: Disconnect { .shutdown }
    /// The server is closing the session, which may send a last message. Returns the reason in the protocol's terms.
    func willClose(_ disconnect: Disconnect) -> Disconnect { disconnect }
    /// The client is closing the connection because a browser is leaving the page.
    func pageWasLeft() {}
    /// The node is about to end a subscription, which must not count as a consumer's failed attempt.
    func excuseAttempt(in room: HubRoomID) {}
    /// Releases the state of the protocol.
    func ended() {}
}
