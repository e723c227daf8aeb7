import Hubs
import PeerProtocol
import Primitives
import Rooms

/// The rooms of one partition in which this node has subscribers. It passes their messages to the hubs, in order.
///
/// The node *registers* each room with the partition's owner, once for all hubs. The owner then sends this node the
/// room's messages. If there is a hole in their offsets, this class fetches the missing messages before it passes on
/// any others.
final class RelayedRooms {
    private final class Room {
        enum State: Equatable {
            /// The room has to be registered when there is an owner.
            case wanted
            /// The owner has not answered the registration with this token. Stored messages that arrive before the
            /// answer are ignored.
            case registering(UInt64)
            /// The owner has answered, and its messages are passed on.
            case live
        }

        /// Whether the owner knows that this node's clients may have positions in the room.
        enum Positions {
            /// All hubs only listen.
            case unneeded
            /// The next answer of the owner will be to a registration that says so.
            case requested
            case granted
        }

        let name: RoomName
        /// Its index in `order`.
        var row: Int
        /// The hubs that have subscribers in the room.
        var hubs = ShardSet()
        /// The hubs that wait for the owner's answer.
        var waiting = ShardSet()
        /// Like `waiting`, but these hubs need the room's position, and so cannot begin without an owner.
        var waitingForPosition = ShardSet()
        var state = State.wanted
        var positions = Positions.unneeded
        /// Whether the room's delivery class stores messages in the log, according to this node's settings.
        var isStored: Bool
        /// The number of subscribers on all hubs.
        var subscribers: Int32 = 0
        /// 0 until the owner has answered.
        var epoch: UInt64 = 0
        /// The offset of the next message.
        var next: UInt64 = 0
        /// Earlier epochs of the room whose history continues in `epoch`.
        var formerEpochs: [HubMessage.FormerEpoch] = []
        /// A later epoch whose first message the owner has sent with nothing missing before it. That happens on a
        /// standby, whose primary may delete an empty room.
        var nextEpoch: UInt64 = 0

        init(_ name: RoomName, row: Int, isStored: Bool) {
            self.name = name
            self.row = row
            self.isStored = isStored
        }
    }

    /// Unowned, because the relay holds this object.
    private unowned(unsafe) let relay: RoomRelay
    private let context: ShardContext
    private var rooms: [RoomName: Room] = [:]
    /// The same rooms, for loops that have to be deterministic.
    private var order: [Room] = []
    /// The rooms that may be waiting for `registerWanted`. Those that wait for an owner are not listed.
    private var wanted: [RoomName] = []

    var hasWanted: Bool { !wanted.isEmpty }

    init(_ relay: RoomRelay) {
        self.relay = relay
        context = relay.context
    }

    // MARK: Changes of the owner and the settings

    func registerAll() { for room in order { register(room) } }

    func ownerLost() {
        for room in order { room.state = .wanted }
        wanted = []
    }

    /// Called when the partition has had no reachable owner for a while (`Relay.isDegraded`). Lets waiting
    /// subscriptions to best-effort rooms begin without an owner.
    func degraded() { for room in order where !room.isStored { answerWaiting(in: room) } }

    func settingsChanged() { for room in order { room.isStored = isStored(room.name) } }

    private func isStored(_ room: RoomName) -> Bool { context.shared.namespaces.deliveryClass(of: room).isLogged }

    // MARK: Subscribers

    /// The number of subscribers on all hubs.
    func subscribers(of name: RoomName) -> Int32 { rooms[name]?.subscribers ?? 0 }

    /// Returns false if no hub is in the room.
    func changeSubscribers(of name: RoomName, by delta: Int32) -> Bool {
        guard let room = rooms[name] else { return false }
        room.subscribers += delta
        return true
    }

    /// Tells the owner the number of subscribers, and does not wait for an answer.
    func reportCount(_ name: RoomName) { if let room = rooms[name] { reportCount(of: room) } }

    private func reportCount(of room: Room) {
        let count = SubscriberCount(room: room.name, count: UInt32(clamping: room.subscribers))
        relay.send(.subscribers(relay.partition, token: 0, [count]))
    }

    // MARK: Registering rooms

    /// Adds a hub and its `count` subscribers to the room. The hub gets `.registered` once the room is live. For a
    /// best-effort room, it also gets that answer if the owner stays unreachable, unless it `needsPosition`.
    func register(_ name: RoomName, hub: Int, count: Int32, needsPosition: Bool) {
        let room = rooms[name] ?? add(name)
        if room.positions == .unneeded {
            room.positions = .requested
            if case .registering(let token) = room.state { relay.cancelRegistration(token) }
            room.state = .wanted
        }
        join(room, hub: hub, count: count, needsPosition: needsPosition)
    }

    /// The same for a stored room in which the hub gives its subscribers no positions.
    func listen(to name: RoomName, hub: Int, count: Int32) {
        join(rooms[name] ?? add(name), hub: hub, count: count, needsPosition: true)
    }

    private func add(_ name: RoomName) -> Room {
        let room = Room(name, row: order.count, isStored: isStored(name))
        rooms.updateValue(room, forKey: name)
        order.append(room)
        return room
    }

    private func join(_ room: Room, hub: Int, count: Int32, needsPosition: Bool) {
        room.hubs.insert(hub)
        if needsPosition { room.waitingForPosition.insert(hub) } else { room.waiting.insert(hub) }
        room.subscribers += count
        switch room.state {
        case .live:
            reportCount(of: room)
            answerWaiting(in: room)
        case .wanted where relay.owner != nil: register(room)
        case .wanted where relay.isDegraded && !room.isStored: answerWaiting(in: room)
        case .wanted, .registering: break
        }
    }

    /// Removes a hub and its `count` subscribers from the room. After the last hub, tells the owner to stop sending.
    func unregister(_ name: RoomName, hub: Int, count: Int32) {
        guard let index = rooms.index(forKey: name) else {
            return assertionFailure("a hub leaves a room that it is not in")
        }
        let room = rooms.values[index]
        room.subscribers -= count
        room.hubs.remove(hub)
        room.waiting.remove(hub)
        room.waitingForPosition.remove(hub)
        guard room.hubs.isEmpty else { return reportCount(of: room) }
        if case .registering(let token) = room.state { relay.cancelRegistration(token) }
        rooms.remove(at: index)
        let last = order.removeLast()
        if last !== room { (order[room.row], last.row) = (last, room.row) }
        relay.send(.uninterested(relay.partition, name))
    }

    /// Asks the owner for the room's future messages. If an owner has answered for this room before, also asks for the
    /// messages that this node has missed, from the offset `next` on.
    private func register(_ room: Room) {
        let token = relay.newRegistrationToken()
        var request = FetchRequest(
            partition: relay.partition,
            token: token,
            room: room.name,
            register: true,
            epoch: room.epoch,
            from: room.epoch != 0 ? room.next : 0,
            limit: UInt32(context.settings.historyLimit),
            subscribers: UInt32(clamping: room.subscribers)
        )
        request.onlyListens = room.positions == .unneeded
        room.state = .registering(token)
        if let owner = relay.owner { context.send(request, to: owner) }
        // An owner on this shard has usually answered by now.
        if room.state == .registering(token) { relay.awaitRegistration(token, of: room.name) }
    }

    /// Registers the room again at the next tick.
    private func want(_ room: Room) {
        room.state = .wanted
        wanted.append(room.name)
    }

    /// Registers the rooms in the state `.wanted`. The relay calls this at its tick, while there is an owner.
    func registerWanted() {
        for name in exchange(&wanted, with: []) {
            if let room = rooms[name], room.state == .wanted { register(room) }
        }
    }

    /// Tells the waiting hubs that the room is registered, and at which epoch and offset it continues.
    private func answerWaiting(in room: Room) {
        let head = RoomHead(epoch: room.epoch, first: 0, next: room.next)
        func answer(_ hubs: ShardSet) {
            for hub in hubs {
                context.notify(
                    room.positions == .unneeded
                        ? .listening(room.name, head: head)
                        : .registered(room.name, head: head, live: true, former: room.formerEpochs),
                    to: hub
                )
            }
        }
        answer(exchange(&room.waiting, with: ShardSet()))
        if room.state == .live { answer(exchange(&room.waitingForPosition, with: ShardSet())) }
    }

    private func notify(_ message: HubMessage, hubs: ShardSet) {
        for hub in hubs { context.notify(message, to: hub) }
    }

    // MARK: Messages of rooms

    /// Takes messages from the owner, and passes them on if they continue at the room's next offset.
    func receive(_ name: RoomName, _ epoch: UInt64, _ publications: [Publication]) {
        guard let room = rooms[name] else { return }
        // Epoch 0 marks best-effort messages. `isStored` cannot decide that, because the owner may learn of a change of
        // the room's delivery class earlier or later than this node.
        guard epoch != 0 else { return forward(publications, in: room, epoch: 0) }
        guard room.state == .live else { return }
        // An empty list asks this relay to register again. The owner sends one after it has shed messages on a
        // saturated link, reset the room's history, or created, closed or deleted the room's Durable Stream.
        guard let first = publications.first?.offset, let last = publications.last?.offset else {
            return register(room)
        }
        if epoch == room.epoch, first == room.next, last &- first == publications.count - 1 {
            room.next = last + 1
            forward(publications, in: room, epoch: epoch)
        } else if epoch != room.epoch || max(first, last) >= room.next {
            // There is a hole in the offsets. The owner's log has the missing messages, whatever the reason.
            context.counters.gapsRepaired += 1
            // A plain channel may have had messages before its first stored one.
            if room.next == 1, first == 1, context.shared.namespaces.redisPublishing(in: name) != .offer {
                room.nextEpoch = epoch
            }
            register(room)
        }
    }

    /// Passes messages to the hubs of the room.
    func forward(_ name: RoomName, epoch: UInt64, _ publications: [Publication]) {
        if let room = rooms[name] { forward(publications, in: room, epoch: epoch) }
    }

    private func forward(_ publications: [Publication], in room: Room, epoch: UInt64) {
        guard !publications.isEmpty else { return }
        context.counters.broadcasts += UInt64(publications.count)
        for hub in room.hubs { context.notify(.publications(room.name, epoch: epoch, publications), to: hub) }
    }

    // MARK: Answers of the owner

    func registrationTimedOut(_ token: UInt64, of name: RoomName) {
        if let room = rooms[name], room.state == .registering(token) { want(room) }
    }

    /// Ignores any other reply than that to the room's latest registration.
    func registrationAnswered(by reply: FetchReply) {
        guard let room = rooms[reply.room], room.state == .registering(reply.token) else { return }
        if reply.status == .ok { registered(room, by: reply) } else { want(room) }
    }

    /// Registers the room again if the reply to a history read shows another epoch. A hub that is catching up ignores
    /// such a reply, and waits for a `resetNotice`. Registering again produces that notice, which would otherwise come
    /// only with the room's next message.
    func noteEpoch(_ epoch: UInt64, of name: RoomName) {
        if let room = rooms[name], room.state == .live, room.epoch != epoch { want(room) }
    }

    /// Takes the owner's answer to a registration: adopts a new epoch, or passes on the messages that were missed. The
    /// room becomes live, unless it has to be registered again for further messages.
    private func registered(_ room: Room, by reply: FetchReply) {
        let head = reply.head
        func resume(at next: UInt64) { notify(.resumed(room.name, epoch: head.epoch, next: next), hubs: room.hubs) }
        if !reply.continuedEpochs.isEmpty || !room.formerEpochs.isEmpty {
            room.formerEpochs = reply.continuedEpochs.map { HubMessage.FormerEpoch(epoch: $0.epoch, end: $0.offset) }
        }
        let hadPositions = room.positions == .granted
        if room.positions == .requested { room.positions = .granted }
        if !hadPositions, room.isStored, room.next == 1, room.epoch != head.epoch, reply.lineage.isEmpty {
            // The owner does not keep the epoch of a plain channel. Nobody has a position in the old one, and any
            // stored messages are newer than the subscriptions.
            room.epoch = head.epoch
            resume(at: 1)
            if head.next > 1 { return register(room) }
        } else if !room.isStored, room.epoch != 0, room.epoch != head.epoch {
            // A best-effort room has a new epoch. Only hubs in which it is still stored heed the `resetNotice`.
            //
            // The owner may already store the room's messages, if it has learned of a new delivery class before this
            // node. Registering again delivers those messages, but not those from before the room's subscriptions.
            let seen = reply.lineage.offset(of: Position(epoch: room.epoch, offset: room.next - 1))
            notify(resetNotice(for: room, reply), hubs: room.hubs)
            (room.epoch, room.next) = (head.epoch, max(head.first, seen + 1))
            resume(at: room.next)
            if room.next < head.next { return register(room) }
        } else if room.epoch == 0 || room.epoch != head.epoch {
            // This is the first answer for the room, or a stored room has a new epoch. Continue at the room's end.
            if room.epoch != 0 { notify(resetNotice(for: room, reply), hubs: room.hubs) }
            (room.epoch, room.next) = (head.epoch, head.next)
            if !room.isStored { resume(at: head.next) }
        } else if head.next < room.next {
            // This owner has not applied all the messages that were already seen here.
            return want(room)
        } else {
            // The epoch is the same, so pass on the missed messages. If retention has removed some of them, `next`
            // skips those, and `.resumed` tells the hubs that they are lost.
            room.next = max(room.next, min(head.first, head.next))
            resume(at: room.next)
            let publications = reply.publications.filter { $0.offset >= room.next }
            if let last = publications.last { room.next = last.offset + 1 }
            forward(publications, in: room, epoch: room.epoch)
            // The messages did not fit into one reply.
            if room.next < head.next { return register(room) }
        }
        room.state = .live
        answerWaiting(in: room)
    }

    /// Returns the message that tells hubs that the room has a new epoch, and where the old one ended. The new epoch
    /// may already have messages, and a client that resubscribes without a position must get them.
    private func resetNotice(for room: Room, _ reply: FetchReply) -> HubMessage {
        let end = reply.lineage.end(of: room.epoch)
        let change = EpochChange(
            newAfter: Position(epoch: reply.head.epoch, offset: end),
            sharesHistory: room.nextEpoch == reply.head.epoch
                || reply.lineage.leads(from: Position(epoch: room.epoch, offset: room.next - 1))
        )
        return .roomReset(room.name, change)
    }
}
