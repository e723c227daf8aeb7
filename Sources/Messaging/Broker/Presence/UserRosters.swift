import Primitives
import Rooms

/// The lists of the rooms whose leaves are delayed. One member stands for all connections of a user, and stays for a
/// while after the last one, so that a client which comes back in time changes nothing. Anonymous members have no name
/// to come back under, and are listed as they are.
struct UserRosters {
    struct Key: Hashable {
        let room: RoomName
        let id: UInt64
    }

    private struct Stay {
        var connections = 0
        /// Nil while the user has connections.
        var leavesAt: Instant?
    }

    private static let reviewInterval = Interval.milliseconds(100)

    private var rosters: [RoomName: Roster] = [:]
    private var stays: [Key: Stay] = [:]
    /// The users without connections, in the order in which they lost them. Some may have come back.
    private var leaving: [Key] = []
    private var nextReview = Instant.zero

    subscript(room: RoomName) -> Roster? { rosters[room] }

    /// The number of users in all rooms.
    var count: Int { stays.count }

    var all: [(room: RoomName, user: PresenceMember)] {
        rosters.sorted { RoomName.precedes($0.key, $1.key) }.flatMap { room, roster in
            roster.page(from: 0, limit: .max, bytes: .max).members.filter(\.isUser).map { (room, $0) }
        }
    }

    /// Takes a user that the previous owner has listed. She leaves unless a node reports a connection of hers.
    mutating func inherit(_ user: PresenceMember, in room: RoomName, until deadline: Instant) {
        let key = Key(room: room, id: user.id)
        _ = rosters[room, default: Roster()].set(user, call: 0)
        stays[key] = Stay(leavesAt: deadline)
        leaving.append(key)
    }

    /// Takes a new connection, or a change to a known one. Returns the member to announce, if the list has changed.
    mutating func join(_ connection: PresenceMember, in room: RoomName, isNew: Bool) -> PresenceMember? {
        let member = connection.user.isEmpty ? connection : connection.asUser
        if isNew, member.isUser {
            let key = Key(room: room, id: member.id)
            let others = stays[key]?.connections ?? 0
            stays[key] = Stay(connections: others + 1)
            // Another tab must not clear the data of the first.
            guard others == 0 else { return nil }
        }
        let former = rosters[room, default: Roster()].set(member, call: 0)
        guard let former else { return member }
        // A node announces the members that have joined since it began to watch.
        let stayed = member.with(since: former.since)
        _ = rosters[room]?.set(stayed, call: 0)
        return stayed == former ? nil : stayed
    }

    /// Returns the id to announce, if the list has changed already.
    mutating func leave(_ connection: PresenceMember, from room: RoomName, until deadline: Instant) -> UInt64? {
        guard !connection.user.isEmpty else {
            remove(Key(room: room, id: connection.id))
            return connection.id
        }
        let key = Key(room: room, id: connection.asUser.id)
        stays[key]?.connections -= 1
        guard stays[key]?.connections == 0 else { return nil }
        stays[key]?.leavesAt = deadline
        leaving.append(key)
        return nil
    }

    /// Removes the users whose delays are over, and returns them.
    mutating func takeLeavers(at now: Instant) -> [Key] {
        guard !leaving.isEmpty, nextReview <= now else { return [] }
        nextReview = now + UserRosters.reviewInterval
        var gone: [Key] = []
        for key in exchange(&leaving, with: []) {
            guard let deadline = stays[key]?.leavesAt else { continue }
            guard deadline <= now else {
                leaving.append(key)
                continue
            }
            remove(key)
            gone.append(key)
        }
        return gone
    }

    private mutating func remove(_ key: Key) {
        stays[key] = nil
        _ = rosters[key.room]?.remove(key.id)
        if rosters[key.room]?.count == 0 { rosters[key.room] = nil }
    }
}
