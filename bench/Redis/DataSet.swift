/// Keys of one type with small values, as applications keep them by the million.
enum DataSet: String, CaseIterable {
    case hashes
    case sortedSets = "sorted-sets"
    case lists
    case integerSets = "integer-sets"
    case wordSets = "word-sets"
    case streams
    case strings

    var label: String {
        switch self {
        case .hashes: "hashes of 5 fields"
        case .sortedSets: "sorted sets of 10"
        case .lists: "lists of 10"
        case .integerSets: "sets of 10 integers"
        case .wordSets: "sets of 8 words"
        case .streams: "streams of 100"
        case .strings: "strings of 16 + 32 bytes"
        }
    }

    func keyCount(scale: Double) -> Int {
        let full: Double = self == .strings ? 3_000_000 : self == .streams ? 2000 : 200_000
        return max(1, Int((full * scale).rounded()))
    }

    /// For strings the goal is in bytes per key. For the others it is a ratio to redis-server.
    var goal: Bound { .atMost(self == .strings ? 85 : self == .streams ? 1 : 0.9) }

    private func key(_ number: Int) -> String {
        switch self {
        case .hashes: "user:\(number)"
        case .sortedSets: "board:\(number)"
        case .lists: "queue:\(number)"
        case .integerSets: "ids:\(number)"
        case .wordSets: "tags:\(number)"
        case .streams: "events:\(number)"
        case .strings: "key:\(BenchmarkCommand.padded(number))"
        }
    }

    /// Returns the command with this number. A stream takes a hundred commands, any other key one.
    func command(_ number: Int) -> [String] {
        switch self {
        case .hashes:
            return [
                "HSET", key(number), "name", "user\(number)", "mail", "user\(number)@example.org",
                "age", "\(number % 100)", "city", "Lisboa", "seen", "\(1_700_000_000 + number)",
            ]
        case .sortedSets: return ["ZADD", key(number)] + (0..<10).flatMap { ["\(number % 1000 + $0)", "member\($0)"] }
        case .lists: return ["RPUSH", key(number)] + (0..<10).map { "job-\(number)-\($0)" }
        case .integerSets: return ["SADD", key(number)] + (0..<10).map { "\(number + 7 * $0)" }
        case .wordSets: return ["SADD", key(number)] + (0..<8).map { "tag\((number + 13 * $0) % 100)" }
        case .streams: return ["XADD", key(number / 100), "*", "user", "user\(number)", "action", "click"]
        case .strings: return ["SET", key(number), "a-value-of-32-bytes-\(BenchmarkCommand.padded(number))"]
        }
    }

    func writes(keys: Int) -> [RedisBatch] {
        let (commands, lines) = self == .streams ? (100 * keys, 2) : (keys, 1)
        return RedisBatch.batches(count: commands, replyLines: lines, command)
    }

    /// Deletes the keys by name, as an application does. FLUSHALL could simply drop whole tables.
    func deletes(keys: Int) -> [RedisBatch] {
        RedisBatch.batches(count: (keys + 99) / 100, size: 10) {
            ["DEL"] + ($0 * 100..<min(keys, $0 * 100 + 100)).map(key)
        }
    }
}
