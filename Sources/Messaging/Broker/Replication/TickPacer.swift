import Hubs
import PeerProtocol
import Primitives

/// Decides how long an idle shard may go without a tick.
///
/// A shard is idle if it has no sessions and all its groups are quiet. It then ticks once per keepalive. After several
/// seconds without input, all retries have run out too, and it sleeps longer. Shard 0 never does, because it watches
/// the peers for the others.
final class TickPacer {
    private let context: ShardContext
    private let quiescence: Quiescence
    private var lastInput: Instant
    private var lastTick: Instant

    init(_ context: ShardContext, quiescence: Quiescence) {
        self.context = context
        self.quiescence = quiescence
        lastInput = context.now
        lastTick = context.now
    }

    func noteInput() { lastInput = context.now }

    func note(_ message: PeerMessage) {
        switch message {
        // Idle nodes exchange these too.
        case .keepalive, .pulse, .owners, .quiesce: break
        default: noteInput()
        }
    }

    func noteTick() { lastTick = context.now }

    var isTickDue: Bool { context.now - lastTick >= pause }

    /// Zero unless the shard is idle.
    var pause: Interval {
        guard context.hub.sessionCount == 0, quiescence.arePeersSteady,
            context.replicas.all.allSatisfy(quiescence.isQuiet)
        else { return .zero }
        if context.peers.areVouchedFor, context.now - lastInput >= context.settings.quiesceAfter * 5,
            !hasDeadline(within: context.settings.sleepTick * 2)
        {
            return context.settings.sleepTick
        }
        return hasDeadline(within: context.settings.idleTick * 2) ? .zero : context.settings.idleTick
    }

    private func hasDeadline(within interval: Interval) -> Bool {
        let time = context.wall + interval.milliseconds
        return context.replicas.all.contains { $0.isServing && $0.owner?.hasDeadline(by: time) == true }
    }
}
