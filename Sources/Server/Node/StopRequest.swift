import Admin
import Dispatch
import Glibc
import Logging
import NodeKit

/// A request to stop the node: SIGTERM, SIGINT, the cancellation of its task, or its removal from the cluster. A second
/// signal exits immediately, without waiting for clients.
struct StopRequest: Sendable {
    private let requests: AsyncStream<Void>
    private let continuation: AsyncStream<Void>.Continuation

    /// Installs the signal handlers, unless the node is embedded in a command that handles signals itself.
    init(_ logger: Logger, handlesSignals: Bool = true) async {
        let (requests, continuation) = AsyncStream.makeStream(of: Void.self)
        self.requests = requests
        self.continuation = continuation
        guard handlesSignals else { return }
        let signals = await Signals.stream(SIGTERM, SIGINT)
        // Detached, because it must outlive the caller's task. The cancellation of that task is a request to stop, too.
        Task.detached {
            var isStopping = false
            for await _ in signals {
                if isStopping {
                    logger.warning("stopping at once")
                    LogOutput.standardError.flush(timeout: .milliseconds(100))
                    _exit(1)
                }
                isStopping = true
                continuation.yield()
            }
        }
    }

    func request() { continuation.yield() }

    /// Returns once a stop has been requested, even if that was earlier.
    func requested() async { for await _ in requests { return } }
}
