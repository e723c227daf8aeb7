import Rooms

/// Who may do what.
package enum Access {
    /// Why somebody may not do something in a room whose namespace has these rules; nil when he may. Every way in asks
    /// here, so that none is wider than another.
    package static func decide(
        _ identity: Identity,
        _ action: Action,
        _ room: RoomName,
        under rules: AccessRules
    ) -> PolicyRefusal? {
        if identity.isBackend || identity.hasRight(to: action, in: room) { return nil }
        if action == .presence { return decide(identity, .read, room, under: rules) }
        if rules.knowsUsers {
            if let owners = room.owners {
                let isOwner = !identity.user.isEmpty && owners.contains { $0.elementsEqual(identity.user) }
                if !isOwner { return .personalRoom }
            }
            if room.isPrivate { return .privateRoom }
        } else if action == .read, room.isPersonal, room != identity.personalRoom {
            return .personalRoom
        }
        return rules.refusal(of: action, to: identity)
    }
}

/// What a namespace says of clients.
package struct AccessRules: Equatable, Sendable {
    package static let anonymousRole = "anonymous"

    /// Clients have tokens that say who they are. Rooms whose names say so then belong to users:
    ///
    ///     #ann            only ann
    ///     dm#ann,bob      only ann and bob
    ///     $board          only clients whose token names the room
    fileprivate private(set) var knowsUsers = false
    private var subscribeRoles: [String] = []
    private var publishRoles: [String] = []
    /// Decided once for all clients without a token.
    private var anonymousReadRefusal: PolicyRefusal?
    private var anonymousPublishRefusal: PolicyRefusal?

    /// Everybody may do everything but read what is another's.
    package init() {}

    /// Rules under which a room with a `$` is private, whether or not clients have tokens.
    package static var tokensOnly: AccessRules {
        var rules = AccessRules()
        rules.knowsUsers = true
        return rules
    }

    /// An empty list of roles is every client that is admitted.
    package init(
        anonymousSubscribe: Bool,
        anonymousPublish: Bool,
        subscribeRoles: [String],
        publishRoles: [String],
        knowsUsers: Bool = false
    ) {
        self.knowsUsers = knowsUsers
        self.subscribeRoles = subscribeRoles
        self.publishRoles = publishRoles
        func excludes(_ roles: [String]) -> Bool { !roles.isEmpty && !roles.contains(AccessRules.anonymousRole) }
        if !anonymousSubscribe {
            anonymousReadRefusal = .anonymousSubscribe
        } else if excludes(subscribeRoles) {
            anonymousReadRefusal = .subscribeRole
        }
        if !anonymousPublish {
            anonymousPublishRefusal = .anonymousPublish
        } else if excludes(publishRoles) {
            anonymousPublishRefusal = .publishRole
        }
    }

    fileprivate func refusal(of action: Action, to identity: Identity) -> PolicyRefusal? {
        guard identity.isAuthenticated else {
            return action == .read ? anonymousReadRefusal : anonymousPublishRefusal
        }
        let roles = action == .read ? subscribeRoles : publishRoles
        if roles.isEmpty || roles.contains(where: identity.roles.contains) { return nil }
        return action == .read ? .subscribeRole : .publishRole
    }
}

extension RoomName {
    static let ownerMark = UInt8(ascii: "#")

    /// The rest of the name is the user whose room it is.
    fileprivate var isPersonal: Bool { bytes.first == RoomName.ownerMark }

    /// The users after the last `#`, separated by commas. Nil if the room has no owners, such as `lang:c#`.
    fileprivate var owners: [ArraySlice<UInt8>]? {
        guard let mark = bytes.lastIndex(of: RoomName.ownerMark), mark + 1 < bytes.endIndex else { return nil }
        return bytes[(mark + 1)...].split(separator: UInt8(ascii: ","))
    }

    fileprivate var isPrivate: Bool { bytes.first == UInt8(ascii: "$") }
}
