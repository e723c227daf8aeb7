import Primitives
import Rooms

/// Reports how many subscribers each room has on this shard. The rooms' owners keep the totals, which Redis clients see
/// in the replies to `PUBLISH` and `PUBSUB NUMSUB`.
final class SubscriberCounts {
    /// A subscription that starts once the owner has counted it.
    typealias Waiter = (token: RequestToken, room: RoomName, options: SubscribeOptions)

    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    /// Rooms whose number of subscribers has changed since it was last reported.
    private var changed: [HubRoomID] = []
    private var waiters: [UInt64: Waiter] = [:]

    init(context: HubContext, registry: SessionRegistry, router: RequestRouter) {
        self.context = context
        self.registry = registry
        self.router = router
    }

    /// Reports the room's count immediately. The subscription waits for the owner's confirmation.
    func report(_ room: HubRoomID, for token: RequestToken, options: SubscribeOptions) {
        let number = context.nextNumber()
        waiters[number] = (token, registry[room].name, options)
        report(room, number: number)
    }

    /// Returns the subscription that was waiting for this confirmation, if any.
    func confirm(_ number: UInt64) -> Waiter? {
        var waiter = waiters.removeValue(forKey: number)
        waiter?.options.isCounted = false
        return waiter
    }

    /// The room's count will be reported with the next `flush`.
    func markChanged(_ room: HubRoomID) {
        guard !registry[room].hasUnreportedCount else { return }
        registry[room].hasUnreportedCount = true
        changed.append(room)
    }

    /// Reports the changes that no request is waiting for. Called on every tick.
    func flush() {
        guard !changed.isEmpty else { return }
        let rooms = changed
        changed.removeAll(keepingCapacity: true)
        for room in rooms {
            registry[room].hasUnreportedCount = false
            if registry[room].subscribers > 0 { report(room, number: 0) }
        }
    }

    /// - Parameter number: identifies the confirmation, or 0 if none is needed.
    private func report(_ room: HubRoomID, number: UInt64) {
        let state = registry[room]
        assert(state.subscribers > 0, "the last subscriber is subtracted by unregistering the room")
        let delta = Int32(clamping: state.subscribers) - state.reportedCount
        guard delta != 0 || number != 0 else { return }
        registry[room].reportedCount += delta
        router.send(
            .subscriberCount(hub: context.settings.shard, state.partition, state.name, delta: delta, token: number),
            to: state.partition
        )
    }
}
