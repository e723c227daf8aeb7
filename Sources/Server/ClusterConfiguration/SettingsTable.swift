extension ClusterConfiguration {
    /// The settings whose values differ from those in `other`. For nodes, namespaces, key categories and heartbeats,
    /// only says that there is a difference.
    package func differences(from other: ClusterConfiguration) -> [String] {
        var keys = SectionBinding.all.flatMap { $0.differences(other, self) }
        if nodes != other.nodes { keys.append("node") }
        if namespaces != other.namespaces { keys.append("namespace") }
        if keyCategories != other.keyCategories { keys.append("key_category") }
        if roles != other.roles { keys.append("role") }
        if webhooks != other.webhooks { keys.append("webhook") }
        if mirrors != other.mirrors { keys.append("mirror") }
        if feeds != other.feeds { keys.append("feed") }
        if hooks != other.hooks { keys.append("hook") }
        if postgresOutboxes != other.postgresOutboxes { keys.append("postgres_outbox") }
        if apiKeys != other.apiKeys { keys.append("api_key") }
        if pusherApps != other.pusherApps { keys.append("pusher_app") }
        if heartbeats != other.heartbeats { keys.append("heartbeat") }
        return keys
    }

    /// One line `key = value` for each setting that is in force. Secrets only show whether they are set.
    package var lines: [String] { withoutURLSecrets.renderedLines }

    private var renderedLines: [String] {
        func lines<Table>(_ tables: [Table], _ settings: [Setting<Table>], path: (Table) -> String) -> [String] {
            tables.flatMap { table in settings.map { $0.line(path(table), table) } }
        }
        var all = SectionBinding.all[0].lines(self)
        all += lines(nodes, Node.settings) { "node[\($0.id)]" }
        all += lines(namespaces, Namespace.settings) { "namespace[\(SettingText.quote($0.prefix))]" }
        all += lines(roles, Role.settings) { "role[\(SettingText.quote($0.name))]" }
        all += lines(webhooks, Webhook.settings) { "webhook[\(SettingText.quote($0.name))]" }
        all += lines(mirrors, Mirror.settings) { "mirror[\(SettingText.quote($0.room))]" }
        all += lines(feeds, Feed.settings) { "feed[\(SettingText.quote($0.name))]" }
        all += lines(hooks, HookOptions.settings) { "hook[\(SettingText.quote($0.url))]" }
        all += lines(postgresOutboxes, PostgresOutboxSection.settings) {
            "postgres_outbox[\(SettingText.quote($0.name))]"
        }
        all += lines(apiKeys, APIKey.settings) { "api_key[\(SettingText.quote($0.name))]" }
        all += lines(pusherApps, PusherApp.settings) { "pusher_app[\(SettingText.quote($0.id))]" }
        all += lines(keyCategories, KeyCategory.settings) { "key_category[\(SettingText.quote($0.prefix))]" }
        all += lines(heartbeats, HeartbeatProfile.settings) { "heartbeat.\($0.name)" }
        return all + SectionBinding.all.dropFirst().flatMap { $0.lines(self) }
    }

    /// All settings in the order of the documentation. The same data are used for reading the file.
    package static var settings: [SettingDescription] {
        var all = SectionBinding.all[0].descriptions
        all += Node.settings.flatMap { $0.descriptions(prefix: "node[].", section: Node()) }
        all += Namespace.settings.flatMap { $0.descriptions(prefix: "namespace[].", section: Namespace()) }
        all += Role.settings.flatMap { $0.descriptions(prefix: "role[].", section: Role()) }
        all += Webhook.settings.flatMap { $0.descriptions(prefix: "webhook[].", section: Webhook()) }
        all += Mirror.settings.flatMap { $0.descriptions(prefix: "mirror[].", section: Mirror()) }
        all += Feed.settings.flatMap { $0.descriptions(prefix: "feed[].", section: Feed()) }
        all += HookOptions.settings.flatMap { $0.descriptions(prefix: "hook[].", section: HookOptions()) }
        all += PostgresOutboxSection.settings.flatMap {
            $0.descriptions(prefix: "postgres_outbox[].", section: PostgresOutboxSection())
        }
        all += APIKey.settings.flatMap { $0.descriptions(prefix: "api_key[].", section: APIKey()) }
        all += PusherApp.settings.flatMap { $0.descriptions(prefix: "pusher_app[].", section: PusherApp()) }
        all += KeyCategory.settings.flatMap { $0.descriptions(prefix: "key_category[].", section: KeyCategory()) }
        all += HeartbeatProfile.settings.flatMap { $0.descriptions(prefix: "heartbeat.<name>.", section: .standard) }
        return all + SectionBinding.all.dropFirst().flatMap(\.descriptions)
    }
}
