/// One side of a `Comparison`: the keys of a server, of a Redis Cluster, or of an RDB file. Times are in milliseconds
/// since 1970. A side that cannot answer a question throws `Unanswered`.
package protocol ComparedSide: AnyObject {
    /// True for a file, which knows the values of its own `sample` only.
    var isFile: Bool { get }
    /// False if `scan` and `read` know only some of the keys.
    var knowsAllKeys: Bool { get }
    /// False for a server that tells, and replicates, only how long a key has left.
    var hasExactDeadlines: Bool { get }

    /// The side's clock, or nil if it does not tell.
    func time() throws -> Int64?
    /// By database. Empty databases are left out.
    func counts() throws -> [Int: KeyCounts]
    /// About `count` keys, chosen without regard to their names or values.
    func sample(_ database: Int, count: Int) throws -> [[UInt8]]
    /// Calls `take` with pages of keys until it returns false. Returns whether all pages were taken.
    func scan(_ database: Int, _ take: ([[UInt8]]) throws -> Bool) throws -> Bool
    /// Returns nil for each key that does not exist.
    func read(_ keys: [[UInt8]], in database: Int, withValues: Bool) throws -> [KeyState?]
}

/// Why a side cannot answer a question.
package struct Unanswered: Error {
    package let reason: String

    package init(_ reason: String) { self.reason = reason }
}

/// The numbers of keys in a database. A server also counts keys that have expired, until it gets round to them.
package struct KeyCounts: Equatable, Sendable {
    package var keys = 0
    /// The keys that have a deadline.
    package var expiring = 0
    /// The hashes that have fields with deadlines, and may therefore vanish without a deadline of their own.
    var fading = 0

    /// The keys without a deadline.
    var lasting: Int { keys - expiring }

    /// Reads the section `keyspace` of INFO. Empty databases are left out.
    package static func parse(_ text: String) -> [Int: KeyCounts] {
        var counts: [Int: KeyCounts] = [:]
        for line in text.split(whereSeparator: \.isNewline) where line.hasPrefix("db") {
            // The database, keys, expires, avg_ttl, and subexpiry or keys_with_volatile_items.
            let numbers = line.split { !$0.isNumber }.compactMap { Int($0) }
            guard numbers.count >= 3, numbers[1] > 0 else { continue }
            let fading = numbers.count > 4 ? numbers[4] : 0
            counts[numbers[0]] = KeyCounts(keys: numbers[1], expiring: numbers[2], fading: fading)
        }
        return counts
    }

    static func + (left: KeyCounts, right: KeyCounts) -> KeyCounts {
        KeyCounts(
            keys: left.keys + right.keys,
            expiring: left.expiring + right.expiring,
            fading: left.fading + right.fading
        )
    }
}

/// What a side knows about a key.
package struct KeyState {
    /// Larger values are not read, because dumping them would stall a server.
    static let valueBytesMax = 8 << 20

    /// Nil if the key never expires.
    var deadline: Int64?
    /// Nil if the value was not read.
    var value: CopiedValue?
    /// The size of the value that was read.
    var bytes = 0
    /// For a hash whose value was not kept, the latest deadline of a field.
    var lastFieldDeadline: Int64?

    /// Whether the key may have expired by `time`.
    func hasEnded(at time: Int64) -> Bool {
        deadline ?? .max <= time || value?.hasExpired(at: time) ?? (lastFieldDeadline ?? .max <= time)
    }
}
