import DequeModule

/// The names of the keys that `vencejo export --follow` has yet to copy, in the order of their first change. Each name
/// is copied in all databases, because the invalidation messages of `CLIENT TRACKING` do not name the database.
///
/// A key of `largeBytes` or more *rests* after a copy: it is not copied again for a while, so that a large key that
/// changes constantly leaves time for the others. All times are in seconds.
package struct ChangedKeys {
    private static let largeBytes = 1 << 20
    /// After a batch of more bytes than this, `batchSize` is halved. Otherwise it is doubled, up to `batchKeys`.
    private static let batchBytes = 4 << 20
    private static let batchKeys = 512
    /// A large key rests this many times as long as the copy of its batch took, so the key uses at most a fifth of the
    /// export's time.
    private static let restFactor = 4.0

    /// The changed keys that are not known to be large, oldest change first.
    private var queue: Deque<[UInt8]> = []
    /// When each key in `queue` or `resting` first changed.
    private var since: [[UInt8]: Double] = [:]
    /// The large keys, and when each may be copied again.
    private var large: [[UInt8]: Double] = [:]
    /// The large keys that have changed since their last copy. Their rest may be over already.
    private var resting: [[UInt8]] = []
    /// The most keys that `take` returns. Adapts to the values' sizes, which are only known once they are read.
    private var batchSize = 16

    package init() {}

    package var count: Int { since.count }

    /// For how many seconds the oldest change has waited.
    package func lag(at now: Double) -> Double {
        now - ((queue.prefix(1) + resting).compactMap { since[$0] }.min() ?? now)
    }

    package mutating func add(_ key: [UInt8], at now: Double) {
        guard since[key] == nil else { return }
        since[key] = now
        if large[key] == nil { queue.append(key) } else { resting.append(key) }
    }

    /// Removes and returns the keys to copy next, including at most one from `resting`. A key that changes during the
    /// copy can be added again.
    package mutating func take(at now: Double) -> [[UInt8]] {
        var keys: [[UInt8]] = []
        if let row = resting.firstIndex(where: { large[$0, default: 0] <= now }) {
            keys.append(resting.remove(at: row))
        }
        while keys.count < batchSize, let key = queue.popFirst() { keys.append(key) }
        for key in keys { since[key] = nil }
        return keys
    }

    /// Adapts `batchSize` to a batch that was copied between `start` and `end`, and lets its large keys rest.
    ///
    /// - Parameter sizes: the bytes of each key that was copied.
    package mutating func noteCopied(_ sizes: [[UInt8]: Int], from start: Double, to end: Double) {
        let bytes = sizes.values.reduce(0, +)
        batchSize = bytes > ChangedKeys.batchBytes ? max(2, batchSize / 2) : min(ChangedKeys.batchKeys, batchSize * 2)
        for (key, size) in sizes {
            large[key] = size < ChangedKeys.largeBytes ? nil : end + (end - start) * ChangedKeys.restFactor
        }
    }
}
