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

    var isBusy: Bool { running != nil }

    /// A relay does not say when it gives a read up, so each gets a deadline here.
    mutating func add(_ read: KeyOwner.Read, until deadline: Instant) {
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
        guard case .relay(_, let token) = read.asker else { return false }
        func isSame(_ other: KeyOwner.Read) -> Bool {
            if case .relay(_, token) = other.asker { other.relay == read.relay } else { false }
        }
        if case .read(let current, _)? = running?.work, !isOutdated, isSame(current) { return true }
        return reads.contains(where: isSame)
    }

    /// The ownership has ended. Returns the reads that get no answer.
    mutating func endOwnership() -> [KeyOwner.Read] {
        var open = Array(reads)
        reads = []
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
    /// Only while no slow command runs, because scripts are judged by the interpreter that it may be using.
    func isSlow(unit: ArraySlice<UInt8>) -> Bool {
        let limit = context.settings.slowElements
        return unit.withUnsafeBytes { unit in withKeys { $0.isSlow(unit: unit, limit: limit) } }
    }

    /// True if the committed entry cannot be applied within this turn.
    func mustWait(_ entry: Entry) -> Bool {
        let limit = context.settings.slowElements
        return slow.isBusy || entry.kind == .command && withState { $0.isSlow(entry: entry.data, limit: limit) }
    }

    func begin(slow work: SlowCommand.Work) {
        assert(!slow.isBusy, "one slow command at a time")
        var keys = state
        if case .committed = work {} else { keys = withKeys { $0 } }
        let command = SlowCommand(work, of: replica.group, on: keys)
        (slow.running, slow.isOutdated) = (command, false)
        context.counters.slowCommands += 1
        context.outbox.storage.append(.runSlowCommand(command))
    }

    func beginSlowRead() {
        guard !slow.isBusy, let read = slow.reads.popFirst() else { return }
        begin(slow: .read(read, at: time))
    }

    /// Continues from the state that the command has left. Returns false if that is of no use any more.
    func adopt(_ command: SlowCommand) -> Bool {
        assert(slow.running === command, "another command runs")
        slow.running = nil
        var keys = command.takeState()
        if !slow.isOutdated {
            let gathersChanges = withKeys { $0.gathersChanges }
            if case .committed = command.work { swap(&state, &keys) } else { withKeys { swap(&$0, &keys) } }
            // Clients may have begun or ceased to cache keys in the meantime.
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
