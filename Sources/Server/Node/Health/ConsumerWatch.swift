import Admin
import Broker
import EventLoops
import Locks
import Primitives
import Rooms

/// Surveys the named consumers of the rooms that this node owns, for a `ConsumerJudge`.
final class ConsumerWatch: Sendable {
    struct Findings: Sendable {
        var count = 0
        /// Those with the highest lags.
        var worst: [StalledConsumer] = []
    }

    private static let interval = Interval.seconds(30)
    private static let listed = 10
    private static let watchedPerPartition = 1000

    private let current = RankedLock(.registry, Findings())

    var findings: Findings { current.withLock { $0 } }

    /// Runs until the task is cancelled.
    func run(_ probes: [ShardProbe], partitions: Int, limit: Interval) async {
        guard limit > .zero, probes.first?.broker != nil else { return }
        let pause = Duration.nanoseconds(min(ConsumerWatch.interval, max(limit, .seconds(5))).nanoseconds)
        var judge = ConsumerJudge(limit: limit)
        while (try? await Task.sleep(for: pause)) != nil {
            let stalled = judge.judge(await survey(probes, partitions: partitions), at: WallClock.now())
            current.withLock { $0 = Findings(count: stalled.count, worst: Array(stalled.prefix(ConsumerWatch.listed))) }
        }
    }

    /// Takes one partition per turn of a shard.
    private func survey(_ probes: [ShardProbe], partitions: Int) async -> [LaggingConsumer] {
        let limit = ConsumerWatch.watchedPerPartition
        var found: [LaggingConsumer] = []
        for probe in probes {
            let owned = try? await probe.run { probe in
                (0..<partitions).map { PartitionID(UInt32($0)) }.filter { probe.broker?.isServing($0) == true }
            }
            for partition in owned ?? [] {
                found +=
                    (try? await probe.run { $0.broker?.partitionState(partition)?.laggingConsumers(limit: limit) })
                    ?? []
            }
        }
        return found
    }
}
