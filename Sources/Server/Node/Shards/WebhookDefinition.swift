import ClusterConfiguration
import Gateway
import NodeSettings
import Rooms
import Sessions

/// Everything in the configuration that decides what a webhook sends, and how. After a reload, `ShardForwarders`
/// compares definitions to find the webhooks that have changed.
struct WebhookDefinition: Equatable, Sendable {
    let hook: ClusterConfiguration.Webhook
    /// The room whose messages are sent. Nil if the webhook has a `room_prefix` instead.
    let room: RoomName?
    /// The keys that sign requests: those of the current secret, then those of the previous one.
    private let keys: [[UInt8]]
    private let app: ClusterConfiguration.PusherApp?
    /// Nil unless the webhook delivers the events of a Pusher app.
    let pusher: PusherWebhookFormat?

    /// Returns the configured webhooks, except those that have neither a signing key nor a Pusher app. That is only a
    /// safeguard: `validateWebhookSecrets` already rejects a node's configuration if a `[[webhook]]` has no key.
    static func all(in configuration: ClusterConfiguration) -> [WebhookDefinition] {
        let apps = Dictionary(configuration.pusherApps.map { ($0.id, $0) }) { first, _ in first }
        return configuration.allWebhooks.map { hook in
            WebhookDefinition(
                hook: hook,
                room: configuration.room(of: hook).map { RoomName($0) },
                keys: configuration.signingKeys(of: hook),
                app: apps[hook.pusherApp],
                pusher: apps[hook.pusherApp].map { configuration.pusherFormat(of: hook, by: $0) }
            )
        }.filter { !$0.keys.isEmpty || $0.pusher != nil }
    }

    /// The other properties follow from these three, and from settings that need a restart, such as `lifecycle.room`.
    static func == (one: WebhookDefinition, other: WebhookDefinition) -> Bool {
        one.hook == other.hook && one.keys == other.keys && one.app == other.app
    }

    func hasSameRooms(as other: WebhookDefinition) -> Bool {
        room == other.room && hook.roomPrefix == other.hook.roomPrefix
    }

    /// The settings for the HTTP requests.
    var requests: Webhook.Settings {
        var requests = Webhook.Settings(name: hook.name, keys: keys, timeout: hook.timeout)
        requests.headers = hook.headers.map { ($0.name, $0.value.text) }
        requests.permanentStatuses = hook.giveUpOn
        requests.pusher = pusher
        return requests
    }

    /// The settings for the `RoomForwarder`, which reads the messages to send.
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
