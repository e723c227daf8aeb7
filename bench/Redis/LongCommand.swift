/// A command that keeps a server busy for long, with the keys that it needs.
enum LongCommand: String, CaseIterable {
    /// Shows how long rooms are silent without a neighbour.
    case ping = "PING"
    case script = "EVAL"
    case keys = "KEYS"
    case union = "SUNIONSTORE"
    case wholeHash = "HGETALL"
    case unlink = "UNLINK"

    /// Turns of the script's loop for each member. With a million, it stays below the limit of a script's instructions.
    private static let turns = 30
    private static let unite = ["SUNIONSTORE", "union", "even", "odd"]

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
        func inParts(_ head: [String], _ numbers: [Int], _ words: (Int) -> [String]) -> [RedisBatch] {
            stride(from: 0, to: numbers.count, by: 1000).map {
                RedisBatch(head + numbers[$0..<min(numbers.count, $0 + 1000)].flatMap(words))
            }
        }
        switch self {
        case .ping, .script: return []
        case .keys: return inParts(["MSET"], Array(0..<members)) { ["key:\($0)", "1"] }
        case .wholeHash: return inParts(["HSET", "hash"], Array(0..<members)) { ["field:\($0)", "value"] }
        case .union, .unlink:
            return ["even", "odd"].enumerated().flatMap { first, key in
                inParts(["SADD", key], Array(stride(from: first, to: members, by: 2))) { ["member:\($0)"] }
            }
        }
    }

    /// The commands that let each round begin with the same keys.
    var preparation: [RedisBatch] {
        switch self {
        case .union: [RedisBatch(["DEL", "union"])]
        case .unlink: [RedisBatch(Self.unite)]
        case .ping, .script, .keys, .wholeHash: []
        }
    }

    func batch(members: Int) -> RedisBatch {
        switch self {
        case .ping: RedisBatch(["PING"])
        case .script:
            RedisBatch(["EVAL", "local n = 0 for i = 1, \(Self.turns * members) do n = n + 1 end return n", "0"])
        case .keys: RedisBatch(["KEYS", "*"], replyLines: 1 + 2 * members)
        case .union: RedisBatch(Self.unite)
        case .wholeHash: RedisBatch(["HGETALL", "hash"], replyLines: 1 + 4 * members)
        case .unlink: RedisBatch(["UNLINK", "union"])
        }
    }
}
