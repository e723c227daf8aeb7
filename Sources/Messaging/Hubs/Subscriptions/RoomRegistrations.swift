import Primitives
import Rooms

/// Sets a room's live position when its registration is confirmed, and registers it again when its history restarts.
final class RoomRegistrations {
    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    private let subscribes: SubscribeRequests
    private let starts: StartPositions
    private let departures: Departures
    private let delivery: LiveDelivery

    init(
        context: HubContext,
        registry: SessionRegistry,
        router: RequestRouter,
        subscribes: SubscribeRequests,
        starts: StartPositions,
        departures: Departures,
        delivery: LiveDelivery
    ) {
        self.context = context
        self.registry = registry
        self.router = router
        self.subscribes = subscribes
        self.starts = starts
        self.departures = departures
        self.delivery = delivery
    }

    func confirm(_ name: RoomName, head: RoomHead, isLive: Bool, formerEpochs: [HubMessage.FormerEpoch]) {
        guard let room = registry.room(named: name) else { return }
        let isGranted = registry[room].positions == .requested && head.next != 0
        if isGranted { registry[room].positions = .granted }
        confirm(room, head: head, isLive: isLive, formerEpochs: formerEpochs)
        if isGranted, registry.room(named: name) == room { subscribes.startWaiting(in: room) }
    }

    /// Ignores an answer from before the hub has left the room and returned with a client that needs a position.
    func confirmListening(_ name: RoomName, head: RoomHead) {
        guard let room = registry.room(named: name), registry[room].positions == .unneeded else { return }
        confirm(room, head: head, isLive: true, formerEpochs: [])
    }

    private func confirm(_ id: HubRoomID, head: RoomHead, isLive: Bool, formerEpochs: [HubMessage.FormerEpoch]) {
        let room = registry[id]
        if room.isLive {
            // If the hub leaves a room and returns at once, it takes the answer to its first registration for that to
            // the second. The relay has started over meanwhile, and does not report what happened in between.
            guard router.route == .cluster, room.isStored, head.next != 0 else { return }
            guard head.epoch == room.epoch else { return restart(room.name, at: head) }
            guard head.next > room.next else { return }
        }
        if room.isStored, head.next == 0 {
            // This answers a registration from before the room became stored.
            return registerAgain(id)
        }
        let hasPositions = room.isStored && room.startedCount > 0
        if hasPositions, !rejoin(id, at: head) { return restart(room.name, at: head) }
        room.isLive = isLive
        room.epoch = head.epoch
        room.formerEpochs = formerEpochs
        room.next = head.next
        room.advancedAt = context.now
        if hasPositions { delivery.resume(room.name, epoch: head.epoch, next: head.next) }
        subscribes.startWaiting(in: id)
    }

    /// A stored room was registered again while its sessions kept their positions, as happens during a takeover. Live
    /// sessions that have missed messages will read them from the log. Returns false if `head` does not continue the
    /// history that they know.
    private func rejoin(_ room: HubRoomID, at head: RoomHead) -> Bool {
        let state = registry[room]
        guard head.epoch == state.epoch, head.next >= state.next else { return false }
        if head.next > state.next {
            let next = nextForLiveSessions(in: room)
            for slot in state.live {
                guard let row = registry.row(slot, room) else {
                    preconditionFailure("a live session is not subscribed")
                }
                registry[slot, row].next = next
                registry.makeBehind(slot, row)
            }
        }
        return true
    }

    /// Sessions that leave the live list do not get the broadcasts that the edge has yet to handle.
    private func nextForLiveSessions(in room: HubRoomID) -> UInt64 {
        if registry.hasPendingBroadcast(in: room) {
            for case .broadcast(room, let publication) in context.directives where publication.offset > 0 {
                return publication.offset
            }
        }
        return registry[room].next
    }

    /// Like `reset`, but clients that resubscribe without a position miss no stored message.
    func restart(_ name: RoomName, _ change: EpochChange) {
        guard let room = registry.room(named: name), registry[room].isStored || change.cause == .bestEffort else {
            return
        }
        subscribes.expectRenewals(in: room, after: change, liveNext: nextForLiveSessions(in: room))
        reset(name)
    }

    /// For when it is unknown where the old epoch ended. Clients continue at their old offsets, or else at `head`.
    private func restart(_ name: RoomName, at head: RoomHead) {
        restart(name, EpochChange(newAfter: Position(epoch: head.epoch, offset: max(head.next, 1) - 1)))
    }

    /// Sets `Hub.writeRefusal`. Named consumers lose their subscriptions, because their acknowledgements could no
    /// longer be stored. When they resubscribe, the refusal names the primary.
    func refuseWrites(with refusal: RequestError?) {
        let wasPrimary = context.writeRefusal == nil
        context.writeRefusal = refusal
        guard wasPrimary, refusal != nil else { return }
        for room in registry.roomSlots {
            for slot in registry[room].behind {
                if let row = registry.row(slot, room), registry[slot, row].consumer != nil { cancel(slot, in: room) }
            }
        }
    }

    private func cancel(_ slot: UInt32, in room: HubRoomID) {
        let name = registry[room].name
        departures.remove(slot, from: room)
        context.emit(.resubscribe(registry.session(slot), name))
    }

    /// Cancels the room's running subscriptions, and tells their clients to resubscribe.
    func reset(_ name: RoomName) {
        guard let room = registry.room(named: name) else { return }
        for slot in (registry[room].live + registry[room].behind) { cancel(slot, in: room) }
        precondition(registry[room].startedCount == 0, "a position has survived the reset of its room")
        if registry.room(named: name) == room { registerAgain(room) }
    }

    /// Registers the room as if it were unknown. Subscriptions that have not started yet will start in its new history.
    private func registerAgain(_ room: HubRoomID) {
        starts.restart(in: room)
        registry[room].isLive = false
        router.unregister(room)
        router.register(room)
    }
}
