import DequeModule
import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Applies committed entries to the state machines, charges the work to the shard's budget, and has owners send the
/// results.
final class EntryApplier {
    private let context: ShardContext
    private let budget: WorkBudget
    private let controlFollower: ControlFollower
    private let ownerships: Ownerships
    private let memberships: MembershipChanges
    private let digests: DigestMaker
    /// Lent to the partition of rooms that is applying entries. With one of its own, each would keep space for its
    /// largest batch, which after a restart is a megabyte.
    private var roomEffects = AppliedEffects()

    init(
        _ context: ShardContext,
        controlFollower: ControlFollower,
        ownerships: Ownerships,
        memberships: MembershipChanges,
        digests: DigestMaker
    ) {
        self.context = context
        budget = context.hub.budget
        self.controlFollower = controlFollower
        self.ownerships = ownerships
        self.memberships = memberships
        self.digests = digests
    }

    /// Applies committed entries, up to one that is slow. Raft hands out no more until all of them are applied.
    func apply(_ entries: [Entry], to replica: Replica) {
        assert(!replica.isFaulty, "a damaged replica applies nothing")
        switch replica.kind {
        case .control:
            let count = apply(entries, to: replica) { entry throws(DecodeError) in try controlFollower.apply(entry) }
            if let count, count > 0 { noteApplied(upTo: entries[count - 1].index, replica) }
        case .rooms(let rooms):
            swap(&rooms.effects, &roomEffects)
            let count = apply(entries, to: replica) { entry throws(DecodeError) in try apply(entry, to: rooms) }
            if let count, count > 0 {
                answer(upTo: entries[count - 1], rooms, replica)
                if rooms.isHandingOver { rooms.advanceHandover() }
            }
            swap(&rooms.effects, &roomEffects)
            roomEffects.clear()
        case .keys(let keys):
            guard let count = apply(entries, to: keys, replica) else { return }
            if count > 0 { answer(upTo: entries[count - 1], keys: keys, replica) }
            guard count < entries.count else { return }
            keys.slow.entries = Array(entries[count...])
            if !keys.slow.isBusy { keys.begin(slow: .committed(keys.slow.entries.removeFirst())) }
        }
    }

    /// Like the method below, but takes the shortcuts that a follower has.
    private func apply(_ entries: [Entry], to keys: KeyOwner, _ replica: Replica) -> Int? {
        defer { assert(!keys.follower.isInRun || replica.applied != entries.last?.index, "a run is applied whole") }
        return apply(entries, to: replica, while: { keys.follower.admit($0, of: entries) || keys.admit($0) }) {
            entry throws(DecodeError) in
            let before = keys.withState { $0.keyspace.version }
            if keys.follower.isInRun { try keys.follower.apply(entry) } else { try keys.apply(entry) }
            // The version counts changes, expired keys among them. It jumps when a new owner takes over.
            budget.spend(Int(UInt16(clamping: keys.withState { $0.keyspace.version } &- before)) / 4, on: .applying)
        }
    }

    /// Returns how many entries it has applied, or nil if one cannot be decoded.
    @inline(__always)
    private func apply(
        _ entries: [Entry],
        to replica: Replica,
        while admits: (Entry) -> Bool = { _ in true },
        command: (Entry) throws(DecodeError) -> Void
    ) -> Int? {
        var count = 0
        while count < entries.count {
            let entry = entries[count]
            assert(entry.index == entries[0].index + LogIndex(count), "entries are applied without gaps")
            guard admits(entry) else { break }
            assert(replica.applied ?? entry.index - 1 == entry.index - 1, "the state machine gets every entry")
            do throws(DecodeError) {
                if entry.kind == .command { try command(entry) } else { try applyRaftsOwn(entry, to: replica) }
            } catch {
                replica.fail(at: entry.index, "\(entry.kind): \(error)")
                return nil
            }
            replica.saver.noteApplied(bytes: entry.data.count)
            replica.region?.sender?.feed.applied(entry)
            count += 1
        }
        return count
    }

    @inline(__always)
    private func noteApplied(upTo index: LogIndex, _ replica: Replica) {
        replica.raft.onApplied(index)
        assert(replica.raft.appliedIndex <= replica.raft.commitIndex, "only committed entries are applied")
        assert(replica.applied ?? index >= index, "the state machine has all that Raft counts as applied")
    }

    @inline(__always)
    private func answer(upTo last: Entry, _ owner: Owner, _ replica: Replica) {
        noteApplied(upTo: last.index, replica)
        if replica.saver.mayBeDue(applied: last.index) { replica.needsUpkeep = true }
        if let time = replica.commitTimer.applied(upTo: last, at: context.now) { context.counters.commits.add(time) }
        let isAnswered = owner.answersEarly
        if !owner.isServing, replica.raft.role == .leader, last.term == replica.raft.term {
            ownerships.beginServing(replica, owner)
        }
        if owner.isServing, !isAnswered { owner.sendResults() }
    }

    private func answer(upTo last: Entry, keys: KeyOwner, _ replica: Replica) {
        answer(upTo: last, keys, replica)
        keys.neededForwarder()?.advance()
        keys.effects.clear()
        keys.follower.advance()
        keys.advanceHandover()
        if !keys.isServing { context.relays[keys: keys.partition]?.replicaReads?.serve() }
    }

    /// Resumes a partition after a slow command. Quick reads go next, and slow reads alternate with entries, so that a
    /// client that repeats a slow command cannot monopolize the partition.
    func resume(after command: SlowCommand) {
        guard let replica = context.replicas[command.group], let keys = replica.keyOwner, keys.slow.isRunning(command)
        else { return context.output.storage.append(.free(Garbage(command.takeState()))) }
        if keys.adopt(command) {
            if let failure = command.failure {
                return replica.fail(at: keys.withKeys { $0.applied }, "command: \(failure)")
            }
            keys.answer(command)
            if case .committed(let entry) = command.work {
                replica.saver.noteApplied(bytes: entry.data.count)
                answer(upTo: entry, keys: keys, replica)
            }
        }
        keys.reads.serveQuick()
        var entries: [Entry] = []
        swap(&entries, &keys.slow.entries)
        if !replica.isFaulty { apply(entries, to: replica) }
        keys.runAhead()
        keys.reads.beginSlow()
        replica.scheduleWork()
    }

    @inline(never)
    private func applyRaftsOwn(_ entry: Entry, to replica: Replica) throws(DecodeError) {
        replica.skip(to: entry.index)
        if entry.kind == .membership {
            _ = try replica.raft.applyMembership(entry.data)
            memberships.applied(replica)
        } else if !entry.data.isEmpty {
            digests.reachBarrier(entry, in: replica)
        }
    }

    @inline(__always)
    private func apply(_ entry: Entry, to owner: RoomOwner) throws(DecodeError) {
        let before = owner.effects.count + owner.withState { $0.roomsTouched }
        try owner.apply(entry)
        let steps = owner.effects.count + owner.withState { $0.roomsTouched } - before
        budget.spend(steps + WorkBudget.units(bytes: entry.data.count), on: .applying)
    }
}
