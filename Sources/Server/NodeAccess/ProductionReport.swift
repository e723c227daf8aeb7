import Access
import ClusterConfiguration

/// The findings of `vencejo config check --production`. It learns which rooms are open by asking the access function
/// on behalf of a guest, and of a user without roles.
package struct ProductionReport {
    package typealias Finding = ClusterConfiguration.Opening
    private typealias Namespace = ClusterConfiguration.Namespace

    private let configuration: ClusterConfiguration
    private let access: ConfiguredAccess

    package init(_ configuration: ClusterConfiguration) {
        self.configuration = configuration
        access = ConfiguredAccess(configuration)
    }

    /// What unauthorized clients can do. Any finding fails the check.
    package var openings: [Finding] {
        let special = Dictionary(grouping: specialRooms) { configuration.namespace(for: $0.name.utf8).prefix }
        return configuration.listenerOpenings + configuration.namespaces.compactMap(deadLetterLeak)
            + configuration.namespaces.flatMap { namespace in
                [Action.read, .publish].compactMap { opening($0, namespace, special[namespace.prefix] ?? []) }
            }
    }

    /// The namespaces that `auth.default_access` closes. Plain `config check` lists them, since a namespace does not
    /// inherit the roles of one with a shorter prefix.
    package var closedNamespaces: [Finding] {
        guard configuration.auth.knowsUsers else { return [] }
        return configuration.namespaces.compactMap { namespace in
            let closed = [Action.read, .publish].filter {
                let answer = access.explain(
                    Identity(provenUser: "\0"),
                    $0,
                    ProductionReport.ownerlessRoom(in: namespace)
                )
                return !answer.isAllowed && answer.rule == "auth.default_access"
            }
            guard !closed.isEmpty else { return nil }
            let verbs = closed.map { $0 == .read ? "subscribe" : "publish" }
            let keys = verbs.map { $0 + "_roles" }.joined(separator: " or ")
            return Finding(
                namespace.keyPath,
                "without \(keys), a user may \(verbs.joined(separator: " or ")) only if a token grants the room"
            )
        }
    }

    /// Settings that would protect authenticated clients from each other.
    package var recommendations: [Finding] {
        var findings: [Finding] = []
        func add(_ key: String, _ advice: String) { findings.append(Finding(key, advice)) }
        if !configuration.auth.deniesByDefault {
            let closing = configuration.auth.closesRooms ? "" : "closes namespaces without roles, "
            add(
                "auth.default_access",
                "set it to \"deny\", which \(closing)requires TLS and keeps the Redis user default from FLUSHALL"
            )
        }
        for namespace in configuration.namespaces where namespace.deliveryClass != .bestEffort {
            // Pusher's clients have no cursors.
            if ClusterConfiguration.PusherApp.impliedPrefixes.contains(namespace.prefix) { continue }
            let room = ProductionReport.ownerlessRoom(in: namespace)
            let readers = [Identity(), Identity(provenUser: "reader", reading: room)]
            guard readers.contains(where: { access.explain($0, .shareCursor, room).isAllowed }) else { continue }
            add(
                namespace.roles(for: .shareCursor).key,
                "any reader can move a shared cursor, so that workers miss messages. List the workers' roles"
            )
        }
        if configuration.mode != .redis, configuration.limits.cursorsPerUser == 0 {
            add("limits.cursors_per_user", "one user can use up the cursors of a room. Set it, e.g. to 100")
        }
        if configuration.mode != .redis, configuration.limits.roomsPerUser == 0 {
            add("limits.rooms_per_user", "one user can use up limits.rooms_per_partition. Set it, e.g. to 1000")
        }
        if configuration.admin.roomMetrics > 0 {
            add("admin.room_metrics", "/metrics names the largest rooms without a password. Set it to 0")
        }
        return findings
    }

    /// Dead letters follow the permissions of the room that they go to, which may belong to another tenant. A room
    /// under the namespace's own prefix is assumed to be its tenant's, and `opening` reports one that needs no role.
    private func deadLetterLeak(from namespace: Namespace) -> Finding? {
        let room = namespace.deadLetterRoom
        func mayRead(_ room: String, roles: [String]) -> Bool {
            access.explain(Identity(provenUser: "\0", roles: roles), .read, room).isAllowed
        }
        let isUnderOwnPrefix = !namespace.prefix.isEmpty && namespace.governs(room.utf8)
        guard !room.isEmpty, !isUnderOwnPrefix, !mayRead(room, roles: []) else { return nil }
        let outsiders = configuration.namespace(for: room.utf8).subscribeRoles.filter { role in
            mayRead(room, roles: [role]) && !mayRead(ProductionReport.room(in: namespace), roles: [role])
        }
        guard !outsiders.isEmpty else { return nil }
        return Finding(
            "\(namespace.keyPath).dead_letter_room",
            "the roles \(outsiders) may not read this namespace, but can read its dead letters in "
                + "\(SettingText.quote(room)). Choose a room in this namespace"
        )
    }

    private func opening(
        _ action: Action,
        _ namespace: Namespace,
        _ special: [(name: String, label: String)]
    ) -> Finding? {
        let rest = namespace.prefix.isEmpty ? "all rooms outside of other namespaces" : "the rooms of this namespace"
        let rooms = [(name: ProductionReport.room(in: namespace), label: rest)] + special
        let verb = action == .publish ? "publish to" : "read"
        for stranger in [Identity()] + (configuration.auth.knowsUsers ? [Identity(provenUser: "\0")] : []) {
            func isOpen(_ room: String) -> Bool {
                let explanation = access.explain(stranger, action, room)
                return explanation.isAllowed && explanation.rule != namespace.hookKey(for: action)
            }
            var open = rooms.filter { isOpen($0.name) }
            // Such rooms have no user's messages, but anyone could fill them.
            let ownerless = ProductionReport.ownerlessRoom(in: namespace)
            if stranger.isGuest, !isOpen(rooms[0].name), isOpen(ownerless) {
                open.append((ownerless, "the rooms of this namespace that end in #, which have no owner"))
            }
            guard let first = open.first else { continue }
            let what = "\(verb) \(open.map(\.label).joined(separator: ", "))"
            guard stranger.isGuest else {
                return Finding(namespace.roles(for: action).key, "any token may \(what). List the roles that may")
            }
            let key = access.explain(stranger, action, first.name).rule
            return Finding(key, "clients without a token may \(what). Set it to false")
        }
        return nil
    }

    /// A representative room of the namespace. It cannot match a longer prefix, since prefixes have no control
    /// characters. If the prefix has a `#`, the room belongs to another user than the one who asks.
    private static func room(in namespace: Namespace) -> String { namespace.prefix + "\u{1f}" }

    /// A room for which only the namespace's settings decide, even if the prefix has a `#`.
    private static func ownerlessRoom(in namespace: Namespace) -> String { room(in: namespace) + "#" }

    /// Rooms that the nodes fill or forward themselves, and that are easily overlooked.
    private var specialRooms: [(name: String, label: String)] {
        var rooms = [
            (configuration.gateway.broadcastRoom, "every connection is in it"),
            (configuration.lifecycle.room, "lifecycle events"),
        ]
        rooms += configuration.mirrors.map { ($0.room, "a mirror of keys") }
        rooms += configuration.namespaces.map { ($0.deadLetterRoom, "dead letters") }
        rooms += configuration.postgresOutboxes.map { ($0.failedRoom, "failed rows of a PostgreSQL outbox") }
        rooms += configuration.postgresOutboxes.map { ($0.migratedRoom, "migrated rows of a PostgreSQL outbox") }
        rooms += configuration.webhooks.map {
            ($0.roomPrefix.isEmpty ? $0.room : $0.roomPrefix + "*", "sent to a webhook")
        }
        if configuration.mode != .redis, configuration.keys.partitions > 0, configuration.resp.channelPrefix.isEmpty {
            rooms += ["__keyspace@0__:*", "__keyevent@0__:*"].map { ($0, "key events") }
        }
        var seen: Set = [""]
        return rooms.filter { seen.insert($0.0).inserted }.map { ($0, "\(SettingText.quote($0)) (\($1))") }
    }
}
