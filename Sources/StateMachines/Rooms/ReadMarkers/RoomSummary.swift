import Primitives

package struct UnreadCount: Equatable, Sendable {
    package var count: Int
    /// The count has stopped early. There may be more.
    package var isCapped: Bool

    package init(_ count: Int, isCapped: Bool = false) { (self.count, self.isCapped) = (count, isCapped) }
}

/// A user's unread messages in a room, by their tags. Only edges know filters, so they add up the groups that pass.
package struct TaggedCounts: Equatable, Sendable {
    package struct Group: Equatable, Sendable {
        /// A JSON object, or empty.
        package let tags: [UInt8]
        package let count: Int

        package init(tags: [UInt8], count: Int) { (self.tags, self.count) = (tags, count) }
    }

    package let groups: [Group]
    package let isCapped: Bool

    package init(groups: [Group] = [], isCapped: Bool = false) { (self.groups, self.isCapped) = (groups, isCapped) }

    package func count(where passes: ([UInt8]) -> Bool) -> UnreadCount {
        UnreadCount(groups.reduce(0) { passes($1.tags) ? $0 + $1.count : $0 }, isCapped: isCapped)
    }

    /// About its size between nodes.
    package var weight: Int { groups.reduce(2) { $0 + $1.tags.count + 2 } }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarints(isCapped ? 1 : 0, UInt64(groups.count))
        for group in groups {
            writer.writeBytes(group.tags)
            writer.writeVarint(UInt64(group.count))
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        isCapped = try reader.readVarint() != 0
        var groups: [Group] = []
        for _ in 0..<(try reader.readCount(limit: CountedMessages.rowsMax, "sets of tags")) {
            let tags = try reader.readBytes(limit: reader.remaining, "tags")
            groups.append(Group(tags: tags, count: try reader.readCount(limit: CountedMessages.rowsMax, "unread")))
        }
        self.groups = groups
    }
}

/// The figures in one line of a user's sidebar. A call has a thousand of these, so they hold no references.
package struct RoomCounts: Equatable, Sendable {
    /// That of the room's last publication.
    package var position: Position
    /// The offset up to which the user has read.
    package var marker: UInt64 = 0
    package var unread = UnreadCount(0)
    /// The room's members, as in a `PresencePage`.
    package var clients: UInt64 = 0
    package var users: UInt64 = 0

    package init(at position: Position) { self.position = position }

    func encode(into writer: inout ByteWriter) {
        writer.write(position.epoch)
        writer.writeVarint(position.offset)
        writer.writeVarint(marker)
        writer.writeVarint(clients)
        writer.writeVarint(users)
        writer.writeVarint(UInt64(unread.count))
        writer.write(UInt8(unread.isCapped ? 1 : 0))
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        position = Position(epoch: try reader.read(), offset: try reader.readVarint())
        (marker, clients, users) = try (reader.readVarint(), reader.readVarint(), reader.readVarint())
        let count = try reader.readCount(limit: CountedMessages.rowsMax, "unread")
        unread = UnreadCount(count, isCapped: try reader.readByte() != 0)
    }
}

/// A whole line, for a user whose marker has moved.
package struct RoomSummary: Equatable, Sendable {
    package let room: RoomName
    package let counts: RoomCounts
    package let byTags: TaggedCounts

    package init(room: RoomName, _ counts: RoomCounts, byTags: TaggedCounts) {
        (self.room, self.counts, self.byTags) = (room, counts, byTags)
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeBytes(room.bytes)
        counts.encode(into: &writer)
        byTags.encode(into: &writer)
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        room = RoomName(try reader.readBytes(limit: 1024, "room"))
        (counts, byTags) = try (RoomCounts(from: &reader), TaggedCounts(from: &reader))
    }
}
