import ClientProtocol
import ClusterConfiguration
import Gateway
import Primitives
import Rooms
import Sessions

// Converts the `[[pusher_app]]` tables into the settings of the client edge and of webhooks.

extension ClusterConfiguration {
    var servedPusherApps: [Sessions.PusherApp] {
        pusherApps.map { Sessions.PusherApp(settings(of: $0), signer: $0.secrets) }
    }

    package func pusherFormat(of webhook: Webhook, by app: PusherApp) -> PusherWebhookFormat {
        PusherWebhookFormat(settings(of: app), app.secrets, readsLifecycle: webhook.room == lifecycle.room)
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

/// The prefixes of the rooms that only an app's signature, or a token that names them, opens.
package struct PrivatePrefixes {
    private let all: [[UInt8]]
    private let index: PrefixIndex
    /// By the prefix of the namespace in which they begin.
    private let byNamespace: [[UInt8]: [[UInt8]]]

    package init(_ configuration: ClusterConfiguration) {
        let shared = Set(configuration.pusherApps.filter(\.sharesRooms).map(\.roomPrefix)).sorted().flatMap { prefix in
            PusherChannel.restrictedPrefixes.map { prefix + $0 }
        }
        let reserved = configuration.pusherApps.isEmpty ? [] : [ClusterConfiguration.PusherApp.reservedPrefix]
        all = (reserved + shared).map { Array($0.utf8) }
        index = PrefixIndex(all)
        byNamespace = Dictionary(grouping: all) { configuration.namespace(for: $0).prefixBytes }
    }

    func within(_ namespace: ClusterConfiguration.Namespace) -> [[UInt8]] {
        if let enclosing = index.longestMatch(of: namespace.prefixBytes[...]) { return [all[enclosing]] }
        return byNamespace[namespace.prefixBytes] ?? []
    }
}

extension ClusterConfiguration.PusherApp {
    fileprivate var secrets: PusherSecrets { PusherSecrets(secret.text, previous: previousSecret.text) }
}
