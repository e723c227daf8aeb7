import Hubs
import Synchronization

/// A number that any thread may change.
final class AtomicCount: BoundedCount {
    private let count = Atomic(0)

    var value: Int { count.load(ordering: .relaxed) }

    func increment(upTo limit: Int) -> Bool {
        var seen = value
        while seen < limit {
            let result = count.compareExchange(expected: seen, desired: seen + 1, ordering: .relaxed)
            if result.exchanged { return true }
            seen = result.original
        }
        return false
    }

    func add(_ delta: Int) { count.add(delta, ordering: .relaxed) }
}
