import Access
import ClientProtocol
import FanOut
import HTTP
import Hubs
import Primitives
import Rooms
import Tracing
import WebSocket

/// What all sessions share, whatever their protocol and transport: rooms, the outbound queue, backpressure, the
/// heartbeat and closing. A protocol is a subclass that conforms to `SessionProtocol`.
class ClientSession: SessionDefaults {
    /// Refers back to the session until the connection ends.
    final let connection: ClientConnection
    final let id: SessionID
    /// The encoding of the publications for this client.
    final let form: PublicationForm
    /// Who the client is. It may be known only after the upgrade.
    final private(set) var identity: Identity
    /// Grows by `add`, and shrinks by `removeMembership`.
    final var memberships = ShortList<Membership>()
    final var extras = SessionExtras()
    /// Frames waiting for the connection to become writable. Nil if there are none.
    private final var unsent: OutboundQueue?
    final var pings = SessionHeartbeat.Pings()

    // The small fields are ordered to leave no padding.
    /// True if something was written since the last flush.
    private final var hasUnflushed = false
    /// As last reported by the connection.
    private final var isWritable: Bool
    final private(set) var phase = SessionPhase.open
    /// Publishes and history reads that the broker has not answered. Subscribes are not counted, because the limit of
    /// rooms per session bounds them. An SDK sends them all at once, and drops the connection if one takes too long.
    private(set) final var outstanding: Int32 = 0
    final var heartbeatChoice = SessionHeartbeat.Choice()
    private final let handshake: Stopwatch
    /// The connection has been reported to the lifecycle room.
    final var isReported = false
    /// The client acknowledges through an unmodified SDK, which shows tags but not the `attempt` field.
    final var tagsAttempts = false
    final var pace = InputPace.open(.normal)

    init(_ link: SessionLink, _ client: AdmittedClient, _ encoding: some PushEncoding) {
        connection = link.connection
        isWritable = connection.isWritable
        id = link.id
        identity = client.identity
        form = connection.edge.dispatcher.forms.form(encoding, link.framing)
        handshake = Stopwatch(startedAt: link.request.receivedAt)
        super.init()
        extras.assign(id: client.id)
        if edge.backends.needHeaders { extras.gate = .init(headers: edge.gate.headers(of: link.request.head)) }
        if let claims = client.claims { authenticate(claims) }
    }

    /// The session as its protocol. Each subclass returns itself, which `SessionLink.start` checks.
    var dialect: (any SessionProtocol)? { nil }
    /// The id by which other clients and backends know the connection.
    var connectionID: [UInt8] { extras.assignedID ?? edge.clientIDs.derived(from: id) }
    /// Lends the same id.
    func withConnectionID(_ body: (UnsafeRawBufferPointer) -> Void) { connectionID.withUnsafeBytes(body) }

    final func has(id: ArraySlice<UInt8>) -> Bool {
        var isSame = false
        withConnectionID { isSame = $0.elementsEqual(id) }
        return isSame
    }

    final var edge: ClientEdge { connection.edge }
    private final var stream: any ByteStreamOutput { connection.stream }
    final var format: ClientFormat { form.format }

    /// Identifies the client in logs.
    final var name: String { identity.logName }

    /// Every subscription, read and publish of the client passes this.
    final var gate: SessionGate { SessionGate(self) }
    final var expiry: SessionExpiry { SessionExpiry(self) }
    final var heartbeat: SessionHeartbeat { SessionHeartbeat(self) }
    private final var tracer: DeliveryTracer? { edge.diagnostics.deliveries }

    /// Adopts the claims of a verified token.
    final func authenticate(_ claims: consuming TokenClaims) {
        if claims.meta.isEmpty, claims.user == identity.user { claims.meta = identity.meta }
        let (address, end) = (identity.address, claims.end)
        identity = Identity(claims)
        identity.address = address
        extras.tokenDeadline = expiry.schedule(end)
    }

    /// Adopts a name that a backend has signed for a guest.
    final func vouch(for name: [UInt8], since issued: Timestamp) { identity.vouch(for: name, since: issued) }

    /// Adopts the result of the refresh hook.
    final func extend(by result: HookResult) {
        identity.refresh(by: result)
        extras.tokenDeadline = expiry.schedule(result.end)
    }

    /// Discards the client's data for this room, which is only sent once.
    final func dataWasSent(of room: RoomName, inMembership: Bool = true) {
        identity.forgetData(of: room)
        if inMembership, let row = row(of: room), memberships.read(row, { $0.hasData }) {
            memberships[row].details.data = []
        }
    }

    // MARK: Inbound

    /// Takes a complete message from the transport.
    final func take(_ message: ArraySlice<UInt8>, isBinary: Bool) {
        edge.metrics.messagesReceived += 1
        receive(message, isBinary: isBinary)
    }

    /// The size of the largest message that the transport may pass.
    final var messageLimit: Int { batchesCommands ? edge.context.limits.frameBytes : edge.context.limits.maxSize }

    /// Backpressure: at most `max_queue` requests are in flight, and only one while the node is backed up.
    final var isBlocked: Bool { !mayRequest || hasPausedInput }
    final var mayRequest: Bool {
        guard case .open(let priority) = pace, hasSpace(forReplyOf: 0) else { return false }
        return outstanding == 0 || outstanding < edge.configuration.maxQueue && !edge.broker.isBackedUp(for: priority)
    }

    final var mustPauseReading: Bool { isBlocked || phase.isLeaving }
    /// Reading is paused because too many of the client's requests are unanswered.
    final var asksTooMuch: Bool { !mayRequest }

    /// A request was sent to the broker. It counts until its reply.
    final func asked() {
        outstanding += 1
        edge.noteBrokerCall()
    }

    /// A reply was sent. Paused input may continue after the current directive.
    final func answered() {
        outstanding -= 1
        if connection.isReadingPaused || hasPausedInput { edge.deferred.resume(self) }
    }

    /// Handles the input that waited for replies. Must not be called from `take`.
    final func resume() {
        guard !hasEnded else { return }
        resumePausedWork()
        connection.resumeInput()
    }

    // MARK: Rooms

    /// Subscribes to a room at the broker, for a client that the gate has screened.
    final func join(_ membership: Membership, _ options: SubscribeOptions) {
        var options = options
        do {
            try tryToJoin(membership, &options)
        } catch {
            // The client's credentials have changed since it was screened.
            add(membership)
            close(error.disconnect ?? .insufficientState)
        }
    }

    /// Subscribes to a room at the broker, if the gate admits that. A subscription above a limit fails as if the broker
    /// had refused it. Any other refusal is thrown, and changes nothing.
    final func tryToJoin(_ membership: Membership, _ options: inout SubscribeOptions) throws(RoomRefusal) {
        guard !hasEnded else { return }
        let (name, number) = (membership.name, membership.pending ?? 0)
        let pass: RoomPass
        do throws(RoomRefusal) {
            let kind: SessionGate.RoomKind = membership.isServerSide ? .given : .chosen
            pass = try gate.admit(.subscribe(connection), in: name, grant: membership.grant, adding: kind)
        } catch {
            guard let limit = error.limit else { throw error }
            add(membership)
            dialect?.joined(number, name, .failure(limit))
            return
        }
        guard pass.filter == nil || options.ackWindow == nil else {
            connection.releasePermit(inNamespace: membership.namespace, keeping: memberships)
            throw RoomRefusal(.filteredConsumer, .badRequest)
        }
        add(membership)
        if let filter = pass.filter { restrict(name, by: filter, &options) }
        if membership.map != .keys {
            options.apply(edge.namespaces[membership.namespace].recovery, recoversCache: membership.recoversCache)
        }
        edge.rooms.subscribe(RequestToken(session: id, command: number), pass, options: options)
        edge.noteBrokerCall()
    }

    /// The session has joined the room.
    @discardableResult
    final func enter(_ name: RoomName, _ success: Hubs.SubscribeResult) -> Membership? {
        guard let row = row(of: name) else { return nil }
        edge.dispatcher.register(success.room, name: name, epoch: success.epoch, isStored: success.isStored)
        if let filter = memberships.read(row, { $0.serverFilter }) {
            edge.dispatcher.audiences.restrict(id, by: filter, success, isFolded: memberships[row].isFolded)
        }
        memberships.change(row) { $0.enter(success.room, named: name) }
        index(row)
        edge.metrics.replayed += UInt64(success.publications.count)
        if success.wasRecovering {
            if success.recovered {
                edge.metrics.recoveries.complete += 1
            } else {
                edge.metrics.recoveries.incomplete += 1
                edge.diagnostics.notRecovered(name, for: self)
            }
        }
        arrive(in: row)
        let membership = memberships[row]
        heartbeat.joined(namespace: membership.namespace)
        entered(membership, success)
        return membership
    }

    final func deliver(_ publications: ArraySlice<Publication>, room: HubRoomID) {
        for publication in publications { edge.dispatcher.deliver(publication, room: room, to: self) }
    }

    /// Leaves a room. Its queued messages are removed, so that none is delivered after a new subscription.
    final func leave(_ name: RoomName) {
        // A client that was asked to resubscribe has no membership, but the broker still has its position.
        defer {
            _ = edge.broker.unsubscribe(id, room: name)
            edge.noteBrokerCall()
        }
        guard let row = row(of: name) else { return }
        let former = removeMembership(at: row)
        departed(from: former)
        tracer?.record(.unsubscribed, .room(name), self, "left the room")
        if former.room >= 0 { forget(former.room) }
        heartbeat.left(namespace: former.namespace)
        connection.releasePermit(inNamespace: former.namespace, keeping: memberships)
        // The broker no longer answers the request.
        if let number = former.pending { gaveUp(number) }
    }

    /// Replaces a server-side subscription with the client's own. The reply overtakes the room's queued messages, and
    /// its position must not be ahead of what the client has, so they are removed and will be read again. The client
    /// never leaves the room: the new membership inherits the returned `Stay`.
    final func takeOver(_ row: Int) throws(RoomRefusal) -> Membership.Stay {
        try gate.checkRoomLimit(choosing: memberships[row].name)
        let given = removeMembership(at: row)
        heartbeat.left(namespace: given.namespace)
        if given.room >= 0, edge.dispatcher.rooms[given.room]?.isStored == true {
            spill()
            if let next = forget(given.room) { edge.broker.pause(id, given.room, nextOffset: next) }
        }
        return given.stay
    }

    /// The broker has ended a subscription.
    final func resubscribe(_ name: RoomName) {
        // Each of the room's messages is then either written, or in the queue and about to be removed.
        flush(edge.dispatcher.delivery.take(id.slot))
        guard !hasEnded, let row = row(of: name) else { return }
        let membership = removeMembership(at: row)
        departed(from: membership)
        if membership.room >= 0, let unsent {
            // The next subscription reads stored messages again, unless the room is no longer stored.
            let isStored = edge.broker.policy(for: name).deliveryClass.isLogged
            let lost = unsent.count { $0.room == membership.room && !($0.isStored && isStored) }
            if lost > 0 { countDrops(lost, in: name.bytes) }
        }
        // Best-effort messages have the offset 0.
        if membership.room >= 0, let next = forget(membership.room), next > 0 {
            edge.broker.rewindRenewal(id, name, nextOffset: next)
        }
        heartbeat.left(namespace: membership.namespace)
        dialect?.lost(membership)
        connection.releasePermit(inNamespace: membership.namespace, keeping: memberships)
    }

    /// Removes the queued messages of a room. Returns the offset of the first one, if there was any.
    @discardableResult
    private final func forget(_ room: HubRoomID) -> UInt64? {
        left(room)
        edge.dispatcher.audiences.remove(id, from: room)
        if extras.isCongested { extras.congestion.pausedRooms.removeAll { $0 == room } }
        if edge.presence.hasUnsent, let name = edge.dispatcher.rooms[room]?.name {
            edge.presence.discardUnsent(in: RoomName(name), of: id)
        }
        if (extras.outputStamp as? DeltaStamp)?.end(in: room) == true { spill() }
        guard let unsent else { return nil }
        let before = unsent.bytes
        defer { edge.metrics.queuedBytes -= before - unsent.bytes }
        return unsent.remove(room)
    }

    // MARK: Outbound

    /// Queues a complete frame that answers the client or concerns the connection. Such frames are never dropped.
    final func send(reply frame: [UInt8]) { if !hasEnded, !frame.isEmpty { enqueue(OutboundFrame(reply: frame)) } }

    /// Queues a frame with one message.
    final func send(expecting bytes: Int = 120, _ body: (inout ByteWriter) -> Void) {
        send(reply: form.frame(expecting: bytes, body))
        edge.dispatcher.noteReply(to: id.slot)
    }

    /// Queues a frame of which there is at most one per request or subscription. It may exceed the queue's limit
    /// instead of closing the session. No more requests are then read until the client has caught up.
    final func send(requested bytes: [UInt8]) {
        var frame = OutboundFrame(reply: bytes)
        frame.isRequested = true
        if !hasEnded, !bytes.isEmpty { enqueue(frame) }
    }

    /// The same for a frame with one message.
    final func sendRequested(expecting bytes: Int = 120, _ body: (inout ByteWriter) -> Void) {
        send(requested: form.frame(expecting: bytes, body))
        edge.dispatcher.noteReply(to: id.slot)
    }

    /// If this is false, the session is resumed when the client has read some of its replies.
    final func hasSpace(forReplyOf bytes: Int) -> Bool {
        guard let waiting = unsent?.requestedBytes, waiting > 0 else { return true }
        return waiting + bytes <= edge.queueBytes
    }

    final func enqueue(_ frame: OutboundFrame) {
        if !edge.dispatcher.delivery.give(frame, to: id.slot) { enqueueBehind(frame) }
    }

    final func isPaused(_ room: HubRoomID) -> Bool { extras.congestion.pausedRooms.contains(room) }
    /// Output is waiting for the connection.
    final var isBehind: Bool { unsent != nil || !extras.congestion.pausedRooms.isEmpty || !isWritable }

    /// Queues a frame that cannot be added to this turn's list, because the connection is not writable, has a queue, or
    /// the list is full.
    final func enqueueBehind(_ frame: OutboundFrame) {
        guard !hasEnded else { return }
        if frame.isStored, extras.congestion.pausedRooms.contains(frame.room) { return }
        if writeEarly(), edge.dispatcher.delivery.give(frame, to: id.slot) { return }
        guard !hasEnded else { return }
        // A session that leaves still gets what is queued. Later messages that do not fit are left to the client's next
        // node.
        if phase.isLeaving, !frame.isReply {
            return frame.isStored ? pause(frame.room, nextOffset: frame.offset) : countDrop(frame)
        }
        spill()
        let queue = openUnsentQueue()
        let before = queue.bytes
        defer { edge.metrics.queuedBytes += queue.bytes - before }
        let maxBytes = edge.queueBytes
        let maxFrames = edge.configuration.writeMessages
        while !queue.isEmpty,
            queue.bytes + frame.count > maxBytes || queue.count >= maxFrames
        {
            if let dropped = queue.dropBestEffort(notBetterThan: frame.rank) {
                countDrop(dropped)
            } else if let evicted = queue.evictRoom(worseThan: frame.rank) {
                pause(evicted.room, nextOffset: evicted.from)
            } else if frame.isStored {
                return pause(frame.room, nextOffset: frame.offset)
            } else if frame.isReply {
                let others = queue.bytes - queue.requestedBytes + (frame.isRequested ? 0 : frame.count)
                // A room may begin with a gap and a confirmation.
                if others <= maxBytes, queue.count < maxFrames + 2 * memberships.count { break }
                return edge.deferred.close(self, with: .slow)
            } else {
                return countDrop(frame)
            }
        }
        queue.append(frame)
        tracer?.queued(frame, for: self)
        edge.dispatcher.delivery.mark(id.slot)
    }

    /// If the connection is writable, a full list is written before the end of the turn, so that a burst does not cause
    /// drops. Returns false if the connection has not taken all of it.
    private final func writeEarly() -> Bool {
        guard unsent == nil, isWritable else { return false }
        let list = edge.dispatcher.delivery.take(id.slot)
        guard !list.isEmpty else { return false }
        writeList(list)
        hasUnflushed = false
        edge.metrics.flushes += 1
        stream.flush()
        return isWritable
    }

    /// The number of bytes that wait to be written, including those of this turn.
    final var waitingBytes: Int { (unsent?.bytes ?? 0) + edge.dispatcher.delivery.bytes(for: id.slot) }
    /// The unsent bytes for the client, in its queue and in the connection's buffer.
    final var lag: Int { waitingBytes + stream.queuedBytes }

    /// Moves this turn's list to the queue, ahead of later frames.
    private final func spill() {
        let list = edge.dispatcher.delivery.take(id.slot)
        if !list.isEmpty { spill(list) }
    }

    private final func spill(_ list: FrameList) {
        let queue = openUnsentQueue()
        for frame in edge.dispatcher.delivery.frames(of: list) {
            queue.append(frame)
            edge.metrics.queuedBytes += frame.count
        }
    }

    @discardableResult
    private final func openUnsentQueue() -> OutboundQueue {
        if let unsent { return unsent }
        let queue = OutboundQueue()
        unsent = queue
        edge.dispatcher.delivery.setDirect(id.slot, false)
        return queue
    }

    /// The room's messages stay in the log until the queue is empty.
    private final func pause(_ room: HubRoomID, nextOffset: UInt64) {
        edge.metrics.pauses += 1
        edge.diagnostics.paused(room, at: nextOffset, for: self)
        suspend(room, nextOffset: nextOffset)
    }

    /// Reads a room from the log again, after what is queued. A folded subscription then gets whole messages.
    final func reread(_ room: HubRoomID, from offset: UInt64) {
        flushThroughQueue()
        suspend(room, nextOffset: offset)
    }

    /// Makes the next flush call `drain`.
    private final func flushThroughQueue() {
        spill()
        openUnsentQueue()
        edge.dispatcher.delivery.mark(id.slot)
    }

    private final func suspend(_ room: HubRoomID, nextOffset: UInt64) {
        if !extras.congestion.pausedRooms.contains(room) { extras.congestion.pausedRooms.append(room) }
        edge.broker.pause(id, room, nextOffset: nextOffset)
        edge.noteBrokerCall()
    }

    private final func countDrop(_ frame: OutboundFrame) {
        edge.diagnostics.dropped(frame, for: self, isFirst: extras.congestion.droppedCount == 0)
        countDrops(1, in: edge.dispatcher.rooms[frame.room]?.name ?? [])
    }

    /// Like `countDrops`, for a session that may have no queue.
    final func announceDrops(_ count: Int, in room: HubRoomID) {
        guard !hasEnded else { return }
        countDrops(count, in: edge.dispatcher.record(of: room).name)
        flushThroughQueue()
    }

    /// Counts best-effort messages that the client misses. It is told when its queue is empty.
    private final func countDrops(_ count: Int, in room: ArraySlice<UInt8>) {
        extras.congestion.countDrops(UInt64(count), in: room)
        edge.metrics.drop(.bestEffort, .slow, UInt64(count))
    }

    /// Holds back all output until `release`, so that a pending reply can go first. A held session always has a
    /// queue.
    final func hold() {
        phase.hold()
        openUnsentQueue()
    }

    /// Ends a hold early if it has held nothing back, so that the reply need not go through the queue.
    final func releaseIfUnused() {
        guard phase == .held, unsent?.isEmpty == true, isWritable, !extras.isCongested else { return }
        phase.release()
        unsent = nil
        edge.dispatcher.delivery.setDirect(id.slot, true)
    }

    /// Sends the output that was held back, at the end of this turn.
    final func release() {
        guard phase.isHeld else { return }
        phase.release()
        edge.dispatcher.delivery.mark(id.slot)
        edge.finishInput()
    }

    // MARK: Writing

    /// Writes this turn's list and the queue, as far as the connection takes them, and flushes once.
    final func flush(_ list: FrameList) {
        if !list.isEmpty {
            if unsent == nil, isWritable {
                writeList(list)
            } else {
                spill(list)
            }
        }
        if unsent != nil, !phase.isHeld { drain() }
        if hasUnflushed {
            hasUnflushed = false
            edge.metrics.flushes += 1
            stream.flush()
        }
        // Usually the connection was writable and still is, so there is nothing to note.
        if !hasEnded, extras.isCongested || !isWritable { noteWritability() }
    }

    private final func writeList(_ list: FrameList) {
        if let stamp = extras.outputStamp { return writeList(list, through: stamp) }
        tracer?.sent(edge.dispatcher.delivery.frames(of: list), to: self)
        let bytes = edge.dispatcher.delivery.bytes(of: list)
        let count = edge.dispatcher.delivery.count(of: list)
        edge.metrics.messagesSent &+= UInt64(count)
        // Large frames are not copied into one buffer, unless many connections share it.
        if count == 1 || bytes <= (edge.dispatcher.delivery.isShared(list) ? 64 << 10 : ClientSession.joinedBytes) {
            return write(edge.dispatcher.delivery.joined(list))
        }
        for frame in edge.dispatcher.delivery.frames(of: list) { write(frame.bytes) }
    }

    /// A list that would grow too much is queued, and stamped as the connection takes it.
    private final func writeList(_ list: FrameList, through stamp: any OutputStamp) {
        guard let bytes = stamp.stamp(list) else { return spill(list) }
        tracer?.sent(edge.dispatcher.delivery.frames(of: list), to: self)
        edge.metrics.messagesSent &+= UInt64(edge.dispatcher.delivery.count(of: list))
        write(bytes)
    }

    private static let joinedBytes = 16 << 10

    /// Writes from the queue while the connection is writable. When the queue is empty, the session returns to direct
    /// delivery, is told what was dropped, and its paused rooms catch up.
    private final func drain() {
        guard let queue = unsent, !hasEnded else { return }
        let before = queue.bytes
        let requested = queue.requestedBytes
        while isWritable, let first = queue.popFirst() {
            edge.metrics.messagesSent += 1
            if first.traceNumber != 0 { tracer?.sent([first], to: self, wasQueued: true) }
            var bytes = extras.outputStamp?.stamp(first) ?? first.bytes
            while let next = queue.first, bytes.count + next.count <= ClientSession.joinedBytes {
                if next.traceNumber != 0 { tracer?.sent([next], to: self, wasQueued: true) }
                bytes += extras.outputStamp?.stamp(next) ?? next.bytes
                _ = queue.popFirst()
                edge.metrics.messagesSent += 1
            }
            write(bytes)
        }
        edge.metrics.queuedBytes -= before - queue.bytes
        if queue.requestedBytes < requested { edge.deferred.resume(self) }
        guard queue.isEmpty, isWritable else { return }
        unsent = nil
        edge.dispatcher.delivery.setDirect(id.slot, true)
        if extras.congestion.droppedCount > 0 {
            let room = extras.congestion.droppedRoom
            let notice = form.frame(
                MessageLoss(room: room, extent: .dropped(count: extras.congestion.droppedCount), reason: "slow")
            )
            extras.congestion.forgetDrops()
            if !notice.isEmpty { write(notice) }
            for prefix in memberships where prefix.isPrefix {
                edge.prefixes.announceMissedLater(to: id, under: prefix.name)
            }
        }
        if !extras.congestion.pausedRooms.isEmpty, phase == .open {
            extras.congestion.pausedRooms = []
            edge.broker.sessionWritable(id)
            edge.noteBrokerCall()
        }
    }

    private final func write(_ bytes: [UInt8]) {
        edge.metrics.bytesOut &+= UInt64(bytes.count)
        hasUnflushed = true
        stream.write(bytes)
    }

    final func writabilityChanged(_ isWritable: Bool) {
        self.isWritable = isWritable
        guard !hasEnded else { return }
        noteWritability()
        if isWritable, unsent != nil { edge.dispatcher.delivery.mark(id.slot) }
    }

    private final func noteWritability() {
        if isWritable {
            extras.congestion.stalledSince = nil
            if unsent == nil { edge.dispatcher.delivery.setDirect(id.slot, true) }
        } else {
            edge.dispatcher.delivery.setDirect(id.slot, false)
            if extras.congestion.stalledSince == nil {
                extras.congestion.stalledSince = edge.now
                edge.timers.arm(connection, at: edge.now + edge.configuration.slowTimeout)
            }
        }
    }

    // MARK: Timers

    /// The session is established. Schedules the first ping.
    final func beginHeartbeat() {
        edge.metrics.handshakes.add(handshake.elapsed(at: edge.context.loop.now))
        heartbeat.begin()
    }

    /// Does the work that is due, and returns when to call it again.
    final func onTimer() -> Instant {
        let now = edge.now
        if deadline <= now {
            deadlineIsOver()
            if hasEnded { return .distantFuture }
        }
        expiry.handleDue()
        if hasEnded { return .distantFuture }
        if let stalled = extras.congestion.stalledSince, stalled + edge.configuration.slowTimeout <= now {
            close(.slow, waitsForPeer: false)
            return .distantFuture
        }
        guard heartbeat.handleDue(at: now) else { return .distantFuture }
        let next = min(heartbeat.nextDeadline, deadline, expiry.nextDeadline)
        return extras.congestion.stalledSince.map { min(next, $0 + edge.configuration.slowTimeout) } ?? next
    }

    // MARK: Closing

    final var hasEnded: Bool { phase == .ended }

    final func close(_ disconnect: Disconnect, waitsForPeer: Bool = true) {
        guard !phase.hasDeparted else { return }
        if let refusal = ClientRefusal(closing: disconnect.code) {
            let reason = "closed with code \(disconnect.code), \(disconnect.reason)"
            edge.context.recordRefusal(refusal, reason, client: name)
        }
        let ofMove: ReconnectCause = edge.isDraining ? .deploy : .broker
        depart(code: disconnect.code, reason: disconnect.reason, phase.isLeaving ? ofMove : ReconnectCause(disconnect))
        if disconnect.reconnects { announceUnrecoverableRooms() }
        let reason = willClose(disconnect)
        finish(with: form.framing.trailer(for: reason), code: reason.code, waitsForPeer: waitsForPeer)
    }

    /// The client has said goodbye, and the transport confirms it with `answer`.
    final func closedByClient(code: UInt16, answer: [UInt8]) {
        if code == CloseCode.goingAway.rawValue { pageWasLeft() }
        depart(code: code, reason: "closed by the client", nil)
        finish(with: answer, code: code, waitsForPeer: true)
    }

    /// Only the first call has an effect.
    private final func depart(code: UInt16, reason: String, _ cause: ReconnectCause?) {
        guard !phase.hasDeparted else { return }
        phase = .closing
        edge.metrics.turnover.recordClose(cause, at: edge.now)
        edge.diagnostics.departed(self, code: code, reason: reason, cause)
        reportDeparture(code: code, reason: reason)
    }

    /// Writes as many queued frames as the connection takes, then a last frame, and ends the session.
    private final func finish(with frame: [UInt8], code: UInt16, waitsForPeer: Bool) {
        flush(edge.dispatcher.delivery.take(id.slot))
        guard !hasEnded else { return }
        if unsent == nil || isWritable, !frame.isEmpty { stream.write(frame) }
        if !waitsForPeer { stream.flush() }
        connection.end(code: code, waitsForPeer: waitsForPeer)
    }

    /// Removes the session from the broker and the edge when its connection closes.
    final func end() {
        let start = edge.context.loop.now
        defer { edge.metrics.cleanups.add(edge.context.loop.now - start) }
        depart(code: CloseCode.abnormal.rawValue, reason: "connection lost", .network)
        phase = .ended
        if let unsent { edge.metrics.queuedBytes -= unsent.bytes }
        unsent = nil
        memberships = ShortList()
        if extras.rows != nil { extras.rows = nil }
        if extras.hasGateState { extras.gate = .blank }
        ended()
        edge.remove(self)
    }

    // MARK: Drain

    final func beginLeaving() {
        phase.beginLeaving()
        // Pongs are no longer read.
        heartbeat.stop()
    }

    /// Closes the session if all its requests are answered, all its output is in the kernel and the cluster has its
    /// acknowledgements, or if it `isOverdue`. Returns true if the session has ended.
    final func leaveWhenDone(isOverdue: Bool) -> Bool {
        if hasEnded { return true }
        let isDone = outstanding == 0 && !isBusy && !hasPausedInput && unsent == nil && stream.queuedBytes == 0
        guard isOverdue || isDone && edge.broker.saveCursors(of: id) else {
            edge.noteBrokerCall()
            return false
        }
        edge.metrics.moved += 1
        close(farewell)
        return true
    }
}
