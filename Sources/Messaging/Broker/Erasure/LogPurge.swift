import Keys
import Primitives
import Raft
import Rooms

/// Removes entries from one replica's disk: it saves a snapshot, and has storage purge what came before.
///
/// There are three reasons to do so. The owner of rooms has rewritten the log without erased messages. A replica of
/// keys is asked to drop the commands that published messages (`KeyPurgeSchedule`). Or a replica still has the log
/// from before its state was replaced (`FormerLogProgress`).
///
/// Nothing records that a purge was done. After a restart, storage is asked again.
final class LogPurge {
    private struct Goal {
        enum Subject {
            /// The erasures of rooms, or the messages of keys, up to this number.
            case erasures(upTo: UInt64)
            /// The log from before the state was replaced at this entry.
            case formerLog(resetAt: LogIndex)
        }

        let subject: Subject
        /// The snapshot has to include this entry.
        let index: LogIndex
        /// The entries below this one have to leave the disk.
        let floor: LogIndex
    }

    /// A goal stays until it is reached, so that a series of rewrites cannot postpone it for ever.
    private enum State {
        case idle
        /// Waits for the snapshot, and for followers that still need the entries.
        case preparing(Goal, since: Instant)
        /// Waits for storage.
        case purging(Goal, since: Instant)
        /// Waits for storage, although the goal has lost its meaning because the replica's history was replaced.
        case abandoned
    }

    private enum Need {
        case goal(Goal)
        /// The keys' schedule says when.
        case later
        /// The replica's present history has no erasures.
        case nothing
    }

    /// The replica owns both.
    private unowned(unsafe) let owner: Owner
    private unowned(unsafe) let rooms: RoomOwner?
    private var state = State.idle
    /// The `index` and the number of the last goal with erasures that was reached.
    private var reached: (index: LogIndex, erasure: UInt64) = (0, 0)
    private var notBefore = Instant.zero
    /// Nil for rooms, and until the first request. With the `resetAt` of the history whose messages it counts.
    private var keys: (schedule: KeyPurgeSchedule, resetAt: LogIndex)?
    /// The resets whose former logs have to leave the disk, and have left it.
    private var wantedReset: LogIndex = 0
    private var reachedReset: LogIndex = 0

    init(_ owner: Owner) {
        self.owner = owner
        rooms = owner.replica.roomOwner
    }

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
        if let rooms { return rooms.withState { $0.erasures.rewrittenAt } != reached.index }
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
        wantedReset = 0
        reachedReset = 0
    }

    private func forgetErasures() {
        state = isWaitingForStorage ? .abandoned : .idle
        reached = (0, 0)
        keys = nil
    }

    private var isWaitingForStorage: Bool {
        switch state {
        case .idle, .preparing: false
        case .purging, .abandoned: true
        }
    }

    /// Call it while `isDue`, whenever a snapshot could be saved.
    func proceed() {
        let receiver: SnapshotReceiver = owner.replica.receiver
        let context = owner.context
        guard !isWaitingForStorage, context.now >= notBefore, !receiver.isReceiving, !receiver.isInstalling else {
            return
        }
        notBefore = context.now + Interval(nanoseconds: context.settings.erasureDelay.nanoseconds / 8)
        switch (need(), state) {
        case (.later, _): break
        case (.nothing, _): forgetErasures()
        case (.goal, .preparing(let earlier, let since)): prepare(earlier, since: since)
        case (.goal(let goal), _): prepare(goal, since: context.now)
        }
    }

    private func prepare(_ goal: Goal, since: Instant) {
        assert(goal.floor <= goal.index + 1, "the snapshot covers every entry that is purged")
        let replica = owner.replica
        let context = owner.context
        state = .preparing(goal, since: since)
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
        state = .purging(goal, since: since)
        context.output.storage.append(.purge(group: replica.group, below: goal.floor))
    }

    private func need() -> Need {
        if wantedReset > reachedReset, let applied = owner.replica.applied {
            guard applied > 0 else { return .nothing }
            let resetAt: LogIndex = owner.copy.resetAt
            // The messages that came with the primary's snapshot precede the reset, and follow the former log.
            let needed: LogIndex = owner.replica.roomOwner?.withState { $0.logFloor } ?? LogIndex.max
            return .goal(Goal(subject: .formerLog(resetAt: resetAt), index: applied, floor: min(needed, resetAt + 1)))
        }
        if let rooms {
            let ledger: ErasureLedger = rooms.withState { $0.erasures }
            // The primary's snapshot may have brought a state without erasures.
            guard ledger.rewrittenAt > 0 else { return .nothing }
            let subject = Goal.Subject.erasures(upTo: ledger.rewritten)
            return .goal(Goal(subject: subject, index: ledger.rewrittenAt, floor: ledger.floor))
        }
        guard let keyOwner = owner.replica.keyOwner, keys?.resetAt == owner.copy.resetAt else { return .nothing }
        if case .preparing(let goal, _) = state { return .goal(goal) }
        return need(of: keyOwner)
    }

    private func need(of keyOwner: KeyOwner) -> Need {
        let context = owner.context
        let applied: LogIndex = keyOwner.withState { $0.applied }
        let waiting: UInt64? = keyOwner.withState { $0.keyspace.messages.entries(after: 0).first?.number }
        let published: UInt64 = keyOwner.withState { $0.keyspace.messages.lastNumber }
        let forwarded: UInt64 = (waiting ?? published + 1) - 1
        let bytes: Int = keyOwner.withState { $0.keyspace.keyBytes }
        let delay = context.settings.erasureDelay
        let cleanup = context.settings.cleanup
        let begins: Bool? = keys?.schedule.begins(
            forwarded: forwarded,
            keyBytes: bytes,
            at: context.now,
            delay: delay,
            cleanup: cleanup
        )
        guard begins == true else { return .later }
        guard applied > 0 else { return .nothing }
        // With a lower floor, storage would keep the snapshot before this entry, and thus its forwarding queue.
        return .goal(Goal(subject: .erasures(upTo: forwarded), index: applied, floor: applied + 1))
    }

    func answered(isComplete: Bool) {
        switch state {
        case .idle, .preparing: break
        case .abandoned: state = .idle
        case .purging(let goal, let since) where !isComplete: state = .preparing(goal, since: since)
        case .purging(let goal, _):
            state = .idle
            switch goal.subject {
            case .erasures(let number): reached = (goal.index, number)
            case .formerLog(let resetAt): reachedReset = resetAt
            }
        }
    }
}
