import Admin
import Locks

/// Passes the findings of the node's `TrafficJudge` from the task that samples the metrics to those that report.
package final class TrafficWatch: Sendable {
    private let current = RankedLock(.registry, [TrafficJudge.Change]())

    package init() {}

    package var changes: [TrafficJudge.Change] { current.withLock { $0 } }

    package func observe(_ snapshot: MetricSnapshot, with judge: inout TrafficJudge, isReady: Bool, uptime: Int) {
        judge.observe(isReady: isReady, uptime: uptime) { metric, label in
            snapshot.samples(named: metric).map { sample in (label.flatMap { sample.labels[$0] } ?? "", sample.value) }
        }
        current.withLock { [changes = judge.changes] in $0 = changes }
    }
}
