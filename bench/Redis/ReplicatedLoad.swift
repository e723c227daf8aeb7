/// A command as `redis-benchmark -t` sends it, with a value of 32 bytes.
enum BenchmarkCommand: String, CaseIterable {
    case get = "GET"
    case set = "SET"
    case incr = "INCR"
    case lpush = "LPUSH"
    case hset = "HSET"
    case sadd = "SADD"
    case zadd = "ZADD"

    private static let value = String(repeating: "x", count: 32)

    /// How many different numbers are drawn. Every write has to change something, because Redis neither logs nor
    /// replicates an SADD of an existing member.
    var range: Int { self == .sadd ? 1_000_000_000 : 1000 }

    /// `number` is called for each position that gets a random number.
    func words(_ number: () -> String) -> [String] {
        switch self {
        case .get, .set: [rawValue, "key:\(number())"] + (self == .set ? [Self.value] : [])
        case .incr: [rawValue, "counter:\(number())"]
        case .lpush: [rawValue, "growing", Self.value]
        case .hset: [rawValue, "myhash", "element:\(number())", Self.value]
        case .sadd: [rawValue, "growing", "element:\(number())"]
        case .zadd: [rawValue, "myzset", number(), "element:\(number())"]
        }
    }

    /// Sends one command after the other for `seconds`. They are built beforehand, because a pause between them would
    /// let the servers catch up.
    func timings(seconds: Double, on pipe: RedisPipe) throws -> Timings {
        // An SADD or ZADD that is repeated changes nothing, so there are more of them than one connection can send.
        let count = self == .sadd || self == .zadd ? Int(seconds * 100_000) : range
        let commands = RedisBatch.batches(count: count, size: 1, replyLines: self == .get ? 2 : 1) { _ in
            words { Self.padded(.random(in: 0..<range)) }
        }
        return try Timings(seconds: seconds) { try pipe.exchange(commands[$0 % count]) }
    }

    /// The commands that write the keys which GET reads.
    static var preparation: [RedisBatch] {
        RedisBatch.batches(count: get.range) { number in set.words { padded(number) } }
    }

    /// Deletes the list or set that a round has filled, so that each round starts from the same state.
    static let cleanUp = RedisBatch(["DEL", "growing"])

    /// Writes a number with twelve digits, as redis-benchmark does.
    static func padded(_ number: Int) -> String { String(String(1_000_000_000_000 + number).dropFirst()) }
}

/// How many clients send commands, and what is measured.
enum ReplicatedLoad: String, CaseIterable {
    case single
    case many
    case pipelined

    var title: String {
        switch self {
        case .single: "One connection: p50 in microseconds"
        case .many: "50 connections: commands per second"
        case .pipelined: "50 connections with 16 commands in a pipeline: commands per second"
        }
    }

    /// The goal for Vencejo's figure divided by that of a Redis master.
    func goal(_ command: BenchmarkCommand, at place: ReplicatedStore.Place) -> Bound? {
        switch (self, place) {
        case (.single, .owner): .atMost(command == .get ? 1.2 : 1.6)
        case (.single, .other): .atMost(command == .get ? 2 : 2.2)
        case (.many, .other): .atLeast(1.1)
        case (.pipelined, .other): .atLeast(1.5)
        case (_, .owner): nil
        }
    }

    /// Puts the load on a server for about `seconds`, and returns the figure of the title. `earlier` is the figure of
    /// the last round, which tells how many commands redis-benchmark has to send to take that long.
    func measure(
        _ command: BenchmarkCommand,
        at store: ReplicatedStore,
        seconds: Double,
        earlier: Double?,
        _ use: inout ProcessorUse
    ) throws -> Double {
        let (port, servers) = try store.locate()
        let pipe = try RedisPipe(port: port)
        let figure: Double
        if self == .single {
            figure = try command.timings(seconds: seconds, on: pipe).microseconds(0.5)
        } else {
            let expected = try earlier ?? rate(command, port: port, count: 2000 * depth)
            let count = max(50 * depth, Int(expected * seconds))
            figure = try use.add(count, at: servers) { try rate(command, port: port, count: count) }
        }
        try pipe.exchange(BenchmarkCommand.cleanUp)
        return figure
    }

    private var depth: Int { self == .pipelined ? 16 : 1 }

    private func rate(_ command: BenchmarkCommand, port: UInt16, count: Int) throws -> Double {
        let options = "-P \(depth) -n \(count) -r \(command.range)"
        return try Self.redisBenchmark(port: port, options, command.words { "__rand_int__" })
    }

    /// Runs redis-benchmark with 50 connections, and returns the commands per second.
    static func redisBenchmark(port: UInt16, _ options: String, _ words: [String]) throws -> Double {
        let command = "timeout 300 redis-benchmark -h \(loopbackHost) -p \(port) -c 50 --csv \(options)"
        let output = try SystemTool.run(command.split(separator: " ").map(String.init) + words)
        guard let rate = Self.rate(inCSV: output) else {
            throw BenchError("redis-benchmark reported no rate: \(output)")
        }
        return rate
    }

    /// Reads the second field of the last line. It is "inf" if a run took less than a millisecond.
    static func rate(inCSV output: String) -> Double? {
        let fields = output.split(separator: "\n").last?.split(separator: "\",\"") ?? []
        return fields.dropFirst().first.flatMap { Double($0) }.flatMap { $0.isFinite && $0 > 0 ? $0 : nil }
    }
}
