import Primitives
import Rooms

/// Who is in a room. The hub knows its own members, and the room's owner those of the whole cluster.
extension Hub {
    /// Makes a session a member of a room that it is subscribed to, until that subscription ends. If it `watches`, it
    /// is named in `.presenceChanged`.
    package func enter(_ session: SessionID, room name: RoomName, as member: PresenceMember, watches: Bool) {
        guard table.isOpen(session), let room = table.room(named: name), table.row(session.slot, room) != nil else {
            return
        }
        let wasWatched = isWatched(room)
        let isNews = present[room, default: PresentSessions()].enter(session, as: member, watches: watches)
        // The watch goes first, so that the session hears of its own arrival.
        if isWatched(room), !wasWatched {
            let serial = nextToken()
            present[room]?.serial = serial
            tell(.watch(table[room].name, hub: settings.shard, serial: serial, since: member.since), room)
        } else if wasWatched, !isWatched(room) {
            unwatch(room)
        }
        if isNews { tell(.join(table[room].name, member), room) }
    }

    /// Sets what a member says of itself. Returns false if the session is not a member of the room.
    package func describe(_ session: SessionID, room name: RoomName, by data: ArraySlice<UInt8>) -> Bool {
        guard table.isOpen(session), let room = table.room(named: name),
            let member = present[room]?.describe(session.slot, by: data)
        else { return false }
        tell(.join(table[room].name, member), room)
        return true
    }

    /// Asks for all members of a room and then for their changes. Both arrive as `.roster` with the returned number.
    package func followRoster(of room: RoomName) -> UInt64 {
        let (serial, name, partition) = (nextToken(), room.compacted(), settings.map.partition(of: room))
        followed[serial] = name
        ask(.presence(partition, .follow(name, hub: settings.shard, serial: serial)), partition)
        return serial
    }

    package func unfollowRoster(_ serial: UInt64) {
        guard let name = followed.removeValue(forKey: serial) else { return }
        let partition = settings.map.partition(of: name)
        ask(.presence(partition, .unwatch(name, hub: settings.shard, serial: serial)), partition)
    }

    /// The session's subscription to the room ends.
    func depart(_ slot: UInt32, _ room: HubRoomID) {
        let wasWatched = isWatched(room)
        guard let member = present[room]?.remove(slot) else { return }
        if wasWatched, !isWatched(room) { unwatch(room) }
        if present[room]?.isEmpty == true { present[room] = nil }
        tell(.leave(table[room].name, id: member.id), room)
    }

    /// Answered by `.presenceAnswered`. The answer includes what this hub has told about its members before.
    package func presence(_ token: RequestToken, query: PresenceQuery) {
        let partition = settings.map.partition(of: query.room)
        ask(.presence(partition, .ask(query, hub: settings.shard, token)), partition)
    }

    func presenceChanged(_ name: RoomName, serial: UInt64, _ events: [PresenceEvent]) {
        guard followed[serial] == nil else { return directives.append(.roster(serial, events)) }
        guard let room = table.room(named: name), let sessions = present[room], sessions.serial == serial,
            !sessions.watchers.isEmpty
        else { return }
        directives.append(.presenceChanged(name, events, for: sessions.watchers))
    }

    private func isWatched(_ room: HubRoomID) -> Bool { present[room]?.watchers.isEmpty == false }

    private func unwatch(_ room: HubRoomID) {
        tell(.unwatch(table[room].name, hub: settings.shard, serial: present[room]?.serial ?? 0), room)
    }

    private func tell(_ request: PresenceRequest, _ room: HubRoomID) {
        ask(.presence(table[room].partition, request), table[room].partition)
    }
}
