import Primitives

/// What applications ask of a key store. A request is the commands that a client sends before it waits for replies.
enum ApplicationWork: String, CaseIterable {
    case get
    case set
    case pipeline
    case transaction
    case rateLimit = "rate-limit"
    case job
    case streamGroup = "stream-group"
    case mget
    case hgetall
    case zrange
    case largeGet = "large-get"
    case largeSet = "large-set"
    case loneGet = "lone-get"
    case loneSet = "lone-set"

    /// The digests of the scripts.
    struct Scripts {
        let rateLimit: String
        let job: String
    }

    private static let keys = 10_000
    private static let largeKeys = 200
    private static let queues = 4
    private static let small = String(repeating: "v", count: 300)
    private static let large = String(repeating: "v", count: 100_000)

    /// A token bucket.
    private static let rateLimitScript = """
        local bucket, time = KEYS[1], tonumber(ARGV[1])
        local saved = redis.call('HMGET', bucket, 'left', 'at')
        local refill = math.max(0, time - (tonumber(saved[2]) or time)) / 100
        local left = math.min(100, (tonumber(saved[1]) or 100) + refill)
        local granted = left >= 1 and 1 or 0
        redis.call('HSET', bucket, 'left', left - granted, 'at', time)
        redis.call('PEXPIRE', bucket, 60000)
        return {granted, math.floor(left)}
        """
    /// Queues a job, starts it and completes it.
    private static let jobScript = """
        local queue = KEYS[1] .. ':'
        local id = redis.call('INCR', queue .. 'last')
        local settings = cjson.encode({kind = ARGV[1], tries = 3, retry = {policy = 'exponential', after = 1000}})
        redis.call('HSET', queue .. id, 'body', ARGV[2], 'settings', settings)
        redis.call('LPUSH', queue .. 'waiting', id)
        local started = queue .. redis.call('RPOPLPUSH', queue .. 'waiting', queue .. 'running')
        local job = redis.call('HGETALL', started)
        local tries = cjson.decode(redis.call('HGET', started, 'settings')).tries
        redis.call('XADD', queue .. 'log', 'MAXLEN', '~', 1000, '*', 'state', 'completed', 'id', id)
        redis.call('LREM', queue .. 'running', 1, id)
        redis.call('DEL', started)
        return {tries, job}
        """

    var label: String {
        switch self {
        case .get: "GET"
        case .set: "SET of 300 bytes with a TTL"
        case .pipeline: "pipeline of 12 reads and 4 writes"
        case .transaction: "MULTI, INCR, EXPIRE, EXEC"
        case .rateLimit: "a rate limiter's script"
        case .job: "a job queue's script"
        case .streamGroup: "XADD, XREADGROUP"
        case .mget: "MGET of 100 keys"
        case .hgetall: "HGETALL of 50 fields"
        case .zrange: "ZRANGE of 100 members"
        case .largeGet: "GET of 100 KB, 8 clients"
        case .largeSet: "SET of 100 KB, 8 clients"
        case .loneGet: "GET, one client"
        case .loneSet: "SET, one client"
        }
    }

    var connections: Int {
        switch self {
        case .largeGet, .largeSet: 8
        case .loneGet, .loneSet: 1
        default: 50
        }
    }

    /// Writes the keys and loads the scripts that all kinds of work need.
    static func prepare(port: UInt16) throws -> Scripts {
        let link = try RedisPipe(port: port)
        try link.exchange(RedisBatch.batches(count: keys) { ["SET", "text:\($0)", small] })
        for key in 0..<largeKeys {
            var batch = RedisBatch(["SET", "page:\(key)", large])
            batch.append(["HSET", "record:\(key)"] + (0..<50).flatMap { ["field\($0)", "value of \($0)"] })
            batch.append(["ZADD", "board:\(key)"] + (0..<1000).flatMap { ["\(Double($0) * 7.5)", "player\($0)"] })
            try link.exchange(batch)
        }
        try link.exchange(
            RedisBatch.batches(count: queues) { ["XGROUP", "CREATE", "feed:\($0)", "g", "$", "MKSTREAM"] }
        )
        let digests = try [rateLimitScript, jobScript].map { try link.call(["SCRIPT", "LOAD", $0]).first ?? "" }
        return Scripts(rateLimit: digests[0], job: digests[1])
    }

    /// Returns encoded requests for random keys, and the number of commands in each.
    ///
    /// - Parameter last: a command that ends each request.
    func requests(_ scripts: Scripts, last: [String]? = nil) -> (requests: [[UInt8]], commands: Int) {
        var random = Xoshiro256(seed: 1)
        let count = self == .largeSet ? Self.largeKeys : self == .mget ? 1000 : Self.keys
        let requests = (0..<count).map { _ in
            commands(scripts) { Int(random.below(UInt64($0))) } + (last.map { [$0] } ?? [])
        }
        let encoded = requests.map { commands in
            var batch = RedisBatch()
            for command in commands { batch.append(command) }
            return batch.bytes
        }
        return (encoded, requests[0].count)
    }

    private func commands(_ scripts: Scripts, below: (Int) -> Int) -> [[String]] {
        let (key, largeKey, queue) = (below(Self.keys), below(Self.largeKeys), below(Self.queues))
        switch self {
        case .get, .loneGet: return [["GET", "text:\(key)"]]
        case .set: return [["SET", "text:\(key)", Self.small, "EX", "600"]]
        case .loneSet: return [["SET", "text:\(key)", Self.small]]
        case .pipeline:
            return (1...16).map {
                $0 % 4 == 0 ? ["SET", "text:\(below(Self.keys))", Self.small] : ["GET", "text:\(below(Self.keys))"]
            }
        case .transaction: return [["MULTI"], ["INCR", "count:\(key)"], ["EXPIRE", "count:\(key)", "60"], ["EXEC"]]
        case .rateLimit:
            return [["EVALSHA", scripts.rateLimit, "1", "bucket:\(key)", "\(10_000_000 + below(Self.keys))"]]
        case .job: return [["EVALSHA", scripts.job, "1", "queue:\(queue)", "mail", Self.small]]
        case .streamGroup:
            return [
                ["XADD", "feed:\(queue)", "MAXLEN", "~", "1000", "*", "body", Self.small],
                ["XREADGROUP", "GROUP", "g", "c", "COUNT", "1", "NOACK", "STREAMS", "feed:\(queue)", ">"],
            ]
        case .mget: return [["MGET"] + (0..<100).map { _ in "text:\(below(Self.keys))" }]
        case .hgetall: return [["HGETALL", "record:\(largeKey)"]]
        case .zrange: return [["ZRANGE", "board:\(largeKey)", "0", "99", "REV", "WITHSCORES"]]
        case .largeGet: return [["GET", "page:\(largeKey)"]]
        case .largeSet: return [["SET", "page:\(largeKey)", Self.large]]
        }
    }
}
