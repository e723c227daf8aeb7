import DequeModule
import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft

/// The owner of a partition of keys. It puts batches of commands into the log and answers them when they are applied.
/// It answers read-only batches while it has a lease, or once a majority has confirmed that it still leads.
final class KeyOwner: Owner {
    typealias Read = PendingKeyRead

    /// The keys of the partition.
    var state: KeyPartition
    private var openEntry: KeyEntryWriter?
    private var reads = ConfirmedReads<Read>()
    private var readClock = ReadClock()
    private var publisher: KeyPublisher
    /// Nil until the backlog has messages, and while writes are stopped.
    private var forwarder: MessageForwarder?
    /// Nil until keys have dependencies in this ownership.
    private var invalidator: DependentInvalidator?
    private var longReplies = LongReplies()
    /// Empty between reads. Keeps its memory.
    private var probes = KeyProbes()
    /// Only with `keys.ack = "owner"`: a second state, which contains every entry that is written on this node. The
    /// owner answers from it before a majority has the entries. It is dropped when the ownership ends, and never
    /// becomes part of the replicated state.
    private var ahead: KeyPartition?
    /// Entries that are applied to `ahead` as soon as they are written here.
    private var unwritten: Deque<(index: LogIndex, data: [UInt8])> = []
    /// The last entry that is written here.
    private var written: LogIndex = 0
    var slow = SlowLane()
    /// The estimated effort of the entry that was proposed last. It has an index if it was made for the very state that
    /// the entry will be applied to.
    private var estimate: (index: LogIndex?, effort: Int) = (nil, 0)
    /// A script has been slow on the event loop in this turn, whose time is therefore out of date.
    private var staleTurn: Instant?
    /// This ownership answers writes before a majority has them.
    private var answersAhead = false
    /// When to look next for a node that can take the keys over, because the agreed `keys.ack` has changed.
    private var nextHandOver = Instant.zero
    /// A command to expire keys is in the log, but not applied yet.
    private var isExpiring = false
    /// The feature level that this leader has put into the log, and the term in which it did so.
    var raisedLevel: (term: Term, level: UInt16)?
    var early = EarlyBatches()
    /// Relays that are to be forgotten by a command that is not applied yet.
    private var forgotten: [RelayID] = []
    /// The nodes whose clients cache keys.
    private var trackers: [NodeID] = []
    /// The effects of the last applied entries.
    var effects: [KeyPartition.Effect] = []

    init(_ replica: Replica, _ state: KeyPartition, _ context: ShardContext) {
        self.state = state
        publisher = KeyPublisher(replica.group.partition!, context)
        super.init(replica, context)
    }

    /// Gives access to the keys in place. A computed property of `state` would copy all fields first.
    func withState<R>(_ body: (inout KeyPartition) -> R) -> R { body(&state) }

    override var newestTime: Timestamp { withKeys { $0.now } }

    // MARK: Serving

    override var isBegun: Bool { state.seed != 0 }

    override func configuration() -> [UInt8]? {
        answersAhead = context.shared.answersKeysEarly
        let newLimit = memoryLimit(forLevel: state.keyspace.level)
        let newCategories = categories(forLevel: state.keyspace.level)
        guard !isBegun || newLimit != nil || newCategories != nil || answersAhead else { return nil }
        // Uses the time of the newest entry, because a new cluster does not know its time yet.
        var writer = KeyEntryWriter(timestamp: newestTime, randomSeed: context.random.next())
        if !isBegun { writer.begin(seed: context.random.next() | 1) }
        if let newLimit { writer.memoryLimit(newLimit) }
        if let newCategories { writer.categories(newCategories) }
        if answersAhead { writer.takeOver() }
        return writer.bytes
    }

    override func settingsChanged() {
        beginStream()
        let level = levelOfNextEntry
        let (limit, categories) = (memoryLimit(forLevel: level), categories(forLevel: level))
        guard limit != nil || categories != nil else { return }
        gather {
            if let limit { $0.memoryLimit(limit) }
            if let categories { $0.categories(categories) }
        }
    }

    override func began() {
        if answersAhead, acceptsWrites { ahead = state } else { answersAhead = false }
        beginStream()
        if state.keyspace.level >= FeatureLevel.keyEffects { effects.removeAll(where: KeyPublisher.isSentOnce) }
    }

    override func writesStopped() {
        forwarder = nil
        release(publisher.takeOverdue(at: .distantFuture))
    }

    override var copy: CopyState { state.copy }
    override var historySeed: UInt64 { state.seed }
    override var fingerprint: UInt64 { withState { SplitMix64.mix(SplitMix64.mix($0.now) ^ $0.keyspace.version) | 1 } }

    override func finishWrites() -> Bool {
        guard super.finishWrites(), unwritten.isEmpty, !slow.isBusy else { return false }
        for stream in early.streams { streams.interrupt(stream.relay) }
        (ahead, answersAhead, invalidator, early.streams) = (nil, false, nil, [])
        state.gathersChanges = !trackers.isEmpty
        return true
    }

    override func historyWasReset() {
        readClock.forgetHorizon()
        let doubt = KeysChanged(partition: partition, changes: .everything)
        for node in trackers { context.send(.keysChanged(doubt), to: node) }
    }

    override func ended() {
        context.counters.keyEntriesUnconfirmed += unconfirmed
        ahead = nil
        unwritten.removeAll()
        written = 0
        isExpiring = false
        forgotten = []
        longReplies = LongReplies()
        // Until these nodes know the next owner, nobody tells them what changes.
        historyWasReset()
        trackers = []
        state.gathersChanges = false
        let waiting = reads.all + early.reads + readClock.waiting + slow.endOwnership()
        readClock = ReadClock()
        estimate = (nil, 0)
        publisher.dropAll()
        (invalidator, forwarder) = (nil, nil)
        reads = ConfirmedReads()
        early = EarlyBatches()
        // A relay repeats its request by itself. A hub's read is only known here, so it is passed on.
        for read in waiting { if case .hub = read.requester { refuse(read) } }
    }

    /// The number of entries that were answered, but are not known to be on a majority.
    var unconfirmed: UInt64 { (ahead?.applied ?? 0) - min(ahead?.applied ?? 0, state.applied) }

    /// Gives in-place access to the state that the owner answers from: `ahead` if it exists, otherwise `state`.
    func withKeys<R>(_ body: (inout KeyPartition) -> R) -> R {
        if ahead != nil { return body(&ahead!) }
        return body(&state)
    }

    // MARK: Proposing

    override var hasOpenEntry: Bool { openEntry != nil }

    override func takeOpenEntry() -> [UInt8]? {
        defer { openEntry = nil }
        return openEntry.flatMap { $0.isEmpty ? nil : $0.bytes }
    }

    /// Adds commands to the entry that this turn proposes. It gets its time in `finish`.
    func gather(_ add: (inout KeyEntryWriter) -> Void) {
        guard acceptsWrites else { return }
        if openEntry == nil { openEntry = newEntry(withKeys { $0.takeUses() }) }
        add(&openEntry!)
        if openEntry!.byteCount >= context.settings.batchBytes, let entry = takeOpenEntry() { enqueue(entry) }
        replica.mark()
    }

    private func newEntry(_ uses: [(database: Int, key: [UInt8])]) -> KeyEntryWriter {
        var writer = KeyEntryWriter(timestamp: timeOfEntry(), randomSeed: context.random.next())
        if !uses.isEmpty { writer.uses(uses) }
        return writer
    }

    override func writeEntry() { gather { $0.housekeeping() } }

    override func emptyEntry() -> [UInt8] {
        var writer = newEntry([])
        writer.housekeeping()
        return writer.bytes
    }

    override var entriesInFlight: UInt64 { ahead == nil ? super.entriesInFlight : UInt64(unwritten.count) }

    override var isPaused: Bool { staleTurn == now || slow.holdsBackWrites(applied: withState { $0.applied }) }

    override func finish(_ entry: inout [UInt8]) -> [UInt8]? {
        guard isServing else { return nil }
        if context.settings.planted != .stampOnArrival { KeyEntryWriter.setTime(timeOfEntry(), of: &entry) }
        let limit = context.settings.slowElements
        let (length, effort) = withKeys { [entry] in $0.firstPart(ofEntry: entry, limit: limit) }
        estimate = (nil, effort)
        return length < entry.count ? KeyEntryWriter.split(&entry, at: length, randomSeed: context.random.next()) : nil
    }

    override func proposed(_ index: LogIndex, _ data: [UInt8]) {
        guard isServing else { return }
        if withKeys({ $0.applied }) + 1 == index { estimate.index = index }
        slow.noteProposed(index, isSlow: estimate.effort >= context.settings.slowElements, isLast: !hasQueued)
        if ahead != nil { unwritten.append((index, data)) }
    }

    override func take(_ message: PublishStream) {
        guard early.streams.isEmpty, isInLog(levelOf: message.commands) else {
            early.streams.removeAll { $0.relay == message.relay && $0.attempt < message.attempt }
            return early.streams.append(message)
        }
        // While no relay was known, no housekeeping entries were written. The pause must not look like a clock that
        // jumped.
        if !withState({ $0.remembersRelays }) { housekeepRelays() }
        for (offset, batch) in message.commands.enumerated() {
            context.busyNames.sample(batch: batch, partition)
            gather {
                $0.batch(
                    relay: message.relay,
                    sequence: message.first + UInt64(offset),
                    acknowledgedBelow: message.acknowledgedBelow,
                    batch
                )
            }
        }
    }

    /// Writes a batch to the log, applies it and returns its outcome, all within the call. Returns nil, and has not run
    /// it, if anything is in flight that this batch would have to wait for or could share a write with.
    func writeAlone(_ batch: [UInt8], from relay: KeyRelay, to log: any DirectLog) -> KeyOutcome? {
        guard openEntry == nil, !hasQueued, ahead == nil, trackers.isEmpty, !replica.isDirty, !context.hold.isActive,
            hasAgreedLevel, let sequence = relay.nextIfEmpty, withState({ $0.remembersRelays }), !isPaused,
            acceptsWrites
        else { return nil }
        // The reply may have to wait for invalidations in other partitions.
        if invalidator != nil, context.settings.keyPartitions > 1 { return nil }
        let effort = effort(ofBatch: batch[...])
        // The reply to a script may have to wait for rooms on other shards or nodes.
        let hasAllRooms = context.settings.shards == 1 && context.peers.isEmpty
        guard effort < context.settings.slowElements, hasAllRooms || !batch.withUnsafeBytes(KeyBatch.mayRunScript)
        else {
            return nil
        }
        let uses = withKeys { $0.takeUses() }
        var writer = newEntry(uses)
        writer.batch(relay: relay.id, sequence: sequence, acknowledgedBelow: sequence, batch[...])
        guard let entry = replica.raft.entryAlone(writer.bytes), log.write(entry, of: replica.group) else {
            if !uses.isEmpty { gather { $0.uses(uses) } }
            return nil
        }
        replica.raft.appendedAlone(entry)
        relay.skipDecided()
        meter.count(1, bytes: batch.count)
        context.busyNames.sample(batch: batch[...], partition)
        context.counters.entriesProposed += 1
        replica.saver.noteApplied(bytes: entry.data.count)
        replica.saver.noteApplied(effort: effort)
        defer { effects.removeAll(keepingCapacity: true) }
        do throws(DecodeError) {
            try apply(entry)
        } catch {
            replica.fail(at: entry.index, "command: \(error)")
            return .unknown
        }
        guard case .decided(_, sequence, let outcome)? = notingFlushes(effects).first else {
            assertionFailure("the outcome of an entry's only batch comes first")
            return .unknown
        }
        if effects.count > 1 { report(Array(effects.dropFirst())) }
        neededForwarder()?.advance()
        return outcome
    }

    /// False if the committed entry cannot be applied within this turn.
    func admit(_ entry: Entry) -> Bool {
        guard !slow.isBusy, entry.kind == .command else { return !slow.isBusy }
        if entry.data.first == CopyCommand.marker { return entry.data != CopyCommand.endLoad.encoded }
        let limit = context.settings.slowElements
        let effort =
            estimate.index == entry.index ? estimate.effort : withState { $0.effort(ofEntry: entry.data, limit: limit) }
        replica.saver.noteApplied(effort: effort)
        return effort < limit
    }

    /// Applies a committed entry of commands.
    func apply(_ entry: Entry) throws(DecodeError) {
        let before = withState { $0.scriptEffort }
        try state.apply(index: entry.index, data: entry.data, into: &effects)
        let effort = withState { $0.scriptEffort } &- before
        replica.saver.noteApplied(effort: effort)
        if effort > 10 * SlowCommand.effortPerMillisecond { staleTurn = now }
        freeGarbage(of: &state)
        reportChanges(by: entry.data)
    }

    /// Applies the entries up to `index`, which are written on this node, to `ahead` and answers them. When they are
    /// committed, they are applied again to the replicated state.
    func runAhead(written index: LogIndex = 0) {
        guard !unwritten.isEmpty, isServing, replica.raft.role == .leader else { return }
        written = max(written, index)
        defer { effects.removeAll(keepingCapacity: true) }
        while let entry = unwritten.first, entry.index <= written, !slow.isBusy {
            unwritten.removeFirst()
            let limit = context.settings.slowElements
            if withKeys({ $0.effort(ofEntry: entry.data, limit: limit) }) >= limit {
                begin(slow: .ahead(index: entry.index, data: entry.data))
                break
            }
            do throws(DecodeError) {
                try ahead?.apply(index: entry.index, data: entry.data, into: &effects)
            } catch {
                return replica.fail(at: entry.index, "command: \(error)")
            }
            withKeys(freeGarbage)
            reportChanges(by: entry.data)
        }
        report(effects)
        serveReads([])
    }

    /// Answers a slow command whose state was adopted. The broker answers a committed entry, like all others.
    func answer(_ command: SlowCommand) {
        switch command.work {
        case .committed(let entry):
            replica.saver.noteApplied(effort: Int((now - slow.began).milliseconds) * SlowCommand.effortPerMillisecond)
            freeGarbage(of: &state)
            effects = command.effects
            reportChanges(by: entry.data)
        case .ahead(_, let data):
            withKeys(freeGarbage)
            reportChanges(by: data)
            report(command.effects)
        case .read(let read, _): reply(command.outcome, to: read)
        }
    }

    // MARK: Answers

    override var answersEarly: Bool { ahead != nil }
    override func sendResults() { report(effects) }

    private func notingFlushes(_ effects: [KeyPartition.Effect]) -> [KeyPartition.Effect] {
        effects.count > 1 && context.control.featureLevel >= FeatureLevel.scriptAudit
            ? ScriptNote.notingFlushes(effects) : effects
    }

    private func report(_ effects: [KeyPartition.Effect]) {
        isExpiring = false
        // The primary has already published the messages of its scripts.
        guard acceptsWrites || state.copy.mode == .active else { return }
        release(publisher.publish(notingFlushes(effects), awaitsBacklog: neededForwarder() != nil))
    }

    /// Sends the effects that wait for no room, except for the outcomes that wait for invalidations.
    private func release(_ effects: [KeyPartition.Effect]) {
        guard let invalidator = neededInvalidator() else { return send(effects) }
        send(invalidator.hold(effects))
        invalidator.advance()
    }

    func neededForwarder() -> MessageForwarder? {
        guard forwarder == nil, acceptsWrites, withKeys({ $0.keyspace.messages.count }) > 0 else { return forwarder }
        if context.settings.publishesByItself { forwarder = MessageForwarder(self) }
        return forwarder
    }

    private func neededInvalidator() -> DependentInvalidator? {
        if invalidator == nil, withKeys({ $0.hasDependencies }), acceptsWrites {
            invalidator = DependentInvalidator(self)
        }
        return invalidator
    }

    /// The owner of a room has answered the message of a script.
    func published(_ request: UInt64) { if let ready = publisher.confirm(request) { release(ready) } }

    /// No reply has to wait for this message of the backlog any longer.
    func forwarded(_ number: UInt64, _ result: Result<Int, RequestError>) {
        if let ready = publisher.confirm(message: number, result) { release(ready) }
    }

    /// Sends the results of applied entries to the relays.
    func send(_ effects: [KeyPartition.Effect]) {
        guard !effects.isEmpty else { return }
        // This shard's own relay is called directly.
        let own = context.relays[keys: partition]
        var outgoing = OutgoingKeyResults(partition)
        for effect in effects {
            switch effect {
            case .decided(let relay, let sequence, let outcome):
                if let own, own.id == relay {
                    own.decide(sequence, outcome)
                    continue
                }
                outgoing.add(KeyResults.Result(sequence: sequence, outcome: outcome), for: relay)
            case .served(let relay, let ticket, let reply):
                outgoing.add(KeyServed.Reply(ticket: ticket, bytes: reply), for: relay)
            case .flushed(let flushes): context.outbox.events += flushes.map { .scriptFlushed(partition, $0) }
            case .notified(let notification): publisher.announce(notification)
            case .invalidating: break
            case .published: assertionFailure("the publisher has taken the messages")
            }
        }
        own?.removeDecided()
        // The result `.waits` has to arrive before the reply to the blocked command.
        for var message in outgoing.results {
            guard let node = streams.node(of: message.relay) else { continue }
            if node != context.settings.node {
                let waiting =
                    context.control.featureLevel >= FeatureLevel.linkShedding
                    ? context.links.bytesWaiting(for: node) : 0
                for (row, result) in message.results.enumerated() {
                    let isDeferred = context.settings.link.defersReply(bytes: result.outcome.byteCount, behind: waiting)
                    guard isDeferred || !result.outcome.fitsFrame else { continue }
                    let name = LongReplies.Name(relay: message.relay, isRead: false, number: result.sequence)
                    let isKept = keep(result.outcome, as: name)
                    if isKept || !result.outcome.fitsFrame { message.results[row].outcome = .unknown }
                }
            }
            context.send(.keyResults(message), to: node)
        }
        for var message in outgoing.served {
            // The owner's streams may not know the relay yet, or its `hello` batch may not be applied yet.
            let home = (ahead ?? state).node(of: message.relay).map { NodeID($0) }
            guard let node = home ?? streams.node(of: message.relay) else { continue }
            if node != context.settings.node {
                for row in message.replies.indices where message.replies[row].bytes.count > PeerFrame.repliesLimit {
                    message.replies[row].bytes = KeyOwner.errors(1, "the reply is too long to pass between nodes")
                }
            }
            context.send(.keyServed(message), to: node)
        }
    }

    /// Returns `count` error replies.
    private static func errors(_ count: Int, _ text: String) -> [UInt8] {
        Array(repeatElement(Array("-ERR \(text)\r\n".utf8), count: count).joined())
    }

    // MARK: Clients that cache keys

    /// Notes whether clients of the node cache keys. Relays report this again to each new owner.
    func track(_ node: NodeID, _ isOn: Bool) {
        trackers.removeAll { $0 == node }
        if isOn { trackers.append(node) }
        withKeys { $0.gathersChanges = !trackers.isEmpty }
    }

    /// Tells the nodes whose clients cache keys what an entry has changed. Called when the entry is applied to the
    /// state that reads see, and before its results are sent: a node must know whose batch made the changes.
    func reportChanges(by entry: [UInt8]) {
        guard !trackers.isEmpty, let changes = withKeys({ $0.takeChanges() }) else { return }
        var message = KeysChanged(partition: partition, changes: changes)
        if !changes.hasIndirectChanges, let batch = KeyEntryWriter.onlyBatch(of: entry) {
            message.author = KeysChanged.Author(relay: batch.relay, sequence: batch.sequence)
        }
        for node in trackers { context.send(.keysChanged(message), to: node) }
    }

    // MARK: Time

    override func hasDeadline(by time: Timestamp) -> Bool { withKeys { $0.isDue(time) } }

    /// Expires keys and blocked commands, and forgets the blocked commands of nodes that are gone.
    override func housekeep() {
        // If the request to the majority is lost, the heartbeats repeat it.
        for read in reads.removeAll(where: { $0.deadline <= now }) + slow.takeOverdue(at: now) { timeOut(read) }
        for read in readClock.takeOverdue(at: now) { timeOut(read) }
        longReplies.expire(at: now)
        guard isServing else { return }
        release(publisher.takeOverdue(at: now))
        neededForwarder()?.tick()
        guard acceptsWrites else { return }
        // The entry for these reads may have got an earlier time, because the cluster's clock was corrected.
        if !readClock.waiting.isEmpty { advanceLogTime() }
        if hasOpenEntry { replica.mark() }
        if withState({ $0.remembersRelays }) { housekeepRelays() }
        if !isExpiring, hasDeadline(by: time) {
            isExpiring = true
            gather { $0.expire() }
        }
        raiseLevel(from: withKeys { $0.keyspace.level })
        takeEarly()
        handOverIfOutdated()
        for peer in context.peers where !peer.isUp && now - peer.lastHeard > context.settings.waiterLease {
            let gone = withKeys { $0.relays(of: peer.id.rawValue) }
            if !gone.isEmpty, forgotten != gone {
                forgotten = gone
                gather { $0.forget(gone) }
            }
        }
    }

    /// How writes are answered is decided when an ownership begins. After a change, it goes to another node once.
    private func handOverIfOutdated() {
        guard answersAhead != context.shared.answersKeysEarly, now >= nextHandOver else { return }
        nextHandOver = now + context.settings.rebalanceInterval
        guard let target = context.successor(of: replica)?.id else { return }
        replica.raft.transferLeadership(to: target)
        replica.mark()
    }

    private func housekeepRelays() {
        guard isRelayCheckDue else { return }
        gather { $0.housekeeping() }
        noteHousekeeping()
    }

    // MARK: Reads

    /// Runs a read-only batch synchronously if no other node can have taken the keys over. Returns nil otherwise.
    func readInline(_ batch: [UInt8], from relay: RelayID, at instant: Instant?) -> KeyOutcome? {
        guard !slow.isBusy, hasAgreedLevel, replica.raft.leadsAlone || holdsLease(at: instant),
            !isSlow(batch: batch[...])
        else { return nil }
        let time = time
        if batch.withUnsafeBytes({ batch in withKeys { readClock.mustWait(batch, at: time, &$0) } }) { return nil }
        meter.count(1, bytes: batch.count)
        context.busyNames.sample(batch: batch[...], partition)
        return batch.withUnsafeBytes { batch in
            withKeys { keys in
                // Only a pipeline has several keys whose lookups could overlap.
                if batch.count > 128, keys.isWorthProbing {
                    keys.note(batch, in: &probes)
                    keys.prefetch(&probes)
                }
                return try? keys.read(batch, from: relay, now: time)
            }
        }
    }

    private func holdsLease(at instant: Instant?) -> Bool {
        guard let instant else { return false }
        let certainty = replica.raft.useLease(at: instant)
        if certainty == .renewing { replica.mark() }
        return certainty != .none
    }

    /// Answers the read once a majority has confirmed that this replica still leads.
    func take(_ read: Read) {
        if read.batch.first == KeyBatch.Kind.part.rawValue { return reply(part(for: read), to: read.requester) }
        if slow.isBusy || !slow.reads.isEmpty, slow.contains(read) { return }
        let pending = reads.count + early.reads.count + slow.reads.count + readClock.waiting.count
        guard pending < context.settings.pendingFetches else {
            switch read.requester {
            case .relay(let node, let token): context.send(reply(.busy, token), to: node)
            case .hub(let hub, let token): context.answer(token, .failure(.busy), to: hub)
            }
            return
        }
        let level = withKeys { $0.keyspace.level }
        guard level == KeyCommands.all.newestLevel || KeyOwner.level(of: read.batch) <= level else {
            var read = read
            // By then, a relay has asked again.
            read.deadline = min(read.deadline, now + context.settings.resendAfter)
            return early.reads.append(read)
        }
        meter.count(1, bytes: read.batch.count)
        context.busyNames.sample(batch: read.batch, partition)
        // Reads of the same turn share one request to the majority.
        if reads.join(read) { return }
        guard reads.ask(read, &replica.raft) else { return refuse(read) }
        replica.mark()
    }

    func timeOut(_ read: Read) {
        if case .hub(let hub, let token) = read.requester { context.answer(token, .failure(.timeout), to: hub) }
    }

    private func reply(_ status: KeyReadReply.Status, _ token: UInt64) -> PeerMessage {
        .keyReadReply(KeyReadReply(partition: partition, token: token, status: status))
    }

    /// This replica does not lead, so it cannot answer the read.
    private func refuse(_ read: Read) {
        switch read.requester {
        case .relay(let node, let token): context.send(reply(.notOwner(nil), token), to: node)
        case .hub(let hub, let token): context.relays[keys: partition]?.read(read.batch, hub: hub, token: token)
        }
    }

    override func closeReads() { reads.close() }

    override func serveReads(_ answers: [ReadState]) {
        guard !reads.isEmpty || !slow.reads.isEmpty || !readClock.waiting.isEmpty else { return }
        reads.note(answers)
        guard !slow.isBusy else { return }
        serveQuickReads()
        beginSlowRead()
    }

    /// Answers the reads that are confirmed, and queues those that are slow.
    func serveQuickReads() {
        for read in readClock.takeReady(logTime: newestTime) { run(read) }
        // Only the owner answers, and only what it has applied. So reads need not wait for entries that are committed
        // after a slow one, which may be slow as well.
        let ready = reads.takeReady(applied: .max)
        var probedTo = 0
        for position in ready.indices {
            if position == probedTo { probedTo = prefetch(ready[position...]) }
            answer(ready[position].read, confirmedAt: ready[position].index)
        }
    }

    /// Prefetches the keys of the first reads. Returns the index of the first read that was not prefetched.
    private func prefetch(_ rows: ArraySlice<(read: Read, index: LogIndex)>) -> Int {
        withKeys { keys in
            guard keys.isWorthProbing else { return rows.endIndex }
            var position = rows.startIndex
            while position < rows.endIndex, !probes.isFull {
                rows[position].read.batch.withUnsafeBytes { keys.note($0, in: &probes) }
                position += 1
            }
            keys.prefetch(&probes)
            return position
        }
    }

    private func answer(_ read: Read, confirmedAt index: LogIndex) {
        guard let outcome = ReplicationQuery.answer(read.batch, confirmedAt: index, by: self) else { return run(read) }
        reply(outcome, to: read.requester)
    }

    /// Returns the time at which the read runs, or nil if it has to wait for the log.
    func admit(_ read: Read) -> Timestamp? {
        let (time, deadline) = (time, now + context.settings.requestTimeout)
        // A standby cannot advance its log. Like a Redis replica, it hides expired keys by its own clock.
        if !acceptsWrites || context.settings.planted == .readAheadOfLog { return time }
        if let time = withKeys({ readClock.admit(read, at: time, until: deadline, &$0) }) { return time }
        advanceLogTime()
        return nil
    }

    /// Makes sure that an entry with the current time follows. Any entry that has not been proposed yet serves this
    /// purpose.
    private func advanceLogTime() { if !hasOpenEntry, !hasQueued { gather { $0.expire() } } }

    private func run(_ read: Read) {
        guard !isSlow(batch: read.batch) else { return slow.add(read, until: now + context.settings.requestTimeout) }
        guard let time = admit(read) else { return }
        // This node can decode what its own RESP server has encoded. A peer of another version may send a batch that it
        // cannot decode, and gets the outcome `.unknown`.
        let outcome = read.batch.withUnsafeBytes { batch in
            withKeys { try? $0.read(batch, from: read.relay, now: time) }
        }
        reply(outcome ?? .unknown, to: read)
    }

    private func reply(_ outcome: KeyOutcome, to read: Read) {
        var outcome = outcome
        if case .relay(let node, let token) = read.requester, node != context.settings.node, goesInParts(outcome, read)
        {
            if keep(outcome, as: LongReplies.Name(relay: read.relay, isRead: true, number: token)) {
                outcome = .unknown
            } else if !outcome.fitsFrame {
                let batch = read.batch.withUnsafeBytes { try? KeyBatch(decoding: $0) }
                let text = "\(outcome.byteCount) bytes of replies are too many to pass between nodes at once"
                outcome = .replied(KeyOwner.errors(batch?.items.count ?? 0, text))
            }
        }
        reply(outcome, to: read.requester)
    }

    private func goesInParts(_ outcome: KeyOutcome, _ read: Read) -> Bool {
        guard outcome.byteCount > LongReplies.wholeReadBytes else { return false }
        return !outcome.fitsFrame
            || context.control.featureLevel >= FeatureLevel.sizedReplyParts
                && read.batch.first == KeyBatch.Kind.commands.rawValue
    }

    private func reply(_ outcome: KeyOutcome, to requester: Read.Requester) {
        switch requester {
        case .relay(let node, let token): context.send(reply(.ok(outcome), token), to: node)
        case .hub(let hub, let token): context.answer(token, .success(outcome), to: hub)
        }
    }

    /// Keeps replies that are too long for a frame, so that the relay can fetch them. Returns false if that is not
    /// possible.
    private func keep(_ outcome: KeyOutcome, as name: LongReplies.Name) -> Bool {
        guard context.control.featureLevel >= FeatureLevel.largeCommands, case .replied(let bytes) = outcome else {
            return false
        }
        return longReplies.keep(bytes, as: name, at: now)
    }

    private func part(for read: Read) -> KeyOutcome {
        let batch = read.batch.withUnsafeBytes { try? KeyBatch(decoding: $0) }
        guard let tickets = batch?.tickets, tickets.count >= 2 else { return .unknown }
        let name = LongReplies.Name(relay: read.relay, isRead: tickets[0] == 1, number: tickets[1])
        guard tickets.count >= 3 else {
            longReplies.remove(name)
            return .replied([])
        }
        let part = longReplies.part(of: name, from: Int(clamping: tickets[2]), isSized: tickets.count > 3, at: now)
        return part.map { .replied($0) } ?? .unknown
    }
}
