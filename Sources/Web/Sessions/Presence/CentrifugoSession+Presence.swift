import ClientProtocol
import Hubs
import Rooms

/// The commands `presence` and `presence_stats`.
extension CentrifugoSession {
    /// Combined with the command id to tag the request number of `presence_stats`.
    private static let statsTag: UInt64 = 1 << 32

    /// Registers the client's presence. Call it after confirming the subscription, because joins and leaves must not
    /// arrive before that.
    func appear(in name: RoomName) {
        guard edge.namespaces.haveMembers, let membership = memberships.first(where: { $0.name == name }),
            membership.room >= 0
        else { return }
        edge.presence.enter(self, membership, as: clientID)
    }

    /// - Parameter page: nil asks for the counts.
    func presence(_ id: UInt32, _ room: RoomName, _ page: PageRequest?) {
        let hasToken = memberships.contains { $0.hasToken && $0.name == room }
        if let refusal = edge.policy.presenceRefusal(of: room, by: identity, hasToken: hasToken) {
            return reply(id, refusal)
        }
        // A reply is never dropped, so it has to fit into the queue.
        let query = page.map { PresenceQuery(room, $0, bytes: edge.configuration.queueBytes / 2) }
        let number = UInt64(id) | (page == nil ? CentrifugoSession.statsTag : 0)
        edge.broker.presence(RequestToken(session: self.id, command: number), query: query ?? PresenceQuery(room: room))
        asked()
    }

    func presenceAnswered(_ number: UInt64, _ result: Result<PresencePage, PresenceError>) {
        let id = UInt32(truncatingIfNeeded: number)
        switch result {
        case .success(let page) where number & CentrifugoSession.statsTag != 0:
            send {
                ReplyEncoder.appendPresenceStats(id: id, clients: page.clients, users: page.users, as: format, to: &$0)
            }
        case .success(let page):
            let result = edge.pages.result(page, as: format)
            send(expecting: result.count + 32) {
                ReplyEncoder.appendPresence(id: id, encoded: result, as: format, to: &$0)
            }
        case .failure(let error): reply(id, error.clientError)
        }
    }
}
