import Primitives
import Rooms

/// Rooms whose delivery class changes while clients are subscribed to them.
///
/// The clients are told to resubscribe, because only a subscription to a stored room has a position. None of them
/// misses a message that was acknowledged as guaranteed, even though nodes learn of the new class at different times:
///
/// - The room becomes stored. Other nodes may already have stored messages. In a cluster, this node has delivered them
///   and knows the last one, so the new subscriptions continue after it. In Redis mode, it has not read the room's
///   stream, so it first searches for where these messages begin.
/// - The room is no longer stored. It keeps its old class until every publish that was already accepted is decided, and
///   until this node and its lagging sessions have caught up. Best-effort messages are delivered in the meantime, too.
final class DeliveryClassChanges {
    /// A room whose class no longer matches its namespace.
    private struct Change {
        var name: RoomName
        var due: Instant
        /// From this time on, the change no longer waits for lagging sessions, and tells them what they miss.
        var deadline = Instant.distantFuture
        var search: TimeSearch?
        /// The room as its owner had it when the change was due.
        var head: RoomHead?
    }

    /// How long lagging sessions may delay a change.
    private static let timeout = Interval.seconds(60)
    /// How far apart nodes in Redis mode may reload.
    private static let reloadWindow = Interval.seconds(30)

    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    private let registrations: RoomRegistrations
    private var pending: [Change] = []
    /// The changes that wait for the reply to a read, by its number.
    private var reading: [UInt64: Change] = [:]
    /// Those that have their reply, and continue in the next turn.
    private var answered: [Change] = []
    private var nextCheck = Instant.zero

    init(context: HubContext, registry: SessionRegistry, router: RequestRouter, registrations: RoomRegistrations) {
        self.context = context
        self.registry = registry
        self.router = router
        self.registrations = registrations
    }

    /// Applies new namespaces, and schedules a change for each room that becomes stored or stops being stored.
    ///
    /// - Parameter wall: see `Hub.follow(_:reloadedAt:)`.
    func adopt(_ namespaces: NamespaceTable, reloadedAt wall: Timestamp?) {
        guard namespaces != context.settings.namespaces else { return }
        context.adopt(namespaces)
        var searches: [RoomName: TimeSearch] = [:]
        for change in pending + reading.values + answered { searches[change.name] = change.search }
        (pending, reading, answered) = ([], [:], [])
        nextCheck = context.now
        for room in registry.roomSlots where registry[room].subscribers > 0 {
            let policy = context.policy(for: registry[room].name)
            if policy.deliveryClass.isLogged == registry[room].isStored {
                registry[room].policy = policy
            } else {
                pending.append(change(of: registry[room], at: wall, continuing: searches[registry[room].name]))
            }
        }
    }

    private func change(of room: SessionRegistry.Room, at wall: Timestamp?, continuing search: TimeSearch?) -> Change {
        let (now, window) = (context.now, DeliveryClassChanges.reloadWindow)
        let due = !room.isStored || room.startedCount == 0 ? now : wall == nil ? context.requestDeadline : now + window
        var change = Change(name: room.name, due: due)
        if let wall, !room.isStored, room.epoch == 0 {
            change.search = search ?? TimeSearch(before: wall - min(now - room.addedAt, window).milliseconds)
        }
        return change
    }

    var isDue: Bool { !answered.isEmpty || !pending.isEmpty && context.now >= nextCheck }

    /// Call this at the start of a turn, when all messages of the previous one have been handed to the connections.
    func applyDue() {
        let now = context.now
        var due = answered
        answered = []
        if now >= nextCheck {
            nextCheck = now + .milliseconds(100)
            due += pending.filter { $0.due <= now }
            pending.removeAll { $0.due <= now }
        }
        for change in due { apply(change) }
    }

    private func apply(_ change: Change) {
        // The room may have lost its subscribers, and got others with the new class.
        guard let room = registry.room(named: change.name), registry[room].isStored != context.stores(change.name)
        else { return }
        if registry[room].isStored { stopStoring(room, change) } else { startStoring(room, change) }
    }

    private func startStoring(_ room: HubRoomID, _ change: Change) {
        if let search = change.search {
            guard let end = search.result else { return read(from: search.offset, limit: 1, for: change) }
            registry[room].epoch = end.epoch
            registry[room].next = end.offset + 1
        }
        registry[room].policy = context.policy(for: change.name)
        guard registry[room].epoch != 0 else { return registrations.reset(change.name) }
        let end = Position(epoch: registry[room].epoch, offset: registry[room].next - 1)
        registrations.restart(change.name, EpochChange(newAfter: end))
    }

    private func stopStoring(_ room: HubRoomID, _ change: Change) {
        let lagging = registry[room].behind.filter { registry.lag(of: $0, in: room) > 0 }
        if registry[room].startedCount > 0 {
            // This node may have been cut off, and not have all messages yet.
            guard let head = change.head else { return read(from: 0, limit: 0, for: change) }
            guard head.epoch == registry[room].epoch, head.next <= registry[room].next else { return retry(change) }
            guard lagging.isEmpty || context.now >= change.deadline else { return pending.append(change) }
        }
        for slot in lagging {
            context.emit(.dropped(registry.session(slot), room, count: registry.lag(of: slot, in: room)))
        }
        registry[room].policy = context.policy(for: change.name)
        registrations.reset(change.name)
    }

    // MARK: Reads

    private func read(from offset: UInt64, limit: UInt32, for change: Change) {
        let (number, partition) = (context.nextNumber(), context.partition(of: change.name))
        reading[number] = change
        router.fetch(.init(token: number, partition: partition, room: change.name, from: offset, limit: limit))
    }

    private func retry(_ change: Change) {
        pending.append(Change(name: change.name, due: context.now + .seconds(1), search: change.search))
    }

    /// Returns false if the reply is not for one of these reads.
    func receive(_ result: Result<FetchReply, RequestError>, number: UInt64) -> Bool {
        guard var change = reading.removeValue(forKey: number) else { return false }
        switch result {
        case .success(let reply):
            change.search?.receive(reply)
            change.head = reply.head
            change.deadline = context.now + DeliveryClassChanges.timeout
            answered.append(change)
        case .failure: retry(change)
        }
        return true
    }
}
