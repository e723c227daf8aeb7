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
    private struct Room {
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
    }

    /// Unowned, because the relay holds this object.
    private unowned let relay: RoomRelay
    private let context: ShardContext
    private var rooms: [RoomName: Room] = [:]
    /// The rooms' names in order of registration, so that loops over the rooms are deterministic. Names of removed
    /// rooms stay until they are half of the list, so that a mass disconnect takes linear time.
    private var order: [RoomName] = []
    /// The rooms that may be waiting for `registerWanted`. Those that wait for an owner are not listed.
    private var wanted: [RoomName] = []

    var hasWanted: Bool { !wanted.isEmpty }

    init(_ relay: RoomRelay) {
        self.relay = relay
        context = relay.context
    }

    // MARK: Changes of the owner and the settings

    func registerAll() { for name in order { register(name) } }

    func ownerLost() {
        for name in order { rooms[name]?.state = .wanted }
        wanted = []
    }

    /// Called when the partition has had no reachable owner for a while (`Relay.isDegraded`). Lets waiting
    /// subscriptions to best-effort rooms begin without an owner.
    func degraded() { for name in order where rooms[name]?.isStored == false { answerWaiting(name) } }

    func settingsChanged() {
        for name in order where rooms[name] != nil { rooms[name]?.isStored = isStored(name) }
    }

    private func isStored(_ room: RoomName) -> Bool { context.shared.namespaces.deliveryClass(of: room).isLogged }

    // MARK: Subscribers

    /// The number of subscribers on all hubs.
    func subscribers(of name: RoomName) -> Int32 { rooms[name]?.subscribers ?? 0 }

    /// Returns false if no hub is in the room.
    func changeSubscribers(of name: RoomName, by delta: Int32) -> Bool {
        guard rooms[name] != nil else { return false }
        rooms[name]?.subscribers += delta
        return true
    }

    /// Tells the owner the number of subscribers, and does not wait for an answer.
    func reportCount(_ name: RoomName) {
        guard let room = rooms[name] else { return }
        let count = SubscriberCount(room: name, count: UInt32(clamping: room.subscribers))
        relay.send(.subscribers(relay.partition, token: 0, [count]))
    }

    // MARK: Registering rooms

    /// Adds a hub and its `count` subscribers to the room. The hub gets `.registered` once the room is live. For a
    /// best-effort room, it also gets that answer if the owner stays unreachable, unless it `needsPosition`.
    func register(_ name: RoomName, hub: Int, count: Int32, needsPosition: Bool) {
        addIfNew(name)
        if rooms[name]?.positions == .unneeded {
            rooms[name]?.positions = .requested
            if case .registering(let token) = rooms[name]?.state { relay.cancelRegistration(token) }
            rooms[name]?.state = .wanted
        }
        join(name, hub: hub, count: count, needsPosition: needsPosition)
    }

    /// The same for a stored room in which the hub gives its subscribers no positions.
    func listen(to name: RoomName, hub: Int, count: Int32) {
        addIfNew(name)
        join(name, hub: hub, count: count, needsPosition: true)
    }

    private func addIfNew(_ name: RoomName) {
        guard rooms[name] == nil else { return }
        rooms[name] = Room(isStored: isStored(name))
        order.append(name)
    }

    private func join(_ name: RoomName, hub: Int, count: Int32, needsPosition: Bool) {
        rooms[name]?.hubs.insert(hub)
        if needsPosition { rooms[name]?.waitingForPosition.insert(hub) } else { rooms[name]?.waiting.insert(hub) }
        rooms[name]?.subscribers += count
        guard let room = rooms[name] else { return }
        switch room.state {
        case .live:
            reportCount(name)
            answerWaiting(name)
        case .wanted where relay.owner != nil: register(name)
        case .wanted where relay.isDegraded && !room.isStored: answerWaiting(name)
        case .wanted, .registering: break
        }
    }

    /// Removes a hub and its `count` subscribers from the room. After the last hub, tells the owner to stop sending.
    func unregister(_ name: RoomName, hub: Int, count: Int32) {
        guard rooms[name] != nil else { return assertionFailure("a hub leaves a room that it is not in") }
        rooms[name]?.subscribers -= count
        rooms[name]?.hubs.remove(hub)
        rooms[name]?.waiting.remove(hub)
        rooms[name]?.waitingForPosition.remove(hub)
        guard rooms[name]?.hubs.isEmpty == true else { return reportCount(name) }
        if case .registering(let token) = rooms[name]?.state { relay.cancelRegistration(token) }
        rooms[name] = nil
        compactOrder()
        relay.send(.uninterested(relay.partition, name))
    }

    private func compactOrder() {
        guard order.count > 2 * rooms.count + 16 else { return }
        var seen: Set<RoomName> = []
        order.removeAll { rooms[$0] == nil || !seen.insert($0).inserted }
    }

    /// Asks the owner for the room's future messages. If an owner has answered for this room before, also asks for the
    /// messages that this node has missed, from the offset `next` on.
    private func register(_ name: RoomName) {
        // `order` also has rooms that no hub wants any more.
        guard let room = rooms[name] else { return }
        var request = FetchRequest(
            partition: relay.partition,
            token: 0,
            room: name,
            register: true,
            epoch: room.epoch,
            from: room.epoch != 0 ? room.next : 0,
            limit: UInt32(context.settings.historyLimit),
            subscribers: UInt32(clamping: room.subscribers)
        )
        request.onlyListens = room.positions == .unneeded
        let token = relay.addRegistration(request)
        rooms[name]?.state = .registering(token)
        relay.send(request: token)
    }

    /// Registers the room again at the next tick.
    private func want(_ name: RoomName) {
        rooms[name]?.state = .wanted
        wanted.append(name)
    }

    /// Registers the rooms in the state `.wanted`. The relay calls this at its tick, while there is an owner.
    func registerWanted() {
        for name in exchange(&wanted, with: []) where rooms[name]?.state == .wanted { register(name) }
    }

    /// Tells the waiting hubs that the room is registered, and at which epoch and offset it continues.
    private func answerWaiting(_ name: RoomName) {
        guard let room = rooms[name] else { return }
        let head = RoomHead(epoch: room.epoch, first: 0, next: room.next)
        let answer: HubMessage =
            room.positions == .unneeded
            ? .listening(name, head: head) : .registered(name, head: head, live: true, former: room.formerEpochs)
        rooms[name]?.waiting = ShardSet()
        notify(answer, hubs: room.waiting)
        guard room.state == .live else { return }
        rooms[name]?.waitingForPosition = ShardSet()
        notify(answer, hubs: room.waitingForPosition)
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
        guard epoch != 0 else { return forward(name, epoch: 0, publications) }
        guard room.state == .live else { return }
        // An empty list asks this relay to register again. The owner sends one after it has shed messages on a
        // saturated link, reset the room's history, or created, closed or deleted the room's Durable Stream.
        guard let first = publications.first, let last = publications.last else { return register(name) }
        if epoch == room.epoch, first.offset == room.next, last.offset &- first.offset == publications.count - 1 {
            rooms[name]?.next = last.offset + 1
            forward(name, epoch: epoch, publications)
        } else if epoch != room.epoch || max(first.offset, last.offset) >= room.next {
            // There is a hole in the offsets. The owner's log has the missing messages, whatever the reason.
            context.counters.gapsRepaired += 1
            // A plain channel may have had messages before its first stored one.
            if room.next == 1, first.offset == 1, context.shared.namespaces.redisPublishing(in: name) != .offer {
                rooms[name]?.nextEpoch = epoch
            }
            register(name)
        }
    }

    /// Passes messages to the hubs of the room.
    func forward(_ name: RoomName, epoch: UInt64, _ publications: [Publication]) {
        guard let room = rooms[name], !publications.isEmpty else { return }
        context.counters.broadcasts += UInt64(publications.count)
        notify(.publications(name, epoch: epoch, publications), hubs: room.hubs)
    }

    // MARK: Answers of the owner

    func registrationTimedOut(_ token: UInt64, of name: RoomName) {
        if rooms[name]?.state == .registering(token) { want(name) }
    }

    func registrationAnswered(by reply: FetchReply) {
        guard let room = rooms[reply.room], room.state == .registering(reply.token) else { return }
        if reply.status == .ok { registered(reply, room) } else { want(reply.room) }
    }

    /// Registers the room again if the reply to a history read shows another epoch. A hub that is catching up ignores
    /// such a reply, and waits for a `resetNotice`. Registering again produces that notice, which would otherwise come
    /// only with the room's next message.
    func noteEpoch(_ epoch: UInt64, of name: RoomName) {
        if let room = rooms[name], room.state == .live, room.epoch != epoch { want(name) }
    }

    /// Takes the owner's answer to a registration: adopts a new epoch, or passes on the messages that were missed. The
    /// room becomes live, unless it has to be registered again for further messages.
    private func registered(_ reply: FetchReply, _ room: Room) {
        let name = reply.room
        rooms[name]?.formerEpochs = reply.continuedEpochs.map {
            HubMessage.FormerEpoch(epoch: $0.epoch, end: $0.offset)
        }
        if room.positions == .requested { rooms[name]?.positions = .granted }
        if room.positions != .granted, room.isStored, room.next == 1, room.epoch != reply.head.epoch,
            reply.lineage.isEmpty
        {
            // The owner does not keep the epoch of a plain channel. Nobody has a position in the old one, and any
            // stored messages are newer than the subscriptions.
            rooms[name]?.epoch = reply.head.epoch
            notify(.resumed(name, epoch: reply.head.epoch, next: 1), hubs: room.hubs)
            if reply.head.next > 1 { return register(name) }
        } else if !room.isStored, room.epoch != 0, room.epoch != reply.head.epoch {
            // A best-effort room has a new epoch. Only hubs in which it is still stored heed the `resetNotice`.
            //
            // The owner may already store the room's messages, if it has learned of a new delivery class before this
            // node. Registering again delivers those messages, but not those from before the room's subscriptions.
            let seen = reply.lineage.offset(of: Position(epoch: room.epoch, offset: room.next - 1))
            let next = max(reply.head.first, seen + 1)
            rooms[name]?.epoch = reply.head.epoch
            rooms[name]?.next = next
            notify(resetNotice(for: room, reply), hubs: room.hubs)
            notify(.resumed(name, epoch: reply.head.epoch, next: next), hubs: room.hubs)
            if next < reply.head.next { return register(name) }
        } else if room.epoch == 0 || room.epoch != reply.head.epoch {
            // This is the first answer for the room, or a stored room has a new epoch. Continue at the room's end.
            rooms[name]?.epoch = reply.head.epoch
            rooms[name]?.next = reply.head.next
            if room.epoch != 0 { notify(resetNotice(for: room, reply), hubs: room.hubs) }
            if !room.isStored {
                notify(.resumed(name, epoch: reply.head.epoch, next: reply.head.next), hubs: room.hubs)
            }
        } else if reply.head.next < room.next {
            // This owner has not applied all the messages that were already seen here.
            return want(name)
        } else {
            // The epoch is the same, so pass on the missed messages. If retention has removed some of them, `next`
            // skips those, and `.resumed` tells the hubs that they are lost.
            var next = max(room.next, min(reply.head.first, reply.head.next))
            notify(.resumed(name, epoch: room.epoch, next: next), hubs: room.hubs)
            let publications = reply.publications.filter { $0.offset >= next }
            if let last = publications.last { next = last.offset + 1 }
            rooms[name]?.next = next
            forward(name, epoch: room.epoch, publications)
            // The messages did not fit into one reply.
            if next < reply.head.next { return register(name) }
        }
        rooms[name]?.state = .live
        answerWaiting(name)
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
        return .roomReset(reply.room, change)
    }
}
