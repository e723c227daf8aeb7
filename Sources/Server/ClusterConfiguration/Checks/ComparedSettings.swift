extension ClusterConfiguration {
    /// Settings that each node takes from its own file, and that ought to be equal on all nodes. Otherwise, what a
    /// client may do and where its messages go depend on the node that it connects to. Settings that suit a node's
    /// machine or its place in the network are not among them.
    private static let comparedKeys: Set<String> = [
        "auth.api_error_mode", "auth.connect_url", "auth.origins", "auth.stage", "auth.token_audience",
        "auth.token_cookie", "auth.token_issuer", "auth.token_roles", "auth.user_header", "gateway.broadcast_room",
        "keys.sync", "keys.waiter_lease", "limits.ack_window", "limits.connections_per_user", "limits.history_page",
        "limits.http_body", "limits.max_size", "limits.publishes_per_user", "limits.room_name_bytes",
        "limits.rooms_per_connection", "log.sync", "resp.channel_prefix", "resp.max_bulk", "resp.sentinel_master",
        "lifecycle.room", "lifecycle.stream", "lifecycle.vacated_delay",
        "limits.cluster_connections_per_user", "limits.cluster_publishes_per_user", "auth.refresh_url",
    ]

    /// The same for namespaces. The cluster agrees on their remaining settings.
    private static let comparedNamespaceKeys: Set<String> = [
        "publish_rate", "publish_burst", "subscribe_roles", "publish_roles", "anonymous_subscribe", "anonymous_publish",
        "max_message_size", "presence", "join_leave", "force_push_join_leave", "presence_data", "lifecycle", "report",
        "keyed", "key_ttl", "max_keys", "client_key", "shared_cursor_roles",
        "cluster_connections", "cluster_publish_rate", "subscribe_url", "sub_refresh_url", "publish_url",
        "force_recovery_mode", "auto_cache_recover", "prefix_subscriptions",
    ]

    /// Ends the name of a value that does not depend on the order of its tables. Before version 0.6.0 it did, and nodes
    /// only compare values of the same name.
    package static let sortedSuffix = ".sorted"

    /// The values of these settings by name. They include secrets, so only ever show their digests.
    package var comparedValues: [String: String] {
        var values = [
            // The digests are keyed with it.
            "cluster.secret": "",
            "api_key" + Self.sortedSuffix:
                "\(apiKeys.map { "\([$0.name, $0.key.text] + $0.prefixes.sorted())" }.sorted())",
            "auth.hook_headers": "\(auth.hookHeaders.map { "\($0.name.lowercased()): \($0.value.text)" }.sorted())",
            "auth.token_secret": auth.tokenSecret.text,
            "auth.api_key": auth.apiKey.text,
            // Version 0.6.0 has no "closed", and must not differ from an upgraded node over the new default.
            "auth.default_access": SettingText.quote(auth.deniesByDefault ? "deny" : "allow"),
            "auth.default_access.allow": "\(auth.defaultAccess == .allow)",
            "resp.password": resp.password.text,
        ]
        for line in SectionBinding.all.flatMap({ $0.lines(self) }) {
            guard let end = line.firstRange(of: " = ") else { continue }
            let key = String(line[..<end.lowerBound])
            if ClusterConfiguration.comparedKeys.contains(key) { values[key] = String(line[end.upperBound...]) }
        }
        let prefixes = namespaces.map { SettingText.quote($0.prefix) }
        for setting in Namespace.settings where ClusterConfiguration.comparedNamespaceKeys.contains(setting.key) {
            let lines = zip(prefixes, namespaces).map(setting.line)
            values["namespace.\(setting.key)"] = lines.joined(separator: "\n")
        }
        // Version 0.3.0 has one digest for these settings of roles, so newer ones must not be part of it.
        let joint = ["name", "connections", "connections_per_user", "publishes_per_user"]
        let groups = Dictionary(grouping: Role.settings) { joint.contains($0.key) ? "role" : "role.\($0.key)" }
        for (name, settings) in groups {
            values[name] = roles.flatMap { role in settings.map { $0.line(role.name, role) } }.joined(separator: "\n")
        }
        // The same goes for webhooks.
        let original = ["name", "url", "room", "events", "secret", "timeout", "max_attempts"]
        values["webhook"] = webhooks.flatMap { webhook in
            Webhook.settings.filter { original.contains($0.key) }.map { $0.line(webhook.name, webhook) }
                + ["\(secrets(of: webhook).current.key ?? [])"]
        }.joined(separator: "\n")
        for setting in Webhook.settings where !original.contains(setting.key) && !setting.isSecret {
            values["webhook.\(setting.key)"] = webhooks.map { setting.line($0.name, $0) }.joined(separator: "\n")
        }
        values["webhook.headers"] = "\(webhooks.map { $0.headers.map { "\($0.name): \($0.value.text)" }.sorted() })"
        values["webhook.previous_secret"] = "\(webhooks.map { secrets(of: $0).previous.key ?? [] })"
        values["pusher_app" + Self.sortedSuffix] = pusherApps.sorted { $0.id < $1.id }.flatMap { app in
            PusherApp.settings.map { $0.line(app.id, app) } + [app.secret.text, app.previousSecret.text]
        }.joined(separator: "\n")
        values["mirror"] = mirrors.map { "\($0.keyPrefix)\n\($0.room)" }.joined(separator: "\n")
        values["feed"] = "\(feeds.map { "\($0.name) \($0.length)" }.sorted())"
        values["hook"] =
            "\(hooks.map { "\($0.url) \($0.headers.map { "\($0.name): \($0.value.text)" }.sorted())" }.sorted())"
        // Each node may reach the database in its own way.
        let shared = PostgresOutboxSection.settings.filter { !$0.isSecret }
        values["postgres_outbox"] = postgresOutboxes.flatMap { outbox in shared.map { $0.line(outbox.name, outbox) } }
            .joined(separator: "\n")
        return values
    }
}
