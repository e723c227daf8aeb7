import Hubs
import PeerProtocol
import Placement
import Primitives
import Rooms

/// A node's side of the presence in a partition's rooms. It keeps the node's own members, which it reports to every new
/// owner, and a view of each room that clients here watch. It is made when it is first needed.
final class PresenceRelay {
    private final class Room {
        /// This node's members, by id.
        var members: [UInt64: PresenceMember] = [:]
        var watchers: [(hub: Int, serial: UInt64)] = []
        /// Those who wait for the list, and watch from then on.
        var newcomers: [(hub: Int, serial: UInt64)] = []
        /// Nil without watchers.
        var view: PresenceView?
        /// What the watchers have not been told yet.
        var events: [PresenceEvent] = []
    }

    /// The relay owns this object.
    private unowned let relay: Relay
    private let context: ShardContext
    private var rooms: [RoomName: Room] = [:]
    /// The number of members and watched rooms.
    private var size = 0
    private var questions = PresenceQuestions()
    /// The users of the rooms whose leaves are delayed, by room and id, in case this node is the next owner.
    private var users: [UserRosters.Key: PresenceMember] = [:]
    /// Until then, a question that runs out of time has waited behind others, and not for an owner that has stopped.
    private var answeringUntil = Instant.zero

    /// The owner's last call.
    private var call: UInt64?
    /// Nil unless that call is still open.
    private var feed: PresenceFeed<PresenceReport>?
    /// When to ask for a call, if there is none.
    private var helloAt = Instant.zero

    init(_ relay: Relay) {
        self.relay = relay
        context = relay.context
    }

    var inheritedUsers: [(room: RoomName, user: PresenceMember)] {
        users.map { (room: $0.key.room, user: $0.value) }.sorted {
            $0.room == $1.room ? $0.user.id < $1.user.id : RoomName.precedes($0.room, $1.room)
        }
    }

    // MARK: Hubs

    func receive(_ request: PresenceRequest) {
        switch request {
        case .join(let name, let member):
            if room(name).members.updateValue(member, forKey: member.id) == nil { size += 1 }
            feed?.append(.joined(name, member))
        case .leave(let name, let id):
            guard rooms[name]?.members.removeValue(forKey: id) != nil else { return }
            size -= 1
            feed?.append(.left(name, id: id))
            removeIfUnused(name)
        case .watch(let name, let hub, let serial, let since):
            room(name).watchers.append((hub, serial))
            watch(name, since: since)
        case .follow(let name, let hub, let serial):
            room(name).newcomers.append((hub, serial))
            watch(name, since: context.wall)
            welcomeNewcomers(name)
        case .unwatch(let name, let hub, let serial):
            guard let room = rooms[name], room.view != nil else { return }
            room.watchers.removeAll { $0 == (hub, serial) }
            room.newcomers.removeAll { $0 == (hub, serial) }
            guard room.watchers.isEmpty, room.newcomers.isEmpty else { return }
            room.view = nil
            size -= 1
            feed?.append(.unwatch(name))
            removeIfUnused(name)
        case .ask(let query, let hub, let token): ask(query, PresenceQuestions.Requester(hub: hub, token: token))
        }
    }

    private func watch(_ name: RoomName, since: Timestamp) {
        guard let room = rooms[name], room.view == nil else { return }
        room.view = PresenceView(since: since)
        size += 1
        feed?.append(.watch(name), isPressing: true)
        flush()
    }

    private func welcomeNewcomers(_ name: RoomName) {
        guard let room = rooms[name], !room.newcomers.isEmpty, let list = room.view?.list else { return }
        for (hub, serial) in room.newcomers { context.notify(.presenceListed(serial: serial, list), to: hub) }
        room.watchers += room.newcomers
        room.newcomers = []
    }

    private func room(_ name: RoomName) -> Room {
        if let known = rooms[name] { return known }
        let room = Room()
        rooms[name] = room
        return room
    }

    private func removeIfUnused(_ name: RoomName) {
        if let room = rooms[name], room.members.isEmpty, room.view == nil { rooms[name] = nil }
    }

    private func ask(_ query: PresenceQuery, _ requester: PresenceQuestions.Requester) {
        let settings = context.settings
        guard !relay.isDegraded else { return notify([requester], .failure(.noQuorum)) }
        guard questions.requesterCount < settings.pendingFetches else { return notify([requester], .failure(.busy)) }
        questions.add(query, requester, until: context.now + settings.presenceGrace + .seconds(1))
        flush()
    }

    private func notify(_ requesters: [PresenceQuestions.Requester], _ result: Result<PresencePage, PresenceError>) {
        for requester in requesters { context.notify(.presenceAnswered(requester.token, result), to: requester.hub) }
    }

    // MARK: Calls

    /// Ends the call, because its owner is lost or replaced.
    func hangUp() {
        feed = nil
        helloAt = .zero
    }

    func degraded() { notify(questions.takeOverdue(at: .distantFuture), .failure(.noQuorum)) }

    func tick() {
        notify(questions.takeOverdue(at: context.now), .failure(context.now < answeringUntil ? .busy : .timeout))
        // If the owner cannot keep up with the changes, it is told all members again, which is shorter.
        if feed?.count ?? 0 > context.settings.presenceQueueMax + 2 * size { hangUp() }
        flush(isTick: true)
    }

    /// Sends what is due. Joins and leaves alone wait for a tick, so that they travel in batches.
    private func flush(isTick: Bool = false) {
        let timeout = context.settings.presenceResend
        guard let call, feed != nil else {
            guard helloAt <= context.now, relay.owner != nil, context.control.isFounded else { return }
            helloAt = context.now + timeout
            return send(.hello)
        }
        // Questions follow all changes so far, so that a client finds itself in the room that it has just entered.
        while feed?.awaitsAck == false, let (token, query) = questions.next() {
            feed?.append(.question(token: token, query), isPressing: true)
        }
        guard isTick || feed?.isPressing == true,
            let (number, reports) = feed?.batch(at: context.now, timeout: timeout)
        else { return }
        send(.reports(call: call, number: number, reports))
    }

    private func send(_ message: PresenceMessage.ToOwner) {
        if let owner = relay.owner { context.send(.toOwner(message), about: relay.partition, to: owner) }
    }

    func receive(_ message: PresenceMessage.ToRelay) {
        switch message {
        case .call(let number):
            // The owner repeats a call until it has the first report.
            guard number != call else { return }
            begin(number)
        case .news(let call, let number, let news):
            guard call == self.call, let isNew = feed?.accept(number) else { return }
            send(.noted(call: call, number: number))
            if isNew { take(news) }
        case .noted(let call, let number): if call == self.call { feed?.noted(number) }
        }
        flush()
    }

    private func begin(_ call: UInt64) {
        var feed = PresenceFeed<PresenceReport>()
        let sorted = rooms.sorted { RoomName.precedes($0.key, $1.key) }
        for (name, room) in sorted {
            for member in room.members.values.sorted(by: { $0.id < $1.id }) { feed.append(.joined(name, member)) }
        }
        feed.append(.whole, isPressing: true)
        for (name, room) in sorted where room.view != nil { feed.append(.watch(name)) }
        (self.call, users) = (call, [:])
        self.feed = feed
        questions.restart()
    }

    // MARK: News

    /// Only such a node is told of every leave.
    private var isReplica: Bool {
        context.control.placement?.replicas(of: relay.partition).contains(context.settings.node) == true
    }

    private func take(_ news: [PresenceNews]) {
        var changed: [(name: RoomName, room: Room)] = []
        func change(_ name: RoomName, _ apply: (Room) -> [PresenceEvent]?) {
            guard let room = rooms[name], let events = apply(room), !events.isEmpty else { return }
            if room.events.isEmpty { changed.append((name, room)) }
            room.events += events
        }
        func reportChanges() {
            for (name, room) in changed {
                for (hub, serial) in room.watchers {
                    context.notify(.presenceChanged(name, serial: serial, room.events), to: hub)
                }
                room.events = []
            }
            changed = []
        }
        for item in news {
            switch item {
            case .joined(let name, let member):
                if member.isUser, isReplica { users[UserRosters.Key(room: name.compacted(), id: member.id)] = member }
                change(name) { $0.view?.join(member) }
            case .left(let name, let id):
                if !users.isEmpty { users[UserRosters.Key(room: name, id: id)] = nil }
                change(name) { $0.view?.leave(id) }
            case .list(let name, let part, let isFirst, let isLast):
                change(name) { $0.view?.take(part, isFirst: isFirst, isLast: isLast) }
                guard isLast, rooms[name]?.newcomers.isEmpty == false else { continue }
                // Their list has these changes already.
                reportChanges()
                welcomeNewcomers(name)
            case .answer(let token, let page):
                // A page must not follow changes that are newer than it.
                reportChanges()
                notify(questions.answer(token), .success(page))
                answeringUntil = context.now + context.settings.presenceGrace
            }
        }
        reportChanges()
    }
}
