import DequeModule
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// A replica's copy of a partition's state machine, and the part of the partition that only the leader runs: it orders
/// commands and answers relays. On followers, that part is idle.
///
/// All but the state machine is soft state, which starts afresh with each term in which the replica leads.
class Owner {
    /// The replica owns this.
    unowned(unsafe) final let replica: Replica
    final let context: ShardContext
    final let partition: PartitionID

    /// True once everything that former owners acknowledged is applied here.
    final private(set) var isServing = false
    /// The last term in which this owner served, or was configuring the partition in order to serve.
    final private(set) var term: Term = 0
    /// False on a standby, whose owners serve reads but add no commands of their own to the log.
    final private(set) var acceptsWrites = false
    private final var resumptions = 0

    /// Identifies a period in which this owner accepts writes.
    struct WritePeriod: Equatable {
        var term: Term
        var resumptions: Int
    }

    final var writePeriod: WritePeriod { WritePeriod(term: term, resumptions: resumptions) }

    /// Entries that Raft could not accept yet, in order.
    private final var queued = UniqueDeque<[UInt8]>()
    final var streams = InboundStreams()
    final var meter = LoadMeter()
    /// The runs whose clients this ownership serves.
    final private(set) var rollCall: RollCall
    /// Nil unless the ownership is being passed on.
    private final var handover: OwnerHandover?
    final private(set) var lastHousekeeping: Instant
    /// The entry with this ownership's last housekeeping command, or 0.
    private final var housekeepingIndex: LogIndex = 0
    private final var logTime = LogTime()
    private final var entryOpenedAt = Instant.zero
    private static let gatheringTime = Interval.milliseconds(10)

    final var now: Instant { context.now }

    init(_ replica: Replica, _ context: ShardContext) {
        self.replica = replica
        partition = replica.group.partition!
        self.context = context
        lastHousekeeping = context.now
        rollCall = RollCall(lease: .zero, context)
    }

    // MARK: Overridden for rooms and for keys

    /// The time of the newest entry that was applied here.
    var newestTime: Timestamp { 0 }
    /// True if some owner has configured the partition.
    var isBegun: Bool { false }
    /// Returns the first command of an owner, or nil if the partition's configuration is up to date.
    func configuration() -> [UInt8]? { nil }
    /// `context.shared` has changed while the partition is served.
    func settingsChanged() {}
    func began() {}
    func ended() {}

    /// How long a run keeps what its clients have left here after its node was last heard.
    var runLease: Interval { context.settings.presenceGrace }
    /// The node has registered everything that it still has, or its run has ended.
    func didRegister(_ node: NodeID) {}
    /// Removes what the clients of ended runs have left. Called when `rollCall` may have ended more of them.
    func cleanUpEndedRuns() {}

    var copy: CopyState { CopyState() }
    /// Whether acknowledged writes may be missing. Only a log of rooms records the doubt.
    var isInDoubt: Bool { copy.isInDoubt || replica.raft.leadsInDoubt }
    /// Differs between unrelated histories of the partition. 0 while it has no state.
    var historySeed: UInt64 { 0 }
    /// A cheap summary of the state that is the same in both regions. Never 0.
    var fingerprint: UInt64 { 1 }
    /// The owner still serves, but no longer accepts writes.
    func writesStopped() {}
    /// Returns true once all accepted writes are proposed, so that the partition may be sealed.
    func finishWrites() -> Bool { !hasOpenEntry && !hasQueued }
    /// The primary's snapshot has replaced the state, or a promotion has begun new epochs.
    func historyWasReset() {}

    /// Returns the commands gathered for the next entry, and removes them.
    func takeOpenEntry() -> [UInt8]? { nil }
    var hasOpenEntry: Bool { false }
    /// True while the owner has accepted messages outside of the log that it has yet to send out.
    var holdsMessages: Bool { false }
    /// The number of entries in flight, which delay the next one.
    var entriesInFlight: UInt64 { replica.raft.uncommittedEntries() }
    /// True if no entry may be proposed for now.
    var isPaused: Bool { false }
    /// Gives an entry its final form, just before it is proposed. Returns what was cut off as the next entry.
    func finish(_ entry: inout [UInt8]) -> [UInt8]? { nil }
    func proposed(_ index: LogIndex, _ data: [UInt8]) {}
    /// Whether replicas can decode a command.
    func isWellFormed(_ command: ArraySlice<UInt8>) -> Bool { false }
    func take(_ message: PublishStream) {}
    /// Writes an entry whose only purpose is to advance the log.
    func writeEntry() {}
    /// Returns an entry without effect.
    func emptyEntry() -> [UInt8] { [] }
    /// The requests to the majority are being sent, so later reads need a new one.
    func closeReads() {}
    /// Answers the reads that a majority has confirmed.
    func serveReads(_ answers: [ReadState]) {}
    /// True if entries are answered when they are written here, before they are committed and applied.
    var answersEarly: Bool { false }
    /// Sends the results of the entries that were just applied.
    func sendResults() {}
    /// Does periodic work. Called about every 10 ms while `needsEveryTick`, and otherwise as `TickList` says.
    func housekeep() {}
    /// Asked of a serving owner after each `housekeep`.
    var needsEveryTick: Bool { hasQueued || rollCall.isOpen || isHandingOver }

    /// Whether something that clients wait for, such as a scheduled message or an expiry, falls due by `time`.
    func hasDeadline(by time: Timestamp) -> Bool { false }

    // MARK: Serving

    /// Starts to serve, if possible. Called when the first entry of the term is applied, so that everything
    /// acknowledged before is here. If the partition is not configured, or the settings have changed, the configuration
    /// is written to the log first, because rooms take their epochs and retention from it. Returns false if the
    /// partition cannot be served yet.
    final func begin() -> Bool {
        precondition(replica.raft.role == .leader, "only a leader becomes an owner")
        assert(replica.raft.hasCommittedInTerm, "an owner has everything that former owners acknowledged")
        let isOwnLog = copy.mode == .active && (context.acceptsWrites || historySeed != 0)
        if isOwnLog, queued.isEmpty, !hasOpenEntry, term != replica.raft.term, let command = configuration() {
            term = replica.raft.term
            queued.append(command)
            replica.scheduleWork()
        }
        guard isOwnLog ? isBegun : historySeed != 0 else { return false }
        term = replica.raft.term
        isServing = true
        acceptsWrites = isOwnLog && context.acceptsWrites
        lastHousekeeping = now
        housekeepingIndex = 0
        rollCall = RollCall(lease: runLease, context)
        began()
        cleanUpEndedRuns()
        return true
    }

    /// Drops all state of the ownership.
    final func end() {
        precondition(isServing, "an ownership ends once")
        isServing = false
        acceptsWrites = false
        queued.removeAll()
        _ = takeOpenEntry()
        streams = InboundStreams()
        meter = LoadMeter()
        handover = nil
        ended()
    }

    // MARK: Roll calls and handovers

    final func signal(_ signal: RelaySignal, to node: NodeID) { context.send(.signal(partition, signal), to: node) }

    final func receive(_ signal: RelaySignal, from node: NodeID) {
        switch signal {
        case .registered(let run):
            note(run, of: node)
            didRegister(node)
            if rollCall.isOpen { closeRollCallIfDone() } else if handover == nil { self.signal(.resume, to: node) }
        case .paused(let round):
            handover?.notePaused(node, round: round)
            // This node's relay answers within the call that asks it.
            if node != context.settings.node { advanceHandover() }
        case .pause, .resume, .busy: assertionFailure("this signal is for a relay")
        }
    }

    final func note(_ run: RunID, of node: NodeID) {
        if rollCall.note(run, of: node) { cleanUpEndedRuns() }
    }

    /// The link to the node has failed. Returns false if the node has reported no run, which could return.
    final func noteLostLink(to node: NodeID) -> Bool { rollCall.noteLostLink(to: node) }

    final func tickRelays() {
        closeRollCallIfDone()
        let expired = rollCall.expire()
        for node in expired { didRegister(node) }
        if !expired.isEmpty { cleanUpEndedRuns() }
        advanceHandover()
    }

    private final func closeRollCallIfDone() {
        guard rollCall.closeIfDone() else { return }
        cleanUpEndedRuns()
        if handover == nil { resumeRelays() }
    }

    private final func resumeRelays() {
        for node in rollCall.present { signal(.resume, to: node) }
    }

    final var isHandingOver: Bool { handover != nil }

    final func handOver(to node: NodeID) {
        if let handover { return handover.target = node }
        handover = OwnerHandover(of: self, to: node)
        replica.requestTick()
        handover?.beginRound()
        advanceHandover()
    }

    final func advanceHandover() {
        guard handover?.advance() == false, replica.raft.role == .leader else { return }
        handover = nil
        replica.scheduleWork()
        resumeRelays()
    }

    // MARK: Regions

    final var hasAppliedAll: Bool { replica.withRaft { $0.appliedIndex == $0.lastIndex } }

    /// Stops or resumes writes after a change of the cluster's role or the partition's mode.
    final func updateWrites() {
        if acceptsWrites, !context.acceptsWrites {
            acceptsWrites = false
            return writesStopped()
        }
        guard !acceptsWrites, isServing, context.acceptsWrites, copy.mode == .active, hasAppliedAll else { return }
        acceptsWrites = true
        resumptions += 1
        settingsChanged()
        cleanUpEndedRuns()
        for (relay, attempt, node) in streams.broken {
            let refusal = PublishRefusal(
                partition: partition,
                relay: relay,
                attempt: attempt,
                owner: context.settings.node
            )
            context.send(.publishRefused(refusal), to: node)
        }
    }

    /// Returns the entry's index, or nil if Raft does not accept it now.
    final func propose(_ command: CopyCommand) -> LogIndex? {
        guard case .accepted(_, let index) = replica.raft.propose(command.encoded) else { return nil }
        replica.scheduleWork()
        return index
    }

    // MARK: Time

    /// The time for new entries of the log.
    final var time: Timestamp { max(context.wall, logTime.reading(at: now)) }

    /// Like `time`, but first takes note of the newest applied entry.
    final func timeOfEntry() -> Timestamp {
        logTime.note(newestTime, at: now)
        return time
    }

    // MARK: Proposing

    /// Queues a complete entry after those that already wait.
    final func enqueue(_ entry: [UInt8]) { queued.append(entry) }
    final var hasQueued: Bool { !queued.isEmpty }
    /// The entry that will contain the last command gathered so far, unless Raft writes entries of its own first.
    final var lastGatheredIndex: LogIndex { replica.raft.lastIndex + LogIndex(unproposedEntries) }

    final var unproposedEntries: Int { queued.count + (hasOpenEntry ? 1 : 0) }

    /// Call it before a command is gathered. An entry has the time of its first command, so it only takes further ones
    /// for a moment. Otherwise a message from the end of a disk's stall of 1 s would expire 1 s too early.
    final func closeOldEntry() {
        if hasOpenEntry, now - entryOpenedAt <= Owner.gatheringTime { return }
        if let entry = takeOpenEntry() { enqueue(entry) }
        entryOpenedAt = now
    }

    /// Proposes the gathered commands to Raft. Entries that Raft cannot accept yet stay queued, in order.
    ///
    /// This is group commit at the level of the log: while enough entries are in flight, commands gather for the next
    /// one. A busy partition therefore writes a few large entries, and an idle one writes each command immediately.
    @inline(__always)
    final func propose() { if hasOpenEntry || !queued.isEmpty { proposeGathered() } }

    @inline(never)
    private final func proposeGathered() {
        guard !context.hold.isActive, !isPaused, handover?.stopsProposals != true else { return }
        // A configuration left from a former term is outdated: the partition may have become a copy since.
        if !isServing, term != replica.raft.term { return queued.removeAll() }
        if queued.isEmpty, entriesInFlight >= context.settings.entriesInFlight { return }
        if let batch = takeOpenEntry() { queued.append(batch) }
        while !isPaused, var data = queued.popFirst() {
            if let rest = finish(&data) { queued.prepend(rest) }
            switch replica.raft.propose(data) {
            case .accepted(_, let index):
                context.counters.entriesProposed += 1
                replica.commitTimer.proposed(index, in: term, at: context.now)
                proposed(index, data)
            case .notLeader, .busy: return queued.prepend(data)
            }
        }
    }

    // MARK: Relays

    /// Whether it is time for a housekeeping command that looks for silent relays.
    final var isRelayCheckDue: Bool {
        let since = now - lastHousekeeping
        guard since >= context.settings.housekeeping else { return false }
        return since >= context.settings.idleHousekeeping || lastGatheredIndex != housekeepingIndex
    }

    /// Call it after gathering a housekeeping command.
    final func noteHousekeeping() { (lastHousekeeping, housekeepingIndex) = (now, lastGatheredIndex) }

    final func receive(_ message: PublishStream, from node: NodeID) {
        assert(isServing, "only a serving owner accepts commands")
        let isOwn = node == context.settings.node
        switch streams.receive(message, from: node, isOwn: isOwn) {
        case .outdated: break
        // The relay keeps its commands until writes resume, or it learns of the new primary.
        case _ where !acceptsWrites: streams.interrupt(message.relay)
        case .refused: context.send(message.refusal(owner: context.settings.node), to: node)
        case .taken where !isOwn && !message.commands.allSatisfy(isWellFormed): streams.ignoreAttempt(of: message.relay)
        case .taken:
            var bytes = 0
            for row in message.commands.indices { bytes += message.commands[row].count }
            meter.count(message.commands.count, bytes: bytes)
            take(message)
        }
    }
}

extension PublishStream {
    /// - Parameter owner: the node that the stream has to be sent to. If it is the refusing node itself, the relay has
    ///   to start the stream again.
    func refusal(owner: NodeID?) -> PeerMessage {
        .publishRefused(PublishRefusal(partition: partition, relay: relay, attempt: attempt, owner: owner))
    }
}
