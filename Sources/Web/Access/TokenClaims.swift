import Primitives
import Rooms

/// What a valid token says of its client.
package struct TokenClaims: Equatable, Sendable {
    package var user: [UInt8] = []
    package var roles: [String] = []
    /// Rooms that the client is subscribed to from the start, at most `roomsMax`.
    package var rooms: [RoomName] = []
    /// What belongs to the client in single rooms, as far as there is something.
    package var details: [RoomName: RoomDetails] = [:]
    package var rights: [RoomRight] = []
    /// The only room that the token is for. Nil if it is for a connection.
    package var subscription: RoomName?
    /// The only connection that a token for a subscription is for. Empty: any.
    package var connection: [UInt8] = []
    /// When the client needs a new token, in milliseconds since 1970. Nil: never.
    package var end: Timestamp?
    /// What others see of the client in its publications: JSON, or empty.
    package var info: [UInt8] = []
    /// What the client gets with the reply to its connect command: JSON, or other bytes. Empty: nothing.
    package var data: [UInt8] = []
    /// When the token was issued. Nil: it does not say that.
    package var issued: Timestamp?
    /// A backend knows the client as nobody in particular. What is for users with a token is not for guests.
    package var isGuest = false
    /// Claims that have no effect here, in words for the operator. They could only give more rights.
    package var ignored: [String] = []

    package static let roomsMax = 128

    package init() {}
}

/// What a token, or a backend, says of a client in one room.
package struct RoomDetails: Equatable, Sendable {
    /// What others see of the client in its publications to this room: JSON, or empty.
    package var info: [UInt8] = []
    /// What the client gets when it enters the room: JSON, or other bytes. Empty: nothing.
    package var data: [UInt8] = []
    /// The client may publish to the room while it is in it, whatever the namespace says.
    package var mayPublish = false

    package init(info: [UInt8] = [], data: [UInt8] = [], mayPublish: Bool = false) {
        self.info = info
        self.data = data
        self.mayPublish = mayPublish
    }

    package var isEmpty: Bool { info.isEmpty && data.isEmpty && !mayPublish }
}

/// Why a token was refused, in words for the developer of the program that made it.
package struct TokenRefusal: Error, Equatable, Sendable {
    package enum Reason: Int, CaseIterable, Sendable {
        /// It is no token, or its claims have the wrong types.
        case malformed
        /// There is no key for it.
        case key
        case signature
        case expired
        /// It holds from a later time on.
        case early
        case audience
        case issuer
        /// It is another user's, or for another room.
        case mismatch
        /// An operator does not accept the user's earlier tokens any more.
        case revoked
    }

    /// What lets the client in after all.
    package enum Remedy: Sendable {
        /// Whoever makes the tokens has made a mistake.
        case nothing
        /// Another token from the same backend, if that still knows the user.
        case newToken
        /// The same token, a little later.
        case timeout
    }

    package let reason: Reason
    package let text: String
    package let remedy: Remedy

    /// - Parameter remedy: nil: what the reason suggests.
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
