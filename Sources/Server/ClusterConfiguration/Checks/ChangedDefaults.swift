/// The defaults that version 0.7.0 changed, as far as a configuration leaves something to them. Where an earlier
/// release may have run with that configuration, this is the error that makes the operator choose.
package struct ChangedDefaults: Error, Equatable, CustomStringConvertible {
    /// The lines of the file that make a choice, and the variables that do the same.
    package struct Choice: Equatable, Sendable {
        package let lines: [String]
        package let variables: [String]
    }

    package struct Change: Equatable, Sendable {
        let explanation: String
        /// Keeps the earlier behaviour. Version 0.6.0 accepts it too.
        package let keep: Choice
        package let adopt: Choice
    }

    private let source: String
    /// Not empty.
    package let changes: [Change]

    /// Returns nil if the configuration means the same under the earlier defaults.
    package init?(in configuration: ClusterConfiguration) {
        source = configuration.path
        changes = [configuration.accessChange, configuration.storageChange, configuration.hookKeyChange]
            .compactMap { $0 }
        if changes.isEmpty { return nil }
    }

    package var description: String {
        var lines = ["\(source) relies on defaults that changed in version 0.7.0. Make each choice on every node."]
        for change in changes {
            lines += ["", change.explanation]
            for (title, choice) in [("To keep the old behaviour", change.keep), ("For the new one", change.adopt)] {
                lines.append("  \(title), add:")
                lines += choice.lines.map { "    \($0)" }
                lines.append("    # or set \(choice.variables.joined(separator: " "))")
            }
        }
        lines += ["", "In a rolling upgrade, keep the old behaviour until all nodes run the new version."]
        return lines.joined(separator: "\n")
    }
}

extension ChangedDefaults.Choice {
    fileprivate init(auth key: String, _ value: String) {
        lines = ["[auth]", "\(key) = \"\(value)\""]
        variables = ["\(SettingVariables.name("auth.\(key)"))=\(value)"]
    }
}

extension ClusterConfiguration {
    fileprivate var accessChange: ChangedDefaults.Change? {
        guard auth.knowsUsers, !namesDefaultAccess,
            let open = namespaces.last(where: { !$0.rolesLeftToDefault.isEmpty })
        else { return nil }
        let keys = open.rolesLeftToDefault.joined(separator: " or ")
        let example = open.isImplied ? "rooms without a namespace" : "\(open.keyPath), which has no \(keys)"
        return ChangedDefaults.Change(
            explanation: "Every user had access where no roles are listed, as in \(example). Now that takes a grant: "
                + "with \"closed\", list roles there, or name the rooms in your tokens.",
            keep: ChangedDefaults.Choice(auth: "default_access", "allow"),
            adopt: ChangedDefaults.Choice(auth: "default_access", "closed")
        )
    }

    fileprivate var storageChange: ChangedDefaults.Change? {
        let hasPort = activeListeners.contains { $0.audience == .redisClients }
        guard mode != .redis, hasPort || nodes.contains(where: { !$0.respSocket.isEmpty }), !hasOwnCatchAll
        else { return nil }
        let table = SettingVariables.name("namespace.\(listedNamespaces)")
        let keep = ChangedDefaults.Choice(lines: ["[[namespace]]", "prefix = \"\""], variables: ["\(table)_PREFIX="])
        return ChangedDefaults.Change(
            explanation: "What Redis clients published to rooms without a namespace was stored. Now it is not.",
            keep: keep,
            adopt: ChangedDefaults.Choice(
                lines: keep.lines + ["store_redis_publishes = false"],
                variables: keep.variables + ["\(table)_STORE_REDIS_PUBLISHES=false"]
            )
        )
    }

    fileprivate var hookKeyChange: ChangedDefaults.Change? {
        let callsBackend = !sessionHooks.isEmpty || !gateway.rpcURL.isEmpty || !gateway.routes.isEmpty
        let hasOwnHeader = auth.hookHeaders.contains { $0.name.lowercased() == "x-api-key" }
        guard callsBackend, !auth.apiKey.isEmpty, auth.hookKey.isEmpty, !hasOwnHeader else { return nil }
        return ChangedDefaults.Change(
            explanation: "Hooks and RPC backends received auth.api_key as X-API-Key. Now they only get auth.hook_key.",
            keep: ChangedDefaults.Choice(auth: "hook_key", "<the value of api_key>"),
            adopt: ChangedDefaults.Choice(auth: "hook_key", "<a new secret that your backends accept>")
        )
    }
}

extension ClusterConfiguration.Namespace {
    /// The lists of roles in whose place `auth.default_access` decides what a user may do.
    fileprivate var rolesLeftToDefault: [String] {
        // Private rooms have always needed a grant.
        if prefix.hasPrefix("$") { return [] }
        var keys: [String] = []
        if subscribeRoles.isEmpty, !anonymousSubscribe, subscribeURL.isEmpty { keys.append("subscribe_roles") }
        if publishRoles.isEmpty, !anonymousPublish, publishURL.isEmpty { keys.append("publish_roles") }
        if sharedCursorRoles.isEmpty, deliveryClass != .bestEffort { keys.append("shared_cursor_roles") }
        return keys
    }
}
