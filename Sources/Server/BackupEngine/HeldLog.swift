import BackupFormat
import ClusterConfiguration
import EventLoops
import Locks
import LogStorage
import Logging
import Primitives

/// The I/O shell of `LogHold`. Replicas truncate their logs through it, so that it can keep what the next incremental
/// backup needs. Thread-safe.
package final class HeldLog: Sendable {
    private static let file = "backup-hold"

    /// Drops are queued under this lock, so that none can follow the replacement of its group's log.
    private let hold: RankedLock<LogHold>
    private let nextReview = RankedLock(.registry, Instant.zero)
    private let budget: Int
    /// Holding log entries never takes the disk's free space below this many bytes.
    private let reserve: Int
    private let writer: LogWriter
    private let logger: Logger

    /// Loads the position of the last backup. If the file is unreadable, nothing is held until the next backup.
    package static func load(from store: LogStore<PosixDisk>, _ configuration: ClusterConfiguration) -> LogHold {
        let lifetime = configuration.log.backupHoldSize == 0 ? 0 : configuration.log.backupHoldTime.milliseconds
        return (try? LogHold(lifetime: lifetime, decoding: store.readMeta(file) ?? [])) ?? LogHold(lifetime: lifetime)
    }

    package init(_ hold: LogHold, _ configuration: ClusterConfiguration, _ writer: LogWriter, _ logger: Logger) {
        self.hold = RankedLock(.registry, hold)
        self.writer = writer
        budget = configuration.log.backupHoldSize
        reserve = max(2 * configuration.log.minFreeDisk, 64 << 20)
        self.logger = logger
    }

    package func drop(_ group: GroupID, below: LogIndex) {
        hold.withLock { if let drop = $0.request(group, below: below, at: WallClock.now()) { execute([drop]) } }
    }

    /// Purges the log whatever backups would need. Calls `done`, on any thread, with whether that is complete.
    package func purge(_ group: GroupID, below: LogIndex, _ done: @escaping @Sendable (Bool) -> Void) {
        guard hold.withLock({ $0.release(group, below: below, at: WallClock.now()) }) else { return done(false) }
        writer.purge(group: group, below: below) { done((try? $0.get()) == true) }
    }

    /// Call this before the group's log is replaced or discarded.
    package func forget(_ group: GroupID) { hold.withLock { $0.forget(group) } }

    func beginCut(behind commits: [GroupID: LogIndex]) {
        hold.withLock { $0.beginCut(behind: commits, at: WallClock.now()) }
    }

    func noteStored(_ kind: LogHold.Kind) {
        hold.withLock { hold in
            hold.noteStored(kind)
            writer.writeMeta(HeldLog.file, hold.encoded()) { [logger] result in
                guard case .failure(let error) = result else { return }
                logger.warning("the position of the last backup was not saved", metadata: ["reason": "\(error)"])
            }
        }
    }

    func trim(_ replica: inout Checkpoint.Group) { hold.withLock { $0.trim(&replica) } }

    /// Once a second, drops what no backup needs any more, and what exceeds the budget.
    package func tick(_ now: Instant, freeBytes: @autoclosure () -> UInt64) {
        guard nextReview.withLock({ $0 <= now }) else { return }
        nextReview.withLock { $0 = now + .seconds(1) }
        let free = Int(min(freeBytes(), 1 << 60))
        let released = hold.withLock { hold in
            execute(hold.review(at: WallClock.now()))
            let sizes = Dictionary(
                uniqueKeysWithValues: hold.held.map { ($0.group, writer.bytes(of: $0.group, in: $0.entries)) }
            )
            let space = sizes.values.reduce(free - reserve, +)
            let drops = hold.shrink(to: max(0, min(budget, space)), sizes: sizes)
            execute(drops)
            return drops
        }
        guard !released.isEmpty else { return }
        logger.warning(
            "no space to hold the log for the next incremental backup, which will copy these partitions in full",
            metadata: [
                "partitions": "\(released.map(\.group))",
                "advice": "back up more often, raise log.backup_hold_size, or free disk space",
            ]
        )
    }

    private func execute(_ drops: [LogHold.Drop]) {
        for drop in drops { writer.dropLog(group: drop.group, below: drop.below) { _ in } }
    }
}
