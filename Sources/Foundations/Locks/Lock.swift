import Glibc

/// A value protected by a pthread mutex, with the interface of the standard library's `Mutex`. The thread sanitizer
/// does not see that `Mutex` synchronizes, because it waits on a futex directly, and so reports data races that do not
/// exist.
///
/// Sendable, because the value is accessed only while the mutex is held.
@usableFromInline package struct Lock<Value>: ~Copyable, @unchecked Sendable {
    @usableFromInline let mutex: UnsafeMutablePointer<pthread_mutex_t>
    @usableFromInline let value: UnsafeMutablePointer<Value>

    @inlinable
    package init(_ value: consuming sending Value) {
        mutex = .allocate(capacity: 1)
        self.value = .allocate(capacity: 1)
        self.value.initialize(to: value)
        guard pthread_mutex_init(mutex, nil) == 0 else { preconditionFailure("cannot create a mutex") }
    }

    @inlinable
    deinit {
        pthread_mutex_destroy(mutex)
        mutex.deallocate()
        value.deinitialize(count: 1)
        value.deallocate()
    }

    /// Runs `body` with the lock held. `body` must be short and must not take the lock again.
    @inlinable
    package borrowing func withLock<Result, E: Error>(
        _ body: (inout sending Value) throws(E) -> sending Result
    ) throws(E) -> sending Result {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        return try body(&value.pointee)
    }
}
