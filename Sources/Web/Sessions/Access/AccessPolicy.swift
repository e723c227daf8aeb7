import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import WebSocket

/// Applies the namespaces' policies to the requests of all client protocols, and counts refusals.
extension ClientEdge {
    /// Notes who uses a room, if it is audited, and who is refused in any room.
    func audit(_ action: Action, _ room: RoomName, by identity: Identity, refusal: PolicyRefusal? = nil) {
        if refusal != nil { configuration.denials?.note(identity, action, room, refusal: refusal) }
        guard let audit = configuration.audit, namespaces[namespaces.row(of: room)].isAudited else { return }
        audit.note(identity, action, room, refusal: refusal)
    }

    /// Counts and records a refusal, without adding it to the trail of an audited room.
    func deny(_ action: Action, _ room: RoomName, to identity: Identity, because reason: PolicyRefusal) {
        metrics.refuse(reason)
        configuration.denials?.note(identity, action, room, refusal: reason)
    }

    /// Returns why a client may not read a room (subscribe, see its history, or keep a cursor), or nil if it may.
    func readRefusal(of room: RoomName, by identity: Identity) -> ClientError? {
        refusal(of: .read, in: room, by: identity)
    }

    func refusal(of action: Action, in room: RoomName, by identity: Identity) -> ClientError? {
        let rules = namespaces[namespaces.row(of: room)]
        // Dead letters come from a room with other rules, so no namespace opens them.
        let isLetters = configuration.deadLetterRooms.contains(room)
        guard let reason = Access.decide(identity, action, room, under: isLetters ? .tokensOnly : rules.access) else {
            return nil
        }
        metrics.refuse(reason)
        audit(action, room, by: identity, refusal: reason)
        return .permissionDenied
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
        let row = namespaces.row(of: room)
        let rules = namespaces[row]
        if let reason = Access.decide(identity, .publish, room, under: rules.access) {
            metrics.refuse(reason)
            audit(.publish, room, by: identity, refusal: reason)
            return (.permissionDenied, .forbidden)
        }
        if isOwn(room) {
            metrics.refuse(.reservedRoom)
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

    /// Uses one token of each rate limit, from the narrowest to the widest, or returns which of them has none.
    func rateRefusal(in room: RoomName, namespace: Int32, by identity: Identity, _ allowance: inout PublishAllowance)
        -> ClientError?
    {
        func refuse(_ reason: PolicyRefusal, _ message: String) -> ClientError {
            deny(.publish, room, to: identity, because: reason)
            return ClientError(code: 111, message: message + "; nothing was done", isTemporary: true)
        }
        if let rate = namespaces.rate(namespace), !allowance.take(rate, namespace: namespace, now: now) {
            return refuse(.publishRate, "too many publications: the rate of this room's namespace is exceeded")
        }
        if let quota = configuration.publishQuota, !identity.user.isEmpty, !quota.take(identity, at: now) {
            return refuse(.userRate, "too many publications of this user")
        }
        if let quota = configuration.addressQuota,
            !quota.takePublish(of: identity, isCritical: namespaces[namespace].isCritical, at: now)
        {
            return refuse(.addressRate, "too many publications from this address")
        }
        if let quota = configuration.clusterQuota,
            let reason = quota.publishRefusal(of: identity, inNamespace: namespaces.prefix(namespace), at: now)
        {
            let owner = reason == .userQuota ? "user" : "room's namespace"
            return refuse(reason, "too many publications: the quota of this \(owner) is used up")
        }
        return nil
    }

    func isKeyed(_ room: RoomName) -> Bool { isOwn(room) || namespaces[namespaces.row(of: room)].isKeyed }

    private func isOwn(_ room: RoomName) -> Bool {
        configuration.ownRooms.contains(room) || configuration.deadLetterRooms.contains(room)
    }
}
