import Access
import ClientProtocol
import Primitives
import Rooms
import WebSocket

/// Applies the namespaces' policies to the requests of all client protocols, and counts refusals.
extension ClientEdge {
    /// Notes who uses a room, if it is audited.
    func audit(_ action: Action, _ room: RoomName, by identity: Identity, refusal: PolicyRefusal? = nil) {
        guard let audit = configuration.audit, namespaces[namespaces.row(of: room)].isAudited else { return }
        audit.note(identity, action, room, refusal: refusal)
    }

    /// Returns why a client may not read a room (subscribe, see its history, or keep a cursor), or nil if it may.
    func readRefusal(of room: RoomName, by identity: Identity) -> ClientError? {
        refusal(of: .read, in: room, by: identity)
    }

    func refusal(of action: Action, in room: RoomName, by identity: Identity) -> ClientError? {
        let rules = namespaces[namespaces.row(of: room)]
        guard let reason = Access.decide(identity, action, room, under: rules.access) else { return nil }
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
        if bytes > rules.maxMessageSize {
            metrics.refuse(.messageSize)
            let error = ClientError(
                code: 107,
                message: "message too large: \(bytes) bytes, the limit of this room is \(rules.maxMessageSize)"
            )
            return (error, .contentTooLarge)
        }
        if let rate = rules.rate, !allowance.take(rate, namespace: row, now: now) {
            metrics.refuse(.publishRate)
            let error = ClientError(
                code: 111,
                message: "too many publications: the rate of this room's namespace is exceeded; nothing was done",
                isTemporary: true
            )
            return (error, .tooManyRequests)
        }
        if let quota = configuration.publishQuota, !identity.user.isEmpty, !quota.take(identity, at: now) {
            metrics.refuse(.userRate)
            let error = ClientError(
                code: 111,
                message: "too many publications of this user; nothing was done",
                isTemporary: true
            )
            return (error, .tooManyRequests)
        }
        audit(.publish, room, by: identity)
        return nil
    }
}
