/// Publishes stored alerts on schedule at every node, and times their arrival at subscribers on every node. It needs a
/// thread of its own, so that it measures the cluster's queues and not those of the flood's generator.
final class AlertProbe {
    struct Outcome: Sendable {
        /// From the time at which an alert was due to its arrival.
        var latency: LatencySummary
        var expected: Int
        /// Deliveries that did not arrive exactly once. Nothing is retried, so this includes rejected alerts.
        var lost: Int
    }

    static let prefix = "alert:"
    private static let rooms = (0..<8).map { prefix + "\($0)" }

    /// In nanoseconds.
    private let interval: UInt64
    private let loop: LoadLoop
    private var clients: [Connection] = []

    init(ports: [UInt16], rate: Int) throws {
        interval = 1_000_000_000 / UInt64(rate)
        loop = try LoadLoop()
        var missing = ports.count * AlertProbe.rooms.count
        loop.onReady = { [unowned loop] in for room in AlertProbe.rooms { loop.subscribe($0, room: room) } }
        loop.onMessage = { _, bytes in
            Scan.forEachLine(bytes) { if Scan.contains("\"subscribe\"", in: $0) { missing -= 1 } }
        }
        clients = try ports.indices.map { try loop.openWebSocket(port: ports[$0], tag: $0) }
        guard loop.turn(seconds: 30, until: { missing == 0 }) else { throw BenchError("cannot subscribe to alerts") }
    }

    /// Answers pings between runs.
    func poll() { loop.turn(milliseconds: 0) }

    func run(seconds: Double, patience: Double) -> Outcome {
        let (start, count, nodes) = (Clock.now(), Int(UInt64(seconds * 1e9) / interval), clients.count)
        var arrivals = Array(repeating: 0, count: count * nodes)
        var latencies: [UInt64] = []
        loop.onMessage = { [interval] connection, bytes in
            var position = 0
            while let due = Payload.next(in: bytes, &position), due >= start {
                arrivals[Int((due - start) / interval) * nodes + connection.tag] += 1
                latencies.append(Clock.now() - due)
            }
        }
        for number in 0..<count {
            let due = start + UInt64(number) * interval
            while Clock.now() < due { loop.turn(milliseconds: 1) }
            let room = AlertProbe.rooms[number % AlertProbe.rooms.count]
            loop.publish(clients[number % nodes], room: Array(room.utf8), message: due, size: 256)
        }
        _ = loop.turn(seconds: patience) { latencies.count >= arrivals.count }
        return Outcome(
            latency: LatencySummary(nanoseconds: latencies),
            expected: arrivals.count,
            lost: arrivals.count { $0 != 1 }
        )
    }
}
