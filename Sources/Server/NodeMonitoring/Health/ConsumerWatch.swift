import Admin
import Broker
import EventLoops
import Locks
import Primitives
import Rooms

/// Finds stalled consumers. It periodically lists the lagging named cursors in the rooms that this node owns, and a
/// `ConsumerJudge` decides which of their consumers have stalled.
package final class ConsumerWatch: Sendable {
    package struct Findings: Sendable {
        /// The number of stalled consumers.
        package var count = 0
        /// The stalled consumers with the most waiting messages, at most `listed` of them.
        package var worst: [StalledConsumer] = []
        /// The failed attempts of each consumer that has failed more than once at its next message. The key is the
        /// consumer's index in `worst`.
        var failures: [Int: FailedAttempts] = [:]
    }

    private static let interval = Interval.seconds(30)
    private static let listed = 10
    private static let watchedPerPartition = 1000

    private let current = RankedLock(.registry, Findings())

    package init() {}

    package var findings: Findings { current.withLock { $0 } }

    /// Updates `findings` until the task is cancelled. Returns at once in Redis mode, or if `limit` is zero.
    ///
    /// - Parameter limit: how long a consumer may leave a message waiting (`slo.consumer_idle`).
    package func run(_ probes: [ShardProbe], partitions: Int, limit: Interval) async {
        guard limit > .zero, probes.first?.broker != nil else { return }
        let pause = Duration.nanoseconds(min(ConsumerWatch.interval, max(limit, .seconds(5))).nanoseconds)
        var judge = ConsumerJudge(limit: limit)
        while (try? await Task.sleep(for: pause)) != nil {
            let (lagging, failing) = await survey(probes, partitions: partitions)
            let stalled = judge.judge(lagging, at: WallClock.now())
            var findings = Findings(count: stalled.count, worst: Array(stalled.prefix(ConsumerWatch.listed)))
            for (row, worst) in findings.worst.enumerated() {
                findings.failures[row] = failing.first { StalledConsumer($0.0, since: worst.since) == worst }?.1
            }
            current.withLock { [findings] in $0 = findings }
        }
    }

    /// Finds the consumers that lag, and among them those that have failed more than once at their next message. Each
    /// partition is read in a separate call, so that no shard is blocked for long.
    private func survey(
        _ probes: [ShardProbe],
        partitions: Int
    ) async -> (lagging: [LaggingConsumer], failing: [(LaggingConsumer, FailedAttempts)]) {
        let limit = ConsumerWatch.watchedPerPartition
        var found: [(LaggingConsumer, FailedAttempts)] = []
        for probe in probes {
            let owned = try? await probe.run { probe in
                (0..<partitions).map { PartitionID(UInt32($0)) }.filter { probe.broker?.isServing($0) == true }
            }
            for partition in owned ?? [] {
                let rows = try? await probe.run { probe -> [(LaggingConsumer, FailedAttempts)] in
                    guard let state = probe.broker?.partitionState(partition) else { return [] }
                    return state.laggingConsumers(limit: limit).map {
                        ($0, state.cursorDetails($0.id.name, in: $0.id.room).failures)
                    }
                }
                found += rows ?? []
            }
        }
        return (found.map(\.0), found.filter { $1.count(at: $0.offset + 1) > 1 })
    }
}
