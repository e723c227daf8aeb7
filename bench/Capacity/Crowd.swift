/// The clients of one generator process. Each subscribes to one stored room, publishes to it in turn, and resumes at
/// another node when it loses its connection. A room's members are spread over the nodes.
///
/// The load is open-loop: a message carries the time at which it was due, so a stalled generator hides no latency.
final class Crowd {
    private struct Client {
        var node: Int
        var connection: Connection?
        /// When it dialled, and later when it asked to subscribe.
        var waitingSince: UInt64 = 0
        var pingedAt: UInt64?
        var isSubscribed = false
        /// Not one optional pair, because reading the offset from it would copy the client at every delivery.
        var epoch = ""
        var offset: UInt64?
        /// When each unanswered publish was due, by its command's number.
        var publishes: [UInt64: UInt64] = [:]
    }

    /// What all members together know of a room.
    private struct Room {
        var epoch: String?
        var head: UInt64 = 0
    }

    /// A phase waits for pings that are older than this.
    private static let pingGrace: UInt64 = 1_000_000_000
    private static let reconnectDelay: ClosedRange<UInt64> = 100_000_000...2_000_000_000
    /// A prime above any number of clients, so that turns jump between rooms and reach everybody.
    private static let stride = 1_000_003
    /// A generator that is behind must still read.
    private static let actionsPerTurn = 256

    private let loop: LoadLoop
    private let number: Int
    private var plan: CrowdPlan
    private var clients: [Client] = []
    private var rooms: [Room] = []
    private var reconnects: [(client: Int, at: UInt64)] = []
    private var nextConnect = Clock.now()
    private var nextPublish = Clock.now()
    private var publisher = 0
    private var tally = CrowdTally()
    private var reportedBytes: UInt64 = 0

    init(number: Int, _ plan: CrowdPlan) throws {
        self.number = number
        self.plan = plan
        loop = try LoadLoop()
        loop.onReady = { [unowned self] in subscribe($0) }
        loop.onClose = { [unowned self] in reconnectLater($0.tag) }
        loop.onMessage = { [unowned self] connection, frame in
            Scan.forEachLine(frame) { if connection.state == .ready { receive($0, on: connection) } }
        }
    }

    func follow(_ next: CrowdPlan) -> CrowdStatus {
        if next.connections != plan.connections { nextConnect = Clock.now() }
        if next.publishRate != plan.publishRate {
            if plan.publishRate > 0, case let now = Clock.now(), now > nextPublish + 1_000_000_000 {
                // The generator has not kept up. Without this, a rate that was never sent could pass.
                tally.published += UInt64(Double(now - nextPublish) / 1e9 * plan.publishRate)
            }
            nextPublish = Clock.now()
        }
        plan = next
        tally.bytes = loop.bytesReceived - reportedBytes
        reportedBytes = loop.bytesReceived
        var status = CrowdStatus(tally: tally)
        tally = CrowdTally()
        let overdue = Clock.now() - Crowd.pingGrace
        // Copying each client would hold up the messages that are being timed.
        for index in clients.indices {
            if clients[index].isSubscribed { status.subscribed += 1 }
            status.publishesInFlight += clients[index].publishes.count
            if clients[index].pingedAt ?? .max < overdue { status.overduePings += 1 }
            guard let offset = clients[index].offset else { continue }
            status.undelivered += rooms[index / plan.roomSize].head - offset
        }
        return status
    }

    /// Runs for 20 ms, and measures one round trip.
    func advance() {
        let start = Clock.now()
        let due = reconnects.filter { $0.at <= start }
        reconnects.removeAll { $0.at <= start }
        for (client, _) in due { dial(client) }
        if let index = clients.indices.randomElement() { ping(index) }
        while case let now = Clock.now(), now < start + 20_000_000 {
            for _ in 0..<Crowd.actionsPerTurn {
                let connects = clients.count < plan.connections && nextConnect <= now
                let publishes = plan.publishRate > 0 && !clients.isEmpty && nextPublish <= now
                guard connects || publishes else { break }
                if connects { addClient() }
                if publishes { publish() }
            }
            loop.turn(milliseconds: 1)
        }
    }

    // MARK: Connecting

    private func room(of client: Int) -> String { "crowd-\(number)-\(client / plan.roomSize)" }

    private func addClient() {
        nextConnect += UInt64(1e9 / plan.connectRate)
        if clients.count.isMultiple(of: plan.roomSize) { rooms.append(Room()) }
        clients.append(Client(node: (number + clients.count) % plan.ports.count))
        dial(clients.count - 1)
    }

    private func dial(_ index: Int) {
        tally.dialled += 1
        clients[index].waitingSince = Clock.now()
        // Several source addresses keep the kernel's search for a free port short.
        let (port, source) = (plan.ports[clients[index].node], UInt8(2 + (7 * number + index % 7) % 250))
        clients[index].connection = try? loop.openWebSocket(port: port, tag: index, source: source)
        if clients[index].connection == nil { reconnectLater(index) }
    }

    private func subscribe(_ connection: Connection) {
        let (index, now) = (connection.tag, Clock.now())
        tally.handshakes.record(now - clients[index].waitingSince)
        clients[index].waitingSince = now
        let position = clients[index].offset.map { (epoch: clients[index].epoch, offset: $0) }
        loop.subscribe(connection, room: room(of: index), after: position)
    }

    private func reconnectLater(_ index: Int) {
        let former = clients[index]
        if let connection = former.connection { loop.close(connection) }
        if former.isSubscribed { tally.closed += 1 }
        let node = plan.ports.indices.filter { $0 != former.node }.randomElement() ?? former.node
        clients[index] = Client(node: node, epoch: former.epoch, offset: former.offset)
        reconnects.append((index, Clock.now() + .random(in: Crowd.reconnectDelay)))
    }

    // MARK: Messages

    private func publish() {
        let due = nextPublish
        nextPublish += UInt64(1e9 / plan.publishRate)
        publisher = (publisher + Crowd.stride) % clients.count
        tally.published += 1
        guard clients[publisher].isSubscribed, let connection = clients[publisher].connection else { return }
        let name = Array(room(of: publisher).utf8)
        let command = loop.publish(connection, room: name, message: due, size: plan.messageSize)
        clients[publisher].publishes[command] = due
    }

    private func ping(_ index: Int) {
        let client = clients[index]
        guard client.isSubscribed, client.pingedAt == nil, let connection = client.connection else { return }
        clients[index].pingedAt = Clock.now()
        connection.lastCommand += 1
        loop.send("{\"id\":\(connection.lastCommand),\"ping\":{}}", on: connection)
    }

    private func receive(_ line: UnsafeRawBufferPointer, on connection: Connection) {
        let (index, now) = (connection.tag, Clock.now())
        if line.starts(with: "{\"push\":".utf8) {
            readPublications(in: line, for: index, at: now)
        } else if !clients[index].isSubscribed {
            guard let epoch = Scan.text(after: "\"epoch\":\"", in: line) else { return reconnectLater(index) }
            join(index, epoch: epoch, offset: Scan.number(after: "\"offset\":", in: line) ?? 0, at: now)
            readPublications(in: line, for: index, at: now)
        } else if let reply = PublishReply(line), let due = clients[index].publishes.removeValue(forKey: reply.command)
        {
            guard case .acknowledged(let offset) = reply.outcome else { return }
            tally.acknowledgements.record(now - due)
            raiseHead(to: offset, for: index)
        } else if !Scan.contains("\"error\":", in: line), let sent = clients[index].pingedAt.take() {
            tally.pings.record(now - sent)
        }
    }

    private func join(_ index: Int, epoch: String, offset head: UInt64, at now: UInt64) {
        let (room, offset) = (index / plan.roomSize, clients[index].offset ?? head)
        clients[index].isSubscribed = true
        clients[index].epoch = epoch
        clients[index].offset = offset
        tally.joined += 1
        tally.subscribes.record(now - clients[index].waitingSince)
        // Offsets of different epochs can match although the members get different messages.
        if rooms[room].epoch ?? epoch == epoch { rooms[room].epoch = epoch } else { tally.foreignEpochs += 1 }
        raiseHead(to: offset, for: index)
    }

    private func readPublications(in line: UnsafeRawBufferPointer, for index: Int, at now: UInt64) {
        var at = 0
        while let due = Payload.next(in: line, &at), let offset = Scan.number(after: "\"offset\":", in: line, from: at),
            let last = clients[index].offset
        {
            // A damaged message counts as lost.
            guard Payload.isWhole(in: line, numberEnd: at, size: plan.messageSize) else { continue }
            guard offset > last else {
                tally.delivery.duplicated += 1
                continue
            }
            tally.delivery += DeliveryCounts(delivered: 1, lost: offset - last - 1)
            tally.messages.record(now - min(now, due))
            clients[index].offset = offset
            raiseHead(to: offset, for: index)
        }
    }

    private func raiseHead(to offset: UInt64, for client: Int) {
        let room = client / plan.roomSize
        rooms[room].head = max(rooms[room].head, offset)
    }
}
