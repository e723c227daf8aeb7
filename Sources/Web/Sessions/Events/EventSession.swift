import Access
import ClientProtocol
import FanOut
import HTTP
import Hubs
import Primitives
import Rooms

/// A session of `/sse`. The client only listens: its request names the rooms, and where to continue in them.
///
/// The number of a subscribe request is the room's index in the `EventPositions`.
class EventSession: ClientSession, SessionProtocol {
    /// The number for a room that a backend has added. It has no position, because a reconnect does not restore it.
    private static let givenNumber = UInt64.max
    /// How long the response waits for the owners of its rooms. That is enough for a failover.
    private static let joinTimeout = Interval.seconds(5)

    let stamp: EventStamp
    /// Set before the session begins.
    var isFolded = false
    private var joinDeadline = Instant.distantFuture

    init(
        _ link: SessionLink,
        _ client: AdmittedClient,
        id: [UInt8],
        _ positions: EventPositions,
        _ cache: EventStamp.Cache
    ) {
        let dispatcher = link.connection.edge.dispatcher
        stamp = EventStamp(positions, dispatcher, dispatcher.forms.form(EventEncoding(), link.framing), cache)
        super.init(link, client, EventEncoding())
        extras.assign(id: id)
        extras.outputStamp = stamp
        // Without pongs, only TCP can notice that the client has vanished.
        connection.stream.setSendTimeout(edge.configuration.slowTimeout)
    }

    /// In milliseconds. It is random, so that the clients of a failed node do not all return at once.
    static func reconnectDelay(_ edge: ClientEdge) -> UInt64 { 500 + edge.context.random.below(1500) }

    // MARK: Opening

    /// Joins the rooms. The response is held back until then, so that an open stream has an id to resume from.
    func begin(_ rooms: [RoomName], grants: [RoomName: RoomGrant], areServerSide: Bool) {
        arrive()
        hold()
        joinDeadline = edge.now + EventSession.joinTimeout
        edge.timers.arm(connection, at: deadline)
        send { EventEncoder.appendRetry(milliseconds: EventSession.reconnectDelay(edge), to: &$0) }
        for (index, name) in rooms.enumerated() {
            var membership = membership(name, for: UInt64(index), isServerSide: areServerSide)
            admit(&membership, by: grants[name])
            if isFolded { membership.isFolded = true }
            membership.recovers = stamp.positions.isResuming(index) && !stamp.positions.knowsOfChange
            join(membership, options(at: index))
        }
    }

    /// Subscribes to prefixes, right after `begin`.
    func follow(_ prefixes: [RoomName], grants: [RoomName: RoomGrant], filter: TagFilter?) {
        for name in prefixes where !hasEnded {
            var membership = membership(name, for: 0, isServerSide: false)
            admit(&membership, by: grants[name])
            do { try edge.prefixes.add(self, membership, filter: filter) } catch {
                let code = (error.status == .tooManyRequests ? Disconnect.tooManyRequests : .serverError).code
                close(Disconnect(code: code, reason: "\(name): \(error.error.message)"))
            }
        }
    }

    override func prefixBegan(_ number: UInt64, _ membership: Membership) {
        sendRequested {
            EventEncoder.appendJoined(room: membership.name.bytes, client: connectionID, epoch: nil, offset: 0, to: &$0)
        }
        openIfJoined()
    }

    private func openIfJoined() { if phase.isHeld, memberships.allSatisfy({ $0.pending == nil }) { open() } }

    private func options(at index: Int) -> SubscribeOptions {
        var options = SubscribeOptions(recover: stamp.positions[index], timeout: .endless)
        if isFolded { options.fold() }
        return options
    }

    override var deadline: Instant { joinDeadline }
    override func deadlineIsOver() { open() }

    private func open() {
        joinDeadline = .distantFuture
        beginHeartbeat()
        release()
    }

    // MARK: Rooms

    /// Applies the filter of the URL to one of its rooms. Returns false if the room cannot afford it.
    func narrow(_ start: Hubs.SubscribeResult) -> Bool { true }

    func joined(_ number: UInt64, _ name: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>) {
        switch result {
        case .success(let success):
            guard let membership = enter(name, success) else { return }
            guard number == EventSession.givenNumber || narrow(success) else {
                let reason = "\(name): \(ClientError.tooManyFilters.message)"
                return close(Disconnect(code: Disconnect.tooManyRequests.code, reason: reason))
            }
            let position = success.isStored ? Position(epoch: success.epoch, offset: success.offset) : nil
            if number != EventSession.givenNumber { stamp.set(Int(number), room: success.room, position: position) }
            announceGap(before: success, in: name)
            // The room has stopped being stored while the client was away.
            if membership.recovers, !success.isStored { announceUnrecoverable(name) }
            sendRequested {
                EventEncoder.appendJoined(
                    room: name.bytes,
                    client: connectionID,
                    epoch: position?.epoch,
                    offset: success.offset,
                    to: &$0
                )
            }
            deliver(success.publications[...], room: success.room)
            edge.presence.enter(self, membership)
            openIfJoined()
        case .failure(let error):
            failed(toJoin: name)
            guard number != EventSession.givenNumber else { return }
            // The client would miss the room's messages without noticing, so it has to reconnect.
            let code = (error == .namespaceFull ? Disconnect.tooManyRequests : .serverError).code
            close(Disconnect(code: code, reason: "\(name): \(error.clientError.message)"))
        }
    }

    /// Joins the room again, after the last event that was written.
    func lost(_ membership: Membership) {
        guard membership.room >= 0, let index = settle(membership.room) else {
            return close(.insufficientState)
        }
        var renewed = membership
        renewed.pending = UInt64(index)
        renewed.stay = .none
        renewed.recovers = false
        join(renewed, options(at: index))
    }

    /// Writes this turn's events, and detaches a room that was left from its position. Returns the position's index,
    /// or nil if there is none.
    @discardableResult
    private func settle(_ room: HubRoomID) -> Int? {
        flush(edge.dispatcher.delivery.take(id.slot))
        guard let index = stamp.positions.index(of: room) else { return nil }
        stamp.set(index, room: -1, position: stamp.positions[index])
        return index
    }

    override func presenceChanged(in membership: Membership) {
        edge.presence.update(self, membership, canWatch: false)
    }

    override func receive(_ subscription: ServerSubscription) -> Bool {
        join(by: subscription, for: EventSession.givenNumber)
    }

    func dismiss(from room: RoomName) -> Bool {
        guard let membership = self[room] else { return false }
        leave(room)
        if membership.room >= 0 { settle(membership.room) }
        send { EventEncoder.appendLeft(room: room.bytes, to: &$0) }
        return true
    }

    /// The client can only subscribe again by reconnecting.
    func expel(from room: RoomName, _ reason: UnsubscribeCode) {
        let isOwn = self[room]?.isServerSide == false
        if isOwn, reason.resubscribes { close(.expired) } else { _ = dismiss(from: room) }
    }

    // MARK: The connection

    override var dialect: (any SessionProtocol)? { self }
    override var idleCode: UInt16? { nil }
    override var resumesByPosition: Bool { true }

    func sendPing() { send(expecting: 8, EventEncoder.appendPing) }

    override func willClose(_ disconnect: Disconnect) -> Disconnect {
        send {
            if !disconnect.reconnects { EventEncoder.appendStayAway(to: &$0) }
            EventEncoder.appendDisconnect(disconnect, to: &$0)
        }
        return disconnect
    }
}
