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
        session.gate.credentialsChanged()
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
        followOptions()
    }

    /// Applies what the new token's `subs` allow to the subscriptions that have no grant of their own.
    private func followOptions() {
        for row in session.memberships.indices where !session.memberships[row].hasToken {
            let (former, options) = (session.memberships[row].details, identity.details[session.memberships[row].name])
            // Only a new subscription can be hidden, and an SDK renews a server-side one by reconnecting.
            if options?.isHidden == true, !former.isHidden { return session.close(.insufficientState) }
            let mayPublish = options?.mayPublish == true
            if mayPublish != former.mayPublish { session.memberships[row].details.mayPublish = mayPublish }
        }
    }

    /// Leaves the rooms that only the previous token named, and joins those that it did not name. A backend may have
    /// removed the client from the others.
    private func followRooms(ofTokenAfter former: Set<RoomName>) {
        let given = Set(edge.policy.serverRooms(of: identity))
        for membership in session.memberships where membership.isServerSide && !membership.hasToken {
            if former.contains(membership.name), !given.contains(membership.name) {
                session.expel(from: membership.name, .server)
            }
        }
        for room in identity.rooms where !former.contains(room) && given.contains(room) && session.row(of: room) == nil
        {
            session.subscribes.join(room, for: CentrifugoSession.givenNumber)
        }
    }

    /// Refreshes a subscription token.
    func refresh(_ id: UInt32, _ room: RoomName, _ token: ArraySlice<UInt8>) {
        guard let row = session.row(of: room) else {
            return reply(id, RequestError.notSubscribed.clientError)
        }
        do throws(TokenRefusal) {
            guard !session.memberships[row].isPrefix else { return reply(id, .tokenForPrefix) }
            let (wasHidden, formerFilter) = (session.memberships[row].details.isHidden, session[room]?.grant?.filter)
            session.admit(&session.memberships[row], by: try grant(of: token, for: room))
            let timeToLive = session.expiry.timeToLive(of: session.memberships[row])
            send { ReplyEncoder.appendSubRefresh(id: id, timeToLive: timeToLive, as: format, to: &$0) }
            // Only a new subscription can be hidden. The SDK subscribes again, with the new token.
            if !wasHidden, session.row(of: room).map({ session.memberships[$0].details.isHidden }) == true {
                session.expel(from: room, .insufficientState)
            }
            if session[room].map({ $0.grant?.filter != formerFilter }) == true { session.gate.filtersChanged() }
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
