import Admin
import EventLoops
import Locks
import Logging
import NodeKit
import NodeMonitoring
import Primitives

/// Evaluates the conditions on the node's own metrics, so that they are reported without Prometheus too. The same
/// samples make up the console's history.
final class ConditionWatch: Sendable {
    /// In seconds. It divides the windows of all conditions.
    private static let interval = 10

    private let current = RankedLock(.registry, [ActiveCondition]())
    private let recent = RankedLock(.registry, RecentMetrics())
    private let unaccounted = Published(0)

    /// The resident bytes that no holder accounted for in the latest sample.
    var memorySlack: Int { unaccounted.load() }
    var active: [ActiveCondition] { current.withLock { $0 } }
    /// The answer to `/history`.
    var history: String {
        let samples: RecentMetrics = recent.withLock { $0 }
        return samples.json(at: MonotonicClock.now())
    }

    /// Runs until the task is cancelled.
    func run(_ monitor: NodeMonitor, _ events: EventLog, _ logger: Logger) async {
        var tracker = ConditionTracker()
        var traffic = TrafficJudge()
        var samples = RecentMetrics()
        let start = ContinuousClock.now
        var uptime = 0
        while !Task.isCancelled {
            let isReady = await monitor.readiness().isHealthy
            let snapshot = await monitor.snapshot(isReady: isReady)
            samples.record(snapshot, isReady: isReady, at: MonotonicClock.now())
            recent.withLock { [samples] in $0 = samples }
            // An idle node has no requests that would show whether clients could be served.
            if isReady, let degraded = snapshot.sum("partitions_degraded"), degraded > 0 { monitor.outcomes.suspect() }
            let resident = snapshot.sum("process_resident_memory_bytes") ?? 0
            unaccounted.store(Int(resident - (snapshot.sum("memory_held_bytes") ?? 0)))
            monitor.traffic.observe(snapshot, with: &traffic, isReady: isReady, uptime: uptime)
            let changes = tracker.observe(snapshot, isReady: isReady, uptime: uptime, time: WallClock.now())
            for condition in changes.raised {
                let text = "\(condition.name): \(condition.text)"
                events.append(kind: "condition", text)
                logger.warning("\(text)", metadata: ["runbook": "\(condition.runbook)"])
            }
            for condition in changes.resolved {
                let text = "\(condition.name) is resolved: \(condition.text)"
                events.append(kind: "condition", text)
                logger.notice("\(text)")
            }
            current.withLock { [active = tracker.active] in $0 = active }
            await monitor.investigate(tracker.active)
            // Samples keep to a grid, so that each window has one at both ends.
            let elapsed = Int((ContinuousClock.now - start).components.seconds)
            uptime = (elapsed / ConditionWatch.interval + 1) * ConditionWatch.interval
            try? await Task.sleep(until: start + .seconds(uptime))
        }
    }
}
