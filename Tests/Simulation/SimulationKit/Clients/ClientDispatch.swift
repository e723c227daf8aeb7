import Broker
import Hubs
import Keys
import Primitives
import Rooms

/// Hands the directives of one shard's hub to the clients that use it directly, without an edge.
struct ClientDispatch {
    private let node: SimulatedNode
    private let shard: Int

    init(_ node: SimulatedNode, shard: Int) { (self.node, self.shard) = (node, shard) }

    private var hub: Hub { node.brokers[shard].hub }

    private func note(_ kind: UInt64, _ value: UInt64) {
        node.cluster.trace.note(kind, node.cluster.now.nanoseconds, value)
    }

    private func client(_ session: SessionID) -> Client? {
        guard Int(session.slot) < node.sessions[shard].count,
            let connection = node.sessions[shard][Int(session.slot)],
            connection.session == session, !connection.isClosed, let client = connection.client,
            client.connection === connection
        else { return nil }
        return client
    }

    /// A client that a standby has refused looks for the primary.
    private func redirect<Value>(_ session: SessionID, after result: Result<Value, RequestError>) {
        if case .failure(.standby) = result { client(session)?.moveAway() }
    }

    func deliver(_ directive: EdgeDirective) {
        switch directive {
        case .published(let token, let result):
            note(9, token.command)
            client(token.session)?.published(token.command, result)
            redirect(token.session, after: result)
        case .subscribed(let token, _, let result):
            note(10, token.command)
            if let full = client(token.session)?.subscribed(token.command, result), case .success(let answer) = result {
                pause(token.session, answer.room, at: full)
            }
            redirect(token.session, after: result)
        case .history(let token, _, let result):
            note(11, token.command)
            client(token.session)?.history(token.command, result)
        case .broadcast(let room, let publication):
            note(12, publication.offset)
            // Browsers have sessions, too.
            for slot in hub.liveSubscribers(of: room) where Int(slot) < node.sessions[shard].count {
                if let session = node.sessions[shard][Int(slot)]?.session { receive(session, room, [publication]) }
            }
        case .publications(let session, let room, let publications):
            note(13, publications.first?.offset ?? 0)
            receive(session, room, publications)
        case .gap(let session, _, let gap):
            note(14, gap.to)
            client(session)?.gap(gap)
        case .resubscribe(let session, _): client(session)?.resubscribe()
        case .keys(let token, let result):
            note(15, token.command)
            client(token.session)?.keys(token.command, result)
            redirect(token.session, after: result)
        case .served(let ticket, let reply):
            note(16, ticket)
            let waiting = node.connections.first {
                $0.shard == shard && !$0.isClosed && ($0.client as? KeyClient)?.waits(by: ticket) == true
            }
            (waiting?.client as? KeyClient)?.served(ticket, reply)
        case .presenceChanged(_, let events, let sessions):
            note(40, UInt64(events.count))
            for session in sessions { (client(session) as? Visitor)?.take(events) }
        case .presenceAnswered(let token, let result): (client(token.session) as? Visitor)?.take(result)
        case .channels(let token, let result): (client(token.session) as? TableUser)?.take(result)
        // Browsers leave through their edge. The clients without one stay, as those of `/ws` do.
        case .stranded: node.cluster.sometimes.note(.sessionStranded)
        case .dropped, .received, .keysChanged, .patternSubscribed, .patternMessage, .roster, .prefix: break
        }
    }

    private func receive(_ session: SessionID, _ room: HubRoomID, _ publications: [Publication]) {
        if let full = client(session)?.receive(hub.roomName(of: room), publications) { pause(session, room, at: full) }
    }

    private func pause(_ session: SessionID, _ room: HubRoomID, at offset: UInt64) {
        node.cluster.sometimes.note(.subscriberPaused)
        hub.pause(session, room, nextOffset: offset)
    }
}
