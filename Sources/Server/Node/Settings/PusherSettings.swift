import ClientProtocol
import ClusterConfiguration
import Gateway
import Rooms
import Sessions

// Converts the `[[pusher_app]]` tables into the settings of the client edge and of webhooks.

extension ClusterConfiguration {
    var servedPusherApps: [Sessions.PusherApp] {
        pusherApps.map { Sessions.PusherApp(settings(of: $0), signer: $0.secrets) }
    }

    /// The prefixes of the namespace's rooms that only an app's signature, or a token that names them, opens.
    func privatePrefixes(in namespace: Namespace) -> [[UInt8]] {
        guard !pusherApps.isEmpty else { return [] }
        let shared = pusherApps.filter(\.sharesRooms).flatMap { app in
            PusherChannel.restrictedPrefixes.map { app.roomPrefix + $0 }
        }
        return ([PusherApp.reservedPrefix] + shared).map { Array($0.utf8) }.filter {
            namespace.prefixBytes.starts(with: $0) || self.namespace(for: $0).prefix == namespace.prefix
        }
    }

    /// Nil for a `[[webhook]]`.
    func pusherFormat(of webhook: Webhook) -> PusherWebhookFormat? {
        pusherApps.first { $0.id == webhook.pusherApp }.map {
            PusherWebhookFormat(settings(of: $0), $0.secrets, readsLifecycle: webhook.room == lifecycle.room)
        }
    }

    private func settings(of app: PusherApp) -> Sessions.PusherApp.Settings {
        var settings = Sessions.PusherApp.Settings(id: app.id, key: app.key, roomPrefix: app.roomPrefix)
        settings.pathPrefix = app.pathPrefix
        settings.sharesRooms = app.sharesRooms
        settings.hasPresence = mode != .redis
        settings.announcesCounts = app.announcesCounts
        settings.allowsClientEvents = app.allowsClientEvents
        settings.trustedRoles = app.trustedRoles
        if app.clientEventRate > 0 {
            settings.clientEventRate = RateLimit(perSecond: app.clientEventRate, burst: app.clientEventRate)
        }
        if !app.webhookURL.isEmpty {
            settings.webhookEvents = Set(app.webhookEvents.compactMap { PusherWebhookEvent.Name(rawValue: $0) })
            settings.webhookRoom = RoomName(app.webhookRoom)
        }
        return settings
    }
}

extension ClusterConfiguration.PusherApp {
    fileprivate var secrets: PusherSecrets { PusherSecrets(secret.text, previous: previousSecret.text) }
}
