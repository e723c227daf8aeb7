import Histogram

/// The clients of a `RoomLoad` at Vencejo or JetStream. Both answer the publishes of a connection in order.
final class QuorumRound {
    struct Result {
        let rate: Double
        /// Of all servers, for each publish.
        let cpuMicroseconds: Double
        let kernelShare: Double?
        /// What all servers have written to disk, for each publish.
        let diskBytes: Double
        /// Until a subscriber has the message. Without subscribers, until it is acknowledged.
        let latency: LatencySummary
    }

    private struct Publisher {
        let connection: Connection
        let inbox: [UInt8]
        /// A ring with the times of the publishes in flight.
        var sentAt: [UInt64]
        var sent: Int = 0
        var acknowledged: Int = 0
    }

    private let contender: Contender
    private let load: RoomLoad
    private let wire: Deployment.Wire
    private let loop: LoadLoop
    private let rooms: [[UInt8]]
    private var publishers: [Publisher] = []
    private var latency: Histogram<UInt64> = LatencySummary.makeHistogram()
    private var sent: Int = 0
    private var acknowledged: Int = 0
    private var delivered: Int = 0
    private var failure: String?

    /// Connects the clients. Where there is a choice, `node` selects the publishers' server.
    init(_ contender: Contender, _ load: RoomLoad, node: Int) throws {
        let target: Deployment = contender.deployment
        let prefix: String = load.roomSize > 0 ? JetStream.followedPrefix : JetStream.subjectPrefix
        (self.contender, self.load, wire) = (contender, load, target.wire)
        rooms = (0..<load.rooms).map { Array("\(prefix)\($0)".utf8) }
        let heard: String = target.speaksRedis ? prefix : JetStream.republishedPrefix
        let names: [String] = (0..<load.rooms * load.roomSize).map { "\(heard)\($0 % load.rooms)" }
        loop = try Subscribers.connect(to: contender.overWebSocket(node: node + 1), rooms: names)
        // NATS confirms a subscription before its other servers know of it.
        if load.roomSize > 0 { _ = loop.turn(seconds: 0.2) { false } }
        for index in 0..<load.connections {
            let (port, tag): (UInt16, Int) = (target.ports[node % target.ports.count], ~index)
            let connection: Connection =
                if wire == .nats {
                    try JetStream.connect(loop, port: port, tag: tag)
                } else if load.usesHTTP {
                    try loop.openHTTP(port: target.webPorts[node % target.webPorts.count], tag: tag)
                } else {
                    try loop.openRedis(port: port, tag: tag)
                }
            let (inbox, ring) = (JetStream.inbox(of: connection), [UInt64](repeating: 0, count: load.inFlight))
            publishers.append(Publisher(connection: connection, inbox: Array(inbox.utf8), sentAt: ring))
        }
        loop.onClose = { [unowned self] _ in failure = "the server closed a connection" }
        loop.onMessage = { [unowned self] in $0.tag < 0 ? receive(reply: $1, at: ~$0.tag) : receive(push: $1, on: $0) }
    }

    /// Publishes at least `count` messages, for at least `seconds`. Throws unless all are acknowledged and delivered.
    @discardableResult
    func run(count: Int = 1, seconds: Double = 0) throws -> Result {
        latency = LatencySummary.makeHistogram()
        let servers: [ServerProcess] = contender.deployment.servers
        let (first, written): (Int, UInt64) = (sent, contender.deployment.writtenBytes())
        let (meter, start): (ProcessorMeter, UInt64) = (ProcessorMeter(servers), Clock.now())
        let interval: Double = load.rate.map { 1e9 / $0 } ?? 0
        var due: UInt64 { start + UInt64(Double(sent - first) * interval) }
        while failure == nil {
            let now: UInt64 = Clock.now()
            let elapsed: Double = Double(now - start) / 1e9
            let limit: Int = elapsed < seconds ? .max : first + count
            if sent >= limit, acknowledged == sent, delivered == sent * load.roomSize { break }
            if elapsed > seconds + 60 { failure = "timed out" }
            for index in publishers.indices {
                while publishers[index].sent - publishers[index].acknowledged < load.inFlight, sent < limit, due <= now
                { publish(from: index) }
            }
            if sent < limit, due > now { loop.turn(before: due) } else { loop.turn(milliseconds: 20) }
        }
        if let failure {
            let progress: String = "\(acknowledged) of \(sent) acknowledged, \(delivered) delivered"
            throw BenchError("\(contender.name): \(progress): \(failure)")
        }
        let total: Double = Double(sent - first)
        return Result(
            rate: total / Clock.seconds(since: start),
            cpuMicroseconds: meter.microseconds / total,
            kernelShare: meter.kernelShare,
            diskBytes: (Double(contender.deployment.writtenBytes()) - Double(written)) / total,
            latency: LatencySummary(latency)
        )
    }

    /// A message's number is its time, for the subscribers. It has words, because Vencejo compresses its log and a
    /// repeated letter would favour it.
    private func publish(from index: Int) {
        let (connection, room): (Connection, [UInt8]) = (publishers[index].connection, rooms[sent % rooms.count])
        let (now, size): (UInt64, Int) = (Clock.now(), load.size)
        if wire == .nats {
            let inbox: [UInt8] = publishers[index].inbox
            loop.natsPublish(connection, room: room, replyTo: inbox, message: now, size: size, filler: .words)
        } else if load.usesHTTP {
            loop.httpPublish(connection, room: room, message: now, size: size, filler: .words)
        } else {
            loop.redisPublish(connection, room: room, message: now, size: size, filler: .words)
        }
        publishers[index].sentAt[publishers[index].sent % load.inFlight] = now
        publishers[index].sent += 1
        sent += 1
    }

    private func receive(reply: UnsafeRawBufferPointer, at index: Int) {
        let isStored: Bool =
            if wire == .nats {
                JetStream.isSuccess(reply)
            } else {
                load.usesHTTP ? Scan.contains("\"offset\":", in: reply) : reply.first == UInt8(ascii: ":")
            }
        let number: Int = publishers[index].acknowledged
        guard isStored, number < publishers[index].sent else {
            failure = String(decoding: reply, as: UTF8.self)
            return
        }
        if load.roomSize == 0 { latency.record(Clock.now() - publishers[index].sentAt[number % load.inFlight]) }
        publishers[index].acknowledged += 1
        acknowledged += 1
    }

    private func receive(push: UnsafeRawBufferPointer, on connection: Connection) {
        Subscribers.answerPing(in: push, on: connection, of: loop)
        let now: UInt64 = Clock.now()
        var position: Int = 0
        while let sentAt = Payload.next(in: push, &position) {
            latency.record(now &- sentAt)
            delivered += 1
        }
    }
}
