import DequeModule
import Keys
import Primitives

/// The command of a partition that another thread runs, and what waits for it.
struct SlowLane {
    var running: SlowCommand?
    /// The state that `running` began with has been replaced or dropped.
    var isOutdated = false
    /// Committed entries that Raft has handed out.
    var entries: [Entry] = []
    /// Slow reads that may be answered.
    var reads: Deque<KeyOwner.Read> = []

    /// When `running` began.
    var began = Instant.zero
    /// The last entry that this owner has proposed, and whether it is slow.
    private var proposed: (index: LogIndex, isSlow: Bool) = (0, false)
    /// A slow read has had its turn, so the writes that have waited for it go before the next one.
    private var isTurnOfWrites = false

    var isBusy: Bool { running != nil }

    /// An entry gets its time when it is proposed, and times to live count from there. So it is only proposed when no
    /// slow command will run before it.
    func holdsBackWrites(applied: LogIndex) -> Bool {
        isBusy || proposed.isSlow && applied < proposed.index || !reads.isEmpty && !isTurnOfWrites
    }

    mutating func noteProposed(_ index: LogIndex, isSlow: Bool, isLast: Bool) {
        proposed = (index, isSlow)
        if isSlow || isLast { isTurnOfWrites = false }
    }

    /// Returns the next slow read if it would delay no entry that has its time already.
    mutating func takeRead(applied: LogIndex, areWritesWaiting: Bool) -> KeyOwner.Read? {
        guard !isBusy, applied >= proposed.index, !(isTurnOfWrites && areWritesWaiting), let read = reads.popFirst()
        else { return nil }
        isTurnOfWrites = true
        return read
    }

    /// A relay abandons a read without notice, so each read gets a deadline here.
    mutating func add(_ read: KeyOwner.Read, until deadline: Instant) {
        guard !contains(read) else { return }
        var read = read
        read.deadline = min(read.deadline, deadline)
        reads.append(read)
    }

    /// Returns the reads that nobody waits for any more.
    mutating func takeOverdue(at now: Instant) -> [KeyOwner.Read] {
        guard reads.contains(where: { $0.deadline <= now }) else { return [] }
        defer { reads.removeAll { $0.deadline <= now } }
        return reads.filter { $0.deadline <= now }
    }

    /// A relay repeats a read that takes long, and must not be served twice.
    func contains(_ read: KeyOwner.Read) -> Bool {
        guard case .relay(_, let token) = read.requester else { return false }
        func isSame(_ other: KeyOwner.Read) -> Bool {
            if case .relay(_, token) = other.requester { other.relay == read.relay } else { false }
        }
        if case .read(let current, _)? = running?.work, !isOutdated, isSame(current) { return true }
        return reads.contains(where: isSame)
    }

    /// The ownership has ended. Returns the reads that get no answer.
    mutating func endOwnership() -> [KeyOwner.Read] {
        var open = Array(reads)
        reads = []
        proposed = (0, false)
        switch running?.work {
        case .read(let read, _):
            if !isOutdated { open.append(read) }
            isOutdated = true
        case .ahead: isOutdated = true
        case .committed, nil: break
        }
        return open
    }

    /// A snapshot has replaced the state and the log.
    mutating func stateWasReplaced() {
        entries = []
        if case .committed? = running?.work { isOutdated = true }
    }
}

/// Slow commands run on another thread, one at a time. See `SlowCommand`.
extension KeyOwner {
    /// Must not be called while a slow command runs: estimating a script needs the interpreter that the command may be
    /// using.
    func effort(ofBatch batch: ArraySlice<UInt8>) -> Int {
        let limit = context.settings.slowElements
        return batch.withUnsafeBytes { batch in withKeys { $0.effort(ofBatch: batch, limit: limit) } }
    }

    func isSlow(batch: ArraySlice<UInt8>) -> Bool { effort(ofBatch: batch) >= context.settings.slowElements }

    func begin(slow work: SlowCommand.Work) {
        assert(!slow.isBusy, "one slow command at a time")
        var keys = state
        if case .committed = work {} else { keys = withKeys { $0 } }
        let command = SlowCommand(work, of: replica.group, on: keys)
        (slow.running, slow.isOutdated, slow.began) = (command, false, now)
        context.counters.slowCommands += 1
        context.outbox.storage.append(.runSlowCommand(command))
    }

    func beginSlowRead() {
        guard !slow.reads.isEmpty else { return }
        let (applied, areWritesWaiting) = (withKeys { $0.applied }, hasOpenEntry || hasQueued)
        while let read = slow.takeRead(applied: applied, areWritesWaiting: areWritesWaiting) {
            if let time = admit(read) { begin(slow: .read(read, at: time)) }
        }
    }

    /// Adopts the state that the command has produced. Returns false if that state is outdated.
    func adopt(_ command: SlowCommand) -> Bool {
        assert(slow.running === command, "another command runs")
        slow.running = nil
        var keys = command.takeState()
        if !slow.isOutdated {
            let gathersChanges = withKeys { $0.gathersChanges }
            if case .committed = command.work { swap(&state, &keys) } else { withKeys { swap(&$0, &keys) } }
            // Clients may have started or stopped caching keys in the meantime.
            withKeys { $0.gathersChanges = gathersChanges }
        }
        // The former state has the last references to all that the command has removed.
        context.outbox.storage.append(.free(Garbage(consume keys)))
        return !slow.isOutdated
    }

    /// Lets another thread free the large values that the last entry has removed.
    func freeGarbage(of keys: inout KeyPartition) {
        if let values = keys.takeGarbage() { context.outbox.storage.append(.free(Garbage(values))) }
    }
}
