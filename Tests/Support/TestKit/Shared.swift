import Locks

/// A value that a test and its tasks share.
package final class Shared<Value: Sendable>: Sendable {
    private let state: Lock<Value>

    package init(_ value: Value) { state = Lock(value) }

    package var value: Value { state.withLock { $0 } }

    @discardableResult
    package func change<Result: Sendable>(_ body: (inout Value) -> Result) -> Result { state.withLock { body(&$0) } }
}

extension Shared<UInt64> {
    /// Increments the value and returns it.
    package func next() -> UInt64 {
        change {
            $0 += 1
            return $0
        }
    }
}
