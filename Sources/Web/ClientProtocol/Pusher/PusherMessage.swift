import JSON
import Primitives

/// Encodes the messages to a Pusher client. Their `data` is a string that holds JSON, except in `pusher:error` and in
/// client events. Clients in statically typed languages depend on this.
package enum PusherMessage {
    private typealias JSON = PusherJSON

    /// The seconds of silence after which a client sends a ping. Browsers cannot see the server's WebSocket pings.
    private static let activityTimeout = 30

    package static let pong = message("pusher:pong")

    package static func established(socketID: [UInt8]) -> [UInt8] {
        let data = JSON.object(["socket_id": JSON.string(socketID), "activity_timeout": JSON.literal(activityTimeout)])
        return message("pusher:connection_established", data)
    }

    package static func error(_ error: PusherError) -> [UInt8] {
        let code = error.code.map { JSON.literal($0.rawValue) } ?? JSON.null
        let data = JSON.object(["code": code, "message": JSON.string(error.message.utf8)])
        return JSON.object(["event": JSON.string("pusher:error".utf8), "data": data])
    }

    package static func signedIn(userData: [UInt8]) -> [UInt8] {
        message("pusher:signin_success", JSON.object(["user_data": JSON.string(userData)]))
    }

    // MARK: Subscriptions

    package static func subscribed(to channel: PusherChannel) -> [UInt8] {
        message("pusher_internal:subscription_succeeded", in: channel.name)
    }

    package static func subscribed(to channel: PusherChannel, members: [PusherUser]) -> [UInt8] {
        let presence = JSON.object([
            "ids": JSON.array(members.map { JSON.string($0.id) }),
            "hash": JSON.map(members.map { ($0.id, $0.info.isEmpty ? JSON.null : $0.info) }),
            "count": JSON.literal(members.count),
        ])
        return message("pusher_internal:subscription_succeeded", JSON.object(["presence": presence]), in: channel.name)
    }

    /// Has the form in which pusher-js reports a failed authorization, so that an application's handler gets both.
    package static func subscriptionError(_ reason: String, status: Int, in channel: [UInt8]) -> [UInt8] {
        let type = status == 401 || status == 403 ? "AuthError" : "SubscriptionError"
        let data = JSON.object([
            "type": JSON.string(type.utf8), "error": JSON.string(reason.utf8), "status": JSON.literal(status),
        ])
        return message("pusher:subscription_error", data, in: channel)
    }

    package static func subscriptionCount(_ count: Int, in channel: PusherChannel) -> [UInt8] {
        let data = JSON.object(["subscription_count": JSON.literal(count)])
        return message("pusher_internal:subscription_count", data, in: channel.name)
    }

    package static func cacheMiss(in channel: PusherChannel) -> [UInt8] {
        message("pusher:cache_miss", in: channel.name)
    }

    package static func memberAdded(_ user: PusherUser, to channel: PusherChannel) -> [UInt8] {
        let data = JSON.object(["user_id": JSON.string(user.id), "user_info": user.info.isEmpty ? nil : user.info])
        return message("pusher_internal:member_added", data, in: channel.name)
    }

    package static func memberRemoved(_ user: [UInt8], from channel: PusherChannel) -> [UInt8] {
        message("pusher_internal:member_removed", JSON.object(["user_id": JSON.string(user)]), in: channel.name)
    }

    // MARK: Events

    package static func append(
        _ publication: OutgoingPublication,
        from sender: (user: ArraySlice<UInt8>, client: ArraySlice<UInt8>)? = nil,
        room: ArraySlice<UInt8>,
        to out: inout [UInt8]
    ) {
        let event = PusherEvent(tags: publication.tags, sender: sender)
        var fields = JSONObjectWriter(&out)
        fields.text("event", event.name[...], &out)
        fields.text("channel", PusherChannel.name(ofRoom: room), &out)
        switch publication.form {
        case .json where event.isFromClient: fields.value("data", publication.data, &out)
        case .json, .text: fields.text("data", publication.data, &out)
        case .binary: fields.text("data", Base64.standard.encode(Array(publication.data))[...], &out)
        }
        if let user = event.user { fields.text("user_id", user[...], &out) }
        fields.end(&out)
    }

    /// Our extension: puts the data into an envelope, because SDKs pass no other field to the application. An
    /// encrypted channel has none, since they could not decrypt it.
    ///
    /// - Parameter offset: 0 in a room that stores nothing.
    package static func addOffset(_ offset: UInt64, to event: inout OutgoingPublication, in room: ArraySlice<UInt8>) {
        guard !PusherChannel.name(ofRoom: room).starts(with: "private-encrypted-".utf8) else { return }
        let data: [UInt8] =
            switch event.form {
            case .json: Array(event.data)
            case .text: JSON.string(event.data)
            case .binary: JSON.string(Base64.standard.encode(Array(event.data)))
            }
        event.data = JSON.object(["offset": offset > 0 ? JSON.literal(offset) : nil, "data": data])[...]
        event.form = .json
    }

    /// Our extension: the client has missed events. `room` is empty if they were in several.
    package static func missed(_ count: UInt64, room: ArraySlice<UInt8>) -> [UInt8] {
        let channel = room.isEmpty ? nil : Array(PusherChannel.name(ofRoom: room))
        return message("pusher:events_missed", JSON.object(["count": JSON.literal(count)]), in: channel)
    }

    private static func message(_ event: String, _ data: [UInt8] = JSON.empty, in channel: [UInt8]? = nil) -> [UInt8] {
        JSON.object(["event": JSON.string(event.utf8), "channel": channel.map(JSON.string), "data": JSON.string(data)])
    }
}
