import DequeModule
import Hubs
import PeerProtocol
import Primitives

/// This node's side of one partition: it knows the owner, and keeps the commands that the owner has not answered.
///
/// This state survives a change of owner. Unanswered commands are sent to the next owner in the same order, and apply
/// recognizes those that are in the log already.
class Relay {
    /// A node's claim to serve the partition.
    struct Claim: Equatable {
        var node: NodeID
        var term: Term
    }

    final let partition: PartitionID
    final let context: ShardContext
    /// The newest claim, whether or not its node is reachable.
    private final var claim: Claim?
    /// The owner, if it is reachable.
    final private(set) var owner: NodeID?
    final private(set) var ownerTerm: Term = 0
    /// When the owner last repeated its claim, which it does once a second.
    private final var claimedAt = Instant.zero
    /// Since when there has been no reachable owner.
    private final var lostAt: Instant?
    /// True if there has been no reachable owner for so long that guaranteed messages are refused immediately.
    final private(set) var isDegraded = false

    private final var stream: CommandStream
    /// When the owner last answered the stream, or was first sent a command.
    private final var lastProgress: Instant
    /// Since when the owner has left the stream unanswered, if that was for so long that it is being sent again.
    private final var stalledAt: Instant?
    /// Messages outside of the stream that wait for an owner or for capacity on its link, and their size.
    final private(set) var held: Deque<PeerMessage> = []
    private final var heldBytes = 0
    /// The number of urgent messages, which are at the front of `held`.
    private final var urgentHeld = 0
    /// True while held messages that were sent over a full link may still be queued on it.
    private final var awaitsReceipt = false
    /// This relay's part of what the node has in flight.
    private final var charged = InFlight.Amount()
    /// Until then, the owner wants no commands or messages, unless it says otherwise first. See `RelaySignal`.
    private final var pausedUntil: Instant?
    /// Until then, the owner counts as busy with a slow command, and no command times out.
    private final var busyUntil = Instant.zero
    /// True if the relay is on this turn's agenda.
    private final var isScheduled = false

    final var now: Instant { context.now }

    init(partition: PartitionID, relay: RelayID, context: ShardContext) {
        self.partition = partition
        self.context = context
        stream = CommandStream(relay: relay)
        lostAt = context.now
        lastProgress = context.now
    }

    // MARK: Overridden for rooms and for keys

    /// There is a new owner, or the same one in a new term.
    func ownerFound() {}
    func ownerLost() {}
    func degraded() {}
    /// `context.shared` has changed.
    func settingsChanged() {}
    /// Tells the client that a command cannot be answered in time.
    func fail(_ command: CommandStream.Command, _ error: RequestError) {}
    /// Whether the command may use the disk's reserve, so that a full disk can be emptied.
    func freesSpace(_ command: ArraySlice<UInt8>) -> Bool { false }
    /// Whether the command may use the reserve of the in-flight budget.
    func isUrgent(_ command: ArraySlice<UInt8>) -> Bool { false }
    /// Sends the owner a request without effect, and calls `endReceiptWait` when it is answered or has failed.
    func requestReceipt() {}
    /// True if something would be lost if the node exited now.
    var hasUnsaved: Bool { !stream.isEmpty || !held.isEmpty }
    /// Does periodic work. Called about every 10 ms.
    func tick() { tickOwner() }

    final var awaitsOutcomes: Bool { stream.awaitsOutcomes }

    // MARK: Owner

    /// The node that serves the partition, as far as this node knows. It may be unreachable.
    final var claimant: NodeID? { claim?.node }

    /// True if the owner is reachable, but has not repeated its claim. It has probably lost its majority.
    final var isOwnerSilent: Bool {
        guard let owner, owner != context.settings.node else { return false }
        return now - claimedAt > context.settings.ownersInterval * 3
    }

    /// Notes a node's claim to serve the partition. The highest term wins.
    final func note(_ node: NodeID, term: Term) {
        if let claim, claim.term > term || claim.term == term && claim.node != node { return }
        claim = Claim(node: node, term: term)
        claimedAt = now
        guard context.isReachable(node), owner != node || ownerTerm != term else { return }
        owner = node
        ownerTerm = term
        lostAt = nil
        stalledAt = nil
        if isDegraded {
            isDegraded = false
            charge()
            context.output.events.append(.restored(partition))
        }
        restartStream()
        pausedUntil = now + context.settings.degradedAfter
        ownerFound()
        report()
    }

    /// Answers the owner's roll call.
    private final func report() {
        guard let owner else { return }
        context.send(.signal(partition, .registered(context.run)), to: owner)
    }

    final func pause(round: UInt64, by node: NodeID) {
        guard owner == node else { return }
        pausedUntil = now + context.settings.degradedAfter
        context.send(.signal(partition, .paused(round: round)), to: node)
    }

    final func resume(by node: NodeID) {
        guard owner == node else { return }
        pausedUntil = nil
        if hasUnsent { scheduleWork() }
    }

    /// A timeout would leave a command's outcome unknown. Its client might then repeat a script that is still running.
    final func noteBusy(_ node: NodeID) {
        if owner == node { busyUntil = now + RelaySignal.busyInterval * 3 }
    }

    /// True if a command or message may go to the owner now, and would overtake no held message.
    final var isClear: Bool { pausedUntil == nil && held.isEmpty }

    /// The owner is unreachable, or says that it is not the owner. `since` is when it was last heard.
    final func loseOwner(since: Instant? = nil) {
        guard owner != nil else { return }
        owner = nil
        ownerTerm = 0
        pausedUntil = nil
        lostAt = since ?? now
        // The term is dropped too, because the same owner may return on a new link.
        if claimant != context.settings.node { claim = nil }
        ownerLost()
    }

    /// This node no longer serves the partition.
    final func endOwnership() {
        guard claimant == context.settings.node else { return }
        claim = nil
        loseOwner()
    }

    private final func tickOwner() {
        assert((owner == nil) == (lostAt != nil), "an outage is timed exactly while there is no owner")
        assert(owner == nil || !isDegraded, "a relay with an owner is not degraded")
        if owner == nil, !isDegraded, let lostAt, now - lostAt > context.settings.degradedAfter {
            isDegraded = true
            charge()
            context.output.events.append(.degraded(partition))
            degraded()
        }
        if let pausedUntil, pausedUntil <= now { self.pausedUntil = nil }
        guard !stream.isEmpty || !held.isEmpty else { return }
        if owner != nil {
            // The commands may have been lost with the owner's former term, or on the link. They are sent again, and
            // the partition recognizes repeats.
            if stream.awaitsOutcomes, now - lastProgress > context.settings.resendAfter {
                stalledAt = stalledAt ?? lastProgress
                lastProgress = now
                restartStream()
            }
            if hasUnsent { scheduleWork() }
        }
        guard now >= busyUntil else { return }
        for command in stream.takeOverdue(at: now) { fail(command, .timeout) }
    }

    // MARK: Commands

    /// The stream's name in the partition's state.
    final var id: RelayID { stream.relay }
    final var isStreamEmpty: Bool { stream.isEmpty }
    final var commandCount: Int { stream.count }
    /// See `CommandStream.nextIfEmpty`.
    final var nextIfEmpty: UInt64? { pausedUntil == nil ? stream.nextIfEmpty : nil }
    final func skipDecided() { stream.skipDecided() }

    /// True if the owner is heard, but has not answered any command for as long as clients wait.
    final var isStuck: Bool {
        guard let owner, let stalledAt else { return false }
        return context.isHeard(owner) && now - stalledAt >= context.settings.requestTimeout
    }

    /// The commands that wait, and for how long the oldest has. Nil if the owner has stopped answering.
    final var movingQueue: (count: Int, age: Interval)? {
        guard stalledAt == nil, let deadline = stream.firstDeadline else { return nil }
        return (stream.count, now + context.settings.hub.requestTimeout - deadline)
    }

    /// Returns why the stream does not accept a command, or nil if it does.
    ///
    /// - Parameter isPaced: the command is a Redis client's. These are read more slowly when much is in flight, and do
    ///   not expect refusals. The limits only hold for them when the stream is stuck, because clients that reconnect
    ///   after a timeout would let it grow forever.
    @inline(__always)
    final func refusal(of command: ArraySlice<UInt8>, isPaced: Bool = false) -> RequestError? {
        if !context.acceptsWrites { return context.hub.writeRefusal }
        if context.lacksDiskSpace(partition), !freesSpace(command) { return .diskFull }
        if isDegraded { return .noQuorum }
        if isPaced, !isStuck { return nil }
        let isFull =
            stream.count >= context.settings.publishWindow || context.hub.inFlight.isFull
            || stream.byteCount + command.count > context.settings.publishWindowBytes
        return isFull && !(context.hub.inFlight.hasReserve && isUrgent(command)) ? .busy : nil
    }

    /// A degraded relay accepts nothing more, and what it has must not keep other partitions from working.
    private final func charge() {
        assert(held.isEmpty ? heldBytes == 0 : heldBytes >= 0, "held messages are counted exactly once")
        let amount = InFlight.Amount(commands: stream.count + held.count, bytes: stream.byteCount + heldBytes)
        let old = charged
        charged = isDegraded ? InFlight.Amount() : amount
        context.hub.inFlight.replace(old, with: charged)
    }

    @inline(__always)
    final func append(_ command: consuming CommandStream.Command) {
        if stream.isEmpty { lastProgress = now }
        stream.append(command)
        charge()
        scheduleWork()
    }

    final func renameStream() { stream.rename(context.newRelayID()) }

    /// Starts a new stream, because the partition may continue from the other region's state. Commands of clients are
    /// given up, or they would run whenever this cluster next becomes the primary.
    func primaryChanged() {
        let open = stream.undecided.filter { !$0.isAnswered }
        stream = CommandStream(relay: context.newRelayID())
        _ = takeHeld()
        noteProgress()
        for command in open {
            if command.deadline == .distantFuture { append(command) } else { fail(command, .timeout) }
        }
    }

    private final func restartStream() {
        stream.restart()
        context.counters.streamsRestarted += 1
        scheduleWork()
    }

    /// Schedules `flush` for the end of the turn.
    final func scheduleWork() {
        guard !isScheduled else { return }
        isScheduled = true
        context.agenda.schedule(self)
    }

    private final var hasUnsent: Bool { stream.hasUnsent || !held.isEmpty }
    final var isLinkFull: Bool {
        guard let owner, owner != context.settings.node else { return false }
        return context.links.bytesWaiting(for: owner) > context.settings.link.commands
    }

    /// Sends the owner as much as the link and the stream's window allow.
    func flush() {
        isScheduled = false
        // An owner that is merely slow has the commands already, so only a few are repeated until it answers.
        let bytes = stalledAt == nil ? context.settings.publishWindowBytes : context.settings.batchBytes
        let window = InFlight.Amount(commands: context.settings.publishWindow, bytes: bytes)
        while hasUnsent, pausedUntil == nil, let owner {
            guard !isLinkFull else { return trickle(to: owner) }
            let hasSent = context.acceptsWrites && sendCommands(to: owner, window: window)
            guard !held.isEmpty else { if hasSent { continue } else { return } }
            sendFirstHeld(to: owner)
        }
    }

    /// Sends the next commands within the window, and returns false if there are none. They are taken or encoded within
    /// the call, so their list can be used again.
    private final func sendCommands(to node: NodeID, window: InFlight.Amount) -> Bool {
        guard stream.hasNext(in: window) else { return false }
        let buffers = context.buffers
        var message = stream.takeNext(for: partition, window: window, reusing: exchange(&buffers.commands, with: []))
        if node == context.settings.node, let owner = context.replicas[GroupID(partition: partition)]?.owner,
            owner.isServing
        {
            owner.receive(message, from: node)
        } else {
            context.send(.publish(message), to: node)
        }
        swap(&buffers.commands, &message.commands)
        buffers.commands.clear()
        return true
    }

    private final func sendFirstHeld(to owner: NodeID) {
        let message = held.removeFirst()
        urgentHeld = max(0, urgentHeld - 1)
        heldBytes -= message.payloadBytes
        charge()
        context.send(message, to: owner)
    }

    /// Keeps a few commands and held messages in flight on a link that others fill, and lets the rest wait.
    private final func trickle(to owner: NodeID) {
        context.agenda.waitForLink(self)
        trickleHeld(to: owner)
        let window = InFlight.Amount(commands: context.settings.publishWindow, bytes: PeerMessage.bulkBytes)
        guard context.acceptsWrites, stalledAt == nil,
            context.links.bytesWaiting(for: owner) <= context.settings.link.reserve
        else { return }
        _ = sendCommands(to: owner, window: window)
    }

    /// Held messages are not acknowledged, so each window of them is followed by a request for a receipt, and the next
    /// window waits for it. Trickling at a fixed rate instead would fill a slow link and defeat the backpressure.
    private final func trickleHeld(to owner: NodeID) {
        guard !awaitsReceipt else { return }
        var sent = 0
        while sent < PeerMessage.bulkBytes, let bytes = held.first?.payloadBytes,
            context.links.bytesWaiting(for: owner) + bytes <= context.settings.link.bestEffortReserve
        {
            // The frame and the room's name take space too, even if the payload is empty.
            sent += bytes + 32
            sendFirstHeld(to: owner)
        }
        guard sent > 0 else { return }
        awaitsReceipt = true
        requestReceipt()
    }

    final func endReceiptWait() {
        awaitsReceipt = false
        if !held.isEmpty { scheduleWork() }
    }

    /// Sends the owner a message that is never repeated, as soon as there is one and its link has capacity.
    final func sendOnce(_ message: PeerMessage, isUrgent: @autoclosure () -> Bool = false) {
        if let owner, isClear, !isLinkFull { return context.send(message, to: owner) }
        if isUrgent() {
            held.insert(message, at: urgentHeld)
            urgentHeld += 1
        } else {
            held.append(message)
        }
        heldBytes += message.payloadBytes
        charge()
        scheduleWork()
    }

    /// Removes the messages of `sendOnce` that have not been sent.
    final func takeHeld() -> Deque<PeerMessage> {
        defer {
            held = []
            heldBytes = 0
            urgentHeld = 0
            charge()
        }
        return held
    }

    final func noteProgress() { (lastProgress, stalledAt) = (now, nil) }
    final func undecided(_ sequence: UInt64) -> CommandStream.Command? { stream.undecided(sequence) }

    @inline(__always)
    final func decide(_ sequence: UInt64) -> (token: RequestToken, hub: Int, isCounted: Bool)? {
        stream.decide(sequence)
    }

    final func removeDecided() {
        stream.removeDecided()
        charge()
        if stream.hasUnsent { scheduleWork() }
    }

    /// The owner refuses the current attempt: either it is not the owner, or earlier commands are missing.
    final func receive(_ refusal: PublishRefusal, from node: NodeID) {
        guard owner == node, stream.isRefused(by: refusal) else { return }
        if refusal.owner == node { restartStream() } else { loseOwner() }
    }
}
