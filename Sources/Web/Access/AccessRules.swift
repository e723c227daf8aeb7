import Primitives
import Rooms

/// The access settings of a namespace. It is a class, so that a decision copies nothing.
package final class AccessRules: Equatable, Sendable {
    package static let anonymousRole = "anonymous"
    /// Stands for every user in a list of roles, if access is denied by default.
    package static let anyRole = "*"
    /// Rules under which a room with a `$` is private, whether or not clients have tokens.
    package static let tokensOnly = AccessRules(knowsUsers: true)

    /// Who may take one kind of action.
    private struct Audience: Equatable {
        let roles: [ListedRole]
        let hasAnyUser: Bool
        /// Decided once for all guests.
        let guestRefusal: PolicyRefusal?
        /// For clients without any of the roles.
        let roleRefusal: PolicyRefusal

        /// - Parameter guestRefusal: nil unless guests are refused whatever the roles are.
        init(_ names: [String], deniesByDefault: Bool, guestRefusal: PolicyRefusal?, roleRefusal: PolicyRefusal) {
            roles = names.map(ListedRole.init)
            hasAnyUser = deniesByDefault && names.contains(AccessRules.anyRole)
            let excludesGuests = !names.isEmpty && !names.contains(AccessRules.anonymousRole)
            self.guestRefusal = guestRefusal ?? (excludesGuests ? roleRefusal : nil)
            self.roleRefusal = roleRefusal
        }

        @inline(__always)
        func grant(to identity: Identity) -> AccessDecision.Grant? {
            guard !roles.isEmpty, identity.isAuthenticated else { return nil }
            if identity.hasRole(among: roles) { return .role }
            return hasAnyUser && !identity.isGuest ? .anyUser : nil
        }
    }

    /// Clients are authenticated. A room's name can then restrict it to certain users:
    ///
    ///     #ann            only ann
    ///     dm#ann,bob      only ann and bob
    ///     $board          only clients whose token names the room
    let knowsUsers: Bool
    /// Rooms that begin with one of these are private too, whether or not clients are authenticated.
    private let privatePrefixes: PrefixIndex?
    private let deniesByDefault: Bool
    private let readers: Audience
    private let publishers: Audience
    private let cursorSharers: Audience
    /// A backend has the last word on what the other rules allow, and decides what they leave to the default.
    private let hasSubscribeHook: Bool
    package let hasPublishHook: Bool

    /// An empty list of roles allows every user, or none with `deniesByDefault`. The defaults allow everything except
    /// reading another user's room.
    package init(
        anonymousSubscribe: Bool = true,
        anonymousPublish: Bool = true,
        subscribeRoles: [String] = [],
        publishRoles: [String] = [],
        sharedCursorRoles: [String] = [],
        knowsUsers: Bool = false,
        deniesByDefault: Bool = false,
        privatePrefixes: [[UInt8]] = [],
        hasSubscribeHook: Bool = false,
        hasPublishHook: Bool = false
    ) {
        func audience(_ roles: [String], _ ofGuests: PolicyRefusal?, _ ofRoles: PolicyRefusal) -> Audience {
            Audience(roles, deniesByDefault: deniesByDefault, guestRefusal: ofGuests, roleRefusal: ofRoles)
        }
        self.knowsUsers = knowsUsers
        self.privatePrefixes = privatePrefixes.isEmpty ? nil : PrefixIndex(privatePrefixes)
        self.deniesByDefault = deniesByDefault
        readers = audience(subscribeRoles, anonymousSubscribe ? nil : .anonymousSubscribe, .subscribeRole)
        publishers = audience(publishRoles, anonymousPublish ? nil : .anonymousPublish, .publishRole)
        cursorSharers = audience(sharedCursorRoles, nil, .sharedCursor)
        self.hasSubscribeHook = hasSubscribeHook
        self.hasPublishHook = hasPublishHook
    }

    package static func == (a: AccessRules, b: AccessRules) -> Bool {
        (a.readers, a.publishers, a.cursorSharers, a.privatePrefixes)
            == (b.readers, b.publishers, b.cursorSharers, b.privatePrefixes)
            && (a.knowsUsers, a.deniesByDefault, a.hasSubscribeHook, a.hasPublishHook)
                == (b.knowsUsers, b.deniesByDefault, b.hasSubscribeHook, b.hasPublishHook)
    }

    func hasHook(for action: Action) -> Bool {
        action == .publish ? hasPublishHook : hasSubscribeHook && action != .shareCursor
    }

    func hasPrivatePrefix(_ room: RoomName) -> Bool { privatePrefixes?.longestMatch(of: room.bytes) != nil }

    func decide(_ action: Action, _ identity: Identity) -> AccessDecision {
        action == .read ? decide(on: identity, in: readers) : decide(on: identity, in: publishers)
    }

    @inline(__always)
    private func decide(on identity: Identity, in audience: Audience) -> AccessDecision {
        if let grant = audience.grant(to: identity) { return .allowed(grant) }
        if identity.isGuest {
            guard let refusal = audience.guestRefusal else { return .allowed(.anonymous) }
            if !identity.isAuthenticated || audience.roles.isEmpty { return .denied(refusal) }
        }
        guard audience.roles.isEmpty else { return .denied(audience.roleRefusal) }
        guard deniesByDefault else { return .allowed(.byDefault) }
        return audience.guestRefusal == nil ? .allowed(.anonymous) : .denied(.notGranted)
    }

    func decideSharing(_ identity: Identity) -> AccessDecision {
        if let grant = cursorSharers.grant(to: identity) { return .allowed(grant) }
        guard !cursorSharers.roles.isEmpty else {
            return deniesByDefault ? .denied(.sharedCursor) : .allowed(.byDefault)
        }
        return identity.isGuest && cursorSharers.guestRefusal == nil ? .allowed(.role) : .denied(.sharedCursor)
    }
}
