import CommandKit
import Glibc
import Locks

/// Counts how often the user has asked an import or an export to stop.
final class ImportStop: Sendable {
    private let requests = Lock(0)
    func request() { requests.withLock { $0 += 1 } }
    var count: Int { requests.withLock { $0 } }

    /// Takes Ctrl-C, SIGTERM and a closed terminal for requests, until the task is cancelled.
    func listen() -> Task<Void, Never> {
        // Ctrl-C also ends a reader of the output, such as tee(1), and the work must still be wound up.
        signal(SIGPIPE, SIG_IGN)
        let signals = Interrupts.stream(includingHangup: true)
        return Task { for await _ in signals { request() } }
    }
}
