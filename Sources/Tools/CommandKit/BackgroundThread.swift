import Glibc

/// Runs blocking code on its own thread, because tasks must not block the cooperative thread pool.
package enum BackgroundThread {
    private final class Work: Sendable {
        let body: @Sendable () -> Void
        init(_ body: @escaping @Sendable () -> Void) { self.body = body }
    }

    /// Runs `body` on a new, detached thread.
    package static func detach(_ body: @escaping @Sendable () -> Void) {
        var thread: pthread_t = 0
        let work = Unmanaged.passRetained(Work(body))
        let code = pthread_create(
            &thread,
            nil,
            { raw in
                if let raw { Unmanaged<Work>.fromOpaque(raw).takeRetainedValue().body() }
                return nil
            },
            work.toOpaque()
        )
        // If no thread can be created, `body` runs and blocks here, which is still correct.
        if code == 0 { pthread_detach(thread) } else { work.takeRetainedValue().body() }
    }
}
