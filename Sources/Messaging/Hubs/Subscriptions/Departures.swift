import Primitives
import Rooms

/// Removes subscriptions, together with their presence, their share of the subscriber count, and the registration of a
/// room that is left empty.
final class Departures {
    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    private let budget: WorkBudget
    private let presence: HubPresence
    private let counts: SubscriberCounts

    init(
        context: HubContext,
        registry: SessionRegistry,
        router: RequestRouter,
        budget: WorkBudget,
        presence: HubPresence,
        counts: SubscriberCounts
    ) {
        self.context = context
        self.registry = registry
        self.router = router
        self.budget = budget
        self.presence = presence
        self.counts = counts
    }

    func remove(_ slot: UInt32, from room: HubRoomID) {
        if let row = registry.row(slot, room) { remove(slot, row: row) }
    }

    private func remove(_ slot: UInt32, row: Int) {
        let (room, hasWindow) = registry.read(slot, row) { ($0.room, $0.hasWindow) }
        presence.leave(slot, room: room)
        if hasWindow, registry[slot, row].consumer != nil {
            // The consumer may continue on another node at once.
            let (partition, name) = (registry[room].partition, registry[room].name)
            router.send(.saveCursors(hub: context.settings.shard, partition, name, token: 0), to: partition)
        }
        let wasLast = registry.unsubscribe(slot, row)
        if wasLast { router.unregister(room) } else { counts.markChanged(room) }
    }

    /// Removes a subscription that has not started, and replies with the error. A renewal gets time for a retry.
    func refuse(_ request: PendingSubscribe, with error: RequestError) {
        let name = registry[request.room].name
        if let change = request.options.renewed {
            context.renewals.expect(request.session, in: name, after: change, now: context.now)
        }
        remove(request.session.slot, from: request.room)
        context.emit(.subscribed(request.token, name, .failure(error)))
    }

    func close(_ session: SessionID) {
        if registry.beginClosing(session) { leaveRooms(session) }
    }

    /// Takes the session out of its rooms, a few at a time. A Redis client may be in 100,000 rooms, and thousands of
    /// connections may close together.
    private func leaveRooms(_ session: SessionID) {
        budget.perform(.departures) { [unowned self] _ in
            precondition(registry.isOpen(session), "a slot was freed before its session had left all rooms")
            var count = 0
            while count < 512, case let rows = registry.subscriptionCount(of: session.slot), rows > 0 {
                remove(session.slot, row: rows - 1)
                count += 1
            }
            if registry.subscriptionCount(of: session.slot) > 0 {
                leaveRooms(session)
            } else {
                registry.close(session)
            }
            return 2 * count
        }
    }
}
