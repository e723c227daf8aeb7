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
    private let controlFollower: ControlFollower
    private let ownerships: Ownerships
    private let memberships: MembershipChanges
    private let digests: DigestMaker
    /// Lent to the partition of rooms that is applying entries. With one of its own, each would keep space for its
    /// largest batch, which after a restart is a megabyte.
    private var roomEffects: [PartitionState.Effect] = []

    init(
        _ context: ShardContext,
        controlFollower: ControlFollower,
        ownerships: Ownerships,
        memberships: MembershipChanges,
        digests: DigestMaker
    ) {
        self.context = context
        self.controlFollower = controlFollower
        self.ownerships = ownerships
        self.memberships = memberships
        self.digests = digests
    }

    /// Applies committed entries, up to one that is slow. Raft hands out no more until all of them are applied.
    func apply(_ entries: [Entry], to replica: Replica) {
        assert(!replica.isFaulty, "a damaged replica applies nothing")
        let (rooms, keys) = (replica.roomOwner, replica.keyOwner)
        if let rooms { swap(&rooms.effects, &roomEffects) }
        defer {
            if let rooms { swap(&rooms.effects, &roomEffects) }
            if !roomEffects.isEmpty { roomEffects.removeAll(keepingCapacity: true) }
        }
        var count = 0
        for entry in entries {
            assert(entry.index == entries[0].index + LogIndex(count), "entries are applied without gaps")
            if let keys, !keys.admit(entry) { break }
            assert(replica.applied ?? entry.index - 1 == entry.index - 1, "the state machine gets every entry")
            do throws(DecodeError) {
                try apply(entry, to: replica)
            } catch {
                return replica.fail(at: entry.index, "\(entry.kind): \(error)")
            }
            replica.saver.noteApplied(bytes: entry.data.count)
            replica.region?.sender?.feed.applied(entry)
            count += 1
        }
        if count > 0 { applied(upTo: entries[count - 1], replica) }
        guard let keys, count < entries.count else { return }
        keys.slow.entries = Array(entries[count...])
        if !keys.slow.isBusy { keys.begin(slow: .committed(keys.slow.entries.removeFirst())) }
    }

    private func applied(upTo last: Entry, _ replica: Replica) {
        replica.raft.onApplied(last.index)
        assert(replica.raft.appliedIndex <= replica.raft.commitIndex, "only committed entries are applied")
        assert(replica.applied ?? last.index >= last.index, "the state machine has all that Raft counts as applied")
        guard let owner = replica.owner else { return }
        if let time = replica.commitTimer.applied(upTo: last, at: context.now) { context.counters.commits.add(time) }
        let isAnswered = owner.answersEarly
        if !owner.isServing, last.term == replica.raft.term, replica.raft.role == .leader {
            ownerships.beginServing(replica, owner)
        }
        if owner.isServing, !isAnswered { owner.sendResults() }
        replica.keyOwner?.neededForwarder()?.advance()
        replica.keyOwner?.effects.removeAll(keepingCapacity: true)
        owner.advanceHandover()
        if replica.keyOwner != nil, !owner.isServing { context.relays[keys: owner.partition]?.replicaReads?.serve() }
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
                applied(upTo: entry, replica)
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

    private func apply(_ entry: Entry, to replica: Replica) throws(DecodeError) {
        switch entry.kind {
        case .noop:
            replica.skip(to: entry.index)
            if !entry.data.isEmpty { digests.reachBarrier(entry, in: replica) }
        case .membership:
            replica.skip(to: entry.index)
            _ = try replica.raft.applyMembership(entry.data)
            memberships.applied(replica)
        case .command:
            switch replica.kind {
            case .control: try controlFollower.apply(entry)
            case .rooms(let owner):
                let before = owner.effects.count + owner.withState { $0.roomsTouched }
                try owner.apply(entry)
                let steps = owner.effects.count + owner.withState { $0.roomsTouched } - before
                context.hub.budget.spend(steps + WorkBudget.units(bytes: entry.data.count), on: .applying)
            case .keys(let owner):
                let before = owner.withState { $0.keyspace.version }
                try owner.apply(entry)
                // The version counts changes, expired keys among them. It jumps when a new owner takes over.
                let changes = UInt16(clamping: owner.withState { $0.keyspace.version } &- before)
                context.hub.budget.spend(Int(changes) / 4, on: .applying)
            }
        }
    }
}
