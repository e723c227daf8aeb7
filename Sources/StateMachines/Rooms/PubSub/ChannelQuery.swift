import Primitives

/// A query that the owners of rooms answer from memory: for the Redis command `PUBSUB`, and for the server API.
package enum ChannelQuery: Equatable, Sendable {
    /// Channels with at least one subscriber. With a pattern, only those whose names match.
    case names(Glob?)
    /// The number of subscribers of each channel.
    case counts([RoomName])
    /// All distinct patterns that clients are subscribed to.
    case patterns
    /// A page of the room's scheduled messages. Since feature level 3.
    case scheduled(RoomName, after: SchedulePosition, limit: Int)
    /// Answered when a majority has confirmed the owner, so that no page is older than the one before it.
    case table(TableQuery)
    /// Likewise, so that it includes every acknowledged message and marker.
    case unread(UnreadQuery)
}

package enum ChannelReply: Equatable, Sendable {
    case names([RoomName])
    case counts([UInt64])
    case patterns([Glob])
    case scheduled(SchedulePage)
    case table(TablePage)
    case unread(UnreadPage)
}

/// The number of subscribers that a node has for a pattern.
package struct PatternCount: Equatable, Sendable {
    package var pattern: Glob
    package var count: UInt32
    /// The pattern is no glob for Redis channels, but the literal beginning of rooms' names. Since feature level 7.
    package var isPrefix: Bool

    package init(pattern: Glob, count: UInt32, isPrefix: Bool = false) {
        self.isPrefix = isPrefix
        self.pattern = pattern
        self.count = count
    }
}
