import Broker
import HistoryChecker
import Hubs
import Keys
import Primitives
import Rooms

/// A client's connection to one shard of one node, in one life of the node's process.
final class Connection {
    let number: UInt32
    let node: Int
    let shard: Int
    /// The `SimulatedNode.life` in which the connection was opened.
    let life: UInt32
    /// Requests arrive in the order in which they were sent.
    private var lastArrival = Instant.zero
    /// Nil until the first request arrives.
    var session: SessionID?
    /// The client has left it, or it broke.
    private(set) var isClosed = false
    private(set) weak var client: Client?

    init(number: UInt32, node: Int, shard: Int, life: UInt32, client: Client) {
        self.number = number
        self.node = node
        self.shard = shard
        self.life = life
        self.client = client
    }

    func leave() { isClosed = true }

    /// The arrival time of a request sent now with this delay, preserving order.
    func arrival(after delay: Interval, now: Instant) -> Instant {
        lastArrival = max(lastArrival, now + delay)
        return lastArrival
    }

    func breakOff() {
        guard !isClosed else { return }
        isClosed = true
        client?.disconnected(self)
    }
}

/// A client: one logical process across all its connections. Requests are delayed. Replies and messages arrive
/// immediately, and the client reacts later.
class Client {
    unowned let simulation: Simulation
    /// The checker's process number.
    let number: UInt32
    var connection: Connection?
    private var nextCommand: UInt64 = 1

    init(_ simulation: Simulation) {
        self.simulation = simulation
        number = UInt32(simulation.clients.count + 1)
    }

    func draw() -> UInt64 { simulation.clientRandom.next() }

    /// Connects to a running node that clients may use, preferring a different one. Returns nil if there is none.
    func connect() -> Connection? {
        let candidates = simulation.core.filter {
            simulation.nodes[$0].isRunning && !simulation.nodes[$0].isAbandoned
        }
        guard !candidates.isEmpty else { return nil }
        let node = simulation.nodes[simulation.clientRandom.pick(candidates)]
        let made = Connection(
            number: simulation.nextConnection,
            node: node.index,
            shard: Int(simulation.clientRandom.below(UInt64(node.brokers.count))),
            life: node.life,
            client: self
        )
        simulation.nextConnection += 1
        node.connections.append(made)
        connection = made
        return made
    }

    /// Closes the connection. The server notices immediately or after a delay.
    func disconnect(isAbrupt: Bool) {
        guard let left = connection else { return }
        connection = nil
        left.leave()
        let delay: Interval = isAbrupt ? .milliseconds(simulation.clientRandom.pick(100...800)) : .microseconds(50)
        post(.close(left), over: left, after: delay)
    }

    /// Sends a request over the connection.
    func request(_ body: @escaping (Broker, SessionID) -> Void) {
        guard let connection, !connection.isClosed else { return }
        post(.request(connection, body), over: connection, after: simulation.clientRandom.microseconds(20...1500))
    }

    private func post(_ event: NodeEvent, over connection: Connection, after delay: Interval) {
        let arrival = connection.arrival(after: delay, now: simulation.now)
        simulation.queue.push(.node(connection.node, life: connection.life, event), at: arrival)
    }

    func command() -> UInt64 {
        defer { nextCommand += 1 }
        return nextCommand
    }

    func after(_ interval: Interval, _ body: @escaping () -> Void) { simulation.after(interval, body) }

    func record(_ record: HistoryRecord) { simulation.history.records.append(record) }

    func epochNumber(_ epoch: UInt64) -> UInt32 { simulation.history.epochs.number(of: String(epoch, radix: 16)) }

    // MARK: Subclass hooks

    /// Starts the client, some time after the cluster.
    func begin() {}
    /// Stops issuing requests. Those in flight may complete.
    func windDown() {}
    var isIdle: Bool { true }
    /// For error messages.
    var state: String { "" }
    /// Records the operations that are still unanswered at the end of the run.
    func finish() {}
    func disconnected(_ connection: Connection) {}
    func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {}
    /// Returns the offset at which the connection's queue was full; nil when everything was taken.
    func subscribed(_ command: UInt64, _ result: Result<SubscribeResult, RequestError>) -> UInt64? { nil }
    func history(_ command: UInt64, _ result: Result<HistoryResult, RequestError>) {}
    /// Returns the first offset that the connection's queue had no space for; nil when everything was taken.
    func receive(_ room: RoomName, _ publications: [Publication]) -> UInt64? { nil }
    func gap(_ gap: Gap) {}
    func resubscribe() {}
    func keys(_ command: UInt64, _ result: Result<KeyOutcome, RequestError>) {}
}

extension Simulation {
    func request(_ connection: Connection, _ body: (Broker, SessionID) -> Void, at node: SimulatedNode) {
        guard !connection.isClosed else { return }
        trace.note(8, now.nanoseconds, UInt64(connection.number))
        let broker = node.brokers[connection.shard]
        if connection.session == nil {
            guard let session = broker.hub.openSession() else { return fail("no session left on node \(node.id)") }
            connection.session = session
            while node.sessions[connection.shard].count <= Int(session.slot) {
                node.sessions[connection.shard].append(nil)
            }
            node.sessions[connection.shard][Int(session.slot)] = connection
        }
        if let session = connection.session { body(broker, session) }
    }

    private func client(_ session: SessionID, _ shard: Int, _ node: SimulatedNode) -> Client? {
        guard Int(session.slot) < node.sessions[shard].count,
            let connection = node.sessions[shard][Int(session.slot)],
            connection.session == session, !connection.isClosed, let client = connection.client,
            client.connection === connection
        else { return nil }
        return client
    }

    /// Hands one directive to the client that it is for.
    func edge(_ directive: EdgeDirective, shard: Int, at node: SimulatedNode) {
        switch directive {
        case .published(let token, let result):
            trace.note(9, now.nanoseconds, token.command)
            client(token.session, shard, node)?.published(token.command, result)
        case .subscribed(let token, _, let result):
            trace.note(10, now.nanoseconds, token.command)
            guard let client = client(token.session, shard, node) else { return }
            if let full = client.subscribed(token.command, result), case .success(let answer) = result {
                sometimes.note(.subscriberPaused)
                node.brokers[shard].hub.pause(token.session, answer.room, nextOffset: full)
            }
        case .history(let token, _, let result):
            trace.note(11, now.nanoseconds, token.command)
            client(token.session, shard, node)?.history(token.command, result)
        case .broadcast(let room, let publication):
            let broker = node.brokers[shard]
            let name = broker.hub.roomName(of: room)
            trace.note(12, now.nanoseconds, publication.offset)
            for slot in broker.hub.liveSubscribers(of: room) {
                // Browsers have sessions, too.
                guard Int(slot) < node.sessions[shard].count, let connection = node.sessions[shard][Int(slot)],
                    let session = connection.session
                else { continue }
                receive(session, room, name, [publication], shard, node)
            }
        case .publications(let session, let room, let publications):
            trace.note(13, now.nanoseconds, publications.first?.offset ?? 0)
            receive(session, room, node.brokers[shard].hub.roomName(of: room), publications, shard, node)
        case .gap(let session, _, let gap):
            trace.note(14, now.nanoseconds, gap.to)
            client(session, shard, node)?.gap(gap)
        case .resubscribe(let session, _): client(session, shard, node)?.resubscribe()
        case .keys(let token, let result):
            trace.note(15, now.nanoseconds, token.command)
            client(token.session, shard, node)?.keys(token.command, result)
        case .served(let ticket, let reply):
            trace.note(16, now.nanoseconds, ticket)
            let waiting = node.connections.first {
                $0.shard == shard && !$0.isClosed && ($0.client as? KeyClient)?.waits(by: ticket) == true
            }
            (waiting?.client as? KeyClient)?.served(ticket, reply)
        case .presenceChanged(_, let events, let sessions):
            trace.note(40, now.nanoseconds, UInt64(events.count))
            for session in sessions { (client(session, shard, node) as? Visitor)?.take(events) }
        case .presenceAnswered(let token, let result): (client(token.session, shard, node) as? Visitor)?.take(result)
        case .channels(let token, let result): (client(token.session, shard, node) as? TableUser)?.take(result)
        case .received, .keysChanged, .patternSubscribed, .patternMessage, .roster: break
        }
    }

    private func receive(
        _ session: SessionID,
        _ room: HubRoomID,
        _ name: RoomName,
        _ publications: [Publication],
        _ shard: Int,
        _ node: SimulatedNode
    ) {
        guard let client = client(session, shard, node), let full = client.receive(name, publications) else { return }
        sometimes.note(.subscriberPaused)
        node.brokers[shard].hub.pause(session, room, nextOffset: full)
    }

    func hasPublishInFlight(_ partition: PartitionID) -> Bool {
        clients.contains { ($0 as? Publisher)?.isWaiting(for: partition) == true }
    }
}
