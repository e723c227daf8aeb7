import Access
import ClientProtocol
import Hubs
import Rooms

/// Token refresh and subscription tokens.
extension CentrifugoSession {
    /// Refreshes the connection token.
    func refresh(_ id: UInt32, _ token: ArraySlice<UInt8>) {
        do throws(TokenRefusal) {
            authenticate(try edge.authenticator.claims(of: token, of: identity.user))
        } catch {
            // After a temporary error, the SDK retries within the old token's grace period.
            return error.remedy == .retryLater ? reply(id, error.connectError) : close(error.disconnect)
        }
        // The roles may have changed. The client is already connected, so it stays even if a new role is at its limit.
        _ = connection.acquirePermit(of: identity)
        // The new token may grant fewer permissions. Many backends omit the rooms from a refreshed token, so that alone
        // does not withdraw permission to read them.
        for membership in memberships where !membership.hasToken {
            let members = membership.followsRoster ? RosterMap.room(of: membership.name, membership.map) : nil
            if edge.policy.refusal(of: members == nil ? .read : .presence, in: members ?? membership.name, by: identity)
                != nil
            {
                expel(from: membership.name, .server)
            }
        }
        for membership in memberships where !membership.cursor.isEmpty && (membership.sharesCursor || identity.isGuest)
        {
            if edge.policy.refusal(of: .shareCursor, in: membership.name, by: identity) != nil {
                expel(from: membership.name, .server)
            }
        }
        send {
            ReplyEncoder.appendRefresh(
                id: id,
                client: [],
                version: Array(edge.configuration.version.utf8)[...],
                timeToLive: edge.authenticator.timeToLive(until: identity.end),
                as: format,
                to: &$0
            )
        }
    }

    /// Refreshes a subscription token.
    func refresh(_ id: UInt32, _ room: RoomName, _ token: ArraySlice<UInt8>) {
        guard let row = memberships.firstIndex(where: { $0.name == room }) else {
            return reply(id, RequestError.notSubscribed.clientError)
        }
        do throws(TokenRefusal) {
            admit(&memberships[row], by: try claims(of: token, for: room))
            if !memberships[row].details.info.isEmpty { hasRoomInfo = true }
            let timeToLive = edge.authenticator.timeToLive(until: memberships[row].tokenEnd)
            send { ReplyEncoder.appendSubRefresh(id: id, timeToLive: timeToLive, as: format, to: &$0) }
        } catch {
            reply(id, error.subscriptionError)
        }
    }

    func claims(of token: ArraySlice<UInt8>, for room: RoomName) throws(TokenRefusal) -> TokenClaims {
        do throws(TokenRefusal) {
            return try edge.authenticator.claims(of: token, for: room, of: identity.user, on: clientID)
        } catch {
            if error.remedy != .newToken {
                edge.context.recordRefusal(.credentials, "not in \(room.description): \(error.text)", client: name)
            }
            throw error
        }
    }

    /// Ends a subscription of the client.
    func expel(from room: RoomName, _ reason: UnsubscribeCode) {
        leave(room)
        send { PushEncoder.appendUnsubscribe(channel: room.bytes, reason, as: format, to: &$0) }
    }
}
