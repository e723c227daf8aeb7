import Locks

/// The distinct patterns across all shards of a node, including subscriptions that are not acknowledged yet.
final class PatternUsage: Sendable {
    private let subscribers = RankedLock(.registry, [[UInt8]: Int]())

    /// Returns false if the pattern is new, and the node has `limit` others.
    func add(_ pattern: [UInt8], limit: Int) -> Bool {
        subscribers.withLock { subscribers in
            guard subscribers.count < limit || subscribers[pattern] != nil else { return false }
            subscribers[pattern, default: 0] += 1
            return true
        }
    }

    func remove(_ pattern: [UInt8]) {
        subscribers.withLock { $0[pattern] = $0[pattern].flatMap { count in count > 1 ? count - 1 : nil } }
    }
}
