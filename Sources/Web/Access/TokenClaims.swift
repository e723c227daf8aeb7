import ClientProtocol
import Primitives
import Rooms

/// The claims of a valid token.
package struct TokenClaims: Equatable, Sendable {
    package var user: [UInt8] = []
    package var roles: [String] = []
    /// Rooms that the client is subscribed to from the start.
    package var rooms: [RoomName] = []
    /// Per-room data and permissions, for the rooms that have any.
    package var details: [RoomName: RoomDetails] = [:]
    package var permissions: [RoomPermission] = []
    /// Hides messages from the connection in every room.
    package var filter: TagFilter?
    /// The only room that the token is for. Nil if it is for a connection.
    package var subscription: RoomName?
    /// The connection that a subscription token is bound to. Empty if it is valid on any.
    package var connection: [UInt8] = []
    /// When the client needs a new token, in milliseconds since 1970. Nil: never.
    package var end: Timestamp?
    /// Metadata attached to the client's publications: JSON, or empty.
    package var info: [UInt8] = []
    /// JSON that only the backend's hooks see. May be empty.
    package var meta: [UInt8] = []
    /// Data for the connect reply: JSON or other bytes. May be empty.
    package var data: [UInt8] = []
    /// When the token was issued. Nil if it does not say.
    package var issued: Timestamp?
    /// A backend admitted the client without naming a user. Guests do not get the permissions of authenticated users.
    package var isGuest = false
    /// Unsupported claims, described for the operator. Ignoring them is safe, because they could only add permissions.
    package var ignored: [String] = []

    package init() {}

    /// Says that there are more `rooms` than a connection may have, if there are.
    package func excessRooms(over limit: Int) -> String? {
        rooms.count > limit ? "names \(rooms.count) rooms, but limits.rooms_per_connection is \(limit)" : nil
    }
}

/// The data and permissions that a token or a backend assigns to a client in one room.
package struct RoomDetails: Equatable, Sendable {
    /// Metadata attached to the client's publications in this room: JSON, or empty.
    package var info: [UInt8] = []
    /// Data sent to the client when it joins the room: JSON or other bytes. May be empty.
    package var data: [UInt8] = []
    /// The client may publish to the room while it is in it, whatever the namespace says.
    package var mayPublish = false
    /// The client takes no part in the room's presence.
    package var isHidden = false
    /// Overrides the namespace's `force_push_join_leave`.
    package var forcesJoinLeave: Bool?
    /// With cache recovery, the client starts with the room's latest message without asking for it.
    package var recoversCache = false
    /// Hides messages from the client.
    package var filter: TagFilter?

    package init(info: [UInt8] = [], data: [UInt8] = [], mayPublish: Bool = false) {
        self.info = info
        self.data = data
        self.mayPublish = mayPublish
    }

    package var isEmpty: Bool { self == RoomDetails() }
}

/// Why a token was refused, explained for the developer of the application that issued it.
package struct TokenRefusal: Error, Equatable, Sendable {
    package enum Reason: Int, CaseIterable, Sendable {
        /// It is not a token, or its claims have the wrong types.
        case malformed
        /// No signing key matches it.
        case key
        case signature
        case expired
        /// It is not valid yet.
        case early
        case audience
        case issuer
        /// It was issued for another user or room.
        case mismatch
        /// An operator has revoked the user's earlier tokens.
        case revoked
    }

    /// How the client can recover from the refusal.
    package enum Remedy: Sendable {
        /// It cannot: the token's issuer has made a mistake.
        case nothing
        /// Fetch a new token from the backend, provided that it still accepts the user.
        case newToken
        /// Retry with the same token a little later.
        case retryLater
    }

    package let reason: Reason
    package let text: String
    package let remedy: Remedy

    /// - Parameter remedy: nil selects the default for the reason.
    package init(_ reason: Reason, _ text: String, remedy: Remedy? = nil) {
        self.reason = reason
        self.text = text
        switch reason {
        case .expired, .early, .revoked: self.remedy = remedy ?? .newToken
        default: self.remedy = remedy ?? .nothing
        }
    }
}

/// Checks tokens. May be called on any thread.
package protocol TokenVerifier: Sendable {
    func verify(_ token: ArraySlice<UInt8>, at time: Timestamp) throws(TokenRefusal) -> TokenClaims
}
