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

    /// Enough for work without recursion. Under `ulimit -v`, a stack counts whether or not it is used, and there may be
    /// a thread for every partition.
    private static let smallStack = 512 << 10

    private static func startIfPossible(
        _ name: String,
        hasSmallStack: Bool = false,
        _ body: @escaping @Sendable () -> Void
    ) -> WorkerThread? {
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
        var attributes = pthread_attr_t()
        pthread_attr_init(&attributes)
        defer { pthread_attr_destroy(&attributes) }
        if hasSmallStack { pthread_attr_setstacksize(&attributes, smallStack) }
        let code = pthread_create(
            &thread,
            &attributes,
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

    /// The same at low priority.
    static func startAtLowPriority(hasSmallStack: Bool, _ body: @escaping @Sendable () -> Void) {
        let started = startIfPossible("background", hasSmallStack: hasSmallStack) {
            vencejo_give_way()
            body()
        }
        if let started { pthread_detach(started.thread) } else { body() }
    }

    /// Runs `body` on a low-priority thread with a small stack, and returns its result without copying it.
    ///
    /// - Parameter chore: called every 20 ms while waiting.
    static func runAtLowPriority<Result: Sendable>(
        _ body: @escaping @Sendable () -> Result,
        meanwhile chore: () -> Void
    ) -> Result {
        let result = Monitor<Result?>(nil)
        let thread = startIfPossible("background", hasSmallStack: true) {
            vencejo_give_way()
            let made = body()
            result.with { value in
                value = made
                return ((), true)
            }
        }
        guard let thread else { return body() }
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
