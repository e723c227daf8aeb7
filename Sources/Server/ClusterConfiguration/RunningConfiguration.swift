/// The configuration in force on a node: the file as read at startup, with the reloaded changes that need no restart.
///
/// The *application's settings* (namespaces, webhooks and the others in `adoptingApplication`) depend on each other, so
/// a reload takes all of them or none. The limits in `adoptingLimits` are taken either way. Certificates and the node's
/// own secrets keep their startup values here, because the components that use them read each reloaded file themselves.
package struct RunningConfiguration: Sendable {
    private static let applicationTables = [
        "namespace", "webhook", "pusher_app", "key_category", "postgres_outbox", "feed", "hook",
    ]

    private let atStart: ClusterConfiguration
    /// The file whose application settings are in force.
    private var application: ClusterConfiguration
    package private(set) var current: ClusterConfiguration
    /// Why the application's settings of the last reloaded file need a restart. Nil if they are in force.
    package private(set) var obstacle: String?

    package init(_ atStart: ClusterConfiguration) { (self.atStart, application, current) = (atStart, atStart, atStart) }

    package func reloaded(from new: ClusterConfiguration) -> RunningConfiguration {
        var next = self
        let wanted = atStart.adoptingApplication(of: new).adoptingLimits(of: new)
        next.obstacle = obstacle(to: wanted, of: new)
        if next.obstacle == nil {
            next.application = new
            next.current = wanted
        } else {
            next.current = atStart.adoptingApplication(of: application).adoptingLimits(of: new)
        }
        return next
    }

    /// Returns why the application's settings of the file `new` need a restart, or nil if they do not. `wanted` is the
    /// configuration that would be in force with them.
    private func obstacle(to wanted: ClusterConfiguration, of new: ClusterConfiguration) -> String? {
        if current.auth.knowsUsers, !wanted.auth.knowsUsers { return "they remove the last means of authentication" }
        if new.auth.knowsUsers, !wanted.auth.knowsUsers { return "they rely on authentication that is not on yet" }
        // An environment variable such as `VENCEJO_NAMESPACE_0_…` selects its table by position in the file. If the new
        // file has another table at that position, the variable would override that table's settings instead.
        for (table, target) in atStart.variableTargets.sorted(by: { $0.key < $1.key })
        where new.variableTargets[table] != target && Self.applicationTables.contains(where: table.hasPrefix) {
            return "the variables \(SettingVariables.name(table))_… would apply to another table: add new tables last"
        }
        // The new file is valid as a whole, but its application settings may be invalid beside older settings that stay
        // until a restart. Validate that mix, unless it equals the file, as it usually does.
        let checked = wanted.adoptingSecrets(of: new)
        guard !checked.differences(from: new).isEmpty, case let problems = checked.problems, !problems.isEmpty else {
            return nil
        }
        let ofFile = new.problems
        return problems.first { !ofFile.contains($0) }.map {
            "they depend on a setting that needs one (\($0.keyPath): \($0.reason))"
        }
    }
}

extension ClusterConfiguration {
    fileprivate var problems: [ConfigurationProblem] {
        var (copy, list) = (self, ProblemList(source: path))
        copy.validate(for: .node, &list)
        return list.problems
    }

    /// Returns this configuration with the application's settings of `new`.
    fileprivate func adoptingApplication(of new: ClusterConfiguration) -> ClusterConfiguration {
        var running = self
        running.namespaces = new.namespaces
        running.log.retention = new.log.retention
        running.webhooks = new.webhooks
        running.feeds = new.feeds
        running.hooks = new.hooks
        running.pusherApps = new.pusherApps
        // A lifecycle room that the file named at startup stays until a restart. If the file named none, the node
        // supplies one for as long as a Pusher app's webhook needs it, so that room comes and goes with the apps.
        if lifecycle.room.isEmpty || lifecycle.room == PusherApp.impliedLifecycleRoom {
            running.lifecycle.room = new.needsLifecycleRoom ? PusherApp.impliedLifecycleRoom : ""
        }
        running.keyCategories = new.keyCategories
        running.postgresOutboxes = new.postgresOutboxes
        // The standard heartbeat profile keeps its startup values, because clients were told its interval when they
        // connected.
        let standard = heartbeats.first { $0.name == HeartbeatProfile.standard.name } ?? .standard
        running.heartbeats = new.heartbeats.map { $0.name == standard.name ? standard : $0 }
        running.gateway.rpcURL = new.gateway.rpcURL
        running.gateway.rpcRoutes = new.gateway.rpcRoutes
        running.gateway.forwardsHeadersToRPC = new.gateway.forwardsHeadersToRPC
        running.auth.defaultAccess = new.auth.defaultAccess
        running.auth.allowAnonymousOnPublic = new.auth.allowAnonymousOnPublic
        running.auth.origins = new.auth.origins
        running.auth.connectURL = new.auth.connectURL
        running.auth.refreshURL = new.auth.refreshURL
        running.auth.binaryEncoding = new.auth.binaryEncoding
        running.auth.connectHeaders = new.auth.connectHeaders
        running.auth.emulatedHeaders = new.auth.emulatedHeaders
        running.auth.hookHeaders = new.auth.hookHeaders
        running.auth.webhookSecret = new.auth.webhookSecret
        running.auth.webhookPreviousSecret = new.auth.webhookPreviousSecret
        return running
    }

    /// Returns this configuration with the limits of `new` on rates, message sizes and a connection's rooms.
    /// `limits.max_size` cannot grow beyond its value at startup, because buffers were sized for that value.
    package func adoptingLimits(of new: ClusterConfiguration) -> ClusterConfiguration {
        var running = self
        running.limits.maxSize = min(limits.maxSize, new.limits.maxSize)
        running.limits.roomsPerConnection = new.limits.roomsPerConnection
        running.limits.publishesPerUser = new.limits.publishesPerUser
        running.limits.publishesPerAddress = new.limits.publishesPerAddress
        running.limits.upgradesPerSecond = new.limits.upgradesPerSecond
        running.limits.upgradesPerAddress = new.limits.upgradesPerAddress
        running.namespaces = namespaces.map { [maxSize = running.limits.maxSize] namespace in
            var (limited, match) = (namespace, new.namespace(for: namespace.prefixBytes))
            if match.prefixBytes != namespace.prefixBytes { match = namespace }
            limited.publishRate = match.publishRate
            limited.publishBurst = match.publishBurst
            limited.maxMessageSize = min(match.maxMessageSize, maxSize)
            return limited
        }
        // Only the rates of roles change. Their limits on connections stay, even those of a role that is removed.
        let former = Dictionary(roles.map { ($0.name, $0.withRates(of: nil)) }) { first, _ in first }
        let names = Set(new.roles.map(\.name))
        running.roles =
            new.roles.map { (former[$0.name] ?? Role(named: $0.name)).withRates(of: $0) }
            + roles.filter { !names.contains($0.name) }.map { $0.withRates(of: nil) }.filter {
                $0 != Role(named: $0.name)
            }
        return running
    }

    /// Returns this configuration with those secrets of `new` that are validated against other settings, or compared
    /// between nodes. Call it before such a check, because a `RunningConfiguration` keeps the secrets from startup.
    package func adoptingSecrets(of new: ClusterConfiguration) -> ClusterConfiguration {
        var running = self
        running.cluster.secret = new.cluster.secret
        running.auth.apiKey = new.auth.apiKey
        running.apiKeys = new.apiKeys
        if auth.hasTokens { running.auth.tokenSecret = new.auth.tokenSecret }
        return running
    }
}
