import Rooms

/// A connection has opened or closed, or it has joined or left a room. It becomes an event of the lifecycle room.
package struct VisitChange: Sendable {
    /// Who needs a visit to be reported. It lasts while anybody does.
    package struct Reasons: OptionSet, Sendable {
        package static let lifecycle = Reasons(rawValue: 1)
        package static let pusherWebhook = Reasons(rawValue: 2)

        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }
    }

    /// The id of the connection.
    package let client: [UInt8]
    /// Nil if it is about the connection itself.
    package let room: RoomName?
    package let isEnd: Bool
    /// The fields of the event's JSON object, without braces and without the name of the event.
    package let details: [UInt8]
    package let reason: Reasons

    package init(client: [UInt8], room: RoomName?, isEnd: Bool, details: [UInt8], reason: Reasons = .lifecycle) {
        self.reason = reason
        self.client = client
        self.room = room
        self.isEnd = isEnd
        self.details = details
    }
}
