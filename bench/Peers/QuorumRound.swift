/// Stored publishes to 64 rooms, over one RESP or NATS connection. Both answer in order.
struct QuorumRound {
    let rate: Double
    let cpuMicroseconds: Double
    let kernelShare: Double?
    let latency: LatencySummary

    /// Runs the round, with at least `count` publishes and `seconds`. Throws unless every publish is acknowledged.
    init(_ target: Deployment, node: Int, count: Int, inFlight: Int, size: Int = 128, seconds: Double = 0) throws {
        let (loop, port, isRedis) = (try LoadLoop(), target.ports[node % target.ports.count], target.speaksRedis)
        let connection = try isRedis ? loop.openRedis(port: port, tag: 0) : JetStream.connect(loop, port: port)
        // In NATS, the subject for the reply follows the message's own.
        let rooms = (0..<64).map {
            Array("\(JetStream.subjectPrefix)\($0)\(isRedis ? "" : " " + JetStream.inbox)".utf8)
        }
        let publish = isRedis ? loop.redisPublish : loop.natsPublish
        var sentAt: [UInt64] = []
        var latencies: [UInt64] = []
        var failure: String?
        loop.onClose = { _ in failure = "the server closed the connection" }
        loop.onMessage = { _, reply in
            if latencies.count < sentAt.count, isRedis ? !target.isRefusal(reply) : JetStream.isSuccess(reply) {
                latencies.append(Clock.now() - sentAt[latencies.count])
            } else {
                failure = String(decoding: reply, as: UTF8.self)
            }
        }
        let (meter, start) = (ProcessorMeter(target.servers), Clock.now())
        let isComplete = loop.turn(seconds: seconds + 60) {
            let limit = Clock.seconds(since: start) < seconds ? Int.max : count
            while sentAt.count < min(limit, latencies.count + inFlight) {
                // Vencejo compresses its log, so a repeated letter would favour it.
                publish(connection, rooms[sentAt.count % rooms.count], UInt64(sentAt.count), size, .words)
                sentAt.append(Clock.now())
            }
            return latencies.count == sentAt.count || failure != nil
        }
        guard isComplete, failure == nil else {
            let (server, reason) = (target.servers[node % target.ports.count], failure ?? "timed out")
            throw BenchError("\(server.name) acknowledged \(latencies.count) of \(sentAt.count): \(reason)")
        }
        rate = Double(sentAt.count) / Clock.seconds(since: start)
        cpuMicroseconds = meter.microseconds / Double(sentAt.count)
        kernelShare = meter.kernelShare
        latency = LatencySummary(nanoseconds: latencies)
    }
}
