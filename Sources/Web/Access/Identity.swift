import Primitives
import Rooms

/// Who asks for something, by whatever way in.
package struct Identity: Equatable, Sendable {
    /// Empty: nobody in particular.
    package var user: [UInt8]
    /// A backend that knows the key of the server API.
    package var isBackend: Bool
    /// A token proves who the client is. Without one, the user is only what the client says of itself, and the client
    /// has the single role `anonymous`. That also holds for guests of a backend.
    package private(set) var isAuthenticated = false
    package private(set) var roles: [String] = []
    /// The rooms that the client is in from the start, besides those that every client is in.
    package private(set) var rooms: [RoomName] = []
    /// What belongs to the client in single rooms.
    package private(set) var details: [RoomName: RoomDetails] = [:]
    private var rights: [RoomRight] = []
    /// When the client needs a new token, in milliseconds since 1970. Nil: never.
    package private(set) var end: Timestamp?
    /// What others see of the client besides its name: JSON, or empty.
    package private(set) var info: [UInt8] = []
    /// When the client has proved who it is. Nil: nobody knows.
    package private(set) var issued: Timestamp?
    /// The address at the other end of its connection, for the audit log. Empty if there is none.
    package var address = ""

    package init(user: [UInt8] = [], isBackend: Bool = false) {
        self.user = user
        self.isBackend = isBackend
    }

    package init(_ claims: TokenClaims) {
        self.init(user: claims.user)
        isAuthenticated = !claims.isGuest
        roles = claims.roles
        rooms = claims.rooms
        details = claims.details
        rights = claims.rights
        end = claims.end
        issued = claims.issued
        info = claims.info
    }

    package mutating func forgetData(of room: RoomName) {
        if details[room]?.data.isEmpty == false { details[room]?.data = [] }
    }

    /// The same client with the right to publish everywhere. It is for one decision about a room whose own token has
    /// given that right.
    package var asPublisher: Identity {
        var widened = self
        widened.rights = [RoomRight(pattern: Glob(Array("*".utf8)), actions: [.publish])]
        return widened
    }

    /// The room that only this user reads; nil for nobody in particular.
    package var personalRoom: RoomName? { user.isEmpty ? nil : RoomName([RoomName.ownerMark] + user) }

    /// The client is no proven user: it has no token, or one without a subject. It may do what anonymous clients may,
    /// and what the roles and rooms in its token add.
    package var isGuest: Bool { !isAuthenticated || user.isEmpty }

    /// The roles for which there are limits. A guest has one, too.
    package var limitedRoles: [String] {
        !isAuthenticated || isGuest && roles.isEmpty ? [AccessRules.anonymousRole] : roles
    }

    /// Whether the token itself names the room.
    func hasRight(to action: Action, in room: RoomName) -> Bool {
        if action == .read, rooms.contains(room) { return true }
        return rights.contains { $0.actions.contains(action) && $0.pattern.matches(room.bytes) }
    }
}

package enum Action: Sendable {
    /// Subscribing, reading history, and keeping a place in it.
    case read
    case publish
    /// Asking who is in the room. Whoever may read it may do this, too.
    case presence
    /// Using a named cursor that other users can move, too. The client also needs the right to read.
    case shareCursor
}

/// A right that a token gives in some rooms, whatever their namespaces say.
package struct RoomRight: Equatable, Sendable {
    package var pattern: Glob
    package var actions: Set<Action>

    package init(pattern: Glob, actions: Set<Action>) {
        self.pattern = pattern
        self.actions = actions
    }
}
