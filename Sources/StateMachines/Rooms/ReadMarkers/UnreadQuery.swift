import Primitives

/// Asks the owners of rooms what a user has not read. Since feature level 7.
package struct UnreadQuery: Equatable, Sendable {
    package enum Selection: Equatable, Sendable {
        case named([RoomName])
        /// The first `roomsMax` rooms with read markers that begin with the prefix, and sort after a name.
        case prefix(RoomName, after: RoomName)
    }

    package static let roomsMax = 1000

    package var user: UserKey
    package var rooms: Selection
    /// The reader has a filter, and needs `UnreadPage.byTags`.
    package var countsByTags: Bool

    package init(user: UserKey, rooms: Selection, countsByTags: Bool) {
        self.user = user
        self.rooms = rooms
        self.countsByTags = countsByTags
    }

    package func encode(into writer: inout ByteWriter) {
        writer.write(user.rawValue)
        writer.write(UInt8(countsByTags ? 1 : 0))
        switch rooms {
        case .named(let names):
            writer.write(UInt8(0))
            writer.writeVarint(UInt64(names.count))
            for name in names { writer.writeBytes(name.bytes) }
        case .prefix(let prefix, let after):
            writer.write(UInt8(1))
            writer.writeBytes(prefix.bytes)
            writer.writeBytes(after.bytes)
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        func name() throws(DecodeError) -> RoomName { RoomName(try reader.readBytes(limit: 1024, "room")) }
        user = UserKey(rawValue: try reader.read())
        countsByTags = try reader.readByte() != 0
        guard try reader.readByte() == 0 else {
            rooms = .prefix(try name(), after: try name())
            return
        }
        var names: [RoomName] = []
        for _ in 0..<(try reader.readCount(limit: UnreadQuery.roomsMax, "rooms")) { names.append(try name()) }
        rooms = .named(names)
    }
}

/// The answer to an `UnreadQuery`, by columns. Its rooms are in the order of the query, or for a prefix, by name.
package struct UnreadPage: Equatable, Sendable {
    package var counts: [RoomCounts] = []
    /// Empty unless the query has a prefix.
    package var names: [RoomName] = []
    /// Empty unless the query asks for them.
    package var byTags: [TaggedCounts] = []
    /// Further rooms of the prefix follow.
    package var isCut = false

    package init() {}

    /// About its size between nodes.
    package var weight: Int {
        24 * counts.count + names.reduce(0) { $0 + $1.count } + byTags.reduce(0) { $0 + $1.weight }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.write(UInt8(isCut ? 1 : 0) | (names.isEmpty ? 0 : 2) | (byTags.isEmpty ? 0 : 4))
        writer.writeVarint(UInt64(counts.count))
        for row in counts { row.encode(into: &writer) }
        for name in names { writer.writeBytes(name.bytes) }
        for row in byTags { row.encode(into: &writer) }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        let flags = try reader.readByte()
        let rows = 0..<(try reader.readCount(limit: UnreadQuery.roomsMax, "rooms"))
        isCut = flags & 1 != 0
        counts.reserveCapacity(rows.count)
        for _ in rows { counts.append(try RoomCounts(from: &reader)) }
        for _ in rows where flags & 2 != 0 { names.append(RoomName(try reader.readBytes(limit: 1024, "room"))) }
        for _ in rows where flags & 4 != 0 { byTags.append(try TaggedCounts(from: &reader)) }
    }
}
