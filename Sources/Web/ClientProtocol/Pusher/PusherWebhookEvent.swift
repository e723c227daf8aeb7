import JSON

/// An element of the `events` in a Pusher webhook.
package struct PusherWebhookEvent: Equatable, Sendable {
    private typealias JSON = PusherJSON

    package enum Name: String, CaseIterable, Sendable {
        case channelOccupied = "channel_occupied"
        case channelVacated = "channel_vacated"
        case memberAdded = "member_added"
        case memberRemoved = "member_removed"
        case clientEvent = "client_event"
        case cacheMiss = "cache_miss"
    }

    private static let userSeparator = UInt8(ascii: "#")

    package let name: Name
    package let json: [UInt8]

    package init(_ name: Name, in channel: PusherChannel, user: ArraySlice<UInt8>? = nil) {
        self.name = name
        json = JSON.object([
            "name": JSON.string(name.rawValue.utf8), "channel": JSON.string(channel.name),
            "user_id": user.map(JSON.string),
        ])
    }

    /// - Parameter data: a JSON value.
    package init(clientEvent event: PusherEvent, data: ArraySlice<UInt8>, in channel: PusherChannel) {
        name = .clientEvent
        json = JSON.object([
            "name": JSON.string(name.rawValue.utf8), "channel": JSON.string(channel.name),
            "event": JSON.string(event.name),
            "data": data.first == UInt8(ascii: "\"") ? Array(data) : JSON.string(data),
            "socket_id": event.excludedSocket.map(JSON.string), "user_id": event.user.map(JSON.string),
        ])
    }

    /// Stands for one user's connections in a presence channel. The lifecycle room reports it as occupied and vacated
    /// like any room, which yields one `member_added` and one `member_removed` however many tabs and nodes there are.
    package static func room(of user: PusherUser, in room: ArraySlice<UInt8>) -> [UInt8] {
        Array(room) + [userSeparator] + user.id
    }

    /// The members of a `joined` or `left` event in the lifecycle room, without braces.
    package static func visitDetails(room: ArraySlice<UInt8>, client: [UInt8], user: [UInt8], node: String) -> [UInt8] {
        let details = JSON.object([
            "channel": JSON.string(room), "client": JSON.string(client), "user": JSON.string(user),
            "node": JSON.string(node.utf8),
        ])
        return Array(details.dropFirst().dropLast())
    }

    /// Translates an event of the lifecycle room. Nil if it means nothing to the app with this prefix.
    package init?(lifecycle json: [UInt8], roomPrefix: [UInt8]) {
        guard let fields = try? JSONMembers(json), let event = fields.string("event"),
            event == "occupied" || event == "vacated", let room = fields.text("channel")
        else { return nil }
        self.init(room: Array(room), isOccupied: event == "occupied", roomPrefix: roomPrefix)
    }

    /// The event for a room that has gained its first member or lost its last. Nil if it is not one of the app's.
    package init?(room: [UInt8], isOccupied: Bool, roomPrefix: [UInt8]) {
        guard room.starts(with: roomPrefix) else { return nil }
        let parts = room.dropFirst(roomPrefix.count)
            .split(separator: PusherWebhookEvent.userSeparator, maxSplits: 1, omittingEmptySubsequences: false)
        guard let channel = try? PusherChannel(Array(parts[0])) else { return nil }
        if parts.count == 1 {
            self.init(isOccupied ? .channelOccupied : .channelVacated, in: channel)
        } else if channel.kind == .presence {
            self.init(isOccupied ? .memberAdded : .memberRemoved, in: channel, user: parts[1])
        } else {
            return nil
        }
    }

    package static func body(of events: [[UInt8]], sentAt milliseconds: UInt64) -> [UInt8] {
        JSON.object(["time_ms": JSON.literal(milliseconds), "events": JSON.array(events)])
    }
}
