import CommandKit
import Glibc
import Locks

/// Cleans up when a backup or restore is interrupted, and then exits the process.
package final class BackupInterruption: Sendable {
    private let cleanUp = Lock<(@Sendable () async -> Void)?>(nil)
    private let isInterrupted = Lock(false)

    package init() {}

    /// Handles SIGINT, SIGTERM and SIGHUP from now on. Call it once.
    package func watch() {
        let signals = Interrupts.stream(includingHangup: true)
        Task {
            for await number in signals {
                isInterrupted.withLock { $0 = true }
                if let cleanUp = cleanUp.withLock({ $0 }) { await cleanUp() }
                BackupTarget.abandon()
                _exit(128 + number)
            }
        }
    }

    /// Does not return after an interruption. Call it before reporting an error that the cleanup may have caused.
    package func awaitExit() async { while isInterrupted.withLock({ $0 }) { try? await Task.sleep(for: .seconds(1)) } }

    package func note(_ body: @escaping @Sendable () async -> Void) { cleanUp.withLock { $0 = body } }
}
