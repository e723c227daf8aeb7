import Access
import ClientProtocol
import Hubs
import JSON
import Primitives
import Rooms
import WebSocket

/// A session of the plain JSON protocol of `/ws`.
final class PlainSession: ClientSession, SessionProtocol {
    /// The numbers of requests to the broker. Requests of the client have numbers above `named`.
    private enum Number {
        /// A server-side room that the session joins on connect.
        static let given: UInt64 = 0
        /// The room in the URL, or one that a backend requests. The client gets a `joined` message for it.
        static let named: UInt64 = 1
    }

    private var lastNumber = Number.named
    /// The raw JSON ids of requests that the broker has not answered, by number.
    private var ids: [UInt64: [UInt8]] = [:]

    /// Joins the initial rooms of the session.
    func begin(room: [UInt8]) {
        arrive()
        beginHeartbeat()
        let named = RoomName(room)
        // The client expects a `joined` message for the room in its URL, even if that is also a server-side room.
        for name in edge.policy.serverRooms(of: identity) where name != named {
            join(name, Number.given, isServerSide: true)
        }
        if !room.isEmpty { join(named, Number.named, isServerSide: false) }
    }

    override func ended() { ids = [:] }

    override var dialect: (any SessionProtocol)? { self }
    override var farewell: Disconnect { Disconnect(code: CloseCode.serviceRestart.rawValue, reason: "service restart") }

    override var isBusy: Bool {
        memberships.contains { ($0.pending ?? 0) > Number.named && !$0.isServerSide }
    }

    func sendPing() { send(reply: WebSocketTransport.ping) }
    override func announceCapacity() { send { PlainEncoder.appendDrain(to: &$0) } }

    // MARK: Messages

    override func receive(_ payload: ArraySlice<UInt8>, isBinary: Bool) {
        guard !isBinary else {
            return close(Disconnect(code: CloseCode.unsupportedData.rawValue, reason: "text frames only"))
        }
        let message: ClientProtocol.PlainMessage
        let id: ArraySlice<UInt8>
        do throws(JSONError) {
            (message, id) = try ClientProtocol.PlainMessage.decode(payload, limits: edge.protocolLimits)
        } catch {
            edge.diagnostics.answered(self, with: "malformed message")
            let reason = "invalid JSON at " + payload.withUnsafeBytes { error.text(in: $0) }
            return send { PlainEncoder.appendError(.badRequest(because: reason), to: &$0) }
        }
        switch message {
        case .message(let content, let user, let room, let extras): publish(content, user, room, extras, id)
        case .join(let room) where edge.namespaces.looksLikePrefix(RoomName(room)):
            refuse(ClientError(code: 107, message: "/ws cannot follow a prefix: use an SDK, or /sse?prefix="), id)
        case .join(let room): join(RoomName(room), number(for: id), isServerSide: false)
        case .leave(let room):
            gate.inOrder(RoomName(room)) { [self] in
                leave(RoomName(room))
                send { PlainEncoder.appendLeft(room: room, to: &$0) }
                if !id.isEmpty { send { PlainEncoder.appendAcknowledge(id: id, to: &$0) } }
            }
        case .ping: send { PlainEncoder.appendPong(id: id, to: &$0) }
        case .pong: heartbeat.noteAlive()
        case .invalid(let error): refuse(error, id)
        }
    }

    private func refuse(_ error: ClientError, _ id: ArraySlice<UInt8>) {
        edge.diagnostics.answered(self, with: error.message)
        send { PlainEncoder.appendError(error, id: id, to: &$0) }
    }

    private func number(for id: ArraySlice<UInt8>) -> UInt64 {
        lastNumber += 1
        if !id.isEmpty { ids[lastNumber] = Array(id) }
        return lastNumber
    }

    private func takeID(_ number: UInt64) -> ArraySlice<UInt8> { (ids.removeValue(forKey: number) ?? [])[...] }

    private func publish(
        _ content: ArraySlice<UInt8>,
        _ user: ArraySlice<UInt8>,
        _ room: ArraySlice<UInt8>?,
        _ extras: [ClientProtocol.PlainMessage.Extra],
        _ id: ArraySlice<UInt8>
    ) {
        let target = room.map(RoomName.init) ?? RoomName(edge.configuration.broadcastRoom)
        guard target.count > 0 else {
            let message = "room is missing, and this node has no gateway.broadcast_room"
            return refuse(ClientError(code: ClientError.notAvailable.code, message: message), id)
        }
        // Where users are known, not even a guest may choose a name.
        var user = user
        if identity.isAuthenticated || edge.correctsNames {
            var name: [UInt8] = []
            JSONWriter.append(text: identity.user[...], to: &name)
            user = name[...]
        }
        var payload: [UInt8] = []
        PlainEncoder.appendMessage(content: content, user: user, room: room, extras: extras, to: &payload)
        let request = PublishRequest(channel: target.bytes, json: payload[...])
        let isComplete = room != nil && identity.isAuthenticated
        guard gate.mayAskHook(toPublishIn: target) else {
            do { publish(request, try gate.admit(publishing: request), isComplete: isComplete, id) } catch {
                refuse(error.error, id)
            }
            return
        }
        gate.publish(request) { [self] decision in
            switch decision {
            case .success(let admitted): publish(admitted.message, admitted.pass, isComplete: false, id)
            case .failure(let refusal): refuse(refusal.error, id)
            }
        }
    }

    /// - Parameter isComplete: the payload is known to name its true user and room.
    private func publish(_ request: PublishRequest, _ pass: RoomPass, isComplete: Bool, _ id: ArraySlice<UInt8>) {
        var request = request
        var sender = identity.isGuest ? nil : gate.sender(of: request)
        // With a sender, clients of `/ws` get the payload with its user and room replaced. A broadcast has no room, and
        // a guest or the publish hook may have chosen the name, so these go without.
        var origin: MessageOrigin?
        if let user = sender?.user, !isComplete,
            PlainAttribution.correct(request.data, user: user, room: request.channel) != request.data
        {
            sender = nil
            // Erasing the user has to find the message, whatever the hook has made of the name.
            if gate.mayAskHook, !user.isEmpty, edge.broker.acceptsOrigins {
                origin = MessageOrigin(users: [UserKey(user: Array(user))])
            }
        }
        if sender == nil { gate.attribution.tagSender(of: &request) }
        edge.rooms.publish(
            RequestToken(session: self.id, command: number(for: id)),
            pass,
            body: request.encodedBody(from: sender, origin: origin, in: &edge.bodies),
            producer: nil,
            idempotencyKey: request.idempotencyKey,
            author: edge.policy.author(identity, of: request)
        )
        asked()
    }

    override func published(_ number: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        let id = takeID(number)
        switch result {
        case .success(let outcome):
            guard let accepted = outcome.accepted else { return refuse(outcome.clientError, id) }
            guard !id.isEmpty else { return }
            send {
                PlainEncoder.appendAcknowledge(
                    id: id,
                    epoch: accepted.position?.epoch,
                    offset: accepted.position?.offset ?? 0,
                    to: &$0
                )
            }
        case .failure(let error): refuse(error.clientError, id)
        }
    }

    // MARK: Rooms

    private func join(_ name: RoomName, _ number: UInt64, isServerSide: Bool) {
        gate.subscribe(to: name) { [self] in join(name, number, isServerSide: isServerSide, $0) }
    }

    private func join(
        _ name: RoomName,
        _ number: UInt64,
        isServerSide: Bool,
        _ decision: Result<RoomGrant?, RoomRefusal>
    ) {
        var failure: ClientError?
        var takesOver = false
        var stay = Membership.Stay.none
        if case .failure(let refusal) = decision {
            failure = refusal.error
        } else if let row = row(of: name) {
            takesOver = memberships[row].isServerSide && !isServerSide
            do throws(RoomRefusal) {
                if takesOver { stay = try takeOver(row) } else { failure = .alreadySubscribed }
            } catch {
                failure = error.error
            }
        }
        if let failure {
            // Two of the initial rooms may be the same.
            if number != Number.given { refuse(failure, takeID(number)) }
            return
        }
        // The client can retry a join that it sent as a message, but not one that was part of connecting.
        let timeout: SubscribeOptions.Timeout = number > Number.named ? .brief : .endless
        var options = SubscribeOptions(timeout: timeout)
        options.takesOver = takesOver
        var membership = membership(name, for: number, isServerSide: isServerSide)
        membership.stay = stay
        admit(&membership, by: try? decision.get())
        join(membership, options)
    }

    func joined(_ number: UInt64, _ name: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>) {
        let id = takeID(number)
        switch result {
        case .success(let success):
            if let membership = enter(name, success) { edge.presence.enter(self, membership) }
            if number != Number.given { sendRequested { PlainEncoder.appendJoined(room: name.bytes, to: &$0) } }
            if !id.isEmpty { send { PlainEncoder.appendAcknowledge(id: id, to: &$0) } }
            announceGap(before: success, in: name)
            deliver(success.publications[...], room: success.room)
        case .failure(let error):
            failed(toJoin: name)
            // Without its initial rooms, the session would miss their messages. The client has to reconnect, here or
            // elsewhere.
            guard number != Number.given else { return close(Disconnect(code: 1013, reason: "try again later")) }
            refuse(error.clientError, id)
        }
    }

    override func presenceChanged(in membership: Membership) {
        edge.presence.update(self, membership, canWatch: false)
    }

    override func gaveUp(_ number: UInt64) {
        let id = takeID(number)
        if !id.isEmpty { refuse(.unsubscribedTooSoon, id) }
    }

    /// Clients of `/ws` have no positions, so the server joins the room again.
    func lost(_ membership: Membership) {
        guard membership.hasToken else {
            return join(membership.name, Number.given, isServerSide: membership.isServerSide)
        }
        var renewed = membership
        renewed.pending = Number.given
        join(renewed, SubscribeOptions(timeout: .endless))
    }

    override func receive(_ subscription: ServerSubscription) -> Bool {
        join(by: subscription, for: Number.named)
    }

    func expel(from room: RoomName, _ reason: UnsubscribeCode) { _ = dismiss(from: room) }

    func dismiss(from room: RoomName) -> Bool {
        guard row(of: room) != nil else { return false }
        leave(room)
        send { PlainEncoder.appendLeft(room: room.bytes, to: &$0) }
        return true
    }
}
