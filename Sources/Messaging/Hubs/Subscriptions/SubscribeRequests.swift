import Primitives
import Rooms

/// A subscribe request that was accepted but has no reply yet. It waits in one place at a time, and is a class so that
/// moving on does not copy it.
final class PendingSubscribe {
    let token: RequestToken
    let room: HubRoomID
    fileprivate(set) var options: SubscribeOptions

    @inline(__always) init(token: RequestToken, room: HubRoomID, options: SubscribeOptions) {
        self.token = token
        self.room = room
        self.options = options
    }

    var session: SessionID { token.session }
    var hasPosition: Bool { options.renewed != nil || options.recover != nil }
}

/// Checks subscribe requests against the limits, and holds each one until it can start. It may have to wait for the
/// room's live position, for the owner to count it, or for the next turn. In a stored room, `StartPositions` then takes
/// over.
final class SubscribeRequests {
    /// Whether a best-effort room has stored messages after this position. It then becomes stored again.
    var hasMissedMessages: (HubRoomID, Position) -> Bool = { _, _ in preconditionFailure("the hub has set no handler") }

    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    private let counts: SubscriberCounts
    private let starts: StartPositions
    private let departures: Departures
    private let stranded: StrandedSessions

    init(
        context: HubContext,
        registry: SessionRegistry,
        router: RequestRouter,
        counts: SubscriberCounts,
        starts: StartPositions,
        departures: Departures,
        stranded: StrandedSessions
    ) {
        self.context = context
        self.registry = registry
        self.router = router
        self.counts = counts
        self.starts = starts
        self.departures = departures
        self.stranded = stranded
    }

    // MARK: Admission

    /// Returns the room if the session has a subscription to it that has yet to start.
    func subscribe(_ token: RequestToken, to name: RoomName, options: SubscribeOptions) -> HubRoomID? {
        guard registry.isOpen(token.session) else { return nil }
        guard let room = add(token, to: name, options), let row = registry.row(of: token.session, in: room) else {
            return nil
        }
        return registry.read(token.session.slot, row) { $0.mode } == .starting ? room : nil
    }

    /// Returns nil if a limit keeps the session out of the room.
    private func add(_ token: RequestToken, to name: RoomName, _ options: SubscribeOptions) -> HubRoomID? {
        func fail(_ error: RequestError) { context.emit(.subscribed(token, name, .failure(error))) }
        let known = registry.room(named: name)
        if let known, let row = registry.row(token.session.slot, known) {
            if options.takesOver {
                replace(row: row, with: accept(token, in: known, options))
            } else {
                fail(.alreadySubscribed)
            }
            return known
        }
        if Growth.subscription.isRefused(at: context.memory), !name.isHidden, !ConsumerName.isInternal(options.consumer)
        {
            fail(.noMemory(.subscription))
            return nil
        }
        guard registry.reserveSubscription(limit: context.settings.maxSubscriptions) else {
            // Reaching the node's limit is not this client's fault, and the condition is temporary.
            fail(.busy)
            return nil
        }
        let request = accept(token, in: known ?? addRoom(name), options)
        let row = registry.subscribe(token.session.slot, makeSubscription(for: request))
        if known == nil {
            if options.isCounted, router.mayBePlainChannel(name) { registry[request.room].positions = .unneeded }
            router.register(request.room)
        } else if !options.isCounted {
            counts.markChanged(request.room)
        }
        admit(request, row: row)
        return request.room
    }

    private func accept(_ token: RequestToken, in room: HubRoomID, _ options: SubscribeOptions) -> PendingSubscribe {
        let request = PendingSubscribe(token: token, room: room, options: options)
        request.options.renewed = context.renewals.begin(token.session, in: registry[room].name)
        guard let renewed = request.options.renewed, options.recover != nil else { return request }
        if renewed.cause == .stored, options.ackWindow == nil, !options.isFolded {
            // SDKs keep the position of an earlier time when the room was stored, and would get messages again.
            request.options.recover = renewed.newAfter
        } else if renewed.cause != .bestEffort {
            // A client with a position of its own needs no other, and may move to another node.
            context.renewals.remove(token.session, in: registry[room].name)
            request.options.renewed = nil
        }
        return request
    }

    /// Replaces the session's subscription without leaving the room. If the new one specifies no position, it continues
    /// where the old one was.
    private func replace(row: Int, with request: PendingSubscribe) {
        let former = registry[request.session.slot, row]
        guard former.mode != .live || !registry.hasPendingBroadcast(in: request.room) else {
            // The session still has to get this turn's messages as a live subscriber.
            return registry.deferToNextTurn(request)
        }
        let hasPosition = request.options.recover != nil || request.options.fromBeginning
        if registry[request.room].isStored, former.mode != .starting, !hasPosition {
            let next = former.mode == .live ? registry[request.room].next : former.next
            request.options.recover = Position(epoch: registry[request.room].epoch, offset: next - 1)
        }
        registry.replace(request.session.slot, row, by: makeSubscription(for: request))
        admit(request, row: row)
    }

    private func addRoom(_ name: RoomName) -> HubRoomID {
        let name = name.compacted()
        let (policy, partition) = (context.subscriptionPolicy(for: name), context.partition(of: name))
        return registry.add(.init(name: name, policy: policy, partition: partition, addedAt: context.wall))
    }

    private func makeSubscription(for request: PendingSubscribe) -> SessionRegistry.Subscription {
        SessionRegistry.Subscription(room: request.room, serial: context.nextSerial(), options: request.options)
    }

    /// Sets the deadline of a request whose subscription is now in the registry.
    private func admit(_ request: PendingSubscribe, row: Int) {
        request.options.takesOver = false
        let deadline: Instant =
            switch request.options.timeout {
            case .brief: context.now + context.settings.subscribeTimeout
            case .usual: context.requestDeadline
            case .endless: .distantFuture
            }
        request.options.deadline = min(request.options.deadline, deadline)
        start(request, row: row)
    }

    // MARK: Starting

    private func start(_ request: PendingSubscribe) {
        if let row = registry.row(of: request.session, in: request.room) { start(request, row: row) }
    }

    /// Starts the subscription, or queues it for whatever it still needs.
    private func start(_ request: PendingSubscribe, row: Int) {
        let (id, room) = (request.room, registry[request.room])
        if request.options.takesOver { return replace(row: row, with: request) }
        guard room.isLive else { return registry.wait(request) }
        if request.options.isFolded, let error = router.editRefusal(in: room.name) {
            return departures.refuse(request, with: error)
        }
        if request.options.timeout == .brief, request.options.recover != nil, stranded.isUnserved(id) {
            // Other subscribers keep the room live here, but an SDK must not be told that it has caught up.
            return departures.refuse(request, with: .noQuorum)
        }
        if request.options.isCounted, room.subscribers > 1 {
            return counts.report(id, for: request.token, options: request.options)
        }
        guard !registry.hasPendingBroadcast(in: id) else { return registry.deferToNextTurn(request) }
        if room.isStored, !request.options.isCounted, room.positions != .granted {
            if room.positions == .unneeded { router.requestPositions(in: id) }
            return registry.wait(request)
        }
        if room.isStored { return starts.find(for: request, row: row) }
        // The room is about to become stored.
        if context.stores(room.name) { return registry.wait(request) }
        let renewed = request.options.renewed
        if let renewed, hasMissedMessages(id, renewed.newAfter) { return registry.wait(request) }
        guard request.options.ackWindow == nil else { return departures.refuse(request, with: .notStored) }
        registry.makeLive(request.session.slot, row)
        context.renewals.remove(request.session, in: room.name)
        let wasRecovering = request.options.recover != nil || renewed != nil && renewed?.cause != .bestEffort
        let result = SubscribeResult(room: id, isStored: false, epoch: 0, offset: 0, wasRecovering: wasRecovering)
        context.emit(.subscribed(request.token, room.name, .success(result)))
    }

    func startDeferred() {
        for request in registry.takeDeferred() { start(request) }
    }

    func startWaiting(in room: HubRoomID) {
        let waiting = registry.takeWaiting(in: room)
        for index in waiting.indices { waiting.read(index, start) }
    }

    /// Starts the subscription that the owner has counted. Returns false if none was waiting for this confirmation.
    func startCounted(number: UInt64) -> Bool {
        guard let (token, name, options) = counts.confirm(number) else { return false }
        if let room = registry.room(named: name) { start(PendingSubscribe(token: token, room: room, options: options)) }
        return true
    }

    /// Fails the subscriptions that have waited too long for an owner, and retries the others.
    func retryWaiting(in room: HubRoomID) {
        guard registry[room].isLive || registry.hasOverdueWaiter(in: room, at: context.now) else { return }
        for request in registry.takeWaiting(in: room) {
            if request.options.deadline <= context.now {
                starts.retryOrFail(request, with: .timeout)
            } else if registry[room].isLive {
                start(request)
            } else {
                registry.wait(request)
            }
        }
    }

    // MARK: Renewals

    /// Remembers where the room's sessions continue, which are about to be told to resubscribe. The live ones have yet
    /// to receive the messages from `liveNext` on.
    func expectRenewals(in room: HubRoomID, after change: EpochChange, liveNext: UInt64) {
        func expect(_ slot: UInt32, next: UInt64) {
            let (session, name) = (registry.session(slot), registry[room].name)
            context.renewals.expect(session, in: name, after: change.rewound(to: next), now: context.now)
        }
        for slot in registry[room].live { expect(slot, next: liveNext) }
        for slot in registry[room].behind {
            if let row = registry.row(slot, room) { expect(slot, next: registry[slot, row].next) }
        }
    }
}
