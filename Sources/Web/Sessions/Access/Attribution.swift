import Access
import ClientProtocol
import Primitives
import Rooms

/// Keeps a client from publishing in the name of another user or of a backend.
///
/// Two kinds of message from `/ws` have no `info`, so SDKs see no sender: one that names no room and therefore goes to
/// the broadcast room, and one whose `user` or `room` a publish hook has changed.
struct Attribution {
    let identity: Identity
    let edge: ClientEdge

    /// Corrects what a client says about itself, in its tags and in its payload.
    ///
    /// - Parameter client: the id of the connection, here and below.
    func correct(_ request: inout PublishRequest, client: @autoclosure () -> [UInt8]) {
        if !request.tags.isEmpty, reachesPusherClients(request) {
            request.tags =
                isTrusted(in: RoomName(request.channel))
                ? PusherEvent.withoutSender(request.tags)
                : PusherEvent.attribute(request.tags, to: provenName, client: client())
        }
        correctPayload(of: &request)
    }

    /// Redis mode cannot carry the sender outside the payload, so the payload itself is corrected there.
    func correctPayload(of request: inout PublishRequest) {
        guard edge.correctsPayloads, !request.isBinary, !identity.isBackend else { return }
        request.data = PlainAttribution.correct(request.data, user: identity.user[...], room: request.channel)
    }

    /// - Parameter roomInfo: the client's info in this room.
    func sender(
        of request: PublishRequest,
        client: @autoclosure () -> [UInt8],
        roomInfo: @autoclosure () -> [UInt8]
    ) -> MessageBody.Sender? {
        guard namesUser else { return needsBlankSender(request) ? .init(user: [], client: [], info: []) : nil }
        return MessageBody.Sender(
            user: identity.user[...],
            client: client()[...],
            info: identity.info[...],
            roomInfo: roomInfo()[...]
        )
    }

    /// Returns the body of a session's message with that sender, whose parts are written from where they are.
    func encodedBody(of request: PublishRequest, from session: ClientSession) -> ArraySlice<UInt8> {
        guard namesUser else {
            return request.encodedBody(from: sender(of: request, client: [], roomInfo: []), in: &edge.bodies)
        }
        let (info, roomInfo) = (identity.info, session.gate.info(in: request.channel))
        return edge.bodies.write { writer in
            session.withConnectionID { client in
                BorrowedSender.lend(user: identity.user, client: client, info: info, roomInfo: roomInfo) {
                    request.writeBody(from: $0, to: &writer)
                }
            }
        }
    }

    private var namesUser: Bool { edge.namesSenders && identity.hasProvenName && !identity.user.isEmpty }

    /// Without a sender, the message would look like one from a backend, which may name any user.
    private func needsBlankSender(_ request: PublishRequest) -> Bool {
        edge.namesSenders && !identity.isBackend && edge.knowsUsers
            && (PlainAttribution.isMessage(request.data) || reachesPusherClients(request))
    }

    /// Names the sender to Pusher clients, for a message that cannot have the field.
    func tagSender(of request: inout PublishRequest) {
        guard edge.namesSenders, edge.knowsUsers, request.tags.isEmpty, reachesPusherClients(request) else { return }
        request.tags = PusherEvent.tags(ofMessageFrom: provenName)[...]
    }

    private var provenName: [UInt8] { identity.hasProvenName ? identity.user : [] }

    /// All apps that share the room get the same message, so each of them must trust one of the client's roles.
    private func isTrusted(in room: RoomName) -> Bool {
        !edge.context.pusherApps.hasChannel(room) { !$0.settings.trustedRoles.contains(where: identity.roles.contains) }
    }

    private func reachesPusherClients(_ request: PublishRequest) -> Bool {
        edge.context.pusherApps.hasChannel(RoomName(request.channel))
    }
}

extension ClientEdge {
    /// Whether clients are kept from choosing the name in their messages.
    var correctsNames: Bool { knowsUsers || configuration.deniesByDefault }
    /// Whether that has to be done in the payload.
    var correctsPayloads: Bool { !namesSenders && correctsNames }
}
