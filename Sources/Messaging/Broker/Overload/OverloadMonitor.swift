import Hubs
import PeerProtocol
import Primitives
import Rooms

package struct OverloadStatus: Equatable, Sendable {
    /// The priorities whose publishes this shard limits.
    package var limited: [RoomPriority] = []
    package var rejected: UInt64 = 0
    /// Where this shard has had standing queues in the last seconds.
    package var bottlenecks: [Bottleneck] = []
}

/// Watches a shard's queues, and reports pressure to the `LoadShedder`s of all shards and nodes, because a flood may
/// enter anywhere. A report is valid for one period, so a node that fails cannot leave the others throttled.
final class OverloadMonitor {
    /// A tick is late by half a turn on average, and a publish needs about four turns to reach its subscribers.
    private static let delayPerLateness = 8.0
    /// If fewer publishes wait on a node, the disk or network is merely slow, and shedding would not help.
    private static let shortestQueue = 32
    private static let memory = Interval.seconds(3)

    private let context: ShardContext
    private let shedder: LoadShedder
    private var gauge = PressureGauge()
    private var lastReport = (pressure: Pressure.calm, at: Instant.zero)
    private var repeatAt = Instant.zero
    private var lastSeen: [Bottleneck: Instant] = [:]

    init(_ context: ShardContext) {
        self.context = context
        shedder = context.hub.shedder
    }

    var status: OverloadStatus {
        let recent = Bottleneck.allCases.filter { lastSeen[$0].map { context.now - $0 < Self.memory } ?? false }
        return OverloadStatus(limited: shedder.limited, rejected: shedder.rejected, bottlenecks: recent)
    }

    func tick(lateness: Interval) {
        guard shedder.isEnabled else { return }
        let target = context.settings.hub.overloadDelay.seconds
        let sample = PressureGauge.Sample(
            cpu: lateness.seconds * OverloadMonitor.delayPerLateness / target,
            log: logDelay.seconds / target,
            link: Double(longestLinkQueue) / Double(max(1, context.settings.link.commands / 4))
        )
        // A loop with long turns needs several periods for a window, and its silence would pass for calm.
        if gauge.add(sample, at: context.now) || context.now >= repeatAt { report() }
        shedder.tick(
            at: context.now,
            loopPressure: gauge.pressure(at: .cpu),
            inFlight: context.hub.inFlight.total.commands,
            isInFlightTight: context.hub.inFlight.isTight
        )
    }

    func receiveReport(isSevere: Bool) {
        lastReport = (isSevere ? .severe : .mild, context.now)
        shedder.note(lastReport.pressure)
    }

    /// What waits for a failed node is no sign of overload.
    private func isWorking(_ node: NodeID) -> Bool { context.peers[node].map { $0.isUp && !$0.isSuspected } ?? true }

    private var logDelay: Interval {
        var count = 0
        var longest = Interval.zero
        for relay in context.relays.all where !relay.isStreamEmpty && relay is RoomRelay {
            guard let owner = relay.owner, isWorking(owner), let queue = relay.movingQueue else { continue }
            count += queue.count
            longest = max(longest, queue.age)
        }
        let shards = context.settings.shards
        let inFlight = context.hub.inFlight.total.commands
        return OverloadMonitor.isLong(queue: count, shards: shards, inFlight: inFlight) ? longest : .zero
    }

    /// Low priority's window applies to the whole node, so each shard sees only its share of a flood.
    static func isLong(queue: Int, shards: Int, inFlight: Int) -> Bool {
        min(queue * shards, inFlight) >= shortestQueue
    }

    private var longestLinkQueue: Int {
        context.peers.reduce(0) { $1.isSuspected ? $0 : max($0, context.links.bytesWaiting(for: $1.id)) }
    }

    private func report() {
        repeatAt = context.now + PressureGauge.window
        var pressure = Pressure.calm
        for bottleneck in Bottleneck.allCases where gauge.pressure(at: bottleneck) > .calm {
            lastSeen[bottleneck] = context.now
            pressure = max(pressure, gauge.pressure(at: bottleneck))
        }
        shedder.note(pressure)
        // Everyone else has heard the last report too, so more shards do not mean more reports.
        let isNews = pressure > lastReport.pressure || context.now - lastReport.at >= PressureGauge.window
        guard pressure > .calm, isNews else { return }
        let isSevere = pressure == .severe
        for shard in 0..<context.settings.shards where shard != context.settings.shard {
            context.post(.overloaded(isSevere: isSevere), to: shard)
        }
        context.broadcast(.overloaded(isSevere: isSevere))
    }
}
