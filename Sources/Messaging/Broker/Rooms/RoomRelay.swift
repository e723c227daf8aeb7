import DequeModule
import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms

/// The relay of a partition of rooms. It sends publishes to the owner, and passes the owner's messages to this node's
/// hubs.
///
/// `RelayedRooms` keeps the registrations of the rooms. This class keeps all requests to the owner, and repeats them
/// until they are answered.
final class RoomRelay: Relay {
    /// See `RoomRequest.offer`.
    struct Offer {
        let hub: Int
        let token: RequestToken
        let kind: RoomRequest.OfferKind
        let room: RoomName
        let body: ArraySlice<UInt8>
    }

    private enum Question {
        /// Registers a room. It is never repeated: `RelayedRooms` makes a new one.
        case registration(RoomName)
        case fetch(RoomRequest.Fetch, hub: Int)
        /// Answered when the owner has noted the room's number of subscribers. The number is read each time the request
        /// is sent, because an older one would overwrite what the owner has learned since.
        case counts(RoomName, hub: Int, token: UInt64)
        /// Answered when the owner has noted this node's patterns. If the request is repeated, it contains all patterns
        /// at that time.
        case patterns(hub: Int, token: UInt64)
        /// The same, after the owner may have lacked the prefixes. Their subscribers are told once it has them again.
        case prefixes
        case announce(hub: Int, RequestToken)
        /// The next owner gets only an inquiry about it.
        case offer(Offer)
        case channels(ChannelQuery, hub: Int, token: UInt64)
        /// Answered when everything sent before it has reached the owner. It travels as an empty list of subscriber
        /// counts, which owners of all versions acknowledge.
        case receipt

        var isRegistration: Bool { if case .registration = self { true } else { false } }
        /// Whether a `FetchReply` answers it.
        var isRead: Bool {
            switch self {
            case .registration, .fetch: true
            default: false
            }
        }
        /// Repeating the request would publish a second message.
        var isSentOnce: Bool {
            switch self {
            case .announce, .offer: true
            default: false
            }
        }
    }

    private var rooms: RelayedRooms!
    private var requests: OwnerRequests<Question>
    private var fetchQueue = FetchQueue()
    /// A local owner answers within the call that sends a request, which must not recurse.
    private var isSendingQueued = false
    private var patterns = NodePatterns()
    private var lastPublish: Instant
    /// What the hubs were last told. See `HubMessage.standing`.
    private var isServed = false
    private(set) var cursors: CursorRelay!
    /// Nil until a hub or the owner needs it.
    private var presence: PresenceRelay?
    /// Nil unless the lifecycle room is in this partition.
    private var lifecycle: LifecycleFeed?
    /// The hub number in requests that `lifecycle` makes.
    private static let ownHub = -1

    init(partition: PartitionID, context: ShardContext) {
        let relay = context.newRelayID()
        lastPublish = context.now
        requests = OwnerRequests(of: relay)
        super.init(partition: partition, relay: relay, context: context)
        rooms = RelayedRooms(self)
        cursors = CursorRelay(self)
        if let lifecycle = context.lifecycle, lifecycle.partition == partition { openLifecycle(lifecycle.room) }
    }

    // MARK: Owner

    override func ownerFound() {
        cursors.ownerFound()
        presence?.hangUp()
        for token in requests.tokens where requests[token]?.isRegistration == true { requests.remove(token) }
        // Registrations go first, because the owner only counts subscribers of registered rooms.
        rooms.registerAll()
        patterns.ownerChanged()
        if !patterns.isEmpty { send(.patternChanges(partition, token: 0, patterns.whole(at: now))) }
        failUnanswerableMessages()
        for (token, room) in unansweredOffers { send(.inquiry(partition, token: token, room)) }
        for token in requests.tokens {
            if let question = requests[token], !question.isRegistration, !question.isSentOnce { send(request: token) }
        }
        renewPrefixes()
    }

    /// Fails the messages that were sent to a former owner. Those that are still held will go to the next one.
    private func failUnanswerableMessages() {
        var unsent: Set<UInt64> = []
        for case .announceCounted(_, let token, _, _) in held { unsent.insert(token) }
        for token in requests.tokens where !unsent.contains(token) {
            if case .announce? = requests[token] { fail(token, .timeout) }
        }
    }

    /// The offers that have been sent to an owner, oldest first.
    private var unansweredOffers: [(token: UInt64, room: RoomName)] {
        var unsent: Set<UInt64> = []
        for message in held {
            switch message {
            case .offer(_, let token, _, _), .inquiry(_, let token, _): unsent.insert(token)
            default: break
            }
        }
        return requests.tokens.compactMap { token in
            guard case .offer(let offer)? = requests[token], !unsent.contains(token) else { return nil }
            return (token, offer.room)
        }
    }

    override func ownerLost() {
        presence?.hangUp()
        patterns.ownerChanged()
        rooms.ownerLost()
        failUnanswerableMessages()
        for token in requests.tokens {
            guard let question = requests[token], !question.isSentOnce else { continue }
            if question.isRegistration { requests.remove(token) } else { requests.noteUnsent(token) }
        }
    }

    override func settingsChanged() { rooms.settingsChanged() }

    override func degraded() {
        for (token, _) in unansweredOffers { fail(token, .timeout) }
        for message in takeHeld() {
            if case .announce(_, let room, let body) = message { _ = deliverHere(room, body) }
            guard case .announceCounted(_, let token, let room, let body) = message,
                case .announce(let hub, let request)? = requests[token]
            else { continue }
            requests.remove(token)
            context.notify(.received(request, .success(deliverHere(room, body))), to: hub)
        }
        presence?.degraded()
        cursors.releaseWaiters()
        rooms.degraded()
        for token in requests.tokens { fail(token, .noQuorum) }
        failQueuedFetches(.noQuorum, after: .zero)
    }

    /// Sends a message to the owner, if there is one.
    func send(_ message: PeerMessage) {
        if let owner { context.send(message, to: owner) }
    }

    override func tick() {
        super.tick()
        reportStanding()
        presence?.tick()
        if !fetchQueue.isEmpty {
            failQueuedFetches(.timeout, after: context.settings.requestTimeout)
            sendQueuedFetches()
        }
        guard !requests.isEmpty || rooms.hasWanted || !cursors.isEmpty || lifecycle != nil else { return }
        let tokens = requests.tokensNeedingCare(staleAfter: context.settings.resendAfter, at: now)
        if owner != nil {
            if lifecycle != nil { feedLifecycle() }
            retryStaleRequests(among: tokens)
            rooms.registerWanted()
            for token in tokens where !requests.isSent(token) { send(request: token) }
            cursors.sendIfDue()
        }
        requests.postpone(until: now + context.settings.requestTimeout)
        for token in tokens where requests.isOverdue(token, at: now) { fail(token, .timeout) }
    }

    private func reportStanding() {
        let isServedNow = owner == nil ? isServed && !isDegraded : !isOwnerSilent
        guard exchange(&isServed, with: isServedNow) != isServedNow else { return }
        for hub in 0..<context.settings.shards { context.notify(.standing(partition, isServed: isServed), to: hub) }
    }

    override var hasUnsaved: Bool { super.hasUnsaved || !cursors.isEmpty || lifecycle?.hasUnsaved == true }

    // MARK: Publishing

    func publish(
        _ command: consuming ArraySlice<UInt8>,
        hub: Int,
        token: RequestToken,
        deadline: Instant,
        isCounted: Bool
    ) {
        let largest = context.settings.largestRoomCommand
        guard command.count <= largest else { return fail(token, isCounted, .messageTooLarge(limit: largest), at: hub) }
        // No client could retry a departure, so it waits for an owner however long that takes.
        let isKept =
            token == .departure && context.acceptsWrites && !context.hub.inFlight.isFull
            && commandCount < context.settings.publishWindow
        if !isKept, let refusal = refusal(of: command, isPaced: isCounted) {
            context.counters.publishesRefused += 1
            return fail(token, isCounted, refusal, at: hub)
        }
        enqueue(
            CommandStream.Command(
                bytes: command,
                hub: hub,
                token: token,
                deadline: isKept ? .distantFuture : deadline,
                isCounted: isCounted && !isKept
            )
        )
    }

    @inline(__always)
    private func enqueue(_ command: consuming CommandStream.Command) {
        // The partition forgets idle relays after ten minutes. A new name avoids any dependence on what it still
        // remembers.
        if isStreamEmpty, now - lastPublish > .seconds(300) { renameStream() }
        lastPublish = now
        append(command)
    }

    private func isUrgent(_ room: RoomName) -> Bool { context.hub.shedder.priority(of: room) < .normal }

    override func isUrgent(_ command: ArraySlice<UInt8>) -> Bool {
        guard context.hub.shedder.isEnabled else { return false }
        let room = command.withUnsafeBytes { try? PublishCommand(decoding: $0, of: command).room }
        return room.map { isUrgent($0) } ?? false
    }

    override func freesSpace(_ command: ArraySlice<UInt8>) -> Bool { RoomOperation.onlyRemoves(command) }

    override func fail(_ command: CommandStream.Command, _ error: RequestError) {
        fail(command.token, command.isCounted, error, at: command.hub)
    }

    private func fail(_ token: RequestToken, _ isCounted: Bool, _ error: RequestError, at hub: Int) {
        context.notify(isCounted ? .received(token, .failure(error)) : .published(token, .failure(error)), to: hub)
    }

    func receive(_ results: PublishedResults) {
        guard id == results.relay else { return }
        noteProgress()
        var mayCallHub = context.mayCallHub
        for result in results.results {
            guard let (token, hub, isCounted) = decide(result.sequence) else { continue }
            if hub == RoomRelay.ownHub {
                lifecycle?.decided(token.command, result.outcome)
            } else if result.outcome.isRefusal {
                fail(token, isCounted, error(for: result.outcome), at: hub)
                mayCallHub = context.mayCallHub
            } else {
                switch (isCounted, mayCallHub && hub == context.settings.shard) {
                case (true, true): context.hub.noteReceived(token, .success(Int(result.receivers)))
                case (true, false): context.notify(.received(token, .success(Int(result.receivers))), to: hub)
                case (false, true): context.hub.notePublished(token, .success(result.outcome))
                case (false, false): context.notify(.published(token, .success(result.outcome)), to: hub)
                }
            }
        }
        removeDecided()
    }

    /// A command was refused because of a limit, which is counted, or because of earlier commands of its producer.
    private func error(for refusal: PublishOutcome) -> RequestError {
        switch refusal {
        case .noMemory(let growth):
            context.counters.publishesRefused += 1
            return .noMemory(growth)
        case .limitReached, .tableFull, .tooManyRoomsOfUser, .idempotencyFull: context.counters.publishesRefused += 1
        default: break
        }
        return .refused(refusal)
    }

    /// Sends a best-effort message, for which there is no answer.
    func announce(_ room: RoomName, _ body: ArraySlice<UInt8>) {
        guard !isDegraded else {
            _ = deliverHere(room, body)
            return
        }
        sendOnce(.announce(partition, room, body: body), isUrgent: isUrgent(room))
    }

    /// The owner, if it is on this shard and a message to it would overtake none. A request to it cannot get lost, so
    /// it need not be kept.
    var ownerHere: RoomOwner? {
        owner == context.settings.node && isClear ? context.replicas.roomOwner(serving: partition) : nil
    }

    func announceCounted(_ room: RoomName, _ body: ArraySlice<UInt8>, hub: Int, token: RequestToken) {
        if let ownerHere { return context.notify(.received(token, .success(ownerHere.announce(room, body))), to: hub) }
        guard !isDegraded else {
            return context.notify(.received(token, .success(deliverHere(room, body))), to: hub)
        }
        let request = requests.add(.announce(hub: hub, token), until: now + context.settings.requestTimeout)
        requests.noteSent(request, at: now)
        sendOnce(.announceCounted(partition, token: request, room, body: body))
    }

    /// Unlike a best-effort message, an offer fails without an owner, because the room may have to store it.
    func offer(_ offer: Offer) {
        guard !isDegraded else { return context.notify(.received(offer.token, .failure(.noQuorum)), to: offer.hub) }
        let token = requests.add(.offer(offer), until: now + context.settings.requestTimeout)
        requests.noteSent(token, at: now)
        if offer.kind == .inquiry {
            sendOnce(.inquiry(partition, token: token, offer.room))
        } else {
            sendOnce(.offer(partition, token: token, offer.room, body: offer.body))
        }
    }

    private func finish(_ offer: Offer, with answer: ChannelAnswer) {
        let result: Result<Int, RequestError>
        switch answer {
        case .wanted where offer.kind == .publish:
            let command = PlainMessage(room: offer.room, body: offer.body).command
            let deadline = now + context.settings.hub.requestTimeout
            return publish(command[...], hub: offer.hub, token: offer.token, deadline: deadline, isCounted: true)
        case .wanted: result = .failure(.notStored)
        case .received(let receivers): result = .success(receivers)
        // It is a plain channel, and the message may or may not have been passed on.
        case .noted, .channels: result = offer.kind == .publish ? .failure(.timeout) : .success(0)
        }
        context.notify(.received(offer.token, result), to: offer.hub)
    }

    /// If no owner appears that orders the messages, this node's own subscribers still get them. Returns their number.
    private func deliverHere(_ room: RoomName, _ body: ArraySlice<UInt8>) -> Int {
        let publications = [Publication(offset: 0, timestamp: context.wall, body: body)]
        rooms.forward(room, epoch: 0, publications)
        forwardToPatterns(room, epoch: 0, publications)
        let receivers = Int(rooms.subscribers(of: room))
        guard !patterns.isEmpty, !room.isHidden else { return receivers }
        return receivers + patterns.subscribers(matching: context.settings.channelNames.channel(of: room))
    }

    // MARK: Rooms

    func register(_ name: RoomName, hub: Int, count: Int32, needsPosition: Bool = false) {
        rooms.register(name, hub: hub, count: count, needsPosition: needsPosition)
    }

    func listen(to name: RoomName, hub: Int, count: Int32) { rooms.listen(to: name, hub: hub, count: count) }

    func unregister(_ name: RoomName, hub: Int, count: Int32) { rooms.unregister(name, hub: hub, count: count) }

    func newRegistrationToken() -> UInt64 { requests.newToken() }

    /// Keeps a registration that was sent until it is answered, cancelled or stale.
    func awaitRegistration(_ token: UInt64, of room: RoomName) {
        requests.keep(.registration(room), as: token, at: now)
    }

    func cancelRegistration(_ token: UInt64) { requests.remove(token) }

    func receive(_ name: RoomName, _ epoch: UInt64, _ publications: [Publication], from node: NodeID) {
        guard owner == node else { return }
        // Like Redis: subscribers of the channel come first, then those of matching patterns.
        rooms.receive(name, epoch, publications)
        forwardToPatterns(name, epoch: epoch, publications)
    }

    // MARK: Requests

    override func requestReceipt() { ask(.receipt) }

    func fetch(_ fetch: RoomRequest.Fetch, hub: Int) {
        guard requests.count + fetchQueue.count < context.settings.pendingFetches, !isDegraded else {
            let error = isDegraded ? RequestError.noQuorum : .busy
            return context.notify(.fetched(token: fetch.token, fetch.room, .failure(error)), to: hub)
        }
        if !fetchQueue.hold(fetch, hub: hub, inFlight: requests.count, at: now) { ask(fetch, hub: hub) }
    }

    private func sendQueuedFetches() {
        guard !fetchQueue.isEmpty, !isSendingQueued else { return }
        isSendingQueued = true
        while let row = fetchQueue.takeNext(inFlight: requests.count) { ask(row.fetch, hub: row.hub) }
        isSendingQueued = false
    }

    private func failQueuedFetches(_ error: RequestError, after timeout: Interval) {
        while let row = fetchQueue.take(stalledFor: timeout, at: now) {
            context.notify(.fetched(token: row.fetch.token, row.fetch.room, .failure(error)), to: row.hub)
        }
    }

    private func ask(_ fetch: RoomRequest.Fetch, hub: Int) { ask(.fetch(fetch, hub: hub), until: fetch.deadline) }

    private func request(for fetch: RoomRequest.Fetch, token: UInt64) -> FetchRequest {
        var request = FetchRequest(
            partition: partition,
            token: token,
            room: fetch.room,
            register: false,
            linearizable: fetch.linearizable,
            epoch: fetch.epoch,
            from: fetch.from,
            limit: fetch.limit,
            consumer: fetch.consumer
        )
        request.author = fetch.author
        request.foldOrder = fetch.foldOrder
        if context.featureLevel >= FeatureLevel.lastMessages { request.last = fetch.last }
        CursorStarts.announceSupport(in: &request)
        return request
    }

    /// Sends a request to the owner as soon as there is one, and repeats it until it is answered.
    private func ask(_ question: Question, until deadline: Instant? = nil) {
        let usual = now + context.settings.requestTimeout
        let sentAt: Instant? = owner == nil ? nil : now
        let token = requests.add(question, until: min(deadline ?? usual, usual), atMost: deadline, sentAt: sentAt)
        if let owner { send(question, token: token, to: owner) }
    }

    /// Sends a kept request if there is an owner.
    private func send(request token: UInt64) {
        guard let owner, let question = requests[token] else { return }
        requests.noteSent(token, at: now)
        send(question, token: token, to: owner)
    }

    /// An owner on this shard may answer within the call.
    private func send(_ question: Question, token: UInt64, to owner: NodeID) {
        switch question {
        case .fetch(let fetch, _): context.send(request(for: fetch, token: token), to: owner)
        case .counts(let name, _, _):
            let count = SubscriberCount(room: name, count: UInt32(clamping: rooms.subscribers(of: name)))
            context.send(.subscribers(partition, token: token, [count]), to: owner)
        case .receipt: context.send(.subscribers(partition, token: token, []), to: owner)
        case .patterns, .prefixes: send(.patternChanges(partition, token: token, patterns.whole(at: now)))
        case .registration, .announce, .offer: assertionFailure("it is sent only once")
        case .channels(let query, _, _): context.send(.channelQuery(partition, token: token, query), to: owner)
        }
    }

    /// Repeats requests that may have been lost with the owner's former term, or on the link.
    private func retryStaleRequests(among tokens: [UInt64]) {
        var hasTimedOut = false
        defer { if hasTimedOut { dropUnwantedMessages() } }
        for token in tokens where requests.isStale(token, after: context.settings.resendAfter, at: now) {
            switch requests[token] {
            case .registration(let room)?:
                requests.remove(token)
                rooms.registrationTimedOut(token, of: room)
            case .announce?, .offer?:
                // It is never repeated, and it or its answer may only be waiting for a full link.
                guard requests.isOverdue(token, at: now) else { continue }
                fail(token, .timeout)
                hasTimedOut = true
            default: requests.noteUnsent(token)
            }
        }
    }

    /// Clients that reconnect after a timeout would otherwise pile up messages in front of a full link.
    private func dropUnwantedMessages() {
        for message in takeHeld() {
            switch message {
            case .announceCounted(_, let token, _, _), .offer(_, let token, _, _), .inquiry(_, let token, _):
                if requests[token] != nil { sendOnce(message) }
            default: sendOnce(message)
            }
        }
    }

    func receive(_ reply: FetchReply, from node: NodeID) {
        guard owner == node else { return }
        if case .notOwner = reply.status, case .fetch? = requests[reply.token] {
            return requests.noteUnsent(reply.token)
        }
        // An owner on this shard answers a registration before it is kept.
        guard case .fetch(let fetch, let hub)? = requests.take(reply.token, if: { $0.isRead }) else {
            return rooms.registrationAnswered(by: reply)
        }
        if reply.status == .ok { rooms.noteEpoch(reply.head.epoch, of: reply.room) }
        let result: Result<FetchReply, RequestError> =
            switch reply.status {
            case .ok: .success(reply)
            case .tooManyCursors: .failure(.tooManyCursors)
            case .noMemory: .failure(.noMemory(.cursor))
            case .busy, .notOwner: .failure(.busy)
            }
        context.notify(.fetched(token: fetch.token, fetch.room, result), to: hub)
        guard reply.status == .ok else { return }
        requests.noteServed(reply.token)
        fetchQueue.noteAnswer(inFlight: requests.count, at: now)
        sendQueuedFetches()
    }

    /// Fails a request. Registrations are not failed; they wait for the next owner.
    private func fail(_ token: UInt64, _ error: RequestError) {
        guard let question = requests[token], !question.isRegistration else { return }
        requests.remove(token)
        switch question {
        case .registration: break
        case .receipt: endReceiptWait()
        case .fetch(let fetch, let hub):
            context.notify(.fetched(token: fetch.token, fetch.room, .failure(error)), to: hub)
        case .announce(let hub, let request): context.notify(.received(request, .failure(error)), to: hub)
        case .offer(let offer): context.notify(.received(offer.token, .failure(error)), to: offer.hub)
        case .channels(_, RoomRelay.ownHub, _): lifecycle?.read(nil)
        case .channels(_, let hub, let number):
            context.notify(.channelReply(token: number, partition, .failure(error)), to: hub)
        case .counts(_, let hub, let number), .patterns(let hub, let number):
            // There is no owner that counts. The subscription begins anyway, and is registered with the next owner.
            context.notify(.counted(token: number), to: hub)
            if case .patterns = question { renewPrefixes() }
        case .prefixes: renewPrefixes()
        }
    }

    // MARK: Subscribers and patterns

    var inheritedUsers: [(room: RoomName, user: PresenceMember)] { presence?.inheritedUsers ?? [] }

    var neededPresence: PresenceRelay {
        let made = presence ?? PresenceRelay(self)
        presence = made
        return made
    }

    /// Changes the number of subscribers by `delta`. With `token` 0, nobody waits until the owner has noted it.
    func count(_ name: RoomName, hub: Int, delta: Int32, token: UInt64) {
        guard rooms.changeSubscribers(of: name, by: delta) else {
            if token != 0 { context.notify(.counted(token: token), to: hub) }
            return
        }
        guard token != 0 else { return rooms.reportCount(name) }
        ask(.counts(name, hub: hub, token: token))
    }

    /// Takes a hub's new numbers of subscribers.
    func changePatterns(_ changes: [PatternCount], hub: Int, token: UInt64) {
        let question = Question.patterns(hub: hub, token: token)
        guard let told = patterns.change(changes, hub: hub) else { return ask(question) }
        let request = requests.add(question, until: now + context.settings.requestTimeout)
        requests.noteSent(request, at: now)
        send(.patternChanges(partition, token: request, told))
    }

    /// Without an owner, `ownerFound` does it.
    private func renewPrefixes() { if owner != nil, patterns.hasPrefixes { ask(.prefixes) } }

    private func forwardToPatterns(_ name: RoomName, epoch: UInt64, _ publications: [Publication]) {
        guard !patterns.isEmpty, !name.isHidden, !publications.isEmpty else { return }
        for hub in patterns.hubs(withPrefixOf: name) {
            context.notify(.prefix(.publications(name, epoch: epoch, publications)), to: hub)
        }
        guard patterns.hasGlobs else { return }
        for hub in patterns.hubs(matching: context.settings.channelNames.channel(of: name)) {
            context.notify(.patternPublications(name, publications), to: hub)
        }
    }

    /// - Parameter room: nil if the event concerns all prefixes.
    func receive(_ event: PrefixEvent, about room: RoomName?, from node: NodeID) {
        guard owner == node else { return }
        for hub in patterns.hubs(withPrefixOf: room) { context.notify(.prefix(event), to: hub) }
    }

    func ask(_ query: ChannelQuery, hub: Int, token: UInt64) {
        guard !isDegraded, requests.count < context.settings.pendingFetches else {
            let error: RequestError = isDegraded ? .noQuorum : .busy
            return context.notify(.channelReply(token: token, partition, .failure(error)), to: hub)
        }
        ask(.channels(query, hub: hub, token: token))
    }

    /// The owner's answer to a request about subscribers or channels.
    enum ChannelAnswer {
        case noted
        case received(Int)
        case wanted
        case channels(ChannelReply)
    }

    func receive(_ answer: ChannelAnswer, to token: UInt64, from node: NodeID) {
        guard owner == node else { return }
        switch (requests[token], answer) {
        case (.counts(_, let hub, let number)?, .noted), (.patterns(let hub, let number)?, .noted):
            context.notify(.counted(token: number), to: hub)
        case (.announce(let hub, let request)?, .received(let receivers)):
            context.notify(.received(request, .success(receivers)), to: hub)
        case (.offer(let offer)?, _): finish(offer, with: answer)
        case (.channels(_, RoomRelay.ownHub, _)?, .channels(.table(let page))): lifecycle?.read(page)
        case (.channels(_, let hub, let number)?, .channels(let reply)):
            context.notify(.channelReply(token: number, partition, .success(reply)), to: hub)
        case (.prefixes?, .noted): receive(.missed, about: nil, from: node)
        case (.receipt?, .noted): endReceiptWait()
        case (nil, .noted): return cursors.noteReceipt(token)
        default: return
        }
        requests.remove(token)
    }

    // MARK: Lifecycle

    func openLifecycle(_ room: RoomName) { if lifecycle == nil { lifecycle = LifecycleFeed(room, context.settings) } }

    /// Another shard may have taken the reload that brings the room before this one.
    func report(_ visit: VisitChange, in room: RoomName) {
        openLifecycle(room)
        lifecycle?.add(visit)
    }

    /// These commands never time out, so each of them is decided once however long the owner is away.
    private func feedLifecycle() {
        context.counters.visitsDropped = lifecycle?.dropped ?? 0
        if context.control.region?.role == .standby { lifecycle?.dropFinishedVisits() }
        guard context.hub.acceptsOperations, refusal(of: []) == nil else { return }
        let hub = RoomRelay.ownHub
        for request in lifecycle?.next(at: now) ?? [] {
            switch request {
            case .read(let query): ask(.channels(.table(query), hub: hub, token: 0))
            case .publish(let command, let number):
                let bytes = command.encoded()[...]
                let token = RequestToken(session: .node, command: number)
                enqueue(CommandStream.Command(bytes: bytes, hub: hub, token: token, deadline: .distantFuture))
            }
        }
    }
}
