import Keys
import Primitives
import Raft
import Rooms

/// Removes erased messages from one replica's disk, once the owner has rewritten the log: saves a snapshot, and has
/// storage purge what came before. A replica of keys does the same on request: see `KeyPurgeSchedule`.
/// So does any replica with the log from before its state was replaced: see `FormerLogProgress`.
///
/// Nothing records that this was done. After a restart, storage is asked again.
final class LogPurge {
    /// A rewrite, as the replica's state has it.
    private struct Goal {
        var index: LogIndex = 0
        var floor: LogIndex = 0
        /// For keys, the number of a message.
        var erasure: UInt64 = 0
        /// Not 0 if the goal is to drop the log from before this reset.
        var resetAt: LogIndex = 0
    }

    /// The replica owns both.
    private unowned let owner: Owner
    private var reached = Goal()
    /// It stays until it is reached, so that a series of rewrites cannot postpone it for ever.
    private var pursued: (goal: Goal, since: Instant)?
    private var isAsking = false
    private var notBefore = Instant.zero
    /// Nil for rooms, and until the first request. With the `resetAt` of the history whose messages it counts.
    private var keys: (schedule: KeyPurgeSchedule, resetAt: LogIndex)?
    /// The resets whose former logs have to leave the disk, and have left it.
    private var wantedReset: LogIndex = 0
    private var reachedReset: LogIndex = 0

    init(_ owner: Owner) { self.owner = owner }

    /// The erasures up to this one have left the disk. A snapshot of the leader or the primary may bring some back.
    var purged: UInt64 {
        let isReplaced =
            owner.replica.receiver.isReceiving || (hasErasures || keys != nil) && reached.index < owner.copy.resetAt
        return isReplaced || owner.replica.isFaulty ? 0 : reached.erasure
    }

    /// See `FormerLogProgress.purged`.
    var purgedReset: LogIndex { owner.replica.receiver.isReceiving || owner.replica.isFaulty ? 0 : reachedReset }

    var isDue: Bool { wantedReset > reachedReset || hasErasures }

    private var hasErasures: Bool {
        if let rooms = owner.replica.roomOwner { return rooms.withState { $0.erasures.rewrittenAt } != reached.index }
        guard let keys else { return false }
        return keys.schedule.messages > reached.erasure
    }

    /// See `KeyPurgeProgress.erasures`.
    var servedErasures: UInt64 {
        guard let keys, purged > 0, purged >= keys.schedule.messages else { return 0 }
        return keys.schedule.erasures
    }

    /// Only for keys.
    func request(messages: UInt64, erasures: UInt64) {
        let resetAt = owner.copy.resetAt
        if keys?.resetAt != resetAt {
            forgetErasures()
            keys = (schedule: KeyPurgeSchedule(), resetAt: resetAt)
        }
        keys?.schedule.request(messages: messages, erasures: erasures)
    }

    func requestFormerLog() { wantedReset = owner.copy.resetAt }

    /// A leader's snapshot has come with a log of its own.
    func logWasReplaced() {
        forgetErasures()
        (wantedReset, reachedReset) = (0, 0)
    }

    private func forgetErasures() { (reached, pursued, keys) = (Goal(), nil, nil) }

    /// Call it while `isDue`, whenever a snapshot could be saved.
    func proceed() {
        let (replica, context) = (owner.replica, owner.context)
        guard !isAsking, context.now >= notBefore, !replica.receiver.isReceiving, !replica.receiver.isInstalling else {
            return
        }
        notBefore = context.now + Interval(nanoseconds: context.settings.erasureDelay.nanoseconds / 8)
        guard let newest = newestGoal() else { return }
        // The primary's snapshot may have brought a state without erasures.
        guard newest.index > 0 else { return forgetErasures() }
        let (goal, since) = pursued ?? (goal: newest, since: context.now)
        pursued = (goal, since)
        guard replica.saver.lastIndex >= goal.index else { return replica.saver.save() }
        if replica.raft.firstIndex < goal.floor {
            // A slow follower or the standby would need a snapshot instead, so they get some time.
            let needed = replica.saver.firstNeeded(
                behind: replica.saver.lastIndex,
                floor: goal.floor,
                keepsMargin: false
            )
            guard needed >= goal.floor || context.now - since >= context.settings.cleanup else { return }
            replica.raft.compactLog(upTo: goal.floor - 1)
        }
        isAsking = true
        context.outbox.storage.append(.purge(group: replica.group, below: goal.floor))
    }

    /// Nil if there is nothing to do yet.
    private func newestGoal() -> Goal? {
        if wantedReset > reachedReset, let applied = owner.replica.applied {
            let resetAt: LogIndex = owner.copy.resetAt
            // The messages that came with the primary's snapshot precede the reset, and follow the former log.
            let needed: LogIndex = owner.replica.roomOwner?.withState { $0.logFloor } ?? LogIndex.max
            return Goal(index: applied, floor: min(needed, resetAt + 1), resetAt: resetAt)
        }
        if let rooms = owner.replica.roomOwner {
            return rooms.withState { (state: inout PartitionState) -> Goal in
                Goal(index: state.erasures.rewrittenAt, floor: state.erasures.floor, erasure: state.erasures.rewritten)
            }
        }
        guard let keyOwner = owner.replica.keyOwner, keys?.resetAt == owner.copy.resetAt else { return Goal() }
        if let pursued { return pursued.goal }
        let context = owner.context
        let applied: LogIndex = keyOwner.withState { $0.applied }
        let waiting: UInt64? = keyOwner.withState { $0.keyspace.messages.entries(after: 0).first?.number }
        let published: UInt64 = keyOwner.withState { $0.keyspace.messages.lastNumber }
        let forwarded: UInt64 = (waiting ?? published + 1) - 1
        let bytes: Int = keyOwner.withState { $0.keyspace.keyBytes }
        let (delay, cleanup) = (context.settings.erasureDelay, context.settings.cleanup)
        let begins: Bool? = keys?.schedule.begins(
            forwarded: forwarded,
            keyBytes: bytes,
            at: context.now,
            delay: delay,
            cleanup: cleanup
        )
        // With a lower floor, storage would keep the snapshot before this entry, and thus its backlog.
        return begins == true ? Goal(index: applied, floor: applied + 1, erasure: forwarded) : nil
    }

    func answered(isComplete: Bool) {
        guard isAsking else { return }
        isAsking = false
        guard isComplete, let goal = pursued.take()?.goal else { return }
        if goal.resetAt > 0 { reachedReset = goal.resetAt } else { reached = goal }
    }
}
