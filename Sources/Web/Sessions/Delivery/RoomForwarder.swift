import ClientProtocol
import DequeModule
import Hubs
import JSON
import Primitives
import Rooms
import Tracing

/// A message that is being forwarded to an external receiver.
package struct ForwardedEvent: Sendable {
    let room: RoomName
    /// Unique within the room.
    package let id: [UInt8]
    package let offset: UInt64
    package let timestamp: Timestamp
    /// An object with the room, the id and the message.
    package let json: [UInt8]
    package var trace = TraceTags()
    /// What `json` was made from. Nil for the retry of a dead letter.
    var content: (message: OutgoingPublication, missed: UInt64)?

    /// The epoch in which the message was published, which no other room has. 0 for the retry of a dead letter.
    package var epoch: UInt64 { if case .stored(let epoch, _)? = content?.message.id { epoch } else { 0 } }

    package func isInSameRoom(as other: ForwardedEvent) -> Bool { room == other.room }
}

/// An external receiver of a room's messages, such as a webhook. Confined to the edge's thread.
package protocol EventReceiver: AnyObject {
    /// `done` is called once, with nil if all events were accepted and otherwise with the reason.
    func send(_ events: [ForwardedEvent], _ done: @escaping (ForwardFailure?) -> Void)
    /// The forwarder has stopped, and another may continue. No further request may start for the last events.
    func cancel()
}

extension EventReceiver { package func cancel() {} }

/// Forwards the messages of stored rooms to a receiver, in each room's order and at least once.
///
/// It is a named consumer of the room, like any client. Every node has a forwarder, but only the one on the room's
/// owner is active, and after a failover the next one resumes from the cursor. A message that fails all attempts
/// becomes a row in the forwarder's dead-letter room. Publishing a message without a row key to that room triggers a
/// retry of the dead letters.
///
/// For a prefix, each shard's forwarder sends the rooms that the shard owns. It subscribes to a limited number of them
/// at a time, and the others wait for their turn. The owner of the dead-letter room retries the dead letters.
package final class RoomForwarder {
    /// The offsets of a room's last message and of its stored cursor. Nil if this shard does not own the room.
    package typealias Progress = (RoomName) -> (last: UInt64, stored: UInt64)?

    package struct Settings {
        package let name: String
        /// Nil for a prefix, whose rooms are passed to `wake`.
        package let room: RoomName?
        /// If there are any, only messages whose member `event` is one of these are sent, and all changes.
        package let events: [String]
        /// If nil, a message is retried until it is accepted, and there is no dead-letter room.
        package let attempts: Int?
        /// Bytes of unsent messages that the room keeps even beyond its retention.
        package var backlogLimit: UInt64 = 0
        package var batchSize = 100
        /// Returns what is sent for a payload with its offset, or nil to leave the message out.
        var rewrite: (ArraySlice<UInt8>, UInt64) -> ArraySlice<UInt8>? = { payload, _ in payload }
        /// `rewrite` also gets the room's `Bookkeeping`.
        var takesBookkeeping = false
        /// The forwarder stops instead of taking a message whose offset does not pass this.
        var mayTake: (UInt64) -> Bool = { _ in true }

        package init(name: String, room: RoomName?, events: [String] = [], attempts: Int? = nil) {
            self.name = name
            self.room = room
            self.events = events
            self.attempts = attempts
        }

        /// Clients cannot name this cursor, because theirs have either no user or one that is not empty.
        package var consumer: [UInt8] { Array("webhook \(name)".utf8) + [ConsumerName.separator] }
    }

    /// A room that the forwarder is subscribed to.
    private final class Source {
        let name: RoomName
        let id: HubRoomID
        let epoch: UInt64
        /// The last offset that was queued or reported as missing.
        var taken: UInt64
        var acknowledged: UInt64 = 0
        var queued = 0
        var missed: UInt64 = 0
        var lastMessage: Instant
        var nextRenewal = Instant.zero
        /// Its turn is over. Further messages are read again in its next turn.
        var isLeaving = false
        /// What has been replaced among its queued messages.
        var erased: ErasedMessages?

        init(_ name: RoomName, _ result: Hubs.SubscribeResult, at now: Instant) {
            self.name = name
            id = result.room
            epoch = result.epoch
            taken = result.offset
            lastMessage = now
        }
    }

    /// A request to send the dead letters again.
    private struct Retry {
        /// Its offset in the dead-letter room. Later dead letters are not retried.
        let offset: UInt64
        /// The row key of the last dead letter that was retried.
        var after: [UInt8] = []
    }

    private enum Number: UInt64 {
        case room = 1
        case deadLetters = 2
        case deadLetterWrite = 3
    }

    private static let batchBytes = 256 << 10
    private static let restartPause = Interval.milliseconds(250)
    /// The number of a prefix's rooms that are read at a time, and of queued messages from each.
    private static let turn = (rooms: 64, window: UInt32(100))
    private static let idleTimeout = Interval.seconds(10)
    private static let deadLettersMax = 10_000
    /// A cursor that is not stored for days stops holding messages, because its webhook has probably been removed.
    private static let renewal = Interval.seconds(3600)
    package static let retry = MessageBody(payload: Array(#""retry""#.utf8)[...]).encoded()[...]

    package static let deadLetterPrefix = "$webhook:"

    package static func deadLetterRoom(of name: String) -> RoomName { RoomName(deadLetterPrefix + name) }

    package private(set) var settings: Settings
    /// Returns what has recently been erased in a room that this shard owns.
    package var erasedMessages: (RoomName) -> ErasedMessages? = { _ in nil }
    private let edge: ClientEdge
    private var receiver: any EventReceiver
    private let progress: Progress
    let warn: (String) -> Void
    private let deadLetterRoom: RoomName

    /// Nil while other nodes do the work.
    private var session: SessionID?
    private var isOwner = false
    private var sources: [HubRoomID: Source] = [:]
    /// The rooms of a prefix whose turn it is, including those whose subscriptions have yet to start.
    private var active: Set<RoomName> = []
    private var waiting: Deque<RoomName> = []
    /// The rooms that are active or waiting.
    private var awake: Set<RoomName> = []
    /// The messages that are not acknowledged. Those that are not to be sent have no event.
    private var open: Deque<(source: Source, publication: Publication, event: ForwardedEvent?)> = []
    private var plan: RetryPlan
    /// The receiver has asked for no requests before this.
    /// Unlike the attempt count, it is not stored, so the room's next owner does not know of the pause.
    private var pausedUntil = Instant.zero
    /// A request to the receiver or the broker is in flight. There is only one at a time, to preserve order.
    private var isBusy = false
    private var nextStart = Instant.zero

    private var deadLetters: Source?
    /// The dead letter that is being written for the first open message.
    private var pendingLetter: (quote: DeadLetterQuote, reason: String)?
    private var retries: Deque<Retry> = []
    private var nextDeadLetterRead = Instant.zero
    /// Dead letters alternate with new messages, so that a busy room cannot starve them.
    private var isDeadLetterTurn = false

    /// - Parameter progress: only needed for a prefix.
    package init(
        _ settings: Settings,
        _ edge: ClientEdge,
        _ receiver: any EventReceiver,
        progress: @escaping Progress,
        warn: @escaping (String) -> Void
    ) {
        self.settings = settings
        self.edge = edge
        self.receiver = receiver
        self.progress = progress
        self.warn = warn
        deadLetterRoom = RoomForwarder.deadLetterRoom(of: settings.name)
        plan = RetryPlan(attempts: settings.attempts)
    }

    private var metrics: ForwarderMetrics {
        get { edge.metrics.forwarders[settings.name] ?? ForwarderMetrics() }
        set { edge.metrics.forwarders[settings.name] = newValue }
    }

    /// Continues with reloaded settings for the same rooms. A batch that has failed goes to the new receiver at once.
    package func adopt(_ new: Settings, _ receiver: any EventReceiver) {
        precondition(new.name == settings.name && new.room == settings.room, "other rooms need another forwarder")
        settings = new
        self.receiver = receiver
        plan = RetryPlan(attempts: new.attempts, failures: plan.failures)
        pausedUntil = .zero
    }

    /// Stops for good. The cursors stay, so that a forwarder of the same name continues from them.
    package func close() {
        stop()
        edge.metrics.forwarders[settings.name] = nil
    }

    /// The room whose owner retries dead letters.
    package var homeRoom: RoomName { settings.room ?? deadLetterRoom }

    /// The offset up to which it is done with its one room, since it began to read that.
    var settledOffset: UInt64 { sources.values.first?.acknowledged ?? 0 }

    /// Call it about every 10 ms.
    ///
    /// - Parameter isOwner: whether this shard owns `homeRoom`.
    package func tick(isOwner: Bool) {
        if isOwner != self.isOwner || active.contains(where: { progress($0) == nil }) { stop() }
        self.isOwner = isOwner
        if session == nil, isOwner || !waiting.isEmpty, nextStart <= edge.now { start() }
        guard let session else { return }
        hideErased()
        if settings.room == nil { rotateRooms(in: session) }
        for source in sortedSources(where: { $0.nextRenewal <= edge.now }) { storeCursor(of: source, .zero) }
        advance()
    }

    /// The order of a dictionary differs between processes, and a simulation has to be repeatable.
    private func sortedSources(where isChosen: (Source) -> Bool) -> [Source] {
        sources.values.filter(isChosen).sorted { $0.id < $1.id }
    }

    /// Records the current backlog in the metrics, and returns that of a room if it deserves a warning.
    /// Of a prefix, at most 1,000 rooms are counted.
    package func checkBacklog(_ backlog: (RoomName) -> ConsumerBacklog) -> ConsumerBacklog? {
        let rooms = settings.room.map { [$0] } ?? Array(active) + waiting.prefix(1000 - active.count)
        let backlogs = rooms.map(backlog)
        // Messages that are not to be sent also lie beyond the cursor until it is next stored.
        let isIdle = !sources.isEmpty && open.isEmpty && waiting.isEmpty
        metrics.backlogBytes = isIdle ? 0 : backlogs.reduce(0) { $0 + Int($1.bytes) }
        guard settings.backlogLimit > 0 else { return nil }
        // The cursor is stored once a second, so even a healthy receiver can exceed a very short retention.
        return backlogs.first { $0.bytes >= settings.backlogLimit / 10 || $0.exceedsRetention && plan.failures > 0 }
    }

    private func storeCursor(of source: Source, _ failures: FailedAttempts) {
        guard let session, edge.broker.storeCursor(session, source.id, failures: failures) else { return }
        source.nextRenewal = edge.now + (source.isLeaving && source.queued == 0 ? .seconds(1) : RoomForwarder.renewal)
        edge.noteBrokerCall()
    }

    private func start() {
        guard let opened = edge.broker.openSession() else { return }
        session = opened
        if let room = settings.room { subscribe(.room, to: room, in: opened) }
        if isOwner, settings.attempts != nil { subscribe(.deadLetters, to: deadLetterRoom, in: opened) }
    }

    private func subscribe(_ number: Number, to room: RoomName, window: UInt32 = 1024, in session: SessionID) {
        var options = SubscribeOptions(
            fromBeginning: true,
            ackWindow: window,
            consumer: settings.consumer,
            timeout: .endless
        )
        if number == .room { options.backlogLimit = settings.backlogLimit }
        edge.rooms.subscribe(token(number, session), RoomPass(exempt: .webhook, room), options: options)
        edge.noteBrokerCall()
    }

    private func stop() {
        guard let closed = session.take() else { return }
        receiver.cancel()
        edge.broker.closeSession(closed)
        edge.noteBrokerCall()
        waiting.prepend(contentsOf: active.sorted(by: RoomName.precedes))
        sources = [:]
        active = []
        open = []
        retries = []
        deadLetters = nil
        pendingLetter = nil
        (isBusy, nextStart) = (false, edge.now + RoomForwarder.restartPause)
        plan = RetryPlan(attempts: settings.attempts)
    }

    private func token(_ number: Number, _ session: SessionID) -> RequestToken {
        RequestToken(session: session, command: number.rawValue)
    }

    // MARK: The rooms of a prefix

    /// A room of the prefix may have unsent messages.
    package func wake(_ room: RoomName) {
        if awake.insert(room).inserted { waiting.append(room) }
    }

    private func rotateRooms(in session: SessionID) {
        for source in sortedSources(where: { $0.isLeaving && $0.queued == 0 }) {
            // Leaving before the cursor is stored would repeat messages in the room's next turn.
            guard let (last, stored) = progress(source.name), stored >= source.acknowledged else { continue }
            _ = edge.broker.unsubscribe(session, room: source.name)
            edge.noteBrokerCall()
            sources[source.id] = nil
            active.remove(source.name)
            awake.remove(source.name)
            if last > source.taken { wake(source.name) }
        }
        for _ in active.count..<RoomForwarder.turn.rooms {
            guard let room = waiting.popFirst() else { break }
            if progress(room) == nil {
                awake.remove(room)
            } else {
                active.insert(room)
                subscribe(.room, to: room, window: RoomForwarder.turn.window, in: session)
            }
        }
        for source in sources.values where !source.isLeaving {
            source.isLeaving = !waiting.isEmpty || source.lastMessage + RoomForwarder.idleTimeout <= edge.now
            if source.isLeaving, source.queued == 0 { source.nextRenewal = .zero }
        }
    }

    // MARK: The broker

    /// Handles the directives that are addressed to this forwarder, and ignores the rest.
    package func handle(_ directives: [EdgeDirective]) {
        for directive in directives {
            guard let session else { return }
            switch directive {
            case .subscribed(let token, let room, .success(let result)) where token.session == session:
                subscribed(to: room, result)
            case .subscribed(let token, let room, .failure(let error)) where token.session == session:
                warn("cannot read \(room): \(error.clientError.message)")
                stop()
            case .publications(session, let room, let publications): take(publications, in: room)
            case .gap(session, let room, let gap): note(gap, in: room)
            case .resubscribe(session, _): stop()
            case .published(let token, let result) where token.session == session: deadLetterWasWritten(result)
            case .channels(let token, let result) where token.session == session: deadLetterWasRead(result)
            default: break
            }
        }
        advance()
    }

    private func subscribed(to room: RoomName, _ result: Hubs.SubscribeResult) {
        let source = Source(room, result, at: edge.now)
        if room == deadLetterRoom { deadLetters = source } else { sources[source.id] = source }
        // The owner has just renewed the cursor of a prefix's room if that was necessary.
        if settings.room == nil { source.nextRenewal = edge.now + RoomForwarder.renewal }
        if let gap = result.gap { note(gap, in: source.id) }
        take(result.publications, in: source.id)
        if let first = open.first, first.source === source, first.event != nil {
            plan = RetryPlan(attempts: settings.attempts, failures: result.failedAttempts)
        }
    }

    private func note(_ gap: Gap, in room: HubRoomID) {
        guard let source = sources[room], !source.isLeaving else { return }
        guard gap.to > 0 else {
            return warn("\(source.name) has a new epoch: if its data was restored, unsent messages may be lost")
        }
        source.taken = gap.to
        miss(gap.to + 1 - max(gap.from, 1), of: source, "see limits.webhook_backlog and the room's retention")
    }

    private func miss(_ count: UInt64, of source: Source, _ hint: String) {
        source.missed += count
        metrics.missed += count
        warn("messages of \(source.name) were gone before they could be sent: \(hint)")
    }

    private func take(_ publications: [Publication], in room: HubRoomID) {
        if let deadLetters, deadLetters.id == room {
            for publication in publications where MessageBody.key(of: publication.body) == nil {
                retries.append(Retry(offset: publication.offset))
            }
            deadLetters.taken = publications.last?.offset ?? deadLetters.taken
            return acknowledgeDeadLetters()
        }
        guard let source = sources[room], !source.isLeaving, let last = publications.last else { return }
        guard settings.mayTake(last.offset) else { return stop() }
        (source.taken, source.lastMessage) = (last.offset, edge.now)
        source.queued += publications.count
        source.erased = nil
        for publication in publications {
            var outgoing = OutgoingPublication(publication, epoch: source.epoch)
            let isHidden = publication.isBookkeeping && !settings.takesBookkeeping
            let data = !isHidden && isWanted(outgoing) ? settings.rewrite(outgoing.data, publication.offset) : nil
            guard let data, !publication.isStale(at: edge.wall) else {
                if data != nil { miss(1, of: source, "they had expired") }
                open.append((source, publication, nil))
                continue
            }
            outgoing.data = data
            open.append((source, publication, makeEvent(outgoing, in: source.name, missed: source.missed)))
            source.missed = 0
        }
    }

    private func makeEvent(_ message: OutgoingPublication, in room: RoomName, missed: UInt64) -> ForwardedEvent {
        let json = message.json(in: room.bytes, missed: missed)
        return ForwardedEvent(
            room: room,
            id: message.id?.text ?? [],
            offset: message.offset,
            timestamp: message.time,
            json: json,
            trace: edge.configuration.passesTraces ? TraceTags(tags: message.tags) : TraceTags(),
            content: (message, missed)
        )
    }

    /// Replaces the queued messages that have been erased with their markers.
    private func hideErased() {
        for source in sources.values where source.queued > 0 {
            guard let erased = erasedMessages(source.name), erased != source.erased else { continue }
            source.erased = erased
            for row in open.indices where open[row].source === source && erased.covers(open[row].publication) {
                let marker = open[row].publication.marker
                open[row].publication = marker
                guard let event = open[row].event else { continue }
                let outgoing = OutgoingPublication(marker, epoch: source.epoch)
                open[row].event = makeEvent(outgoing, in: source.name, missed: event.content?.missed ?? 0)
            }
        }
    }

    private func isWanted(_ publication: OutgoingPublication) -> Bool {
        // A change does not say which event its message had.
        guard !settings.events.isEmpty, publication.change == nil else { return true }
        guard publication.form == .json, let event = RoomForwarder.text(of: "event", in: publication.data) else {
            return false
        }
        return settings.events.contains(String(decoding: event, as: UTF8.self))
    }

    /// The value of a member of a JSON object, if it is a string.
    private static func text(of member: StaticString, in json: ArraySlice<UInt8>) -> [UInt8]? {
        json.withUnsafeBytes { raw in
            var scanner = JSONScanner(raw)
            guard (try? scanner.enterObject()) != nil else { return nil }
            while let name = try? scanner.nextMember(), let value = try? scanner.value() {
                if scanner.isText(name, member), value.kind == .string { return Array(scanner.text(value)) }
            }
            return nil
        }
    }

    private func acknowledge(_ source: Source, upTo offset: UInt64) {
        guard let session else { return }
        let position = Position(epoch: source.epoch, offset: offset)
        if (try? edge.broker.acknowledge(session, room: source.name, position: position)) != nil {
            source.acknowledged = offset
        }
        if source.isLeaving, source.queued == 0 { storeCursor(of: source, .zero) }
        edge.noteBrokerCall()
    }

    // MARK: Sending

    private func advance() {
        guard let session, !isBusy else { return }
        settle(events: 0)
        guard pausedUntil <= edge.now else { return }
        let retry = nextDeadLetterRead <= edge.now ? retries.first : nil
        if !open.isEmpty, plan.nextAttempt <= edge.now, retry == nil || !isDeadLetterTurn {
            isDeadLetterTurn = true
            return sendOpen(in: session)
        }
        guard let retry else { return }
        isBusy = true
        isDeadLetterTurn = false
        edge.rooms.table(
            token(.deadLetters, session),
            RoomPass(exempt: .webhook, deadLetterRoom),
            query: TableQuery(room: deadLetterRoom, after: retry.after, limit: 1)
        )
        edge.noteBrokerCall()
    }

    private func sendOpen(in session: SessionID) {
        hideErased()
        var events: [ForwardedEvent] = []
        var bytes = 0
        for case (_, _, let event?) in open {
            events.append(event)
            bytes += event.json.count
            if events.count == plan.batchSize ?? settings.batchSize || bytes >= RoomForwarder.batchBytes { break }
        }
        send(events, in: session) { [self] failure in
            guard let failure else { return settle(events: events.count) }
            guard failure.kind != .full else { return }
            let givesUp = plan.fail(failure.kind, count: events.count, at: edge.now)
            storeCursor(of: open[0].source, FailedAttempts(plan.failures, at: events[0].offset))
            if givesUp { writeDeadLetter(.plain, because: failure.reason, in: session) }
        }
    }

    private func send(_ events: [ForwardedEvent], in session: SessionID, _ then: @escaping (ForwardFailure?) -> Void) {
        isBusy = true
        receiver.send(events) { [weak self] failure in
            guard let self, self.session == session else { return }
            edge.readClocks()
            isBusy = false
            if let failure {
                pausedUntil = edge.now + failure.retryAfter
                if failure.kind != .full {
                    metrics.failures += 1
                    warn(failure.reason)
                }
            } else {
                metrics.delivered += UInt64(events.count)
            }
            then(failure)
            advance()
        }
    }

    /// Acknowledges the first `events` events, and the messages around them that are not to be sent.
    private func settle(events: Int) {
        if events > 0 { plan.finishBatch() }
        var left = events
        while let first = open.first, left > 0 || first.event == nil {
            open.removeFirst()
            first.source.queued -= 1
            if first.event != nil { left -= 1 }
            let continues = open.first.map { $0.source === first.source && (left > 0 || $0.event == nil) } ?? false
            if !continues { acknowledge(first.source, upTo: first.publication.offset) }
        }
    }

    // MARK: Dead letters

    /// Gives up on the first open message.
    private func writeDeadLetter(_ quote: DeadLetterQuote, because reason: String, in session: SessionID) {
        guard let (source, publication, event) = open.first, let event, let content = event.content else {
            return assertionFailure("the first open message is the event that has failed")
        }
        let json = quote.applied(to: content.message).json(in: source.name.bytes, missed: content.missed)
        var tags = Array(#"{"attempts":"\#(plan.failures)","reason":"#.utf8)
        JSONWriter.append(text: reason, to: &tags)
        var letter = MessageBody(payload: json[...], tags: (tags + [UInt8(ascii: "}")])[...])
        // Row keys sort in publish order. A dead letter that a previous owner has written is not written again.
        let time = String(event.timestamp)
        let offset = String(event.offset)
        var key = Array("\(time)-\(String(repeating: "0", count: 20 - offset.count))\(offset)".utf8)
        // The rooms of a prefix can have messages with the same time and offset.
        if settings.room == nil { key += [UInt8(ascii: "-")] + event.id }
        letter.key = key
        if edge.broker.acceptsOrigins {
            letter.origin = MessageOrigin(copying: publication, of: source.name, epoch: source.epoch)
        }
        pendingLetter = (quote, reason)
        isBusy = true
        let terms = TableTerms([.absent(key)], keysMax: RoomForwarder.deadLettersMax)
        let pass = RoomPass(exempt: .deadLetter, deadLetterRoom)
        edge.rooms.change(token(.deadLetterWrite, session), pass, PublishCommand(deadLetterRoom, letter, terms))
        edge.noteBrokerCall()
    }

    private func deadLetterWasWritten(_ result: Result<PublishOutcome, RequestError>) {
        isBusy = false
        let letter = pendingLetter.take()
        if case .failure(.messageTooLarge) = result, let letter, let fallback = letter.quote.fallback, let session {
            return writeDeadLetter(fallback, because: letter.reason, in: session)
        }
        if case .failure(let error) = result { return warn("no dead letter was written: \(error.clientError.message)") }
        metrics.deadLetters += 1
        settle(events: 1)
    }

    /// Each dead letter gets one more attempt, and is kept if that fails.
    private func deadLetterWasRead(_ result: Result<ChannelReply, RequestError>) {
        isBusy = false
        guard let session, case .success(.table(let page)) = result, let retry = retries.first else {
            nextDeadLetterRead = edge.now + RoomForwarder.restartPause
            return
        }
        guard let row = page.publications.first, let letter = try? MessageBody(decoding: row.body), let key = letter.key
        else {
            if let next = page.next { retries[0].after = next } else { retries.removeFirst() }
            return acknowledgeDeadLetters()
        }
        retries[0].after = key
        guard row.offset < retry.offset else { return }
        let event = ForwardedEvent(
            room: deadLetterRoom,
            id: RoomForwarder.text(of: "id", in: letter.payload) ?? key,
            offset: 0,
            timestamp: row.timestamp,
            json: Array(letter.payload)
        )
        guard settings.takesBookkeeping || !RoomForwarder.isBookkeeping(event.json) else {
            return removeDeadLetter(key)
        }
        send([event], in: session) { [self] failure in if failure == nil { removeDeadLetter(key) } }
    }

    /// Version 0.6.0 sent such events, and kept those that failed as dead letters.
    private static func isBookkeeping(_ event: [UInt8]) -> Bool {
        guard let members = try? JSONMembers(event), let key = members.text("key") else { return false }
        return Bookkeeping.includes(key: key, payload: members.valueText("data") ?? [])
    }

    private func removeDeadLetter(_ key: [UInt8]) {
        edge.rooms.change(
            .nobody,
            RoomPass(exempt: .deadLetter, deadLetterRoom),
            PublishCommand(deadLetterRoom, MessageBody(removing: key), TableTerms([.present(key)]))
        )
        edge.noteBrokerCall()
    }

    /// A retry request stays unacknowledged until it is complete, so that it survives a failover.
    private func acknowledgeDeadLetters() {
        guard let deadLetters else { return }
        acknowledge(deadLetters, upTo: retries.first.map { $0.offset - 1 } ?? deadLetters.taken)
    }
}
