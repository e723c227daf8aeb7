import Primitives

extension ClusterConfiguration {
    /// `[[feed]]`: a Redis stream that receives the messages of a room, or of all rooms with a prefix.
    package struct Feed: Sendable, Equatable {
        package var stream = ""
        package var room = ""
        package var roomPrefix = ""
        package var length = 100_000

        package init() {}

        /// Identifies the feed in logs and metrics, and names its cursors. No webhook's name has a space.
        package var name: String { "feed \(room.isEmpty ? roomPrefix + "*" : room) to \(stream)" }

        /// The hash with the last offset that the stream has of each room. Nil if no such key has the stream's slot.
        package var offsetsKey: String? {
            let slot = HashSlot.slot(of: Array(stream.utf8))
            return ["{\(stream)}:fed", "\(stream):fed"].first { HashSlot.slot(of: Array($0.utf8)) == slot }
        }
    }

    /// Returns false if the feed does not name its rooms.
    func validate(_ feed: Feed, as name: String, _ problems: inout ProblemList) -> Bool {
        if feed.offsetsKey == nil {
            problems.add("\(name).stream", "braces must enclose a hash tag, as in {shop}:jobs; or leave them out")
        }
        if feed.stream == lifecycle.stream { problems.add("\(name).stream", "is lifecycle.stream; choose another key") }
        if feeds.count(where: { $0.name == feed.name }) > 1 { problems.add(name, "it is listed twice") }
        guard feed.room.isEmpty == feed.roomPrefix.isEmpty else { return true }
        problems.add("\(name).room", "name either a room or a room_prefix")
        return false
    }
}

extension ClusterConfiguration.Feed {
    static let settings: [Setting<Self>] = records.map(\.reloading)

    private static let records: [Setting<Self>] = [
        .text("stream", \.stream, limit: 255, required: true, "Key of the Redis stream, in database 0."),
        .text("room", \.room, limit: 255, mayBeEmpty: true, "Stored room whose messages are added to the stream."),
        .text(
            "room_prefix",
            \.roomPrefix,
            limit: 255,
            mayBeEmpty: true,
            "Add the messages of all stored rooms whose names start with this, instead of a single `room`."
        ),
        .integer(
            "length",
            \.length,
            1...100_000_000,
            """
            Maximum number of entries. Only those that every consumer group has acknowledged make way for new ones; \
            until then, the rooms keep their messages.
            """
        ),
    ]
}
