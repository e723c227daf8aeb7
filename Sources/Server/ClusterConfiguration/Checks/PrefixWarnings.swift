extension ClusterConfiguration {
    /// Prefixes that were written as patterns, and so match nothing that their author means. `WebhookWarnings` has
    /// those of webhooks.
    var prefixWarnings: [String] {
        var prefixes = namespaces.map { (key: "namespace.prefix", text: $0.prefix) }
        prefixes += apiKeys.flatMap { key in key.prefixes.map { ("API key \(key.name): prefixes", $0) } }
        prefixes += keyCategories.map { ("key_category.prefix", $0.prefix) }
        prefixes += mirrors.map { ("mirror.key_prefix", $0.keyPrefix) }
        prefixes += admin.auditedKeys.map { ("admin.audit_keys", $0) }
        prefixes += [("resp.channel_prefix", resp.channelPrefix), ("redis.channel_prefix", redis.channelPrefix)]
        return prefixes.filter { $0.text.contains("*") }.map { key, text in
            let stem = SettingText.quote(String(text.prefix { $0 != "*" }))
            return "\(key): the * in \(SettingText.quote(text)) is not a wildcard; write only the beginning, \(stem)"
        }
    }
}
