import DequeModule
import Primitives
import Rooms

/// The sessions of a hub, the rooms that they are in, and their positions there.
///
/// Sessions and rooms have slots, which are reused. The lists of a room, the subscriptions of a session and the
/// counters must stay consistent, so only this type changes them. A subscription is addressed by its session's slot and
/// its *row*, an index that is valid until the session next leaves a room.
final class SessionRegistry {
    private var sessions: [Session] = []
    private var freeSlots: [UInt32] = []
    /// By slot and room, the rows of sessions with too many subscriptions to search. Redis clients may have thousands.
    private var indexes: [UInt32: [HubRoomID: Int]] = [:]
    private var rooms: [Room] = []
    private var freeRooms: [HubRoomID] = []
    private var ids: [RoomName: HubRoomID] = [:]
    /// Rooms that may have subscriptions which wait or are behind, so that a tick need not look at all rooms.
    private var tickList: Deque<HubRoomID> = []
    /// Subscriptions that start in the next turn, because their rooms have a pending broadcast.
    private var deferred: [PendingSubscribe] = []
    private var turn: UInt64 = 1
    private(set) var openSessions = 0
    private var subscriptions: ShardCount
    /// The rooms that were added or removed. Nil unless `SubscribedTopics` watches them.
    var changedRooms: [RoomName]?

    private static let searchMax = 32
    private static let roomsPerTick = 2048
    /// A new room takes over the empty live list of its slot if that is as small as its own would be.
    private static let reusedCapacity = 6

    init(nodeSubscriptions: (any BoundedCount)?) { subscriptions = ShardCount(partOf: nodeSubscriptions) }

    private struct Session {
        var generation: UInt32 = 0
        var isOpen = false
        /// The connection is closed, but the session has not left all its rooms yet.
        var isClosing = false
        var subscriptions = ShortList<Subscription>()
    }

    struct Subscription {
        enum Mode: Equatable {
            /// Waits for the room's registration, or for a reply with its first messages.
            case starting
            /// At the room's live position, in its live list.
            case live
            /// At its own position.
            case behind
        }

        /// The state of a subscriber that acknowledges.
        private struct Window {
            let size: UInt32
            let consumer: NamedConsumer?
            var acknowledged: UInt64 = 0
            var settled: UInt64 = 0
        }

        let room: HubRoomID
        fileprivate var liveRow: Int32 = -1
        /// Distinguishes replies for this subscription from late ones for an earlier subscription to the same room.
        let serial: UInt32
        fileprivate(set) var mode: Mode = .starting
        var isFetching = false
        /// The connection's queue is full. Nothing is read for the subscription until the connection is writable again.
        var isPaused = false
        var folding: Folding
        /// The next offset to deliver.
        var next: UInt64 = 0
        @Sparse private var window: Window?

        @inline(__always) init(room: HubRoomID, serial: UInt32, options: SubscribeOptions) {
            self.room = room
            self.serial = serial
            folding = options.isFolded ? .pending : .off
            if let size = options.ackWindow { window = Window(size: size, consumer: NamedConsumer(options)) }
        }

        fileprivate mutating func place(_ mode: Mode, liveRow: Int32 = -1) {
            (self.mode, self.liveRow) = (mode, liveRow)
        }

        var hasWindow: Bool { $window != nil }
        var ackWindow: UInt32? { $window??.size }
        var consumer: NamedConsumer? { $window??.consumer }
        /// Always 0 without a window, like `settled`.
        var acknowledged: UInt64 {
            get { window?.acknowledged ?? 0 }
            set { window?.acknowledged = newValue }
        }
        /// Messages up to this offset do not count against the window: they are acknowledged, or lost in a gap, which
        /// nobody acknowledges.
        var settled: UInt64 {
            get { window?.settled ?? 0 }
            set { window?.settled = newValue }
        }

        /// The number of messages that may be sent before the client has to acknowledge more.
        var windowLeft: Int {
            guard let window = ackWindow else { return .max >> 1 }
            if let consumer, settled < consumer.exhaustedOffset { return 0 }
            let outstanding = next - 1 - min(settled, next - 1)
            return outstanding >= UInt64(window) ? 0 : Int(UInt64(window) - outstanding)
        }
    }

    /// A class, so that no access copies it.
    final class Room {
        /// Whether the room's owner knows that sessions here may have positions.
        enum Positions {
            /// Only Redis clients have subscribed to what may be a plain channel.
            case unneeded
            /// Another client has subscribed since, and waits until the owner knows.
            case requested
            case granted
        }

        let name: RoomName
        var policy: NamespacePolicy
        let partition: PartitionID
        /// Only used while the room is best-effort, and has no epoch.
        var origin: RoomOrigin
        /// When a stored room was registered, or got its last message.
        var advancedAt = Instant.zero
        /// The room's live position is known.
        var isLive = false
        var positions = Positions.granted
        var epoch: UInt64 = 0
        /// Former epochs whose positions are still valid up to their ends.
        var formerEpochs: [HubMessage.FormerEpoch] = []
        /// The live position: the offset of the next message. Rooms that are not stored have one as well, in case that
        /// changes. It is 0 if their sessions began without an owner.
        var next: UInt64 = 0
        fileprivate(set) var subscribers = 0
        /// The number of subscribers last reported to the relay. The registration itself counts the first one.
        var reportedCount: Int32 = 1
        var hasUnreportedCount = false
        /// The session slots at the live position.
        fileprivate(set) var live: [UInt32] = []
        /// The session slots with their own positions.
        fileprivate(set) var behind: [UInt32] = []
        /// Subscriptions that start when the room's live position is known.
        fileprivate var waiting = ShortList<PendingSubscribe>()
        /// The slot is in `tickList`.
        fileprivate var needsTick = false
        /// The turn of the last `.broadcast`.
        fileprivate var broadcastTurn: UInt64 = 0

        init(name: RoomName, policy: NamespacePolicy, partition: PartitionID, addedAt: Timestamp) {
            self.name = name
            self.policy = policy
            self.partition = partition
            origin = .time(addedAt)
        }

        var isStored: Bool { policy.deliveryClass.isLogged }
        /// The number of subscriptions that are past `.starting`.
        var startedCount: Int { live.count + behind.count }
        /// Some session has got as far as a position, and expects the messages after it.
        var hasPositions: Bool { isLive || startedCount > 0 || waiting.contains(where: \.hasPosition) }
    }

    // MARK: Turns

    func beginTurn() { turn += 1 }

    func noteBroadcast(in room: HubRoomID) { rooms[Int(room)].broadcastTurn = turn }

    /// True if this turn's directives contain a `.broadcast` for the room. The live list is only read when they are
    /// handled, so a session that joined it now would receive a message from before its position.
    func hasPendingBroadcast(in room: HubRoomID) -> Bool { rooms[Int(room)].broadcastTurn == turn }

    // MARK: Sessions

    func open(limit: Int) -> SessionID? {
        guard openSessions < limit else { return nil }
        let slot: UInt32
        if let free = freeSlots.popLast() {
            slot = free
        } else {
            slot = UInt32(sessions.count)
            sessions.append(Session())
        }
        openSessions += 1
        assert(subscriptionCount(of: slot) == 0, "a new session inherits no subscriptions")
        assert(openSessions + freeSlots.count == sessions.count, "each slot has an open session or is free")
        sessions[Int(slot)].isOpen = true
        sessions[Int(slot)].generation &+= 1
        return session(slot)
    }

    /// Returns false if the session is closed or already closing.
    func beginClosing(_ session: SessionID) -> Bool {
        guard isOpen(session), !sessions[Int(session.slot)].isClosing else { return false }
        sessions[Int(session.slot)].isClosing = true
        return true
    }

    /// Closes a session that has left all its rooms.
    func close(_ session: SessionID) {
        precondition(isOpen(session) && sessions[Int(session.slot)].subscriptions.isEmpty, "closed with subscriptions")
        sessions[Int(session.slot)].isOpen = false
        sessions[Int(session.slot)].isClosing = false
        freeSlots.append(session.slot)
        openSessions -= 1
    }

    func isOpen(_ session: SessionID) -> Bool {
        Int(session.slot) < sessions.count && sessions[Int(session.slot)].isOpen
            && sessions[Int(session.slot)].generation == session.generation
    }

    /// Includes free slots, which have no subscriptions.
    var slotCount: Int { sessions.count }

    func session(_ slot: UInt32) -> SessionID { SessionID(slot: slot, generation: sessions[Int(slot)].generation) }

    /// Not inlined, because callers would copy the session.
    @inline(never) func subscriptionCount(of slot: UInt32) -> Int { sessions[Int(slot)].subscriptions.count }

    /// Returns the index of the session's subscription to the room.
    func row(_ slot: UInt32, _ room: HubRoomID) -> Int? {
        subscriptionCount(of: slot) > Self.searchMax
            ? indexes[slot]?[room] : sessions[Int(slot)].subscriptions.firstIndex { $0.room == room }
    }

    /// Returns nil if the session is closed or has left the room.
    func row(of session: SessionID, in room: HubRoomID) -> Int? { isOpen(session) ? row(session.slot, room) : nil }

    /// Also returns nil if the subscription with this serial number has been replaced.
    func row(of session: SessionID, in room: HubRoomID, serial: UInt32) -> Int? {
        guard let row = row(of: session, in: room), read(session.slot, row, { $0.serial }) == serial else { return nil }
        return row
    }

    /// The number of messages that a session in the room's `behind` list has yet to get.
    func lag(of slot: UInt32, in room: HubRoomID) -> Int {
        row(slot, room).map { Int(clamping: self[room].next - min(self[room].next, self[slot, $0].next)) } ?? 0
    }

    func subscription(of session: SessionID, to name: RoomName) -> (room: HubRoomID, row: Int)? {
        guard let room = ids[name], let row = row(of: session, in: room) else { return nil }
        return (room, row)
    }

    subscript(_ slot: UInt32, _ row: Int) -> Subscription {
        @inline(__always) get { sessions[Int(slot)].subscriptions[row] }
        @inline(__always) _modify { yield &sessions[Int(slot)].subscriptions[row] }
    }

    /// Unlike the subscript, this does not copy the subscription.
    @inline(__always) func read<R>(_ slot: UInt32, _ row: Int, _ body: (Subscription) -> R) -> R {
        sessions[Int(slot)].subscriptions.read(row, body)
    }

    /// Unlike the subscript, this does not move the subscription. `body` must not use the registry.
    @inline(__always) func change(_ slot: UInt32, _ row: Int, _ body: (inout Subscription) -> Void) {
        sessions[Int(slot)].subscriptions.change(row, body)
    }

    // MARK: Rooms

    /// The number of rooms with subscribers.
    var roomCount: Int { ids.count }
    var roomNames: some Collection<RoomName> { ids.keys }

    func room(named name: RoomName) -> HubRoomID? { ids[name] }

    subscript(_ room: HubRoomID) -> Room { @inline(__always) get { rooms[Int(room)] } }

    /// Adds a room for its first subscriber. The room is removed with its last one.
    func add(_ room: Room) -> HubRoomID {
        let id: HubRoomID
        if let free = freeRooms.popLast() {
            id = free
            let former = exchange(&rooms[Int(free)], with: room)
            assert(former.subscribers == 0, "a free slot has no subscribers")
            room.needsTick = former.needsTick
            if former.live.capacity <= Self.reusedCapacity { swap(&room.live, &former.live) }
        } else {
            id = HubRoomID(rooms.count)
            rooms.append(room)
        }
        let other = ids.updateValue(id, forKey: room.name)
        precondition(other == nil, "the room already has a slot")
        changedRooms?.append(room.name)
        return id
    }

    /// The slots of all rooms. A free slot has no subscribers.
    var roomSlots: Range<HubRoomID> { 0..<HubRoomID(rooms.count) }

    /// Returns the rooms with subscriptions that wait or are behind. If there are very many, they take turns.
    func roomsNeedingTick() -> [HubRoomID] {
        var due: [HubRoomID] = []
        for _ in 0..<min(tickList.count, Self.roomsPerTick) {
            let id = tickList.removeFirst()
            rooms[Int(id)].needsTick = !rooms[Int(id)].waiting.isEmpty || !rooms[Int(id)].behind.isEmpty
            if rooms[Int(id)].needsTick { due.append(id) }
        }
        tickList.append(contentsOf: due)
        return due
    }

    private func scheduleTick(_ room: HubRoomID) {
        guard !rooms[Int(room)].needsTick else { return }
        rooms[Int(room)].needsTick = true
        tickList.append(room)
    }

    // MARK: Pending subscriptions

    /// Lets a subscription wait for the room's live position, or for the next tick.
    func wait(_ request: consuming PendingSubscribe) {
        let room = request.room
        rooms[Int(room)].waiting.append(request)
        scheduleTick(room)
    }

    func hasOverdueWaiter(in room: HubRoomID, at now: Instant) -> Bool {
        rooms[Int(room)].waiting.contains { $0.options.deadline <= now }
    }

    func takeWaiting(in room: HubRoomID) -> ShortList<PendingSubscribe> {
        exchange(&rooms[Int(room)].waiting, with: ShortList())
    }

    var hasDeferred: Bool { !deferred.isEmpty }

    func deferToNextTurn(_ request: PendingSubscribe) { deferred.append(request) }

    func takeDeferred() -> [PendingSubscribe] {
        defer { deferred = [] }
        return deferred
    }

    private func dropPending(_ slot: UInt32, in room: HubRoomID) {
        if !rooms[Int(room)].waiting.isEmpty { rooms[Int(room)].waiting.removeAll { $0.session.slot == slot } }
        if !deferred.isEmpty { deferred.removeAll { $0.session.slot == slot && $0.room == room } }
    }

    // MARK: Subscriptions

    /// Returns false if the node has `limit` subscriptions. Otherwise, `subscribe` must follow.
    func reserveSubscription(limit: Int) -> Bool { subscriptions.increment(upTo: limit) }

    /// Returns the subscription's row.
    @discardableResult
    func subscribe(_ slot: UInt32, _ subscription: consuming Subscription) -> Int {
        precondition(row(slot, subscription.room) == nil, "the session is already subscribed")
        rooms[Int(subscription.room)].subscribers += 1
        let last = subscriptionCount(of: slot)
        sessions[Int(slot)].subscriptions.append(subscription)
        if last >= Self.searchMax { for row in (last == Self.searchMax ? 0 : last)...last { addToIndex(slot, row) } }
        return last
    }

    private func addToIndex(_ slot: UInt32, _ row: Int) {
        let room = self[slot, row].room
        indexes[slot, default: [:]][room] = row
    }

    private func removeSubscription(_ slot: UInt32, _ row: Int, to room: HubRoomID) {
        // The last subscription takes the place of the removed one.
        let count = subscriptionCount(of: slot) - 1
        let last = sessions[Int(slot)].subscriptions.remove(at: count)
        if row < count { self[slot, row] = last }
        if count > Self.searchMax {
            indexes[slot]?[room] = nil
            if row < count { addToIndex(slot, row) }
        } else if count == Self.searchMax {
            indexes[slot] = nil
        }
        assert(
            indexes[slot]?.count ?? 0 == (count > Self.searchMax ? count : 0),
            "an index has all of a session's rooms"
        )
    }

    /// Replaces a subscription with another one to the same room.
    func replace(_ slot: UInt32, _ row: Int, by subscription: Subscription) {
        precondition(self[slot, row].room == subscription.room, "the replacement is for another room")
        dropPending(slot, in: subscription.room)
        detach(slot, row)
        self[slot, row] = subscription
    }

    /// Returns true if this was the room's last subscription. The room's slot is then free.
    func unsubscribe(_ slot: UInt32, _ row: Int) -> Bool {
        let id = detach(slot, row)
        removeSubscription(slot, row, to: id)
        dropPending(slot, in: id)
        let room = self[id]
        room.subscribers -= 1
        precondition(room.startedCount <= room.subscribers, "a room lists a former subscriber")
        subscriptions.decrement()
        guard room.subscribers == 0 else { return false }
        ids.removeValue(forKey: room.name)
        changedRooms?.append(room.name)
        freeRooms.append(id)
        assert(ids.count + freeRooms.count == rooms.count, "each slot has a room or is free")
        return true
    }

    func makeLive(_ slot: UInt32, _ row: Int) {
        assert(!hasPendingBroadcast(in: self[slot, row].room), "the session would receive an earlier message")
        assert(self[slot, row].ackWindow == nil, "broadcasts would bypass the acknowledgement window")
        let room = self[detach(slot, row)]
        let liveRow = Int32(room.live.count)
        change(slot, row) { $0.place(.live, liveRow: liveRow) }
        room.live.append(slot)
    }

    func makeBehind(_ slot: UInt32, _ row: Int) {
        let id = detach(slot, row)
        change(slot, row) { $0.place(.behind) }
        self[id].behind.append(slot)
        assert(self[id].startedCount <= self[id].subscribers, "a subscription is in at most one list")
        scheduleTick(id)
    }

    /// Removes the subscription from the list that it is in, and returns its room. The caller then places, replaces or
    /// removes it.
    @discardableResult
    private func detach(_ slot: UInt32, _ row: Int) -> HubRoomID {
        let (id, mode, hole) = read(slot, row) { ($0.room, $0.mode, $0.liveRow) }
        switch mode {
        case .starting: break
        case .live:
            let room = self[id]
            precondition(room.live[Int(hole)] == slot, "the live list and the session disagree")
            let moved = room.live.removeLast()
            guard moved != slot else { break }
            room.live[Int(hole)] = moved
            guard let other = self.row(moved, id) else { preconditionFailure("not subscribed") }
            change(moved, other) { $0.liveRow = hole }
        case .behind:
            assert(self[id].behind.contains(slot), "a subscription that is behind is in its room's list")
            self[id].behind.removeAll { $0 == slot }
        }
        return id
    }
}
