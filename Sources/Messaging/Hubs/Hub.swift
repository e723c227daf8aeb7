import Primitives
import Rooms

/// The client sessions of a shard and the rooms that they are in.
///
/// Each room has one live position in the hub. Sessions at that position get each message through one `.broadcast`. Any
/// other session (because it resumes, was paused, or has a full acknowledgement window) has its own position, and reads
/// from the log until it has caught up. The hub stores only positions for it.
///
/// The hub does not know who owns the rooms. It sends `requests`, and gets the answers through `receive`, either from
/// the relays of a cluster or from Redis.
///
/// This type sends publishes itself, and passes every other call and message to the part that handles its subject. The
/// parts share a `SessionRegistry`, and each depends only on those that `init` creates before it.
///
/// Confined to one thread.
package final class Hub {
    /// The budget of the whole shard: its broker and its edge spend from it, too.
    package let budget: WorkBudget
    /// Kept up to date by whoever answers the requests.
    package var inFlight = InFlight()
    package let shedder = LoadShedder()
    /// False while a new node waits for the state of its cluster. No session can be opened then: it would be served
    /// without the cluster's users, revocations, feature level and namespaces.
    package var knowsCluster = true
    /// After this time, the node may have missed changes of users and revocations. Edges then leave their clients'
    /// input unread until it has caught up, which moves the time.
    package var defersInputAfter = Instant.distantFuture
    /// Set while the cluster is not the primary. The hub refuses best-effort publishes and named consumers with it;
    /// the relays refuse all other writes.
    package var writeRefusal: RequestError? {
        get { context.writeRefusal }
        set { registrations.refuseWrites(with: newValue) }
    }
    /// This node's own. It decides on new subscriptions and connections.
    package var memory: MemoryPressure {
        get { context.memory }
        set { context.memory = newValue }
    }
    /// The replies to the node's own commands on Redis keys, with their request numbers. The broker takes them.
    package var ownKeyReplies: [(number: UInt64, result: Result<KeyOutcome, RequestError>)] = []
    /// The answers to the broker's own counted publishes, with their request numbers. The broker takes them.
    package var ownPublishReplies: [(number: UInt64, result: Result<Int, RequestError>)] = []
    package var observer: (any PublishObserver)?
    package private(set) var outcomes = RequestOutcomes()

    /// The publishes of this turn, which no relay has counted as in flight yet.
    private var uncounted = InFlight.Amount()
    private var pacing = PublishPacing()
    /// Set during `stamp`, until the request is sent.
    private var stamping: (token: RequestToken, stamp: OutboxStamp)?

    private let context: HubContext
    private let registry: SessionRegistry
    let router: RequestRouter
    private let presence: HubPresence
    private let counts: SubscriberCounts
    private let patterns: PatternSubscriptions
    private let prefixes: PatternSubscriptions
    private let channelQueries: ChannelQueries
    private let pages: PageRequests
    private let historyQueries: HistoryQueries
    private let catchUp: CatchUpReads
    private let acknowledgements: ConsumerAcknowledgements
    private let delivery: LiveDelivery
    private let departures: Departures
    private let starts: StartPositions
    private let stranded: StrandedSessions
    private let subscribes: SubscribeRequests
    private let queue: SubscribeQueue
    private let registrations: RoomRegistrations
    private let classChanges: DeliveryClassChanges
    private var caughtUpAt = Instant.zero

    package init(settings: HubSettings, now: Instant) {
        budget = WorkBudget(limit: settings.workLimit)
        context = HubContext(settings: settings, now: now)
        registry = SessionRegistry(nodeSubscriptions: settings.nodeSubscriptions)
        router = RequestRouter(context: context, registry: registry)
        presence = HubPresence(context: context, registry: registry, router: router)
        counts = SubscriberCounts(context: context, registry: registry, router: router)
        patterns = PatternSubscriptions(context: context, router: router)
        prefixes = PatternSubscriptions(context: context, router: router, arePrefixes: true)
        channelQueries = ChannelQueries(context: context, router: router)
        pages = PageRequests(context: context, router: router, budget: budget)
        historyQueries = HistoryQueries(context: context, router: router)
        catchUp = CatchUpReads(context: context, registry: registry, router: router)
        acknowledgements = ConsumerAcknowledgements(
            context: context,
            registry: registry,
            router: router,
            catchUp: catchUp
        )
        delivery = LiveDelivery(
            context: context,
            registry: registry,
            catchUp: catchUp,
            acknowledgements: acknowledgements
        )
        departures = Departures(
            context: context,
            registry: registry,
            router: router,
            budget: budget,
            presence: presence,
            counts: counts
        )
        starts = StartPositions(
            context: context,
            registry: registry,
            router: router,
            catchUp: catchUp,
            acknowledgements: acknowledgements,
            departures: departures
        )
        stranded = StrandedSessions(context: context, registry: registry, router: router)
        subscribes = SubscribeRequests(
            context: context,
            registry: registry,
            router: router,
            counts: counts,
            starts: starts,
            departures: departures,
            stranded: stranded
        )
        queue = SubscribeQueue(context: context, registry: registry, budget: budget, subscribes: subscribes)
        registrations = RoomRegistrations(
            context: context,
            registry: registry,
            router: router,
            subscribes: subscribes,
            starts: starts,
            departures: departures,
            delivery: delivery
        )
        classChanges = DeliveryClassChanges(
            context: context,
            registry: registry,
            router: router,
            registrations: registrations
        )
        subscribes.hasMissedMessages = { [unowned self] in classChanges.recover($0, after: $1) }
        router.onRefusal = { [unowned self] in receive($0) }
        if settings.overloadDelay > .zero { shedder.follow(settings.namespaces) }
    }

    // MARK: Settings

    package var settings: HubSettings { context.settings }

    /// False in Redis mode.
    package var hasCluster: Bool {
        get { context.hasCluster }
        set { context.hasCluster = newValue }
    }

    package var featureLevel: UInt16 {
        get { context.featureLevel }
        set { context.featureLevel = newValue }
    }

    package var keyedRooms: KeyedRooms {
        get { context.settings.keyedRooms }
        set { context.adopt(newValue) }
    }

    /// Applies the namespaces that the cluster has agreed on, or in Redis mode those of the node's file.
    ///
    /// - Parameter isAgreed: false in Redis mode, where other nodes may reload earlier or later.
    package func follow(_ namespaces: NamespaceTable, isAgreed: Bool = true) {
        classChanges.adopt(namespaces, isAgreed: isAgreed)
        if context.settings.overloadDelay > .zero { shedder.follow(namespaces) }
    }

    package func policy(of room: HubRoomID) -> NamespacePolicy { registry[room].policy }
    package func policy(for room: RoomName) -> NamespacePolicy { context.policy(for: room) }
    /// Same as `policy(for:).deliveryClass.isLogged`, but does not copy the policy.
    package func stores(_ room: RoomName) -> Bool { context.stores(room) }

    // MARK: Time

    package func advance(now: Instant, wall: Timestamp) { context.advance(now: now, wall: wall) }

    /// Starts a new turn. The directives that were taken from `directives` must have been handled: the live list of a
    /// room is read when a `.broadcast` is handled, so a session that must not get that message may only join the list
    /// afterwards.
    package func beginTurn() {
        registry.beginTurn()
        // These come from messages that were received between two turns.
        context.directives.lendEach { if case .broadcast(let room, _) = $0 { registry.noteBroadcast(in: room) } }
        uncounted = InFlight.Amount()
        if pacing.isDelaying { pacing.release(isBackedUp: isBackedUp, in: context) }
        if registry.hasDeferred { subscribes.startDeferred() }
        if catchUp.hasDeferred { catchUp.advanceDeferred() }
        if classChanges.isDue { classChanges.applyDue() }
        budget.resume()
    }

    /// Fails subscriptions that have waited too long for an owner, and retries failed reads. Call it about every 10 ms.
    package func tick() {
        budget.renewForTick()
        queue.tick()
        budget.resume()
        counts.flush()
        context.renewals.expire(at: context.now)
        patterns.finishOverdue()
        prefixes.finishOverdue()
        starts.retryUnstoredCursors()
        router.expireHeldRequests()
        stranded.tick()
        for room in registry.roomsNeedingTick() {
            subscribes.retryWaiting(in: room)
            catchUp.advanceAll(in: room)
        }
    }

    package func perform(_ share: WorkBudget.Share, _ job: @escaping WorkBudget.Job) { budget.perform(share, job) }

    // MARK: Output and input

    /// The events for client connections, in order. The caller drains them.
    package var directives: [EdgeDirective] {
        get { context.directives }
        _modify { yield &context.directives }
    }

    /// The requests to relays, in order, each with the shard of the partition's relay. The caller drains them.
    package var requests: [(shard: Int, request: RoomRequest)] {
        get { router.relayRequests }
        _modify { yield &router.relayRequests }
    }

    // Unlike the getters above, these do not retain an array. The broker calls them several times in every turn.
    package var hasDirectives: Bool { !context.directives.isEmpty }
    package var hasRequests: Bool { !router.relayRequests.isEmpty }

    package func receive(_ message: HubMessage) {
        switch message {
        case .publications(let room, let epoch, let publications):
            delivery.deliver(publications, in: room, epoch: epoch)
        case .published(let token, let result): notePublished(token, result)
        case .received(let token, let result): noteReceived(token, result)
        case .keys(let token, let result) where token.session == .node: ownKeyReplies.append((token.command, result))
        case .keys(let token, let result):
            outcomes.count(result)
            context.emit(.keys(token, result))
        case .served(let ticket, let reply): context.emit(.served(ticket: ticket, reply: reply))
        case .keysChanged(let changes, let author): context.emit(.keysChanged(changes, by: author))
        case .patternPublications(let room, let publications):
            for publication in publications { context.emit(.patternMessage(room, publication)) }
        case .registered(let room, let head, let live, let former):
            registrations.confirm(room, head: head, isLive: live, formerEpochs: former)
            queue.proceed()
        case .listening(let room, let head):
            registrations.confirmListening(room, head: head)
            queue.proceed()
        case .fetched(let token, let room, let result): receive(result, of: room, number: token)
        case .resumed(let room, let epoch, let next):
            if !classChanges.recover(room, epoch: epoch, upTo: next) { delivery.resume(room, epoch: epoch, next: next) }
        case .roomReset(let room, let change): registrations.restart(room, change)
        case .stored(let room, let last): classChanges.recover(room, upTo: last)
        case .outage(let lost, let found): stranded.note(lost: lost, found: found)
        case .standing(let partition, let isServed): starts.note(partition, isServed: isServed)
        case .counted(let token):
            if subscribes.startCounted(number: token) { return queue.proceed() }
            patterns.confirm(token)
            prefixes.confirm(token)
        case .prefix(let event): context.emit(.prefix(event))
        case .cursorsSaved(let token): acknowledgements.noteSaved(token)
        case .channelReply(let token, let partition, let result):
            if !pages.receive(result, number: token) { channelQueries.receive(result, from: partition, number: token) }
        case .presenceChanged(let room, let serial, let events): presence.receive(events, in: room, serial: serial)
        case .presenceListed(let serial, let members): presence.receive(roster: members, serial: serial)
        case .presenceAnswered(let token, let result): context.emit(.presenceAnswered(token, result))
        }
    }

    /// Same as `receive(.published)`.
    @inline(__always)
    package func notePublished(_ token: RequestToken, _ result: consuming Result<PublishOutcome, RequestError>) {
        guard token.session != .node else { return router.partStored(number: token.command, result: result) }
        outcomes.count(result)
        context.emit(.published(token, result))
    }

    /// Same as `receive(.received)`.
    @inline(__always)
    package func noteReceived(_ token: RequestToken, _ result: consuming Result<Int, RequestError>) {
        guard token.session != .node else { return ownPublishReplies.append((token.command, result)) }
        outcomes.count(result)
        context.emit(.received(token, result))
    }

    private func receive(_ result: Result<FetchReply, RequestError>, of room: RoomName, number: UInt64) {
        guard case .success(var reply) = result, !reply.publications.isEmpty else {
            return fetched(result, of: room, number: number)
        }
        if !reply.lineage.isEmpty { reply.lineage.mark(&reply.publications) }
        let units = WorkBudget.units(replying: reply.publications)
        let page = Result<FetchReply, RequestError>.success(consume reply)
        guard acceptsOperations else { return fetched(page, of: room, number: number) }
        // Later messages may overtake such a page, as they do on the links between nodes.
        if budget.performNow(.replies, units: units, { fetched(page, of: room, number: number) }) { return }
        budget.enqueue(.replies) { [unowned self] _ in
            fetched(page, of: room, number: number)
            return units
        }
    }

    private func fetched(_ result: Result<FetchReply, RequestError>, of room: RoomName, number: UInt64) {
        if historyQueries.receive(result, of: room, number: number) || catchUp.receive(result, number: number) {
            return
        }
        if starts.receive(result, number: number) { return queue.proceed() }
        _ = classChanges.receive(result, number: number)
    }

    // MARK: Sessions

    /// Opens a session for a client connection. Returns nil at the limit, and unless `knowsCluster`.
    package func openSession() -> SessionID? {
        guard knowsCluster else { return nil }
        // Closed connections must not keep new ones out.
        if registry.openSessions >= context.settings.maxSessions { _ = budget.runNext(.departures) }
        return registry.open(limit: context.settings.maxSessions)
    }

    package func closeSession(_ session: SessionID) {
        acknowledgements.forget(session)
        context.renewals.forget(session)
        departures.close(session)
    }

    /// See `Outage.isOn`. After an outage, the next one may lead to `.stranded` for all subscriptions again.
    package var isInOutage = false {
        didSet { if !isInOutage { stranded.endOutage() } }
    }

    /// The node has been paused or cut off until now. It takes a while to learn what has happened in its rooms.
    package func noteAbsence() { caughtUpAt = context.requestDeadline }

    /// Whether best-effort rooms may have become stored without this node's knowledge.
    package var mayBeOutOfDate: Bool { isInOutage || context.now < caughtUpAt }

    /// The rooms that have become stored, and in which the session has yet to get a position.
    package func roomsWithoutPosition(of session: SessionID) -> [RoomName] {
        classChanges.roomsWithoutPosition(of: session)
    }

    package var sessionCount: Int { registry.openSessions }
    package var roomCount: Int { registry.roomCount }

    /// The number of sessions in each room that has any.
    package var subscribersByRoom: [(room: RoomName, count: Int)] {
        registry.roomSlots.map { (registry[$0].name, registry[$0].subscribers) }.filter { $0.1 > 0 }
    }

    /// Adds an event to the lifecycle room.
    package func report(_ visit: VisitChange, in room: RoomName) {
        let partition = context.partition(of: room)
        router.send(.lifecycle(partition, room, visit), to: partition)
    }

    // MARK: Subscriptions

    /// Answered by `.subscribed`.
    package func subscribe(_ token: RequestToken, room: RoomName, options: SubscribeOptions) {
        if !options.consumer.isEmpty, let writeRefusal {
            return context.emit(.subscribed(token, room, .failure(writeRefusal)))
        }
        if options.watchesStream { delivery.watchStream(of: room, for: token.session) }
        queue.subscribe(token, to: room, options: options)
    }

    /// Returns false if the session was not subscribed.
    @discardableResult
    package func unsubscribe(_ session: SessionID, room name: RoomName) -> Bool {
        delivery.unwatchStream(of: name, for: session)
        context.renewals.remove(session, in: name)
        guard let room = registry.subscription(of: session, to: name)?.room else {
            return queue.withdraw(session, from: name)
        }
        departures.remove(session.slot, from: room)
        return true
    }

    // MARK: Delivery

    /// The slots of the sessions that get `.broadcast`.
    package func liveSubscribers(of room: HubRoomID) -> [UInt32] { registry[room].live }
    package func roomName(of room: HubRoomID) -> RoomName { registry[room].name }
    /// The number of gaps that were announced to subscribers.
    package var gapsAnnounced: UInt64 { context.gapsAnnounced }

    /// The connection's queue is full. Live messages of this stored room will be read from the log later.
    package func pause(_ session: SessionID, _ room: HubRoomID, nextOffset: UInt64) {
        catchUp.pause(session, in: room, nextOffset: nextOffset)
    }

    /// The connection was told to resubscribe, and has discarded the room's queued messages from `nextOffset` on.
    package func rewindRenewal(_ session: SessionID, _ room: RoomName, nextOffset: UInt64) {
        context.renewals.rewind(session, in: room, to: nextOffset)
    }

    /// The connection's queue has space again.
    package func sessionWritable(_ session: SessionID) { catchUp.unpause(session) }

    /// Returns how many messages were acknowledged for the first time.
    @discardableResult
    package func acknowledge(_ session: SessionID, room: RoomName, position: Position) throws(RequestError) -> UInt64 {
        try acknowledgements.acknowledge(position, by: session, in: room)
    }

    /// Has the cluster store everything that the session's named consumers have acknowledged. Call it again until it
    /// returns true.
    package func saveCursors(of session: SessionID) -> Bool { acknowledgements.saveCursors(of: session) }

    /// Stores the session's cursor immediately, with these failed attempts unless it already has later ones. Returns
    /// false if the session has no cursor in the room.
    package func storeCursor(_ session: SessionID, _ room: HubRoomID, failures: FailedAttempts) -> Bool {
        acknowledgements.record(failures, of: session, in: room)
    }

    /// Answered by `.history`.
    package func history(_ token: RequestToken, room: RoomName, since: Position?, limit: Int, reverse: Bool) {
        historyQueries.start(token, room: room, since: since, limit: limit, reverse: reverse)
    }

    /// Like `history`, but returns each message once, with its changes applied.
    package func foldedHistory(_ token: RequestToken, room: RoomName, since: Position?, limit: Int, reverse: Bool) {
        if let error = router.editRefusal(in: room) { return context.emit(.history(token, room, .failure(error))) }
        historyQueries.start(token, room: room, since: since, limit: limit, reverse: reverse, isFolded: true)
    }

    /// Like `history`, but the result also has the stored cursor of the session's named consumer.
    package func unacknowledged(_ token: RequestToken, room: RoomName, since: Position, limit: Int) {
        let consumer = registry.subscription(of: token.session, to: room).flatMap {
            registry[token.session.slot, $0.row].consumer
        }
        historyQueries.start(token, room: room, since: since, limit: limit, reverse: false, for: consumer?.name ?? [])
    }

    // MARK: Publishing

    /// True if clients should wait for the answer to one request before their next one is read.
    package var isBackedUp: Bool { inFlight.isBackedUp(with: uncounted) }

    /// The same for a client that publishes at this priority.
    package func isBackedUp(for priority: RoomPriority) -> Bool {
        if inFlight.isBackedUp(with: uncounted, for: priority) { return true }
        guard priority == .low else { return false }
        let commands = inFlight.total.commands + uncounted.commands
        return commands > shedder.lowPriorityWindow || router.relayRequests.count >= 128
    }

    /// Answered by `.published`. `body` is an encoded `MessageBody`.
    package func publish(
        _ token: RequestToken,
        room: RoomName,
        body: ArraySlice<UInt8>,
        producer: ProducerStamp? = nil,
        idempotencyKey: ArraySlice<UInt8> = [],
        author: Author = .unknown
    ) {
        observer?.willPublish(body, to: room, token, isAnswered: true)
        let rules = context.settings.namespaces.publishing(in: room)
        let body = rules.timeToLive > 0 ? policy(for: room).addingTimeToLive(to: body) : body
        guard rules.isLogged else { return announce(token, room, body) }
        let command = PublishCommand.encoded(
            room: room,
            producer: producer,
            idempotencyKey: idempotencyKey,
            body: body,
            author: author
        )
        send(command, to: room, token)
    }

    /// The same for a command with more options. A best-effort room ignores them, and so does `skipsHistory`, which
    /// passes the message on without storing it.
    package func publish(_ token: RequestToken, _ command: consuming PublishCommand, skipsHistory: Bool) {
        observer?.willPublish(command.body, to: command.room, token, isAnswered: true)
        command.body = policy(for: command.room).addingTimeToLive(to: command.body)
        guard stores(command.room), !skipsHistory else { return announce(token, command.room, command.body) }
        send(command.encoded(), to: command.room, token)
    }

    /// Publishes a best-effort message.
    private func announce(_ token: RequestToken, _ room: RoomName, _ body: ArraySlice<UInt8>) {
        if let writeRefusal { return context.emit(.published(token, .failure(writeRefusal))) }
        guard !inFlight.isOutOfMemory || inFlight.hasReserve && shedder.priority(of: room) < .normal else {
            return context.emit(.published(token, .failure(.busy)))
        }
        let partition = context.partition(of: room)
        router.send(.announce(partition, room, body: body), to: partition)
        uncounted.bytes += body.count
        pacing.reply(to: token, isBackedUp: isBackedUp, in: context)
    }

    /// Publishes a Redis client's message. Answered by `.received` with the number of subscribers that it was sent to.
    package func publishCounted(_ token: RequestToken, _ message: PlainMessage) {
        let room = message.room
        observer?.willPublish(message.body, to: room, token, isAnswered: true)
        if let writeRefusal { return context.emit(.received(token, .failure(writeRefusal))) }
        let rules = context.settings.namespaces.publishing(in: room)
        guard rules.isLogged else {
            let partition = context.partition(of: room)
            let body = rules.timeToLive > 0 ? policy(for: room).addingTimeToLive(to: message.body) : message.body
            let request = RoomRequest.announceCounted(hub: context.settings.shard, token, partition, room, body: body)
            return router.send(request, to: partition)
        }
        guard !context.settings.keyedRooms.contains(room) else {
            return context.emit(.received(token, .failure(.keyed)))
        }
        let isOffered = rules.redis == .offer && router.hasPlainChannels
        guard isOffered || rules.timeToLive > 0 else { return send(message.command, to: room, token, isCounted: true) }
        let body = rules.timeToLive > 0 ? policy(for: room).addingTimeToLive(to: message.body) : message.body
        if isOffered { return offer(token, .publish, room: room, body: body) }
        send(PlainMessage(room: room, body: body).command, to: room, token, isCounted: true)
    }

    /// Whether the room's owner decides if a Redis client's message is stored.
    package func mayBePlainChannel(_ room: RoomName) -> Bool { router.mayBePlainChannel(room) }

    /// Sends a message to the owner of what `mayBePlainChannel`. Answered by `.received`.
    package func offer(_ token: RequestToken, _ kind: RoomRequest.OfferKind, room: RoomName, body: ArraySlice<UInt8>) {
        let partition = context.partition(of: room)
        router.send(.offer(hub: context.settings.shard, token, partition, kind, room, body: body), to: partition)
    }

    /// Like `publishCounted`, for a message from the forwarding queue of a key partition.
    package func forward(_ token: RequestToken, room: RoomName, body: ArraySlice<UInt8>, stamp: ForwardStamp) {
        observer?.willPublish(body, to: room, token, isAnswered: true)
        let command = policy(for: room).command(forwarding: body, to: room, stamp: stamp)
        send(command.encoded(), to: room, token, isCounted: true)
    }

    /// Sends a command to the log of the room's partition.
    private func send(_ command: consuming [UInt8], to room: RoomName, _ token: RequestToken, isCounted: Bool = false) {
        if stamping?.token == token, let stamp = stamping.take()?.stamp { command = stamp.encoded(before: command) }
        send(command, toPartition: context.partition(of: room), token, isCounted: isCounted)
    }

    @inline(__always)
    private func send(
        _ command: consuming [UInt8],
        toPartition partition: PartitionID,
        _ token: RequestToken,
        isCounted: Bool
    ) {
        uncounted = InFlight.Amount(commands: uncounted.commands + 1, bytes: uncounted.bytes + command.count)
        let request = RoomRequest.publish(
            hub: context.settings.shard,
            token,
            partition,
            command: (consume command)[...],
            deadline: context.requestDeadline,
            isCounted: isCounted
        )
        router.send(request, to: partition)
    }

    // MARK: Room operations

    /// False in Redis mode and during a takeover from Redis, which have no operations, tables, edits or outboxes.
    package var acceptsOperations: Bool { router.isInCluster }

    /// Answered by `.published`.
    package func perform(_ token: RequestToken, _ operation: RoomOperation) {
        func refuse(_ error: RequestError) { context.emit(.published(token, .failure(error))) }
        if case .erase = operation, !acceptsOperations { return refuse(.editsUnsupported) }
        guard acceptsOperations else { return refuse(.operationsUnsupported) }
        var operation = operation
        switch operation {
        // The room may have been stored when the message was scheduled.
        case .cancel: break
        case .advanceErasures, .refuse, .markRead: break
        case .erase(let room, let scope, let epoch):
            // Live subscribers of an editable room expect to be told. Those of other rooms expect no changes.
            guard case .messages(let offsets) = scope, policy(for: room).edits != nil else { break }
            var terms = ChangeTerms(epoch: epoch)
            terms.version = ChangeTerms.versionOfErasure
            for offset in offsets {
                var body = MessageBody(removingMessage: offset)
                body.change?.editor = .backend
                change(.nobody, PublishCommand(room, changing: body, terms, by: Author(.backend)))
            }
        case .clear(let room), .clearTable(let room): guard stores(room) else { return refuse(.notStored) }
        case .schedule(let room, var message, let delay):
            observer?.willPublish(message.body[...], to: room, token, isAnswered: true)
            guard stores(room) else { return refuse(.notStored) }
            message.body = Array(policy(for: room).addingTimeToLive(to: message.body[...]))
            operation = .schedule(room, message, delay: delay)
        case .stream(let room, var command):
            for body in command.messages { observer?.willPublish(body, to: room, token, isAnswered: true) }
            guard stores(room) else { return refuse(.notStored) }
            let policy = policy(for: room)
            command.messages = command.messages.map { policy.addingTimeToLive(to: $0) }
            operation = .stream(room, command)
        }
        send(operation.encoded(), to: operation.room, token)
    }

    /// Requests a page of the room's scheduled messages. Answered by `.channels`.
    package func scheduled(_ token: RequestToken, room: RoomName, after position: SchedulePosition, limit: Int) {
        guard acceptsOperations else { return context.emit(.channels(token, .failure(.operationsUnsupported))) }
        channels(token, query: .scheduled(room.compacted(), after: position, limit: min(limit, SchedulePage.limitMax)))
    }

    // MARK: PostgreSQL outboxes

    /// Sends a stamp that is not a step. Answered by `.published`.
    package func send(_ stamp: OutboxStamp, to partition: PartitionID, _ token: RequestToken) {
        send(stamp.encoded(), toPartition: partition, token, isCounted: false)
    }

    /// Stamps the command that `body` sends to a log with this token. Returns false if there is none.
    package func stamp(_ token: RequestToken, with stamp: OutboxStamp, during body: () -> Void) -> Bool {
        stamping = (token, stamp)
        body()
        defer { stamping = nil }
        return stamping == nil
    }

    // MARK: Keyed rooms

    /// Sets or removes a key of a room's table, or changes a message. Answered by `.published`.
    package func change(_ token: RequestToken, _ command: PublishCommand) {
        observer?.willPublish(command.body, to: command.room, token, isAnswered: true)
        if command.changeTerms != nil, let error = router.editRefusal(in: command.room) {
            return context.emit(.published(token, .failure(error)))
        }
        if let error = tableRefusal(command.room) { return context.emit(.published(token, .failure(error))) }
        send(command.encoded(), to: command.room, token)
    }

    /// Requests a page of a room's table. Answered by `.channels`.
    package func table(_ token: RequestToken, query: TableQuery) {
        if let error = tableRefusal(query.room) { return context.emit(.channels(token, .failure(error))) }
        guard query.limit > 1 else { return channels(token, query: .table(query)) }
        pages.start(query, for: token)
    }

    private func tableRefusal(_ room: RoomName) -> RequestError? {
        acceptsOperations ? stores(room) ? nil : .notStored : .operationsUnsupported
    }

    // MARK: Presence

    /// Makes a session a member of a room for as long as it stays subscribed. If it `watches`, it is among the
    /// recipients of `.presenceChanged`.
    package func enter(_ session: SessionID, room: RoomName, as member: PresenceMember, watches: Bool) {
        presence.enter(session, room: room, as: member, watches: watches)
    }

    /// Sets a member's own presence data. Returns false if the session is not a member of the room.
    package func describe(_ session: SessionID, room: RoomName, by data: ArraySlice<UInt8>) -> Bool {
        presence.setData(data, of: session, in: room)
    }

    /// Requests all members of a room and then their changes. Both arrive as `.roster` with the returned number.
    package func followRoster(of room: RoomName) -> UInt64 { presence.followRoster(of: room) }
    package func unfollowRoster(_ serial: UInt64) { presence.unfollowRoster(serial) }

    /// Answered by `.presenceAnswered`. The answer reflects all earlier changes to this hub's members.
    package func presence(_ token: RequestToken, query: PresenceQuery) { presence.query(query, for: token) }

    // MARK: Pub/Sub

    package var subscribed: SubscribedTopics { SubscribedTopics(registry: registry, patterns: patterns) }

    /// Answered by `.patternSubscribed` once every reachable owner sends the matching messages to this hub. Returns
    /// false at the limit on distinct patterns, which exists because each message is matched against all of them.
    package func subscribePattern(_ token: RequestToken, pattern: Glob) -> Bool {
        patterns.subscribe(token, to: pattern)
    }

    /// Removes one subscription to the pattern.
    package func unsubscribePattern(_ pattern: Glob) { patterns.unsubscribe(from: pattern) }

    /// Sends the changed patterns to every owner. This happens at most once per turn, however many changes there were.
    package func flushPatterns() {
        patterns.flush()
        prefixes.flush()
    }

    /// Answered by `PrefixEvent.subscribed`. Returns false at the limit on distinct prefixes.
    package func subscribePrefix(_ prefix: RoomName) -> Bool {
        prefixes.subscribe(.nobody, to: Glob(Array(prefix.bytes)))
    }

    package func unsubscribePrefix(_ prefix: RoomName) { prefixes.unsubscribe(from: Glob(Array(prefix.bytes))) }

    /// Answered by `.channels`.
    package func channels(_ token: RequestToken, query: ChannelQuery) { channelQueries.start(query, for: token) }
}
