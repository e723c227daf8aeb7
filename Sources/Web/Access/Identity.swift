import ClientProtocol
import Primitives
import Rooms

/// The client behind a request, whatever its protocol. Copies share the credentials.
package struct Identity: Equatable, Sendable {
    /// What a token or a backend has said about a client.
    private struct Credentials: Equatable, Sendable {
        var roles = RoleSet()
        var grants = RoomGrants()
        var details: [RoomName: RoomDetails] = [:]
        var detailsHaveFilters = false
        var filter: TagFilter?
        var info: [UInt8] = []
        var meta: [UInt8] = []
        var end: Timestamp?
        var issued: Timestamp?
        var isAuthenticated = false
        var isVouchedFor = false
    }

    /// It is copied before it is changed, if it is shared.
    private final class Box: Equatable, @unchecked Sendable {
        var value: Credentials

        init(_ value: Credentials) { self.value = value }

        static func == (one: Box, other: Box) -> Bool { one.value == other.value }
    }

    /// It takes one word, and only a client with credentials needs an allocation.
    private enum Proof: Equatable {
        case nothing
        case backend
        case key(BackendKey)
        case client(Box)
    }

    private var proof = Proof.nothing
    /// Empty for an anonymous client.
    package var user: [UInt8]
    /// The client's IP address, for the audit log. Empty if there is none.
    package var address = ""

    @inline(__always) private var credentials: Box? { if case .client(let box) = proof { box } else { nil } }

    /// A backend that knows the key of the server API.
    package var isBackend: Bool {
        switch proof {
        case .backend, .key: true
        case .nothing, .client: false
        }
    }
    /// The API key of a backend, which may limit it.
    package var key: BackendKey? { if case .key(let key) = proof { key } else { nil } }
    /// The identity is verified by a token. Otherwise `user` is only the client's own claim, and its single role is
    /// `anonymous`. The same applies to clients that a backend admits as guests.
    package var isAuthenticated: Bool { credentials?.value.isAuthenticated ?? false }
    /// `user` is more than the client's own claim, so revocations apply to it.
    package var hasProvenName: Bool { isAuthenticated || credentials?.value.isVouchedFor == true }
    package var roles: [String] { credentials?.value.roles.names ?? [] }
    /// The rooms that the client is subscribed to on connect, in addition to those that every client gets.
    package var rooms: [RoomName] { credentials?.value.grants.rooms ?? [] }
    /// The client's per-room data and permissions.
    package var details: [RoomName: RoomDetails] { credentials?.value.details ?? [:] }
    /// When the client needs a new token, in milliseconds since 1970. Nil: never.
    package var end: Timestamp? { credentials?.value.end }
    /// Metadata that other clients see next to the user's name: JSON, or empty.
    package var info: [UInt8] { credentials?.value.info ?? [] }
    /// JSON that only the backend's hooks see. May be empty.
    package var meta: [UInt8] { credentials?.value.meta ?? [] }
    /// When the client's credentials were issued. Nil if unknown.
    package var issued: Timestamp? { credentials?.value.issued }

    package init(user: [UInt8] = [], isBackend: Bool = false) {
        self.user = user
        if isBackend { proof = .backend }
    }

    /// A backend with this key, or an anonymous client.
    package init(key: BackendKey?) {
        user = []
        if let key { proof = .key(key) }
    }

    package init(_ claims: TokenClaims) {
        user = claims.user
        let credentials = Credentials(
            roles: RoleSet(claims.roles),
            grants: RoomGrants(rooms: claims.rooms, permissions: claims.permissions),
            details: claims.details,
            detailsHaveFilters: claims.details.values.contains { $0.filter != nil },
            filter: claims.filter,
            info: claims.info,
            meta: claims.meta,
            end: claims.end,
            issued: claims.issued,
            isAuthenticated: !claims.isGuest
        )
        if !claims.isGuest || credentials != Credentials() { proof = .client(Box(credentials)) }
    }

    /// A backend has no credentials but its key, and stays as it is.
    private mutating func changeCredentials(_ change: (inout Credentials) -> Void) {
        guard !isBackend else { return }
        var box = credentials ?? Box(Credentials())
        proof = .nothing
        if !isKnownUniquelyReferenced(&box) { box = Box(box.value) }
        change(&box.value)
        if box.value.isAuthenticated || box.value != Credentials() { proof = .client(box) }
    }

    /// Gives a guest the name that a backend has signed for it. Its permissions stay those of a guest.
    package mutating func vouch(for name: [UInt8], since issued: Timestamp) {
        user = name
        changeCredentials { ($0.isVouchedFor, $0.issued) = (true, issued) }
    }

    /// Applies the result of the refresh hook. What it leaves out stays as it is.
    package mutating func refresh(by result: HookResult) {
        changeCredentials { credentials in
            credentials.end = result.end
            if !result.details.info.isEmpty { credentials.info = result.details.info }
            if !result.meta.isEmpty { credentials.meta = result.meta }
            if let filter = result.details.filter { credentials.filter = filter }
            if let roles = result.roles { credentials.roles = RoleSet(roles) }
            if let permissions = result.permissions {
                credentials.grants = RoomGrants(rooms: credentials.grants.rooms, permissions: permissions)
            }
        }
    }

    /// Identifies the client in logs.
    package var logName: String { user.isEmpty ? address : "\(address), user \(String(decoding: user, as: UTF8.self))" }

    package mutating func forgetData(of room: RoomName) {
        if details[room]?.data.isEmpty == false { changeCredentials { $0.details[room]?.data = [] } }
    }

    /// The room that only this user may read. Nil for an anonymous client.
    package var personalRoom: RoomName? { user.isEmpty ? nil : RoomName([RoomName.ownerSeparator] + user) }

    /// Whether the room is `personalRoom`.
    func owns(_ room: RoomName) -> Bool {
        !user.isEmpty && room.bytes.first == RoomName.ownerSeparator && room.bytes.dropFirst().elementsEqual(user)
    }

    /// The client is not an authenticated user: it has no token, or one without a subject. It has the permissions of
    /// anonymous clients, plus those from the roles and rooms in its token.
    package var isGuest: Bool { !isAuthenticated || user.isEmpty }

    /// The roles under which the client counts towards per-role limits. A guest has one too.
    package var limitedRoles: [String] {
        !isAuthenticated || isGuest && roles.isEmpty ? [AccessRules.anonymousRole] : roles
    }

    /// Whether the token names any rooms.
    package var hasGrants: Bool { credentials?.value.grants.isEmpty == false }

    /// Whether `filter(in:)` returns one for any room.
    package var hasFilters: Bool {
        guard let credentials else { return false }
        return credentials.value.filter != nil || credentials.value.grants.hasFilters
            || credentials.value.detailsHaveFilters
    }

    /// What the server hides from the client in a room: all filters of its credentials that apply there.
    package func filter(in room: RoomName) -> TagFilter? {
        guard hasFilters, let credentials else { return nil }
        let own = credentials.value.details.isEmpty ? nil : credentials.value.details[room]?.filter
        return TagFilter.both(TagFilter.both(credentials.value.filter, own), credentials.value.grants.filter(in: room))
    }

    /// Whether the token itself names the room.
    func hasPermission(to action: Action, in room: RoomName) -> Bool {
        guard let credentials, !credentials.value.grants.isEmpty else { return false }
        return credentials.value.grants.allows(action, in: room)
    }

    func hasRole(among listed: [ListedRole]) -> Bool { credentials?.value.roles.contains(anyOf: listed) ?? false }
}

package enum Action: UInt8, Sendable {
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

    /// Hides messages of these rooms, whatever lets the client read them.
    package var filter: TagFilter?

    package init(pattern: Glob, actions: Set<Action>, filter: TagFilter? = nil) {
        self.filter = filter
        self.pattern = pattern
        self.actions = actions
    }
}
