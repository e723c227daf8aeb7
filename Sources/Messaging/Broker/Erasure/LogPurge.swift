import Primitives
import Raft
import Rooms

/// Removes erased messages from one replica's disk, once the owner has rewritten the log: saves a snapshot, and has
/// storage purge what came before.
///
/// Nothing records that this was done. After a restart, storage is asked again.
final class LogPurge {
    /// A rewrite, as the replica's state has it.
    private struct Goal {
        var index: LogIndex = 0
        var floor: LogIndex = 0
        var erasure: UInt64 = 0
    }

    /// The replica owns both.
    private unowned let owner: RoomOwner
    private var reached = Goal()
    /// It stays until it is reached, so that a series of rewrites cannot postpone it for ever.
    private var pursued: (goal: Goal, since: Instant)?
    private var isAsking = false
    private var notBefore = Instant.zero

    init(_ owner: RoomOwner) { self.owner = owner }

    /// The erasures up to this one have left the disk. A snapshot of the leader or the primary may bring some back.
    var purged: UInt64 {
        let isReplaced = owner.replica.receiver.isReceiving || isDue && reached.index < owner.copy.resetAt
        return isReplaced || owner.replica.isFaulty ? 0 : reached.erasure
    }

    var isDue: Bool { owner.withState { $0.erasures.rewrittenAt } != reached.index }

    /// A leader's snapshot has come with a log of its own.
    func logWasReplaced() { (reached, pursued) = (Goal(), nil) }

    /// Call it while `isDue`, whenever a snapshot could be saved.
    func proceed() {
        let (replica, context) = (owner.replica, owner.context)
        guard !isAsking, context.now >= notBefore, !replica.receiver.isReceiving, !replica.receiver.isInstalling else {
            return
        }
        notBefore = context.now + Interval(nanoseconds: context.settings.erasureDelay.nanoseconds / 8)
        let newest: Goal = owner.withState { state in
            Goal(index: state.erasures.rewrittenAt, floor: state.erasures.floor, erasure: state.erasures.rewritten)
        }
        // The primary's snapshot may have brought a state without erasures.
        guard newest.index > 0 else { return logWasReplaced() }
        let (goal, since) = pursued ?? (goal: newest, since: context.now)
        pursued = (goal, since)
        guard replica.saver.lastIndex >= goal.index else { return replica.saver.save() }
        if replica.raft.firstIndex < goal.floor {
            // A slow follower or the standby would need a snapshot instead, so they get some time.
            let needed = replica.saver.firstNeeded(behind: replica.saver.lastIndex, floor: goal.floor)
            guard needed >= goal.floor || context.now - since >= context.settings.cleanup else { return }
            replica.raft.compactLog(upTo: goal.floor - 1)
        }
        isAsking = true
        context.outbox.storage.append(.purge(group: replica.group, below: goal.floor))
    }

    func answered(isComplete: Bool) {
        guard isAsking else { return }
        isAsking = false
        if isComplete, let goal = pursued.take()?.goal { reached = goal }
    }
}
