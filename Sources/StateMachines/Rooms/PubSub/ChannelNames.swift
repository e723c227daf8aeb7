/// Converts between the names of Pub/Sub channels, by which Redis clients know rooms, and the names of rooms.
///
/// Without a prefix, both are the same. With the prefix `chat`, the channel `chat` is the broadcast room, and the
/// channel `chat:lobby` is the room `lobby`. Other channels then map to rooms that only Redis clients can reach.
package struct ChannelNames: Equatable, Sendable {
    /// The first byte of the names of rooms outside of the prefix. Other clients cannot use control characters.
    private static let outsideTag: UInt8 = 2

    package let prefix: [UInt8]
    /// Empty if there is none.
    package let broadcastRoom: RoomName
    /// The prefix and a colon.
    package let start: [UInt8]

    package init(prefix: String = "", broadcastRoom: String = "") {
        self.prefix = Array(prefix.utf8)
        self.broadcastRoom = RoomName(broadcastRoom)
        start = self.prefix + [UInt8(ascii: ":")]
    }

    /// Whether each channel has the name of its room.
    package var areSame: Bool { prefix.isEmpty }

    package func room(of channel: [UInt8]) -> RoomName {
        if areSame || RoomName(channel).isHidden { return RoomName(channel) }
        // A user who may use `chat:*` but not `chat` must not reach everybody by appending the broadcast room's name to
        // `chat:`.
        guard let room = roomWithPrefix(channel), room.bytes[room.bytes.startIndex] > ChannelNames.outsideTag,
            properName(of: channel) == nil
        else { return RoomName([ChannelNames.outsideTag] + channel) }
        return room
    }

    /// Returns nil if the channel is outside of the prefix.
    package func roomWithPrefix(_ channel: [UInt8]) -> RoomName? {
        if channel == prefix { return broadcastRoom.count > 0 ? broadcastRoom : nil }
        guard channel.count > start.count, channel.starts(with: start) else { return nil }
        return RoomName(channel[start.count...])
    }

    /// Returns the name for logs: that of the room, or of the channel if only Redis clients can reach it.
    package func shownName(of channel: [UInt8]) -> ArraySlice<UInt8> {
        let room = room(of: channel).bytes
        return room.first == ChannelNames.outsideTag ? channel[...] : room
    }

    /// The name of a room, without the first byte that marks it as reachable only by Redis clients.
    package static func unmarked(_ room: RoomName) -> ArraySlice<UInt8> {
        room.isHidden || room.bytes.first == outsideTag ? room.bytes.dropFirst() : room.bytes
    }

    package func channel(of room: RoomName) -> ArraySlice<UInt8> {
        if prefix.isEmpty || room.isHidden { return room.bytes }
        if room == broadcastRoom { return prefix[...] }
        return room.bytes.first == ChannelNames.outsideTag ? room.bytes.dropFirst() : (start + room.bytes)[...]
    }

    /// Returns the channel that the client probably meant, or nil. The broadcast room appears to have two channels:
    /// `chat`, and `chat:` followed by the room's name. Only the first one reaches it.
    package func properName(of channel: [UInt8]) -> [UInt8]? {
        guard !prefix.isEmpty, channel != prefix, roomWithPrefix(channel) == broadcastRoom else { return nil }
        return prefix
    }
}
