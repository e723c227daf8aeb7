import ClusterConfiguration
import Gateway
import NodeSettings
import Rooms
import Sessions

/// All that decides what a webhook sends, and how.
struct WebhookDefinition: Equatable, Sendable {
    let hook: ClusterConfiguration.Webhook
    /// The room whose messages are sent. Nil if the webhook has a `room_prefix` instead.
    let room: RoomName?
    private let keys: [[UInt8]]
    /// The secret lacks `whsec_`, so requests carry two signatures: one keyed with the secret as written, and one with
    /// the secret decoded as base64, as Standard Webhooks libraries do. A receiver that compares the whole header with
    /// its own signature refuses two, so `Webhook` then tries again with only the first.
    private let signsTwice: Bool
    private let app: ClusterConfiguration.PusherApp?
    /// Nil unless it delivers the events of a Pusher app.
    let pusher: PusherWebhookFormat?

    static func all(in configuration: ClusterConfiguration) -> [WebhookDefinition] {
        let apps = Dictionary(configuration.pusherApps.map { ($0.id, $0) }) { first, _ in first }
        return configuration.allWebhooks.map { hook in
            WebhookDefinition(
                hook: hook,
                room: configuration.room(of: hook).map { RoomName($0) },
                keys: configuration.signingKeys(of: hook),
                signsTwice: configuration.signsTwice(hook),
                app: apps[hook.pusherApp],
                pusher: apps[hook.pusherApp].map { configuration.pusherFormat(of: hook, by: $0) }
            )
        }.filter { !$0.keys.isEmpty || $0.pusher != nil }
    }

    static func == (one: WebhookDefinition, other: WebhookDefinition) -> Bool {
        one.hook == other.hook && one.keys == other.keys && one.app == other.app
    }

    func hasSameRooms(as other: WebhookDefinition) -> Bool {
        room == other.room && hook.roomPrefix == other.hook.roomPrefix
    }

    var requests: Webhook.Settings {
        var requests = Webhook.Settings(name: hook.name, keys: keys, timeout: hook.timeout)
        requests.headers = hook.headers.map { ($0.name, $0.value.text) }
        requests.permanentStatuses = hook.giveUpOn
        requests.pusher = pusher
        requests.mayNeedSingleSignature = pusher == nil && signsTwice
        return requests
    }

    var forwarding: RoomForwarder.Settings {
        var settings = RoomForwarder.Settings(
            name: hook.name,
            room: room,
            events: hook.events,
            attempts: hook.maxAttempts
        )
        settings.batchSize = hook.batchSize
        return settings
    }
}
