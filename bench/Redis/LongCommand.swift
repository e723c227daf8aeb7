/// A command that keeps a server busy for a long time, with the keys that it needs.
enum LongCommand: String, CaseIterable {
    /// Shows how long rooms are silent without a neighbour.
    case ping = "PING"
    case script = "EVAL"
    case keys = "KEYS"
    case union = "SUNIONSTORE"
    case wholeHash = "HGETALL"
    case unlink = "UNLINK"

    /// Iterations of the script's loop for each member. With a million, it stays below the limit of a script's
    /// instructions.
    private static let turns = 30

    func label(members: Int) -> String {
        switch self {
        case .ping: "PING, for comparison"
        case .script: "a script that counts to \(Self.turns * members)"
        case .keys: "KEYS * of \(members) keys"
        case .union: "SUNIONSTORE of \(members) members"
        case .wholeHash: "HGETALL of \(members) fields"
        case .unlink: "UNLINK of a set of \(members)"
        }
    }

    /// The commands that write the keys into an empty store.
    func filling(members: Int) -> [RedisBatch] {
        switch self {
        case .ping, .script, .unlink: []
        case .keys: Self.inParts(["MSET"], 0..<members) { ["key:\($0)", "1"] }
        case .wholeHash: Self.inParts(["HSET", "hash"], 0..<members) { ["field:\($0)", "value"] }
        case .union: Self.set("lower", 0..<members / 2) + Self.set("upper", members / 2..<members)
        }
    }

    /// The commands that let each round begin with the same keys.
    func preparation(members: Int) -> [RedisBatch] {
        switch self {
        case .union: [RedisBatch(["DEL", "union"])]
        case .unlink: Self.set("set", 0..<members)
        case .ping, .script, .keys, .wholeHash: []
        }
    }

    private static func set(_ key: String, _ numbers: Range<Int>) -> [RedisBatch] {
        inParts(["SADD", key], numbers) { ["member:\($0)"] }
    }

    /// Returns short commands, so that the preparation does not disturb the cluster itself.
    private static func inParts(_ head: [String], _ numbers: Range<Int>, _ words: (Int) -> [String]) -> [RedisBatch] {
        stride(from: numbers.lowerBound, to: numbers.upperBound, by: 1000).map {
            RedisBatch(head + ($0..<min(numbers.upperBound, $0 + 1000)).flatMap(words))
        }
    }

    func batch(members: Int) -> RedisBatch {
        switch self {
        case .ping: RedisBatch(["PING"])
        case .script:
            RedisBatch(["EVAL", "local n = 0 for i = 1, \(Self.turns * members) do n = n + 1 end return n", "0"])
        case .keys: RedisBatch(["KEYS", "*"], replyLines: 1 + 2 * members)
        case .union: RedisBatch(["SUNIONSTORE", "union", "lower", "upper"])
        case .wholeHash: RedisBatch(["HGETALL", "hash"], replyLines: 1 + 4 * members)
        case .unlink: RedisBatch(["UNLINK", "set"])
        }
    }
}
