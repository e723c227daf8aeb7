import Broker
import HistoryChecker
import Hubs
import Keys
import Primitives
import Rooms

/// A client's connection to one shard of one node, in one life of the node's process.
final class Connection {
    let number: UInt32
    unowned let node: SimulatedNode
    let shard: Int
    /// The `SimulatedNode.life` in which the connection was opened.
    private let life: UInt32
    private let generation: UInt64?
    /// Requests arrive in the order in which they were sent.
    private var lastArrival = Instant.zero
    /// Nil until the first request arrives.
    private(set) var session: SessionID?
    /// The client has left it, or it broke.
    private(set) var isClosed = false
    private(set) weak var client: Client?

    init(number: UInt32, node: SimulatedNode, shard: Int, client: Client) {
        self.number = number
        self.node = node
        self.shard = shard
        self.client = client
        life = node.life
        generation = node.cluster.primaryGeneration
    }

    /// The cluster has been the primary ever since the connection was opened, so its reads are linearizable.
    var isToPrimary: Bool { generation != nil && generation == node.cluster.primaryGeneration }

    func leave() { isClosed = true }

    /// Sends an event to the node, preserving order. It is dropped if the node's process has exited by then.
    func post(_ event: NodeEvent, after delay: Interval) {
        lastArrival = max(lastArrival, node.cluster.now + delay)
        node.cluster.simulation.schedule(event, at: node, life: life, time: lastArrival)
    }

    func atEdge(after delay: Interval, _ body: @escaping (ShardEdges) -> Void) {
        post(.edge(shard: shard, body), after: delay)
    }

    /// A request has arrived at the node.
    func handle(_ request: (Broker, SessionID) -> Void) {
        guard !isClosed else { return }
        node.cluster.trace.note(8, node.cluster.now.nanoseconds, UInt64(number))
        let broker = node.brokers[shard]
        guard session != nil || broker.knowsCluster else {
            node.cluster.sometimes.note(.refusedAsUnknown)
            return breakOff()
        }
        if session == nil { checkFormation(broker) }
        guard let session = session ?? broker.hub.openSession() else {
            return node.cluster.fail("no session left on node \(node.id)")
        }
        self.session = session
        while node.sessions[shard].count <= Int(session.slot) { node.sessions[shard].append(nil) }
        node.sessions[shard][Int(session.slot)] = self
        request(broker, session)
    }

    /// A primary's node that has never restarted admits clients only at the founders' level, and with agreed settings.
    private func checkFormation(_ broker: Broker) {
        guard node.life == 1, !broker.settings.region.startsAsStandby else { return }
        let level = broker.featureLevel
        // A standby holds its primary back.
        let expected = node.cluster.simulation.clusters.map(\.swarm.firstLevel).min() ?? 0
        if level < expected || broker.control.agreed == nil {
            node.cluster.fail("node \(node.id) admits a client at level \(level), before the cluster has formed")
        }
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
    /// The faults have ended: the client issues no more requests, but those in flight may complete.
    var isStopped = false
    private var nextCommand: UInt64 = 1

    init(_ simulation: Simulation) {
        self.simulation = simulation
        number = simulation.nextClient
        simulation.nextClient += 1
    }

    func draw() -> UInt64 { simulation.clientRandom.next() }

    /// Connects to a running node that is not abandoned. Returns nil if there is none.
    func connect(to cluster: SimulatedCluster? = nil) -> Connection? {
        let candidates = (cluster ?? simulation.chooseCluster()).nodes.filter { $0.isRunning && !$0.isAbandoned }
        guard !candidates.isEmpty else { return nil }
        // A node is new or draining only for a moment, so clients are drawn to it.
        let changing = candidates.filter { $0.isDraining || $0.brokers[0].placement == nil }
        let isDrawn = !changing.isEmpty && simulation.isFaultPhase && simulation.clientRandom.chance(1, in: 2)
        return connect(to: simulation.clientRandom.pick(isDrawn ? changing : candidates))
    }

    func connect(to node: SimulatedNode) -> Connection {
        let shard = simulation.clientRandom.pick(0...node.brokers.count - 1)
        let made = Connection(number: simulation.nextConnection, node: node, shard: shard, client: self)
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
        left.post(.close(left), after: delay)
    }

    /// Sends a request over the connection.
    func request(_ body: @escaping (Broker, SessionID) -> Void) {
        guard let connection, !connection.isClosed else { return }
        connection.post(.request(connection, body), after: simulation.clientRandom.microseconds(20...1500))
    }

    /// Gives up the connection, and all requests in flight on it.
    func moveAway() {
        guard let left = connection else { return }
        left.breakOff()
        left.post(.close(left), after: .microseconds(50))
    }

    func command() -> UInt64 {
        defer { nextCommand += 1 }
        return nextCommand
    }

    func after(_ interval: Interval, _ body: @escaping () -> Void) { simulation.afterRest(interval, body) }

    func record(_ record: HistoryRecord) { simulation.history.records.append(record) }

    func epochNumber(_ epoch: UInt64) -> UInt32 { simulation.history.epochs.number(of: String(epoch, radix: 16)) }

    // MARK: Subclass hooks

    /// Starts the client, some time after the cluster.
    func begin() {}
    func windDown() { isStopped = true }
    /// The final checks are about to begin, and the client is connected to the standby.
    func leaveStandby() { moveAway() }
    /// Checks what must hold in the end, once the primary is quiet. It may wait for that.
    func check(in cluster: SimulatedCluster) {}
    var isIdle: Bool { true }
    /// For error messages.
    var state: String { "" }
    /// Records the operations that are still unanswered at the end of the run.
    func finish() {}
    func disconnected(_ connection: Connection) { if self.connection === connection { self.connection = nil } }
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
