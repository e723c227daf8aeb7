import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

extension ClientSession {
    /// A room that the session is in, or has asked to join.
    struct Membership {
        /// What has to be undone when the client leaves.
        enum Stay {
            case none
            case arrived
            /// It has also set the key that is its id.
            case keyed
        }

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
        var map = MapRequest.Kind.none
        /// When the client needs a new token for this room, in milliseconds since 1970. Nil: never.
        var tokenEnd: Timestamp?
        var stay = Stay.none
        /// When the subscription ends, unless the client has brought that token.
        var tokenDeadline = Instant.distantFuture

        /// It is a subscription to the members of a room, of which the broker does not know.
        var followsRoster: Bool { map == .clients || map == .users }
    }

    /// The client has shown a token for the room.
    final func admit(_ membership: inout Membership, by claims: TokenClaims) {
        membership.hasToken = true
        membership.details = claims.details[membership.name] ?? RoomDetails()
        membership.tokenEnd = claims.end
        membership.tokenDeadline = edge.authenticator.deadline(of: claims)
        edge.timers.arm(connection, at: membership.tokenDeadline)
    }

    final func membership(_ name: RoomName, for number: UInt64, isServerSide: Bool) -> Membership {
        Membership(
            name: name.compacted(),
            pending: number,
            namespace: edge.namespaces.row(of: name),
            isServerSide: isServerSide,
            details: identity.details[name] ?? RoomDetails()
        )
    }

    /// The broker has answered the subscribe to a room. Returns false if it is no longer wanted.
    final func settle(_ number: UInt64, _ name: RoomName) -> Bool {
        guard let row = memberships.firstIndex(where: { $0.name == name && $0.pending == number }) else { return false }
        memberships[row].pending = nil
        return true
    }

    /// The broker has refused the subscription. If it was to take the place of another, the client has left the room.
    final func failed(toJoin name: RoomName) {
        guard let row = memberships.firstIndex(where: { $0.name == name }) else { return }
        let former = memberships.remove(at: row)
        departed(from: former)
        connection.releasePlace(inNamespace: former.namespace, keeping: memberships)
    }

    /// Answers a subscription in place of the broker, because its namespace has no place left.
    final func refuseForQuota(_ membership: Membership) {
        edge.policy.deny(.read, membership.name, to: identity, because: .namespaceQuota)
        joined(membership.pending ?? 0, membership.name, .failure(.namespaceFull))
    }
}
