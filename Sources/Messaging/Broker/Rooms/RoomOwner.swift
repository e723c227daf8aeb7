import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms

/// The owner of a partition of rooms: it orders publishes, sends them to the subscribers' nodes, and serves histories.
final class RoomOwner: Owner {
    /// A read that waits for a majority.
    private enum Read {
        case history(FetchRequest)
        case page(ChannelQuery, token: UInt64)
        case offers(round: UInt64)
    }

    /// The rooms of the partition.
    private var state: PartitionState
    private(set) var audience: Audience
    /// Empty between calls of `sendResults`.
    private let outgoing = OutgoingRooms()
    /// Nil until a relay needs it in this term.
    private(set) var presence: PresenceOwner?
    /// Nil while the rooms are still in Redis.
    private var tables: TableKeeper?
    private var batch: RoomEntryWriter?
    private var reads = ConfirmedReads<(read: Read, node: NodeID)>()
    private var histories: HistoryReader!
    private(set) var indexer: RoomIndexer!
    private(set) var folds: FoldKeeper!
    private var intake: CommandIntake!
    private var foldedReads: FoldedReads!
    private var expectedReaders = ExpectedReaders()
    private(set) var cursors: CursorKeeper!
    private(set) var cleaner: RoomCleaner!
    private(set) var offers: OfferIntake!
    private var sweeper: LogSweeper!
    private let releasing = PacedTask(.timers)
    private let tableKeeping = PacedTask(.timers)
    private var nextBlockedWarning = Instant.zero
    /// The epochs' seed when this leader found the partition in doubt. It does not serve before there are new epochs,
    /// because clients may know messages that are lost, at offsets that are used again.
    private var outdated: (term: Term, seed: UInt64)?
    /// The term in which this replica has proposed the partition's first configuration.
    private var foundingTerm: Term?
    /// Nodes were given `PartitionState.provisionalEpoch`s, which have to be replaced after a promotion.
    private var hasProvisionalEpochs = false
    /// The format that a command in the log will change the state to when it is applied. Otherwise 0.
    private var adopting: UInt8 = 0
    /// The namespaces that this owner last wrote to the log.
    private var configured: NamespaceTable?
    /// The limit for idempotency keys that this owner has last written to the log.
    private var writtenKeyLimit: Int?
    /// When to look for expired data next.
    private var nextMaintenance = Instant.zero
    private var subscriberQueries = SubscriberQueries()
    var prefixFeed = PrefixFeed()
    /// True if `effects` are those of a former owner's entries, whose messages that owner may have sent already.
    private var hasInheritedEffects = false
    /// The effects of the entries that are being applied. `EntryApplier` lends the buffer.
    var effects = AppliedEffects()

    init(_ replica: Replica, _ state: PartitionState, _ context: ShardContext) {
        self.state = state
        audience = Audience(context.settings.channelNames)
        super.init(replica, context)
        histories = HistoryReader(self)
        indexer = RoomIndexer(self)
        sweeper = LogSweeper(self)
        folds = FoldKeeper(self)
        intake = CommandIntake(self)
        foldedReads = FoldedReads(self)
        cursors = CursorKeeper(self)
        cleaner = RoomCleaner(self)
        offers = OfferIntake(self)
    }

    /// Gives access to the rooms in place. A method or computed property of `state` would copy all fields first.
    @inline(__always)
    func withState<R, E>(_ body: (inout PartitionState) throws(E) -> R) throws(E) -> R { try body(&state) }

    /// Shares its storage with the rooms. For as long as it lives, each change of theirs first copies what it touches.
    func copyOfState() -> PartitionState { state }

    override var newestTime: Timestamp { state.now }

    /// Applies a committed entry, and adds its results to `effects`.
    func apply(_ entry: Entry) throws(DecodeError) {
        let isLeader = replica.raft.role == .leader
        let isRead = isServing && context.memory == .normal
        try state.apply(
            index: entry.index,
            data: entry.data,
            into: &effects,
            needsEffects: isLeader,
            mayHaveReaders: isRead && !(audience.hasOnlyPrefixes && expectedReaders.isEmpty(at: now))
        ) { room in
            audience.hasListeners(room) || expectedReaders.contains(room, at: now)
        }
    }

    // MARK: Serving

    /// Whether this leader has begun new epochs, because it or a predecessor was elected in doubt.
    var hasRenewedEpochs: Bool { outdated?.term == replica.raft.term && outdated?.seed != state.epochSeed }

    override var isInDoubt: Bool { state.copy.isInDoubt || replica.raft.leadsInDoubt && !hasRenewedEpochs }

    override var isBegun: Bool { state.epochSeed != 0 && !isInDoubt }

    /// What all replicas can read. A partition's namespaces can prove the feature level, which a starting node may not
    /// know yet.
    private var namespaces: NamespaceTable {
        let isProven = state.namespaces?.needsLevel7 == true
        return isProven ? context.shared.namespaces : context.shared.namespaces.limited(to: context.featureLevel)
    }

    override func configuration() -> [UInt8]? {
        guard !isBegun || state.namespaces != namespaces else { return nil }
        if state.epochSeed == 0 { foundingTerm = replica.raft.term }
        var batch = RoomEntryWriter(timestamp: newestTime)
        configure(namespaces, in: &batch)
        if isInDoubt {
            outdated = (replica.raft.term, state.epochSeed)
            batch.recover(epochSeed: context.random.next() | 1)
        }
        return batch.bytes
    }

    override func settingsChanged() {
        if presence?.hasOtherDelays == true { presence = PresenceOwner(partition, context) }
        // A former change may still be on its way through the log.
        let wanted = namespaces
        guard acceptsWrites, (configured ?? state.namespaces) != wanted else { return }
        configured = wanted
        // Reads are recorded only where the namespace has plain channels.
        cleaner.notePositionsUnknown()
        gather { configure(wanted, in: &$0) }
    }

    /// The format that lets the owner fold a room's earlier messages is adopted in the same entry. In between, a change
    /// to such a message would be refused as expired.
    private func configure(_ table: NamespaceTable, in batch: inout RoomEntryWriter) {
        batch.configure(table, epochSeed: context.random.next() | 1)
        if table.hasEditableRooms { batch.adopt(format: PartitionFormat.spill) }
    }

    override func began() {
        hasInheritedEffects = !effects.isEmpty
        cleaner.noteLostRegistrations()
        if foundingTerm.take() == term { cleaner.noteFounded() }
        if withState({ $0.roomCount }) > 0 { expectedReaders.addAll(at: now) }
        // The settings may have changed while the first configuration was being written.
        settingsChanged()
    }

    override func ended() {
        writesStopped()
        presence = nil
        (subscriberQueries, prefixFeed) = (SubscriberQueries(), PrefixFeed())
        audience = Audience(context.settings.channelNames)
        cursors.ownershipEnded()
        reads = ConfirmedReads()
        foldedReads.dropAll()
        offers.dropAll()
        hasProvisionalEpochs = false
        expectedReaders = ExpectedReaders()
        cleaner.ownershipEnded()
    }

    override func writesStopped() {
        tables.take()?.end()
        cursors.writesStopped()
        sweeper.stop()
        folds.stop()
        intake.stop()
        cleaner.notePositionsUnknown()
        adopting = 0
        configured = nil
        writtenKeyLimit = nil
        state.forgetReleases()
    }

    override var copy: CopyState { state.copy }
    override var historySeed: UInt64 { state.epochSeed }

    override var fingerprint: UInt64 {
        withState {
            SplitMix64.mix(SplitMix64.mix($0.now ^ UInt64($0.roomCount) << 44) &+ UInt64(clamping: $0.retainedBytes))
                | 1
        }
    }

    override func historyWasReset() {
        for node in audience.nodesWithPrefixes { context.send(.prefixesMissed(partition), to: node) }
        // An empty list makes a relay register again.
        for room in audience.roomNames.sorted(by: RoomName.precedes) {
            send([], of: room, epoch: withState { $0.head(of: room).epoch }, to: audience.listeners(to: room).nodes)
        }
    }

    /// - Parameter mayReturn: the node's subscribers count until it registers again, or its run ends.
    func linkWasLost(to node: NodeID, mayReturn: Bool) {
        cleaner.noteLostRegistrations()
        if !audience.roomNames.isEmpty { expectedReaders.addAll(at: now) }
        audience.distrust(node)
        if !mayReturn { audience.removeUnconfirmed(of: node) }
        presence?.linkWasLost(to: node)
    }

    override func didRegister(_ node: NodeID) {
        audience.removeUnconfirmed(of: node)
        answerSubscriberQueries()
    }

    override func cleanUpEndedRuns() {
        intake.afterWaitingCommands { [unowned self] in tables?.noteEndedRuns(before: lastGatheredIndex) }
    }

    /// Runs a job within the shard's budget, unless this ownership has ended by then.
    func perform(_ share: WorkBudget.Share, _ job: @escaping () -> Int) {
        context.hub.budget.perform(share) { [self, replica, term] _ in
            !replica.isRemoved && isServing && self.term == term ? job() : 0
        }
    }

    // MARK: Proposing

    override var hasOpenEntry: Bool { if case nil = batch { false } else { true } }
    override var holdsMessages: Bool { !offers.isEmpty }

    override func takeOpenEntry() -> [UInt8]? {
        guard let entry = batch.take(), !entry.isEmpty else { return nil }
        return entry.bytes
    }

    /// Adds commands to the entry that this turn will propose. With a large `capacity`, they begin an entry.
    func gather(capacity: Int = 0, _ add: (inout RoomEntryWriter) -> Void) {
        guard acceptsWrites else { return }
        closeOldEntry()
        if capacity > RoomEntryWriter.largeCommandBytes, let entry = takeOpenEntry() { enqueue(entry) }
        if case nil = batch { batch = RoomEntryWriter(timestamp: timeOfEntry(), capacity: capacity) }
        add(&batch!)
        if batch!.byteCount >= context.settings.batchBytes, let entry = takeOpenEntry() { enqueue(entry) }
        replica.scheduleEntries()
    }

    override func proposed(_ index: LogIndex, _ data: [UInt8]) {
        cursors.noteProposed(index)
        if folds.isWriting { folds.writes.noteProposed(index) }
    }

    override func writeEntry() { gather(addEmptyCommand) }

    override func emptyEntry() -> [UInt8] {
        var batch = RoomEntryWriter(timestamp: timeOfEntry())
        addEmptyCommand(to: &batch)
        return batch.bytes
    }

    private func addEmptyCommand(to batch: inout RoomEntryWriter) { batch.expire(slots: []) }

    // MARK: Publishing

    override func isWellFormed(_ command: ArraySlice<UInt8>) -> Bool { RoomEntryWriter.isWellFormed(command) }

    override func take(_ message: PublishStream) {
        cleaner.makeSpace(for: message.commands.count)
        if !context.prefixWatches.isEmpty { holdNewRooms(of: message) }
        intake.take(message)
    }

    /// The pressure by which this owner refuses commands.
    var memoryPressure: MemoryPressure {
        let pressure = context.memoryPressure(on: partition)
        return pressure > .normal && context.featureLevel >= FeatureLevel.memoryPressure ? pressure : .normal
    }

    /// Sends the effects of the entries that were just applied: one message of results to each relay, and one message
    /// per room and interested node.
    override func sendResults() {
        if cursors.owesReceipts { cursors.sendReceipts() }
        if tables?.notesEffects == true || !context.prefixWatches.isEmpty {
            effects.listAll()
            tables?.note(effects.listed)
            for watch in context.prefixWatches where acceptsWrites { watch.note(effects.listed) }
        }
        var results = OutgoingResults(of: partition, context)
        let (needsRooms, mayNeedRooms) = (
            !audience.hasOnlyPrefixes || context.roomInvalidator != nil, audience.mayHavePrefixes
        )
        var changedStreams: [(room: RoomName, epoch: UInt64)] = []
        /// Returns the number of subscribers.
        @inline(__always)
        func spread(
            _ publication: @autoclosure () -> Publication,
            in room: @autoclosure () -> RoomName,
            _ epoch: UInt64
        ) -> Int {
            context.counters.publishesAccepted += 1
            context.busyNames.sample(room(), partition)
            if context.hub.observer != nil { notifyObserver(of: publication(), in: room(), epoch: epoch) }
            guard needsRooms || mayNeedRooms && audience.mayBeUnderPrefix(room()) else { return 0 }
            return outgoing.add(publication(), in: room(), epoch: epoch, audience)
        }
        let count = effects.count
        effects.listed.drain { effect in
            switch effect {
            case .published(let relay, let sequence, let room, let outcome, let publication):
                var result = PublishedResults.Result(sequence: sequence, outcome: outcome)
                if let publication, case .appended(let position) = outcome {
                    result.receivers = UInt32(clamping: spread(publication, in: room, position.epoch))
                } else {
                    complete(&result, in: room)
                }
                results.add(result, for: relay, expected: count)
            case .roomsDeleted(let count): cleaner.roomsWereDeleted(count)
            case .moved(let upTo): sweeper.continueSweep(movedBelow: upTo)
            case .released(let room, let epoch, let publication):
                context.counters.scheduledPublishes += 1
                let released = withState { $0.unambiguous([publication], in: room)[0] }
                _ = spread(released, in: room, epoch)
            case .changed(let room, let epoch, let publication):
                tables?.applied(to: room, isRefused: publication == nil)
                if let publication { _ = spread(publication, in: room, epoch) }
            case .streamed(let room, let epoch, let publication):
                if let publication {
                    _ = spread(publication, in: room, epoch)
                } else {
                    changedStreams.append((room, epoch))
                }
            case .cursorsMoved: break
            case .marked(let room, let user): prefixFeed.noteMarker(of: user, in: room, audience)
            }
        }
        for append in effects.appends {
            let receivers = spread(effects.publication(of: append), in: effects.room(of: append), append.position.epoch)
            let result = PublishedResults.Result(
                sequence: append.sequence,
                outcome: .appended(append.position),
                receivers: UInt32(clamping: receivers)
            )
            results.add(result, for: append.relay, expected: count)
        }
        if let invalidator = context.roomInvalidator { for row in outgoing.rows { invalidator.check(row.name) } }
        results.send(from: self)
        // Subscribers of rooms get these with their registrations. Those of patterns would get them twice.
        let isInherited = exchange(&hasInheritedEffects, with: false)
        outgoing.drain { row in
            if !isInherited { send(row.publications, of: row.name, epoch: row.epoch, to: row.nodes) }
        }
        if prefixFeed.hasMarkers { sendMarkers() }
        // An empty list makes a relay register again, which wakes the stream's readers on its node.
        for (room, epoch) in changedStreams { send([], of: room, epoch: epoch, to: audience.listeners(to: room).nodes) }
        if !offers.isEmpty { offers.advance() }
        if withState({ $0.canSpill }) { advanceFolds() }
    }

    private func send(_ publications: [Publication], of room: RoomName, epoch: UInt64, to nodes: Audience.Nodes) {
        for row in nodes.indices {
            context.counters.fannedOut += UInt64(publications.count)
            if nodes[row] == context.settings.node {
                context.relays[rooms: partition]?.receive(room, epoch, publications, from: nodes[row])
            } else {
                sendNotingLoss(.publications(partition, room, epoch: epoch, publications), to: nodes[row])
            }
        }
    }

    /// Adds what only the owner knows to the result of a command that has appended nothing.
    private func complete(_ result: inout PublishedResults.Result, in room: RoomName) {
        switch result.outcome {
        // The command was sent again, and this is its first outcome.
        case .appended: result.receivers = UInt32(clamping: audience.listeners(to: room).receivers)
        case .duplicate: context.counters.duplicates += 1
        case .copied:
            let copied: LogIndex = context.control.region?.peer == nil ? .max : replica.region?.copiedIndex ?? 0
            result.outcome = .copied(applied: withState { $0.applied }, byStandby: copied)
        default: break
        }
    }

    /// Sends a best-effort message to the room's subscribers. The owner's order is the order of the room, and nothing
    /// is stored. Returns the number of subscribers.
    @discardableResult
    func announce(_ room: RoomName, _ body: ArraySlice<UInt8>) -> Int {
        context.counters.bestEffortPublishes += 1
        context.roomInvalidator?.noteBestEffortMessage(in: room)
        meter.count(1, bytes: body.count)
        context.busyNames.sample(room, partition)
        let publication = Publication(offset: 0, timestamp: context.wall, body: body)
        if context.hub.observer != nil { notifyObserver(of: publication, in: room, epoch: 0) }
        let listeners = audience.listeners(to: room)
        if !listeners.nodes.isEmpty { send([publication], of: room, epoch: 0, to: listeners.nodes) }
        return listeners.receivers
    }

    private func notifyObserver(of publication: Publication, in room: RoomName, epoch: UInt64) {
        let (nodes, subscribers) = audience.listeners(to: room)
        context.hub.observer?.didOrder(
            publication,
            in: room,
            epoch: epoch,
            nodes: nodes.count,
            subscribers: subscribers
        )
    }

    // MARK: Subscribers

    var neededPresence: PresenceOwner {
        let made = presence ?? PresenceOwner(partition, context)
        presence = made
        replica.requestTick()
        return made
    }

    func remove(_ node: NodeID, from room: RoomName) {
        let isRoom = audience.hasPositions(in: room) || withState { $0.contains(room) }
        guard audience.remove(node, from: room), isRoom else { return }
        state.delayVacancy(of: room, until: time)
        expectedReaders.add(room, at: now)
    }

    func receive(_ counts: [SubscriberCount], token: UInt64, from node: NodeID) {
        if counts.isEmpty, cursors.holdReceipt(token, for: node) { return }
        for row in counts { audience.count(node, in: row.room, subscribers: row.count) }
        if token != 0 { context.send(.noted(partition, token: token), to: node) }
    }

    func receive(_ patterns: [PatternCount], token: UInt64, from node: NodeID) {
        audience.setPatterns(patterns, of: node)
        if token != 0 { context.send(.noted(partition, token: token), to: node) }
    }

    func receive(_ changes: PatternChanges, token: UInt64, from node: NodeID) {
        guard audience.changePatterns(changes, of: node), token != 0 else { return }
        context.send(.noted(partition, token: token), to: node)
    }

    /// Whether the nodes have registered their subscribers, or have had enough time for it.
    private var knowsSubscribers: Bool { rollCall.age >= context.settings.degradedAfter || rollCall.coversLiveMembers }

    private func answerSubscriberQueries() {
        guard !subscriberQueries.isEmpty, knowsSubscribers else { return }
        for (reply, token, node) in subscriberQueries.takeAnswers(audience) {
            context.send(.channelReply(partition, token: token, reply), to: node)
        }
    }

    func receive(_ query: ChannelQuery, token: UInt64, from node: NodeID) {
        switch query {
        case .names, .counts, .patterns:
            subscriberQueries.add(query, token: token, from: node, limit: context.settings.pendingFetches)
            answerSubscriberQueries()
        case .scheduled: _ = sendPage(for: query, token: token, to: node)
        case .unread where isKnownCurrent: perform(.replies) { [self] in sendPage(for: query, token: token, to: node) }
        case .table, .unread:
            // The relay asks again if it gets no answer.
            if reads.count < context.settings.pendingFetches { _ = confirm(.page(query, token: token), for: node) }
        }
    }

    // MARK: Tables

    private func keepTables() {
        guard let tables else {
            if context.hub.acceptsOperations { tables = TableKeeper(partition, before: lastGatheredIndex, context) }
            return
        }
        guard tables.hasOwnTables || tables.maySweepClients(rollCall) || withState({ $0.nextKeyExpiry }) ?? .max <= time
        else { return }
        tableKeeping.request(for: self) { [self] units in
            let commands = self.tables?.next(&state, rollCall, at: time, units: units) ?? []
            for command in commands { gather { $0.change(command) } }
            return commands.reduce(0) { $0 + TableKeeper.cost + deliveryCost(of: $1) }
        }
    }

    // MARK: Scheduled messages

    var scheduledCount: Int { isServing ? withState { $0.scheduledCount } : 0 }
    var blockedCount: Int { withState { $0.blockedCount } }

    /// Proposes scheduled messages that are due, and returns the units of work.
    private func release(limit: Int) -> Int {
        // An entry that is being gathered has its time already, and no message may be stamped earlier than it is due.
        closeOldEntry()
        let time = batch?.timestamp ?? timeOfEntry()
        let (releases, units) = state.takeReleases(at: time, limit: limit) { release, due in
            context.counters.scheduledLateness.add(.milliseconds(time - min(time, due)))
            return deliveryCost(of: release.command)
        }
        for release in releases { gather(capacity: release.command.body.count) { $0.release(release) } }
        if blockedCount > 0, now >= nextBlockedWarning {
            nextBlockedWarning = now + .seconds(600)
            context.output.events.append(.scheduleBlocked(partition))
        }
        return units
    }

    /// The units of work that a message causes by its size and its subscribers.
    private func deliveryCost(of command: PublishCommand) -> Int {
        let size = WorkBudget.units(bytes: command.body.count)
        return size + (1 + size) * audience.listeners(to: command.room).receivers / 64
    }

    // MARK: Reading

    func receive(_ request: FetchRequest, from node: NodeID) {
        context.counters.fetches += 1
        guard request.linearizable, !isKnownCurrent else { return answer(request, to: node) }
        guard reads.count < context.settings.pendingFetches else {
            return context.send(request.reply(.busy), to: node)
        }
        if !confirm(.history(request), for: node) { context.send(request.reply(.notOwner(nil)), to: node) }
    }

    /// Whether the state has every acknowledged write without asking anybody: this is the only voter, and has applied
    /// all that it has committed.
    private var isKnownCurrent: Bool {
        replica.raft.leadsAlone && replica.raft.appliedIndex >= replica.raft.commitIndex
    }

    /// Asks a majority whether this replica still leads. Returns false if it knows that it does not.
    private func confirm(_ read: Read, for node: NodeID) -> Bool {
        if reads.join((read, node)) { return true }
        guard reads.ask((read, node), &replica.raft) else { return false }
        replica.scheduleWork()
        return true
    }

    /// The same for the offers of this round.
    func confirmOffers(round: UInt64) -> Bool { confirm(.offers(round: round), for: context.settings.node) }

    override func closeReads() {
        reads.close()
        offers.closeRound()
    }

    override func serveReads(_ answers: [ReadState]) {
        guard !reads.isEmpty else { return }
        reads.note(answers)
        for ((read, node), _) in reads.takeReady(applied: replica.raft.appliedIndex) {
            switch read {
            case .history(let request): answer(request, to: node)
            case .offers(let round): offers.noteConfirmed(round: round)
            case .page(let query, let token):
                perform(.replies) { [self] in sendPage(for: query, token: token, to: node) }
            }
        }
    }

    func answer(_ request: FetchRequest, to node: NodeID) {
        let room = request.room
        if request.register, !cleaner.mayRegister(room, onlyListens: request.onlyListens) {
            return context.send(request.reply(.busy), to: node)
        }
        if !request.consumer.isEmpty,
            withState({ $0.cursor(request.consumer, in: room) == nil && $0.refusesCursor(in: room, of: request.author) }
            )
        {
            return context.send(request.reply(.tooManyCursors), to: node)
        }
        if !request.consumer.isEmpty, request.from == 0,
            withState({ $0.refusesCursor(request.consumer, in: room, at: memoryPressure) })
        {
            return context.send(request.reply(.noMemory), to: node)
        }
        let time = max(state.now, context.wall)
        let readsHeld = isHeld(room, by: request.consumer)
        var head = withState { readsHeld ? $0.head(of: room) : $0.head(of: room, at: time) }
        if head.next == 1, !request.onlyListens { prepareFirstPosition(in: room, epoch: &head.epoch) }
        if !acceptsWrites, request.linearizable, request.epoch == head.epoch, request.from > head.next {
            // The client comes from the primary, and is ahead of this copy. Its relay asks again.
            return context.send(request.reply(.notOwner(nil)), to: node)
        }
        var reply = FetchReply(partition: partition, token: request.token, room: room, status: .ok, head: head)
        reply.mayBeOvertaken = !request.register
        if let stream = withState({ $0.stream(of: room, at: time) }) { reply.stream = stream }
        reply.erasures = withState { $0.erasures.count }
        if !request.consumer.isEmpty { cursors.addCursor(of: request.consumer, to: &reply) }
        reply.keepsFirstCursor =
            reply.cursor != nil && !reply.isCursorOfFormerEpoch && CursorStarts.isSupported(by: request)
        let isOtherEpoch = request.epoch != 0 && request.epoch != head.epoch
        if request.register {
            audience.register(node, in: room, subscribers: request.subscribers, onlyListens: request.onlyListens)
        }
        if request.register || isOtherEpoch { reply.continuedEpochs = withState { $0.continuedEpochs(of: room) } }
        if request.register, isOtherEpoch { reply.lineage = withState { $0.lineage(of: room) } }
        if !request.register, !audience.hasListeners(room) { expectedReaders.add(room, at: now) }
        if request.foldOrder != nil, !isOtherEpoch {
            return foldedReads.answer(request, with: reply, at: time, to: node)
        }
        let last = request.last?.offsets(in: head)
        let (start, wanted) = last.map { ($0.lowerBound, $0.count) } ?? (request.from, Int(request.limit))
        guard start > 0, start < head.next, wanted > 0, !isOtherEpoch else {
            return context.send(reply, to: node)
        }
        let (from, limit) = (max(start, head.first), min(wanted, context.settings.historyLimit))
        reply.lineage = withState { $0.lineage(of: room) }
        let (maxBytes, horizonTime) = (context.settings.fetchBytes, readsHeld ? 0 : time)
        guard let cached = state.readCached(room, from: from, limit: limit, maxBytes: maxBytes, at: horizonTime) else {
            return histories.read(from: from, limit: limit, consumer: request.consumer, reply, for: node)
        }
        reply.publications = withState { $0.unambiguous(cached, in: room) }
        reply.pass(from, upTo: head.next)
        context.send(reply, to: node)
    }

    /// A client is about to get a position before the room's first message. If the name is a plain channel, this makes
    /// sure that its messages are stored from now on. A standby cannot, and replaces the epoch with an invalid one.
    private func prepareFirstPosition(in room: RoomName, epoch: inout UInt64) {
        guard !withState({ $0.hasLastingEpoch(room) }) else { return }
        if withState({ $0.copy.mode == .following && $0.namespaces?.redisPublishing(in: room) == .offer }) {
            epoch = withState { $0.provisionalEpoch(of: room) }
            hasProvisionalEpochs = true
        } else if context.shared.namespaces.redisPublishing(in: room) == .offer {
            cleaner.noteTold(room)
        }
    }

    /// Whether the consumer's cursor keeps the room's messages beyond their retention.
    func isHeld(_ room: RoomName, by consumer: [UInt8]) -> Bool {
        !consumer.isEmpty && withState { $0.cursorDetails(consumer, in: room).backlogLimit > 0 }
    }

    // MARK: Expired rooms and messages

    override func hasDeadline(by time: Timestamp) -> Bool {
        withState { $0.isReleaseDue(at: time) || $0.nextKeyExpiry ?? .max <= time }
    }

    var needsTicks: Bool {
        foldedReads.isWaiting || !offers.isEmpty || acceptsWrites && (tables?.needsTicks == true || folds.hasWork)
    }

    private func advanceFolds() {
        folds.advance()
        // Unlike a call, an inlined question retains nothing.
        if intake.isWaiting { intake.advance() }
        if foldedReads.isWaiting { foldedReads.advance() }
    }

    override var needsEveryTick: Bool {
        super.needsEveryTick || presence != nil || needsTicks || cleaner.hasMoreExpired || prefixFeed.needsTick
            || !subscriberQueries.isEmpty
            || withState { $0.hasUnflushedRows } || hasDeadline(by: time + 2 * TickList.roundInterval.milliseconds)
    }

    override func housekeep() {
        presence?.tick()
        announceLosses()
        answerSubscriberQueries()
        offers.advance()
        if acceptsWrites, exchange(&hasProvisionalEpochs, with: false) { historyWasReset() }
        if withState({ $0.mayHaveChanges }) { advanceFolds() }
        guard acceptsWrites, context.settings.publishesByItself else { return }
        let time = timeOfEntry()
        // The owner's own messages wait for the subscribers like those of relays.
        if !rollCall.isOpen {
            if withState({ $0.isReleaseDue(at: time) }) { releasing.request(for: self, step: release) }
            keepTables()
        }
        cleaner.continueExpiry()
        guard now >= nextMaintenance else { return }
        nextMaintenance = now + context.settings.raftTick
        expectedReaders.expire(at: now)
        cleaner.expireIfDue()
        let (format, isCrowded) = withState { ($0.format, $0.isCrowded) }
        let newest = PartitionFormat.adopted(at: context.featureLevel)
        if format < newest {
            guard adopting < newest else { return }
            adopting = newest
            gather { $0.adopt(format: newest) }
            return
        }
        updateIdempotencyLimit()
        cleaner.deleteRoomsIfDue(isPressing: isCrowded || memoryPressure > .normal)
        sweeper.tick()
    }

    private func updateIdempotencyLimit() {
        let wanted = context.shared.idempotencyLimit
        guard withState({ $0.keepsAllKeys }), wanted != writtenKeyLimit ?? withState({ $0.idempotencyLimit }) else {
            return
        }
        writtenKeyLimit = wanted
        gather { $0.idempotencyLimit(wanted) }
    }
}

extension FetchRequest {
    /// Returns a reply that has only a status.
    func reply(_ status: FetchReply.Status) -> PeerMessage {
        .fetched(FetchReply(partition: partition, token: token, room: room, status: status))
    }
}
