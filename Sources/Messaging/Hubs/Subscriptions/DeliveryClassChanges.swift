import Primitives
import Rooms

/// Rooms whose delivery class changes while clients are subscribed to them.
///
/// The clients are told to resubscribe, because only a subscription to a stored room has a position. None of them
/// misses a message that was acknowledged as guaranteed, even though nodes learn of the new class at different times:
///
/// - The room becomes stored. Other nodes may already have stored messages. In a cluster, this node has delivered them
///   and knows the last one, so the new subscriptions continue after it. In Redis mode, it has not read the room's
///   stream, so it first searches for where these messages begin. So does a node that was cut off when they subscribed.
/// - The room is no longer stored. It keeps its old class until every publish that was already accepted is decided, and
///   until this node and its lagging sessions have caught up. That also holds through a new epoch. Best-effort messages
///   are delivered in the meantime, too.
/// - The node has missed both changes. When it learns of the stored messages, it goes through one after the other.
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
        /// The room has become stored. Until its clients have resubscribed, it may have no subscriptions.
        var awaitsRenewals = false
    }

    /// How long lagging sessions may delay a change.
    private static let timeout = Interval.seconds(60)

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
    /// For how long other nodes may use another class than this one.
    private var overlap: Interval

    init(context: HubContext, registry: SessionRegistry, router: RequestRouter, registrations: RoomRegistrations) {
        self.context = context
        self.registry = registry
        self.router = router
        self.registrations = registrations
        overlap = context.settings.requestTimeout
    }

    /// Applies new namespaces, and schedules a change for each room that becomes stored or stops being stored.
    func adopt(_ namespaces: NamespaceTable, isAgreed: Bool) {
        guard namespaces != context.settings.namespaces else { return }
        context.adopt(namespaces)
        var searches: [RoomName: TimeSearch] = [:]
        for change in pending + reading.values + answered { searches[change.name] = change.search }
        let renewing = pending.filter(\.awaitsRenewals).map(\.name)
        (pending, reading, answered, context.stillStored) = ([], [:], [], [])
        overlap = isAgreed ? context.settings.requestTimeout : HubSettings.reloadWindow
        nextCheck = context.now
        for name in renewing { awaitRenewals(in: name) }
        for id in registry.roomSlots where registry[id].subscribers > 0 {
            guard !context.stillStored.contains(registry[id].name) else { continue }
            let (room, isStored) = (registry[id], context.stores(registry[id].name))
            // A search is finished even if the class has changed back, because messages were stored in between.
            var change = Change(name: room.name, due: context.now, search: searches[room.name])
            if change.search == nil, room.isStored == isStored {
                registry[id].policy = context.policy(for: room.name)
                continue
            }
            if !isStored, room.hasPositions { context.stillStored.insert(room.name) }
            if room.isStored, room.hasPositions { change.due = context.now + overlap }
            if !room.isStored, room.hasPositions, room.epoch == 0, change.search == nil {
                change.search = TimeSearch(before: room.addedAt)
            }
            pending.append(change)
        }
    }

    /// The owner of a best-effort room continues at `next`. If the room was stored while this node was cut off, its
    /// sessions may have missed earlier messages. This then makes it stored for them, and returns true.
    func recover(_ name: RoomName, epoch: UInt64, upTo next: UInt64) -> Bool {
        guard let id = registry.room(named: name), registry[id].isLive, !registry[id].isStored else { return false }
        var change = Change(name: name, due: context.now)
        if registry[id].next == 0 {
            let isSearching = context.subscriptionPolicy(for: name).deliveryClass.isLogged
            guard !isSearching, next > 1 else { return isSearching }
            change.search = TimeSearch(before: registry[id].addedAt)
        } else if epoch != registry[id].epoch || next <= registry[id].next {
            return false
        }
        context.stillStored.insert(name)
        startStoring(id, change)
        return true
    }

    /// In Redis mode: another node has stored a message in a best-effort room, so this one has missed a reload. If the
    /// room had its subscribers by then, this makes it stored for them.
    func recover(_ name: RoomName, storedAt time: Timestamp) {
        guard let id = registry.room(named: name), registry[id].isLive, !registry[id].isStored,
            time >= registry[id].addedAt, !context.subscriptionPolicy(for: name).deliveryClass.isLogged
        else { return }
        overlap = HubSettings.reloadWindow
        context.stillStored.insert(name)
        startStoring(id, Change(name: name, due: context.now, search: TimeSearch(before: registry[id].addedAt)))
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
        // With many rooms, or a slow owner, clients may need several attempts to resubscribe.
        if change.awaitsRenewals, context.renewals.isExpected(in: change.name) {
            return pending.append(Change(name: change.name, due: context.now + .seconds(1), awaitsRenewals: true))
        }
        // The room may have lost its subscribers, and perhaps got others.
        guard let room = registry.room(named: change.name) else { return finish(change) }
        if !registry[room].isStored, context.subscriptionPolicy(for: change.name).deliveryClass.isLogged {
            startStoring(room, change)
        } else if registry[room].isStored, !context.stores(change.name) {
            stopStoring(room, change)
        } else {
            finish(change)
        }
    }

    private func finish(_ change: Change) { context.stillStored.remove(change.name) }

    private func startStoring(_ room: HubRoomID, _ change: Change) {
        if let search = change.search {
            guard let end = search.result else { return read(from: search.offset, limit: 1, for: change) }
            registry[room].epoch = end.epoch
            registry[room].next = end.offset + 1
        }
        awaitRenewals(in: change.name)
        registry[room].policy = context.subscriptionPolicy(for: change.name)
        guard registry[room].epoch != 0 else { return registrations.reset(change.name) }
        var start = EpochChange(newAfter: Position(epoch: registry[room].epoch, offset: registry[room].next - 1))
        start.followsBestEffort = true
        registrations.restart(change.name, start)
    }

    /// Keeps the room stored until its clients have resubscribed, even if its class changes back.
    private func awaitRenewals(in name: RoomName) {
        if !context.stores(name) { context.stillStored.insert(name) }
        pending.append(Change(name: name, due: context.now + overlap, awaitsRenewals: true))
    }

    private func stopStoring(_ id: HubRoomID, _ change: Change) {
        let room = registry[id]
        let lagging = room.behind.filter { registry.lag(of: $0, in: id) > 0 }
        if room.hasPositions {
            // This node may have been cut off, and not have all messages yet.
            guard let head = change.head else { return read(from: 0, limit: 0, for: change) }
            guard room.isLive, head.epoch == room.epoch, head.next <= room.next else { return retry(change) }
            let haveCaughtUp = lagging.isEmpty && room.startedCount == room.subscribers
            guard haveCaughtUp || context.now >= change.deadline else { return pending.append(change) }
        }
        for slot in lagging {
            context.emit(.dropped(registry.session(slot), id, count: registry.lag(of: slot, in: id)))
        }
        finish(change)
        registry[id].policy = context.policy(for: change.name)
        registry[id].addedAt = context.wall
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
