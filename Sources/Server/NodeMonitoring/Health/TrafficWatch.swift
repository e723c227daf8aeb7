import Admin
import Locks

/// Holds the sudden changes in traffic that the node's `TrafficJudge` has found. The task that samples the metrics
/// stores them here, and the tasks that report the node's status and metrics read them.
package final class TrafficWatch: Sendable {
    private let current = RankedLock(.registry, [TrafficJudge.Change]())

    package init() {}

    package var changes: [TrafficJudge.Change] { current.withLock { $0 } }

    /// Gives `judge` a new sample of the metrics, and stores its findings in `changes`.
    ///
    /// - Parameters:
    ///   - isReady: false if the node is not ready for clients, as during a drain. The judge then forgets its earlier
    ///     samples, because the traffic changes without any fault.
    ///   - uptime: the time of the sample, in seconds since sampling began.
    package func observe(_ snapshot: MetricSnapshot, with judge: inout TrafficJudge, isReady: Bool, uptime: Int) {
        judge.observe(isReady: isReady, uptime: uptime) { metric, label in
            snapshot.samples(named: metric).map { sample in (label.flatMap { sample.labels[$0] } ?? "", sample.value) }
        }
        current.withLock { [changes = judge.changes] in $0 = changes }
    }
}
