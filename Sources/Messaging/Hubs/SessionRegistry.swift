import Primitives
import Rooms

/// The sessions of a hub, the rooms that they are in, and their positions there.
///
/// Sessions and rooms have slots, which are reused. The lists of a room, the subscriptions of a session and the
/// counters must stay consistent, so only this type changes them.
struct SessionTable {
    private var sessions: [Session] = []
    private var freeSlots: [UInt32] = []
    private var rooms: [Room] = []
    private var freeRooms: [HubRoomID] = []
    private var ids: [RoomName: HubRoomID] = [:]
    /// Rooms that may have subscriptions which wait or are behind, so that a tick need not look at all rooms.
    private var restless: [HubRoomID] = []
    private(set) var openSessions = 0
    private var subscriptions: ShardCount

    init(nodeSubscriptions: (any BoundedCount)?) { subscriptions = ShardCount(partOf: nodeSubscriptions) }

    private struct Session {
        var generation: UInt32 = 0
        var isOpen = false
        private(set) var subscriptions: [Subscription] = []
        /// The indices of the subscriptions by room, if there are too many to search. Redis clients may have thousands.
        private var index: [HubRoomID: Int] = [:]

        private static let searchMax = 32

        func row(_ room: HubRoomID) -> Int? {
            subscriptions.count > Session.searchMax
                ? index[room] : subscriptions.firstIndex { $0.room == room }
        }

        subscript(_ row: Int) -> Subscription {
            _read { yield subscriptions[row] }
            _modify { yield &subscriptions[row] }
        }

        mutating func add(_ subscription: Subscription) {
            subscriptions.append(subscription)
            if subscriptions.count == Session.searchMax + 1 {
                for (row, known) in subscriptions.enumerated() { index[known.room] = row }
            } else if subscriptions.count > Session.searchMax {
                index[subscription.room] = subscriptions.count - 1
            }
        }

        /// The last subscription takes the place of the removed one.
        mutating func remove(at row: Int) -> Subscription {
            subscriptions.swapAt(row, subscriptions.count - 1)
            let removed = subscriptions.removeLast()
            if subscriptions.count > Session.searchMax {
                index[removed.room] = nil
                if row < subscriptions.count { index[subscriptions[row].room] = row }
            } else if !index.isEmpty {
                index = [:]
            }
            return removed
        }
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
        fileprivate(set) var room: HubRoomID
        fileprivate(set) var mode: Mode = .starting
        fileprivate var liveRow: Int32 = -1
        /// The next offset to deliver.
        var next: UInt64 = 0
        var isFetching = false
        /// The connection's queue is full. Nothing is read for the subscription until the connection is writable again.
        var isPaused = false
        var ackWindow: UInt32?
        var acknowledged: UInt64 = 0
        /// Messages up to this offset do not count against the window: they are acknowledged, or lost in a gap, which
        /// nobody acknowledges.
        var settled: UInt64 = 0
        var consumer: NamedConsumer?
        /// Tells the answers for a former subscription to the same room from those for this one.
        var serial: UInt32

        init(room: HubRoomID, serial: UInt32) {
            self.room = room
            self.serial = serial
        }

        /// The number of messages that may be sent before the client has to acknowledge more.
        var windowLeft: Int {
            guard let window = ackWindow else { return .max >> 1 }
            if let consumer, settled < consumer.exhaustedOffset { return 0 }
            let outstanding = next - 1 - min(settled, next - 1)
            return outstanding >= UInt64(window) ? 0 : Int(UInt64(window) - outstanding)
        }
    }

    struct Room {
        let name: RoomName
        var policy: NamespacePolicy
        let partition: PartitionID
        /// The room's live position is known.
        var isLive = false
        var epoch: UInt64 = 0
        /// Former epochs whose positions are still valid up to their ends.
        var former: [HubMessage.FormerEpoch] = []
        /// The live position: the offset of the next message. Rooms that are not stored have one as well, in case that
        /// changes.
        var next: UInt64 = 0
        fileprivate(set) var subscribers = 0
        /// The number of subscribers that the relay was told. The registration itself counts the first one.
        var told: Int32 = 1
        var isUntold = false
        /// The session slots at the live position.
        fileprivate(set) var live: [UInt32] = []
        /// The session slots with their own positions.
        fileprivate(set) var behind: [UInt32] = []
        /// Subscriptions that begin when the room's live position is known.
        var waiting: [Waiting] = []
        /// The slot is in `restless`.
        fileprivate var isRestless = false
        /// The turn of the last `.broadcast`. The live list is read when the turn's directives are handled, so a
        /// session must not join it while they contain an earlier message.
        var broadcastIn: UInt64 = 0

        init(name: RoomName, policy: NamespacePolicy, partition: PartitionID) {
            self.name = name
            self.policy = policy
            self.partition = partition
        }

        var isStored: Bool { policy.deliveryClass.isLogged }
    }

    struct Waiting {
        var token: RequestToken
        var options: SubscribeOptions
    }

    // MARK: Sessions

    mutating func open(limit: Int) -> SessionID? {
        guard openSessions < limit else { return nil }
        let slot: UInt32
        if let free = freeSlots.popLast() {
            slot = free
        } else {
            slot = UInt32(sessions.count)
            sessions.append(Session())
        }
        openSessions += 1
        sessions[Int(slot)].isOpen = true
        sessions[Int(slot)].generation &+= 1
        return session(slot)
    }

    /// Closes a session that is in no room any more.
    mutating func close(_ session: SessionID) {
        precondition(isOpen(session) && sessions[Int(session.slot)].subscriptions.isEmpty, "closed with subscriptions")
        sessions[Int(session.slot)].isOpen = false
        freeSlots.append(session.slot)
        openSessions -= 1
    }

    func isOpen(_ session: SessionID) -> Bool {
        Int(session.slot) < sessions.count && sessions[Int(session.slot)].isOpen
            && sessions[Int(session.slot)].generation == session.generation
    }

    func session(_ slot: UInt32) -> SessionID { SessionID(slot: slot, generation: sessions[Int(slot)].generation) }

    func rooms(of slot: UInt32, atMost count: Int) -> [HubRoomID] {
        sessions[Int(slot)].subscriptions.prefix(count).map(\.room)
    }

    func subscriptionCount(of slot: UInt32) -> Int { sessions[Int(slot)].subscriptions.count }

    /// Returns the index of the session's subscription to the room.
    func row(_ slot: UInt32, _ room: HubRoomID) -> Int? { sessions[Int(slot)].row(room) }

    subscript(_ slot: UInt32, _ row: Int) -> Subscription {
        _read { yield sessions[Int(slot)][row] }
        _modify { yield &sessions[Int(slot)][row] }
    }

    // MARK: Rooms

    /// The number of rooms with subscribers.
    var roomCount: Int { ids.count }

    func room(named name: RoomName) -> HubRoomID? { ids[name] }

    subscript(_ room: HubRoomID) -> Room {
        _read { yield rooms[Int(room)] }
        _modify { yield &rooms[Int(room)] }
    }

    /// Adds a room for its first subscriber. The room is removed with its last one.
    mutating func add(_ room: Room) -> HubRoomID {
        precondition(ids[room.name] == nil, "a room is there once")
        let id: HubRoomID
        if let free = freeRooms.popLast() {
            id = free
            let isRestless = rooms[Int(free)].isRestless
            rooms[Int(free)] = room
            rooms[Int(free)].isRestless = isRestless
        } else {
            id = HubRoomID(rooms.count)
            rooms.append(room)
        }
        ids[room.name] = id
        return id
    }

    /// The slots of all rooms. A free slot has no subscribers.
    var roomSlots: Range<HubRoomID> { 0..<HubRoomID(rooms.count) }

    /// Returns the rooms with subscriptions that wait or are behind.
    mutating func restlessRooms() -> [HubRoomID] {
        for id in restless {
            rooms[Int(id)].isRestless = !rooms[Int(id)].waiting.isEmpty || !rooms[Int(id)].behind.isEmpty
        }
        restless = restless.filter { rooms[Int($0)].isRestless }
        return restless
    }

    private mutating func noteRestless(_ room: HubRoomID) {
        guard !rooms[Int(room)].isRestless else { return }
        rooms[Int(room)].isRestless = true
        restless.append(room)
    }

    // MARK: Subscriptions

    /// Lets a subscription wait for the room's live position, or for the next tick.
    mutating func wait(_ token: RequestToken, _ options: SubscribeOptions, in room: HubRoomID) {
        rooms[Int(room)].waiting.append(Waiting(token: token, options: options))
        noteRestless(room)
    }

    /// Returns false if the node has `limit` subscriptions. Otherwise, `subscribe` must follow.
    mutating func reserveSubscription(limit: Int) -> Bool { subscriptions.increment(upTo: limit) }

    mutating func subscribe(_ slot: UInt32, _ subscription: Subscription) {
        precondition(row(slot, subscription.room) == nil, "a session is in a room once")
        sessions[Int(slot)].add(subscription)
        rooms[Int(subscription.room)].subscribers += 1
    }

    /// Replaces a subscription with another one to the same room.
    mutating func replace(_ slot: UInt32, _ row: Int, by subscription: Subscription) {
        precondition(sessions[Int(slot)][row].room == subscription.room, "another room")
        detach(slot, row)
        sessions[Int(slot)][row] = subscription
    }

    /// Returns true if this was the room's last subscription. The room's slot is then free.
    mutating func unsubscribe(_ slot: UInt32, _ row: Int) -> Bool {
        detach(slot, row)
        let room = sessions[Int(slot)].remove(at: row).room
        rooms[Int(room)].subscribers -= 1
        subscriptions.decrement()
        guard rooms[Int(room)].subscribers == 0 else { return false }
        ids[rooms[Int(room)].name] = nil
        freeRooms.append(room)
        return true
    }

    mutating func makeLive(_ slot: UInt32, _ row: Int) {
        detach(slot, row)
        let room = Int(sessions[Int(slot)][row].room)
        sessions[Int(slot)][row].mode = .live
        sessions[Int(slot)][row].liveRow = Int32(rooms[room].live.count)
        rooms[room].live.append(slot)
    }

    mutating func makeBehind(_ slot: UInt32, _ row: Int) {
        detach(slot, row)
        let room = Int(sessions[Int(slot)][row].room)
        sessions[Int(slot)][row].mode = .behind
        rooms[room].behind.append(slot)
        noteRestless(HubRoomID(room))
    }

    /// Removes the subscription from the list that it is in.
    private mutating func detach(_ slot: UInt32, _ row: Int) {
        let subscription = sessions[Int(slot)][row]
        let room = Int(subscription.room)
        switch subscription.mode {
        case .starting: return
        case .live:
            let hole = Int(subscription.liveRow)
            precondition(rooms[room].live[hole] == slot, "the live list and the session disagree")
            let moved = rooms[room].live.removeLast()
            if moved != slot {
                rooms[room].live[hole] = moved
                guard let other = self.row(moved, subscription.room) else { preconditionFailure("live in no room") }
                sessions[Int(moved)][other].liveRow = Int32(hole)
            }
        case .behind: rooms[room].behind.removeAll { $0 == slot }
        }
        sessions[Int(slot)][row].mode = .starting
        sessions[Int(slot)][row].liveRow = -1
    }
}
