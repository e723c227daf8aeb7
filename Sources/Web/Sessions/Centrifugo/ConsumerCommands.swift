import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import Tracing

/// The commands `ack` and `nack`. Redelivers a message that a consumer has not acknowledged, and after the last attempt
/// moves it to the namespace's dead-letter room. It keeps no messages for this: it reads them from the room's history.
final class ConsumerCommands: CommandHandler {
    /// Tags the request numbers used for redelivery. The low 32 bits identify the request.
    static let requestTag: UInt64 = 1 << 34

    unowned let session: CentrifugoSession
    /// For subscriptions with acknowledgements, in namespaces with `ack_timeout`.
    private var redeliveries: [HubRoomID: Redelivery] = [:]

    init(_ session: CentrifugoSession) { self.session = session }

    // MARK: Commands

    /// Returns why the client may not use a cursor. Guests have none of their own, so all of theirs are shared.
    func refusal(of wanted: AcknowledgementRequest, in room: RoomName) -> ClientError? {
        if wanted.cursor.contains(ConsumerName.separator) { return .badRequest }
        guard !wanted.cursor.isEmpty, wanted.isShared || identity.isGuest else { return nil }
        return edge.policy.refusal(of: .shareCursor, in: room, by: identity)
    }

    /// All messages up to the position are processed.
    func acknowledge(_ room: RoomName, _ position: StreamPosition) throws(ClientError) {
        if !session.gate.hasGrant(for: room), let reason = edge.policy.decide(.read, in: room, by: identity),
            reason != .hook
        {
            throw edge.policy.refuse(.read, room, to: identity, because: reason)
        }
        do throws(RequestError) {
            guard case .epoch(let epoch) = position.epoch else { throw .badPosition }
            try settle(room, Position(epoch: epoch, offset: position.offset), as: .acknowledged)
        } catch {
            throw error.clientError
        }
    }

    /// The message at the position has failed, and all before it are processed.
    func refuse(_ room: RoomName, _ position: StreamPosition, because reason: ArraySlice<UInt8>) throws(ClientError) {
        guard let membership = session[room], membership.ackWindow != nil else {
            throw RequestError.notSubscribed.clientError
        }
        guard let known = redeliveries[membership.room] else {
            throw ClientError(code: 108, message: "redelivery is disabled: the namespace needs ack_timeout")
        }
        guard position.offset > known.settled, position.offset <= known.handed else {
            throw RequestError.badPosition.clientError
        }
        try acknowledge(room, StreamPosition(offset: position.offset - 1, epoch: position.epoch))
        change(redeliveryIn: membership.room) { $0.refuse(because: Array(reason), at: edge.now) }
    }

    // MARK: Redelivery

    var nextRedelivery: Instant { redeliveries.values.reduce(.distantFuture) { min($0, $1.due) } }

    private func change(redeliveryIn room: HubRoomID, _ change: (inout Redelivery) -> Void) {
        guard var redelivery = redeliveries[room] else { return }
        change(&redelivery)
        redeliveries[room] = redelivery
        edge.timers.arm(session.connection, at: redelivery.due)
    }

    func redeliveryRules(of membership: ClientSession.Membership) -> RedeliveryRules? {
        guard var rules = edge.namespaces.redelivery(membership.namespace) else { return nil }
        // A failed dead letter must not be dead-lettered into the same room in an endless loop.
        if RoomName(rules.deadLetterRoom) == membership.name { rules.deadLetterRoom = [] }
        return rules
    }

    func beginRedelivery(_ membership: ClientSession.Membership, _ success: Hubs.SubscribeResult) {
        guard membership.ackWindow != nil, let rules = redeliveryRules(of: membership) else { return }
        let redelivery = Redelivery(rules, after: success.offset, failed: success.failedAttempts)
        redeliveries[success.room] = redelivery
        if redelivery.hasDisconnected { return edge.timers.arm(session.connection, at: edge.now) }
        if success.failedAttempts > 0 { edge.metrics.redeliveries += 1 }
        guard let first = success.publications.first, let last = success.publications.last else { return }
        let isStale = first.isWithheld(at: edge.wall)
        change(redeliveryIn: success.room) { $0.hand(upTo: last.offset, at: edge.now, isStale: isStale) }
    }

    /// Tracks a message that is being sent to the consumer. Returns the attempt number that it carries.
    func watch(_ offset: UInt64, in room: HubRoomID, isStale: Bool) -> UInt64 {
        change(redeliveryIn: room) { $0.hand(upTo: offset, at: edge.now, isStale: isStale) }
        return attempt(at: offset, in: room)
    }

    func attempt(at offset: UInt64, in room: HubRoomID) -> UInt64 { redeliveries[room]?.attempt(at: offset) ?? 0 }

    func endAll(isNavigating: Bool = false) {
        for room in redeliveries.keys.sorted() { endRedelivery(in: room, isNavigating: isNavigating) }
    }

    /// The node sends the consumer away, which says nothing about its messages.
    func endAllWithoutFailures() { redeliveries.removeAll() }
    func endWithoutFailure(in room: HubRoomID) { redeliveries[room] = nil }

    /// May count the current attempt as failed, unless the node is draining. Attempts are counted when they fail and
    /// not when they begin, so that workers who share a cursor do not use them up by subscribing.
    func endRedelivery(in room: HubRoomID, isNavigating: Bool = false) {
        guard let ended = redeliveries.removeValue(forKey: room), !edge.isDraining else { return }
        if ended.failsByLeaving(isNavigating: isNavigating) { storeFailures(of: ended, in: room) }
    }

    private func storeFailures(of redelivery: Redelivery, in room: HubRoomID) {
        guard let failures = redelivery.failures, edge.broker.storeCursor(session.id, room, failures: failures) else {
            return
        }
        edge.noteBrokerCall()
    }

    /// Reads the messages that are overdue.
    func redeliver() {
        for membership in session.memberships {
            let room = membership.room
            guard let redelivery = redeliveries[room], redelivery.due <= edge.now else { continue }
            // The message may not even have left this node.
            guard !session.isBehind, let epoch = edge.dispatcher.rooms[room]?.epoch else {
                change(redeliveryIn: room) { $0.postpone(at: edge.now) }
                continue
            }
            let since = Position(epoch: epoch, offset: redelivery.settled)
            // Reads all unacknowledged messages, so that the expired ones can be skipped together.
            let limit = Int(clamping: redelivery.handed - redelivery.settled)
            edge.broker.unacknowledged(ask(about: room), room: membership.name, since: since, limit: limit)
        }
    }

    private func ask(about room: HubRoomID) -> RequestToken {
        let number = ConsumerCommands.requestTag | edge.nextRequestNumber()
        change(redeliveryIn: room) { $0.ask(number) }
        session.asked()
        return RequestToken(session: session.id, command: number)
    }

    /// Nil if the consumer has acknowledged the message or left the room in the meantime.
    private func membership(waitingFor number: UInt64) -> ClientSession.Membership? {
        session.memberships.first { redeliveries[$0.room]?.request == number }
    }

    func overdueMessageWasRead(_ number: UInt64, _ result: Result<Hubs.HistoryResult, RequestError>) {
        guard let membership = membership(waitingFor: number), let known = redeliveries[membership.room] else { return }
        let room = membership.room
        guard case .success(let page) = result, page.epoch == edge.dispatcher.rooms[room]?.epoch else {
            return change(redeliveryIn: room) { $0.postpone(at: edge.now) }
        }
        guard page.cursor <= known.settled else {
            return advance(membership, to: min(page.cursor, known.handed), as: .shared)
        }
        // Trimmed or expired messages cannot be redelivered, and must not block the window.
        let publication = page.publications.first { !$0.isWithheld(at: edge.wall) }
        let gone = min(known.handed, publication.map { $0.offset - 1 } ?? page.publications.last?.offset ?? .max)
        guard let publication, gone <= known.settled else { return advance(membership, to: gone, as: .givenUp) }
        guard !known.isExhausted else { return writeDeadLetter(publication, page.epoch, membership, known) }
        storeFailures(of: known, in: room)
        change(redeliveryIn: room) { $0.repeated(at: edge.now) }
        var again = OutgoingPublication(publication, epoch: page.epoch)
        again.attempt = UInt64(known.attempts + 1)
        again = encoding.tagged(again, withAttempt: session.tagsAttempts)
        edge.metrics.redeliveries += 1
        edge.dispatcher.count(in: room) { $0.repeated += 1 }
        session.sendRequested {
            PushEncoder.appendPublication(channel: membership.name.bytes, again, as: format, to: &$0)
        }
    }

    private func writeDeadLetter(
        _ publication: Publication,
        _ epoch: UInt64,
        _ membership: ClientSession.Membership,
        _ known: Redelivery
    ) {
        let user = identity.isAuthenticated ? identity.user : []
        let letter = DeadLetter(
            room: membership.name.bytes,
            consumer: membership.cursor[...],
            user: user[...],
            attempts: UInt64(known.attempts),
            reason: known.nackReason?[...],
            hasDisconnected: known.hasDisconnected,
            publication: known.quote.applied(to: OutgoingPublication(publication, epoch: epoch))
        )
        let owner = membership.sharesCursor ? [] : user
        // The idempotency key is the same on every node, so a retry after a timeout or a reconnect does not write a
        // second dead letter.
        let consumer =
            membership.cursor.isEmpty ? session.connectionID : ConsumerName.make(membership.cursor, of: owner)
        let digest = (Array(membership.name.bytes) + [0] + consumer).reduce(publication.originalEpoch(in: epoch)) {
            SplitMix64.mix($0 &+ UInt64($1))
        }
        var body = MessageBody(payload: letter.json[...])
        if edge.broker.acceptsOrigins {
            body.origin = MessageOrigin(copying: publication, of: membership.name, epoch: epoch)
        }
        edge.rooms.publish(
            ask(about: membership.room),
            RoomPass(exempt: .deadLetter, RoomName(known.rules.deadLetterRoom)),
            body: body.encoded()[...],
            producer: nil,
            idempotencyKey: Array("dead-\(String(digest, radix: 16))-\(publication.offset)".utf8)[...],
            author: .unknown
        )
    }

    /// The consumer only advances once the dead letter is stored.
    func deadLetterWasPublished(_ number: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard let membership = membership(waitingFor: number), let known = redeliveries[membership.room] else { return }
        if case .failure(.messageTooLarge) = result, let fallback = known.quote.fallback {
            return change(redeliveryIn: membership.room) { $0.retryDeadLetter(as: fallback, at: edge.now) }
        }
        if case .failure(let error) = result {
            edge.context.recordRefusal(
                .rooms,
                "no dead letter was written: \(error.clientError.message)",
                client: session.name
            )
            return change(redeliveryIn: membership.room) { $0.postpone(at: edge.now) }
        }
        edge.metrics.deadLetters += 1
        let reason = "cursor " + String(decoding: membership.cursor, as: UTF8.self)
        edge.diagnostics.incidents.count(
            .deadLetters,
            reason,
            user: identity.user,
            address: identity.address,
            room: membership.name
        )
        advance(membership, to: known.settled + 1, as: .givenUp)
    }

    // MARK: Settling

    private enum Settlement {
        case acknowledged
        case givenUp
        /// Another consumer with the same cursor has settled the messages, and they were counted there.
        case shared
    }

    /// Acknowledges on the consumer's behalf.
    private func advance(_ membership: ClientSession.Membership, to offset: UInt64, as settlement: Settlement) {
        let position = Position(epoch: edge.dispatcher.rooms[membership.room]?.epoch ?? 0, offset: offset)
        do throws(RequestError) {
            try settle(membership.name, position, as: settlement)
            guard settlement == .givenUp else { return }
            send { PushEncoder.appendGivenUp(channel: membership.name.bytes, offset: offset, as: format, to: &$0) }
        } catch {
            // The connection's queue was full, and the room will be read again from an earlier offset.
            change(redeliveryIn: membership.room) { $0.postpone(at: edge.now) }
        }
    }

    /// Acknowledges everything up to the position.
    private func settle(_ room: RoomName, _ position: Position, as settlement: Settlement) throws(RequestError) {
        let count = try edge.broker.acknowledge(session.id, room: room, position: position)
        edge.noteBrokerCall()
        if settlement == .acknowledged { edge.metrics.acknowledged += count }
        guard let membership = session[room] else { return }
        edge.dispatcher.count(in: membership.room) {
            if settlement == .givenUp { $0.givenUp += count }
            if settlement == .acknowledged { $0.acknowledged += count }
        }
        change(redeliveryIn: membership.room) {
            $0.settle(upTo: position.offset, at: edge.now, byConsumer: settlement == .acknowledged)
        }
    }
}
