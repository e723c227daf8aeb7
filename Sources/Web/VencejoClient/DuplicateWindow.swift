import NIOCore
import Primitives

/// The ids of recently received messages. Messages are delivered at least once, and this window is used to drop
/// duplicates. Time is an input.
package struct DuplicateWindow: Sendable {
    private struct Entry: Sendable {
        var id: [UInt8]
        var time: Instant
    }

    /// The maximum number of ids to remember. The oldest are removed first.
    package let capacity: Int
    /// How long an id is remembered.
    package let lifetime: Interval
    /// The number of duplicates found.
    package private(set) var duplicates: UInt64 = 0
    private var known: Set<[UInt8]> = []
    private var order = CircularBuffer<Entry>()

    package init(capacity: Int = 10_000, lifetime: Interval = .seconds(300)) {
        precondition(capacity > 0)
        self.capacity = capacity
        self.lifetime = lifetime
    }

    package var count: Int { order.count }

    /// Returns true if the id is new, and remembers it. Returns false for a duplicate. `now` must not go back. A
    /// message without an id is always new.
    package mutating func isNew(_ id: [UInt8], now: Instant) -> Bool {
        while let oldest = order.first, now - oldest.time > lifetime { forgetOldest() }
        guard !id.isEmpty else { return true }
        guard !known.contains(id) else {
            duplicates += 1
            return false
        }
        if order.count == capacity { forgetOldest() }
        known.insert(id)
        order.append(Entry(id: id, time: now))
        return true
    }

    private mutating func forgetOldest() {
        guard let oldest = order.popFirst() else { return }
        known.remove(oldest.id)
    }
}
