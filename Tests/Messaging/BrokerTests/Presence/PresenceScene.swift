import Broker
import Hubs
import PeerProtocol
import Primitives
import Rooms
import Testing

/// A `MiniCluster` whose clients enter rooms as the client edge makes them do it.
final class PresenceScene {
    final class Visitor {
        let name: String
        let node: Int
        let room: String
        let session: SessionID
        /// "+ann" and "-ann", in order.
        var events: [String] = []
        /// The members that it has seen join and not leave.
        var greeted: Set<String> = []
        /// The first list that it got, with all later events applied.
        var picture: Set<String>?
        var answers: [Result<PresencePage, PresenceError>] = []

        init(_ name: String, node: Int, room: String, session: SessionID) {
            self.name = name
            self.node = node
            self.room = room
            self.session = session
        }

        func takeEvents() -> [String] {
            defer { events = [] }
            return events
        }
    }

    let cluster: MiniCluster
    private var visitors: [Int: [SessionID: Visitor]] = [:]
    private var disks: [Int: [(GroupID, RestoredReplica)]] = [:]
    /// The messages about presence between nodes, and their size.
    private(set) var messages = 0
    private(set) var bytes = 0
    private var time: Timestamp = 0

    init(nodes: Int = 3, adjust: (inout BrokerSettings) -> Void = { _ in }) throws {
        cluster = try MiniCluster(nodes: nodes, partitions: 2, adjust: adjust)
        cluster.change = { [unowned self] _, message in
            guard case .presence = message else { return }
            var writer = ByteWriter()
            message.encode(into: &writer)
            messages += 1
            bytes += writer.count
        }
        cluster.run(milliseconds: 3000)
    }

    /// The room's owner, and the two other nodes of a cluster of three.
    func nodes(of room: String) throws -> (owner: Int, one: Int, other: Int) {
        let owner = try #require(cluster.owner(of: room))
        return (owner, owner % 3 + 1, (owner + 1) % 3 + 1)
    }

    func run(milliseconds: Int) {
        cluster.run(milliseconds: milliseconds)
        for node in cluster.ids.map({ Int($0.rawValue) }) {
            for (directive, _) in cluster.takeEdge(node) { take(directive, at: node) }
        }
    }

    private func take(_ directive: EdgeDirective, at node: Int) {
        switch directive {
        case .presenceChanged(let room, let events, let sessions):
            for visitor in sessions.compactMap({ visitors[node]?[$0] }) {
                #expect(room.description == visitor.room)
                for event in events { notify(visitor, event) }
            }
        case .presenceAnswered(let token, let result):
            guard let visitor = visitors[node]?[token.session] else { return }
            visitor.answers.append(result)
            if visitor.picture == nil, case .success(let page) = result { visitor.picture = Set(page.names) }
        default: break
        }
    }

    private func notify(_ visitor: Visitor, _ event: PresenceEvent) {
        switch event {
        case .joined(let member):
            let isNews = visitor.greeted.insert(member.name).inserted
            if !isNews { Issue.record("\(visitor.name) sees \(member.name) join twice") }
            visitor.events.append("+" + member.name)
            visitor.picture?.insert(member.name)
        case .left(let member):
            visitor.greeted.remove(member.name)
            visitor.events.append("-" + member.name)
            visitor.picture?.remove(member.name)
        case .updated(let member):
            visitor.events.append("=" + member.name + String(decoding: member.data, as: UTF8.self))
        }
    }

    // MARK: Clients

    /// A connection that is in no room.
    func connect(_ name: String, on node: Int, about room: String) -> Visitor {
        let visitor = Visitor(name, node: node, room: room, session: cluster.broker(node).hub.openSession()!)
        visitors[node, default: [:]][visitor.session] = visitor
        return visitor
    }

    @discardableResult
    func visit(
        _ name: String,
        _ room: String,
        on node: Int,
        user: String? = nil,
        info: String = "",
        watches: Bool = false
    )
        -> Visitor
    {
        let visitor = connect(name, on: node, about: room)
        let token = RequestToken(session: visitor.session, command: 1)
        cluster.broker(node).hub.subscribe(token, room: RoomName(room), options: SubscribeOptions(timeout: .endless))
        enter(visitor, user: user, info: info, watches: watches)
        return visitor
    }

    func enter(_ visitor: Visitor, user: String? = nil, info: String = "", watches: Bool = false) {
        time += 1
        let member = PresenceMember(
            client: Array(visitor.name.utf8)[...],
            user: Array((user ?? visitor.name).utf8)[...],
            info: Array(info.utf8)[...],
            since: time
        )
        cluster.broker(visitor.node).hub.enter(
            visitor.session,
            room: RoomName(visitor.room),
            as: member,
            watches: watches
        )
    }

    func close(_ visitor: Visitor) {
        visitors[visitor.node]?[visitor.session] = nil
        cluster.broker(visitor.node).hub.closeSession(visitor.session)
    }

    func ask(_ visitor: Visitor, from: UInt64 = 0, limit: Int = 1000, bytes: Int = .max) {
        let query = PresenceQuery(room: RoomName(visitor.room), from: from, limit: limit, bytes: bytes)
        cluster.broker(visitor.node).hub.presence(RequestToken(session: visitor.session, command: 2), query: query)
    }

    /// Asks at a node, and waits for the answer.
    func page(of room: String, at node: Int, from: UInt64 = 0, limit: Int = 1000, bytes: Int = .max) throws
        -> PresencePage
    {
        let requester = connect("asker", on: node, about: room)
        defer { close(requester) }
        ask(requester, from: from, limit: limit, bytes: bytes)
        for _ in 0..<500 where requester.answers.isEmpty { run(milliseconds: 10) }
        return try #require(requester.answers.first).get()
    }

    func names(in room: String, at node: Int) throws -> [String] { try page(of: room, at: node).names.sorted() }

    // MARK: Faults

    func kill(_ node: Int) {
        disks[node] = cluster.disk(node)
        cluster.kill(node)
        visitors[node] = nil
        _ = cluster.takeEdge(node)
    }

    func revive(_ node: Int) throws { try cluster.revive(node, disks[node] ?? []) }
}

extension PresenceMember {
    var name: String { String(decoding: client, as: UTF8.self) }
}

extension PresencePage {
    var names: [String] { members.map(\.name) }
}
