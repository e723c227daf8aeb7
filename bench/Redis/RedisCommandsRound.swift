import Histogram

/// One round of load on one server, with a number of connections that each have `pipeline` commands in flight.
struct RedisCommandsRound {
    struct Result {
        var rate: Double
        /// The server's processor time per command.
        var cpuMicroseconds: Double
        /// The part of that in the busiest process.
        var busiestMicroseconds: Double
        var latency: Histogram<UInt64>
        var commands: UInt64
        var errors: UInt64
        var generatorCPU: Double
    }

    /// All processes of the server.
    var servers: [ServerProcess]
    var port: UInt16
    var name: String
    /// Encoded batches of `pipeline` commands, which the connections send in turn.
    var batches: [[UInt8]]
    var connections: Int
    var pipeline: Int
    var seconds: Double

    func run() throws -> Result {
        let loop = try LoadLoop()
        defer { loop.closeAll() }
        var latency = LatencySummary.makeHistogram()
        var commands: UInt64 = 0
        var errors: UInt64 = 0
        var waiting = [Int](repeating: 0, count: connections)
        var sentAt = [UInt64](repeating: 0, count: connections)
        var isStopping = false
        var failure: String?

        var next = 0

        func send(_ connection: Connection) {
            connection.output.append(contentsOf: batches[next])
            next = next + 1 == batches.count ? 0 : next + 1
            waiting[connection.tag] = pipeline
            sentAt[connection.tag] = Clock.now()
            loop.markDirty(connection)
        }

        loop.onMessage = { connection, value in
            commands += 1
            if value.first == UInt8(ascii: "-") { errors += 1 }
            waiting[connection.tag] -= 1
            guard waiting[connection.tag] == 0 else { return }
            latency.record(Clock.now() - sentAt[connection.tag])
            if !isStopping { send(connection) }
        }
        loop.onClose = { _ in failure = "the server closed a connection" }
        for tag in 0..<connections { send(try loop.openRedis(port: port, tag: tag)) }

        // The warm-up takes a tenth of the time.
        _ = loop.turn(seconds: seconds / 10) { failure != nil }
        latency = LatencySummary.makeHistogram()
        func serverCPU() -> [UInt64] { servers.map { $0.processorMicroseconds() } }
        let before = (commands, serverCPU(), ownProcessorMicroseconds(), Clock.now())
        _ = loop.turn(seconds: seconds) { failure != nil }
        let done = commands - before.0
        let elapsed = Clock.seconds(since: before.3)
        let cpu = zip(serverCPU(), before.1).map { Double($0 - $1) }
        let own = Double(ownProcessorMicroseconds() - before.2)
        isStopping = true
        _ = loop.turn(seconds: 5) { failure != nil || waiting.allSatisfy { $0 == 0 } }
        if let failure { throw BenchError("\(name): \(failure)") }
        guard done > 0 else { throw BenchError("\(name): no reply in \(seconds) s") }
        return Result(
            rate: Double(done) / elapsed,
            cpuMicroseconds: cpu.reduce(0, +) / Double(done),
            busiestMicroseconds: (cpu.max() ?? 0) / Double(done),
            latency: latency,
            commands: done,
            errors: errors,
            generatorCPU: own / Double(done)
        )
    }
}

/// The commands that redis-benchmark measures, with a thousand keys, and the operations of a cache: a hit, a miss, and
/// a direct read of the record, which is a hash of sixteen fields.
enum RedisWorkload: String, CaseIterable {
    case set = "SET"
    case get = "GET"
    case getMiss = "GET-MISS"
    case direct = "HGETALL"
    case incr = "INCR"
    case lpush = "LPUSH"
    case hset = "HSET"
    case xadd = "XADD"
    case publish = "PUBLISH"
    /// Publishes to stored rooms, which Redis does not have.
    case publishStored = "PUBLISH-STORED"

    private func arguments(_ key: Int, _ value: String) -> [String] {
        switch self {
        case .set: ["SET", "key:\(key)", value]
        case .get: ["GET", "key:\(key)"]
        case .getMiss: ["GET", "nobody:\(key)"]
        case .direct: ["HGETALL", "record:\(key)"]
        case .incr: ["INCR", "counter:\(key)"]
        case .lpush: ["LPUSH", "list:\(key)", value]
        case .hset: ["HSET", "hash:\(key)", "field:\(key % 16)", value]
        case .xadd: ["XADD", "stream:\(key)", "MAXLEN", "~", "1000", "*", "field", value]
        case .publish: ["PUBLISH", ClusterFile.room("channel:\(key)", bestEffort: true), value]
        case .publishStored: ["PUBLISH", "channel:\(key)", value]
        }
    }

    /// The name in reports.
    var label: String {
        switch self {
        case .get: "GET (cache hit)"
        case .getMiss: "GET (cache miss)"
        case .direct: "HGETALL (direct)"
        case .publishStored: "PUBLISH (stored)"
        default: rawValue
        }
    }

    /// True if the RESP server has a performance target for this command.
    var hasTarget: Bool { self != .getMiss && self != .direct && self != .publishStored }

    /// Writes the keys that the read commands need.
    func prepare(port: UInt16, size: Int) throws {
        let value = String(repeating: "x", count: size)
        func command(_ key: Int) -> [String]? {
            switch self {
            case .get: ["SET", "key:\(key)", value]
            case .direct: ["HSET", "record:\(key)"] + (0..<16).flatMap { ["field:\($0)", value] }
            default: nil
            }
        }
        let link = try RedisPipe(port: port, timeoutMilliseconds: 10_000)
        for key in 0..<1000 {
            guard let command = command(key) else { return }
            let reply = try link.call(command).first ?? ""
            guard !reply.hasPrefix("-") else { throw BenchError("\(rawValue) cannot be prepared: \(reply)") }
        }
    }

    /// Returns batches of encoded commands: a thousand, or as many as fit into 64 MiB, but at least four.
    func batches(pipeline: Int, size: Int) -> [[UInt8]] {
        let value = String(repeating: "x", count: size)
        let count = (64 << 20) / (pipeline * max(size, 64))
        return (0..<min(1000, max(4, count))).map { batch in
            var commands = RedisBatch()
            for row in 0..<pipeline { commands.append(arguments((batch * 7919 + row * 104_729) % 1000, value)) }
            return commands.bytes
        }
    }
}
