import Locks
import Synchronization

/// A counter for many threads without locks. If only one shard counts, use a plain integer of the shard and publish it
/// with `Published`.
@usableFromInline package final class SharedCounter: Sendable {
    @usableFromInline let count = Atomic<UInt64>(0)

    @inlinable package init() {}

    @inlinable package func increment(by amount: UInt64 = 1) { count.wrappingAdd(amount, ordering: .relaxed) }

    /// Includes at least every increment that this thread made before the call.
    @inlinable package var value: UInt64 { count.load(ordering: .relaxed) }
}

/// A shard's statistics, copied about once a tick, so that other threads can read a consistent set without accessing
/// the shard.
@usableFromInline package final class Published<Value: Sendable>: Sendable {
    @usableFromInline let latest: RankedLock<Value>

    @inlinable package init(_ value: Value) { latest = RankedLock(.metrics, value) }

    @inlinable package func store(_ value: Value) { latest.withLock { $0 = value } }

    /// Changes the value in place. `change` must be short and must not call other code.
    @inlinable package func update(_ change: (inout Value) -> Void) { latest.withLock { change(&$0) } }

    @inlinable package func load() -> Value { latest.withLock { $0 } }
}
