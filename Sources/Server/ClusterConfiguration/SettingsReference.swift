/// All settings as Markdown, for `vencejo config settings` and docs/reference/settings.md.
package enum SettingsReference {
    /// A heading, an introduction and a table for each section.
    package static var markdown: String {
        var text = ""
        var currentSection = ""
        for setting in ClusterConfiguration.settings {
            let section = String(setting.keyPath.prefix { $0 != "." && $0 != "[" })
            if section != currentSection {
                guard let introduction = introductions[section] else {
                    preconditionFailure("[\(section)] has no introduction")
                }
                if !text.isEmpty { text += "\n" }
                text += "## \(section)\n\n\(introduction)\n\n"
                text += "| Setting | Type | Allowed | Default | Meaning |\n|---|---|---|---|---|\n"
                currentSection = section
            }
            text += row(for: setting)
        }
        return text
    }

    private static func row(for setting: SettingDescription) -> String {
        let cells = [
            "`\(setting.keyPath)`", setting.type, setting.allowed,
            setting.defaultValue.map { "`\($0)`" } ?? "required",
            setting.documentation + (setting.reloads ? " *Reloads.*" : ""),
        ]
        return "| \(cells.map { $0.replacing("|", with: "\\|") }.joined(separator: " | ")) |\n"
    }

    private static let profiles = ClusterConfiguration.HeartbeatProfile.builtIn.map {
        "`\($0.name)` (\(SettingText.duration($0.pingInterval)), \(SettingText.duration($0.pingTimeout)))"
    }.joined(separator: ", ")

    private static let introductions: [String: String] = [
        "cluster": "The cluster's identity, mode and replication.",
        "node": """
        One `[[node]]` table per node. High availability needs at least three, in different zones. With two nodes \
        or a single zone, nodes start with a warning.
        """,
        "namespace": """
        Each `[[namespace]]` table configures the rooms whose names start with a prefix. The longest match wins, \
        and inherits nothing from shorter ones. Retention is an inline table, such as `retention = { time = "7d", \
        count = 1000 }`, and is not allowed with `best_effort`. The first limit reached applies. A room is deleted \
        automatically once it is empty and unused.
        """,
        "role": """
        Each `[[role]]` table sets limits for the clients with a role, and adds the role to the metric \
        `role_connections`. If a user has several roles, the highest override applies. A role's per-user limits do not \
        apply to clients without a user name.
        """,
        "webhook": "Each `[[webhook]]` table posts a room's messages to a URL (docs/web/webhooks.md).",
        "mirror": "Each `[[mirror]]` table exposes Redis keys as a keyed room (docs/web/keyed-rooms.md).",
        "feed": "Each `[[feed]]` table adds the messages of rooms to a Redis stream (docs/web/consumers.md).",
        "hook": "Each `[[hook]]` table has the headers for one hook's URL (docs/web/backend-hooks.md).",
        "postgres_outbox": """
        Each `[[postgres_outbox]]` table publishes the rows that an application inserts into a PostgreSQL table. \
        Not available in Redis mode.
        """,
        "api_key": """
        Each `[[api_key]]` table adds a key for the HTTP API, beside `auth.api_key` \
        (docs/operations/tls.md#rotating-secrets).
        """,
        "pusher_app": """
        Each `[[pusher_app]]` table serves an application over Pusher's protocol \
        (docs/getting-started/coming-from-pusher.md).
        """,
        "key_category": """
        Each `[[key_category]]` table sets expiry and invalidation rules for the Redis keys with a prefix, for \
        applications that use Vencejo as a cache. With only a prefix, it just counts hits and misses.
        """,
        "heartbeat": """
        Each `[heartbeat.<name>]` table defines or changes a profile that namespaces refer to by name. Connections \
        start with `standard`, and use a stricter profile while they are in a room that requires one. The built-in \
        profiles, with their interval and timeout, are \(profiles). Changing `standard` needs a restart.
        """,
        "limits": "Limits on everything that clients or other nodes could cause to grow.",
        "gateway": "The listener for WebSocket and HTTP clients.",
        "lifecycle": "Connection events (docs/web/presence.md#lifecycle-events). Not available in Redis mode.",
        "admin": """
        Metrics, health checks, commands and logging. Operators authenticate with a password, with a token that is \
        verified like those of clients, or with a certificate signed by `tls.client_ca`, whose organizations are \
        its roles.
        """,
        "drain": """
        How a node hands over its leaderships and then its clients, on SIGTERM or `vencejo drain` \
        (docs/operations/restarts.md).
        """,
        "auth": "Who may connect and publish (docs/operations/security.md).",
        "http_client": "Requests to hooks, webhooks and identity providers (docs/operations/configuration.md).",
        "opentelemetry": "Trace context and spans (docs/operations/opentelemetry.md).",
        "tls": """
        TLS for WebSocket, HTTP and Redis clients. Plaintext clients use the same ports. For TLS between nodes, \
        see `[mesh]`.
        """,
        "log": "The replicated log on disk. For log messages, see `admin.log_level`.",
        "raft": """
        How the replicas of a partition elect a leader and agree on its log. The defaults suit nodes in one \
        region. Raise the timeouts if the latency between nodes exceeds about 20 ms.
        """,
        "liveness": "How quickly nodes detect that another node has failed.",
        "mesh": """
        Connections between nodes, one per pair. Snapshots, entries for a lagging follower and history pages are \
        bulk traffic, which yields to all other (live) traffic.
        """,
        "gossip": """
        How nodes discover each other and track membership (docs/operations/membership.md#gossip), using SWIM with the \
        Lifeguard extensions. Gossip is always encrypted. Failover does not wait for it: see `[liveness]`.
        """,
        "region": "Replication to a standby cluster in another region (docs/operations/regions.md).",
        "keys": "The key store for Redis clients (docs/redis/compatibility.md).",
        "resp": "Connections from Redis clients.",
        "redis": """
        The external Redis, version 7.0 or newer, which is only used with `backplane = "redis"` \
        (docs/redis/redis-mode.md). Best-effort rooms become Pub/Sub channels; guaranteed and retained rooms \
        become streams. The environment variables named below override their settings.
        """,
        "slo": """
        Service level objectives. They are exported as the metrics `slo_seconds` and `slo_ratio` for use in alert \
        rules. Nodes report missed objectives as conditions (docs/operations/runbooks.md).
        """,
    ]
}
