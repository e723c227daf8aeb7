import Keys
import PeerProtocol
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
/// Confined to one thread.
package final class Hub {
    package internal(set) var settings: HubSettings
    /// For the whole shard: its broker and its edge spend from it, too.
    package let budget: WorkBudget
    /// The events for client connections, in order.
    package var directives: [EdgeDirective] = []
    /// The requests to relays, in order, each with the shard of the partition's relay.
    package var requests: [(shard: Int, request: RoomRequest)] = []
    /// Gaps that subscribers were told about.
    package private(set) var gapsAnnounced: UInt64 = 0

    /// Whoever answers the requests keeps it up to date.
    package var backlog = Backlog()
    /// The publishes of this turn, which no relay has counted yet.
    private var coming = Backlog.Amount()
    /// Best-effort publishes whose answers are delayed to slow their clients down, and until when at most.
    private var paced: [RequestToken] = []
    private var pacedUntil = Instant.zero
    private static let pace = Interval.milliseconds(200)
    private static let unstored = PublishOutcome.appended(Position(epoch: 0, offset: 0))

    /// Whoever answers the requests knows `RoomOperation`s and tables.
    package var supportsOperations = false
    /// Whoever answers the requests knows `Author`s and `CursorDetails`.
    package var tracksAuthorsAndAttempts = false

    private(set) var now: Instant
    var table: SessionTable
    var fetches: [UInt64: FetchPurpose] = [:]
    /// Subscriptions whose consumers' positions are not stored yet. They are looked at on each tick.
    var storing: [StoringCursor] = []
    private var lastToken: UInt64 = 0
    /// Sessions whose connections have ended, and that have not left all their rooms yet.
    private var closing: Set<SessionID> = []
    private var pages = PageRequests()
    /// See `beginTurn`.
    private(set) var turn: UInt64 = 1
    /// Subscriptions that begin in the next turn.
    var beginLater: [(token: RequestToken, room: HubRoomID, options: SubscribeOptions)] = []
    /// Subscriptions that have caught up and may join the live list in the next turn.
    var levelLater: [(slot: UInt32, room: HubRoomID)] = []
    /// Rooms whose number of subscribers has changed since the relay was told.
    var untold: [HubRoomID] = []
    /// Subscriptions that the owner has to count before they begin.
    var counting: [UInt64: (token: RequestToken, room: RoomName, options: SubscribeOptions)] = [:]
    var patterns = PatternSubscriptions()
    var channelQueries: [UInt64: ChannelGathering] = [:]
    /// Only rooms with presence have an entry.
    var present: [HubRoomID: PresentSessions] = [:]
    /// The rooms whose lists of members are followed, by serial number.
    var followed: [UInt64: RoomName] = [:]
    /// The answers to reads of keys that the node has made itself, with the numbers of their requests.
    package var ownReads: [(number: UInt64, result: Result<KeyOutcome, RequestError>)] = []
    /// The numbers of the broker's own counted publishes that were answered. The broker takes them.
    package var ownPublishes: [UInt64] = []

    /// Nil unless the rooms are still in Redis, or may be.
    var detour: TakeoverRoute?
    var detourWork = DetourWork()

    var classChanges: [ClassChange] = []
    /// When to look at them next.
    var nextClassChange = Instant.zero
    /// Where subscriptions continue that clients have to renew because their room's class has changed.
    var renewals: [Renewal: Position] = [:]
    var renewalsEnd = Instant.zero

    package init(settings: HubSettings, now: Instant) {
        self.settings = settings
        table = SessionTable(nodeSubscriptions: settings.nodeSubscriptions)
        budget = WorkBudget(limit: settings.workLimit)
        self.now = now
    }

    // MARK: Time

    package func advance(now: Instant) { self.now = max(self.now, now) }

    /// Starts a new turn. All directives of the previous turn must have been handled. Call it before messages are
    /// received: the live list of a room is read when a `.broadcast` is handled, so a session that must not get that
    /// message may only join the list afterwards.
    package func beginTurn() {
        turn += 1
        coming = Backlog.Amount()
        if !paced.isEmpty, !isBackedUp || pacedUntil <= now {
            for token in paced { directives.append(.published(token, .success(Hub.unstored))) }
            paced.removeAll()
        }
        if !beginLater.isEmpty {
            let waiting = beginLater
            beginLater.removeAll()
            for (token, room, options) in waiting { begin(token, room, options) }
        }
        if !levelLater.isEmpty {
            let waiting = levelLater
            levelLater.removeAll()
            for (slot, room) in waiting {
                if let row = table.row(slot, room) { advance(slot, row) }
            }
        }
        if !classChanges.isEmpty { changeClasses() }
        budget.resume()
    }

    /// Fails subscriptions that have waited too long for an owner, and repeats failed reads. Call it about every 10 ms.
    package func tick() {
        budget.renewForTick()
        budget.resume()
        tellCounts()
        if !renewals.isEmpty, renewalsEnd <= now { renewals.removeAll() }
        for (token, pattern) in patterns.takeOverdue(at: now) { directives.append(.patternSubscribed(token, pattern)) }
        tickStoring()
        tickDetour()
        for room in table.restlessRooms() {
            if !table[room].waiting.isEmpty { tickWaiting(room) }
            for slot in table[room].behind {
                if let row = table.row(slot, room) { advance(slot, row) }
            }
        }
    }

    // MARK: Relays

    package func receive(_ message: HubMessage) {
        switch message {
        case .publications(let room, let epoch, let publications): deliver(room, epoch, publications)
        case .published(let token, let result) where token.session == .node:
            detourWork.outcomes.append((token.command, result))
        case .published(let token, let result): directives.append(.published(token, result))
        case .received(let token, _) where token.session == .node: ownPublishes.append(token.command)
        case .received(let token, let result): directives.append(.received(token, result))
        case .keys(let token, let result) where token.session == .node: ownReads.append((token.command, result))
        case .keys(let token, let result): directives.append(.keys(token, result))
        case .served(let ticket, let reply): directives.append(.served(ticket: ticket, reply: reply))
        case .keysChanged(let changes, let author): directives.append(.keysChanged(changes, by: author))
        case .patternPublications(let room, let publications):
            for publication in publications { directives.append(.patternMessage(room, publication)) }
        case .registered(let room, let head, let live, let former): register(room, head, live: live, former: former)
        case .fetched(let token, let room, .success(let reply)) where acceptsOperations && !reply.publications.isEmpty:
            // Later messages may overtake such a page, as they do on the links between nodes.
            budget.perform(.replies) { [unowned self] _ in
                fetched(token, room, .success(reply))
                return WorkBudget.units(replying: reply.publications)
            }
        case .fetched(let token, let room, let result): fetched(token, room, result)
        case .resumed(let room, let epoch, let next): resume(room, epoch, next)
        case .roomReset(let room): reset(room)
        case .counted(let token): counted(token)
        case .channelReply(let token, let partition, let result):
            if let request = pages[token] { answer(request, token, result) } else { gather(token, partition, result) }
        case .presenceChanged(let room, let serial, let events): presenceChanged(room, serial: serial, events)
        case .presenceListed(let serial, let members):
            if followed[serial] != nil { directives.append(.roster(serial, members.map { .joined($0) })) }
        case .presenceAnswered(let token, let result): directives.append(.presenceAnswered(token, result))
        }
    }

    func ask(_ request: RoomRequest, _ partition: PartitionID) {
        guard detour == nil else { return sort(request, partition) }
        requests.append((settings.map.shard(of: partition), request))
    }

    func nextToken() -> UInt64 {
        lastToken += 1
        return lastToken
    }

    func supported(_ author: Author) -> Author { tracksAuthorsAndAttempts ? author : .unknown }

    func noteGap() { gapsAnnounced += 1 }

    // MARK: Sessions

    /// Opens a session for a client connection. Returns nil at the limit.
    package func openSession() -> SessionID? {
        // Closed connections must not keep new ones out.
        if table.openSessions >= settings.maxSessions { _ = budget.runNext(.departures) }
        return table.open(limit: settings.maxSessions)
    }

    package func closeSession(_ session: SessionID) {
        guard table.isOpen(session), closing.insert(session).inserted else { return }
        windUp(session)
    }

    /// Takes the session out of its rooms, a few at a time. A Redis client may be in 100,000, and thousands of
    /// connections may end at once.
    private func windUp(_ session: SessionID) {
        budget.perform(.departures) { [unowned self] _ in
            let rooms = table.rooms(of: session.slot, atMost: 512)
            for room in rooms { remove(session.slot, room) }
            if table.subscriptionCount(of: session.slot) > 0 {
                windUp(session)
            } else {
                table.close(session)
                closing.remove(session)
            }
            return 2 * rooms.count
        }
    }

    package func perform(_ share: WorkBudget.Share, _ job: @escaping WorkBudget.Job) { budget.perform(share, job) }

    package var sessionCount: Int { table.openSessions }
    package var roomCount: Int { table.roomCount }

    /// The slots of the sessions that get `.broadcast`.
    package func liveSubscribers(of room: HubRoomID) -> [UInt32] { table[room].live }
    package func roomName(of room: HubRoomID) -> RoomName { table[room].name }
    package func policy(of room: HubRoomID) -> NamespacePolicy { table[room].policy }
    package func policy(for room: RoomName) -> NamespacePolicy { settings.namespaces.policy(for: room) }
    /// Same as `policy(for:).deliveryClass.isLogged`, but does not copy the policy.
    package func stores(_ room: RoomName) -> Bool { settings.namespaces.deliveryClass(of: room).isLogged }

    // MARK: Publish

    /// True if clients should wait for the answer to one request before their next one is read.
    package var isBackedUp: Bool { backlog.isBackedUp(with: coming) }

    /// Answered by `.published`. `body` is an encoded `MessageBody`.
    package func publish(
        _ token: RequestToken,
        room: RoomName,
        body: ArraySlice<UInt8>,
        producer: ProducerStamp? = nil,
        idempotencyKey: ArraySlice<UInt8> = [],
        author: Author = .unknown
    ) {
        let policy = policy(for: room)
        guard policy.deliveryClass.isLogged else { return announce(token, room, stamped(body, policy)) }
        let command = PublishCommand(
            room: room,
            producer: producer,
            idempotencyKey: idempotencyKey,
            body: stamped(body, policy),
            author: supported(author)
        )
        send(command.encoded(), to: room, token)
    }

    /// No owner answers a best-effort message, so the hub does.
    private func announce(_ token: RequestToken, _ room: RoomName, _ body: ArraySlice<UInt8>) {
        guard !backlog.isOutOfMemory else { return directives.append(.published(token, .failure(.busy))) }
        let partition = settings.map.partition(of: room)
        ask(.announce(partition, room, body: body), partition)
        coming.bytes += body.count
        guard isBackedUp || !paced.isEmpty else { return directives.append(.published(token, .success(Hub.unstored))) }
        if paced.isEmpty { pacedUntil = now + Hub.pace }
        paced.append(token)
    }

    /// Like `publish`, but answered by `.received` with the number of subscribers that the message was sent to.
    package func publishCounted(_ token: RequestToken, room: RoomName, body: ArraySlice<UInt8>) {
        guard stores(room) else {
            let partition = settings.map.partition(of: room)
            let body = stamped(body, policy(for: room))
            ask(.announceCounted(hub: settings.shard, token, partition, room, body: body), partition)
            return
        }
        guard !settings.keyedRooms.contains(room) else { return directives.append(.received(token, .failure(.keyed))) }
        let command = PublishCommand(room: room, body: stamped(body, policy(for: room)))
        send(command.encoded(), to: room, token, isCounted: true)
    }

    // MARK: Orders

    /// Answered by `.published`.
    package func perform(_ token: RequestToken, _ operation: RoomOperation) {
        func refuse(_ error: RequestError) { directives.append(.published(token, .failure(error))) }
        guard acceptsOperations else { return refuse(.operationsUnsupported) }
        var operation = operation
        switch operation {
        // The room may have been a stored one when the message was scheduled.
        case .cancel: break
        case .clear(let room), .clearTable(let room): guard stores(room) else { return refuse(.notStored) }
        case .schedule(let room, var message, let delay):
            guard stores(room) else { return refuse(.notStored) }
            message.body = Array(stamped(message.body[...], policy(for: room)))
            message.author = supported(message.author)
            operation = .schedule(room, message, delay: delay)
        }
        send(operation.encoded(), to: operation.room, token)
    }

    /// Asks for a page of the room's scheduled messages. Answered by `.channels`.
    package func scheduled(_ token: RequestToken, room: RoomName, after place: SchedulePlace, limit: Int) {
        guard acceptsOperations else { return directives.append(.channels(token, .failure(.operationsUnsupported))) }
        channels(token, query: .scheduled(room.compacted(), after: place, limit: min(limit, SchedulePage.limitMax)))
    }

    // MARK: Tables

    /// Sets or removes a key of a room's table. Answered by `.published`.
    package func change(_ token: RequestToken, _ command: PublishCommand) {
        if let error = tableRefusal(command.room) { return directives.append(.published(token, .failure(error))) }
        var command = command
        command.author = supported(command.author)
        send(command.encoded(), to: command.room, token)
    }

    /// Answered by `.channels`.
    package func table(_ token: RequestToken, query: TableQuery) {
        if let error = tableRefusal(query.room) { return directives.append(.channels(token, .failure(error))) }
        guard query.limit > 1 else { return channels(token, query: .table(query)) }
        let partition = settings.map.partition(of: query.room)
        guard pages.add(token, query, partition) else { return directives.append(.channels(token, .failure(.busy))) }
        askForPage(partition)
    }

    private func askForPage(_ partition: PartitionID) {
        let number = nextToken()
        guard let query = pages.next(to: partition, number: number) else { return }
        ask(.channelQuery(hub: settings.shard, token: number, partition, .table(query)), partition)
    }

    private func answer(_ request: PageRequests.Request, _ number: UInt64, _ result: Result<ChannelReply, RequestError>)
    {
        var (askers, units) = (request.askers, 1)
        if case .success(.table(let page)) = result {
            units = WorkBudget.units(replying: page.publications)
        } else {
            // Those behind the request would otherwise wait for one timeout after the other.
            askers += pages.takeWaiting(for: request.partition)
        }
        for asker in askers {
            budget.perform(.replies) { [unowned self, units] _ in
                directives.append(.channels(asker, result))
                return units
            }
        }
        budget.perform(.replies) { [unowned self] _ in
            pages.finish(number)
            askForPage(request.partition)
            return 0
        }
    }

    private func tableRefusal(_ room: RoomName) -> RequestError? {
        acceptsOperations ? stores(room) ? nil : .notStored : .operationsUnsupported
    }

    /// Adds an event to the lifecycle room.
    package func report(_ visit: VisitChange, in room: RoomName) {
        let partition = settings.map.partition(of: room)
        ask(.lifecycle(partition, visit), partition)
    }

    package var acceptsOperations: Bool { supportsOperations && detour == nil }

    /// Sends a command to the log of the room's partition.
    private func send(_ command: [UInt8], to room: RoomName, _ token: RequestToken, isCounted: Bool = false) {
        let partition = settings.map.partition(of: room)
        coming = Backlog.Amount(commands: coming.commands + 1, bytes: coming.bytes + command.count)
        let request = RoomRequest.publish(
            hub: settings.shard,
            token,
            partition,
            command: command[...],
            deadline: now + settings.requestTimeout,
            isCounted: isCounted
        )
        ask(request, partition)
    }

    /// Adds the namespace's time to live to a body that has none.
    private func stamped(_ body: ArraySlice<UInt8>, _ policy: NamespacePolicy) -> ArraySlice<UInt8> {
        guard policy.messageTimeToLive > 0, MessageBody.timeToLive(of: body) == 0,
            var message = try? MessageBody(decoding: body)
        else { return body }
        message.timeToLive = policy.messageTimeToLive
        return message.encoded()[...]
    }
}
