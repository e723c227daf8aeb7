import Locks

/// Runs work on a separate thread, so that the load continues.
final class BackgroundTask<Value: Sendable>: Sendable {
    private let outcome = Lock<Result<Value, BenchError>?>(nil)

    init(_ body: @escaping @Sendable () throws -> Value) {
        startThread { [self] in
            let result: Result<Value, BenchError>
            do {
                result = .success(try body())
            } catch {
                result = .failure(error as? BenchError ?? BenchError("\(error)"))
            }
            outcome.withLock { $0 = result }
        }
    }

    var isDone: Bool { outcome.withLock { $0 != nil } }

    /// Returns the result. The task must be done.
    func value() throws -> Value {
        guard let outcome = outcome.withLock({ $0 }) else { throw BenchError("still running") }
        return try outcome.get()
    }

    /// Sleeps until the task is done, and returns its result.
    func wait() throws -> Value {
        Clock.wait(every: 2) { isDone }
        return try value()
    }

    /// Continues the load until the task is done, and returns its result.
    func wait(_ load: FailoverLoad, seconds: Double = 60) throws -> Value {
        load.run(seconds: seconds) { isDone }
        return try value()
    }
}
