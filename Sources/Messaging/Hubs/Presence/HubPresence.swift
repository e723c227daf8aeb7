import Primitives
import Rooms

/// A hub's side of presence. It knows the members on this shard; the room's owner knows those of the whole cluster.
final class HubPresence {
    private let context: HubContext
    private let registry: SessionRegistry
    private let router: RequestRouter
    /// Only rooms with members have an entry.
    private var members: [HubRoomID: PresentSessions] = [:]
    /// The rooms whose full member lists the edge follows, by serial number.
    private var followed: [UInt64: RoomName] = [:]

    init(context: HubContext, registry: SessionRegistry, router: RequestRouter) {
        self.context = context
        self.registry = registry
        self.router = router
    }

    // MARK: Members

    func enter(_ session: SessionID, room name: RoomName, as member: PresenceMember, watches: Bool) {
        guard let room = registry.subscription(of: session, to: name)?.room else { return }
        let wasWatched = isWatched(room)
        let hasChanged = members[room, default: PresentSessions()].enter(session, as: member, watches: watches)
        // The watch goes first, so that the session receives its own join.
        if isWatched(room), !wasWatched {
            let serial = context.nextNumber()
            members[room]?.serial = serial
            send(.watch(registry[room].name, hub: shard, serial: serial, since: member.since), about: room)
        } else if wasWatched, !isWatched(room) {
            unwatch(room)
        }
        if hasChanged { send(.join(registry[room].name, member), about: room) }
    }

    /// Returns false if the session is not a member of the room.
    func setData(_ data: ArraySlice<UInt8>, of session: SessionID, in name: RoomName) -> Bool {
        guard registry.isOpen(session), let room = registry.room(named: name),
            let member = members[room]?.setData(data, of: session.slot)
        else { return false }
        send(.join(registry[room].name, member), about: room)
        return true
    }

    /// Call this just before the session's subscription to the room is removed.
    func leave(_ slot: UInt32, room: HubRoomID) {
        guard !members.isEmpty else { return }
        let wasWatched = isWatched(room)
        guard let member = members[room]?.remove(slot) else { return }
        if wasWatched, !isWatched(room) { unwatch(room) }
        if members[room]?.isEmpty == true { members[room] = nil }
        assert(members[room] == nil || registry[room].subscribers > 1, "every member is a subscriber")
        send(.leave(registry[room].name, id: member.id), about: room)
    }

    private func isWatched(_ room: HubRoomID) -> Bool { members[room]?.watchers.isEmpty == false }

    private func unwatch(_ room: HubRoomID) {
        send(.unwatch(registry[room].name, hub: shard, serial: members[room]?.serial ?? 0), about: room)
    }

    // MARK: Member lists

    func followRoster(of room: RoomName) -> UInt64 {
        let (serial, name) = (context.nextNumber(), room.compacted())
        followed[serial] = name
        send(.follow(name, hub: shard, serial: serial), to: context.partition(of: name))
        return serial
    }

    func unfollowRoster(_ serial: UInt64) {
        guard let name = followed.removeValue(forKey: serial) else { return }
        send(.unwatch(name, hub: shard, serial: serial), to: context.partition(of: name))
    }

    func query(_ query: PresenceQuery, for token: RequestToken) {
        send(.ask(query, hub: shard, token), to: context.partition(of: query.room))
    }

    // MARK: Relays

    func receive(roster: [PresenceMember], serial: UInt64) {
        if followed[serial] != nil { context.emit(.roster(serial, roster.map { .joined($0) })) }
    }

    func receive(_ events: [PresenceEvent], in name: RoomName, serial: UInt64) {
        guard followed[serial] == nil else { return context.emit(.roster(serial, events)) }
        guard let room = registry.room(named: name), let sessions = members[room], sessions.serial == serial,
            !sessions.watchers.isEmpty
        else { return }
        context.emit(.presenceChanged(name, events, for: sessions.watchers))
    }

    private var shard: Int { context.settings.shard }

    private func send(_ request: PresenceRequest, about room: HubRoomID) { send(request, to: registry[room].partition) }

    private func send(_ request: PresenceRequest, to partition: PartitionID) {
        router.send(.presence(partition, request), to: partition)
    }
}
