import Placement
import Primitives
import Raft

/// Follows the logs that may have lost their tails (`LogDoubt`) from the node's start until they have caught up.
final class DoubtTracker {
    /// Partitions that resumed although entries may be missing, and when. They have not been reported yet.
    private var takenInDoubt: [(partition: PartitionID, at: Instant)] = []

    /// The voters that replicas were last found to wait for.
    private var awaited: [NodeID] = []
    private var nextLook: Instant

    private let context: ShardContext

    init(_ context: ShardContext) {
        self.context = context
        nextLook = context.now + context.settings.degradedAfter * 2
    }

    /// Called on every Raft tick.
    func tick() {
        resolve()
        report()
        reportAwaitedVoters()
    }

    func notePossibleLoss(in partition: PartitionID) { takenInDoubt.append((partition, context.now)) }

    /// Clears the doubt about logs that have caught up, and notifies the node when the last one has.
    private func resolve() {
        guard context.doubt != .none, context.control.placement != nil,
            context.now - context.begunAt >= context.settings.ownersInterval
        else { return }
        let hasTimedOut = context.doubt == .keys && context.now - context.begunAt >= context.settings.doubtTimeout
        var isOver = true
        for replica in context.replicas.all where replica.raft.mayLackEnd {
            // The sync policy allows this loss, so a node that does not come back must not stop the others forever.
            if hasTimedOut, replica.raft.leader == nil {
                replica.raft.markRepaired()
                // A leader elected with this vote cannot know that the voter was in doubt, so this node reports the
                // possible loss.
                if let partition = replica.group.partition { notePossibleLoss(in: partition) }
            }
            if replica.raft.endDoubtIfRepaired() { replica.scheduleWork() }
            if replica.raft.mayLackEnd { isOver = false }
        }
        guard isOver, context.doubt != .all || !context.replicas.all.contains(where: awaitsRepair) else { return }
        guard !context.replicas.all.contains(where: awaitsFirstEntry) else { return }
        context.clearDoubt()
        context.output.decisions.append(.caughtUp(shard: context.settings.shard))
    }

    /// No entry of the log's last term is durable yet. Winning an election ends a replica's doubt, but until its first
    /// entry is on disk, a restart has to bring the doubt back.
    private func awaitsFirstEntry(_ replica: Replica) -> Bool {
        replica.withRaft { ($0.term(at: $0.stableIndex) ?? 0) < $0.lastTerm }
    }

    /// The replica's log has holes, and the placement table assigns it to this node.
    private func awaitsRepair(_ replica: Replica) -> Bool {
        guard replica.isFaulty else { return false }
        guard let partition = replica.group.partition else { return true }
        return context.control.placement?.replicas(of: partition).contains(context.settings.node) ?? false
    }

    private func reportAwaitedVoters() {
        guard context.doubt == .all, nextLook <= context.now else { return }
        nextLook = context.now + context.settings.ownersInterval
        let before = exchange(&awaited, with: context.replicas.awaitedVoters)
        if awaited != before, !awaited.isEmpty { context.output.events.append(.awaitsVoters(awaited)) }
    }

    /// Reports the partitions that were taken over in doubt, together, because a restored cluster has many.
    private func report() {
        guard let first = takenInDoubt.first, context.now - first.at >= context.settings.ownersInterval else { return }
        context.output.events.append(.endsMayBeMissing(takenInDoubt.map(\.partition)))
        takenInDoubt = []
    }
}
