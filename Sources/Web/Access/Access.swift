import Primitives
import Rooms

/// The access control rules for rooms.
package enum Access {
    /// Returns why the action is denied under the rules of the room's namespace, or nil if it is allowed. All protocols
    /// call this, so that none is more permissive than another.
    ///
    /// - Parameter isGranted: the client's subscription to the room allows the action, as if its token did.
    package static func decide(
        _ identity: Identity,
        _ action: Action,
        _ room: RoomName,
        under rules: AccessRules,
        isGranted: Bool = false
    ) -> PolicyRefusal? {
        let decision = explain(identity, action, room, under: rules, isGranted: isGranted)
        return if case .denied(let refusal) = decision { refusal } else { nil }
    }

    /// The same decision, with the rule that makes it.
    package static func explain(
        _ identity: Identity,
        _ action: Action,
        _ room: RoomName,
        under rules: AccessRules,
        isGranted: Bool = false
    ) -> AccessDecision {
        if identity.isBackend { return identity.key?.covers(room) == false ? .denied(.notGranted) : .allowed(.backend) }
        let decision = isGranted ? .allowed(.token) : explainWithoutHooks(identity, action, room, under: rules)
        guard rules.hasHook(for: action) else { return decision }
        if case .denied(let refusal) = decision, refusal != .notGranted { return decision }
        // The publish hook also checks the message, so it sees all of them.
        let namesClient = decision == .allowed(.token) || rules.knowsUsers && room.ownersStart != nil
        return action != .publish && namesClient && decision != .denied(.notGranted) ? decision : .denied(.hook)
    }

    private static func explainWithoutHooks(
        _ identity: Identity,
        _ action: Action,
        _ room: RoomName,
        under rules: AccessRules
    ) -> AccessDecision {
        if identity.hasPermission(to: action, in: room) { return .allowed(.token) }
        if action == .presence { return explainWithoutHooks(identity, .read, room, under: rules) }
        if action == .shareCursor { return rules.decideSharing(identity) }
        if rules.hasPrivatePrefix(room) { return .denied(.privateRoom) }
        if rules.knowsUsers {
            if let start = room.ownersStart, !room.lists(identity.user, from: start) { return .denied(.personalRoom) }
            if room.isPrivate, action != .publish || !rules.hasPublishHook { return .denied(.privateRoom) }
        } else if action == .read, room.isPersonal, !identity.owns(room) {
            return .denied(.personalRoom)
        }
        let decision = rules.decide(action, identity)
        if case .denied(.notGranted) = decision, action == .read, identity.owns(room) { return .allowed(.owner) }
        return decision
    }
}

extension RoomName {
    static let ownerSeparator = UInt8(ascii: "#")

    /// The rest of the name is the user who owns the room.
    fileprivate var isPersonal: Bool { bytes.first == RoomName.ownerSeparator }
    fileprivate var isPrivate: Bool { bytes.first == UInt8(ascii: "$") }

    /// The offset of the owners, who follow the last `#`. Nil if the room has none, such as `lang:c#`.
    fileprivate var ownersStart: Int? {
        bytes.withUnsafeBytes { name in
            if name.count > 1, name[0] == RoomName.ownerSeparator { return 1 }
            var start = name.count
            while start > 0, name[start &- 1] != RoomName.ownerSeparator { start &-= 1 }
            return start > 0 && start < name.count ? start : nil
        }
    }

    /// Whether the user is among the owners, which commas separate. A personal room has one owner, whose name may
    /// contain commas and `#`.
    fileprivate func lists(_ user: [UInt8], from start: Int) -> Bool {
        guard !user.isEmpty else { return false }
        return bytes.withUnsafeBytes { name in
            var rest = name[start...]
            guard !isPersonal else { return rest.elementsEqual(user) }
            while let comma = rest.firstIndex(of: UInt8(ascii: ",")) {
                if rest[..<comma].elementsEqual(user) { return true }
                rest = rest[(comma + 1)...]
            }
            return rest.elementsEqual(user)
        }
    }
}
