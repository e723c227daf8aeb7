import Hubs
import PeerProtocol
import Primitives

/// Keeps the shard's time. Once a second, nodes exchange pulses, which carry their clock readings and say whether they
/// are short of disk space or memory.
final class Timekeeper {
    /// A skew of this node's clock is reported from this many milliseconds on, and cleared below half of it.
    private static let skewThreshold: UInt64 = 1000

    private var clock: ClusterClock
    /// The last reading of this node's own wall clock.
    private var ownWall: Timestamp
    private var hasReportedSkew = false
    private var wasCatchingUp = false
    private var nextPulse: Instant
    private var expectedPause = Interval.zero

    private let context: ShardContext

    init(_ context: ShardContext) {
        self.context = context
        clock = ClusterClock(now: context.now)
        ownWall = context.wall
        nextPulse = context.now
    }

    /// Milliseconds that the cluster's time is ahead of the monotonic clock. Nil until there is an agreed time.
    var lead: Int64? { clock.lead }
    var skews: [(node: NodeID, milliseconds: Int64)] { clock.skews(of: context.settings.node) }

    func advance(to instant: Instant, wall reading: Timestamp) {
        let elapsed = instant - context.now
        let time = max(context.now, instant)
        let keepalive = context.settings.keepalive
        if context.peers.areVouchedFor {
            context.peers.assumeHeard(at: time)
        } else if elapsed > max(keepalive, expectedPause + Interval(nanoseconds: keepalive.nanoseconds / 2)) {
            // If this process was paused, the silence of its peers during that time says nothing about them.
            context.peers.discountSilence(elapsed)
        }
        ownWall = reading
        context.advance(now: time, wall: clock.time(at: time) ?? reading)
    }

    /// Advances the time within a turn, for a read that judges what has expired: the process may have been paused since
    /// the last turn. The reads of a busy turn share one time.
    func catchUp(to instant: Instant) {
        let elapsed = instant - context.now
        if elapsed >= .microseconds(100) { advance(to: instant, wall: ownWall + elapsed.milliseconds) }
    }

    /// The shard is idle and postpones its next tick, which must not be mistaken for a paused process.
    func expectPause(_ pause: Interval) { expectedPause = pause }

    /// An owner serves once the cluster's time is known, or 2 s after its start.
    var knowsTime: Bool { clock.lead != nil || context.now - context.begunAt > .seconds(2) }

    /// Call it before an owner serves: its log can decide between two clocks.
    func compare(with owner: Owner) {
        clock.note(logTime: owner.newestTime, at: context.now)
        context.advance(now: context.now, wall: clock.time(at: context.now) ?? ownWall)
    }

    // MARK: Pulses

    /// The cluster's time is that of a majority of the members, so these must be known.
    private var sendsPulses: Bool { context.control.isFounded }
    private var isCatchingUp: Bool { context.absence.isHolding }

    func tick() {
        if exchange(&wasCatchingUp, with: isCatchingUp) != isCatchingUp { broadcastPulse() }
        guard nextPulse <= context.now, sendsPulses else { return }
        nextPulse = context.now + .seconds(1)
        clock.settle(wall: ownWall, at: context.now, members: context.control.members.map(\.id))
        guard context.settings.shard == 0 else { return }
        for peer in context.peers where peer.isUp { sendPulse(to: peer, asks: clock.lead == nil) }
        guard let own = clock.skews(of: context.settings.node).first?.milliseconds else { return }
        guard own.magnitude >= (hasReportedSkew ? Timekeeper.skewThreshold / 2 : Timekeeper.skewThreshold) else {
            if hasReportedSkew { context.output.events.append(.clockRight) }
            hasReportedSkew = false
            return
        }
        if !hasReportedSkew { context.output.events.append(.clockWrong(milliseconds: own)) }
        hasReportedSkew = true
    }

    /// Reports a change of this node's disk, memory or links without waiting for the next tick.
    func broadcastPulse() { for peer in context.peers where peer.isUp { sendPulse(to: peer) } }

    /// - Parameter asks: requests an immediate answer.
    func sendPulse(to peer: Peer, asks: Bool = false) {
        guard sendsPulses, context.settings.shard == 0 else { return }
        let pulse = NodePulse(
            sent: context.now,
            wall: ownWall,
            echo: asks ? .zero : peer.pulse?.sent ?? .zero,
            held: peer.pulse.map { context.now - $0.at } ?? .zero,
            hasDiskSpace: context.disk != .full,
            memory: min(context.memory, context.featureLevel >= FeatureLevel.memoryPressure ? .critical : .high),
            hasLossyLinks: context.peers.hasLossyLinks,
            isCatchingUp: isCatchingUp
        )
        context.transmit(.pulse(pulse), to: peer.id)
    }

    func receivePulse(_ pulse: NodePulse, from node: NodeID) {
        guard let peer = context.peers.record(pulse, from: node, at: context.now) else { return }
        clock.hear(pulse, from: node, at: context.now)
        // Answered immediately, so that a node knows the cluster's time before it becomes an owner.
        if pulse.echo == .zero { sendPulse(to: peer) }
        clock.settle(wall: ownWall, at: context.now, members: context.control.members.map(\.id))
    }
}
