import Broker
import Locks
import Logging
import NodeKit
import Primitives
import Synchronization

/// Combines what the shards of a node observe about its disk into one condition for all of them, because they share one
/// log.
package final class DiskWatch: Sendable {
    private struct State {
        /// The condition that each shard last saw, by shard index, unless the disk was well.
        var seen: [Int: DiskCondition] = [:]
        var space: FreeSpace
        var measured: DiskSpace?
        var nextCheck = Instant.zero
        var condition = DiskCondition.well
        var nextSlowWarning = Instant.zero
        /// Consecutive checks that found the directory unreadable.
        var failedChecks = 0
        /// When the data directory was lost, and how.
        var gone: (since: Instant, fault: DirectoryFault)?
    }

    private let directory: String
    /// The `LOCK` file at the start of the node.
    private let lock: FileBirth
    /// How long other nodes have to take over the leaderships when the directory is gone.
    private static let handoverTime = Interval.milliseconds(1500)
    /// A file system error counts as a fault after this many consecutive checks, one second apart.
    private static let failedChecksMax = 5
    private let state: RankedLock<State>
    /// Atomic, because every write reads it.
    private let hasGone = Atomic(false)
    private let events: EventLog
    private let logger: Logger

    package init(directory: NodeDirectory, minFree: Int, events: EventLog, logger: Logger) {
        self.directory = directory.path
        lock = directory.record.lock
        self.events = events
        self.logger = logger
        state = RankedLock(.registry, State(space: FreeSpace(floor: UInt64(max(0, minFree)))))
    }

    /// Records the condition that a shard sees, and returns the condition that holds for all shards.
    package func note(_ condition: DiskCondition, of shard: Int, at now: Instant) -> DiskCondition {
        let isDue = state.withLock { state -> Bool in
            guard now >= state.nextCheck else { return false }
            state.nextCheck = now + .seconds(1)
            return true
        }
        if isDue { checkDirectory(now) }
        if let gone = state.withLock({ $0.gone }) {
            // Entries written here would be lost, so none is acknowledged (`isGone`).
            if now - gone.since >= DiskWatch.handoverTime { end(gone.fault) }
            return .full
        }
        // Guaranteed messages stop before the disk is full, so that there is space left for the existing data.
        let measured = isDue ? DiskSpace.measure(directory) : nil
        let (before, worst) = state.withLock { state -> (DiskCondition, DiskCondition) in
            state.seen[shard] = condition == .well ? nil : condition
            if isDue {
                state.measured = measured
                state.space.look(free: measured?.freeBytes ?? .max)
            }
            let worst = state.space.isLow ? .full : state.seen.values.max() ?? .well
            defer { state.condition = worst }
            return (state.condition, worst)
        }
        if (worst == .full) != (before == .full) { report(worst) }
        if worst == .slow, before != .slow { warnOfSlowness(now) }
        return worst
    }

    /// The data directory was deleted, replaced, restored or unmounted under the running node, or became read-only.
    package var isGone: Bool { hasGone.load(ordering: .relaxed) }

    private func checkDirectory(_ now: Instant) {
        guard !isGone else { return }
        let fault = DirectoryFault.find(in: directory, lock: lock)
        let failedChecks = state.withLock { state in
            if case .unreadable = fault { state.failedChecks += 1 } else { state.failedChecks = 0 }
            return state.failedChecks
        }
        guard let fault else { return }
        let text = "the data directory \(directory) \(fault.cause)"
        if (1..<DiskWatch.failedChecksMax).contains(failedChecks) { return logger.warning("\(text): trying again") }
        state.withLock { $0.gone = (now, fault) }
        hasGone.store(true, ordering: .relaxed)
        events.append(kind: "disk", "\(text): this node hands over and exits")
        logger.critical("\(text): nothing is acknowledged here any more, and others take over")
    }

    private func end(_ fault: DirectoryFault) -> Never {
        logger.endProcess("the data directory \(directory) \(fault.cause). \(fault.remedy)")
    }

    /// At most once a minute, because a slow disk recovers for a moment with every sync that it completes.
    private func warnOfSlowness(_ now: Instant) {
        let isDue = state.withLock { state -> Bool in
            guard now >= state.nextSlowWarning else { return false }
            state.nextSlowWarning = now + .seconds(60)
            return true
        }
        guard isDue else { return }
        let text = "the disk is slow: a write has taken longer than the election timeout, so other nodes take over"
        events.append(kind: "disk", text)
        logger.warning("\(text)", metadata: ["advice": "check the latency and the I/O limits of \(directory)"])
    }

    private func report(_ condition: DiskCondition) {
        let free = self.free
        let path = space?.path ?? directory
        if condition == .full {
            events.append(
                kind: "disk",
                "no disk space for guaranteed messages here, \(free) bytes are free: others own them"
            )
            logger.error(
                "the disk has no space for guaranteed messages: other nodes take this one's partitions",
                metadata: ["free.bytes": "\(free)", "advice": "free space in \(path), or lower log.min_free_disk"]
            )
        } else {
            events.append(kind: "disk", "there is space for guaranteed messages again, \(free) bytes are free")
            logger.notice("the disk has space again", metadata: ["free.bytes": "\(free)"])
        }
    }

    /// At most about a second old. Nil while it is unknown.
    package var space: DiskSpace? { state.withLock { $0.measured } }
    /// In bytes.
    package var free: UInt64 { state.withLock { $0.measured?.freeBytes ?? .max } }
    package var hasSpace: Bool { state.withLock { $0.condition != .full } }
}
