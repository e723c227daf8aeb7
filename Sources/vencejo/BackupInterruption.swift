import Glibc
import Locks

/// Cleans up when a backup or restore is interrupted, and then ends the process.
final class BackupInterruption: Sendable {
    private let cleanUp = Lock<(@Sendable () async -> Void)?>(nil)

    /// Handles SIGINT, SIGTERM and SIGHUP from now on. Call it once.
    func watch() {
        let signals = Interrupts.stream(includingHangup: true)
        Task {
            for await number in signals {
                if let cleanUp = cleanUp.withLock({ $0 }) { await cleanUp() }
                BackupTarget.abandon()
                _exit(128 + number)
            }
        }
    }

    func note(_ body: @escaping @Sendable () async -> Void) { cleanUp.withLock { $0 = body } }
}
