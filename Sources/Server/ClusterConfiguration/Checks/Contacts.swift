import HTTP

extension ClusterConfiguration {
    /// A system outside the cluster to which nodes connect.
    package struct Contact: Hashable, Sendable {
        package let setting: String
        /// What the setting points at, such as a URL's origin or a table's name. Contains no secrets.
        package let target: String

        /// Whether an isolated copy does without it. It still needs to find its members, and to verify tokens.
        package var waitsForActivation: Bool { !setting.hasPrefix("gossip.") && setting != "auth.token_keys" }
    }

    /// The web servers among `contacts`.
    package var webContacts: [Contact] {
        var urls: [(setting: String, url: String)] = [
            ("auth.connect_url", auth.connectURL), ("auth.refresh_url", auth.refreshURL),
            ("auth.token_keys", auth.tokenKeys), ("gateway.rpc_url", gateway.rpcURL),
            ("OTEL_EXPORTER_OTLP_ENDPOINT", openTelemetry.export?.url.text ?? ""),
        ]
        urls += gateway.routes.map { ("gateway.rpc_routes", $0.url) }
        for (key, url) in Namespace.hookURLs { urls += namespaces.map { ("namespace.\(key)", $0[keyPath: url]) } }
        urls += webhooks.map { ("webhook.url", $0.url) }
        urls += pusherApps.map { ("pusher_app.webhook_url", $0.webhookURL) }
        var seen: Set<Contact> = []
        return urls.compactMap { setting, url in HTTPURL(url).map { Contact(setting: setting, target: $0.origin) } }
            .filter { seen.insert($0).inserted }
    }

    /// Everything that a cluster with these settings contacts, except its own members.
    package var contacts: [Contact] {
        var all = postgresOutboxes.map { Contact(setting: "postgres_outbox", target: "the table \($0.table)") }
        all += region.peers.map { Contact(setting: "region.peers", target: $0) }
        all += gossipSeeds.map { Contact(setting: "gossip.seeds", target: $0) }
        if let discoveryName { all.append(Contact(setting: "gossip.discovery", target: discoveryName)) }
        if redisEnabled { all.append(Contact(setting: "redis.url", target: URLSecrets.hidden(in: redisURL))) }
        return all + webContacts
    }
}
