import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import WebSocket

/// Applies the namespaces' policies to the requests of all client protocols, and counts refusals. It refuses what needs
/// the consent of a hook, which only `RoomGate` can obtain.
final class AccessPolicy {
    private let context: EdgeContext
    /// The broadcast room, or none.
    private let commonRooms: [RoomName]

    init(context: EdgeContext) {
        self.context = context
        commonRooms = [context.configuration.broadcastRoom].filter { !$0.isEmpty }.map { RoomName($0) }
    }

    /// Records access to an audited room, and denials in any room.
    func audit(_ action: Action, _ room: RoomName, by identity: Identity, refusal: PolicyRefusal? = nil) {
        if let refusal { recordDenial(action, room, to: identity, because: refusal) }
        guard let audit = context.configuration.audit, context.namespaces[context.namespaces.row(of: room)].isAudited
        else { return }
        audit.note(identity, action, room, refusal: refusal)
    }

    /// Counts and records a refusal, without adding it to the trail of an audited room.
    func deny(_ action: Action, _ room: RoomName, to identity: Identity, because reason: PolicyRefusal) {
        context.metrics.refuse(reason)
        recordDenial(action, room, to: identity, because: reason)
    }

    private func recordDenial(_ action: Action, _ room: RoomName, to identity: Identity, because reason: PolicyRefusal)
    {
        context.configuration.denials?.note(identity, action, room, refusal: reason)
        context.diagnostics.refused(action, in: room, to: identity, because: reason)
    }

    /// Returns why a client may not read a room (subscribe, see its history, or keep a cursor), or nil if it may.
    func readRefusal(of room: RoomName, by identity: Identity) -> ClientError? {
        refusal(of: .read, in: room, by: identity)
    }

    func refusal(of action: Action, in room: RoomName, by identity: Identity) -> ClientError? {
        decide(action, in: room, by: identity).map { refuse(action, room, to: identity, because: $0) }
    }

    /// The same decision, neither counted nor recorded.
    func decide(_ action: Action, in room: RoomName, by identity: Identity) -> PolicyRefusal? {
        let rules = context.namespaces[context.namespaces.row(of: room)]
        // Dead letters originate in a room with different rules, so no namespace grants access to them.
        let isDeadLetterRoom = context.configuration.deadLetterRooms.contains(room)
        return Access.decide(identity, action, room, under: isDeadLetterRoom ? .tokensOnly : rules.access)
    }

    /// Counts and records a missing permission, and returns the error for the client.
    @discardableResult
    func refuse(_ action: Action, _ room: RoomName, to identity: Identity, because reason: PolicyRefusal) -> ClientError
    {
        context.metrics.refuse(reason)
        audit(action, room, by: identity, refusal: reason)
        guard reason == .hook else { return .permissionDenied }
        return ClientError(code: 103, message: "permission denied: a hook guards this room, so this needs auth.api_key")
    }

    /// Returns why a client may not query a room's presence, or nil if it may.
    ///
    /// - Parameter hasToken: the client joined the room with a subscription token.
    func presenceRefusal(of room: RoomName, by identity: Identity, hasToken: Bool = false) -> ClientError? {
        if !hasToken, let refusal = refusal(of: .presence, in: room, by: identity) { return refusal }
        let isEnabled = context.namespaces[context.namespaces.row(of: room)].presence.answers
        guard isEnabled || context.configuration.pusherApps.contains(where: { $0.hasPresence(in: room) }) else {
            return ClientError(
                code: 108,
                message: "the room has no presence: its namespace needs presence = true, which Redis mode does not have"
            )
        }
        audit(.presence, room, by: identity)
        return nil
    }

    /// Returns the rooms that every connection of this client is subscribed to, without those that it may not read.
    func serverRooms(of identity: Identity) -> [RoomName] {
        func mayRead(_ room: RoomName) -> Bool {
            let rules = context.namespaces[context.namespaces.row(of: room)]
            return Access.decide(identity, .read, room, under: rules.access) == nil
        }
        var names = commonRooms
        if let personal = identity.personalRoom { names.append(personal) }
        if !identity.rooms.isEmpty { names += identity.rooms.filter { !names.contains($0) } }
        return names.allSatisfy(mayRead) ? names : names.filter(mayRead)
    }

    /// Returns why a publication with a payload of `bytes` bytes is refused. Returns nil if it is accepted; it has then
    /// used one token of the allowance. A backend with the API key may publish to any room, within the size and rate
    /// limits.
    ///
    /// - Parameter beforeHook: the caller asks the publish hook next, and records the access if it agrees.
    func publishRefusal(
        of room: RoomName,
        bytes: Int,
        isKeyed: Bool = false,
        by identity: Identity,
        beforeHook: Bool = false,
        _ allowance: inout PublishAllowance
    ) -> (error: ClientError, status: HTTPStatus)? {
        let row = context.namespaces.row(of: room)
        let rules = context.namespaces[row]
        if let reason = Access.decide(identity, .publish, room, under: rules.access), reason != .hook || !beforeHook {
            return (refuse(.publish, room, to: identity, because: reason), .forbidden)
        }
        if isOwn(room) {
            context.metrics.refuse(.reservedRoom)
            audit(.publish, room, by: identity, refusal: .reservedRoom)
            return (ClientError(code: 103, message: "permission denied: only the nodes write to this room"), .forbidden)
        }
        if isKeyed != rules.isKeyed {
            let error = isKeyed ? ClientError.notKeyed : RequestError.keyed.clientError
            context.diagnostics.refused(identity, in: room, "publish: \(error.message)")
            return (error, .badRequest)
        }
        if bytes > rules.maxMessageSize, let error = sizeRefusal(of: bytes, in: room, by: identity) {
            return (error, .contentTooLarge)
        }
        if let error = rateRefusal(in: room, namespace: row, by: identity, &allowance) {
            return (error, .tooManyRequests)
        }
        // A publisher that is neither paused nor rejected must not use up the rate of those that are.
        if context.shedder.isEnabled, allowance.canPause || context.shedder.priority(of: room) == .low {
            allowance.admission = context.shedder.admit(room, bytes: bytes)
            if allowance.admission?.isRejected == true { return (shed(.publish, room, of: identity), .tooManyRequests) }
        }
        if !beforeHook { audit(.publish, room, by: identity) }
        return nil
    }

    /// Counts and traces a request that overload has displaced. It is no denial, so it stays out of the audit log.
    func shed(_ action: Action, _ room: RoomName, of identity: Identity) -> ClientError {
        context.metrics.refuse(.overload)
        context.diagnostics.refused(action, in: room, to: identity, because: .overload)
        return .overloaded
    }

    func sizeRefusal(of bytes: Int, in room: RoomName, by identity: Identity) -> ClientError? {
        let limit = context.namespaces[context.namespaces.row(of: room)].maxMessageSize
        guard bytes > limit else { return nil }
        deny(.publish, room, to: identity, because: .messageSize)
        return ClientError(code: 107, message: "message too large: \(bytes) bytes, the limit of this room is \(limit)")
    }

    /// Returns an error if a request has fields of Centrifugo that are not supported and would change its meaning.
    func refusal(ofUnsupported names: [String], in room: RoomName) -> ClientError? {
        var reasons: [String] = []
        for name in names {
            switch name {
            case "skip_history":
                // Rooms of this class keep no history, so there is nothing to skip.
                guard context.broker.policy(for: room).deliveryClass.isLogged else { continue }
                reasons.append("skip_history (this room keeps every message; rooms of class best_effort keep none)")
            case "version", "version_epoch": reasons.append("\(name) (every message is delivered, in publish order)")
            default: reasons.append(name)
            }
        }
        return reasons.isEmpty ? nil : PublishRequest.refusal(of: reasons)
    }

    /// Takes a token from each rate limit, from the narrowest to the widest. Returns the error of the first one that is
    /// exceeded.
    func rateRefusal(in room: RoomName, namespace: Int32, by identity: Identity, _ allowance: inout PublishAllowance)
        -> ClientError?
    {
        func refuse(_ reason: PolicyRefusal, _ message: String) -> ClientError {
            deny(.publish, room, to: identity, because: reason)
            return ClientError(code: 111, message: message + "; nothing was done", isTemporary: true)
        }
        if let rate = context.namespaces.rate(namespace), !allowance.take(rate, namespace: namespace, now: context.now)
        {
            return refuse(.publishRate, "too many publications: the rate of this room's namespace is exceeded")
        }
        if let quota = context.limits.publishQuota, !identity.user.isEmpty,
            !quota.take(identity, at: context.now)
        {
            return refuse(.userRate, "too many publications of this user")
        }
        if let quota = context.limits.addressQuota,
            !quota.takePublish(of: identity, isCritical: context.namespaces[namespace].isCritical, at: context.now)
        {
            return refuse(.addressRate, "too many publications from this address")
        }
        if let quota = context.configuration.clusterQuota,
            let reason = quota.publishRefusal(
                of: identity,
                inNamespace: context.namespaces.prefix(namespace),
                at: context.now
            )
        {
            let owner = reason == .userQuota ? "user" : "room's namespace"
            return refuse(reason, "too many publications: the quota of this \(owner) is used up")
        }
        return nil
    }

    func isKeyed(_ room: RoomName) -> Bool {
        isOwn(room) || context.namespaces[context.namespaces.row(of: room)].isKeyed
    }

    private func isOwn(_ room: RoomName) -> Bool {
        context.configuration.ownRooms.contains(room) || context.configuration.deadLetterRooms.contains(room)
    }

    // MARK: Authors

    /// The author of a publish. It is only needed for state that is kept per user: deduplication and the room limit.
    /// Otherwise it is `.unknown`, which costs nothing.
    func author(_ identity: Identity, of request: PublishRequest? = nil) -> Author {
        let isDeduplicated = request?.producer != nil || request?.idempotencyKey.isEmpty == false
        return isDeduplicated || roomLimits(of: identity).rooms > 0 ? knownAuthor(identity) : .unknown
    }

    /// The author of a command whose user always matters.
    func knownAuthor(_ identity: Identity) -> Author { Author(UserKey(identity), limits: roomLimits(of: identity)) }

    private func roomLimits(of identity: Identity) -> UserLimits {
        identity.isBackend ? UserLimits() : UserLimits(rooms: context.configuration.userLimits.rooms)
    }

    func cursorAuthor(_ identity: Identity) -> Author {
        let limits = context.configuration.userLimits
        return limits == UserLimits() ? .unknown : Author(UserKey(identity), limits: limits)
    }
}

extension UserKey {
    /// An unverified user name counts as anonymous.
    fileprivate init(_ identity: Identity) {
        let isProven = identity.isAuthenticated && !identity.user.isEmpty
        self = identity.isBackend ? .backend : isProven ? UserKey(user: identity.user) : .anonymous
    }
}
