import ClientProtocol
import Hubs
import Primitives
import Rooms

/// Consecutive offsets of a stored room of which none passes a filter. A client that is at one of them, or just before
/// them, can continue after them without missing anything.
struct SkippedRun: Equatable {
    private(set) var after: UInt64
    private(set) var through: UInt64

    init(at offset: UInt64) { (after, through) = (offset, offset) }

    var count: UInt64 { through - after }

    mutating func note(_ offset: UInt64, passes: Bool) {
        guard offset > 0 else { return }
        if passes { after = offset } else if offset != through + 1 { after = offset - 1 }
        through = offset
    }

    func advance(_ offset: UInt64) -> UInt64 { offset >= after ? max(offset, through) : offset }

    /// Returns this run as far as `later` continues it, or `later` if something lies between them.
    func continued(by later: SkippedRun) -> SkippedRun {
        guard later.after <= through else { return later }
        var run = self
        run.through = max(through, later.through)
        return run
    }
}

/// What a subscriber wants of a room.
struct SubscriptionFilter: Hashable {
    let tags: TagFilter
    /// Only the changes to its own messages pass, instead of all. It needs a folded subscription.
    var coversChanges = false
}

/// The subscribers of a room with filters on one shard, grouped by filter. A live message costs one evaluation for each
/// group, and nothing for the subscribers that do not get it. A change costs a lookup for each subscriber whose filter
/// covers changes.
final class RoomAudience {
    /// The limit for the sum of the costs of the different filters that clients have chosen.
    static let maxCost = 8192

    /// What a subscriber gets of a publication.
    private enum Verdict {
        case pass, skip
        /// It gets `Publication.retraction` instead.
        case retract
        /// See `ReceivedMessages.Verdict` for these two.
        case passAsEdit, refold
    }

    private struct Filters: Hashable {
        var server: TagFilter?
        var own: SubscriptionFilter?
    }

    private final class Group {
        /// Both are nil for the subscribers without a filter.
        let filters: Filters
        var members = 0
        /// The slots of the members that get broadcasts.
        var live: [UInt32] = []
        var skipped = SkippedRun(at: 0)

        init(_ filters: Filters) { self.filters = filters }

        var cost: Int { filters.own?.tags.cost ?? 0 }
    }

    private struct Member {
        let group: Group
        /// Among the messages that were read for this subscriber alone.
        var skipped: SkippedRun
        /// The number of broadcasts when `skipped` last changed.
        var broadcasts: UInt64
        /// Nil unless its filter covers changes.
        var received: ReceivedMessages?
        /// Nil unless it is folded and the server has set a filter. Only messages that were read for it are listed.
        var shown: ReceivedMessages?
        var wasLive = false
        /// In a keyed room: the keys of the rows that it has.
        var rows: Set<[UInt8]> = []
    }

    private let unfiltered = Group(Filters())
    /// In the order of their creation, so that the order of delivery does not depend on hashes.
    private var groups: [Group] = []
    private var groupsByFilter: [Filters: Group] = [:]
    private var cost = 0
    private var members: [UInt32: Member] = [:]
    /// The hub's list of live subscribers at the last broadcast, and the place of each in its group's list.
    private var live: [UInt32] = []
    private var places: [UInt32: Int] = [:]
    private var broadcasts: UInt64 = 0
    /// The subscribers that have to read folded messages again, from the last publication on.
    private var refolding: [UInt32] = []
    /// The subscribers that get the retraction of the last broadcast.
    private var retracting: [UInt32] = []

    var isEmpty: Bool { members.isEmpty }

    // MARK: Members

    /// Applies the server's filter to a new subscription. The server's filters have no limit: one for each user is no
    /// more work than the fan-out itself.
    ///
    /// - Parameters:
    ///   - offset: the subscription starts after it.
    ///   - isResumed: the subscriber keeps the messages that it has.
    func restrict(_ slot: UInt32, by filter: TagFilter, after offset: UInt64, isResumed: Bool, isFolded: Bool) {
        remove(slot)
        var member = join(Filters(server: filter), after: offset)
        // One that starts at the room's end may have read earlier messages from the history.
        if isFolded { member.shown = ReceivedMessages(untrackedThrough: isResumed ? offset : 0) }
        assign(slot, member)
    }

    /// Applies the client's own filter, which can only narrow the server's. Returns false if the room cannot afford it.
    func add(_ slot: UInt32, _ filter: SubscriptionFilter, after offset: UInt64, isResumed: Bool = false) -> Bool {
        let former = members[slot]
        let filters = Filters(server: former?.group.filters.server, own: filter)
        guard groupsByFilter[filters] != nil || cost + filter.tags.cost <= RoomAudience.maxCost else { return false }
        remove(slot)
        var member = join(filters, after: offset)
        member.shown = former?.shown
        if filter.coversChanges { member.received = ReceivedMessages(untrackedThrough: isResumed ? offset : 0) }
        assign(slot, member)
        return true
    }

    private func join(_ filters: Filters, after offset: UInt64) -> Member {
        let group = groupsByFilter[filters] ?? Group(filters)
        if group.members == 0 {
            cost += group.cost
            groups.append(group)
            groupsByFilter[filters] = group
        }
        group.members += 1
        return Member(group: group, skipped: SkippedRun(at: offset), broadcasts: broadcasts)
    }

    /// The subscriber has read these rows of the room's table.
    func note(rows: Set<[UInt8]>, of slot: UInt32) { members[slot]?.rows = rows }

    func remove(_ slot: UInt32) {
        guard let group = members[slot]?.group else { return }
        assign(slot, nil)
        group.members -= 1
        guard group.members == 0 else { return }
        cost -= group.cost
        groups.removeAll { $0 === group }
        groupsByFilter[group.filters] = nil
    }

    private func assign(_ slot: UInt32, _ member: Member?) {
        let wasLive = places[slot] != nil
        unlist(slot)
        members[slot] = member
        if wasLive { list(slot) }
    }

    private func list(_ slot: UInt32) {
        let group = members[slot]?.group ?? unfiltered
        places[slot] = group.live.count
        members[slot]?.wasLive = true
        group.live.append(slot)
    }

    private func unlist(_ slot: UInt32) {
        guard let place = places.removeValue(forKey: slot) else { return }
        let group = members[slot]?.group ?? unfiltered
        let moved = group.live.removeLast()
        guard moved != slot else { return }
        group.live[place] = moved
        places[moved] = place
    }

    /// An unchanged list shares its storage with the former one, and is recognized by that. A join or a leave changes
    /// at most two of its places.
    private func follow(_ current: [UInt32]) {
        let former = live
        live = current
        guard former != current else { return }
        let common = min(former.count, current.count)
        let changed = (0..<common).filter { former[$0] != current[$0] }
        for index in changed { unlist(former[index]) }
        for slot in former[common...] { unlist(slot) }
        for index in changed { list(current[index]) }
        for slot in current[common...] { list(slot) }
    }

    // MARK: Messages

    /// Returns those of the room's live subscribers that get a broadcast.
    func recipients(of publication: Publication, among subscribers: [UInt32], at time: Timestamp) -> [UInt32] {
        follow(subscribers)
        broadcasts += 1
        let (message, isStale) = (Message(publication), publication.isWithheld(at: time))
        var recipients = unfiltered.live
        for group in groups {
            let judgement = Judgement(of: message, by: group.filters)
            var isNeeded = judgement.forAll == .pass
            if isNeeded { recipients += group.live }
            for slot in group.live where judgement.forAll == nil {
                let verdict = verdict(on: message, judgement, for: slot, isLive: true)
                if verdict == .pass { recipients.append(slot) }
                if verdict == .retract { retracting.append(slot) }
                isNeeded = isNeeded || verdict != .skip && verdict != .passAsEdit
            }
            group.skipped.note(publication.offset, passes: isNeeded && !isStale)
        }
        return recipients
    }

    /// Returns what a subscriber gets of a message that was read for it alone.
    func offer(_ publication: Publication, to slot: UInt32, at time: Timestamp) -> Publication? {
        guard let filters = members[slot]?.group.filters else { return publication }
        let message = Message(publication)
        // It may have any earlier message that was broadcast.
        if members[slot]?.wasLive == true {
            members[slot]?.shown?.stopTracking(through: publication.offset - min(1, publication.offset))
        }
        let verdict = verdict(on: message, Judgement(of: message, by: filters), for: slot, isLive: false)
        let isNeeded = verdict == .refold || verdict != .skip && !publication.isWithheld(at: time)
        members[slot]?.skipped.note(publication.offset, passes: isNeeded)
        members[slot]?.broadcasts = broadcasts
        switch verdict {
        case .pass: return publication
        case .skip, .refold: return nil
        case .retract: return publication.retraction
        case .passAsEdit:
            var (edit, body) = (publication, EncodedPublication.decode(publication))
            body.change?.kind = .edit
            edit.body = body.encoded()[...]
            return edit
        }
    }

    /// The parts of a publication that filters look at.
    private struct Message {
        let publication: Publication
        let tags: MessageTags
        let change: MessageChange?
        let key: [UInt8]?
        let isRemoval: Bool

        init(_ publication: Publication) {
            let body = EncodedPublication.decode(publication)
            self.publication = publication
            (tags, change, key, isRemoval) = (MessageTags(body.tags), body.change, body.key, body.isRemoval)
        }
    }

    /// What a group's filters say about a publication.
    private struct Judgement {
        let visibility: Visibility
        /// Its own tags pass the client's filter.
        let matches: Bool
        /// Nil if the verdict depends on what each member has.
        private(set) var forAll: Verdict?

        init(of message: Message, by filters: Filters) {
            visibility =
                filters.server.map { Visibility(of: message.publication, tags: message.tags, through: $0) } ?? .shown
            matches = filters.own?.tags.matches(message.tags) ?? true
            guard message.key == nil else { return }
            switch visibility {
            case .hidden: forAll = .skip
            case .gone, .needsWholeMessage: break
            case .shown where filters.own?.coversChanges == true: if !matches, message.change == nil { forAll = .skip }
            case .shown: forAll = matches || message.change.map { $0.kind != .folded } == true ? .pass : .skip
            }
        }
    }

    private func verdict(on message: Message, _ judgement: Judgement, for slot: UInt32, isLive: Bool) -> Verdict {
        let offset = message.publication.offset
        if let key = message.key {
            guard judgement.visibility.isShown, judgement.matches, !message.isRemoval else {
                return members[slot]?.rows.remove(key) == nil ? .skip : message.isRemoval ? .pass : .retract
            }
            members[slot]?.rows.insert(key)
            return .pass
        }
        var verdict = judgement.forAll ?? .skip
        switch judgement.visibility {
        case .hidden: break
        case .gone(let id): if isLive || members[slot]?.shown?.mayHave(id) == true { verdict = .retract }
        case .needsWholeMessage: if members[slot]?.shown != nil { verdict = .refold }
        case .shown:
            if !isLive { members[slot]?.shown?.add(message.change?.message ?? offset) }
            guard judgement.forAll == nil else { break }
            switch members[slot]?.received?.judge(message.change, at: offset, matches: judgement.matches) {
            case .pass: verdict = .pass
            case .passAsEdit: verdict = .passAsEdit
            case .refold: verdict = .refold
            case .skip, nil: break
            }
        }
        if verdict == .refold { refolding.append(slot) }
        return verdict
    }

    /// Call it after `recipients` and `offer`. These subscribers have to read folded messages from that publication on.
    func takeRefolding() -> [UInt32] { exchange(&refolding, with: []) }

    /// Call it after `recipients`. These subscribers get the publication's `retraction`.
    func takeRetracting() -> [UInt32] { exchange(&retracting, with: []) }

    /// Tells a trace why a subscriber does not get a message.
    func rejection(for slot: UInt32) -> String {
        let filters = members[slot]?.group.filters
        let filter = TagFilter.both(filters?.server, filters?.own?.tags)
        return "the subscription's filter rejects it: \(filter?.description ?? "")"
    }

    /// Returns a subscriber's own filter, and the messages that filters have kept from it since its last one.
    func skipped(by slot: UInt32) -> (filter: SubscriptionFilter?, run: SkippedRun)? {
        guard let member = members[slot] else { return nil }
        let followsBroadcasts = places[slot] != nil && member.broadcasts < broadcasts
        let run = followsBroadcasts ? member.skipped.continued(by: member.group.skipped) : member.skipped
        return (member.group.filters.own, run)
    }
}

/// The audiences of a shard. Only rooms with a filtered subscription have one.
final class RoomAudiences {
    private var byRoom: [HubRoomID: RoomAudience] = [:]
    private var roomsBySlot: [UInt32: [HubRoomID]] = [:]

    subscript(room: HubRoomID) -> RoomAudience? { byRoom.isEmpty ? nil : byRoom[room] }

    /// Applies a filter to a subscription that has just begun. Returns false if the room cannot afford it.
    func add(_ session: SessionID, _ filter: SubscriptionFilter, _ start: Hubs.SubscribeResult) -> Bool {
        let audience = byRoom[start.room] ?? RoomAudience()
        guard audience.add(session.slot, filter, after: start.offset, isResumed: start.recovered) else { return false }
        keep(audience, of: start.room, for: session)
        return true
    }

    /// The same for the server's filter, which comes first.
    func restrict(_ session: SessionID, by filter: TagFilter, _ start: Hubs.SubscribeResult, isFolded: Bool) {
        let audience = byRoom[start.room] ?? RoomAudience()
        let isResumed = start.recovered || !start.wasRecovering && start.publications.isEmpty
        audience.restrict(session.slot, by: filter, after: start.offset, isResumed: isResumed, isFolded: isFolded)
        keep(audience, of: start.room, for: session)
    }

    private func keep(_ audience: RoomAudience, of room: HubRoomID, for session: SessionID) {
        byRoom[room] = audience
        if roomsBySlot[session.slot]?.last != room { roomsBySlot[session.slot, default: []].append(room) }
    }

    func remove(_ session: SessionID, from room: HubRoomID) {
        guard let audience = self[room], let rooms = roomsBySlot[session.slot] else { return }
        let others = rooms.filter { $0 != room }
        roomsBySlot[session.slot] = others.isEmpty ? nil : others
        audience.remove(session.slot)
        if audience.isEmpty { byRoom[room] = nil }
    }

    func remove(_ session: SessionID) {
        guard !roomsBySlot.isEmpty, let rooms = roomsBySlot[session.slot] else { return }
        for room in rooms { remove(session, from: room) }
    }
}

extension Publication {
    var filterTags: MessageTags { MessageTags(EncodedPublication.decode(self).tags) }
}

extension NamespaceRules {
    /// Why subscriptions to these rooms cannot have a filter.
    var filterRefusal: ClientError? {
        if isKeyed { return .unfilterable("in a keyed room, except with a map subscription") }
        return recovery == .stream ? nil : .unfilterable("with cache recovery, which only reads the latest message")
    }
}

extension ClientError {
    static func unfilterable(_ circumstance: String) -> ClientError {
        ClientError(code: 108, message: "a filter is not available " + circumstance)
    }

    static let filteredConsumer = unfilterable("with acknowledgements, which cover every message")

    static let tooManyFilters = ClientError(
        code: 111,
        message: "this room has too many different filters on this node",
        isTemporary: true
    )
}
