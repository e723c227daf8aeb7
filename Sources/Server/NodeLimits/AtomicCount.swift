import Hubs
import Synchronization

/// A number that any thread may change.
package final class AtomicCount: BoundedCount {
    private let count = Atomic(0)

    package init() {}

    package var value: Int { count.load(ordering: .relaxed) }

    package func increment(upTo limit: Int) -> Bool {
        var seen = value
        while seen < limit {
            let result = count.compareExchange(expected: seen, desired: seen + 1, ordering: .relaxed)
            if result.exchanged { return true }
            seen = result.original
        }
        return false
    }

    package func add(_ delta: Int) { count.add(delta, ordering: .relaxed) }
}
