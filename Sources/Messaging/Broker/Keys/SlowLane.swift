import DequeModule
import Keys
import Primitives

/// The command of a partition that another thread runs, and what waits for it.
struct SlowLane {
    private enum State {
        case idle
        case running(SlowCommand)
        /// The keys that the command began with have been replaced or dropped, so its result will be discarded.
        case outdated(SlowCommand)
    }

    private var state = State.idle
    /// Committed entries that Raft has handed out.
    var entries: [Entry] = []
    /// Slow reads that may be answered.
    private(set) var reads: Deque<KeyOwner.Read> = []
    /// They wait until there is memory for their replies.
    var awaitsMemory = false
    /// The estimated effort of the entry that was proposed last. It has an index if it was made for the very state that
    /// the entry will be applied to.
    var estimate: (index: LogIndex?, effort: Int) = (nil, 0)
    /// The last entry that this owner has proposed, and whether it is slow.
    private var proposed: (index: LogIndex, isSlow: Bool) = (0, false)
    /// A slow read has had its turn, so the writes that have waited for it go before the next one.
    private var isTurnOfWrites = false

    var isBusy: Bool { if case .idle = state { false } else { true } }

    /// When the command that runs has begun.
    var busySince: Instant? {
        switch state {
        case .idle: nil
        case .running(let command), .outdated(let command): command.began
        }
    }

    func isRunning(_ command: SlowCommand) -> Bool {
        switch state {
        case .idle: false
        case .running(let current), .outdated(let current): current === command
        }
    }

    mutating func begin(_ command: SlowCommand) {
        assert(!isBusy, "one slow command at a time")
        state = .running(command)
    }

    /// Returns false if the command's result is outdated.
    mutating func finish(_ command: SlowCommand) -> Bool {
        assert(isRunning(command), "another command runs")
        defer { state = .idle }
        return if case .running = state { true } else { false }
    }

    /// An entry gets its time when it is proposed, and times to live count from there. So it is only proposed when no
    /// slow command will run before it.
    func delaysWrites(applied: LogIndex) -> Bool {
        isBusy || proposed.isSlow && applied < proposed.index || !reads.isEmpty && !isTurnOfWrites && !awaitsMemory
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
        if case .running(let command) = state, case .read(let current, _) = command.work, isSame(current) {
            return true
        }
        return reads.contains(where: isSame)
    }

    /// The ownership has ended. Returns the reads that get no answer.
    mutating func endOwnership() -> [KeyOwner.Read] {
        var open = Array(reads)
        reads = []
        proposed = (0, false)
        estimate = (nil, 0)
        guard case .running(let command) = state else { return open }
        if case .committed = command.work { return open }
        if case .read(let read, _) = command.work { open.append(read) }
        state = .outdated(command)
        return open
    }

    /// A snapshot has replaced the state and the log.
    mutating func stateWasReplaced() {
        entries = []
        if case .running(let command) = state, case .committed = command.work { state = .outdated(command) }
    }
}
