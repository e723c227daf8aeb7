/// Asks a room's owner how many members the room has, and for a page of them.
package struct PresenceQuery: Hashable, Sendable {
    /// The maximum number of members and bytes in one page.
    package static let limitMax = 1000
    package static let bytesMax = 256 << 10

    package let room: RoomName
    /// The page begins with the member that has this id, or else with the next one.
    package let from: UInt64
    /// The maximum number of members. 0 requests only the counts.
    package let limit: Int
    /// The maximum total `PresenceMember.weight` of the page. Its first member may exceed this.
    package let bytes: Int

    package init(room: RoomName, from: UInt64 = 0, limit: Int = 0, bytes: Int = PresenceQuery.bytesMax) {
        self.room = room.compacted()
        self.from = from
        self.limit = min(limit, PresenceQuery.limitMax)
        self.bytes = min(bytes, PresenceQuery.bytesMax)
    }
}

/// The answer to a `PresenceQuery`.
package struct PresencePage: Equatable, Sendable {
    /// The number of members in the whole room.
    package var clients: UInt64
    /// The number of distinct users among them. All members without a user count as one, as in Centrifugo.
    package var users: UInt64
    /// Sorted by id.
    package var members: [PresenceMember]
    /// Where the next page begins. Nil if this is the last one.
    package var next: UInt64?

    package init(clients: UInt64 = 0, users: UInt64 = 0, members: [PresenceMember] = [], next: UInt64? = nil) {
        self.clients = clients
        self.users = users
        self.members = members
        self.next = next
    }
}
