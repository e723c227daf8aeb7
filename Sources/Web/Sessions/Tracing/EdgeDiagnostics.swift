import Access
import ClientProtocol
import Hubs
import JSON
import Primitives
import Rooms
import Tracing
import WebSocket

/// Where an edge reports what goes wrong for its clients. It always counts incidents, and also traces them while a
/// trace is active.
package final class EdgeDiagnostics {
    /// A client that closes its connection sooner may be in a reconnect loop.
    private static let shortLife = Interval.seconds(10)

    package var incidents = ClientIncidents()
    package private(set) var publishes: PublishTracer?
    private(set) var deliveries: DeliveryTracer?
    package var spans: SpanTracer?
    /// Thousands of clients may leave for the same reason at once.
    private var lastClose: (code: UInt16, reason: String, text: String) = (0, "", "")

    /// - Parameter otherClient: describes the hub's sessions that belong to another edge.
    package func startTracing(
        _ edge: ClientEdge,
        to recorder: TraceRecorder,
        otherClient: @escaping (SessionID) -> TracedClient?
    ) {
        publishes = PublishTracer(recorder, broker: edge.broker) { [unowned edge] in
            edge.sessions[$0].map { TracedClient($0) } ?? otherClient($0)
        }
        deliveries = DeliveryTracer(recorder, firstNumber: UInt32(truncatingIfNeeded: edge.context.random.next()))
    }

    package func stopTracing() { (publishes, deliveries) = (nil, nil) }

    func refused(_ identity: Identity, in room: RoomName?, _ reason: String) {
        incidents.count(.refusals, reason, user: identity.user, address: identity.address, room: room)
        traceRefusal(of: identity, in: room, reason)
    }

    /// For a refusal that has already been counted without its room.
    func traceRefusal(of identity: Identity, in room: RoomName?, _ reason: String) {
        let subject = room.map(TraceSubject.room) ?? .connection(rooms: [])
        let client = TracedClient(user: identity.user, address: identity.address)
        deliveries?.recorder.record(.refused, subject, user: identity.user, client: client, reason)
    }

    /// - Parameter user: nil while the client connects. The trace then shows who the token claims to be.
    func traceRefusal(ofToken token: ArraySlice<UInt8>, of user: [UInt8]?, in room: RoomName?, _ refusal: TokenRefusal)
    {
        guard deliveries != nil else { return }
        if let user { return traceRefusal(of: Identity(user: user), in: room, refusal.text) }
        let claims = token.split(separator: UInt8(ascii: "."), maxSplits: 2).dropFirst().first
        let subject = (try? JSONMembers(Base64.url.decode(claims ?? []) ?? []))?.text("sub")
        guard let subject else { return }
        traceRefusal(of: Identity(user: subject), in: room, "\(refusal.text) (the user name is unverified)")
    }

    func refused(_ action: Action, in room: RoomName, to identity: Identity, because refusal: PolicyRefusal) {
        refused(identity, in: room, "\(action == .publish ? "publish" : "read"): \(refusal.explanation)")
    }

    /// - Parameter client: an address, or an `Identity.logName`.
    func refused(client: String, _ reason: String) {
        let separator = client.utf8.contains(UInt8(ascii: ",")) ? client.firstRange(of: ", user ") : nil
        var identity = Identity(user: separator.map { Array(client[$0.upperBound...].utf8) } ?? [])
        identity.address = String(client[..<(separator?.lowerBound ?? client.endIndex)])
        refused(identity, in: nil, reason)
    }

    /// `PublishTracer` traces these, because it knows their rooms.
    func publishFailed(_ error: RequestError, of session: ClientSession?) {
        let identity = session?.identity ?? Identity()
        incidents.count(
            .refusals,
            "publish: \(error.clientError.message)",
            user: identity.user,
            address: identity.address
        )
    }

    /// - Parameter isFirst: nothing else was dropped since the session's queue was last empty.
    func dropped(_ frame: OutboundFrame, for session: ClientSession, isFirst: Bool) {
        guard isFirst || deliveries != nil, let room = name(of: frame.room, session) else { return }
        if isFirst { countSlow(session, "best-effort messages dropped", in: room) }
        deliveries?.dropped(frame, in: room, for: session)
    }

    func paused(_ room: HubRoomID, at offset: UInt64, for session: ClientSession) {
        guard let room = name(of: room, session) else { return }
        countSlow(session, "paused to catch up from the log", in: room)
        deliveries?.paused(room, at: offset, for: session)
    }

    /// A command of a connected client gets an error, whatever the cause.
    func answered(_ session: ClientSession, with error: String) {
        session.edge.metrics.errorReplies += 1
        incidents.count(.errors, error, user: session.identity.user, address: session.identity.address)
    }

    /// Only named consumers count, because they are promised every message.
    func missed(_ gap: Gap, of membership: ClientSession.Membership, for session: ClientSession) {
        guard gap.reason == .trimmed, !membership.cursor.isEmpty else { return }
        session.edge.metrics.missedByConsumers += gap.to + 1 - gap.from
        let cursor = "cursor " + String(decoding: membership.cursor, as: UTF8.self)
        incidents.count(
            .gaps,
            cursor,
            user: session.identity.user,
            address: session.identity.address,
            room: membership.name
        )
    }

    func notRecovered(_ room: RoomName, for session: ClientSession) {
        let reason = "the position is older than the room's retention, or from another epoch"
        incidents.count(
            .missedMessages,
            reason,
            user: session.identity.user,
            address: session.identity.address,
            room: room
        )
    }

    func departed(_ session: ClientSession, code: UInt16, reason: String, _ cause: ReconnectCause?) {
        let (identity, life) = (session.identity, session.edge.now - session.connection.acceptedAt)
        if cause == .slow { countSlow(session, "disconnected", in: nil) }
        let isLost = cause != nil && cause != .deploy
        if isLost || cause == nil && life < EdgeDiagnostics.shortLife {
            if lastClose.code != code || lastClose.reason != reason { lastClose = (code, reason, "\(code) \(reason)") }
            // A proxy's idle timeout shows as many losses after the same time.
            let silence = (session.edge.now - session.connection.lastHeard + .milliseconds(500)).milliseconds / 1000
            let isIdle = code == CloseCode.abnormal.rawValue && silence >= 5
            let text = isIdle ? "\(lastClose.text) after \(silence) s idle" : lastClose.text
            incidents.count(.reconnects, text, user: identity.user, address: identity.address)
        }
        deliveries?.record(
            .disconnected,
            .connection(rooms: session.memberships.map(\.name)),
            session,
            isProblem: isLost,
            "\(code) \(reason), after \(life.milliseconds / 1000) s, with \(session.lag) bytes unsent"
        )
    }

    private func countSlow(_ session: ClientSession, _ reason: String, in room: RoomName?) {
        guard !session.phase.isLeaving else { return }
        incidents.count(
            .slowClients,
            reason,
            user: session.identity.user,
            address: session.identity.address,
            room: room
        )
    }

    private func name(of room: HubRoomID, _ session: ClientSession) -> RoomName? {
        session.edge.dispatcher.rooms[room].map { RoomName($0.name) }
    }
}

extension PolicyRefusal {
    /// Names the setting that an operator would have to change.
    fileprivate var explanation: String {
        switch self {
        case .anonymousSubscribe: "anonymous_subscribe is false"
        case .subscribeRole: "no role in subscribe_roles"
        case .anonymousPublish: "anonymous_publish is false"
        case .publishRole: "no role in publish_roles"
        case .messageSize: "over max_message_size or limits.max_size"
        case .publishRate: "over publish_rate"
        case .personalRoom: "the room belongs to another user"
        case .userRate: "over limits.publishes_per_user"
        case .privateRoom: "the token does not name this private room"
        case .notGranted: "auth.default_access requires a grant"
        case .sharedCursor: "no role in shared_cursor_roles"
        case .addressRate: "over limits.publishes_per_address"
        case .userQuota: "over limits.cluster_publishes_per_user"
        case .namespaceQuota: "over the namespace's cluster-wide quota"
        case .reservedRoom: "only the nodes write to this room"
        case .overload: "shed under overload, because the room's priority is low"
        case .hook: "the backend's hook has not agreed"
        case .revoked: "the user is revoked"
        case .expired: "the token or the hook's consent has expired"
        case .roomLimit: "over limits.rooms_per_connection"
        case .backendOnly: "it needs auth.api_key"
        }
    }
}
