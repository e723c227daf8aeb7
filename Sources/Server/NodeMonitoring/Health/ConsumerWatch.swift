import Admin
import Broker
import EventLoops
import Locks
import Primitives
import Rooms

/// Surveys the named consumers of the rooms that this node owns, for a `ConsumerJudge`.
package final class ConsumerWatch: Sendable {
    package struct Findings: Sendable {
        package var count = 0
        /// Those with the highest lags.
        package var worst: [StalledConsumer] = []
        /// By row in `worst`: the message that the consumer keeps failing at.
        var failures: [Int: FailedAttempts] = [:]
    }

    private static let interval = Interval.seconds(30)
    private static let listed = 10
    private static let watchedPerPartition = 1000

    private let current = RankedLock(.registry, Findings())

    package init() {}

    package var findings: Findings { current.withLock { $0 } }

    /// Runs until the task is cancelled.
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

    /// Finds the consumers that lag. Each partition is read in a separate call, so that no shard is blocked for long.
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
