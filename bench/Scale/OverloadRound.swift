import Histogram

/// More clients connect to one node than it accepts. Redirected clients try the next node, like SDKs with a list of
/// endpoints. When all clients are connected, messages are delivered to all of them.
final class OverloadRound {
    struct Load {
        var clients = 300
        var rooms = 10
        var size = 128
        /// The number of publishes that are not yet delivered to all subscribers.
        var inFlight = 8
        var seconds = 2.0
    }

    struct Result {
        /// The number of clients of each node at the end.
        var clients: [Int]
        /// The number of redirections.
        var redirected: Int
        /// The time from the first connection until all clients were subscribed.
        var seconds: Double
        /// Deliveries per second after that.
        var rate: Double
        /// The time from the publisher's write to each subscriber's read, in nanoseconds.
        var latency: Histogram<UInt64>
        var cpuPerDelivery: Double
        var delivery: DeliveryCounts
    }

    private struct Client {
        var node = 0
        var connection: Connection?
        var isSubscribed = false
        var openAt: UInt64 = 0
        var counter = DeliveryCounter()
    }

    private struct Room {
        var name: String
        var published: UInt64 = 0
        var sentAt = [UInt64](repeating: 0, count: ringSize)
    }

    /// A power of two that is above the maximum number of messages in flight.
    private static let ringSize = 1024
    private static let publisherTag = -1

    private let deployment: Deployment
    private let load: Load
    private var clients: [Client]
    private var rooms: [Room]
    private var redirected = 0
    private var subscribed = 0
    private var delivered: UInt64 = 0
    private var expected: UInt64 = 0
    private var refused = 0
    private var latency = LatencySummary.makeHistogram()
    private var isMeasuring = false

    init(deployment: Deployment, name: String, load: Load) {
        self.deployment = deployment
        self.load = load
        clients = Array(repeating: Client(), count: load.clients)
        rooms = (0..<load.rooms).map { Room(name: "\(name)-\($0)") }
    }

    func run() throws -> Result {
        let loop = try LoadLoop()
        defer { loop.closeAll() }
        loop.onReady = { [unowned self, unowned loop] connection in
            guard connection.tag >= 0 else { return }
            loop.subscribe(connection, room: rooms[connection.tag % rooms.count].name)
        }
        loop.onClose = { [unowned self] in isClosed($0) }
        loop.onMessage = { [unowned self] connection, payload in receive(connection, payload) }
        let begin = Clock.now()
        try connectAll(loop)
        let seconds = Clock.seconds(since: begin)

        // The publisher connects to the last node, because the first one is full.
        let publisher = try loop.openWebSocket(port: deployment.ports.last!, tag: Self.publisherTag)
        guard loop.turn(seconds: 10, until: { publisher.state == .ready }) else {
            throw BenchError("the publisher is not connected")
        }
        isMeasuring = true
        let cpuBefore = deployment.processorMicroseconds()
        let start = Clock.now()
        let deadline = start + UInt64(load.seconds * 1e9)
        while Clock.now() < deadline, refused == 0 {
            while expected < delivered + UInt64(load.inFlight * subscribersPerRoom) { publish(loop, publisher) }
            loop.turn(milliseconds: 20)
        }
        _ = loop.turn(seconds: 5) { self.delivered >= self.expected }
        let elapsed = Clock.seconds(since: start)
        let cpu = Double(deployment.processorMicroseconds() - cpuBefore)
        // Wait a moment for possible duplicates.
        _ = loop.turn(seconds: 0.2) { false }
        guard refused == 0 else { throw BenchError("\(refused) publishes were refused") }
        var delivery = DeliveryCounts()
        for (tag, client) in clients.enumerated() {
            delivery += client.counter.total(through: rooms[tag % rooms.count].published)
        }
        return Result(
            clients: deployment.ports.indices.map { node in clients.count { $0.node == node } },
            redirected: redirected,
            seconds: seconds,
            rate: Double(delivered) / elapsed,
            latency: latency,
            cpuPerDelivery: cpu / max(1, Double(delivered)),
            delivery: delivery
        )
    }

    private var subscribersPerRoom: Int { max(1, load.clients / load.rooms) }

    /// All clients connect to the first node. Returns when all of them are subscribed on some node.
    private func connectAll(_ loop: LoadLoop) throws {
        let deadline = Clock.now() + 60_000_000_000
        while subscribed < clients.count {
            let now = Clock.now()
            guard now < deadline else { throw BenchError("\(subscribed) of \(clients.count) found a node") }
            // Stay below the server's listen backlog.
            for tag in clients.indices where clients[tag].connection == nil && clients[tag].openAt <= now {
                guard loop.opening < 64 else { break }
                clients[tag].connection = try loop.openWebSocket(port: deployment.ports[clients[tag].node], tag: tag)
            }
            loop.turn(milliseconds: 5)
        }
    }

    private func isClosed(_ connection: Connection) {
        guard connection.tag >= 0 else { return }
        if clients[connection.tag].isSubscribed { subscribed -= 1 }
        redirected += 1
        clients[connection.tag].isSubscribed = false
        clients[connection.tag].connection = nil
        clients[connection.tag].node = (clients[connection.tag].node + 1) % deployment.ports.count
        clients[connection.tag].openAt = Clock.now() + 20_000_000
    }

    private func publish(_ loop: LoadLoop, _ publisher: Connection) {
        let room = Int(publisher.lastCommand) % rooms.count
        rooms[room].published += 1
        let number = rooms[room].published
        rooms[room].sentAt[Int(number) & (Self.ringSize - 1)] = Clock.now()
        expected += UInt64(clients.indices.count { $0 % rooms.count == room })
        loop.publish(publisher, room: Array(rooms[room].name.utf8), message: number, size: load.size)
    }

    private func receive(_ connection: Connection, _ payload: UnsafeRawBufferPointer) {
        guard connection.tag >= 0 else {
            if deployment.isRefusal(payload) { refused += 1 }
            return
        }
        let now = Clock.now()
        if !clients[connection.tag].isSubscribed, Scan.contains("\"subscribe\":", in: payload) {
            clients[connection.tag].isSubscribed = true
            subscribed += 1
            return
        }
        let room = connection.tag % rooms.count
        var position = 0
        while let number = Payload.next(in: payload, &position) {
            clients[connection.tag].counter.receive(number)
            delivered += 1
            if isMeasuring { latency.record(now &- rooms[room].sentAt[Int(number) & (Self.ringSize - 1)]) }
        }
    }
}
