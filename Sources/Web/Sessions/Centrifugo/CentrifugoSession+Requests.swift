import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// The commands `publish`, `history` and `ack`.
extension CentrifugoSession {
    /// Combined with the command id to tag the request number of a publish that was sent as an `rpc` command.
    static let callTag: UInt64 = 1 << 35

    func publish(_ id: UInt32, _ request: PublishRequest, isCall: Bool = false) {
        guard request.unsupported.isEmpty else {
            return reply(id, PublishRequest.refusal(of: request.unsupported.map(\.description)))
        }
        let room = RoomName(request.channel)
        let isKeyed = request.key != nil
        var request = request
        // Redis mode cannot carry the sender outside the payload.
        if !edge.namesSenders, edge.configuration.deniesByDefault, !request.isBinary {
            request.data = PlainAttribution.correct(request.data, user: identity.user[...], room: room.bytes)
        }
        if let refusal = publishRefusal(of: room, bytes: request.data.count, isKeyed: isKeyed) {
            return reply(id, refusal)
        }
        let token = RequestToken(session: self.id, command: UInt64(id) | (isCall ? CentrifugoSession.callTag : 0))
        guard !isKeyed else { return publishKey(token, request, from: sender(of: request, in: room)) }
        edge.broker.publish(
            token,
            room: room,
            body: request.encodedBody(from: sender(of: request, in: room)),
            producer: request.producerStamp,
            idempotencyKey: request.idempotencyKey,
            author: edge.policy.author(identity, of: request)
        )
        asked()
    }

    private func sender(of request: PublishRequest, in room: RoomName) -> MessageBody.Sender? {
        guard edge.namesSenders else { return nil }
        guard !identity.isGuest else {
            // Without a sender, the message would look like one from a backend, which may name any user.
            let needsOne = edge.configuration.knowsUsers && PlainAttribution.isMessage(request.data)
            return needsOne ? MessageBody.Sender(user: [], client: [], info: []) : nil
        }
        var sender = MessageBody.Sender(user: identity.user[...], client: clientID[...], info: identity.info[...])
        if hasRoomInfo, edge.describesSenders, let membership = memberships.first(where: { $0.name == room }) {
            sender.roomInfo = membership.details.info[...]
        }
        return sender
    }

    /// A subscription token also authorizes history reads and acknowledgements in its room.
    private func readRefusal(of room: RoomName) -> ClientError? {
        if memberships.contains(where: { $0.hasToken && $0.name == room }) { return nil }
        return edge.policy.readRefusal(of: room, by: identity)
    }

    /// Returns why the client may not use a cursor. Guests have none of their own, so all of theirs are shared.
    func refusal(of wanted: AcknowledgementRequest, in room: RoomName) -> ClientError? {
        if wanted.cursor.contains(ConsumerName.separator) { return .badRequest }
        guard !wanted.cursor.isEmpty, wanted.isShared || identity.isGuest else { return nil }
        return edge.policy.refusal(of: .shareCursor, in: room, by: identity)
    }

    func history(_ id: UInt32, _ request: HistoryRequest) {
        let token = RequestToken(session: self.id, command: UInt64(id))
        if let refusal = readRefusal(of: RoomName(request.channel)) ?? edge.requestHistory(request, by: identity, token)
        {
            return reply(id, refusal)
        }
        asked()
    }

    func acknowledge(_ id: UInt32, _ room: RoomName, _ position: StreamPosition) {
        if let refusal = readRefusal(of: room) { return reply(id, refusal) }
        guard case .epoch(let epoch) = position.epoch else { return reply(id, RequestError.badPosition.clientError) }
        do throws(RequestError) {
            try settle(room, Position(epoch: epoch, offset: position.offset))
            send { ReplyEncoder.appendAcknowledge(id: id, offset: position.offset, as: format, to: &$0) }
        } catch {
            reply(id, error.clientError)
        }
    }
}
