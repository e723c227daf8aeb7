import Primitives
import Rooms

package struct HistoryResult: Sendable {
    package var epoch: UInt64
    /// The room's last offset.
    package var offset: UInt64
    package var publications: [Publication]
    /// For `Hub.unacknowledged`: the last offset that any user of the cursor has acknowledged.
    package var cursor: UInt64 = 0
    /// Messages below this offset are no longer retained.
    package var first: UInt64 = 1
    package var stream: StreamStatus?
    /// The requested position is from a former epoch, and has the same offset in this one.
    package var continuesFormerEpoch = false
    /// While the room is unused, Redis clients' messages may pass without being stored. Its epoch then changes.
    package var mayBePlainChannel = false
    /// The number of erasures in the room's partition. The messages reflect at least these.
    package var erasures: UInt64 = 0

    package init(epoch: UInt64, offset: UInt64, publications: [Publication]) {
        self.epoch = epoch
        self.offset = offset
        self.publications = publications
    }
}

/// The number of a room in this shard's hub. Numbers are dense, so callers can keep arrays indexed by them.
package typealias HubRoomID = Int32

/// An event for this shard's client connections.
package enum EdgeDirective: Sendable {
    case published(RequestToken, Result<PublishOutcome, RequestError>)
    indirect case subscribed(RequestToken, RoomName, Result<SubscribeResult, RequestError>)
    indirect case history(RequestToken, RoomName, Result<HistoryResult, RequestError>)
    /// A live message for every session in `Hub.liveSubscribers(of:)`. It is encoded once and queued for each of them.
    case broadcast(HubRoomID, Publication)
    /// Messages for one session that is catching up, or that uses acknowledgements.
    case publications(SessionID, HubRoomID, [Publication])
    case gap(SessionID, HubRoomID, Gap)
    /// The session misses messages, because it lags in a room that stops being stored.
    case dropped(SessionID, HubRoomID, count: Int)
    /// The server has cancelled the subscription (insufficient state). The client may subscribe again.
    case resubscribe(SessionID, RoomName)
    /// The node is cut off from a stored room of the session. Its client should reconnect if it resumes by position,
    /// and with `acceptsLoss` in any case. The directive may be repeated while the session is open.
    case stranded(SessionID, acceptsLoss: Bool)
    /// Members have joined or left a room that these sessions watch.
    case presenceChanged(RoomName, [PresenceEvent], for: [SessionID])
    /// Changes to the member list that is followed under this number. The first such directive has a join for each
    /// member.
    case roster(UInt64, [PresenceEvent])
    case presenceAnswered(RequestToken, Result<PresencePage, PresenceError>)
    indirect case prefix(PrefixEvent)

    // For the RESP server.
    /// The result of a batch of Redis commands.
    case keys(RequestToken, Result<KeyOutcome, RequestError>)
    /// The reply to a blocked command. Nil if its outcome is unknown; the connection is then closed.
    case served(ticket: UInt64, reply: [UInt8]?)
    /// Keys that connections may have cached have changed. `by` identifies the batch that made all the changes, if it
    /// came from this shard.
    case keysChanged(KeyChanges, by: RequestToken?)
    /// The number of subscribers in the cluster that a publish was sent to.
    case received(RequestToken, Result<Int, RequestError>)
    case patternSubscribed(RequestToken, Glob)
    /// A message of a room that matches one of this shard's patterns.
    case patternMessage(RoomName, Publication)
    indirect case channels(RequestToken, Result<ChannelReply, RequestError>)
}
