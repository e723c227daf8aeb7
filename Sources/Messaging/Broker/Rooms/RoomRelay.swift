import DequeModule
import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms

/// The relay of a partition of rooms. It sends publishes to the owner, and passes the owner's messages to this node's
/// hubs.
///
/// Each room that any hub needs is registered with the owner once for the whole node. The relay knows the next offset
/// of the room. If it notices a hole, it asks the owner for the missing messages before it passes on any others.
final class RoomRelay: Relay {
    private struct Room {
        enum State: Equatable {
            /// The room has to be registered when there is an owner.
            case wanted
            /// The owner has not answered the request with this token. Messages that arrive before the answer are
            /// ignored.
            case registering(UInt64)
            case live
        }

        var hubs = ShardSet()
        /// The hubs that wait for the owner's answer.
        var waiting = ShardSet()
        var state = State.wanted
        var isStored: Bool
        /// The number of subscribers on all hubs.
        var subscribers: Int32 = 0
        /// 0 until the owner has answered.
        var epoch: UInt64 = 0
        /// The offset of the next message.
        var next: UInt64 = 0
        var formerEpochs: [HubMessage.FormerEpoch] = []
    }

    private enum Question {
        /// Registers a room, and asks for the messages since it was last live.
        case registration(FetchRequest)
        case fetch(FetchRequest, hub: Int, RoomRequest.Fetch)
        /// Answered when the owner has noted the room's number of subscribers. The number is read each time the request
        /// is sent, because an older one would overwrite what the owner has learned since.
        case counts(RoomName, hub: Int, token: UInt64)
        /// Answered when the owner has noted this node's patterns. If the request is repeated, it contains all patterns
        /// at that time.
        case patterns(hub: Int, token: UInt64)
        case announce(hub: Int, RequestToken)
        case channels(ChannelQuery, hub: Int, token: UInt64)
        /// Answered when everything sent before it has reached the owner. It travels as an empty list of subscriber
        /// counts, which owners of all versions acknowledge.
        case receipt

        var isRegistration: Bool { if case .registration = self { true } else { false } }
        /// Repeating the request would publish a second message.
        var isSentOnce: Bool { if case .announce = self { true } else { false } }
    }

    private var rooms: [RoomName: Room] = [:]
    /// The names of the rooms in order of registration, which iterations follow. Names of removed rooms stay until they
    /// are half of the list, so that a mass disconnect takes linear time.
    private var order: [RoomName] = []
    /// True if some room may be `.wanted`.
    private var hasWanted = false
    private var requests: OwnerRequests<Question>
    private var fetchQueue = FetchQueue()
    /// A local owner answers within the call that sends a request, which must not recurse.
    private var isSendingQueued = false
    private var patterns = NodePatterns()
    private var lastPublish: Instant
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
        cursors = CursorRelay(self)
        if let lifecycle = context.lifecycle, lifecycle.partition == partition { openLifecycle(lifecycle.room) }
    }

    // MARK: Owner

    override func ownerFound() {
        cursors.ownerFound()
        presence?.hangUp()
        for token in requests.tokens where requests[token]?.isRegistration == true { requests.remove(token) }
        // Registrations go first, because the owner only counts subscribers of registered rooms.
        for name in order { register(name) }
        patterns.ownerChanged()
        if !patterns.isEmpty { sendAllPatterns(token: 0) }
        failUnanswerableMessages()
        for token in requests.tokens {
            if let question = requests[token], !question.isRegistration, !question.isSentOnce { send(request: token) }
        }
    }

    /// Fails the messages that were sent to a former owner. Those that are still held will go to the next one.
    private func failUnanswerableMessages() {
        var unsent: Set<UInt64> = []
        for case .announceCounted(_, let token, _, _) in held { unsent.insert(token) }
        for token in requests.tokens where requests[token]?.isSentOnce == true && !unsent.contains(token) {
            fail(token, .timeout)
        }
    }

    override func ownerLost() {
        presence?.hangUp()
        patterns.ownerChanged()
        for name in order { rooms[name]?.state = .wanted }
        hasWanted = true
        failUnanswerableMessages()
        for token in requests.tokens {
            guard let question = requests[token], !question.isSentOnce else { continue }
            if question.isRegistration { requests.remove(token) } else { requests.noteUnsent(token) }
        }
    }

    override func settingsChanged() {
        for name in order where rooms[name] != nil { rooms[name]?.isStored = isStored(name) }
    }

    private func isStored(_ room: RoomName) -> Bool { context.shared.namespaces.deliveryClass(of: room).isLogged }

    override func degraded() {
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
        for name in order where rooms[name]?.isStored == false { answerWaiting(name) }
        for token in requests.tokens { fail(token, .noQuorum) }
        failQueuedFetches(.noQuorum, after: .zero)
    }

    private func send(_ message: PeerMessage) {
        if let owner { context.send(message, to: owner) }
    }

    override func tick() {
        super.tick()
        presence?.tick()
        if !fetchQueue.isEmpty {
            failQueuedFetches(.timeout, after: context.settings.requestTimeout)
            sendQueuedFetches()
        }
        guard !requests.isEmpty || hasWanted || !cursors.isEmpty || lifecycle != nil else { return }
        if owner != nil {
            if lifecycle != nil { feedLifecycle() }
            retryStaleRequests()
            registerWanted()
            for token in requests.tokens where !requests.isSent(token) { send(request: token) }
            cursors.sendIfDue()
        }
        requests.postpone(until: now + context.settings.requestTimeout)
        for token in requests.tokens where requests.isOverdue(token, at: now) { fail(token, .timeout) }
    }

    override var hasUnsaved: Bool { super.hasUnsaved || !cursors.isEmpty || lifecycle?.hasUnsaved == true }

    // MARK: Publishing

    func publish(
        _ command: ArraySlice<UInt8>,
        hub: Int,
        token: RequestToken,
        deadline: Instant,
        isCounted: Bool
    ) {
        let command = CommandStream.Command(
            bytes: command,
            hub: hub,
            token: token,
            deadline: deadline,
            isCounted: isCounted
        )
        let largest = context.settings.largestRoomCommand
        guard command.bytes.count <= largest else { return fail(command, .messageTooLarge(limit: largest)) }
        if token == .departure, context.acceptsWrites, !context.hub.inFlight.isFull,
            commandCount < context.settings.publishWindow
        {
            // No client could retry it, so it waits for an owner however long that takes.
            return enqueue(
                CommandStream.Command(bytes: command.bytes, hub: hub, token: token, deadline: .distantFuture)
            )
        }
        if let refusal = refusal(of: command.bytes, isPaced: isCounted) {
            context.counters.publishesRefused += 1
            return fail(command, refusal)
        }
        enqueue(command)
    }

    private func enqueue(_ command: CommandStream.Command) {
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
        context.notify(
            command.isCounted ? .received(command.token, .failure(error)) : .published(command.token, .failure(error)),
            to: command.hub
        )
    }

    func receive(_ results: PublishedResults) {
        guard id == results.relay else { return }
        noteProgress()
        for result in results.results {
            guard let (token, hub, isCounted) = decide(result.sequence) else { continue }
            guard hub != RoomRelay.ownHub else {
                lifecycle?.decided(token.command, result.outcome)
                continue
            }
            let answer: Result<PublishOutcome, RequestError>
            if !result.outcome.isRefusal {
                answer = .success(result.outcome)
            } else {
                // The command was refused because of a limit, or because of earlier commands of its producer.
                if [.limitReached, .tableFull, .tooManyRoomsOfUser].contains(result.outcome) {
                    context.counters.publishesRefused += 1
                }
                answer = .failure(.refused(result.outcome))
            }
            context.notify(
                isCounted
                    ? .received(token, answer.map { _ in Int(result.receivers) }) : .published(token, answer),
                to: hub
            )
        }
        removeDecided()
    }

    /// Sends a best-effort message, for which there is no answer.
    func announce(_ room: RoomName, _ body: ArraySlice<UInt8>) {
        guard !isDegraded else {
            _ = deliverHere(room, body)
            return
        }
        sendOnce(.announce(partition, room, body: body), isUrgent: isUrgent(room))
    }

    func announceCounted(_ room: RoomName, _ body: ArraySlice<UInt8>, hub: Int, token: RequestToken) {
        guard !isDegraded else {
            return context.notify(.received(token, .success(deliverHere(room, body))), to: hub)
        }
        let request = requests.add(.announce(hub: hub, token), until: now + context.settings.requestTimeout)
        requests.noteSent(request, at: now)
        sendOnce(.announceCounted(partition, token: request, room, body: body))
    }

    /// If no owner appears that orders the messages, this node's own subscribers still get them. Returns their number.
    private func deliverHere(_ room: RoomName, _ body: ArraySlice<UInt8>) -> Int {
        let publications = [Publication(offset: 0, timestamp: context.wall, body: body)]
        forward(room, epoch: 0, publications)
        forwardToPatterns(room, publications)
        var receivers = Int(rooms[room]?.subscribers ?? 0)
        guard !patterns.isEmpty, !room.isHidden else { return receivers }
        let channel = context.settings.channelNames.channel(of: room)
        for row in patterns.all where row.pattern.matches(channel) { receivers += Int(row.count) }
        return receivers
    }

    // MARK: Registering rooms

    func register(_ name: RoomName, hub: Int, count: Int32) {
        if rooms[name] == nil {
            rooms[name] = Room(isStored: isStored(name))
            order.append(name)
            hasWanted = true
        }
        rooms[name]?.hubs.insert(hub)
        rooms[name]?.waiting.insert(hub)
        rooms[name]?.subscribers += count
        guard let room = rooms[name] else { return }
        switch room.state {
        case .live:
            reportCount(name)
            answerWaiting(name)
        case .wanted where owner != nil: register(name)
        case .wanted where isDegraded && !room.isStored: answerWaiting(name)
        case .wanted, .registering: break
        }
    }

    func unregister(_ name: RoomName, hub: Int, count: Int32) {
        guard rooms[name] != nil else { return assertionFailure("a hub leaves a room that it is not in") }
        rooms[name]?.subscribers -= count
        rooms[name]?.hubs.remove(hub)
        rooms[name]?.waiting.remove(hub)
        guard rooms[name]?.hubs.isEmpty == true else { return reportCount(name) }
        if case .registering(let token) = rooms[name]?.state { requests.remove(token) }
        rooms[name] = nil
        compactOrder()
        send(.uninterested(partition, name))
    }

    private func compactOrder() {
        guard order.count > 2 * rooms.count + 16 else { return }
        var seen: Set<RoomName> = []
        order.removeAll { rooms[$0] == nil || !seen.insert($0).inserted }
    }

    /// Asks the owner for all later messages of the room, and for those since the room was last live here.
    private func register(_ name: RoomName) {
        // `order` also has rooms that no hub wants any more.
        guard let room = rooms[name] else { return }
        let request = FetchRequest(
            partition: partition,
            token: 0,
            room: name,
            register: true,
            epoch: room.epoch,
            from: room.epoch != 0 ? room.next : 0,
            limit: UInt32(context.settings.historyLimit),
            subscribers: UInt32(clamping: room.subscribers)
        )
        let token = requests.add(.registration(request), until: .distantFuture)
        rooms[name]?.state = .registering(token)
        send(request: token)
    }

    /// Registers the room again at the next tick.
    private func want(_ name: RoomName) {
        rooms[name]?.state = .wanted
        hasWanted = true
    }

    private func registerWanted() {
        guard hasWanted else { return }
        hasWanted = false
        for name in order where rooms[name]?.state == .wanted {
            register(name)
            if rooms[name]?.state == .wanted { hasWanted = true }
        }
    }

    private func answerWaiting(_ name: RoomName) {
        guard let room = rooms[name], !room.waiting.isEmpty else { return }
        rooms[name]?.waiting = ShardSet()
        let head = RoomHead(epoch: room.epoch, first: 0, next: room.next)
        notify(.registered(name, head: head, live: true, former: room.formerEpochs), hubs: room.waiting)
    }

    private func notify(_ message: HubMessage, hubs: ShardSet) {
        for hub in hubs { context.notify(message, to: hub) }
    }

    // MARK: Messages of rooms

    func receive(_ name: RoomName, _ epoch: UInt64, _ publications: [Publication], from node: NodeID) {
        guard owner == node else { return }
        // Like Redis: subscribers of the channel come first, then those of matching patterns.
        defer { forwardToPatterns(name, publications) }
        guard let room = rooms[name] else { return }
        // Nodes do not learn at the same instant that a room's class has changed. So the message counts, not the class.
        guard epoch != 0 else { return forward(name, epoch: 0, publications) }
        guard room.state == .live else { return }
        // An empty list means that the owner shed messages because its link was saturated, or that the room's
        // durable stream has changed.
        guard let first = publications.first, let last = publications.last else { return register(name) }
        if epoch == room.epoch, first.offset == room.next, last.offset &- first.offset == publications.count - 1 {
            rooms[name]?.next = last.offset + 1
            forward(name, epoch: epoch, publications)
        } else if epoch != room.epoch || max(first.offset, last.offset) >= room.next {
            // There is a hole in the offsets. The owner's log has the missing messages, whatever the reason.
            context.counters.gapsRepaired += 1
            register(name)
        }
    }

    private func forward(_ name: RoomName, epoch: UInt64, _ publications: [Publication]) {
        guard let room = rooms[name], !publications.isEmpty else { return }
        context.counters.broadcasts += UInt64(publications.count)
        notify(.publications(name, epoch: epoch, publications), hubs: room.hubs)
    }

    private func registered(_ reply: FetchReply, _ room: Room) {
        let name = reply.room
        rooms[name]?.formerEpochs = reply.continuedEpochs.map {
            HubMessage.FormerEpoch(epoch: $0.epoch, end: $0.offset)
        }
        if !room.isStored, room.epoch != 0, room.epoch != reply.head.epoch {
            // Nobody has a position in such a room. If its new history has messages, all of them are delivered.
            rooms[name]?.epoch = reply.head.epoch
            rooms[name]?.next = reply.head.first
            notify(.resumed(name, epoch: reply.head.epoch, next: reply.head.first), hubs: room.hubs)
            if reply.head.first < reply.head.next { return register(name) }
        } else if room.epoch == 0 || room.epoch != reply.head.epoch {
            rooms[name]?.epoch = reply.head.epoch
            rooms[name]?.next = reply.head.next
            if room.epoch != 0 { notify(resetNotice(for: room, reply), hubs: room.hubs) }
            if !room.isStored {
                notify(.resumed(name, epoch: reply.head.epoch, next: reply.head.next), hubs: room.hubs)
            }
        } else if reply.head.next < room.next {
            // This owner has not applied all the messages that were already seen here.
            return want(name)
        } else {
            var next = max(room.next, min(reply.head.first, reply.head.next))
            notify(.resumed(name, epoch: room.epoch, next: next), hubs: room.hubs)
            let publications = reply.publications.filter { $0.offset >= next }
            if let last = publications.last { next = last.offset + 1 }
            rooms[name]?.next = next
            forward(name, epoch: room.epoch, publications)
            // The messages did not fit into one reply.
            if next < reply.head.next { return register(name) }
        }
        rooms[name]?.state = .live
        answerWaiting(name)
    }

    /// With two regions, rooms begin new epochs under their subscribers: at a forced promotion, and when the primary,
    /// which does not know the standby's subscribers, deletes rooms.
    private func resetNotice(for room: Room, _ reply: FetchReply) -> HubMessage {
        guard context.control.region != nil else { return .roomReset(reply.room) }
        let position = Position(epoch: reply.head.epoch, offset: reply.lineage.end(of: room.epoch))
        return .roomRestarted(reply.room, newAfter: position)
    }

    // MARK: Requests

    override func requestReceipt() { ask(.receipt) }

    func fetch(_ fetch: RoomRequest.Fetch, hub: Int) {
        guard requests.count + fetchQueue.count < context.settings.pendingFetches, !isDegraded else {
            let error = isDegraded ? RequestError.noQuorum : .busy
            return context.notify(.fetched(token: fetch.token, fetch.room, .failure(error)), to: hub)
        }
        if !fetchQueue.hold(fetch, hub: hub, inFlight: requests.count, at: now) { send(fetch, hub: hub) }
    }

    private func sendQueuedFetches() {
        guard !isSendingQueued else { return }
        isSendingQueued = true
        while let row = fetchQueue.takeNext(inFlight: requests.count) { send(row.fetch, hub: row.hub) }
        isSendingQueued = false
    }

    private func failQueuedFetches(_ error: RequestError, after timeout: Interval) {
        while let row = fetchQueue.take(stalledFor: timeout, at: now) {
            context.notify(.fetched(token: row.fetch.token, row.fetch.room, .failure(error)), to: row.hub)
        }
    }

    private func send(_ fetch: RoomRequest.Fetch, hub: Int) {
        var request = FetchRequest(
            partition: partition,
            token: 0,
            room: fetch.room,
            register: false,
            linearizable: fetch.linearizable,
            epoch: fetch.epoch,
            from: fetch.from,
            limit: fetch.limit,
            consumer: cursors.known(fetch.consumer)
        )
        (request.author, request.foldOrder) = (fetch.author, fetch.foldOrder)
        CursorStarts.announceSupport(in: &request)
        ask(.fetch(request, hub: hub, fetch), until: fetch.deadline)
    }

    /// Sends a request to the owner as soon as there is one, and repeats it until it is answered.
    private func ask(_ question: Question, until deadline: Instant? = nil) {
        let usual = now + context.settings.requestTimeout
        send(request: requests.add(question, until: min(deadline ?? usual, usual), atMost: deadline))
    }

    private func send(request token: UInt64) {
        guard let owner, let question = requests[token] else { return }
        requests.noteSent(token, at: now)
        switch question {
        case .registration(var request), .fetch(var request, _, _):
            request.token = token
            context.send(.fetch(request), to: owner)
        case .counts(let name, _, _):
            let count = SubscriberCount(room: name, count: UInt32(clamping: rooms[name]?.subscribers ?? 0))
            context.send(.subscribers(partition, token: token, [count]), to: owner)
        case .receipt: context.send(.subscribers(partition, token: token, []), to: owner)
        case .patterns: sendAllPatterns(token: token)
        case .announce: assertionFailure("a message is sent only once")
        case .channels(let query, _, _): context.send(.channelQuery(partition, token: token, query), to: owner)
        }
    }

    /// Repeats requests that may have been lost with the owner's former term, or on the link.
    private func retryStaleRequests() {
        var hasTimedOut = false
        defer { if hasTimedOut { dropUnwantedMessages() } }
        for token in requests.tokens
        where requests.isStale(token, after: context.settings.resendAfter, at: now) {
            switch requests[token] {
            case .registration(let request)?:
                requests.remove(token)
                if rooms[request.room]?.state == .registering(token) { want(request.room) }
            case .announce?:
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
            if case .announceCounted(_, let token, _, _) = message, requests[token] == nil { continue }
            sendOnce(message)
        }
    }

    func receive(_ reply: FetchReply, from node: NodeID) {
        guard owner == node else { return }
        switch requests[reply.token] {
        case .registration?:
            requests.remove(reply.token)
            guard let room = rooms[reply.room], room.state == .registering(reply.token) else { return }
            if reply.status == .ok { registered(reply, room) } else { want(reply.room) }
        case .fetch(_, let hub, let fetch)?:
            if case .notOwner = reply.status { return requests.noteUnsent(reply.token) }
            requests.remove(reply.token)
            // Hubs wait for the room's reset after such a reply, and there may be no message that would cause it.
            if reply.status == .ok, let room = rooms[reply.room], room.state == .live, room.epoch != reply.head.epoch {
                want(reply.room)
            }
            let result: Result<FetchReply, RequestError> =
                switch reply.status {
                case .ok: .success(reply)
                case .tooManyCursors: .failure(.tooManyCursors)
                case .busy, .notOwner: .failure(.busy)
                }
            context.notify(.fetched(token: fetch.token, fetch.room, result), to: hub)
            guard reply.status == .ok else { return }
            requests.noteServed(reply.token)
            fetchQueue.noteAnswer(inFlight: requests.count, at: now)
            sendQueuedFetches()
        default: break
        }
    }

    /// Fails a request. Registrations are not failed; they wait for the next owner.
    private func fail(_ token: UInt64, _ error: RequestError) {
        guard let question = requests[token], !question.isRegistration else { return }
        requests.remove(token)
        switch question {
        case .registration: break
        case .receipt: endReceiptWait()
        case .fetch(_, let hub, let fetch):
            context.notify(.fetched(token: fetch.token, fetch.room, .failure(error)), to: hub)
        case .announce(let hub, let request): context.notify(.received(request, .failure(error)), to: hub)
        case .channels(_, RoomRelay.ownHub, _): lifecycle?.read(nil)
        case .channels(_, let hub, let number):
            context.notify(.channelReply(token: number, partition, .failure(error)), to: hub)
        case .counts(_, let hub, let number), .patterns(let hub, let number):
            // There is no owner that counts. The subscription begins anyway, and is registered with the next owner.
            context.notify(.counted(token: number), to: hub)
        }
    }

    // MARK: Subscribers and patterns

    var neededPresence: PresenceRelay {
        let made = presence ?? PresenceRelay(self)
        presence = made
        return made
    }

    /// Changes the number of subscribers by `delta`. With `token` 0, nobody waits until the owner has noted it.
    func count(_ name: RoomName, hub: Int, delta: Int32, token: UInt64) {
        guard rooms[name] != nil else {
            if token != 0 { context.notify(.counted(token: token), to: hub) }
            return
        }
        rooms[name]?.subscribers += delta
        guard token != 0 else { return reportCount(name) }
        ask(.counts(name, hub: hub, token: token))
    }

    private func reportCount(_ name: RoomName) {
        guard let room = rooms[name] else { return }
        let count = SubscriberCount(room: name, count: UInt32(clamping: room.subscribers))
        send(.subscribers(partition, token: 0, [count]))
    }

    /// Takes a hub's new numbers of subscribers.
    func changePatterns(_ changes: [PatternCount], hub: Int, token: UInt64) {
        let question = Question.patterns(hub: hub, token: token)
        guard let told = patterns.change(changes, hub: hub) else { return ask(question) }
        let request = requests.add(question, until: now + context.settings.requestTimeout)
        requests.noteSent(request, at: now)
        send(.patternChanges(partition, token: request, told))
    }

    private func sendAllPatterns(token: UInt64) {
        // Older owners know no other message.
        guard context.control.featureLevel >= FeatureLevel.patternDeltas else {
            return send(.patterns(partition, token: token, patterns.all))
        }
        send(.patternChanges(partition, token: token, patterns.whole(at: now)))
    }

    private func forwardToPatterns(_ name: RoomName, _ publications: [Publication]) {
        guard !patterns.isEmpty, !name.isHidden, !publications.isEmpty else { return }
        let channel = context.settings.channelNames.channel(of: name)
        for hub in patterns.hubs(matching: channel) {
            context.notify(.patternPublications(name, publications), to: hub)
        }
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
        case channels(ChannelReply)
    }

    func receive(_ answer: ChannelAnswer, to token: UInt64, from node: NodeID) {
        guard owner == node else { return }
        switch (requests[token], answer) {
        case (.counts(_, let hub, let number)?, .noted), (.patterns(let hub, let number)?, .noted):
            context.notify(.counted(token: number), to: hub)
        case (.announce(let hub, let request)?, .received(let receivers)):
            context.notify(.received(request, .success(receivers)), to: hub)
        case (.channels(_, RoomRelay.ownHub, _)?, .channels(.table(let page))): lifecycle?.read(page)
        case (.channels(_, let hub, let number)?, .channels(let reply)):
            context.notify(.channelReply(token: number, partition, .success(reply)), to: hub)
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
                let (bytes, token) = (command.encoded()[...], RequestToken(session: .node, command: number))
                enqueue(CommandStream.Command(bytes: bytes, hub: hub, token: token, deadline: .distantFuture))
            }
        }
    }

}
