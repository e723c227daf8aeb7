import Hubs
import Primitives
import Raft

/// Work that an owner starts by itself, one step at a time. A step waits for its turn in the shard's budget, and until
/// the step before is applied. So partitions take turns, and none fills its log faster than it commits.
final class PacedTask {
    private let share: WorkBudget.Share
    private var isWaiting = false
    /// The entry with the last command of the last step.
    private var end: (term: Term, index: LogIndex) = (0, 0)

    init(_ share: WorkBudget.Share) { self.share = share }

    /// Call it at every tick while there is work.
    func request(for owner: Owner, step: @escaping WorkBudget.Job) {
        let replica = owner.replica
        guard !isWaiting, end.term != owner.term || replica.raft.appliedIndex >= end.index else { return }
        isWaiting = true
        owner.context.hub.budget.enqueue(share) { [self] units in
            assert(isWaiting, "a task has at most one step in the queue")
            assert(units > 0, "every step may make progress")
            isWaiting = false
            guard !replica.isRemoved, owner.acceptsWrites else { return 0 }
            defer { end = (owner.term, owner.lastGatheredIndex) }
            return step(units)
        }
    }
}
