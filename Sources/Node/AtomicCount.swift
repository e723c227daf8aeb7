import Hubs
import Synchronization

/// A number that any thread may change.
final class AtomicCount: SharedCount, Sendable {
    private let count = Atomic(0)

    var value: Int { count.load(ordering: .relaxed) }

    func add(_ delta: Int) { count.add(delta, ordering: .relaxed) }
}
