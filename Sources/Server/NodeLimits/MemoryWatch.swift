import EventLoops
import Locks
import Logging
import NodeKit
import Primitives

/// Notices when the node's memory is almost full. Its replicas of Redis keys grow with every write, wherever their
/// owner is, so all nodes then refuse commands that need memory.
package final class MemoryWatch: Sendable {
    private struct State {
        var nextCheck = Instant.zero
        var isShort = false
        var roomForKeys = UInt64.max
        /// The bytes of each shard's largest partition of keys.
        var keyspaces: [Int: UInt64] = [:]
    }

    private let state = RankedLock(.registry, State())
    private let events: EventLog
    private let logger: Logger

    package init(events: EventLog, logger: Logger) {
        self.events = events
        self.logger = logger
    }

    /// Checks at most once a second, or more often when memory is low. A sleeping shard allocates nothing, so
    /// it waits several seconds longer.
    package func isShort(at now: Instant, shard: Int, largestKeyspace: Int, isAsleep: Bool = false) -> Bool {
        let isDue = state.withLock { state -> Bool in
            state.keyspaces[shard] = UInt64(largestKeyspace)
            guard now >= state.nextCheck + .seconds(isAsleep && !state.isShort ? 9 : 0) else { return false }
            state.nextCheck = now + .seconds(1)
            return true
        }
        guard isDue else { return state.withLock { $0.isShort } }
        let headroom = MemoryHeadroom.measure()
        let (isShort, hasChanged) = state.withLock { state -> (Bool, Bool) in
            let largest = state.keyspaces.values.max() ?? 0
            let isShort = headroom.isShort(isStill: state.isShort, largestKeyspace: largest)
            defer { state.isShort = isShort }
            state.roomForKeys = isShort ? 0 : max(1, headroom.roomForKeys(largestKeyspace: largest))
            state.nextCheck = now + headroom.checkInterval
            return (isShort, isShort != state.isShort)
        }
        if hasChanged { report(isShort, headroom) }
        return isShort
    }

    /// The share that keys of this size have of what the node's memory can hold. 1 while writes are refused.
    package func usage(ofKeys bytes: Int) -> Double {
        let room = state.withLock { $0.roomForKeys }
        return room == 0 ? 1 : min(0.99, Double(bytes) / (Double(bytes) + Double(room)))
    }

    private func report(_ isShort: Bool, _ headroom: MemoryHeadroom) {
        let megabytes = headroom.free >> 20
        if isShort {
            events.append(
                kind: "memory",
                "only \(megabytes) MiB are free: commands on keys that need memory are refused"
            )
            logger.error(
                "memory is almost full: commands on keys that need memory are refused",
                metadata: ["free": "\(megabytes) MiB", "advice": "set keys.max_memory, or give the node more memory"]
            )
        } else {
            events.append(kind: "memory", "there is memory for keys again")
            logger.notice("there is memory for keys again", metadata: ["free": "\(megabytes) MiB"])
        }
    }
}
