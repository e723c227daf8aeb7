import Glibc
import NodeKit

/// SIGHUP: an operator asks the process to reload its configuration (`systemctl reload`, `kill -HUP`), or its terminal
/// was closed.
package enum Hangup: Sendable {
    case reload
    case terminalClosed

    /// Yields an element for each SIGHUP from now on. A process that was started with SIGHUP ignored, as by nohup(1),
    /// is meant to outlive its terminal, and only reloads.
    package static func stream() async -> AsyncStream<Hangup> {
        let (stream, continuation) = AsyncStream.makeStream(of: Hangup.self)
        var action = sigaction()
        sigaction(SIGHUP, nil, &action)
        let isIgnored = unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self) == 1
        let needsTerminal = hasTerminal && !isIgnored
        let signals = await Signals.stream(SIGHUP)
        Task.detached {
            for await _ in signals { continuation.yield(needsTerminal && !hasTerminal ? .terminalClosed : .reload) }
        }
        return stream
    }

    private static var hasTerminal: Bool {
        let descriptor = open("/dev/tty", O_RDONLY | O_NOCTTY | O_CLOEXEC)
        if descriptor >= 0 { close(descriptor) }
        return descriptor >= 0
    }
}
