import Glibc
import Histogram

/// One round of the fan-out benchmark on one deployment. The subscribers are spread over its ports.
final class FanoutRound {
    struct Result {
        /// Deliveries per second.
        var rate: Double
        /// The server's processor time per delivery.
        var cpuMicroseconds: Double
        var generatorCPU: Double
        /// The time from the publisher's write to each subscriber's read, in nanoseconds, by the subscriber's port.
        var latencies: [Histogram<UInt64>]
        var delivery: DeliveryCounts
        var refused: Int
        /// The memory of all servers at the end, while all clients are connected.
        var residentBytes: UInt64
        var descriptors: Int
        /// Bytes on the wire, including frame headers.
        var bytesPerDelivery: Double
        /// The kernel's part of `cpuMicroseconds`, from 0 to 1.
        var kernelShare: Double?

        /// The latencies of all ports together.
        var latency: Histogram<UInt64> {
            var sum = LatencySummary.makeHistogram()
            for latency in latencies { sum.add(latency) }
            return sum
        }
    }

    private let backend: Deployment
    private let room: String
    private let subscribers: Int
    private let size: Int
    private let inFlight: Int
    private let messages: Int?
    private let seconds: Double
    /// The index of the port to which the publisher connects.
    private let publisherPort: Int
    private let encoding: Encoding
    private let filler: Payload.Filler

    private static let publisherTag = -1
    /// A power of two that is above the maximum number of messages in flight.
    private static let ringSize = 2048
    private var remaining = [Int](repeating: 0, count: ringSize)
    private var sentAt = [UInt64](repeating: 0, count: ringSize)
    private var counters: [DeliveryCounter]
    private var latencies: [Histogram<UInt64>]
    private var completed = 0
    private var published: UInt64 = 0
    private var isMeasuring = false
    private var subscribed = 0
    private var refused = 0

    init(
        backend: Deployment,
        room: String,
        subscribers: Int,
        size: Int,
        inFlight: Int,
        messages: Int? = nil,
        seconds: Double,
        publisherPort: Int = 0,
        encoding: Encoding = .json,
        filler: Payload.Filler = .letters
    ) {
        self.backend = backend
        self.room = room
        self.subscribers = subscribers
        self.size = size
        self.inFlight = inFlight
        self.messages = messages
        self.seconds = seconds
        self.publisherPort = publisherPort
        self.encoding = encoding
        self.filler = filler
        latencies = backend.ports.map { _ in LatencySummary.makeHistogram() }
        counters = Array(repeating: DeliveryCounter(), count: subscribers)
    }

    func run() throws -> Result {
        let loop = try LoadLoop(usesTLS: backend.usesTLS)
        defer { loop.closeAll() }
        let publisher = try connect(loop)
        loop.onMessage = { [unowned self] connection, payload in receive(connection, payload) }
        let roomBytes = Array(room.utf8)

        // The warm-up creates the room and fills caches and buffers.
        let warmUp = max(20, 2 * inFlight)
        try drive(loop, publisher, roomBytes, until: { self.published >= warmUp }, what: "warm-up")
        let messagesBefore = published
        let meter = ProcessorMeter(backend.servers)
        let ownBefore = ownProcessorMicroseconds()
        let bytesBefore = loop.bytesReceived
        let begin = Clock.now()
        isMeasuring = true
        let deadline = begin + UInt64(seconds * 1e9)
        if let messages {
            try drive(loop, publisher, roomBytes, until: { self.published >= messagesBefore + UInt64(messages) })
        } else {
            try drive(loop, publisher, roomBytes, until: { Clock.now() >= deadline })
        }
        let elapsed = Clock.seconds(since: begin)
        let (cpu, kernelShare) = (meter.microseconds, meter.kernelShare)
        let own = ownProcessorMicroseconds() - ownBefore
        var delivery = DeliveryCounts()
        for counter in counters { delivery += counter.total(through: published) }
        let deliveries = max(1, Double(published - messagesBefore) * Double(subscribers))
        return Result(
            rate: deliveries / elapsed,
            cpuMicroseconds: cpu / deliveries,
            generatorCPU: Double(own) / deliveries,
            latencies: latencies,
            delivery: delivery,
            refused: refused,
            residentBytes: backend.residentBytes(),
            descriptors: backend.descriptorCount(),
            bytesPerDelivery: Double(loop.bytesReceived - bytesBefore) / deliveries,
            kernelShare: kernelShare
        )
    }

    /// Connects the publisher and all subscribers.
    func connect(_ loop: LoadLoop) throws -> Connection {
        var closed = 0
        loop.onClose = { _ in closed += 1 }
        switch backend.wire {
        case .redis, .nats: loop.onMessage = { [unowned self] _, _ in subscribed += 1 }
        case .centrifugo, .nchan:
            loop.onReady = { [unowned self, unowned loop] connection in
                guard connection.tag >= 0 else { return }
                // With Nchan and with events, the request itself subscribes.
                if backend.wire == .nchan || backend.usesEvents {
                    subscribed += 1
                } else {
                    loop.subscribe(connection, room: room)
                }
            }
            loop.onMessage = { [unowned self] _, payload in
                if encoding.isSubscribeReply(payload) { subscribed += 1 } else { refused += 1 }
            }
        }
        for tag in 0..<subscribers {
            _ = try open(loop, port: backend.ports[tag % backend.ports.count], tag: tag)
            // Stay below the server's listen backlog.
            while loop.opening >= 256 { loop.turn(milliseconds: 5) }
            if tag % 128 == 127 { loop.turn(milliseconds: 1) }
        }
        let publisher = try open(loop, port: backend.ports[publisherPort], tag: Self.publisherTag)
        let isUp = loop.turn(seconds: 30) {
            self.subscribed == self.subscribers && publisher.state == .ready || closed > 0 || self.refused > 0
        }
        guard isUp, closed == 0, refused == 0 else {
            throw BenchError(
                "\(room): \(subscribed) of \(subscribers) subscribed, \(closed) closed, \(refused) refused"
            )
        }
        loop.onClose = { [unowned self] _ in refused += 1 }
        return publisher
    }

    /// Opens a connection for the publisher or a subscriber. Where the protocol allows it, also sends the subscription.
    private func open(_ loop: LoadLoop, port: UInt16, tag: Int) throws -> Connection {
        let isPublisher = tag == Self.publisherTag
        switch backend.wire {
        case .centrifugo:
            // A message from an authenticated user would be longer, because it names the sender.
            let user = backend.namesUsers && !isPublisher ? "user\(tag)" : nil
            if backend.usesEvents, !isPublisher {
                return try loop.openEventStream(port: port, tag: tag, room: room, user: user)
            }
            let spoken = isPublisher ? .json : encoding
            return try loop.openWebSocket(port: port, tag: tag, user: user, token: backend.token, encoding: spoken)
        case .nchan:
            let path = (isPublisher ? "/pub/" : "/sub/") + room
            return try loop.openWebSocket(port: port, tag: tag, path: path, encoding: nil)
        case .redis:
            let connection = try loop.openRedis(port: port, tag: tag)
            if !isPublisher { loop.redisSubscribe(connection, room: room) }
            return connection
        case .nats:
            let connection = try loop.openNATS(port: port, tag: tag)
            if !isPublisher { loop.natsSubscribe(connection, room: room) }
            return connection
        }
    }

    /// Keeps `inFlight` messages in flight until `isOver` returns true, and then waits for the last ones.
    private func drive(
        _ loop: LoadLoop,
        _ publisher: Connection,
        _ roomBytes: [UInt8],
        until isOver: () -> Bool,
        what: String = "run"
    ) throws {
        var lastCompleted = completed
        var lastProgress = Clock.now()
        while true {
            let isEnding = isOver()
            if isEnding, completed == Int(published) { return }
            if !isEnding {
                while Int(published) - completed < inFlight, !isOver() { send(loop, publisher, roomBytes) }
            }
            loop.turn(milliseconds: 100)
            let now = Clock.now()
            if completed != lastCompleted {
                lastCompleted = completed
                lastProgress = now
            } else if now - lastProgress > 5_000_000_000 {
                if what == "warm-up" { throw BenchError("\(room): no deliveries, \(refused) publishes refused") }
                // Messages that have not arrived by now are lost. The counters contain them.
                return
            }
        }
    }

    private func send(_ loop: LoadLoop, _ publisher: Connection, _ roomBytes: [UInt8]) {
        published += 1
        let slot = Int(published) & (Self.ringSize - 1)
        remaining[slot] = subscribers
        sentAt[slot] = Clock.now()
        switch backend.wire {
        case .centrifugo: loop.publish(publisher, room: roomBytes, message: published, size: size, filler: filler)
        case .redis: loop.redisPublish(publisher, room: roomBytes, message: published, size: size)
        case .nats: loop.natsPublish(publisher, room: roomBytes, message: published, size: size)
        case .nchan: loop.nchanPublish(publisher, message: published, size: size)
        }
    }

    private func receive(_ connection: Connection, _ payload: UnsafeRawBufferPointer) {
        guard connection.tag >= 0 else {
            if backend.isRefusal(payload) { refused += 1 }
            return
        }
        let now = Clock.now()
        let port = connection.tag % latencies.count
        var payload = payload
        if encoding.isProtobuf {
            // The bytes around the publication's data can have any value, including the payload's marker.
            guard let start = Scan.position(of: "{\"m\":", in: payload, from: 0) else { return }
            payload = UnsafeRawBufferPointer(rebasing: payload[start..<min(start + size, payload.count)])
        }
        var position = 0
        while let number = Payload.next(in: payload, &position) {
            counters[connection.tag].receive(number)
            let slot = Int(truncatingIfNeeded: number) & (Self.ringSize - 1)
            remaining[slot] -= 1
            if remaining[slot] == 0 { completed += 1 }
            if isMeasuring { latencies[port].record(now &- sentAt[slot]) }
        }
    }
}

/// Returns the user and system time of this process in microseconds.
func ownProcessorMicroseconds() -> UInt64 {
    var usage = rusage()
    getrusage(__rusage_who_t(0), &usage)
    let microseconds =
        usage.ru_utime.tv_sec * 1_000_000 + usage.ru_utime.tv_usec + usage.ru_stime.tv_sec * 1_000_000
        + usage.ru_stime.tv_usec
    return UInt64(microseconds)
}
