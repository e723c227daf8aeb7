import CPosixShims
import Glibc
import Primitives

/// A thread that can be joined. Its name, which `top -H` shows, can have up to 15 bytes.
package struct WorkerThread: @unchecked Sendable {
    // `@unchecked`: `pthread_t` is just a number on Linux.
    private let thread: pthread_t

    init(name: String, _ body: @escaping @Sendable () -> Void) {
        guard let started = WorkerThread.startIfPossible(name, body) else {
            fatalError("the thread \"\(name)\" could not be started")
        }
        self = started
    }

    private init(thread: pthread_t) { self.thread = thread }

    private static func startIfPossible(_ name: String, _ body: @escaping @Sendable () -> Void) -> WorkerThread? {
        final class Body {
            let run: @Sendable () -> Void
            init(_ run: @escaping @Sendable () -> Void) { self.run = run }
        }
        var thread = pthread_t()
        let named = Body {
            vencejo_name_thread(name)
            body()
        }
        let context = Unmanaged.passRetained(named).toOpaque()
        let code = pthread_create(
            &thread,
            nil,
            { context in
                Unmanaged<Body>.fromOpaque(context!).takeRetainedValue().run()
                return nil
            },
            context
        )
        guard code == 0 else {
            Unmanaged<Body>.fromOpaque(context).release()
            return nil
        }
        return WorkerThread(thread: thread)
    }

    func join() { pthread_join(thread, nil) }

    /// Runs `body` on a thread of its own, and does not wait for it. If the system has no thread left, the caller's is
    /// used.
    package static func start(name: String, _ body: @escaping @Sendable () -> Void) {
        guard let started = WorkerThread.startIfPossible(name, body) else { return body() }
        pthread_detach(started.thread)
    }

    /// Runs `body` on a low-priority thread, and does not wait for it.
    static func startAtLowPriority(_ body: @escaping @Sendable () -> Void) {
        let started = WorkerThread(name: "background") {
            vencejo_give_way()
            body()
        }
        pthread_detach(started.thread)
    }

    /// Runs `body` on a low-priority thread, and returns its result without copying it.
    ///
    /// - Parameter chore: called every 20 ms while waiting.
    static func runAtLowPriority<Result: Sendable>(
        _ body: @escaping @Sendable () -> Result,
        meanwhile chore: () -> Void
    ) -> Result {
        let result = Monitor<Result?>(nil)
        let thread = WorkerThread(name: "background") {
            vencejo_give_way()
            let made = body()
            result.with { value in
                value = made
                return ((), true)
            }
        }
        while true {
            let made = result.wait(until: monotonicNow() + .milliseconds(20)) { value -> Result? in value.take() }
            if let made {
                thread.join()
                return made
            }
            chore()
        }
    }
}
