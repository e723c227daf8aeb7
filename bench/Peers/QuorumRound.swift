/// Stored publishes of 128 bytes to 64 rooms, over one RESP or NATS connection. Both answer in order.
struct QuorumRound {
    let rate: Double
    let cpuMicroseconds: Double
    let kernelShare: Double?
    let latency: LatencySummary

    /// Runs the round. Throws unless every publish is acknowledged.
    init(_ target: Deployment, node: Int, count: Int, inFlight: Int) throws {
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
        _ = loop.turn(seconds: 60) {
            while sentAt.count < min(count, latencies.count + inFlight) {
                publish(connection, rooms[sentAt.count % rooms.count], UInt64(sentAt.count), 128)
                sentAt.append(Clock.now())
            }
            return latencies.count == count || failure != nil
        }
        guard latencies.count == count else {
            let (server, reason) = (target.servers[node % target.ports.count], failure ?? "timed out")
            throw BenchError("\(server.name) acknowledged \(latencies.count) of \(count): \(reason)")
        }
        rate = Double(count) * 1e9 / Double(Clock.now() - start)
        (cpuMicroseconds, kernelShare) = (meter.microseconds / Double(count), meter.kernelShare)
        latency = LatencySummary(nanoseconds: latencies)
    }
}
