import Access
import ClientProtocol
import DequeModule
import HTTP
import Hubs
import Primitives
import Rooms

/// The subscriptions of a shard to prefixes. Each message passes the gate for each subscriber, so a new token or a
/// reload applies at once.
///
/// They have no positions, and nothing is read again for them. Whoever may have missed something is told so.
final class PrefixSubscriptions {
    private struct Member {
        let session: SessionID
        /// Nil for a client without a name.
        let user: UserKey?
        /// The client's own.
        let filter: TagFilter?
    }

    /// The subscribers of one prefix.
    private final class Group {
        /// With the final `*`.
        let name: RoomName
        var members: [Member] = []
        /// By slot, the indices in `members`.
        var places: [UInt32: Int] = [:]

        init(_ name: RoomName) { self.name = name }
    }

    private struct Notice: Hashable {
        let session: SessionID
        let name: RoomName
    }

    /// The partitions of a failed node come back one by one, and one notice should cover them all.
    private static let noticeDelay = Interval.milliseconds(250)
    /// Each notice makes a client ask every partition.
    private static let noticesPerTick = 8

    private let context: EdgeContext
    private let sessions: SessionRegistry
    private let gate: RoomGate
    private let policy: AccessPolicy
    private var groups = PrefixMap<Group>()
    /// By prefix, how many requests the hub has yet to confirm. An earlier one may be that of a group that is gone.
    private var unconfirmed: [RoomName: Int] = [:]
    private var notices: Deque<Notice> = []
    private var queued: Set<Notice> = []
    private var nextNotice = Instant.zero
    private var messageIDs: MessageIDs

    init(context: EdgeContext, sessions: SessionRegistry, gate: RoomGate, policy: AccessPolicy) {
        (self.context, self.sessions, self.gate, self.policy) = (context, sessions, gate, policy)
        let configuration = context.configuration
        // The dispatcher numbers its messages from the same node and shard.
        messageIDs = MessageIDs(node: configuration.node, shard: configuration.shard, start: context.wall + 1)
    }

    // MARK: Members

    /// Subscribes a session that the gate has screened. `prefixBegan` follows, possibly within the call.
    func add(_ session: ClientSession, _ membership: consuming ClientSession.Membership, filter: TagFilter?)
        throws(RoomRefusal)
    {
        let (name, prefix) = (membership.name, membership.name.withoutStar.compacted())
        let pass = try session.gate.admit(
            .prefix(session.connection),
            in: name,
            grant: membership.grant,
            adding: .chosen
        )
        let group = groups[prefix] ?? Group(name)
        if group.members.isEmpty {
            guard context.rooms.subscribe(toPrefix: pass) else {
                session.connection.releasePermit(inNamespace: membership.namespace, keeping: session.memberships)
                throw RoomRefusal(.tooManyPrefixes, .tooManyRequests)
            }
            groups[prefix] = group
            unconfirmed[prefix, default: 0] += 1
            context.noteBrokerCall()
        }
        membership.isPrefix = true
        session.add(membership)
        group.places[session.id.slot] = group.members.count
        group.members.append(Member(session: session.id, user: policy.reader(session.identity), filter: filter))
        if unconfirmed[prefix] == nil { begin(name, for: session) }
    }

    private func begin(_ name: RoomName, for session: ClientSession) {
        guard let number = session[name]?.pending, session.settle(number, name), let membership = session[name] else {
            return
        }
        session.heartbeat.joined(namespace: membership.namespace)
        session.prefixBegan(number, membership)
    }

    func remove(_ session: SessionID, from name: RoomName) {
        guard let group = groups[name.withoutStar], let place = group.places.removeValue(forKey: session.slot) else {
            return
        }
        let last = group.members.removeLast()
        if place < group.members.count { (group.members[place], group.places[last.session.slot]) = (last, place) }
        guard group.members.isEmpty else { return }
        groups[name.withoutStar] = nil
        context.broker.unsubscribePrefix(name.withoutStar)
        context.noteBrokerCall()
    }

    /// The hook's consent to a prefix of the session, if that lets it read the room.
    func grant(of session: ClientSession, covering room: RoomName) -> RoomGrant.Terms? {
        guard !groups.isEmpty else { return nil }
        for group in groups.values(matching: room).reversed() where group.places[session.id.slot] != nil {
            guard let grant = session[group.name]?.grant else { continue }
            if gate.pass(for: room, under: group.name, session.identity, grant: grant) != nil { return grant }
        }
        return nil
    }

    // MARK: Events

    func handle(_ event: PrefixEvent) {
        switch event {
        case .subscribed(let prefix):
            unconfirmed[prefix] = unconfirmed[prefix].flatMap { $0 > 1 ? $0 - 1 : nil }
            guard unconfirmed[prefix] == nil, let group = groups[prefix] else { return }
            for member in group.members {
                if let session = sessions[member.session] { begin(group.name, for: session) }
            }
        case .publications(let room, let epoch, let publications):
            for publication in publications where !publication.isWithheld(at: context.wall) {
                for group in groups.values(matching: room) { deliver(publication, in: room, epoch: epoch, to: group) }
            }
        case .marked(let user, let summary):
            for group in groups.values(matching: summary.room) {
                for member in group.members where member.user == user { deliver(summary, to: member, of: group) }
            }
        case .missed:
            for (_, group) in groups.sorted {
                for member in group.members { announceMissedLater(to: member.session, under: group.name) }
            }
        }
    }

    /// Nil unless the member's subscription has begun, and it may read the room.
    private func admit(_ member: Member, of group: Group, to room: RoomName) -> (ClientSession, RoomPass)? {
        guard let session = sessions[member.session], let row = session.row(of: group.name) else { return nil }
        let (hasBegun, grant) = session.memberships.read(row) { ($0.pending == nil, $0.grant) }
        return hasBegun ? session.gate.pass(for: room, under: group.name, grant: grant).map { (session, $0) } : nil
    }

    private func deliver(_ publication: Publication, in room: RoomName, epoch: UInt64, to group: Group) {
        let id = messageIDs.next(epoch: epoch, offset: publication.offset, isStored: epoch != 0)
        let policy = context.broker.policy(for: room)
        let (layout, excluded) = (MessageLayout(of: publication.body), publication.excludedClient)
        let isTooLarge = layout.payload.count > max(context.configuration.writeLimit, context.configuration.maxSize)
        lazy var tags = publication.filterTags
        func frames(of publication: Publication) -> PrefixFrames {
            var outgoing = OutgoingPublication(publication, isStored: epoch != 0, id: id)
            if policy.edits != nil { outgoing.keepBytesExact(of: publication) }
            let push = PrefixPush.publication(outgoing, room: room.bytes, epoch: epoch == 0 ? nil : epoch)
            return PrefixFrames(push, under: group.name, priority: policy.priority)
        }
        lazy var message = frames(of: publication)
        lazy var retraction = frames(of: publication.retraction)
        for member in group.members {
            guard let (session, pass) = admit(member, of: group, to: room), excluded.map(session.has) != true,
                // The removal of a row has no tags, and its key may be a secret.
                pass.filter == nil || !layout.isRemoval,
                publication.changesEarlierMessage || member.filter?.matches(tags) != false
            else { continue }
            switch pass.filter.map({ Visibility(of: publication, tags: tags, through: $0) }) ?? .shown {
            case .hidden: break
            case .shown where !isTooLarge: session.enqueue(message.frame(as: session.form))
            case .gone: session.enqueue(retraction.frame(as: session.form))
            case .shown, .needsWholeMessage: announceMissedLater(to: session.id, under: group.name)
            }
        }
    }

    private func deliver(_ summary: RoomSummary, to member: Member, of group: Group) {
        guard let (session, pass) = admit(member, of: group, to: summary.room) else { return }
        var tally = UnreadTally(context.namespaces)
        var row = tally.row(summary.counts, in: context.namespaces.row(of: summary.room))
        tally.narrow(&row, to: TagFilter.both(pass.filter, member.filter), summary.byTags)
        // With the room's priority, it keeps its place among the messages that it counts.
        var frames = PrefixFrames(
            .read(row, room: summary.room.bytes),
            under: group.name,
            priority: context.broker.policy(for: summary.room).priority
        )
        session.enqueue(frames.frame(as: session.form))
    }

    // MARK: Notices

    func announceMissed(to session: ClientSession, under name: RoomName) {
        guard let membership = session[name], membership.isPrefix, membership.pending == nil else { return }
        session.send(requested: session.form.frame { session.form.encoding.append(.missed, under: name, to: &$0) })
    }

    func announceMissedLater(to session: SessionID, under name: RoomName) {
        if notices.isEmpty { nextNotice = context.now + PrefixSubscriptions.noticeDelay }
        let notice = Notice(session: session, name: name)
        if queued.insert(notice).inserted { notices.append(notice) }
    }

    func tick() {
        guard !notices.isEmpty, nextNotice <= context.now else { return }
        for _ in 0..<min(notices.count, PrefixSubscriptions.noticesPerTick) {
            let notice = notices.removeFirst()
            queued.remove(notice)
            if let session = sessions[notice.session] { announceMissed(to: session, under: notice.name) }
        }
    }
}

/// A push to the subscribers of a prefix, encoded once for each form. Its frames may be dropped like best-effort ones.
private struct PrefixFrames {
    private let push: PrefixPush
    private let name: RoomName
    private let priority: RoomPriority
    private var encoded: [(form: UInt16, bytes: [UInt8])] = []

    init(_ push: PrefixPush, under name: RoomName, priority: RoomPriority) {
        (self.push, self.name, self.priority) = (push, name, priority)
    }

    mutating func frame(as form: PublicationForm) -> OutboundFrame {
        let known = encoded.first { $0.form == form.number }?.bytes
        let bytes = known ?? form.frame { form.encoding.append(push, under: name, to: &$0) }
        if known == nil { encoded.append((form.number, bytes)) }
        return OutboundFrame(bytes: bytes, room: -1, offset: 0, priority: priority, isStored: false)
    }
}
