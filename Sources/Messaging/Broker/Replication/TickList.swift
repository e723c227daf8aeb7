import Primitives

/// Chooses the replicas that a tick visits.
///
/// Under a light load, most partitions have nothing to do at most ticks, and visiting them would cost more than the
/// load itself. A *round* visits all of them, a few ticks apart. The ticks in between visit only those that have had
/// work since their last visit, or have asked for another. Whatever is overlooked here waits for the next round.
final class TickList {
    /// The longest time between two rounds, unless the shard pauses.
    static let roundInterval = Interval.milliseconds(50)

    private var listed: [Replica] = []
    /// Swapped with `listed` during a tick.
    private var current: [Replica] = []

    /// Has the next tick visit the replica.
    @inline(__always)
    func add(_ replica: Replica) {
        guard !replica.isListedForTick else { return }
        replica.isListedForTick = true
        listed.append(replica)
    }

    /// Takes the replicas for a tick.
    ///
    /// - Parameter round: all replicas with periodic work, if a round is due.
    func take(round: [Replica]?, _ visit: ([Replica]) -> Void) {
        swap(&listed, &current)
        for replica in current { replica.isListedForTick = false }
        current.removeAll { $0.isRemoved }
        visit(round ?? current)
        current.removeAll(keepingCapacity: true)
    }
}
