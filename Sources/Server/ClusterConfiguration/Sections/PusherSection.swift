import HTTP
import Primitives
import TOML

extension ClusterConfiguration {
    /// `[[pusher_app]]`: an application that uses Pusher's protocol.
    package struct PusherApp: Sendable, Equatable {
        /// Rooms with this prefix belong to Pusher apps. No namespace opens them to other clients.
        package static let reservedPrefix = "$pusher:"
        /// The rooms of unsent webhook events, and of dead letters.
        fileprivate static let webhookPrefixes = [reservedPrefix + "webhook/", "$webhook:pusher:"]
        /// The namespaces that apps get without the file listing them.
        package static let impliedPrefixes = [reservedPrefix] + webhookPrefixes
        /// The lifecycle room of a file that names none, if an app's webhook needs one.
        static let impliedLifecycleRoom = reservedPrefix + "webhook/@lifecycle"
        fileprivate static let lifecycleEvents = [
            "channel_occupied", "channel_vacated", "member_added", "member_removed",
        ]
        fileprivate static let clientEvents = ["client_event", "cache_miss"]
        fileprivate static let needsCluster =
            "not available in Redis mode; leave it out, or use backplane = \"cluster\""

        package var id = ""
        package var key = ""
        package var secret = Secret("")
        package var previousSecret = Secret("")
        fileprivate var prefixTemplate = PusherApp.reservedPrefix + "{id}:"
        fileprivate var path = ""
        package var allowsClientEvents = true
        package var clientEventRate = 100
        package var trustedRoles: [String] = []
        package var announcesCounts = false
        package var webhookURL = ""
        package var webhookEvents = PusherApp.lifecycleEvents + PusherApp.clientEvents

        package init() {}

        package var roomPrefix: String { prefixTemplate.replacing("{id}", with: id) }
        /// Empty, or with a slash at its start and none at its end.
        package var pathPrefix: String { path.split(separator: "/").map { "/\($0)" }.joined() }
        /// The clients of other protocols can use the rooms too.
        package var sharesRooms: Bool { !roomPrefix.hasPrefix(PusherApp.reservedPrefix) }
        /// Where client events and cache misses wait for the webhook. No channel has a slash in its name.
        package var webhookRoom: String { PusherApp.reservedPrefix + "webhook/" + id }

        fileprivate func sends(anyOf events: [String]) -> Bool {
            !webhookURL.isEmpty && events.contains(where: webhookEvents.contains)
        }

        fileprivate func webhook(_ name: String, room: String) -> Webhook {
            var webhook = Webhook()
            (webhook.name, webhook.url, webhook.room, webhook.pusherApp) = (
                "pusher:\(id):\(name)", webhookURL, room, id
            )
            return webhook
        }
    }

    /// Adds the namespaces and the lifecycle room that the apps need, unless the file has them.
    mutating func addPusherDefaults() {
        guard !pusherApps.isEmpty else { return }
        let hasWebhooks = pusherApps.contains { !$0.webhookURL.isEmpty }
        for prefix in hasWebhooks ? PusherApp.impliedPrefixes : [PusherApp.reservedPrefix]
        where !namespaces.contains(where: { $0.prefix == prefix }) {
            var namespace = Namespace(prefix: prefix)
            namespace.retention = log.retention
            // As long as Pusher's cache channels remember an event.
            namespace.retention.time = .seconds(30 * 60)
            namespaces.append(namespace)
        }
        if lifecycle.room.isEmpty, needsLifecycleRoom { lifecycle.room = PusherApp.impliedLifecycleRoom }
    }

    var needsLifecycleRoom: Bool {
        mode != .redis && pusherApps.contains { $0.sends(anyOf: PusherApp.lifecycleEvents) }
    }

    /// The webhooks of the file, and those that deliver the events of Pusher apps.
    package var allWebhooks: [Webhook] {
        var all = webhooks
        for app in pusherApps {
            if app.sends(anyOf: PusherApp.lifecycleEvents) { all.append(app.webhook("channels", room: lifecycle.room)) }
            if app.sends(anyOf: PusherApp.clientEvents) { all.append(app.webhook("clients", room: app.webhookRoom)) }
        }
        return all
    }

    func validatePusherApps(_ problems: inout ProblemList) {
        func consists(_ text: String, of punctuation: String) -> Bool {
            text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || punctuation.contains($0)) }
        }
        var seen: [[String]: Int] = [:]
        for (index, app) in pusherApps.enumerated() {
            let name = "pusher_app[\(index)]"
            for (key, value) in [("id", app.id), ("key", app.key)] {
                if !consists(value, of: "-_.") {
                    problems.add(
                        "\(name).\(key)",
                        value: .string(value),
                        "may only contain letters, digits, -, _ and ."
                    )
                } else if let first = seen.updateValue(index, forKey: [key, value]) {
                    problems.add("\(name).\(key)", value: .string(value), "already the \(key) of pusher_app[\(first)]")
                }
            }
            if app.secret.isEmpty { problems.add("\(name).secret", "missing; `openssl rand -hex 32` makes one") }
            let prefix = app.prefixTemplate.replacing("{id}", with: "id")
            if !consists(prefix, of: "-_.:$") || !(prefix.isEmpty || prefix.hasSuffix(":")) {
                problems.add(
                    "\(name).room_prefix",
                    value: .string(app.prefixTemplate),
                    "must be empty or end with a colon, and may only contain letters, digits, {id} and -_.:$"
                )
            }
            if !consists(app.path, of: "-_.~/") {
                let reason = "must be a path such as /sockets, of letters, digits and -_.~/"
                problems.add("\(name).path_prefix", value: .string(app.path), reason)
            }
            if app.announcesCounts, mode == .redis {
                problems.add("\(name).subscription_count", PusherApp.needsCluster)
            }
            validateWebhook(of: app, as: name, &problems)
        }
    }

    private func validateWebhook(of app: PusherApp, as name: String, _ problems: inout ProblemList) {
        let known = PusherApp().webhookEvents
        for event in app.webhookEvents where !known.contains(event) {
            problems.add("\(name).webhook_events", value: .string(event), "there are \(known.joined(separator: ", "))")
        }
        guard !app.webhookURL.isEmpty else { return }
        let key = "\(name).webhook_url"
        if HTTPURL(app.webhookURL) == nil { problems.add(key, URLSecrets.requirement(for: app.webhookURL)) }
        guard mode != .redis else {
            return problems.add(key, PusherApp.needsCluster)
        }
        for prefix in PusherApp.webhookPrefixes where namespace(for: prefix.utf8).deliveryClass == .bestEffort {
            problems.add(key, "the namespace \(SettingText.quote(prefix)) must not be of class best_effort")
        }
    }
}

extension ClusterConfiguration.PusherApp {
    static let settings: [Setting<Self>] = records.map(\.reloading)

    private static let records: [Setting<Self>] = [
        idSetting,
        .text("key", \.key, limit: 128, required: true, "Public key with which clients connect to `/app/KEY`."),
        .secret("secret", \.secret, "Signs API requests, subscriptions, sign-ins and webhooks. Must be set."),
        .secret("previous_secret", \.previousSecret, "Also accepted in signatures, while `secret` is being rotated."),
        .text(
            "room_prefix",
            \.prefixTemplate,
            limit: 64,
            mayBeEmpty: true,
            """
            A channel's room is this prefix plus its name. It is empty or ends with a colon. Apps with the same prefix \
            share their channels. Unless it begins with `$pusher:`, they share them with the other protocols too, \
            under the namespace's permissions.
            """
        ),
        .text(
            "path_prefix",
            \.path,
            limit: 128,
            mayBeEmpty: true,
            "Also serve the app below this path, such as `/sockets`, for a proxy that does not remove it."
        ),
        .boolean("client_events", \.allowsClientEvents, "Let clients send events to private and presence channels."),
        .integer(
            "client_event_rate",
            \.clientEventRate,
            0...1_000_000,
            "Rate limit: client events per second from one connection. 0: unlimited."
        ),
        .list(
            "trusted_roles",
            \.trustedRoles,
            """
            If a client of another protocol publishes to a shared room, the node adds the prefix `client-` to the name \
            of its event. It does not for clients with one of these roles.
            """
        ),
        .boolean(
            "subscription_count",
            \.announcesCounts,
            "Send `pusher:subscription_count` in all but presence channels. Not available in Redis mode."
        ),
        .text(
            "webhook_url",
            \.webhookURL,
            limit: 4096,
            mayBeEmpty: true,
            "URL to which webhooks are posted in Pusher's format. Empty: none. Not available in Redis mode."
        ),
        .list("webhook_events", \.webhookEvents, "The events that `webhook_url` receives."),
    ]

    /// Pusher's own ids are numbers, so the quotes are optional.
    private static var idSetting: Setting<Self> {
        let text = Setting<Self>.text("id", \.id, limit: 48, required: true, "Names the app in the API's `/apps/ID`.")
        return Setting(
            key: text.key,
            type: text.type,
            allowed: text.allowed,
            isRequired: true,
            documentation: text.documentation,
            render: text.render,
            assign: { node, app in
                guard case .integer(let number) = node else { return text.assign(node, &app) }
                return text.assign(.string(String(number)), &app)
            },
            parse: text.parse
        )
    }
}
