import DequeModule
import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft

/// The owner of a partition of keys. It puts batches of commands into the log and answers them when they are applied.
/// `KeyReads` answers the read-only batches.
final class KeyOwner: Owner {
    typealias Read = PendingKeyRead

    /// When writes are answered (`keys.ack`). It is decided when an ownership begins.
    private enum Answers {
        /// Once a majority has them.
        case committed
        /// Not serving. Early answers were agreed on when this owner last configured the partition.
        case earlyOnceServing
        /// As soon as they are written on this node.
        case early(Speculation)
    }

    /// A second state, which contains every entry that is written on this node. It is dropped when the ownership ends,
    /// and never becomes part of the replicated state. A class, so that changing it copies nothing.
    private final class Speculation {
        var keys: KeyPartition
        /// Entries that are applied to `keys` as soon as they are written here.
        var unwritten: Deque<(index: LogIndex, data: [UInt8])> = []
        /// The last entry that is written here.
        var written: LogIndex = 0

        init(_ keys: KeyPartition) { self.keys = keys }
    }

    /// The keys of the partition.
    var state: KeyPartition
    private var answers = Answers.committed
    /// When to look next for a node that can take the keys over, because the agreed `keys.ack` has changed.
    private var nextHandOver = Instant.zero
    private var openEntry: KeyEntryWriter?
    var readState = KeyReads.State()
    var levelState = KeyLevels.State()
    var slow = SlowLane()
    var runs = ShortcutSender.State()
    var followedRuns = ShortcutFollower.State()
    var longReplies = LongReplies()
    private var growthLimit = GrowthLimit()
    private var publisher: KeyPublisher
    /// Nil until the forwarding queue has messages, and while writes are stopped.
    private var forwarder: MessageForwarder?
    /// The last message that was in the forwarding queue when writes began or resumed. Nil while they are stopped.
    private(set) var lastInheritedMessage: UInt64?
    /// Nil until keys have dependencies in this ownership.
    private var invalidator: DependentInvalidator?
    /// A script has been slow on the event loop in this turn, whose time is therefore out of date.
    private var staleTurn: Instant?
    /// A command to expire keys is in the log, but not applied yet.
    private var isExpiring = false
    /// When to look for the blocked commands of ended runs next.
    private var nextRunCheck = Instant.zero
    private var lastBusySignal = Instant.zero
    /// Writes have had long replies, so the next ones are expected to have them too, until this time.
    private var expectsLongRepliesUntil = Instant.zero
    /// The nodes whose clients cache keys.
    private var trackers: [NodeID] = []
    /// The effects of the last applied entries.
    var effects: [KeyPartition.Effect] = []

    init(_ replica: Replica, _ state: KeyPartition, _ context: ShardContext) {
        self.state = state
        publisher = KeyPublisher(replica.group.partition!, context)
        super.init(replica, context)
    }

    var reads: KeyReads { KeyReads(owner: self) }
    var levels: KeyLevels { KeyLevels(owner: self) }
    var shortcuts: ShortcutSender { ShortcutSender(owner: self) }
    var follower: ShortcutFollower { ShortcutFollower(owner: self) }
    private var ahead: Speculation? { if case .early(let speculation) = answers { speculation } else { nil } }

    /// Gives access to the keys in place. A computed property of `state` would copy all fields first.
    func withState<R>(_ body: (inout KeyPartition) -> R) -> R { body(&state) }

    override var newestTime: Timestamp { withKeys { $0.now } }

    // MARK: Serving

    override var isBegun: Bool { state.seed != 0 }

    override func configuration() -> [UInt8]? {
        let isEarly = context.shared.answersKeysEarly
        answers = isEarly ? .earlyOnceServing : .committed
        let addSettings = levels.changedSettings(at: state.keyspace.level)
        guard !isBegun || addSettings != nil || isEarly else { return nil }
        // Uses the time of the newest entry, because a new cluster does not know its time yet.
        var writer = KeyEntryWriter(timestamp: newestTime, randomSeed: context.random.next())
        if !isBegun { writer.begin(seed: context.random.next() | 1) }
        addSettings?(&writer)
        if isEarly { writer.takeOver() }
        return writer.bytes
    }

    private func noteInheritedMessages() {
        guard acceptsWrites, lastInheritedMessage == nil else { return }
        lastInheritedMessage = withState { $0.keyspace.messages.lastNumber }
    }

    override func settingsChanged() {
        noteInheritedMessages()
        levels.beginStream()
        if let addSettings = levels.changedSettings(at: levels.ofNextEntry) { gather(addSettings) }
    }

    override func began() {
        answers = if case .earlyOnceServing = answers, acceptsWrites { .early(Speculation(state)) } else { .committed }
        noteInheritedMessages()
        levels.beginStream()
        if state.keyspace.level >= FeatureLevel.keyEffects { effects.removeAll(where: KeyPublisher.isSentOnce) }
    }

    override func writesStopped() {
        forwarder = nil
        lastInheritedMessage = nil
        release(publisher.takeOverdue(at: .distantFuture))
    }

    override var copy: CopyState { state.copy }
    override var historySeed: UInt64 { state.seed }
    override var fingerprint: UInt64 { withState { SplitMix64.mix(SplitMix64.mix($0.now) ^ $0.keyspace.version) | 1 } }

    override func finishWrites() -> Bool {
        guard super.finishWrites(), ahead?.unwritten.isEmpty ?? true, !slow.isBusy else { return false }
        for stream in levels.takeEarly() { streams.interrupt(stream.relay) }
        answers = .committed
        invalidator = nil
        state.gathersChanges = !trackers.isEmpty
        return true
    }

    override func historyWasReset() {
        readState.historyWasReset()
        let allChanged = KeysChanged(partition: partition, changes: .everything)
        for node in trackers { context.send(.keysChanged(allChanged), to: node) }
    }

    override func ended() {
        context.counters.keyEntriesUnconfirmed += unconfirmed
        if answersEarly { answers = .earlyOnceServing }
        isExpiring = false
        longReplies = LongReplies()
        growthLimit = GrowthLimit()
        runs = ShortcutSender.State()
        // Until these nodes know the next owner, nobody tells them what changes.
        historyWasReset()
        trackers = []
        state.gathersChanges = false
        let waiting = exchange(&readState, with: KeyReads.State()).all + slow.endOwnership()
        _ = levels.takeEarly()
        publisher.dropAll()
        invalidator = nil
        forwarder = nil
        lastInheritedMessage = nil
        // A relay repeats its request by itself. A hub's read is only known here, so it is passed on.
        for read in waiting { if case .hub = read.requester { reads.refuse(read) } }
    }

    /// The number of entries that were answered, but are not known to be on a majority.
    var unconfirmed: UInt64 { ahead.map { $0.keys.applied - min($0.keys.applied, state.applied) } ?? 0 }

    /// Gives in-place access to the state that the owner answers from: the speculative one, or else `state`.
    @inline(__always)
    func withKeys<R>(_ body: (inout KeyPartition) -> R) -> R {
        if case .early(let ahead) = answers { return body(&ahead.keys) }
        return body(&state)
    }

    // MARK: Proposing

    override var hasOpenEntry: Bool { openEntry != nil }

    override func takeOpenEntry() -> [UInt8]? {
        guard var writer = openEntry.take(), !writer.isEmpty else { return nil }
        return writer.take()
    }

    /// Adds commands to the entry that this turn proposes. It gets its time in `finish`.
    ///
    /// - Parameter bytes: about how much this and the following calls add.
    @inline(__always)
    func gather(expecting bytes: Int = 64, _ add: (inout KeyEntryWriter) -> Void) {
        guard acceptsWrites else { return }
        if openEntry == nil { openEntry = newEntry(withKeys { $0.takeUses() }, capacity: bytes) }
        add(&openEntry!)
        if openEntry!.byteCount >= context.settings.batchBytes, let entry = takeOpenEntry() { enqueue(entry) }
        replica.scheduleEntries()
    }

    private func newEntry(_ uses: [(database: Int, key: [UInt8])], capacity: Int = 64) -> KeyEntryWriter {
        let (time, seed) = (timeOfEntry(), context.random.next())
        var writer = KeyEntryWriter(timestamp: time, randomSeed: seed, limits: entryLimits(), capacity: capacity)
        if !uses.isEmpty { writer.uses(uses) }
        return writer
    }

    private func entryLimits() -> EntryLimits {
        guard levels.applied >= FeatureLevel.boundedReplies else { return .none }
        let keyBytes = growthLimit.keyBytes(room: context.roomForKeys, current: withKeys { $0.keyspace.keyBytes })
        return EntryLimits(replyBytes: context.replyMemory.limit, keyBytes: keyBytes)
    }

    override func writeEntry() { gather { $0.housekeeping() } }

    override func emptyEntry() -> [UInt8] {
        var writer = newEntry([])
        writer.housekeeping()
        return writer.bytes
    }

    override var entriesInFlight: UInt64 { ahead.map { UInt64($0.unwritten.count) } ?? super.entriesInFlight }

    override var isPaused: Bool {
        staleTurn == now || slow.delaysWrites(applied: withState { $0.applied })
            || longReplies.bytesOfWrites(at: now) >= context.replyMemory.limit || context.replyMemory.isOverdrawn
    }

    override var holdsMessages: Bool { longReplies.bytesOfWrites(at: now) > 0 }

    override func finish(_ entry: inout [UInt8]) -> [UInt8]? {
        guard isServing else { return nil }
        KeyEntryWriter.setTime(timeOfEntry(), of: &entry)
        let limit = context.settings.slowElements
        let (length, effort) = withKeys { [entry] in $0.firstPart(ofEntry: entry, limit: limit) }
        slow.estimate = (nil, effort)
        guard length < entry.count else { return nil }
        return KeyEntryWriter.split(&entry, at: length, randomSeed: context.random.next(), limits: entryLimits())
    }

    override func proposed(_ index: LogIndex, _ data: [UInt8]) {
        guard isServing else { return }
        if withKeys({ $0.applied }) + 1 == index { slow.estimate.index = index }
        // Like a slow entry, one with long replies is applied before the next is proposed, so that they count by then.
        let isSlow = slow.estimate.effort >= context.settings.slowElements || now < expectsLongRepliesUntil
        slow.noteProposed(index, isSlow: isSlow, isLast: !hasQueued)
        ahead?.unwritten.append((index, data))
    }

    override func isWellFormed(_ command: ArraySlice<UInt8>) -> Bool { command.withUnsafeBytes(KeyBatch.isWellFormed) }

    override func take(_ message: PublishStream) {
        // A relay's id names its run, as its answer to the roll call does.
        if let node = streams.node(of: message.relay) { note(message.relay.run, of: node) }
        guard levels.admit(message) else { return }
        // While no relay was known, no housekeeping entries were written. The pause must not look like a clock that
        // jumped.
        if !withState({ $0.remembersRelays }) { housekeepRelays() }
        var left = message.commands.reduce(0) { $0 + $1.count + KeyEntryWriter.batchOverhead }
        var sequence = message.first
        message.commands.lendEach { batch in
            let size = batch.count + KeyEntryWriter.batchOverhead
            batch.withUnsafeBytes { context.busyNames.sample(batch: $0, partition) }
            gather(expecting: min(left, context.settings.batchBytes + size)) {
                $0.batch(relay: message.relay, sequence: sequence, acknowledgedBelow: message.acknowledgedBelow, batch)
            }
            (left, sequence) = (left - size, sequence + 1)
        }
    }

    /// Writes a batch to the log, applies it and returns its outcome, all within the call. Returns nil, and has not run
    /// it, if anything is in flight that this batch would have to wait for or could share a write with.
    func writeAlone(_ batch: ArraySlice<UInt8>, from relay: KeyRelay, to log: any DirectLog) -> KeyOutcome? {
        guard openEntry == nil, !hasQueued, !answersEarly, trackers.isEmpty, !replica.isDirty, !context.hold.isActive,
            levels.isAgreed, let sequence = relay.nextIfEmpty, withState({ $0.remembersRelays }), !isPaused,
            acceptsWrites
        else { return nil }
        // The reply may have to wait for invalidations in other partitions.
        if invalidator != nil, context.settings.keyPartitions > 1 { return nil }
        let effort = batch.withUnsafeBytes(effort(ofBatch:))
        // The reply to a script may have to wait for rooms on other shards or nodes.
        let hasAllRooms = context.settings.shards == 1 && context.peers.isEmpty
        guard effort < context.settings.slowElements, hasAllRooms || !batch.withUnsafeBytes(KeyBatch.mayRunScript)
        else {
            return nil
        }
        let uses = withKeys { $0.takeUses() }
        var writer = newEntry(uses, capacity: batch.count + KeyEntryWriter.batchOverhead)
        writer.batch(relay: relay.id, sequence: sequence, acknowledgedBelow: sequence, batch)
        guard let entry = replica.raft.entryAlone(writer.take()), log.write(entry, of: replica.group) else {
            if !uses.isEmpty { gather { $0.uses(uses) } }
            return nil
        }
        replica.raft.appendedAlone(entry)
        relay.skipDecided()
        meter.count(1, bytes: batch.count)
        batch.withUnsafeBytes { context.busyNames.sample(batch: $0, partition) }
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
        let isAdmitted = isQuick(entry)
        if !isAdmitted || entry.kind != .command { shortcuts.interrupt() }
        return isAdmitted
    }

    private func isQuick(_ entry: Entry) -> Bool {
        guard !slow.isBusy, entry.kind == .command else { return !slow.isBusy }
        if entry.data.first == CopyCommand.marker { return entry.data != CopyCommand.endLoad.encoded }
        let limit = context.settings.slowElements
        let effort =
            slow.estimate.index == entry.index
            ? slow.estimate.effort : withState { $0.effort(ofEntry: entry.data, limit: limit) }
        replica.saver.noteApplied(effort: effort)
        if effort < limit { shortcuts.note(effort: effort) }
        return effort < limit
    }

    /// Applies a committed entry of commands.
    func apply(_ entry: Entry) throws(DecodeError) {
        let before = withState { $0.scriptEffort }
        let first = effects.count
        if shortcuts.takes(entry) {
            try shortcuts.apply(entry)
        } else {
            shortcuts.interrupt()
            try state.apply(index: entry.index, data: entry.data, into: &effects)
        }
        // An owner that answers early has sent these replies already.
        if ahead == nil { boundEffects(from: first) } else { effects.removeLast(effects.count - first) }
        let effort = withState { $0.scriptEffort } &- before
        replica.saver.noteApplied(effort: effort)
        shortcuts.note(effort: effort)
        shortcuts.sendIfLong()
        if effort > 10 * SlowCommand.effortPerMillisecond { staleTurn = now }
        freeGarbage(of: &state)
        reportChanges(by: entry.data)
    }

    /// Drops the long replies of the last entry, whose effects begin at `first`, if too many wait already. Each entry
    /// limits only its own, and many may be applied in one turn, as in a replay. The clients' connections are closed,
    /// as after a failover. A replica that does not serve answers nobody, unless it is just becoming the owner.
    private func boundEffects(from first: Int) {
        func longBytes(_ effect: KeyPartition.Effect) -> Int {
            if case .decided(_, _, let outcome) = effect, outcome.byteCount > KeyOutcome.keptMax {
                outcome.byteCount
            } else {
                0
            }
        }
        guard effects[first...].contains(where: { longBytes($0) > 0 }) else { return }
        let waiting = effects[..<first].reduce(0) { $0 + longBytes($1) }
        let memory = context.replyMemory
        guard isServing ? waiting + memory.bytes > 4 * memory.limit : waiting > 0 else { return }
        for row in first..<effects.count where longBytes(effects[row]) > 0 {
            if case .decided(let relay, let sequence, _) = effects[row] {
                effects[row] = .decided(relay: relay, sequence: sequence, .unknown)
            }
        }
    }

    /// Applies the entries up to `index`, which are written on this node, to the speculative state and answers them.
    /// When they are committed, they are applied again to the replicated state.
    func runAhead(written index: LogIndex = 0) {
        guard let ahead, !ahead.unwritten.isEmpty, isServing, replica.raft.role == .leader else { return }
        ahead.written = max(ahead.written, index)
        defer { effects.removeAll(keepingCapacity: true) }
        while let entry = ahead.unwritten.first, entry.index <= ahead.written, !slow.isBusy {
            ahead.unwritten.removeFirst()
            let limit = context.settings.slowElements
            if withKeys({ $0.effort(ofEntry: entry.data, limit: limit) }) >= limit {
                begin(slow: .ahead(index: entry.index, data: entry.data))
                break
            }
            do throws(DecodeError) {
                let first = effects.count
                try ahead.keys.apply(index: entry.index, data: entry.data, into: &effects)
                boundEffects(from: first)
            } catch {
                return replica.fail(at: entry.index, "command: \(error)")
            }
            withKeys(freeGarbage)
            reportChanges(by: entry.data)
        }
        report(effects)
        serveReads([])
    }

    // MARK: Answers

    override var answersEarly: Bool { if case .early = answers { true } else { false } }
    override func sendResults() { report(effects) }
    override func closeReads() { reads.close() }
    override func serveReads(_ answers: [ReadState]) { reads.serve(answers) }

    private func notingFlushes(_ effects: [KeyPartition.Effect]) -> [KeyPartition.Effect] {
        effects.count > 1 ? ScriptNote.notingFlushes(effects) : effects
    }

    private func report(_ effects: [KeyPartition.Effect]) {
        isExpiring = false
        // The primary has already published the messages of its scripts.
        guard acceptsWrites || state.copy.mode == .active else { return }
        release(publisher.publish(notingFlushes(effects), awaitsForwarding: neededForwarder() != nil))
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

    /// No reply has to wait for this message of the forwarding queue any longer.
    func forwarded(_ number: UInt64, _ result: Result<Int, RequestError>) {
        if let ready = publisher.confirm(message: number, result) { release(ready) }
    }

    /// Sends the results of applied entries to the relays.
    func send(_ effects: [KeyPartition.Effect]) {
        guard !effects.isEmpty else { return }
        // This shard's own relay is called directly.
        let own = context.relays[keys: partition]
        var outgoing = OutgoingKeyResults(partition)
        var longBytes = 0
        for effect in effects {
            switch effect {
            case .decided(let relay, let sequence, let outcome):
                if outcome.byteCount > KeyOutcome.keptMax { longBytes += outcome.byteCount }
                if let own, own.id == relay {
                    own.decide(sequence, outcome)
                    continue
                }
                outgoing.add(KeyResults.Result(sequence: sequence, outcome: outcome), for: relay)
            case .served(let relay, let ticket, let reply):
                outgoing.add(KeyServed.Reply(ticket: ticket, bytes: reply), for: relay)
            case .flushed(let flushes): context.output.events += flushes.map { .scriptFlushed(partition, $0) }
            case .notified(let notification): publisher.announce(notification)
            case .invalidating: break
            case .published: assertionFailure("the publisher has taken the messages")
            }
        }
        if longBytes > LongReplies.sizedPartBytes { expectsLongRepliesUntil = now + context.settings.requestTimeout }
        own?.removeDecided()
        // The result `.waits` has to arrive before the reply to the blocked command.
        for var message in outgoing.results {
            guard let node = streams.node(of: message.relay) else { continue }
            if node != context.settings.node { longReplies.fit(&message, for: node, context) }
            context.send(.keyResults(message), to: node)
        }
        for var message in outgoing.served {
            // The owner's streams may not know the relay yet, or its `hello` batch may not be applied yet.
            let home = withKeys { $0.node(of: message.relay) }.map { NodeID($0) }
            guard let node = home ?? streams.node(of: message.relay) else { continue }
            if node != context.settings.node { LongReplies.fit(&message, for: node, context) }
            context.send(.keyServed(message), to: node)
        }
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
    private func reportChanges(by entry: [UInt8]) {
        guard !trackers.isEmpty, let changes = withKeys({ $0.takeChanges() }) else { return }
        var message = KeysChanged(partition: partition, changes: changes)
        if !changes.hasIndirectChanges, let batch = KeyEntryWriter.onlyBatch(of: entry) {
            message.author = KeysChanged.Author(relay: batch.relay, sequence: batch.sequence)
        }
        for node in trackers { context.send(.keysChanged(message), to: node) }
    }

    // MARK: Time

    override func hasDeadline(by time: Timestamp) -> Bool { withKeys { $0.isDue(time) } }

    /// Expires keys and blocked commands.
    override var needsEveryTick: Bool { true }

    override func housekeep() {
        reads.timeOutOverdue()
        longReplies.expire(at: now, isReachable: context.isReachable)
        follower.tick()
        guard isServing else { return }
        shortcuts.send()
        signalIfBusy()
        reads.retryAwaitingMemory()
        release(publisher.takeOverdue(at: now))
        neededForwarder()?.tick()
        guard acceptsWrites else { return }
        // The entry for these reads may have got an earlier time, because the cluster's clock was corrected.
        if readState.awaitsLogTime { reads.advanceLogTime() }
        if hasOpenEntry || hasQueued { replica.scheduleWork() }
        if withState({ $0.remembersRelays }) { housekeepRelays() }
        if !isExpiring, hasDeadline(by: time) {
            isExpiring = true
            gather { $0.expire() }
        }
        levels.raise()
        for stream in levels.takeEarly() { take(stream) }
        reads.retryEarly()
        handOverIfOutdated()
        if now >= nextRunCheck { cleanUpEndedRuns() }
    }

    override var runLease: Interval { context.settings.waiterLease }

    /// Cancels the blocked commands of ended runs, which would pop elements for clients that are gone.
    override func cleanUpEndedRuns() {
        nextRunCheck = now + Interval(nanoseconds: runLease.nanoseconds / 16)
        let ended = withKeys { $0.relaysWithClients { !context.isStranger(NodeID($0)) } }.filter { relay, home in
            rollCall.hasEnded(relay.run, on: home.map { NodeID($0) })
        }
        if !ended.isEmpty { gather { $0.forget(ended.map(\.relay)) } }
        if WaiterSuspension(owner: self).update() {
            nextRunCheck = min(nextRunCheck, now + Interval(nanoseconds: context.settings.suspectAfter.nanoseconds / 8))
        }
    }

    /// How writes are answered is decided when an ownership begins. After a change, it goes to another node once.
    private func handOverIfOutdated() {
        guard answersEarly != context.shared.answersKeysEarly, now >= nextHandOver else { return }
        nextHandOver = now + context.settings.rebalanceInterval
        guard let target = context.successor(of: replica)?.id else { return }
        replica.transferLeadership(to: target)
    }

    private func housekeepRelays() {
        guard isRelayCheckDue else { return }
        gather { $0.housekeeping() }
        noteHousekeeping()
    }

    // MARK: Slow commands

    /// True if writes queue behind others with long replies, and that queue has moved lately.
    private var isPacingWrites: Bool { now < expectsLongRepliesUntil && unproposedEntries > 0 && isPaused }

    /// An owner that has lost its majority stops serving, and with that stops keeping the relays waiting.
    private func signalIfBusy() {
        guard let since = isPacingWrites ? .zero : slow.busySince,
            now - max(since, lastBusySignal) >= RelaySignal.busyInterval,
            context.featureLevel >= FeatureLevel.longScripts
        else { return }
        lastBusySignal = now
        signal(.busy, to: context.settings.node)
        for peer in context.peers where peer.isUp && !context.isStranger(peer.id) { signal(.busy, to: peer.id) }
    }

    /// Must not be called while a slow command runs: estimating a script needs the interpreter that the command may be
    /// using.
    func effort(ofBatch batch: UnsafeRawBufferPointer) -> Int {
        let limit = context.settings.slowElements
        return withKeys { $0.effort(ofBatch: batch, limit: limit) }
    }

    func begin(slow work: SlowCommand.Work) {
        let keys = if case .committed = work { state } else { withKeys { $0 } }
        let command = SlowCommand(work, of: replica.group, on: keys, at: now, replyBytes: context.replyMemory.limit)
        slow.begin(command)
        context.counters.slowCommands += 1
        context.output.storage.append(.runSlowCommand(command))
    }

    /// Adopts the state that the command has produced. Returns false if that state is outdated.
    func adopt(_ command: SlowCommand) -> Bool {
        let isCurrent = slow.finish(command)
        var keys = command.takeState()
        if isCurrent {
            let gathersChanges = withKeys { $0.gathersChanges }
            if case .committed = command.work { swap(&state, &keys) } else { withKeys { swap(&$0, &keys) } }
            // Clients may have started or stopped caching keys in the meantime.
            withKeys { $0.gathersChanges = gathersChanges }
        }
        // The former state has the last references to all that the command has removed.
        context.output.storage.append(.free(Garbage(consume keys)))
        return isCurrent
    }

    /// Answers a slow command whose state was adopted. The broker answers a committed entry, like all others.
    func answer(_ command: SlowCommand) {
        switch command.work {
        case .committed(let entry):
            replica.saver.noteApplied(
                effort: Int((now - command.began).milliseconds) * SlowCommand.effortPerMillisecond
            )
            freeGarbage(of: &state)
            effects = command.effects
            reportChanges(by: entry.data)
        case .ahead(_, let data):
            withKeys(freeGarbage)
            reportChanges(by: data)
            report(command.effects)
        case .read(let read, _): reads.reply(command.outcome, to: read)
        }
    }

    /// Lets another thread free the large values that the last entry has removed.
    func freeGarbage(of keys: inout KeyPartition) {
        if let values = keys.takeGarbage() { context.output.storage.append(.free(Garbage(values))) }
    }
}
