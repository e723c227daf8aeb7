import Access
import Hubs
import Primitives
import Rooms

extension ClientSession {
    /// A room that the session is in, or has asked to join.
    struct Membership {
        let name: RoomName
        /// The number of the subscribe request, until the broker has answered it.
        var pending: UInt64?
        /// -1 until the broker has answered.
        var room: HubRoomID = -1
        /// The index of the room's namespace.
        let namespace: Int32
        /// The server chose the room: it is in the connect reply, or `/ws` clients are in it from the start.
        let isServerSide: Bool
        var ackWindow: UInt32?
        var cursor: [UInt8] = []
        /// What the client's token says of it in this room. The flags that follow fit into its padding, which counts
        /// with several memberships for each idle connection.
        var details: RoomDetails
        /// The client has named a position to continue from.
        var recovers = false
        /// The client wants no subscription that cannot continue from that position.
        var rejectsUnrecovered = false
        /// The client was told that it continues from its position, before the room's owner had confirmed this.
        var isPromised = false
        /// The client has shown a token for this room, which may have been the only reason to let it in.
        var hasToken = false
        /// The client has asked to be told who joins and leaves.
        var wantsJoinLeave = false
        /// The cursor is that of all users who say so.
        var sharesCursor = false
        /// When the client needs a new token for this room, in milliseconds since 1970. Nil: never.
        var tokenEnd: Timestamp?
        /// When the subscription ends, unless the client has brought that token.
        var tokenDeadline = Instant.distantFuture
    }
}
