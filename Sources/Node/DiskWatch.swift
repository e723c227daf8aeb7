import Broker
import CPosixShims
import Glibc
import Locks
import Logging
import Primitives
import Synchronization

/// Combines what the shards of a node observe about its disk into one condition for all of them, because they share one
/// log.
final class DiskWatch: Sendable {
    private struct State {
        /// The condition that each shard last saw, by shard index.
        var seen: [Int: DiskCondition] = [:]
        var space: FreeSpace
        var free = UInt64.max
        var nextLook = Instant.zero
        var wasFull = false
        /// Since when the data directory is not there any more, and why.
        var gone: (since: Instant, reason: String)?
    }

    private let directory: String
    /// The `LOCK` file at the start of the node.
    private let lock: FileBirth?
    /// How long other nodes have to take over the leaderships when the directory is gone.
    private static let farewell = Interval.milliseconds(1500)
    private let state: RankedLock<State>
    /// Asked for each write.
    private let hasGone = Atomic(false)
    private let events: EventLog
    private let logger: Logger

    init(directory: String, minFree: Int, events: EventLog, logger: Logger) {
        self.directory = NodeDirectory.absolute(directory)
        lock = FileBirth(directory + "/LOCK")
        self.events = events
        self.logger = logger
        state = RankedLock(.registry, State(space: FreeSpace(floor: UInt64(max(0, minFree)))))
    }

    /// Records the condition that a shard sees, and returns the condition that holds for all shards.
    func note(_ condition: DiskCondition, of shard: Int, at now: Instant) -> DiskCondition {
        let isDue = state.withLock { state -> Bool in
            guard now >= state.nextLook else { return false }
            state.nextLook = now + .seconds(1)
            return true
        }
        if isDue { lookForDirectory(now) }
        if let gone = state.withLock({ $0.gone }) {
            // No entry that is written here can be found again, so none is acknowledged (`isGone`).
            if now - gone.since >= DiskWatch.farewell { end(gone.reason) }
            return .full
        }
        // Guaranteed messages stop before the disk is full, so that there is space left for the existing data.
        let free = isDue ? vencejo_free_bytes(directory) : nil
        let (worst, change) = state.withLock { state -> (DiskCondition, DiskCondition?) in
            state.seen[shard] = condition
            if let free {
                state.free = free
                state.space.look(free: free)
            }
            let worst = state.space.isLow ? .full : state.seen.values.max() ?? .well
            guard (worst == .full) != state.wasFull else { return (worst, nil) }
            state.wasFull = worst == .full
            return (worst, worst)
        }
        if let change { tell(change) }
        return worst
    }

    /// The data directory was deleted, replaced, restored or unmounted under the running node, or became read-only.
    var isGone: Bool { hasGone.load(ordering: .relaxed) }

    private func lookForDirectory(_ now: Instant) {
        guard let lock, !isGone else { return }
        let found = FileBirth(directory + "/LOCK")
        let reason: String
        if found == nil {
            reason = "was deleted or unmounted"
        } else if found?.isOther(than: lock) == true {
            reason = "was replaced by another one"
        } else if DirectorySeal(directory).isBroken {
            reason = "was written over with other files"
        } else if access(directory, W_OK) != 0, errno == EROFS {
            reason = "is read-only"
        } else {
            return
        }
        let text = "the data directory \(directory) \(reason)"
        state.withLock { $0.gone = (now, text) }
        hasGone.store(true, ordering: .relaxed)
        events.append(kind: "disk", "\(text): this node hands over and ends")
        logger.critical("\(text): nothing is acknowledged here any more, and others take over")
    }

    private func end(_ reason: String) -> Never {
        logger.endProcess(
            "\(reason). Put it back and start the node again; or start it with an empty directory and --join "
                + "HOST:GOSSIP_PORT while most other nodes have theirs. If the data of all nodes are lost, "
                + "`vencejo restore` brings back a backup"
        )
    }

    private func tell(_ condition: DiskCondition) {
        let free = free
        if condition == .full {
            events.append(kind: "disk", "no room for guaranteed messages here, \(free) bytes are free: others own them")
            logger.error(
                "the disk has no room for guaranteed messages: other nodes take this one's partitions",
                metadata: ["free.bytes": "\(free)", "advice": "free space in \(directory), or lower log.min_free_disk"]
            )
        } else {
            events.append(kind: "disk", "there is room for guaranteed messages again, \(free) bytes are free")
            logger.notice("the disk has room again", metadata: ["free.bytes": "\(free)"])
        }
    }

    /// In bytes, at most about a second old.
    var free: UInt64 { state.withLock { $0.free } }
    var hasRoom: Bool { state.withLock { !$0.wasFull } }
}
