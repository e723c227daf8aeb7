import ClientProtocol
import Hubs
import Rooms

/// Writes what an app's webhook has to hear about a connection to stored rooms, whose forwarders deliver it.
struct PusherWebhookFeed {
    /// The units of work of reporting one subscription.
    static let visitCost = 16

    private let app: PusherApp
    private let socketID: [UInt8]
    private let context: EdgeContext

    /// Nil if the app has no webhook.
    init?(_ app: PusherApp, socketID: [UInt8], _ context: EdgeContext) {
        guard !app.settings.webhookEvents.isEmpty else { return nil }
        self.app = app
        self.socketID = socketID
        self.context = context
    }

    func wants(_ name: PusherWebhookEvent.Name) -> Bool { app.settings.webhookEvents.contains(name) }

    /// The copy of a client event has a sender and an origin, so that erasure reaches it.
    func write(_ event: PusherWebhookEvent, from sender: MessageBody.Sender? = nil, origin: MessageOrigin? = nil) {
        guard wants(event.name) else { return }
        var body = MessageBody(payload: event.json[...])
        body.origin = origin
        if let sender, !sender.user.isEmpty {
            body.sender = MessageBody.Sender(user: sender.user, client: sender.client, info: [])
        }
        context.rooms.publish(
            .nobody,
            RoomPass(exempt: .webhook, app.settings.webhookRoom),
            body: body.encoded()[...],
            producer: nil,
            idempotencyKey: [],
            author: .unknown
        )
        context.noteBrokerCall()
    }

    /// Reports a subscription to the lifecycle room. That room knows which one is the first or the last in the cluster,
    /// and ends it if this node fails.
    ///
    /// - Parameter other: the app's settings on the other side of a reload. What both want stays as it is.
    func report(_ channel: PusherChannel, as member: PusherUser?, isEnd: Bool, unlessWantedBy other: PusherApp? = nil) {
        guard let lifecycle = context.lifecycleRoom, channel.kind != .user else { return }
        func wants(_ names: PusherWebhookEvent.Name...) -> Bool {
            !app.settings.webhookEvents.isDisjoint(with: names)
                && other?.settings.webhookEvents.isDisjoint(with: names) != false
        }
        let room = app.room(of: channel)
        var rooms = wants(.channelOccupied, .channelVacated) ? [room] : []
        if let member, wants(.memberAdded, .memberRemoved) {
            rooms.append(RoomName(PusherWebhookEvent.room(of: member, in: room.bytes)))
        }
        for room in isEnd ? rooms.reversed() : rooms {
            let details = PusherWebhookEvent.visitDetails(
                room: room.bytes,
                client: socketID,
                user: member.map { app.qualified(user: $0.id) } ?? [],
                node: context.configuration.nodeName
            )
            context.broker.report(
                VisitChange(client: socketID, room: room, isEnd: isEnd, details: details, reason: .pusherWebhook),
                in: lifecycle
            )
        }
        context.noteBrokerCall()
    }
}
