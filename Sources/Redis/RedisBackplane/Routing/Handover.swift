import Hubs
import RESP
import Rooms

/// The state that one server's backplane gives up, because the rooms have moved to other servers.
struct Handover {
    /// Where a room belongs, seen from the backplane that has its state.
    enum Placement {
        case here
        /// The server may not know of the move yet, and may still be delivering messages.
        case justMoved
        case elsewhere
    }

    /// The hubs that subscribe to a best-effort room.
    struct Channel {
        let room: RoomName
        let hubs: [Int]
        /// Those whose registration has not been confirmed yet.
        let unconfirmed: [Int]
    }

    var streams: [StreamRoom] = []
    var channels: [Channel] = []
    /// Nil while some of them are unanswered.
    var publishes: [PublishQueue.Item]?
    var cursors: [CursorUpdate] = []
    /// False if some rooms are still waiting for replies from this server.
    var isComplete = true
}

/// What one server's backplane leaves to the router.
enum Referral {
    /// A `MOVED` or `ASK` reply, and the room if it concerns a stream.
    case redirect(RESPValue, RoomName?)
    /// The server has cancelled a subscription.
    case unsubscribed
    /// A fetch to repeat wherever its room is now.
    case fetch(StreamFetcher.Attempt)
    /// A pool request whose keys may be on other servers.
    case request(UInt64, [RESPCommand])
}
