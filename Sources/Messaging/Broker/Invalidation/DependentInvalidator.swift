import DequeModule
import Keys
import Primitives

/// Works off the pending invalidations of a key partition during one ownership. They are replicated with the
/// writes that caused them, so the next owner continues where this one stops.
///
/// The reply to such a write waits for its invalidations. Its client then neither reads a stale dependent, nor loses
/// the fresh one that it writes next.
final class DependentInvalidator {
    /// An unavailable partition holds up replies no longer than this.
    private static let timeout = Interval.seconds(1)

    private unowned let owner: KeyOwner
    private var held: Deque<(outcome: KeyPartition.Effect, number: UInt64, deadline: Instant)> = []
    private lazy var sender = InvalidationSender(owner.context) { [unowned self] partition, number in
        guard owner.isServing else { return }
        owner.gather { $0.invalidated(upTo: number, by: partition) }
        advance()
    }

    init(_ owner: KeyOwner) { self.owner = owner }

    /// Returns the effects without the outcomes that have to wait.
    func hold(_ effects: [KeyPartition.Effect]) -> [KeyPartition.Effect] {
        var others: [KeyPartition.Effect] = []
        for effect in effects {
            guard case .invalidating(let relay, let sequence, let number) = effect else {
                others.append(effect)
                continue
            }
            let index = others.lastIndex { if case .decided(relay, sequence, .replied) = $0 { true } else { false } }
            if let index { held.append((others.remove(at: index), number, owner.now + DependentInvalidator.timeout)) }
        }
        return others
    }

    /// Sends the invalidations and the outcomes that are due.
    func advance() {
        let pending = owner.withKeys { $0.pendingInvalidations }
        sender.send(pending)
        guard !held.isEmpty else { return }
        let unconfirmed = sender.firstUnconfirmed(in: pending)
        let due = held.prefix { $0.number < unconfirmed || $0.deadline <= owner.now }.map(\.outcome)
        held.removeFirst(due.count)
        owner.send(due)
    }
}
