import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// The commands `refresh` and `sub_refresh`, and the tokens in `subscribe`.
struct TokenCommands: CommandHandler {
    let session: CentrifugoSession

    /// Refreshes the connection token.
    func refresh(_ id: UInt32, _ token: ArraySlice<UInt8>) {
        let formerRooms = identity.rooms
        do throws(TokenRefusal) {
            session.authenticate(try edge.authenticator.claims(of: token, of: identity.user))
        } catch {
            // After a temporary error, the SDK retries within the old token's grace period.
            return error.remedy == .retryLater ? reply(id, error.connectError) : session.close(error.disconnect)
        }
        // The roles may have changed. The client is already connected, so it stays even if a new role is at its limit.
        _ = session.connection.acquirePermit(of: identity)
        // The new token may grant fewer permissions.
        for membership in session.memberships where !session.gate.stillAllows(membership) {
            session.expel(from: membership.name, .server)
        }
        for membership in session.memberships where membership.sharesCursor(as: identity) {
            if edge.policy.refusal(of: .shareCursor, in: membership.name, by: identity) != nil {
                session.expel(from: membership.name, .server)
            }
        }
        send {
            ReplyEncoder.appendRefresh(
                id: id,
                client: [],
                version: Array(edge.configuration.version.utf8)[...],
                timeToLive: session.expiry.timeToLive(),
                as: format,
                to: &$0
            )
        }
        if identity.rooms != formerRooms { followRooms(ofTokenAfter: Set(formerRooms)) }
    }

    /// Leaves the rooms that only the previous token named, and joins those that it did not name. A backend may have
    /// removed the client from the others.
    private func followRooms(ofTokenAfter former: Set<RoomName>) {
        let given = edge.policy.serverRooms(of: identity)
        for membership in session.memberships where membership.isServerSide && !membership.hasToken {
            if former.contains(membership.name), !given.contains(membership.name) {
                session.expel(from: membership.name, .server)
            }
        }
        for room in identity.rooms where !former.contains(room) && given.contains(room) && session.row(of: room) == nil
        {
            let options = SubscribeOptions(timeout: .endless)
            session.subscribes.join(room, nil, options, for: CentrifugoSession.givenNumber, isServerSide: true)
        }
    }

    /// Refreshes a subscription token.
    func refresh(_ id: UInt32, _ room: RoomName, _ token: ArraySlice<UInt8>) {
        guard let row = session.memberships.firstIndex(where: { $0.name == room }) else {
            return reply(id, RequestError.notSubscribed.clientError)
        }
        do throws(TokenRefusal) {
            session.admit(&session.memberships[row], by: try grant(of: token, for: room))
            let timeToLive = session.expiry.timeToLive(of: session.memberships[row])
            send { ReplyEncoder.appendSubRefresh(id: id, timeToLive: timeToLive, as: format, to: &$0) }
        } catch {
            reply(id, error.subscriptionError)
        }
    }

    func grant(of token: ArraySlice<UInt8>, for room: RoomName) throws(TokenRefusal) -> RoomGrant {
        do throws(TokenRefusal) {
            let client = session.connectionID
            let claims = try edge.authenticator.claims(of: token, for: room, of: identity.user, on: client)
            return RoomGrant(details: claims.details[room] ?? RoomDetails(), end: claims.end, source: .token)
        } catch {
            if error.remedy != .newToken {
                edge.context.recordRefusal(
                    .credentials,
                    "not in \(room.description): \(error.text)",
                    client: session.name
                )
            }
            throw error
        }
    }
}
