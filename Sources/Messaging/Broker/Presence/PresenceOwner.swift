import Hubs
import PeerProtocol
import Placement
import Primitives
import Rooms

/// Who is in the rooms of a partition, in the whole cluster. This is soft state of the partition's owner, which it
/// makes when the first relay asks for it.
///
/// The owner opens a call (see `PresenceFeed`) to every node, and each reports its members. Until all have done so or
/// count as gone, the owner answers nobody, because members that stayed through a failover would appear to be missing.
final class PresenceOwner {
    /// The owner's side of the calls to one node.
    private final class Line {
        let node: NodeID
        /// Calls to a node have consecutive numbers, so the number of a call says whose it is.
        let firstCall: UInt64
        var call: UInt64
        /// When to send the call, or repeat it. Nil once the node has answered.
        var callAt: Instant? = .zero
        /// The node has reported all its members at least once.
        var isKnown = false
        var feed = PresenceFeed<PresenceNews>()
        var watched: Set<RoomName> = []
        /// The node has a replica, so it may be the next owner. It is told of the users of all rooms with a delay.
        var isHeir = false
        /// What the node has asked for while other nodes were not known yet.
        var held: [PresenceReport] = []

        init(_ node: NodeID, call: UInt64) {
            self.node = node
            firstCall = call
            self.call = call
        }

        /// The node's members stay until it has reported them all again.
        func restartCall() {
            call += 1
            callAt = .zero
            feed = PresenceFeed()
            (watched, isHeir) = ([], false)
            held = []
        }
    }

    private let partition: PartitionID
    private let context: ShardContext
    private var lines: [Line] = []
    /// The connections.
    private var rosters: [RoomName: Roster] = [:]
    private var users = UserRosters()
    /// The lists cannot follow a change of delays, so the room's owner then replaces this object.
    private let namespaces: NamespaceTable
    private let hasDelays: Bool
    /// Until when the owner waits for nodes that are alive and still do not answer. Nil once it tells what it knows.
    private var gathersUntil: Instant?
    /// The number of members in all rooms.
    private(set) var memberCount = 0

    init(_ partition: PartitionID, _ context: ShardContext) {
        self.partition = partition
        self.context = context
        namespaces = context.shared.namespaces
        hasDelays = !namespaces.leaveDelays.isEmpty
        gathersUntil = context.now + context.settings.presenceGrace * 2
        for (room, user) in context.relays[rooms: partition]?.inheritedUsers ?? [] {
            let delay = namespaces.leaveDelay(in: room)
            if delay > .zero { users.inherit(user, in: room, until: context.now + delay) }
        }
    }

    var hasOtherDelays: Bool { namespaces.leaveDelays != context.shared.namespaces.leaveDelays }

    /// The members as clients see them.
    private func shown(in room: RoomName) -> Roster? { users[room] ?? rosters[room] }

    func counts(in room: RoomName) -> (clients: UInt64, users: UInt64) {
        shown(in: room).map { (UInt64($0.count), UInt64($0.userCount)) } ?? (0, 0)
    }

    // MARK: Nodes

    func tick() {
        review()
        if gathersUntil == nil {
            for user in users.takeLeavers(at: context.now) {
                announce(.left(user.room, id: user.id), ofDelayed: user.room)
            }
        }
        for line in lines { flush(line) }
    }

    /// The link to the node was reset. The node may have restarted by the time it reconnects.
    func linkWasLost(to node: NodeID) { line(to: node)?.restartCall() }

    private func line(to node: NodeID) -> Line? { lines.first { $0.node == node } }

    /// Keeps a line to every live node, and removes the members of those that are gone.
    private func review() {
        while let row = lines.firstIndex(where: { !isThere($0.node) }) {
            let line = lines.remove(at: row)
            removeMembers(namedIn: line.firstCall..<(line.call + 1))
        }
        addLine(to: context.settings.node)
        for member in context.control.members { addLine(to: member.id) }
        // A node that cannot keep up with the changes gets the lists again, which are shorter.
        let queueMax = context.settings.presenceQueueMax + 2 * (memberCount + users.count)
        for line in lines where line.feed.count + line.held.count > queueMax { line.restartCall() }
        if hasDelays { reviewHeirs() }
        guard let end = gathersUntil, end <= context.now || lines.allSatisfy(\.isKnown) else { return }
        gathersUntil = nil
        for line in lines {
            for request in line.held { take(request, from: line) }
            line.held = []
        }
    }

    private func reviewHeirs() {
        let replicas = context.control.placement?.replicas(of: partition) ?? []
        for line in lines where line.isHeir != replicas.contains(line.node) {
            // A new call makes a former heir forget the users.
            guard !line.isHeir else {
                line.restartCall()
                continue
            }
            line.isHeir = true
            for (room, user) in users.all { line.feed.append(.joined(room, user)) }
        }
    }

    private func addLine(to node: NodeID) {
        if line(to: node) == nil, isThere(node) { lines.append(Line(node, call: context.random.next() >> 1)) }
    }

    /// Only members of the cluster are called, because other nodes may run a version without presence.
    private func isThere(_ node: NodeID) -> Bool {
        node == context.settings.node || context.control.member(node) != nil && !context.isLongSilent(node)
    }

    private func flush(_ line: Line) {
        guard line.callAt != nil || line.feed.count > 0 || line.feed.awaitsAck, context.isReachable(line.node) else {
            return
        }
        let timeout = context.settings.presenceResend
        if let due = line.callAt {
            guard due <= context.now else { return }
            line.callAt = context.now + timeout
            send(.call(line.call), line)
        } else if let (number, news) = line.feed.batch(at: context.now, timeout: timeout) {
            send(.news(call: line.call, number: number, news), line)
        }
    }

    private func send(_ message: PresenceMessage.ToRelay, _ line: Line) {
        context.send(.toRelay(message), about: partition, to: line.node)
    }

    // MARK: Reports

    func receive(_ message: PresenceMessage.ToOwner, from node: NodeID) {
        switch message {
        case .hello:
            line(to: node)?.restartCall()
            tick()
        case .reports(let call, let number, let reports):
            guard let line = line(to: node), line.call == call else { return }
            line.callAt = nil
            send(.noted(call: call, number: number), line)
            guard line.feed.accept(number) else { return }
            for report in reports { take(report, from: line) }
            if gathersUntil != nil { review() }
        case .noted(let call, let number):
            if let line = line(to: node), line.call == call { line.feed.noted(number) }
        }
        for line in lines where line.feed.isPressing { flush(line) }
    }

    private func take(_ report: PresenceReport, from line: Line) {
        switch report {
        case .joined(let room, let member):
            let former = rosters[room, default: Roster()].set(member, call: line.call)
            if former == nil { memberCount += 1 }
            guard former != member else { return }
            guard namespaces.leaveDelay(in: room) > .zero else { return announce(.joined(room, member), in: room) }
            // A Pusher client can come back to a room as another user.
            if let former, former.user != member.user { noteLeave(of: former, from: room) }
            if let user = users.join(member, in: room, isNew: former?.user != member.user) {
                announce(.joined(room, user), ofDelayed: room)
            }
        case .left(let room, let id): remove(id, from: room)
        case .whole:
            line.isKnown = true
            if line.call != line.firstCall { removeMembers(namedIn: line.firstCall..<line.call) }
        case _ where gathersUntil != nil: line.held.append(report)
        case .watch(let room):
            line.watched.insert(room)
            list(room, for: line)
        case .unwatch(let room): line.watched.remove(room)
        case .question(let token, let query):
            let page = shown(in: query.room)?.page(from: query.from, limit: query.limit, bytes: query.bytes)
            line.feed.append(.answer(token: token, page ?? PresencePage()), isPressing: true)
        }
    }

    private func remove(_ id: UInt64, from room: RoomName) {
        guard let member = rosters[room]?.remove(id) else { return }
        memberCount -= 1
        if rosters[room]?.count == 0 { rosters[room] = nil }
        noteLeave(of: member, from: room)
    }

    private func noteLeave(of member: PresenceMember, from room: RoomName) {
        let delay = namespaces.leaveDelay(in: room)
        guard delay > .zero else { return announce(.left(room, id: member.id), in: room) }
        if let id = users.leave(member, from: room, until: context.now + delay) {
            announce(.left(room, id: id), ofDelayed: room)
        }
    }

    /// A lost node has members in all partitions, so they leave within the shard's budget.
    private func removeMembers(namedIn calls: Range<UInt64>) {
        context.hub.budget.perform(.timers) { [weak self] units in
            guard let self else { return 0 }
            let gone = rosters.map { (room: $0.key, ids: $0.value.ids(namedIn: calls)) }.filter { !$0.ids.isEmpty }
                .sorted { RoomName.precedes($0.room, $1.room) }.flatMap { room, ids in ids.map { (room, $0) } }
            return rosters.count / 4 + memberCount / 64 + remove(gone[...], namedIn: calls, limit: units)
        }
    }

    /// Removes `limit` members now and the others later. Returns the units of work.
    private func remove(_ gone: ArraySlice<(RoomName, UInt64)>, namedIn calls: Range<UInt64>, limit: Int) -> Int {
        // The node may have come back and reported the member again.
        for (room, id) in gone.prefix(limit) where rosters[room]?.call(of: id).map(calls.contains) == true {
            remove(id, from: room)
        }
        guard gone.count > limit else { return gone.count }
        context.hub.budget.enqueue(.timers) { [weak self] units in
            self?.remove(gone.dropFirst(limit), namedIn: calls, limit: units) ?? 0
        }
        return limit
    }

    // MARK: News

    /// A change goes to each node once, however many of its clients watch the room.
    private func announce(_ news: PresenceNews, in room: RoomName) {
        for line in lines where line.watched.contains(room) { line.feed.append(news) }
    }

    private func announce(_ news: PresenceNews, ofDelayed room: RoomName) {
        for line in lines where line.isHeir || line.watched.contains(room) { line.feed.append(news) }
    }

    private func list(_ room: RoomName, for line: Line) {
        let roster = shown(in: room) ?? Roster()
        var from: UInt64? = 0
        var isFirst = true
        while let start = from {
            let part = roster.page(from: start, limit: PresenceQuery.limitMax, bytes: PresenceQuery.bytesMax)
            line.feed.append(.list(room, part.members, isFirst: isFirst, isLast: part.next == nil), isPressing: true)
            from = part.next
            isFirst = false
        }
    }
}
