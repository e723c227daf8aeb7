import Primitives
import Rooms

/// Moves the acknowledgement windows of subscriptions, and sends the cursors of named consumers to the rooms' owners.
final class ConsumerAcknowledgements {
    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    private let catchUp: CatchUpReads
    /// The sessions that wait for their cursors to be stored, with the numbers of the unanswered requests.
    private var saving: [SessionID: Set<UInt64>] = [:]
    private var sessionsByRequest: [UInt64: SessionID] = [:]

    init(context: HubContext, registry: SessionRegistry, router: RequestRouter, catchUp: CatchUpReads) {
        self.context = context
        self.registry = registry
        self.router = router
        self.catchUp = catchUp
    }

    /// Returns how many messages were acknowledged for the first time.
    func acknowledge(_ position: Position, by session: SessionID, in name: RoomName) throws(RequestError) -> UInt64 {
        guard let (room, row) = registry.subscription(of: session, to: name) else { throw .notSubscribed }
        let subscription = registry[session.slot, row]
        guard subscription.ackWindow != nil else { throw .notSubscribed }
        guard position.epoch == registry[room].epoch, position.offset < subscription.next else { throw .badPosition }
        guard position.offset > subscription.acknowledged else { return 0 }
        if !saving.isEmpty { saving[session] = nil }
        registry[session.slot, row].acknowledged = position.offset
        registry[session.slot, row].settled = max(subscription.settled, position.offset)
        sendCursor(of: registry[session.slot, row])
        // An urgent update is lost if the room has no owner right now, so it does not replace the batched one.
        if subscription.consumer?.isUrgent == true { sendCursor(of: registry[session.slot, row], isUrgent: true) }
        catchUp.advance(session.slot, row: row)
        return position.offset - min(position.offset, subscription.settled)
    }

    /// See `Hub.saveCursors`.
    func saveCursors(of session: SessionID) -> Bool {
        if let requests = saving[session] { return requests.isEmpty }
        var requests: Set<UInt64> = []
        for row in 0..<registry.subscriptionCount(of: session.slot) where registry[session.slot, row].consumer != nil {
            let room = registry[registry[session.slot, row].room]
            let number = context.nextNumber()
            requests.insert(number)
            sessionsByRequest[number] = session
            router.send(
                .saveCursors(hub: context.settings.shard, room.partition, room.name, token: number),
                to: room.partition
            )
        }
        if !requests.isEmpty { saving[session] = requests }
        return requests.isEmpty
    }

    func noteSaved(_ number: UInt64) {
        if let session = sessionsByRequest.removeValue(forKey: number) { saving[session]?.remove(number) }
    }

    func forget(_ session: SessionID) { if !saving.isEmpty { saving[session] = nil } }

    /// See `Hub.storeCursor`.
    func record(_ failures: FailedAttempts, of session: SessionID, in room: HubRoomID) -> Bool {
        guard let row = registry.row(of: session, in: room),
            registry[session.slot, row].mode != .starting, let consumer = registry[session.slot, row].consumer
        else { return false }
        consumer.details.failures = max(consumer.details.failures, failures)
        sendCursor(of: registry[session.slot, row], isUrgent: true)
        return true
    }

    /// Stores the position of the subscription's named consumer, if it has one.
    ///
    /// - Parameter offset: defaults to the last acknowledged one.
    func sendCursor(
        of subscription: SessionRegistry.Subscription,
        at offset: UInt64? = nil,
        isUrgent: Bool = false,
        isStart: Bool = false
    ) {
        guard let consumer = subscription.consumer else { return }
        assert(subscription.ackWindow != nil, "a named consumer has an acknowledgement window")
        let room = registry[subscription.room]
        let position = Position(epoch: room.epoch, offset: offset ?? subscription.acknowledged)
        if consumer.details.failures.offset <= position.offset { consumer.details.failures = .zero }
        let details = consumer.details
        var update = CursorUpdate(room: room.name, consumer: consumer.name, position: position, details: details)
        update.isStart = isStart
        router.send(.acknowledge(room.partition, update, isUrgent: isUrgent), to: room.partition)
    }
}
