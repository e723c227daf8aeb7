import Broker
import EventLoops
import Locks
import Logging
import NodeKit
import Primitives
import Rooms

/// Finds the node's `MemoryPressure`. Its replicas grow with every write, wherever their owner is, so the other nodes
/// learn it too.
package final class MemoryWatch: Sendable {
    private struct State {
        var nextCheck = Instant.zero
        var pressure = MemoryPressure.normal
        var roomForKeys = UInt64.max
        var shards: [Int: MemoryUse] = [:]
        /// Only measured while the node would be short of memory without it.
        var heap = SpareHeap()
        var isHeapFresh = false
        var nextHeapCheck = Instant.zero

        var use: MemoryUse { shards.values.reduce(into: MemoryUse()) { $0.add($1) } }
    }

    private let state = RankedLock(.registry, State())
    private let events: EventLog
    private let logger: Logger

    package init(events: EventLog, logger: Logger) {
        self.events = events
        self.logger = logger
    }

    /// The result of the last check.
    package var pressure: MemoryPressure { state.withLock { $0.pressure } }
    /// By about how many bytes a partition's keys may still grow. 0 while writes are refused.
    package var roomForKeys: Int { state.withLock { Int(clamping: $0.roomForKeys) } }
    package var use: MemoryUse { state.withLock { $0.use } }

    /// Checks at most once a second, or more often when memory is low. A sleeping shard allocates nothing, so
    /// it waits several seconds longer.
    package func check(at now: Instant, shard: Int, use: MemoryUse, isAsleep: Bool = false) -> MemoryPressure {
        let due = state.withLock { state -> (heap: SpareHeap, isFresh: Bool)? in
            state.shards[shard] = use
            guard now >= state.nextCheck + .seconds(isAsleep && state.pressure == .normal ? 9 : 0) else { return nil }
            state.nextCheck = now + .seconds(1)
            return (state.heap, exchange(&state.isHeapFresh, with: false))
        }
        guard let due else { return pressure }
        let headroom = MemoryHeadroom.measure(heap: due.heap)
        let total = self.use
        let largest = UInt64(total.largestPartition)
        let former = pressure
        // Memory that was freed since the heap was measured would look as if something had taken the reserve.
        let atRest = due.isFresh || former > .high ? UInt64(total.largestAtRest) : 0
        let found = headroom.pressure(after: former, largestPartition: largest, largestAtRest: atRest)
        let needsHeap = found > .normal || headroom.margin(largestPartition: largest) == 0
        let measuresHeap = state.withLock { state -> Bool in
            state.pressure = found
            state.roomForKeys = found > .normal ? 0 : max(1, headroom.roomForKeys(largestPartition: largest))
            state.nextCheck = now + headroom.checkInterval(largestPartition: largest)
            if !needsHeap { state.heap = SpareHeap() }
            guard needsHeap, now >= state.nextHeapCheck else { return false }
            state.nextHeapCheck = .distantFuture
            return true
        }
        if measuresHeap { Task { measureHeap() } }
        if found != former { report(found, after: former, headroom, total) }
        return found
    }

    /// Shards that allocate wait for the measurement, so it gets at most a fiftieth of the time.
    private func measureHeap() {
        let start = MonotonicClock.now()
        let heap = SpareHeap.trimAndMeasure()
        let end = MonotonicClock.now()
        state.withLock {
            ($0.heap, $0.isHeapFresh) = (heap, true)
            $0.nextHeapCheck = end + max(.seconds(1), (end - start) * 50)
        }
    }

    /// The share that keys of this size have of what the node's memory can hold. 1 while writes are refused.
    package func usage(ofKeys bytes: Int) -> Double {
        let room = state.withLock { $0.roomForKeys }
        return room == 0 ? 1 : min(0.99, Double(bytes) / (Double(bytes) + Double(room)))
    }

    private func report(
        _ pressure: MemoryPressure,
        after former: MemoryPressure,
        _ headroom: MemoryHeadroom,
        _ use: MemoryUse
    ) {
        let free = "\(headroom.free >> 20) MiB"
        guard pressure > .normal else {
            events.append(kind: "memory", "there is memory for rooms and keys again")
            return logger.notice("there is memory for rooms and keys again", metadata: ["free": "\(free)"])
        }
        let text = "\(use.summary). Refused: \(Growth.names(refusedAt: pressure))"
        events.append(kind: "memory", "only \(free) are free: \(text)")
        logger.log(
            level: pressure > former ? .error : .notice,
            "memory is almost full: \(text)",
            metadata: ["free": "\(free)", "advice": "delete rooms or keys, or give the node more memory"]
        )
    }
}
