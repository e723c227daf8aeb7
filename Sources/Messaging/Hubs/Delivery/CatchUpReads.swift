import Primitives
import Rooms

/// Serves the subscriptions that have a position of their own, because they are resuming, were paused, or use an
/// acknowledgement window. Each reads from the log, one request at a time, until it reaches the room's live position.
final class CatchUpReads {
    private struct Read {
        let session: SessionID
        let room: HubRoomID
        let serial: UInt32
        /// Where a folded read starts.
        let foldedFrom: UInt64?
    }

    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    private var inFlight: [UInt64: Read] = [:]
    /// Subscriptions that have caught up, but may not join the live list until the next turn.
    private var deferred: [(slot: UInt32, room: HubRoomID)] = []

    init(context: HubContext, registry: SessionRegistry, router: RequestRouter) {
        self.context = context
        self.registry = registry
        self.router = router
    }

    // MARK: Advancing

    /// Moves a subscription to the live list if it has caught up. Otherwise reads its next messages, if it may.
    func advance(_ slot: UInt32, row: Int) {
        let subscription = registry[slot, row]
        guard subscription.mode == .behind, !subscription.isFetching, !subscription.isPaused else { return }
        let room = subscription.room
        let livePosition = registry[room].next
        let isFolding = subscription.folding == .pending
        if subscription.next >= livePosition, !isFolding {
            guard subscription.ackWindow == nil, subscription.next == livePosition else { return }
            guard !registry.hasPendingBroadcast(in: room) else { return deferred.append((slot, room)) }
            return registry.makeLive(slot, row)
        }
        let limit = min(subscription.windowLeft, context.settings.historyLimit)
        guard limit > 0 else { return }
        registry[slot, row].isFetching = true
        var request = RoomRequest.Fetch(
            token: context.nextNumber(),
            partition: registry[room].partition,
            room: registry[room].name,
            epoch: registry[room].epoch,
            from: subscription.next,
            limit: UInt32(limit),
            consumer: subscription.consumer?.nameForReads ?? []
        )
        if isFolding { request.foldForSubscription() }
        inFlight[request.token] = Read(
            session: registry.session(slot),
            room: room,
            serial: subscription.serial,
            foldedFrom: isFolding ? subscription.next : nil
        )
        router.fetch(request)
    }

    /// Called on every tick, which retries failed reads.
    func advanceAll(in room: HubRoomID) {
        for slot in registry[room].behind {
            if let row = registry.row(slot, room) { advance(slot, row: row) }
        }
    }

    var hasDeferred: Bool { !deferred.isEmpty }

    func advanceDeferred() {
        let waiting = deferred
        deferred.removeAll()
        for (slot, room) in waiting {
            if let row = registry.row(slot, room) { advance(slot, row: row) }
        }
    }

    // MARK: Messages

    /// Passes live messages to the subscriptions that need them next, as far as their windows allow. This saves each of
    /// them a read of the log.
    func offer(_ publications: [Publication], from first: UInt64, through last: UInt64, in room: HubRoomID) {
        for slot in registry[room].behind {
            guard let row = registry.row(slot, room) else { continue }
            let subscription = registry[slot, row]
            if !subscription.isFetching, !subscription.isPaused, subscription.next >= first, subscription.next <= last,
                first + UInt64(publications.count) == last + 1, subscription.folding != .pending
            {
                let start = Int(subscription.next - first)
                let end = min(publications.count, start + subscription.windowLeft)
                deliver(Array(publications[start..<end]), to: slot, row: row)
            }
            advance(slot, row: row)
        }
    }

    /// Returns false if the reply is not for one of these reads.
    func receive(_ result: Result<FetchReply, RequestError>, number: UInt64) -> Bool {
        guard let read = inFlight.removeValue(forKey: number) else { return false }
        if let row = registry.row(of: read.session, in: read.room, serial: read.serial) {
            assert(registry[read.session.slot, row].isFetching, "a subscription has one read in flight at a time")
            registry[read.session.slot, row].isFetching = false
            // The next tick retries a failed read.
            if case .success(let reply) = result { finish(read, row: row, with: reply) }
        }
        return true
    }

    private func finish(_ read: Read, row: Int, with reply: FetchReply) {
        let slot = read.session.slot
        // A pause may have moved the subscription back, so that these are not its next messages. They are read again
        // after the pause.
        guard !registry[slot, row].isPaused else { return }
        // The offsets of another epoch mean nothing here. The room is about to be reset.
        guard reply.head.epoch == registry[read.room].epoch else { return }
        let next = registry[slot, row].next
        let start = max(next, reply.head.first)
        let isFolding = registry[slot, row].folding == .pending
        // The same goes for a pause that is already over. Folded messages have no consecutive offsets to show it.
        let isMisplaced = isFolding ? read.foldedFrom != next : (reply.publications.first?.offset ?? 0) > start
        if isMisplaced { return advance(slot, row: row) }
        if start > next {
            context.countGap()
            context.emit(.gap(read.session, read.room, Gap(from: next, to: start - 1, reason: .trimmed)))
            registry[slot, row].next = start
            registry[slot, row].settled = start - 1
        }
        var unseen = reply.publications.filter { $0.offset >= start }
        let limit = registry[slot, row].windowLeft
        if unseen.count > limit { unseen.removeLast(unseen.count - limit) }
        deliver(unseen, to: slot, row: row)
        if isFolding {
            let reached = registry[slot, row].next
            registry[slot, row].folding = Folding(next: reached, head: reply.head)
            if reached > next || reached == reply.head.next { advance(slot, row: row) }
            return
        }
        // Without progress, the next tick asks again. An owner on this shard would give the same answer immediately.
        if registry[slot, row].next > next || next >= registry[read.room].next { advance(slot, row: row) }
    }

    private func deliver(_ publications: [Publication], to slot: UInt32, row: Int) {
        guard let last = publications.last else { return }
        assert(!registry[slot, row].isPaused, "a paused subscription receives no stored messages")
        assert(publications.count <= registry[slot, row].windowLeft, "deliveries fit the acknowledgement window")
        assert(publications[0].offset >= registry[slot, row].next, "a subscription gets no message twice")
        registry[slot, row].next = last.offset + 1
        context.emit(.publications(registry.session(slot), registry[slot, row].room, publications))
    }

    // MARK: Backpressure

    func pause(_ session: SessionID, in room: HubRoomID, nextOffset: UInt64) {
        guard let row = registry.row(of: session, in: room) else { return }
        if registry[session.slot, row].mode == .live {
            registry[session.slot, row].next = nextOffset
            registry.makeBehind(session.slot, row)
        } else if nextOffset < registry[session.slot, row].next {
            registry[session.slot, row].next = nextOffset
        }
        registry[session.slot, row].isPaused = true
        if registry[session.slot, row].folding == .done { registry[session.slot, row].folding = .pending }
    }

    func unpause(_ session: SessionID) {
        guard registry.isOpen(session) else { return }
        for row in 0..<registry.subscriptionCount(of: session.slot) where registry[session.slot, row].isPaused {
            registry[session.slot, row].isPaused = false
            advance(session.slot, row: row)
        }
    }
}
