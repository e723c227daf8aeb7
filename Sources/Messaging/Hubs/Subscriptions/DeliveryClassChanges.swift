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
/// - The room is no longer stored. It keeps its old class until stored messages have stopped arriving, and this node
///   and its lagging sessions have caught up. That also holds through a new epoch. Best-effort messages are delivered
///   in the meantime, too. If a stored message still comes while a client resubscribes, the room becomes stored again
///   for a while.
/// - The node has missed both changes. When it learns of the stored messages, it goes through one after the other.
final class DeliveryClassChanges {
    /// A room whose class no longer matches its namespace.
    private struct Change {
        var name: RoomName
        var due: Instant
        /// From this time on, the change no longer waits for lagging sessions, and tells them what they miss.
        var deadline = Instant.distantFuture
        var search: OriginSearch?
        /// The room as its owner had it when the change was due.
        var head: RoomHead?
        /// The room has become stored. Until its clients have resubscribed, it may have no subscriptions.
        var awaitsRenewals = false
    }

    /// How long lagging sessions may delay a change.
    private static let timeout = Interval.seconds(60)
    /// In milliseconds: how far ahead of the others a node's clock may be in Redis mode, which has no cluster time.
    private static let clockSkew: UInt64 = 30_000

    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    private let registrations: RoomRegistrations
    private var pending: [Change] = []
    /// The changes that wait for the reply to a read, by its number.
    private var reading: [UInt64: Change] = [:]
    /// Those that continue in the next turn.
    private var ready: [Change] = []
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
        var searches: [RoomName: OriginSearch] = [:]
        for change in pending + reading.values + ready { searches[change.name] = change.search }
        let renewing = pending.filter(\.awaitsRenewals).map(\.name)
        (pending, reading, ready, context.stillStored) = ([], [:], [], [])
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
            if !room.isStored, room.hasPositions, change.search == nil { change.search = search(in: id) }
            pending.append(change)
        }
    }

    /// Returns nil if the live position of this best-effort room tells what its sessions have received.
    private func search(in room: HubRoomID) -> OriginSearch? {
        guard registry[room].epoch == 0 else { return nil }
        return OriginSearch(for: guessedOrigin(of: room).map(RoomOrigin.time) ?? registry[room].origin)
    }

    /// Nil unless the room is in Redis, which could not be read when it got its first subscriber.
    private func guessedOrigin(of room: HubRoomID) -> Timestamp? {
        // Only Redis confirms a registration with an offset but no epoch.
        guard case .time(let time) = registry[room].origin, registry[room].epoch == 0, registry[room].next > 0 else {
            return nil
        }
        return time - min(time, Self.clockSkew)
    }

    // MARK: Stored messages in best-effort rooms

    /// The owner of a best-effort room continues at `next`. If the room was stored while this node was cut off, its
    /// sessions may have missed earlier messages. This then makes it stored for them, and returns true.
    func recover(_ name: RoomName, epoch: UInt64, upTo next: UInt64) -> Bool {
        guard let id = registry.room(named: name), registry[id].isLive, !registry[id].isStored else { return false }
        var change = Change(name: name, due: context.now)
        if registry[id].next == 0 {
            guard !isBecomingStored(name), next > 1 else { return isBecomingStored(name) }
            change.search = search(in: id)
        } else if epoch != registry[id].epoch || next <= registry[id].next {
            return false
        }
        context.stillStored.insert(name)
        startStoring(id, change)
        return true
    }

    /// In Redis mode: the stream of a best-effort room ends with `last`. Before the room is live, that is its origin.
    /// If the stream may have grown since, this makes the room stored for its subscribers.
    func recover(_ name: RoomName, upTo last: Position) {
        guard let id = registry.room(named: name), !registry[id].isStored else { return }
        guard registry[id].isLive else { return registry[id].origin = .position(last) }
        guard !isBecomingStored(name) else { return }
        if case .position(let origin) = registry[id].origin {
            guard last.isLaterInRedis(than: origin) else { return }
        } else if last.offset == 0 {
            return registry[id].origin = .position(last)
        }
        overlap = HubSettings.reloadWindow
        storeAgain(id)
    }

    /// A client renews its subscription to a best-effort room, and has its stored messages up to `last`. If there are
    /// later ones, this makes the room stored, and returns true.
    func recover(_ id: HubRoomID, after last: Position) -> Bool {
        let room = registry[id]
        let hasMissed: Bool
        if room.epoch != 0 {
            hasMissed = room.next - 1 > (room.epoch == last.epoch ? last.offset : 0)
        } else if case .position(let origin) = room.origin {
            hasMissed = origin.isLaterInRedis(than: last)
        } else {
            registry[id].origin = .position(last)
            hasMissed = false
        }
        if hasMissed, !isBecomingStored(room.name) { storeAgain(id) }
        return hasMissed
    }

    /// See `Hub.roomsWithoutPosition`.
    func roomsWithoutPosition(of session: SessionID) -> [RoomName] {
        var names = context.renewals.roomsWithoutPosition(of: session)
        guard registry.isOpen(session) else { return names }
        for row in 0..<registry.subscriptionCount(of: session.slot) where registry[session.slot, row].mode == .live {
            let room = registry[session.slot, row].room
            if !registry[room].isStored, isBecomingStored(registry[room].name) { names.append(registry[room].name) }
        }
        return names
    }

    private func isBecomingStored(_ name: RoomName) -> Bool {
        context.stores(name) || context.stillStored.contains(name)
    }

    private func storeAgain(_ room: HubRoomID) {
        context.stillStored.insert(registry[room].name)
        ready.append(Change(name: registry[room].name, due: context.now, search: search(in: room)))
    }

    // MARK: Applying changes

    var isDue: Bool { !ready.isEmpty || !pending.isEmpty && context.now >= nextCheck }

    /// Call this at the start of a turn, when all messages of the previous one have been handed to the connections.
    func applyDue() {
        let now = context.now
        var due = ready
        ready = []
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
        if !registry[room].isStored, isBecomingStored(change.name) {
            startStoring(room, change)
        } else if registry[room].isStored, !context.stores(change.name) {
            stopStoring(room, change)
        } else {
            finish(change)
        }
    }

    private func finish(_ change: Change) { context.stillStored.remove(change.name) }

    private func startStoring(_ room: HubRoomID, _ change: Change) {
        let isGuess = guessedOrigin(of: room) != nil
        if let search = change.search {
            guard let end = search.result else { return read(from: search.offset, limit: 1, for: change) }
            registry[room].epoch = end.epoch
            registry[room].next = end.offset + 1
        }
        awaitRenewals(in: change.name)
        registry[room].policy = context.subscriptionPolicy(for: change.name)
        restart(room, because: .stored, mayMiss: isGuess && registry[room].next > 1)
    }

    /// Tells the room's clients to resubscribe, and to continue at its live position.
    private func restart(_ id: HubRoomID, because cause: EpochChange.Cause, mayMiss: Bool = false) {
        let (name, epoch) = (registry[id].name, registry[id].epoch)
        guard epoch != 0 else { return registrations.reset(name) }
        var start = EpochChange(newAfter: Position(epoch: epoch, offset: registry[id].next - 1))
        (start.cause, start.mayMiss) = (cause, mayMiss)
        registrations.restart(name, start)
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
            // A standby cannot tell when its primary has stopped storing, and has no best-effort messages anyway.
            let quiet = (context.writeRefusal == nil ? room.advancedAt : context.now) + overlap
            guard context.now >= quiet else { return pending.append(Change(name: change.name, due: quiet)) }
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
        registry[id].origin = .time(context.wall)
        restart(id, because: .bestEffort)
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
            ready.append(change)
        case .failure: retry(change)
        }
        return true
    }
}

extension Position {
    /// In Redis, a room's epochs only grow.
    fileprivate func isLaterInRedis(than other: Position) -> Bool { (epoch, offset) > (other.epoch, other.offset) }
}
