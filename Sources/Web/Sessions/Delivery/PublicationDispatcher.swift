import ClientProtocol
import FanOut
import Hubs
import Primitives
import Rooms
import WebSocket

/// Encodes publications, fans them out to sessions, and flushes the sessions with output at the end of the turn.
final class PublicationDispatcher {
    private let context: EdgeContext
    private let sessions: SessionRegistry
    /// This turn's frames for each session. Sessions add their replies to it directly.
    var delivery: Delivery<OutboundFrame>
    private(set) var rooms = EdgeRooms()
    private(set) var reports = RoomReports()
    var pusherSockets = PusherSockets()
    let audiences = RoomAudiences()
    let forms: PublicationForms
    let deltas = DeltaCache()
    /// Counts the turns. A `FrameList` only has a meaning within one.
    private(set) var turn: UInt64 = 0
    private var pacer = FlushPacer()
    private var shedder = FanOutShedder()
    /// The connections with a critical message in this turn, which are written ahead of the others that wait.
    private var urgent: [UInt32] = []
    /// The connections with replies, which do not wait for a rest: a publisher may need them before it sends more.
    private var replied: [UInt32] = []
    /// Further replies go out with the next round.
    private static let maxReplied = 32
    private var messageIDs: MessageIDs
    /// The last message that was sent to a single connection. Other connections may get the same one, for example with
    /// acknowledgements.
    private var lastDelivered: EncodedPublication?

    init(context: EdgeContext, sessions: SessionRegistry) {
        self.context = context
        self.sessions = sessions
        let configuration = context.configuration
        delivery = Delivery(maxBytes: configuration.queueBytes, maxFrames: configuration.writeMessages)
        forms = PublicationForms(memoryLevel: configuration.compressionMemoryLevel) { context.loop.now }
        messageIDs = MessageIDs(node: configuration.node, shard: configuration.shard, start: context.loop.wall)
    }

    private var tracer: DeliveryTracer? { context.diagnostics.deliveries }

    /// True if `endTurn` has something to write now.
    var needsFlush: Bool { delivery.hasOutput && (pacer.restEnd == nil || !replied.isEmpty) }

    func noteReply(to slot: UInt32) {
        if replied.count < PublicationDispatcher.maxReplied, replied.last != slot { replied.append(slot) }
    }

    private func writeSlice() {
        guard delivery.hasOutput, pacer.beginSlice(waiting: delivery.waiting, at: context.loop.now) else { return }
        // A flush can cause more output: the paused rooms of a slow client catch up, or a broken client leaves its
        // rooms.
        while let slot = delivery.nextToFlush() {
            let list = delivery.take(slot)
            let (frames, bytes) = (delivery.count(of: list), delivery.bytes(of: list))
            sessions[slot: slot]?.flush(list)
            guard pacer.wrote(frames: frames, bytes: bytes, waiting: delivery.waiting, clock: { context.loop.now })
            else { break }
        }
        if let end = pacer.restEnd { context.loop.needsFlush(at: end) }
    }

    /// Call it before a critical message is given to these connections. If most of those that wait get it, their order
    /// hardly matters.
    private func hurry(_ slots: [UInt32]) {
        pacer.hurry()
        if urgent.count + slots.count <= delivery.waiting / 2 { urgent += slots }
    }

    private func writeUrgent() {
        while let slot = urgent.popLast() {
            guard delivery.isOpen(slot), let session = sessions[slot: slot] else { continue }
            session.flush(delivery.take(slot))
        }
    }

    private func writeRepliesIfResting() {
        if pacer.restEnd != nil {
            urgent += replied
            replied.removeAll(keepingCapacity: true)
            writeUrgent()
        } else if delivery.waiting == 0 {
            replied.removeAll(keepingCapacity: true)
        }
    }

    func endTurn() {
        if !urgent.isEmpty { writeUrgent() }
        writeSlice()
        if !replied.isEmpty { writeRepliesIfResting() }
        delivery.endTurn()
        lastDelivered = nil
        turn += 1
        if !forms.deflaters.isEmpty {
            context.metrics.plainBytes = forms.deflaters.reduce(0) { $0 + $1.codec.plainBytes }
            context.metrics.deflatedBytes = forms.deflaters.reduce(0) { $0 + $1.codec.deflatedBytes }
            context.metrics.deflateTime = forms.deflaters.reduce(.zero) { $0 + $1.time }
        }
    }

    // MARK: Rooms

    /// Registers a room that a session has joined, under the hub's id for it.
    func register(_ room: HubRoomID, name: RoomName, epoch: UInt64, isStored: Bool) {
        if let known = rooms[room], known.epoch == epoch, RoomName(known.name) == name { return }
        let policy = context.broker.policy(of: room)
        var record = RoomRecord(
            name: name.compacted().bytes,
            epoch: epoch,
            isStored: isStored,
            deliveryClass: policy.deliveryClass,
            priority: policy.priority,
            isDeflated: false
        )
        applyNamespace(to: &record, of: room)
        rooms.set(room, record)
    }

    /// A reload has replaced the namespaces.
    func adoptNamespaces() {
        for room in rooms.all {
            guard var record = rooms[room] else { continue }
            applyNamespace(to: &record, of: room)
            rooms.set(room, record)
        }
    }

    private func applyNamespace(to record: inout RoomRecord, of room: HubRoomID) {
        let row = context.namespaces.row(of: RoomName(record.name))
        let rules = context.namespaces[row]
        if rules.hasDeltas, !record.hasDeltas { deltas.restart(room) }
        record.isDeflated = rules.isDeflated
        record.hasDeltas = rules.hasDeltas
        record.isEditable = rules.settings.isEditable
        record.countsDeliveries = rules.countsDeliveries
        record.latencySlot = NamespaceLatencies.slot(of: row)
    }

    func record(of room: HubRoomID) -> RoomRecord {
        if let known = rooms[room] { return known }
        let policy = context.broker.policy(of: room)
        register(room, name: context.broker.roomName(of: room), epoch: 0, isStored: policy.deliveryClass.isLogged)
        return rooms[room]!
    }

    /// Updates the room's delivery statistics, if its namespace enables them.
    func count(in room: HubRoomID, _ change: (inout DeliveryCounts) -> Void) {
        guard let record = rooms[room], record.countsDeliveries else { return }
        reports.count(in: RoomName(record.name), change)
    }

    // MARK: Pushes

    func broadcast(_ publication: Publication, in room: HubRoomID) {
        let record = record(of: room)
        var subscribers = context.broker.liveSubscribers(of: room)
        if !publication.isBookkeeping {
            tracer?.arrived(publication, in: context.broker.roomName(of: room), record, subscribers: subscribers.count)
        }
        if let audience = audiences[room] {
            let all = subscribers
            subscribers = audience.recipients(of: publication, among: all, at: context.wall)
            let (refolding, retracting) = (audience.takeRefolding(), audience.takeRetracting())
            tracer?.withheld(
                publication,
                in: record,
                from: Set(all).subtracting(subscribers + refolding + retracting).sorted().compactMap(sessions.occupant)
            ) { audience.rejection(for: $0.id.slot) }
            for slot in refolding { sessions[slot: slot]?.reread(room, from: publication.offset) }
            if !retracting.isEmpty { retract(publication, in: room, record, from: retracting) }
        }
        if publication.isBookkeeping { return }
        if let sender = slot(excludedFrom: publication, among: subscribers),
            let place = subscribers.firstIndex(of: sender)
        {
            subscribers.remove(at: place)
            traceExclusion(of: sender, from: publication, in: room)
        }
        context.diagnostics.spans?.arrived(publication, in: room, record, subscribers: subscribers.count)
        if publication.isStale(at: context.wall) {
            tracer?.dropped(publication, in: record, for: subscribers.compactMap(sessions.occupant), .expired)
            context.metrics.drop(record.deliveryClass, .stale, UInt64(subscribers.count))
            return
        }
        if record.priority == .low, publication.offset == 0, context.shedder.loopPressure == .severe,
            !shedder.admit(deliveries: subscribers.count, in: room, named: record.name, at: context.now)
        {
            tracer?.dropped(publication, in: record, for: subscribers.compactMap(sessions.occupant), .overload)
            let count = subscribers.count { delivery.isOpen($0) }
            return context.metrics.drop(record.deliveryClass, .overload, UInt64(count))
        }
        var encoded = encode(publication, room, record)
        if record.priority == .critical { hurry(subscribers) }
        var served = delivery.spread(to: subscribers) { encoded.frame(as: forms[$0]) }
        if !delivery.congested.isEmpty {
            // Iterates over a copy, because full queues pause their rooms, which changes the broker's lists.
            for slot in Array(delivery.congested) {
                guard let session = sessions[slot: slot] else { continue }
                served += 1
                session.enqueueBehind(encoded.frame(as: session.form))
            }
        }
        if encoded.isSkipped {
            tracer?.dropped(publication, in: record, for: subscribers.compactMap(sessions.occupant), .tooLarge)
            return context.metrics.drop(record.deliveryClass, .size, UInt64(served))
        }
        if record.countsDeliveries { count(in: room) { $0.delivered += UInt64(served) } }
        let latency = context.wall > publication.timestamp ? context.wall - publication.timestamp : 0
        context.metrics.latencies.add(.milliseconds(latency), count: served, slot: record.latencySlot)
        context.metrics.messageSizes.add(bytes: publication.body.count)
    }

    private func retract(_ publication: Publication, in room: HubRoomID, _ record: RoomRecord, from slots: [UInt32]) {
        var encoded = encode(publication.retraction, room, record)
        for slot in slots { if let session = sessions[slot: slot] { session.enqueue(encoded.frame(as: session.form)) } }
    }

    /// The subscriber whose connection the publisher has left out.
    @inline(__always)
    private func slot(excludedFrom publication: Publication, among slots: @autoclosure () -> [UInt32]) -> UInt32? {
        guard MessageBody.hasTags(publication.body) else { return nil }
        guard let client = publication.excludedClient else { return pusherSockets.slot(excludedFrom: publication) }
        return slots().first { sessions.occupant(of: $0)?.has(id: client) == true }
    }

    /// Tells subscribers how many messages they have lost to overload. Call it on every tick.
    func announceShedMessages() {
        for loss in shedder.tick(at: context.now) where context.broker.roomName(of: loss.room).bytes == loss.name {
            let notice = MessageLoss(room: loss.name, extent: .dropped(count: loss.count), reason: "overload")
            for session in context.broker.liveSubscribers(of: loss.room).compactMap(sessions.occupant) {
                session.send(reply: session.form.frame(notice))
            }
        }
    }

    @inline(__always)
    private func encode(_ publication: Publication, _ room: HubRoomID, _ record: RoomRecord, maySkip: Bool = true)
        -> EncodedPublication
    {
        var encoded = EncodedPublication(
            publication,
            room: room,
            record: record,
            ids: &messageIDs,
            writeLimit: maySkip ? max(context.configuration.writeLimit, context.configuration.maxSize) : .max
        )
        if tracer != nil || record.hasDeltas, !encoded.isSkipped { annotate(&encoded, publication, record) }
        return encoded
    }

    @inline(never)
    private func annotate(_ encoded: inout EncodedPublication, _ publication: Publication, _ record: RoomRecord) {
        if let tracer { encoded.traceNumber = tracer.number(publication, in: record) }
        guard record.hasDeltas else { return }
        let isStored = encoded.message.isStored
        let key = deltas.key(in: encoded.room, offset: isStored ? publication.offset : nil)
        encoded.deltaFrames = DeltaFrames(encoded, key: isStored && publication.mayBeMarker ? .marker : key)
    }

    /// Delivers messages to a session that is catching up, or that acknowledges them.
    func deliver(batch publications: [Publication], room: HubRoomID, to session: ClientSession) {
        for publication in coalesces(room, for: session) ? publications.coalesced : publications {
            // A consumer has to acknowledge every message, and a folded read may be the first of this connection.
            if slot(excludedFrom: publication, among: [session.id.slot]) == session.id.slot,
                session.memberships.contains(where: { $0.room == room && $0.ackWindow == nil && !$0.isFolded })
            {
                traceExclusion(of: session.id.slot, from: publication, in: room)
            } else {
                deliver(publication, room: room, to: session)
            }
        }
    }

    private func traceExclusion(of slot: UInt32, from publication: Publication, in room: HubRoomID) {
        tracer?.withheld(publication, in: record(of: room), from: [slot].compactMap(sessions.occupant)) { _ in
            "the publisher has excluded this connection"
        }
    }

    /// A consumer that acknowledges gets every change.
    private func coalesces(_ room: HubRoomID, for session: ClientSession) -> Bool {
        guard context.namespaces.coalesceAny, let membership = session.memberships.first(where: { $0.room == room })
        else {
            return false
        }
        return membership.ackWindow == nil && context.namespaces.table(membership.namespace)?.coalesces == true
    }

    /// Returns what the session's filter lets pass of a message that was read for it.
    func offer(_ publication: Publication, room: HubRoomID, to session: ClientSession) -> Publication? {
        guard let audience = audiences[room] else { return publication }
        let passed = audience.offer(publication, to: session.id.slot, at: context.wall)
        if !audience.takeRefolding().isEmpty {
            session.reread(room, from: publication.offset)
        } else if passed == nil {
            tracer?.withheld(publication, in: record(of: room), from: [session]) { audience.rejection(for: $0.id.slot) }
        }
        return passed
    }

    /// Delivers one message to one session.
    func deliver(_ publication: Publication, room: HubRoomID, to session: ClientSession) {
        guard let publication = offer(publication, room: room, to: session) else { return }
        let record = record(of: room)
        let isStale = publication.isWithheld(at: context.wall)
        let attempt = session.willDeliver(publication.offset, in: room, isStale: isStale)
        if isStale {
            if publication.isBookkeeping { return }
            tracer?.dropped(publication, in: record, for: [session], .expired)
            return context.metrics.drop(record.deliveryClass, .stale)
        }
        if session.isPaused(room) {
            // A room that stops being stored has best-effort messages too, which cannot be read later.
            if publication.offset == 0 { session.announceDrops(1, in: room) }
            return
        }
        if record.priority == .critical { hurry([session.id.slot]) }
        if record.countsDeliveries { count(in: room) { $0.delivered += 1 } }
        guard attempt == 0 else {
            var again = encode(publication, room, record)
            (again.message.attempt, again.message.tagsAttempt) = (attempt, session.tagsAttempts)
            return session.enqueue(again.frame(as: session.form))
        }
        if lastDelivered?.isSame(publication, room: room, epoch: record.epoch) != true {
            lastDelivered = encode(publication, room, record)
        }
        guard lastDelivered?.isSkipped == true else {
            if let frame = lastDelivered?.frame(as: session.form) { session.enqueue(frame) }
            return
        }
        // A consumer that acknowledges must lose nothing, and its window bounds its queue.
        let isConsumer = session.memberships.contains { $0.room == room && $0.ackWindow != nil }
        var encoded = encode(publication, room, record, maySkip: !isConsumer)
        if encoded.isSkipped {
            tracer?.dropped(publication, in: record, for: [session], .tooLarge)
            context.metrics.drop(record.deliveryClass, .size)
        }
        session.enqueue(encoded.frame(as: session.form))
    }

    // MARK: Replies

    /// Returns a publication for a reply, or nil if it is withheld.
    func outgoing(_ publication: Publication, room: HubRoomID, for session: ClientSession) -> OutgoingPublication? {
        if publication.isBookkeeping { return nil }
        let record = record(of: room)
        if publication.isStale(at: context.wall) {
            context.metrics.drop(record.deliveryClass, .stale)
            tracer?.dropped(publication, in: record, for: [session], .expired)
            return nil
        }
        tracer?.recovered(publication, in: record, by: session)
        if record.countsDeliveries { count(in: room) { $0.delivered += 1 } }
        let origin = publication.originalEpoch(in: record.epoch)
        let id = messageIDs.next(epoch: origin, offset: publication.offset, isStored: record.isStored)
        var outgoing = OutgoingPublication(publication, isStored: record.isStored, id: id)
        if record.isEditable { outgoing.keepBytesExact(of: publication) }
        return outgoing
    }
}
