import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import WebSocket

/// Applies the namespaces' policies to the requests of all client protocols, and counts refusals.
struct AccessPolicy {
    private let context: EdgeContext

    init(context: EdgeContext) {
        self.context = context
    }

    /// Records access to an audited room, and denials in any room.
    func audit(_ action: Action, _ room: RoomName, by identity: Identity, refusal: PolicyRefusal? = nil) {
        if refusal != nil { context.configuration.denials?.note(identity, action, room, refusal: refusal) }
        guard let audit = context.configuration.audit, context.namespaces[context.namespaces.row(of: room)].isAudited
        else { return }
        audit.note(identity, action, room, refusal: refusal)
    }

    /// Counts and records a refusal, without adding it to the trail of an audited room.
    func deny(_ action: Action, _ room: RoomName, to identity: Identity, because reason: PolicyRefusal) {
        context.metrics.refuse(reason)
        context.configuration.denials?.note(identity, action, room, refusal: reason)
    }

    /// Returns why a client may not read a room (subscribe, see its history, or keep a cursor), or nil if it may.
    func readRefusal(of room: RoomName, by identity: Identity) -> ClientError? {
        refusal(of: .read, in: room, by: identity)
    }

    func refusal(of action: Action, in room: RoomName, by identity: Identity) -> ClientError? {
        let rules = context.namespaces[context.namespaces.row(of: room)]
        // Dead letters originate in a room with different rules, so no namespace grants access to them.
        let isDeadLetterRoom = context.configuration.deadLetterRooms.contains(room)
        guard let reason = Access.decide(identity, action, room, under: isDeadLetterRoom ? .tokensOnly : rules.access)
        else {
            return nil
        }
        context.metrics.refuse(reason)
        audit(action, room, by: identity, refusal: reason)
        return .permissionDenied
    }

    /// Returns why a client may not query a room's presence, or nil if it may.
    ///
    /// - Parameter hasToken: the client joined the room with a subscription token.
    func presenceRefusal(of room: RoomName, by identity: Identity, hasToken: Bool = false) -> ClientError? {
        if !hasToken, let refusal = refusal(of: .presence, in: room, by: identity) { return refusal }
        guard context.namespaces[context.namespaces.row(of: room)].presence.answers else {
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
        var names: [RoomName] = []
        if !context.configuration.broadcastRoom.isEmpty { names.append(RoomName(context.configuration.broadcastRoom)) }
        if let personal = identity.personalRoom { names.append(personal) }
        names += identity.rooms.filter { !names.contains($0) }
        names.removeAll {
            Access.decide(identity, .read, $0, under: context.namespaces[context.namespaces.row(of: $0)].access) != nil
        }
        return names
    }

    /// Returns why a publication with a payload of `bytes` bytes is refused. Returns nil if it is accepted; it has then
    /// used one token of the allowance. A backend with the API key may publish to any room, within the size and rate
    /// limits.
    func publishRefusal(
        of room: RoomName,
        bytes: Int,
        isKeyed: Bool = false,
        by identity: Identity,
        _ allowance: inout PublishAllowance
    ) -> (error: ClientError, status: HTTPStatus)? {
        let row = context.namespaces.row(of: room)
        let rules = context.namespaces[row]
        if let reason = Access.decide(identity, .publish, room, under: rules.access) {
            context.metrics.refuse(reason)
            audit(.publish, room, by: identity, refusal: reason)
            return (.permissionDenied, .forbidden)
        }
        if isOwn(room) {
            context.metrics.refuse(.reservedRoom)
            audit(.publish, room, by: identity, refusal: .reservedRoom)
            return (ClientError(code: 103, message: "permission denied: only the nodes write to this room"), .forbidden)
        }
        if isKeyed != rules.isKeyed {
            return (isKeyed ? .notKeyed : RequestError.keyed.clientError, .badRequest)
        }
        if bytes > rules.maxMessageSize {
            deny(.publish, room, to: identity, because: .messageSize)
            let error = ClientError(
                code: 107,
                message: "message too large: \(bytes) bytes, the limit of this room is \(rules.maxMessageSize)"
            )
            return (error, .contentTooLarge)
        }
        if let error = rateRefusal(in: room, namespace: row, by: identity, &allowance) {
            return (error, .tooManyRequests)
        }
        audit(.publish, room, by: identity)
        return nil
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
        if let quota = context.configuration.publishQuota, !identity.user.isEmpty,
            !quota.take(identity, at: context.now)
        {
            return refuse(.userRate, "too many publications of this user")
        }
        if let quota = context.configuration.addressQuota,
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
        let limits = identity.isBackend ? UserLimits() : UserLimits(rooms: context.configuration.userLimits.rooms)
        let isDeduplicated = request?.producer != nil || request?.idempotencyKey.isEmpty == false
        return isDeduplicated || limits.rooms > 0 ? Author(UserKey(identity), limits: limits) : .unknown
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
