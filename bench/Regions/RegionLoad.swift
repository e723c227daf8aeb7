/// Publishes to one cluster on a fixed schedule, and subscribes to all rooms at another. Times count from when a
/// publish was due, so a stall is not hidden.
final class RegionLoad {
    private struct Message {
        let due: UInt64
        var acknowledged: UInt64?
        var delivered: UInt64?
    }

    private let loop: LoadLoop
    private let rate: Double
    private let size: Int
    private let rooms: [[UInt8]]
    private var publishers: [Connection] = []
    private var messages: [Message] = []
    /// For each publisher, the messages by command number.
    private var pending: [[UInt64: Int]] = []
    private var lastOffsets: [UInt64]
    private var subscribed = 0
    private var counts = DeliveryCounts()
    /// Acknowledged messages that the subscriber has not received.
    private var undelivered = 0

    init(to source: VencejoCluster, watching copy: VencejoCluster?, rooms: Int, rate: Int, size: Int) throws {
        let names = (0..<rooms).map { "regions-\($0)" }
        (self.rate, self.size, self.rooms) = (Double(rate), size, names.map { Array($0.utf8) })
        lastOffsets = Array(repeating: 0, count: rooms)
        loop = try LoadLoop()
        loop.onMessage = { [unowned self] connection, payload in
            Scan.forEachLine(payload) { connection.tag < publishers.count ? answered(connection, $0) : pushed($0) }
        }
        let connections = try (source.file.nodes + (copy?.file.nodes.prefix(1) ?? [])).enumerated().map {
            try loop.openWebSocket(host: $1.host, port: $1.gatewayPort, tag: $0)
        }
        publishers = Array(connections.prefix(source.file.nodes.count))
        pending = publishers.map { _ in [:] }
        guard loop.turn(seconds: 20, until: { connections.allSatisfy { $0.state == .ready } }) else {
            throw BenchError("the clients could not connect")
        }
        guard copy != nil else { return }
        for name in names { loop.subscribe(connections[publishers.count], room: name) }
        guard loop.turn(seconds: 20, until: { subscribed == rooms }) else {
            throw BenchError("cannot subscribe at the standby")
        }
    }

    deinit { loop.closeAll() }

    /// Returns the numbers of the messages, once they are answered.
    @discardableResult
    func publish(seconds: Double, orUntil isDone: () -> Bool = { false }) -> Range<Int> {
        let (first, began) = (messages.count, Clock.now())
        let end = first + Int(seconds * rate)
        while messages.count < end, !isDone() {
            let now = Clock.now()
            while case let due = began + UInt64(Double(messages.count - first) / rate * 1e9), due <= now,
                messages.count < end
            {
                let number = messages.count
                messages.append(Message(due: due))
                let (publisher, room) = (publishers[number % publishers.count], rooms[number % rooms.count])
                guard publisher.state == .ready else { continue }
                pending[publisher.tag][loop.publish(publisher, room: room, message: UInt64(number), size: size)] =
                    number
            }
            loop.turn(milliseconds: 1)
        }
        _ = loop.turn(seconds: 15) { publishers.allSatisfy { $0.state != .ready || pending[$0.tag].isEmpty } }
        return first..<messages.count
    }

    /// Keeps the connections open while another load runs.
    func answerPings() { loop.turn(milliseconds: 0) }

    func awaitDelivery() { _ = loop.turn(seconds: 30) { undelivered == 0 } }

    /// In nanoseconds, for the messages that were acknowledged.
    func latencies(_ numbers: Range<Int>) -> [UInt64] {
        messages[numbers].compactMap { message in message.acknowledged.map { $0 - message.due } }
    }

    /// From publish to delivery at the standby, in nanoseconds.
    func lags(_ numbers: Range<Int>) -> [UInt64] {
        messages[numbers].compactMap { message in message.delivered.map { $0 - message.due } }
    }

    var delivery: DeliveryCounts {
        var counts = counts
        counts.lost = UInt64(undelivered)
        return counts
    }

    private func answered(_ publisher: Connection, _ line: UnsafeRawBufferPointer) {
        guard let reply = PublishReply(line), let number = pending[publisher.tag].removeValue(forKey: reply.command),
            case .acknowledged = reply.outcome
        else { return }
        messages[number].acknowledged = Clock.now()
        if messages[number].delivered == nil { undelivered += 1 }
    }

    private func pushed(_ line: UnsafeRawBufferPointer) {
        var position = 0
        guard let number = Payload.next(in: line, &position).map({ Int($0) }), number < messages.count else {
            if Scan.contains("\"subscribe\":", in: line) { subscribed += 1 }
            return
        }
        guard messages[number].delivered == nil else { return counts.duplicated += 1 }
        messages[number].delivered = Clock.now()
        counts.delivered += 1
        if messages[number].acknowledged != nil { undelivered -= 1 }
        let offset = Scan.number(after: "\"offset\":", in: line) ?? 0
        if offset <= lastOffsets[number % rooms.count] { counts.reordered += 1 }
        lastOffsets[number % rooms.count] = offset
    }
}
