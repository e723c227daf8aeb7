import Admin
import Broker
import EventLoops
import Locks
import Primitives
import Rooms

/// Looks for named consumers that have stopped, in the rooms that this node owns.
///
/// The consumer of a quiet room is idle too when a message arrives, for the moment until it acknowledges. Only those
/// that two surveys in a row have found count.
final class ConsumerWatch: Sendable {
    struct Findings: Sendable {
        var count = 0
        /// Those with the highest lags.
        var worst: [StalledConsumer] = []
    }

    private static let interval = Interval.seconds(30)
    private static let listed = 10

    private let current = RankedLock(.registry, Findings())

    var findings: Findings { current.withLock { $0 } }

    /// Runs until the task is cancelled.
    func run(_ probes: [ShardProbe], partitions: Int, limit: Interval) async {
        guard limit > .zero, probes.first?.broker != nil else { return }
        let pause = Duration.nanoseconds(min(ConsumerWatch.interval, max(limit, .seconds(5))).nanoseconds)
        var earlier: Set<IdleConsumer> = []
        while (try? await Task.sleep(for: pause)) != nil {
            let now = WallClock.now()
            let idle = await survey(probes, partitions: partitions, since: now - min(now, limit.milliseconds))
            let stalled = idle.filter { earlier.contains($0.consumer) }.sorted { $0.lag > $1.lag }
            earlier = Set(idle.map(\.consumer))
            let worst = stalled.prefix(ConsumerWatch.listed).map { StalledConsumer($0.consumer, lag: $0.lag) }
            current.withLock { $0 = Findings(count: stalled.count, worst: worst) }
        }
    }

    /// Takes one partition per turn of a shard.
    private func survey(_ probes: [ShardProbe], partitions: Int, since time: Timestamp) async -> [(
        consumer: IdleConsumer, lag: UInt64
    )] {
        var found: [(consumer: IdleConsumer, lag: UInt64)] = []
        for probe in probes {
            let owned = try? await probe.run { probe in
                (0..<partitions).map { PartitionID(UInt32($0)) }.filter { probe.broker?.isServing($0) == true }
            }
            for partition in owned ?? [] {
                found +=
                    (try? await probe.run { $0.broker?.partitionState(partition)?.consumers(idleSince: time) }) ?? []
            }
        }
        return found
    }
}
