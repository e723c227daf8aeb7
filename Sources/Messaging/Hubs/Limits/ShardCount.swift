/// A shared count that threads can raise to a limit, and not beyond it.
package protocol BoundedCount: SharedCount, Sendable {
    /// Adds one and returns true, unless the count has reached `limit`.
    func increment(upTo limit: Int) -> Bool
}

/// One shard's part of a count whose limit applies to the whole node, however clients are spread over its shards.
package struct ShardCount {
    private let shared: (any BoundedCount)?
    package private(set) var ofShard = 0

    /// - Parameter shared: nil if the shard is on its own.
    package init(partOf shared: (any BoundedCount)?) { self.shared = shared }

    package var ofNode: Int { shared?.value ?? ofShard }

    /// Adds one and returns true, unless the node has reached `limit`.
    package mutating func increment(upTo limit: Int) -> Bool {
        guard shared?.increment(upTo: limit) ?? (ofShard < limit) else { return false }
        ofShard += 1
        return true
    }

    /// Replaces the shard's part, whatever the limit is.
    package mutating func set(to count: Int) {
        if count != ofShard { shared?.add(count - ofShard) }
        ofShard = count
    }

    package mutating func decrement() {
        precondition(ofShard > 0, "a shard releases more than it has counted")
        ofShard -= 1
        shared?.add(-1)
    }
}
