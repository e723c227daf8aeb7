import Primitives
import Rooms

/// The client behind a request, whatever its protocol.
package struct Identity: Equatable, Sendable {
    /// What anonymous clients do not have.
    private struct Credentials: Equatable, Sendable, SparseValue {
        var key: BackendKey?
        var isBackend = false
        var isAuthenticated = false
        var isVouchedFor = false
        var roles: [String] = []
        var grants = RoomGrants()
        var details: [RoomName: RoomDetails] = [:]
        var info: [UInt8] = []
        var meta: [UInt8] = []
        var end: Timestamp?
        var issued: Timestamp?

        static var blank: Credentials { Credentials() }
        var isBlank: Bool { !isAuthenticated && !isBackend && self == .blank }
    }

    @Sparse private var credentials: Credentials
    /// Empty for an anonymous client.
    package var user: [UInt8]
    /// The client's IP address, for the audit log. Empty if there is none.
    package var address = ""

    /// A backend that knows the key of the server API.
    package var isBackend: Bool {
        get { $credentials?.isBackend ?? false }
        set { credentials.isBackend = newValue }
    }
    /// The API key of a backend, which may limit it.
    package var key: BackendKey? { $credentials?.key }
    /// The identity is verified by a token. Otherwise `user` is only the client's own claim, and its single role is
    /// `anonymous`. The same applies to clients that a backend admits as guests.
    package var isAuthenticated: Bool { $credentials?.isAuthenticated ?? false }
    /// `user` is more than the client's own claim, so revocations apply to it.
    package var hasProvenName: Bool { $credentials.map { $0.isAuthenticated || $0.isVouchedFor } ?? false }
    package var roles: [String] { $credentials?.roles ?? [] }
    /// The rooms that the client is subscribed to on connect, in addition to those that every client gets.
    package var rooms: [RoomName] { $credentials?.grants.rooms ?? [] }
    /// The client's per-room data and permissions.
    package var details: [RoomName: RoomDetails] { $credentials?.details ?? [:] }
    /// When the client needs a new token, in milliseconds since 1970. Nil: never.
    package var end: Timestamp? { $credentials?.end }
    /// Metadata that other clients see next to the user's name: JSON, or empty.
    package var info: [UInt8] { $credentials?.info ?? [] }
    /// JSON that only the backend's hooks see. May be empty.
    package var meta: [UInt8] { $credentials?.meta ?? [] }
    /// When the client's credentials were issued. Nil if unknown.
    package var issued: Timestamp? { $credentials?.issued }

    package init(user: [UInt8] = [], isBackend: Bool = false) {
        self.user = user
        if isBackend { credentials.isBackend = true }
    }

    /// A backend with this key, or an anonymous client.
    package init(key: BackendKey?) {
        self.init(isBackend: key != nil)
        credentials.key = key
    }

    package init(_ claims: TokenClaims) {
        self.init(user: claims.user)
        credentials = Credentials(
            isAuthenticated: !claims.isGuest,
            roles: claims.roles,
            grants: RoomGrants(rooms: claims.rooms, permissions: claims.permissions),
            details: claims.details,
            info: claims.info,
            meta: claims.meta,
            end: claims.end,
            issued: claims.issued
        )
    }

    /// Gives a guest the name that a backend has signed for it. Its permissions stay those of a guest.
    package mutating func vouch(for name: [UInt8], since issued: Timestamp) {
        user = name
        credentials.isVouchedFor = true
        credentials.issued = issued
    }

    /// Applies the result of the refresh hook. What it leaves out stays as it is.
    package mutating func refresh(by result: HookResult) {
        credentials.end = result.end
        if !result.details.info.isEmpty { credentials.info = result.details.info }
        if !result.meta.isEmpty { credentials.meta = result.meta }
        if let roles = result.roles { credentials.roles = roles }
        if let permissions = result.permissions {
            credentials.grants = RoomGrants(rooms: rooms, permissions: permissions)
        }
    }

    /// Identifies the client in logs.
    package var logName: String { user.isEmpty ? address : "\(address), user \(String(decoding: user, as: UTF8.self))" }

    package mutating func forgetData(of room: RoomName) {
        if details[room]?.data.isEmpty == false { credentials.details[room]?.data = [] }
    }

    /// The same client with permission to publish anywhere. Use it only for a single decision about a room whose
    /// subscription token grants that permission.
    package var asPublisher: Identity {
        var widened = self
        let anywhere = RoomPermission(pattern: Glob(Array("*".utf8)), actions: [.publish])
        widened.credentials.grants = RoomGrants(permissions: [anywhere])
        return widened
    }

    /// The room that only this user may read. Nil for an anonymous client.
    package var personalRoom: RoomName? { user.isEmpty ? nil : RoomName([RoomName.ownerSeparator] + user) }

    /// The client is not an authenticated user: it has no token, or one without a subject. It has the permissions of
    /// anonymous clients, plus those from the roles and rooms in its token.
    package var isGuest: Bool { !isAuthenticated || user.isEmpty }

    /// The roles under which the client counts towards per-role limits. A guest has one too.
    package var limitedRoles: [String] {
        !isAuthenticated || isGuest && roles.isEmpty ? [AccessRules.anonymousRole] : roles
    }

    /// Whether the token itself names the room.
    func hasPermission(to action: Action, in room: RoomName) -> Bool {
        $credentials?.grants.allows(action, in: room) ?? false
    }
}

package enum Action: Sendable {
    /// Subscribing, reading history, and keeping a cursor.
    case read
    case publish
    /// Querying who is in the room. Permission to read implies it.
    case presence
    /// Using a named cursor that other users can move too. The client also needs permission to read.
    case shareCursor
}

/// A permission that a token grants for certain rooms, regardless of their namespaces' rules.
package struct RoomPermission: Equatable, Sendable {
    package var pattern: Glob
    package var actions: Set<Action>

    package init(pattern: Glob, actions: Set<Action>) {
        self.pattern = pattern
        self.actions = actions
    }
}
