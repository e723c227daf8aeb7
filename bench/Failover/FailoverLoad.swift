import Histogram
import HistoryChecker
import Primitives

/// The nodes that the publishers and subscribers of each room connect to.
struct LoadLayout {
    struct Client: Equatable {
        /// The index of the client's room.
        var room: Int
        var node: Int
    }

    var rooms: [String]
    var publishers: [Client]
    var subscribers: [Client]
    /// If true, a client whose node is gone waits for it. Otherwise, it connects to the next node.
    var isPinned = false
    /// The number of messages that a publisher sends at the same time.
    var burst: UInt64 = 1
    /// The loopback port of a balancer that all clients connect to. `FailoverLoad.gather` brings them to their nodes.
    var balancerPort: UInt16?

    /// One publisher and one subscriber for each room, on neighbouring nodes.
    static func spread(_ rooms: [String], over nodes: Int) -> Self {
        Self(
            rooms: rooms,
            publishers: rooms.indices.map { Client(room: $0, node: $0 % nodes) },
            subscribers: rooms.indices.map { Client(room: $0, node: ($0 + 1) % nodes) }
        )
    }
}

/// The load of the failover benchmarks: open-loop publishers, and subscribers that resume.
final class FailoverLoad {
    let cluster: VencejoCluster
    let layout: LoadLayout
    let roomNumbers: [(name: String, number: UInt32)]
    private let interval: UInt64
    private let size: Int
    private let loop: LoadLoop
    private var publishers: [RoomPublisher] = []
    private var subscribers: [RoomSubscriber] = []

    /// One record for each message. Message numbers start at 1.
    var publishes: [HistoryRecord] = []
    /// The time at which each message was due.
    var due: [UInt64] = []
    /// What the subscribers received, in the order of arrival.
    var observations: [HistoryRecord] = []
    var rooms = SymbolTable()
    var epochs = SymbolTable()
    /// The time from when a message was due until its acknowledgement, in nanoseconds.
    var latency = LatencySummary.makeHistogram()
    var repeats = 0
    var reconnects = 0
    var publishCount: Int { publishes.count }
    private var isPublishing = false
    /// Behind a balancer, by tag: each client's latest connection, whether that leads to the client's node in the
    /// layout, and the last byte of its address.
    private var arrivals: [Int: (connection: Connection, isHome: Bool)] = [:]
    private var sources: [Int: UInt8] = [:]
    private var isGathering = false

    /// The maximum number of unanswered publishes on a connection. Below the server's default limit of 64.
    static let window = 48
    /// The time after which an unanswered publish is retried.
    static let answerTimeout: UInt64 = 2_000_000_000
    /// The time after which a connection that is not ready is replaced by a new one.
    static let openTimeout: UInt64 = 1_000_000_000
    static let retryDelay: UInt64 = 20_000_000
    /// The maximum delay between retries. A publisher that is refused repeatedly retries less and less often, so that
    /// it does not overload a recovering cluster.
    static let longestRetryDelay: UInt64 = 160_000_000

    /// Doubling an array of records stalls the load for tens of milliseconds, which would count as the cluster's pause.
    /// The reserved memory takes no pages until it is used.
    private static let reservedRecords = 1 << 22

    /// `name` is the prefix of the rooms' names.
    convenience init(
        cluster: VencejoCluster,
        name: String = "failover",
        roomCount: Int,
        interval: UInt64,
        size: Int
    ) throws {
        let rooms = (0..<roomCount).map { "\(name)-\($0)" }
        let layout = LoadLayout.spread(rooms, over: cluster.file.nodes.count)
        try self.init(cluster: cluster, layout: layout, interval: interval, size: size)
    }

    init(cluster: VencejoCluster, layout: LoadLayout, interval: UInt64, size: Int) throws {
        self.cluster = cluster
        self.layout = layout
        self.interval = interval
        self.size = size
        loop = try LoadLoop()
        var table = SymbolTable()
        roomNumbers = layout.rooms.map { ($0, table.number(of: $0)) }
        rooms = table
        publishes.reserveCapacity(Self.reservedRecords)
        due.reserveCapacity(Self.reservedRecords)
        observations.reserveCapacity(Self.reservedRecords)
    }

    /// Connects all clients, and waits until every subscriber is subscribed.
    func start() throws {
        for (index, client) in layout.publishers.enumerated() {
            let room = roomNumbers[client.room]
            publishers.append(RoomPublisher(index: index, room: room.name, number: room.number, node: client.node))
        }
        for (index, client) in layout.subscribers.enumerated() {
            let room = roomNumbers[client.room]
            subscribers.append(RoomSubscriber(index: index, room: room.name, number: room.number, node: client.node))
        }
        loop.onReady = { [unowned self] connection in
            if connection.tag >= 0 {
                subscribers[connection.tag].isReady(loop, connection)
            }
        }
        if layout.balancerPort != nil {
            loop.onConnectReply = { [unowned self] connection, reply in
                let tag = connection.tag
                let client = tag >= 0 ? layout.subscribers[tag] : layout.publishers[-tag - 1]
                // The nodes are named n1, n2 and so on.
                let node = Scan.number(after: "\"node\":\"n", in: reply)
                arrivals[tag] = (connection: connection, isHome: node == UInt64(client.node + 1))
            }
        }
        loop.onClose = { [unowned self] connection in
            reconnects += 1
            if connection.tag >= 0 {
                subscribers[connection.tag].isClosed(self, Clock.now())
            } else {
                publishers[-connection.tag - 1].isClosed(self, Clock.now())
            }
        }
        loop.onMessage = { [unowned self] connection, payload in
            let now = Clock.now()
            if connection.tag >= 0 {
                Scan.forEachLine(payload) { subscribers[connection.tag].receive($0, now, self) }
            } else {
                Scan.forEachLine(payload) { publishers[-connection.tag - 1].receive($0, now, self) }
            }
        }
        run(seconds: 30) { self.subscribers.allSatisfy(\.isSubscribed) }
        guard subscribers.allSatisfy(\.isSubscribed) else {
            throw BenchError("\(subscribers.filter { !$0.isSubscribed }.count) subscribers have no position")
        }
        let now = Clock.now()
        for index in publishers.indices {
            // Spread the rooms' publishes evenly over the interval.
            publishers[index].nextDue = now + interval * UInt64(index) / UInt64(publishers.count)
        }
        isPublishing = true
        reconnects = 0
    }

    /// Reconnects clients until the balancer has sent each to its node in the layout.
    func gather() throws {
        isGathering = true
        defer { isGathering = false }
        var missing = 0
        run(seconds: 30) {
            missing = publishers.count + subscribers.count
            for (tag, arrival) in arrivals where arrival.connection.state == .ready {
                if arrival.isHome {
                    missing -= 1
                } else {
                    // nginx chooses by the client's address.
                    sources[tag] = UInt8.random(in: 2...254)
                    loop.fail(arrival.connection)
                }
            }
            return missing == 0
        }
        guard missing == 0 else { throw BenchError("the balancer did not send \(missing) clients to their nodes") }
    }

    /// Returns true if every publisher has had an acknowledgement since `time`.
    func isAcknowledged(since time: Instant) -> Bool {
        publishers.allSatisfy { $0.lastAcknowledged > time.nanoseconds }
    }

    /// Returns true if every client of the node has had an acknowledgement or a message since `time`.
    func isServed(node: Int, since time: Instant) -> Bool {
        for (index, client) in layout.publishers.enumerated() where client.node == node {
            guard publishers[index].lastAcknowledged > time.nanoseconds else { return false }
        }
        for (index, client) in layout.subscribers.enumerated() where client.node == node {
            guard subscribers[index].lastReceived > time.nanoseconds else { return false }
        }
        return true
    }

    /// Runs the load for `seconds`, or until `isOver` returns true.
    func run(seconds: Double, until isOver: () -> Bool) {
        let deadline = Clock.now() + UInt64(seconds * 1e9)
        while case let now = Clock.now(), now < deadline, !isOver() {
            for index in publishers.indices {
                if isPublishing { publishers[index].schedule(now, interval, self) }
                publishers[index].pump(now, self)
            }
            for index in subscribers.indices { subscribers[index].pump(now, self) }
            loop.turn(milliseconds: 1)
        }
    }

    /// Stops publishing, and waits until everything is acknowledged and received.
    func drain() throws {
        isPublishing = false
        run(seconds: 30) { self.publishers.allSatisfy(\.isIdle) }
        // On a starved machine, a subscriber can be silent for seconds while it reconnects.
        let acknowledged = publishes.lazy.filter { $0.outcome == .ok }.map { ($0.room, $0) }
        let newest = Dictionary(acknowledged) { $0.epoch == $1.epoch && $0.offset > $1.offset ? $0 : $1 }
        run(seconds: 30) { self.subscribers.allSatisfy { newest[$0.number].map($0.hasPassed) ?? true } }
        // Duplicates may follow, so wait until nothing has arrived for a second.
        var last = -1
        for _ in 0..<30 where last != observations.count {
            last = observations.count
            run(seconds: 1) { false }
        }
        loop.closeAll()
    }

    func history() -> History {
        var history = History()
        history.rooms = rooms
        history.epochs = epochs
        // Messages that were never sent do not belong to the history.
        history.records = publishes.filter { $0.invoked != .distantFuture } + observations
        return history
    }

    /// Subscribers read to the end, and the configuration has no retention limits, so any gap is an error.
    static func check(_ history: History, _ logs: FinalLogs) -> CheckReport {
        var options = CheckOptions()
        options.sessionsReadToEnd = true
        options.gapPolicy = .belowFloor
        return HistoryChecker.check(history, finalLogs: logs, options: options)
    }

    /// Returns the latencies of the acknowledged publishes that were due in these windows, measured from the due time.
    func latencies(dueIn windows: [Range<UInt64>]) -> LatencySummary {
        let rows = publishes.indices.lazy.filter { row in
            self.publishes[row].outcome == .ok && windows.contains { $0.contains(self.due[row]) }
        }
        return LatencySummary(
            nanoseconds: rows.map { row in
                let (returned, due) = (self.publishes[row].returned.nanoseconds, self.due[row])
                return returned > due ? returned - due : 0
            }
        )
    }

    func open(_ node: Int, tag: Int) -> Connection? {
        if let port = layout.balancerPort {
            // HAProxy chooses in turn, so clients that always come in one order could miss their nodes forever.
            if isGathering, Bool.random() { return nil }
            return try? loop.openWebSocket(port: port, tag: tag, source: sources[tag] ?? 1)
        }
        let place = cluster.file.nodes[node]
        return try? loop.openWebSocket(host: place.host, port: place.gatewayPort, tag: tag)
    }

    /// Closes a connection that does not become ready.
    func abandon(_ connection: Connection) {
        reconnects += 1
        loop.close(connection)
    }

    /// Returns the node that a client tries after its node is gone.
    func next(after node: Int) -> Int { layout.isPinned ? node : (node + 1) % cluster.file.nodes.count }

    func subscribe(_ connection: Connection, _ room: String, after position: (epoch: String, offset: UInt64)?) {
        loop.subscribe(connection, room: room, after: position)
    }

    func unsubscribe(_ connection: Connection, _ room: String) { loop.unsubscribe(connection, room: room) }

    /// Sends message `number`, and returns the command's number.
    func send(_ connection: Connection, _ room: [UInt8], _ number: UInt64) -> UInt64 {
        let index = Int(number) - 1
        if publishes[index].invoked == .distantFuture {
            publishes[index].invoked = Clock.instant()
        } else {
            repeats += 1
        }
        return loop.publish(connection, room: room, message: number, size: size, idempotent: true)
    }

    /// Registers a new message, and returns its number.
    func makeMessage(room: UInt32, publisher: UInt32, due time: UInt64) -> UInt64 {
        let number = UInt64(publishes.count + 1)
        due.append(time)
        publishes.append(
            HistoryRecord(
                invoked: .distantFuture,
                returned: .distantFuture,
                process: publisher,
                kind: .publish,
                room: room,
                // With idempotency keys, the history needs no sequence numbers.
                producer: UInt64(publisher),
                message: number,
                outcome: .info
            )
        )
        return number
    }
}
