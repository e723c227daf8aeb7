import ClientProtocol
import DequeModule
import Hubs
import Primitives
import Rooms

/// A message that is being forwarded to an external receiver.
package struct ForwardedEvent: Sendable {
    /// Unique within the room.
    package let id: [UInt8]
    package let offset: UInt64
    package let timestamp: Timestamp
    /// An object with the room, the id and the message.
    package let json: [UInt8]
}

/// An external receiver of a room's messages, such as a webhook. Confined to the edge's thread.
package protocol EventReceiver: AnyObject {
    /// `done` is called once, with nil if all events were accepted and otherwise with the reason.
    func send(_ events: [ForwardedEvent], _ done: @escaping (String?) -> Void)
}

/// Forwards the messages of a stored room to a receiver, in order and at least once.
///
/// It is a named consumer of the room, like any client. Every node has a forwarder, but only the one on the room's
/// owner is active, and after a failover the next one resumes from the cursor. A message that fails all attempts
/// becomes a row in the forwarder's dead-letter room. Publishing a message without a row key to that room triggers a
/// retry of the dead letters.
package final class RoomForwarder {
    package struct Settings: Sendable {
        package let name: String
        package let room: RoomName
        /// If there are any, only messages whose member `event` is one of these are sent.
        package let events: [String]
        /// If nil, a message is retried until it is accepted, and there is no dead-letter room.
        package let attempts: Int?
        /// Bytes of unsent messages that the room keeps even beyond its retention.
        package var backlogLimit: UInt64 = 0

        package init(name: String, room: RoomName, events: [String] = [], attempts: Int? = nil) {
            self.name = name
            self.room = room
            self.events = events
            self.attempts = attempts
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

    private static let batch = (count: 100, bytes: 256 << 10)
    private static let firstPause = Interval.milliseconds(250)
    private static let longestPause = Interval.seconds(30)
    private static let deadLettersMax = 10_000
    /// A cursor that is not stored for days stops holding messages, because its webhook has probably been removed.
    private static let renewal = Interval.seconds(3600)
    static let retry = MessageBody(payload: Array(#""retry""#.utf8)[...]).encoded()[...]

    package static func deadLetterRoom(of name: String) -> RoomName { RoomName("$webhook:" + name) }

    package let settings: Settings
    private let edge: ClientEdge
    private let receiver: any EventReceiver
    private let warn: (String) -> Void
    private let deadLetterRoom: RoomName

    /// Nil while another node does the work.
    private var session: SessionID?
    private var subscriptions: [Number: Hubs.SubscribeResult] = [:]
    /// The messages that are not acknowledged. Those that are not to be sent have no event.
    private var open: Deque<(offset: UInt64, event: ForwardedEvent?)> = []
    private var missed: UInt64 = 0
    private var retries: Deque<Retry> = []
    private var lastDeadLetter: UInt64 = 0
    /// A request to the receiver or the broker is in flight. There is only one at a time, to preserve order.
    private var isBusy = false
    /// How often the first unacknowledged message has failed.
    private var failures = 0
    /// The messages up to this offset failed as a batch. They are retried one by one to isolate the bad one.
    private var suspectsUpTo: UInt64 = 0
    private var nextAttempt = Instant.zero
    private var nextDeadLetterRead = Instant.zero
    private var nextRenewal = Instant.zero
    private var backlogBytes = 0
    /// Dead letters alternate with new messages, so that a busy room cannot starve them.
    private var isDeadLetterTurn = false

    package init(
        _ settings: Settings,
        _ edge: ClientEdge,
        _ receiver: any EventReceiver,
        warn: @escaping (String) -> Void
    ) {
        self.settings = settings
        self.edge = edge
        self.receiver = receiver
        self.warn = warn
        deadLetterRoom = RoomForwarder.deadLetterRoom(of: settings.name)
    }

    /// Call it about every 10 ms.
    package func tick(isOwner: Bool) {
        if !isOwner { stop() } else if session == nil, nextAttempt <= edge.now { start() }
        if nextRenewal <= edge.now { storeCursor(.zero) }
        advance()
    }

    /// Clients cannot name this cursor, because theirs have either no user or one that is not empty.
    package var consumer: [UInt8] { Array("webhook \(settings.name)".utf8) + [ConsumerName.separator] }

    /// Records the current backlog in the metrics, and returns whether it deserves a warning.
    package func note(_ backlog: ConsumerBacklog) -> Bool {
        edge.metrics.forwardBacklogBytes += Int(backlog.bytes) - backlogBytes
        backlogBytes = Int(backlog.bytes)
        // The cursor is stored once a second, so even a healthy receiver can exceed a very short retention.
        return settings.backlogLimit > 0
            && (backlog.bytes >= settings.backlogLimit / 10 || backlog.exceedsRetention && failures > 0)
    }

    private func storeCursor(_ failures: FailedAttempts) {
        guard let session, let room = subscriptions[.room]?.room,
            edge.broker.storeCursor(session, room, failures: failures)
        else { return }
        nextRenewal = edge.now + RoomForwarder.renewal
        edge.calledBroker()
    }

    private func start() {
        guard let opened = edge.broker.openSession() else { return }
        session = opened
        let options = SubscribeOptions(fromBeginning: true, ackWindow: 1024, consumer: consumer, timeout: .endless)
        var holding = options
        holding.backlogLimit = settings.backlogLimit
        edge.broker.subscribe(token(.room, opened), room: settings.room, options: holding)
        if settings.attempts != nil {
            edge.broker.subscribe(token(.deadLetters, opened), room: deadLetterRoom, options: options)
        }
        edge.calledBroker()
    }

    private func stop() {
        guard let closed = session.take() else { return }
        edge.broker.closeSession(closed)
        edge.calledBroker()
        (subscriptions, open, retries, missed, lastDeadLetter) = ([:], [], [], 0, 0)
        (isBusy, failures, suspectsUpTo, nextAttempt) = (false, 0, 0, edge.now + RoomForwarder.firstPause)
    }

    private func token(_ number: Number, _ session: SessionID) -> RequestToken {
        RequestToken(session: session, command: number.rawValue)
    }

    // MARK: The broker

    /// Handles the directives that are addressed to this forwarder, and ignores the rest.
    package func handle(_ directives: [EdgeDirective]) {
        for directive in directives {
            guard let session else { return }
            switch directive {
            case .subscribed(let token, _, .success(let result)) where token.session == session:
                subscriptions[Number(rawValue: token.command) ?? .room] = result
                if token.command == Number.room.rawValue {
                    (failures, nextRenewal) = (result.failedAttempts, .zero)
                    if failures > 0 { suspectsUpTo = result.offset + 1 }
                }
                if let gap = result.gap { note(gap, in: result.room) }
                take(result.publications, in: result.room)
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

    private func note(_ gap: Gap, in room: HubRoomID) {
        guard room == subscriptions[.room]?.room else { return }
        guard gap.to > 0 else {
            return warn("\(settings.room) has a new epoch: if its data was restored, unsent messages may be lost")
        }
        miss(gap.to + 1 - max(gap.from, 1), "see limits.webhook_backlog and the room's retention")
    }

    private func miss(_ count: UInt64, _ hint: String) {
        missed += count
        edge.metrics.forwardsMissed += count
        warn("messages of \(settings.room) were gone before they could be sent: \(hint)")
    }

    private func take(_ publications: [Publication], in room: HubRoomID) {
        guard let source = subscriptions[.room], source.room == room else {
            for publication in publications where MessageBody.key(of: publication.body) == nil {
                retries.append(Retry(offset: publication.offset))
            }
            lastDeadLetter = publications.last?.offset ?? lastDeadLetter
            return acknowledgeDeadLetters()
        }
        for publication in publications {
            let outgoing = edge.dispatcher.outgoing(publication, epoch: source.epoch)
            let isWanted = isWanted(outgoing)
            guard isWanted, !publication.isStale(at: edge.wall) else {
                if isWanted { miss(1, "they had expired") }
                open.append((publication.offset, nil))
                continue
            }
            let event = ForwardedEvent(
                id: Array(outgoing.id),
                offset: publication.offset,
                timestamp: publication.timestamp,
                json: outgoing.json(in: settings.room.bytes, missed: missed)
            )
            open.append((publication.offset, event))
            missed = 0
        }
    }

    private func isWanted(_ publication: OutgoingPublication) -> Bool {
        guard !settings.events.isEmpty else { return true }
        return publication.data.withUnsafeBytes { raw in
            var scanner = JSONScanner(raw)
            guard publication.form == .json, (try? scanner.enterObject()) != nil else { return false }
            while let name = try? scanner.nextMember(), let value = try? scanner.value() {
                guard scanner.isText(name, "event"), value.kind == .string else { continue }
                return settings.events.contains(String(decoding: scanner.text(value), as: UTF8.self))
            }
            return false
        }
    }

    private func acknowledge(_ number: Number, _ room: RoomName, upTo offset: UInt64) {
        guard let session, let epoch = subscriptions[number]?.epoch else { return }
        _ = try? edge.broker.acknowledge(session, room: room, position: Position(epoch: epoch, offset: offset))
        edge.calledBroker()
    }

    // MARK: Sending

    private func advance() {
        guard let session, !isBusy else { return }
        if open.first?.event == nil { settle(upTo: open.prefix { $0.event == nil }.last?.offset) }
        let retry = nextDeadLetterRead <= edge.now ? retries.first : nil
        if !open.isEmpty, nextAttempt <= edge.now, retry == nil || !isDeadLetterTurn {
            isDeadLetterTurn = true
            return sendOpen(in: session)
        }
        guard let retry else { return }
        (isBusy, isDeadLetterTurn) = (true, false)
        edge.broker.table(
            token(.deadLetters, session),
            query: TableQuery(room: deadLetterRoom, after: retry.after, limit: 1)
        )
        edge.calledBroker()
    }

    private func sendOpen(in session: SessionID) {
        var events: [ForwardedEvent] = []
        var bytes = 0
        for case (_, let event?) in open {
            events.append(event)
            bytes += event.json.count
            if event.offset <= suspectsUpTo || events.count == RoomForwarder.batch.count { break }
            if bytes >= RoomForwarder.batch.bytes { break }
        }
        send(events, in: session) { [self] reason in
            guard let reason else { return settle(upTo: events.last?.offset) }
            failures += 1
            storeCursor(FailedAttempts(failures, at: events[0].offset))
            suspectsUpTo = max(suspectsUpTo, events.last?.offset ?? 0)
            let pause = min(RoomForwarder.firstPause * (1 << UInt64(min(failures - 1, 16))), RoomForwarder.longestPause)
            nextAttempt = edge.now + pause
            guard let most = settings.attempts, failures >= most, events.count == 1 else { return }
            writeDeadLetter(events[0], because: reason, in: session)
        }
    }

    private func send(_ events: [ForwardedEvent], in session: SessionID, _ then: @escaping (String?) -> Void) {
        isBusy = true
        receiver.send(events) { [weak self] reason in
            guard let self, self.session == session else { return }
            edge.readClocks()
            isBusy = false
            if let reason {
                edge.metrics.forwardFailures += 1
                warn(reason)
            } else {
                edge.metrics.forwarded += UInt64(events.count)
            }
            then(reason)
            advance()
        }
    }

    private func settle(upTo offset: UInt64?) {
        guard let offset else { return }
        while let first = open.first, first.offset <= offset { open.removeFirst() }
        (failures, nextAttempt) = (0, .zero)
        acknowledge(.room, settings.room, upTo: offset)
    }

    // MARK: Dead letters

    private func writeDeadLetter(_ event: ForwardedEvent, because reason: String, in session: SessionID) {
        var tags = Array(#"{"attempts":"\#(failures)","reason":"#.utf8)
        JSONWriter.append(text: reason, to: &tags)
        var letter = MessageBody(payload: event.json[...], tags: (tags + [UInt8(ascii: "}")])[...])
        // Row keys sort in publish order. A dead letter that a previous owner has written is not written again.
        let (time, offset) = (String(event.timestamp), String(event.offset))
        let key = Array("\(time)-\(String(repeating: "0", count: 20 - offset.count))\(offset)".utf8)
        letter.key = key
        isBusy = true
        let terms = TableTerms([.absent(key)], keysMax: RoomForwarder.deadLettersMax)
        edge.broker.change(token(.deadLetterWrite, session), PublishCommand(deadLetterRoom, letter, terms))
        edge.calledBroker()
    }

    private func deadLetterWasWritten(_ result: Result<PublishOutcome, RequestError>) {
        isBusy = false
        if case .failure(let error) = result { return warn("no dead letter was written: \(error.clientError.message)") }
        edge.metrics.forwardsGivenUp += 1
        settle(upTo: open.first?.offset)
    }

    /// Each dead letter gets one more attempt, and is kept if that fails.
    private func deadLetterWasRead(_ result: Result<ChannelReply, RequestError>) {
        isBusy = false
        guard let session, case .success(.table(let page)) = result, let retry = retries.first else {
            nextDeadLetterRead = edge.now + RoomForwarder.firstPause
            return
        }
        guard let row = page.publications.first, let letter = try? MessageBody(decoding: row.body), let key = letter.key
        else {
            if let next = page.next { retries[0].after = next } else { retries.removeFirst() }
            return acknowledgeDeadLetters()
        }
        retries[0].after = key
        guard row.offset < retry.offset else { return }
        let event = ForwardedEvent(id: key, offset: 0, timestamp: row.timestamp, json: Array(letter.payload))
        send([event], in: session) { [self] reason in
            guard reason == nil else { return }
            edge.broker.change(
                .nobody,
                PublishCommand(deadLetterRoom, MessageBody(removing: key), TableTerms([.present(key)]))
            )
            edge.calledBroker()
        }
    }

    /// A retry request stays unacknowledged until it is complete, so that it survives a failover.
    private func acknowledgeDeadLetters() {
        acknowledge(.deadLetters, deadLetterRoom, upTo: retries.first.map { $0.offset - 1 } ?? lastDeadLetter)
    }
}
