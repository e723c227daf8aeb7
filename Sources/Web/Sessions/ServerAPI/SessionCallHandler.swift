import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// Passes calls about connections to the client edges of all nodes. Confined to the thread of the calling edge.
package protocol SessionFinder: AnyObject {
    /// `done` is called once, asynchronously.
    func ask(_ call: SessionCall, _ done: @escaping (Result<SessionReport, ClientError>) -> Void)
}

/// One edge's result of a `SessionCall`.
package struct EdgeAnswer: Sendable {
    package var report = SessionReport()
    /// For `info`. A user or a room may be on several shards, and counts once for the node.
    package var users: Set<[UInt8]> = []
    package var rooms: Set<RoomName> = []
    package var subscriptions = 0
    /// For `subscribe`: the sessions that may still wait for the room's owner.
    package var joining: [SessionID] = []
}

/// Carries out calls about this edge's connections.
///
/// Each call looks at all sessions. An index by user would make that quicker, but every idle connection would pay for
/// it in memory, whether or not a backend ever asks.
struct SessionCallHandler {
    private let context: EdgeContext
    private let connections: ConnectionRegistry
    private let sessions: SessionRegistry
    private let streams: StreamFeeds
    private let dispatcher: PublicationDispatcher

    init(
        context: EdgeContext,
        connections: ConnectionRegistry,
        sessions: SessionRegistry,
        streams: StreamFeeds,
        dispatcher: PublicationDispatcher
    ) {
        self.context = context
        self.connections = connections
        self.sessions = sessions
        self.streams = streams
        self.dispatcher = dispatcher
    }

    func execute(_ call: SessionCall) -> EdgeAnswer {
        let isRemoval =
            switch call.action {
            case .unsubscribe, .disconnect: true
            default: false
            }
        let chosen = sessions.all { $0.matches(call.filter, isRemoval: isRemoval) }
        var applicants: [Applicant] {
            connections.identifiedRequests.compactMap { Applicant($0) }.filter {
                $0.matches(call.filter, isRemoval: true)
            }
        }
        let readers = streams.readers.filter { $0.matches(call.filter) }
        var clients: [any ListedClient] { chosen as [any ListedClient] + readers }
        var answer = EdgeAnswer()
        answer.report.matched = chosen.count + readers.count
        switch call.action {
        case .subscribe(let subscription):
            answer.joining = chosen.filter { $0.receive(subscription) }.map(\.id)
            answer.report.matched = answer.joining.count
        case .unsubscribe(let channel):
            let room = RoomName(channel)
            let expelled = readers.filter { $0.room == room }
            for reader in expelled { reader.expel() }
            let dismissed = chosen.count { session in
                let wasWaiting = session.gate.withdraw(from: room)
                return session.dialect?.dismiss(from: room) == true || wasWaiting
            }
            answer.report.matched = expelled.count + dismissed + applicants.count { $0.withdraw(from: room) }
        case .disconnect(let disconnect):
            for session in chosen { session.close(disconnect) }
            for reader in readers { if disconnect.reconnects { reader.windUp() } else { reader.expel() } }
            for applicant in applicants {
                applicant.turnAway(disconnect)
                answer.report.matched += 1
            }
        case .refresh(let end):
            for session in chosen { session.expiry.setTokenEnd(to: end) }
            for reader in readers { reader.limitAccess(until: end) }
        case .list(let order, let limit):
            let first = clients.map { (key: key(of: $0, order), client: $0) }.sorted { order.precedes($0.key, $1.key) }
            answer.report.list(first.prefix(limit).lazy.map { self.record(of: $0.client) })
        case .channels(let pattern):
            let glob = ChannelPattern(pattern)
            for (room, count) in connectionsByRoom(chosen, readers) where glob?.matches(room.bytes) == true {
                answer.report.count(count, in: Array(room.bytes))
            }
        case .report(let channel): answer.report.deliveries = dispatcher.reports[RoomName(channel)]
        case .revoke: preconditionFailure("the cluster's records serve this call")
        case .info:
            let counts = connectionsByRoom(chosen, readers)
            answer.users = Set(clients.map { $0.identity.user }).subtracting([[]])
            answer.rooms = Set(counts.keys)
            answer.subscriptions = counts.values.reduce(0, +)
        }
        return answer
    }

    /// Returns the sessions whose subscription to the room is still pending.
    func stillJoining(_ ids: [SessionID], _ room: RoomName) -> [SessionID] {
        ids.filter { sessions[$0]?[room]?.pending != nil }
    }

    var connectionsByRoom: [RoomName: Int] { connectionsByRoom(sessions.all { _ in true }, streams.readers) }

    private func connectionsByRoom(_ sessions: [ClientSession], _ readers: [StreamReader]) -> [RoomName: Int] {
        var counts: [RoomName: Int] = [:]
        for session in sessions {
            for membership in session.memberships where membership.pending == nil {
                counts[membership.name, default: 0] += 1
            }
        }
        for reader in readers { counts[reader.room, default: 0] += 1 }
        return counts
    }

    private func key(of client: any ListedClient, _ order: ConnectionOrder) -> ConnectionOrder.Key {
        let age = (context.now - client.connection.acceptedAt).nanoseconds
        let id = order == .id ? client.listedID : []
        return .init(age: age, lag: client.lag, rooms: client.roomCount, user: client.identity.user, id: id)
    }

    private func record(of client: any ListedClient) -> ConnectionRecord {
        func time(_ instant: Instant) -> Timestamp {
            context.wall - min(context.wall, (context.now - instant).milliseconds)
        }
        var record = ConnectionRecord()
        record.client = client.listedID
        record.user = client.identity.user
        record.node = context.configuration.nodeName
        record.shard = context.configuration.shard
        record.address = client.identity.address
        record.info = client.identity.info
        record.roles = client.identity.roles
        record.since = time(client.connection.acceptedAt)
        record.lastHeard = time(client.connection.lastHeard)
        record.lag = client.lag
        client.describe(in: &record)
        return record
    }
}

extension ClientSession {
    /// Joins the room of a backend's subscription. Returns whether the session is a member afterwards.
    func join(by subscription: ServerSubscription, for number: UInt64) -> Bool {
        let given = membership(by: subscription, for: number)
        guard row(of: given.name) == nil else { return true }
        var options = SubscribeOptions(subscription.request)
        options.timeout = .endless
        join(given, options)
        return row(of: given.name) != nil
    }

    /// The membership for a backend's subscription. The request counts as a subscription token.
    private func membership(by subscription: ServerSubscription, for number: UInt64) -> Membership {
        var given = membership(RoomName(subscription.request.channel), for: number, isServerSide: true)
        var grant = RoomGrant(details: given.details, end: subscription.end, source: .token)
        // The connection's own filter goes on following its token.
        grant.details.filter = nil
        admit(&given, by: grant)
        if let end = subscription.end {
            // The client has no token to refresh, so it needs no grace period.
            given.tokenDeadline = edge.authenticator.deadline(ofTokenUntil: end, withGrace: false)
            edge.timers.arm(connection, at: given.tokenDeadline)
        }
        if !subscription.info.isEmpty { given.details.info = Array(subscription.info) }
        if !subscription.data.isEmpty { given.details.data = Array(subscription.data) }
        return given
    }
}
