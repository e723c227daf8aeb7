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
    /// The limit for the sum of the costs of a room's different filters.
    static let maxCost = 8192

    private final class Group {
        /// Nil for the subscribers without a filter.
        let filter: SubscriptionFilter?
        var members = 0
        /// The slots of the members that get broadcasts.
        var live: [UInt32] = []
        var skipped = SkippedRun(at: 0)

        init(_ filter: SubscriptionFilter?) { self.filter = filter }
    }

    private struct Member {
        let group: Group
        /// Among the messages that were read for this subscriber alone.
        var skipped: SkippedRun
        /// The number of broadcasts when `skipped` last changed.
        var broadcasts: UInt64
        /// Nil unless its filter covers changes.
        var received: ReceivedMessages?
    }

    private let unfiltered = Group(nil)
    /// In the order of their creation, so that the order of delivery does not depend on hashes.
    private var groups: [Group] = []
    private var groupsByFilter: [SubscriptionFilter: Group] = [:]
    private var cost = 0
    private var members: [UInt32: Member] = [:]
    /// The hub's list of live subscribers at the last broadcast, and the place of each in its group's list.
    private var live: [UInt32] = []
    private var places: [UInt32: Int] = [:]
    private var broadcasts: UInt64 = 0
    /// The subscribers that have to read folded messages again, from the last publication on.
    private var refolding: [UInt32] = []

    var isEmpty: Bool { members.isEmpty }

    // MARK: Members

    /// Returns false if the room cannot afford another filter.
    ///
    /// - Parameters:
    ///   - offset: the subscription starts after it.
    ///   - isResumed: the subscriber keeps the messages that it has.
    func add(_ slot: UInt32, _ filter: SubscriptionFilter, after offset: UInt64, isResumed: Bool = false) -> Bool {
        remove(slot)
        let group = groupsByFilter[filter] ?? Group(filter)
        if group.members == 0 {
            guard cost + filter.tags.cost <= RoomAudience.maxCost else { return false }
            cost += filter.tags.cost
            groups.append(group)
            groupsByFilter[filter] = group
        }
        group.members += 1
        var member = Member(group: group, skipped: SkippedRun(at: offset), broadcasts: broadcasts)
        if filter.coversChanges { member.received = ReceivedMessages(untrackedThrough: isResumed ? offset : 0) }
        assign(slot, member)
        return true
    }

    func remove(_ slot: UInt32) {
        guard let group = members[slot]?.group else { return }
        assign(slot, nil)
        group.members -= 1
        guard group.members == 0, let filter = group.filter else { return }
        cost -= filter.tags.cost
        groups.removeAll { $0 === group }
        groupsByFilter[filter] = nil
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
        let (tags, isStale) = (publication.filterTags, publication.isWithheld(at: time))
        let change = publication.change
        let passesAll = change != nil && change?.kind != .folded
        var recipients = unfiltered.live
        for group in groups {
            guard let filter = group.filter else { continue }
            var passes = passesAll && !filter.coversChanges || filter.tags.matches(tags)
            if filter.coversChanges, passes || change != nil {
                let before = recipients.count + refolding.count
                recipients += group.live.filter {
                    judge(change, at: publication.offset, matches: passes, for: $0) == .pass
                }
                passes = recipients.count + refolding.count > before
            } else if passes {
                recipients += group.live
            }
            group.skipped.note(publication.offset, passes: passes && !isStale)
        }
        return recipients
    }

    /// Returns what a subscriber gets of a message that was read for it alone.
    func offer(_ publication: Publication, to slot: UInt32, at time: Timestamp) -> Publication? {
        guard let filter = members[slot]?.group.filter else { return publication }
        let verdict: ReceivedMessages.Verdict
        if filter.coversChanges {
            let matches = filter.tags.matches(publication.filterTags)
            verdict = judge(publication.change, at: publication.offset, matches: matches, for: slot)
        } else {
            verdict = filter.tags.passes(publication) ? .pass : .skip
        }
        let isNeeded = verdict == .refold || verdict != .skip && !publication.isWithheld(at: time)
        members[slot]?.skipped.note(publication.offset, passes: isNeeded)
        members[slot]?.broadcasts = broadcasts
        guard verdict == .passAsEdit else { return verdict == .pass ? publication : nil }
        var (edit, message) = (publication, EncodedPublication.decode(publication))
        message.change?.kind = .edit
        edit.body = message.encoded()[...]
        return edit
    }

    private func judge(_ change: MessageChange?, at offset: UInt64, matches: Bool, for slot: UInt32)
        -> ReceivedMessages.Verdict
    {
        let verdict = members[slot]?.received?.judge(change, at: offset, matches: matches) ?? .skip
        if verdict == .refold { refolding.append(slot) }
        return verdict
    }

    /// Call it after `recipients` and `offer`. These subscribers have to read folded messages from that publication on.
    func takeRefolding() -> [UInt32] { exchange(&refolding, with: []) }

    /// Tells a trace why a subscriber does not get a message.
    func rejection(for slot: UInt32) -> String {
        "the subscription's filter rejects it: \(members[slot]?.group.filter?.tags.description ?? "")"
    }

    /// Returns a subscriber's filter, and the messages that it has kept from the subscriber since its last one.
    func skipped(by slot: UInt32) -> (filter: SubscriptionFilter, run: SkippedRun)? {
        guard let member = members[slot], let filter = member.group.filter else { return nil }
        let followsBroadcasts = places[slot] != nil && member.broadcasts < broadcasts
        return (filter, followsBroadcasts ? member.skipped.continued(by: member.group.skipped) : member.skipped)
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
        byRoom[start.room] = audience
        roomsBySlot[session.slot, default: []].append(start.room)
        return true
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
        if isKeyed { return .unfilterable("in a keyed room, whose rows could change or vanish unnoticed") }
        return recovery == .stream ? nil : .unfilterable("with cache recovery, which only reads the latest message")
    }
}

extension ClientError {
    static func unfilterable(_ circumstance: String) -> ClientError {
        ClientError(code: 108, message: "a filter is not available " + circumstance)
    }

    static let tooManyFilters = ClientError(
        code: 111,
        message: "this room has too many different filters on this node",
        isTemporary: true
    )
}
