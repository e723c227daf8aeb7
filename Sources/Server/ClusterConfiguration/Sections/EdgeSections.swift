import Primitives

extension ClusterConfiguration {
    /// `[gateway]`: connections of clients.
    package struct Gateway: Sendable, Equatable {
        package var listenBacklog = 4096
        package var broadcastRoom = "ws_broadcast"
        package var trustedProxies = ["127.0.0.0/8", "::1"]
        package var takesProxyHeaders = false
        package var base64JSON = EncodedJSON.auto
        package var hasStrictStreams = false
        package var protectsStreams = true
        package var rpcURL = ""
        package var forwardsHeadersToRPC = false
        package var rpcRoutes: [String] = []

        package init() {}
    }

    /// What subscribers receive if `b64data` is valid JSON.
    package enum EncodedJSON: String, CaseIterable, Sendable {
        case auto, value, text
    }

    /// `[admin]`: metrics, health and status.
    package struct Admin: Sendable, Equatable {
        package var host = "127.0.0.1"
        package var password = Secret("")
        package var readPassword = Secret("")
        package var clientCertificate = ""
        package var clientKey = ""
        package var readRoles: [String] = []
        package var operateRoles: [String] = []
        package var ownRoles: [String] = []
        package var hasRoles: Bool { !readRoles.isEmpty || !operateRoles.isEmpty || !ownRoles.isEmpty }
        package var messageReaders: [String] = []
        package var messagePublishers: [String] = []
        package var needsTLS = false
        package var auditLog = ""
        package var auditsRooms = true
        package var auditsReads = false
        package var auditsDenials = true
        package var auditedKeys: [String] = []
        package var roomMetrics = 0
        package var auditSize = 64 << 20
        package var auditFiles = 10
        package var auditRetention = Interval.zero
        package var logLevel = LogLevel.info
        package var logFormat = LogFormat.text

        /// Whether the admin port requires credentials.
        var isProtected: Bool { !password.isEmpty || !readPassword.isEmpty || hasRoles }

        package init() {}
    }

    /// The minimum severity of messages that are logged.
    package enum LogLevel: String, CaseIterable, Sendable {
        case trace, debug, info, notice, warning, error, critical
    }

    /// How log messages are written.
    package enum LogFormat: String, CaseIterable, Sendable {
        /// For people.
        case text
        /// For programs: a JSON object on each line.
        case json
    }

    /// `[drain]`: how a node hands over its work after SIGTERM or `vencejo drain`.
    package struct Drain: Sendable, Equatable {
        package var budget = Interval.seconds(30)
        package var delay = Interval.seconds(5)
        package var spread = 0.4
        package var movesAllWhenCutOff = false

        package init() {}
    }

    /// `[auth]`: who may connect.
    package struct Auth: Sendable, Equatable {
        package var defaultAccess = DefaultAccess.closed
        package var allowAnonymousOnPublic = false
        package var origins: [String] = []
        package var tokenSecret = Secret("")
        package var tokenKeys = ""
        package var tokenAudience = ""
        package var tokenIssuer = ""
        package var tokenRoles = "roles"
        package var tokenCookie = ""
        package var stage = Stage.connect
        package var connectURL = ""
        package var refreshURL = ""
        package var binaryEncoding = false
        package var connectHeaders = ["Cookie", "Origin", "User-Agent", "X-Forwarded-For"]
        package var emulatedHeaders = ["Authorization"]
        package var hookHeaders: [FixedHeader] = []
        package var userHeader = ""
        package var apiKey = Secret("")
        package var hookKey = Secret("")
        package var webhookSecret = Secret("")
        package var webhookPreviousSecret = Secret("")
        package var apiErrorMode = ErrorMode.transport

        /// What applies where the configuration grants nothing explicitly.
        package enum DefaultAccess: String, CaseIterable, Sendable {
            /// Every user may use a namespace that lists no roles.
            case allow
            /// Once clients are authenticated, they need a grant for every room.
            case closed
            /// Clients always need a grant, public listeners need TLS, and the Redis user `default` is restricted.
            case deny
        }

        package var deniesByDefault: Bool { defaultAccess == .deny }
        /// Whether an empty list of roles admits nobody. An API key does not count as authentication here: it leaves
        /// all clients guests, whom only `anonymous_subscribe` and `anonymous_publish` admit anyway.
        package var closesRooms: Bool { deniesByDefault || defaultAccess == .closed && knowsUsers }

        /// The latest point at which a client must present its token.
        package enum Stage: String, CaseIterable, Sendable {
            /// In the connect command of the client protocol.
            case connect
            /// In the request for the WebSocket.
            case upgrade
        }

        var forwardsCookies: Bool { connectHeaders.contains { $0.lowercased() == "cookie" } }
        /// Whether a key for verifying tokens is configured.
        package var hasTokens: Bool { !tokenSecret.isEmpty || !tokenKeys.isEmpty }
        /// Whether clients are authenticated, by a token, a backend or a proxy.
        package var knowsUsers: Bool { hasTokens || !connectURL.isEmpty || !userHeader.isEmpty }

        package enum ErrorMode: String, CaseIterable, Sendable {
            /// With the HTTP status and in the body.
            case transport
            /// Only in the body, with status 200.
            case reply
        }

        package init() {}
    }

    /// `[slo]`: the operator's service level objectives. They appear in the metrics, so that alert rules can compare
    /// with them.
    package struct ServiceLevels: Sendable, Equatable {
        package var handshakeP95 = Interval.milliseconds(250)
        package var messageP95 = Interval.milliseconds(500)
        package var pingP95 = Interval.milliseconds(30)
        package var clientRecovery = Interval.seconds(10)
        package var clusterRecovery = Interval.seconds(60)
        package var backupAge = Interval.seconds(26 * 3600)
        package var consumerIdle = Interval.seconds(3600)
        package var errorRatio = 0.001
        package var sendErrorRatio = 0.01
        package var churnRatio = 0.05

        package init() {}
    }
}

extension ClusterConfiguration.Gateway {
    static let settings: [Setting<Self>] = [
        .integer(
            "listen_backlog",
            \.listenBacklog,
            1...65535,
            "Connections that may wait to be accepted, per listener. The kernel caps this at `net.core.somaxconn`."
        ),
        .text(
            "broadcast_room",
            \.broadcastRoom,
            limit: 255,
            mayBeEmpty: true,
            """
            Room that every connection joins automatically, if its namespace allows that. Messages sent on `/ws` \
            without a room go there. Empty: none.
            """
        ),
        .text(
            "rpc_url",
            \.rpcURL,
            limit: 4096,
            mayBeEmpty: true,
            "URL of a backend that handles clients' `rpc` commands, like Centrifugo's RPC proxy. Empty: none."
        ).reloading,
        .boolean(
            "rpc_headers",
            \.forwardsHeadersToRPC,
            "Forward the client's `auth.connect_headers` and `auth.emulated_headers` to RPC backends too."
        ).reloading,
        .list(
            "rpc_routes",
            \.rpcRoutes,
            """
            Additional RPC backends, as `KEY=URL`. Each handles the methods that start with its routing key and a \
            colon.
            """
        ).reloading,
        .list(
            "trusted_proxies",
            \.trustedProxies,
            """
            Addresses and networks of your proxies. Their `X-Forwarded-For` header, or else `X-Real-IP`, is trusted \
            as the client's address, for example by `limits.connections_per_address`.
            """
        ),
        .boolean(
            "proxy_protocol",
            \.takesProxyHeaders,
            """
            Expect the PROXY protocol, version 1 or 2, from trusted proxies that forward TCP, such as HAProxy with \
            `send-proxy-v2` or a network load balancer. All their connections to `gateway_port` must then start with \
            it, including health checks.
            """
        ),
        .choice(
            "json_in_b64data",
            \.base64JSON,
            """
            What subscribers receive if `b64data` is valid JSON: the `value`, or its `text`. `auto` is `value`, except \
            that `/ws` clients get a scalar such as `123` as text.
            """
        ),
        .boolean(
            "strict_streams",
            \.hasStrictStreams,
            """
            At `/streams`, answer 404 for a room that was never used, as the Durable Streams protocol prescribes. \
            Otherwise such a room is an empty JSON stream, so clients can wait for its first message.
            """
        ),
        .boolean(
            "protect_streams",
            \.protectsStreams,
            """
            At `/streams`, only backends with an API key may close or delete a stream, give it a content type or a \
            lifetime, or send `Stream-Seq`. With `false`, any client that may publish can cut off a stream's readers.
            """
        ),
    ]
}

extension ClusterConfiguration.Admin {
    static let settings: [Setting<Self>] = [
        .text(
            "host",
            \.host,
            limit: 253,
            """
            Address to which every node binds its `admin_port`. Keep it private. Commands reach all nodes through any \
            one of them.
            """
        ),
        .boolean(
            "tls",
            \.needsTLS,
            """
            Require TLS from other machines, and use it for `vencejo` commands. `tls.certificates` must then be valid \
            for each node's `host`. Otherwise the port accepts both plaintext and TLS with those certificates.
            """
        ),
        .secret(
            "password",
            \.password,
            """
            Password for everything on the admin port except metrics and health checks. `vencejo` commands read it \
            from this setting too. Empty: the port is open, unless `read_password` or roles are set. Prefer setting \
            `VENCEJO_ADMIN_PASSWORD`.
            """
        ),
        .secret(
            "read_password",
            \.readPassword,
            "A second, read-only password: it shows the status but allows no commands. Empty: none."
        ),
        .text(
            "client_certificate",
            \.clientCertificate,
            limit: 4096,
            mayBeEmpty: true,
            "PEM file with the client certificate that `vencejo` commands present to admin ports (mTLS). Empty: none."
        ),
        .text(
            "client_key",
            \.clientKey,
            limit: 4096,
            mayBeEmpty: true,
            "PEM file with the private key for `client_certificate`."
        ),
        .list("operate_roles", \.operateRoles, "Roles that may send commands."),
        .list(
            "own_roles",
            \.ownRoles,
            """
            Owner roles, which may also remove nodes permanently, rotate gossip keys and take backups. Empty: the same \
            as `operate_roles`.
            """
        ),
        .list("read_roles", \.readRoles, "Roles that may read the status but not send commands."),
        .list(
            "read_messages",
            \.messageReaders,
            """
            Who may see the messages and consumers of every room on the admin port: `password`, `read_password`, \
            `role:NAME`, or `no_password` for everyone on a port without authentication. Empty: nobody.
            """
        ),
        .list(
            "publish_messages",
            \.messagePublishers,
            "Who may publish to every room on the admin port, written as in `read_messages`. Empty: nobody."
        ),
        .text(
            "audit_log",
            \.auditLog,
            limit: 4096,
            mayBeEmpty: true,
            """
            File to which the node appends operators' commands and changes to Redis users. `vencejo audit` checks it \
            for tampering. Nodes on one machine each need their own, so set `VENCEJO_ADMIN_AUDIT_LOG` for them. Empty: \
            no audit log. See docs/operations/security.md#the-audit-log.
            """
        ),
        .boolean(
            "audit_rooms",
            \.auditsRooms,
            "Record who publishes to and reads `retained` rooms, in a separate file with the suffix `.rooms`."
        ),
        .boolean(
            "audit_reads",
            \.auditsReads,
            "Also record read-only requests such as `/status` and `/clients`, but not health checks and metrics."
        ),
        .boolean(
            "audit_denials",
            \.auditsDenials,
            "Record requests denied by permissions or limits, in a separate file with the suffix `.denials`."
        ),
        .list(
            "audit_keys",
            \.auditedKeys,
            "Record commands on Redis keys with these prefixes, in a separate file with the suffix `.keys`."
        ),
        .size("audit_size", \.auditSize, 4096...(1 << 40), "Size at which an audit log is rotated."),
        .integer("audit_files", \.auditFiles, 1...1000, "Number of rotated audit logs to keep."),
        .duration(
            "audit_retention",
            \.auditRetention,
            .seconds(1)...(.seconds(36_500 * 86400)),
            zero: "keep by number",
            """
            How long audit lines are kept. Files are then removed by age instead of by number, and earlier only if a \
            log exceeds `audit_size` times `audit_files`.
            """
        ),
        .integer(
            "room_metrics",
            \.roomMetrics,
            0...1000,
            """
            How many of the node's largest rooms get a connection count in `/metrics`. This exposes their names \
            without a password, and makes each scrape scan the node's connections.
            """
        ),
        .choice(
            "log_level",
            \.logLevel,
            """
            Minimum severity of the messages that nodes log to standard error. `vencejo serve --log-level` overrides \
            this.
            """
        ).reloading,
        .choice("log_format", \.logFormat, "`json` writes one JSON object per line, for log collectors."),
    ]
}

extension ClusterConfiguration.Drain {
    static let settings: [Setting<Self>] = [
        .duration(
            "budget",
            \.budget,
            .milliseconds(100)...(.seconds(3600)),
            zero: "immediately",
            """
            Time limit for a whole drain. Transferring leaderships may take half of it, and clients that remain at the \
            end are disconnected. Whatever kills the process must wait longer (`terminationGracePeriodSeconds`, \
            `TimeoutStopSec`).
            """
        ).reloading,
        .duration(
            "delay",
            \.delay,
            .milliseconds(100)...(.seconds(1800)),
            zero: "none",
            """
            How long a node keeps admitting clients after it has turned unready, so that load balancers notice first. \
            It only waits if its readiness was checked regularly and it had clients in the last minute, and for at \
            most half of the budget.
            """
        ).reloading,
        .number(
            "spread",
            \.spread,
            0...1,
            """
            Fraction of the budget over which clients are asked to leave, so that they do not all reconnect together. \
            At least 200 are asked per second, so a node with few clients empties much sooner.
            """
        ).reloading,
        .boolean(
            "move_all_when_cut_off",
            \.movesAllWhenCutOff,
            """
            A node that is cut off from the majority asks the subscribers of stored rooms to reconnect if they resume \
            by position. `true` also disconnects those of `/ws`, Pusher and Redis. They then receive again within \
            seconds, but lose the messages in between, which they would get late if they stayed.
            """
        ),
    ]
}

extension ClusterConfiguration.Auth {
    /// Returns false for strings that look like an origin but never match one, such as a bare host or a URL with a
    /// path.
    static func isOriginPattern(_ text: String) -> Bool {
        if text == "null" || text.hasPrefix("*") { return true }
        guard let scheme = text.firstRange(of: "://") else { return false }
        return !text[scheme.upperBound...].contains("/")
    }

    static let settings: [Setting<Self>] = [
        .choice(
            "default_access",
            \.defaultAccess,
            """
            What applies where nothing is granted explicitly. `closed`: with authentication configured, nobody may use \
            a namespace that lists no roles. `allow`: every user may. `deny`, recommended for production: nobody may, \
            the Redis user `default` loses `FLUSHALL`, `KEYS`, `CONFIG` and other dangerous commands, and listeners \
            beyond loopback require TLS.
            """
        ).reloading,
        .boolean(
            "allow_anonymous_on_public",
            \.allowAnonymousOnPublic,
            "Start even if a node listens beyond loopback while a namespace admits clients without a token."
        ).reloading,
        .list(
            "origins",
            \.origins,
            """
            Origins of the web pages that may connect and publish, such as `https://example.org` or \
            `https://*.example.org`. `*` matches any string, `?` one character, and `null` pages without an origin, \
            such as local files. Other pages get HTTP 403. Empty: all pages.
            """
        ).reloading,
        .secret(
            "token_secret",
            \.tokenSecret,
            """
            Signing key for client tokens that use HS256, HS384 or HS512. Empty: none. Prefer setting \
            `VENCEJO_AUTH_TOKEN_SECRET`.
            """
        ).reloading,
        .text(
            "token_keys",
            \.tokenKeys,
            limit: 4096,
            mayBeEmpty: true,
            """
            Additional keys for verifying tokens: a file with a JWK set or PEM public keys, which is reloaded when it \
            changes, or the `https://` URL of such a set, which is polled every minute. Empty: none.
            """
        ).reloading,
        .text(
            "token_audience",
            \.tokenAudience,
            limit: 255,
            mayBeEmpty: true,
            "Required value of the `aud` claim. Empty: not checked."
        ).reloading,
        .text(
            "token_issuer",
            \.tokenIssuer,
            limit: 255,
            mayBeEmpty: true,
            "Required value of the `iss` claim. Empty: not checked."
        ).reloading,
        .text(
            "token_roles",
            \.tokenRoles,
            limit: 255,
            "Claim that lists the client's roles. Use dots for nested claims, as in `realm_access.roles`."
        ).reloading,
        .text(
            "token_cookie",
            \.tokenCookie,
            limit: 255,
            mayBeEmpty: true,
            "Cookie that may carry the token in a WebSocket upgrade request. Empty: none."
        ),
        .choice(
            "stage",
            \.stage,
            """
            When a client must present its token. `connect`: no later than the first command of the client protocol. \
            `upgrade`: in the WebSocket upgrade request, which gets HTTP 401 without a valid token.
            """
        ),
        .text(
            "connect_url",
            \.connectURL,
            limit: 4096,
            mayBeEmpty: true,
            "URL of a backend that authenticates clients without a token, like Centrifugo's connect proxy. Empty: none."
        ).reloading,
        .text(
            "refresh_url",
            \.refreshURL,
            limit: 4096,
            mayBeEmpty: true,
            """
            URL of a backend that extends expiring connections, like Centrifugo's refresh proxy. Empty: clients \
            refresh their own tokens.
            """
        ).reloading,
        .boolean("binary_encoding", \.binaryEncoding, "Send payloads to hooks as `b64data` even if they are JSON.")
            .reloading,
        .list(
            "connect_headers",
            \.connectHeaders,
            "Request headers that are forwarded to hooks such as `connect_url`."
        ).reloading,
        .list(
            "emulated_headers",
            \.emulatedHeaders,
            """
            Headers that are forwarded to hooks from the `headers` option of Centrifugo SDKs if the request \
            lacks them, since browsers cannot set headers on a WebSocket. Clients can put anything there, so list only \
            headers that the backend verifies.
            """
        ).reloading,
        .headers(
            "hook_headers",
            \.hookHeaders,
            """
            Headers for every request to a hook or an RPC backend, like Centrifugo's `static_headers`. They replace a \
            client's headers of the same name.
            """
        ).reloading,
        .text(
            "user_header",
            \.userHeader,
            limit: 255,
            mayBeEmpty: true,
            """
            Header in which an authenticating proxy passes the user, such as `X-Forwarded-User`. Only accepted from \
            `gateway.trusted_proxies`. Empty: none.
            """
        ),
        .secret(
            "api_key",
            \.apiKey,
            """
            Key for the HTTP API, which backends send as `X-API-Key` or `Authorization: apikey …`. Empty: the API only \
            serves loopback, which includes a load balancer on the same machine. Prefer setting \
            `VENCEJO_AUTH_API_KEY`.
            """
        ).reloading,
        .secret(
            "hook_key",
            \.hookKey,
            """
            Sent as `X-API-Key` to RPC backends and hooks, except the connect hook, so that they can recognize the \
            nodes. Empty: no such header. Prefer setting `VENCEJO_AUTH_HOOK_KEY`.
            """
        ).reloading,
        .secret(
            "webhook_secret",
            \.webhookSecret,
            """
            Signs the requests of webhooks that have no secret of their own. Prefer setting \
            `VENCEJO_AUTH_WEBHOOK_SECRET`.
            """
        ).reloading,
        .secret(
            "webhook_previous_secret",
            \.webhookPreviousSecret,
            "Also signs the requests of those webhooks, while `webhook_secret` is being rotated."
        ).reloading,
        .choice(
            "api_error_mode",
            \.apiErrorMode,
            """
            How the HTTP API reports errors. `reply`, which the starter file sets: status 200 with the error in the \
            body, as Centrifugo's libraries (pycent, phpcent) require. `transport`: HTTP error statuses, for backends \
            that check nothing else. A request overrides this with `Authorization: apikey` (`reply`) or \
            `X-Centrifugo-Error-Mode: transport`. See docs/reference/http-api.md.
            """
        ),
    ]
}

extension ClusterConfiguration.ServiceLevels {
    private static let range = Interval.milliseconds(1)...Interval.seconds(3600)

    static let settings: [Setting<Self>] = [
        .duration(
            "handshake_p95",
            \.handshakeP95,
            range,
            "Time from accepting a WebSocket connection to the 101 response, 95th percentile."
        ),
        .duration(
            "message_p95",
            \.messageP95,
            range,
            "Time from accepting a message to writing it to a subscriber's socket, 95th percentile."
        ),
        .duration("ping_p95", \.pingP95, range, "Time from ping to pong within a region, 95th percentile."),
        .duration("client_recovery", \.clientRecovery, range, "Time for a client to reconnect after its node fails."),
        .duration(
            "cluster_recovery",
            \.clusterRecovery,
            range,
            "Time for the cluster to recover fully after a node fails."
        ),
        .duration(
            "backup_age",
            \.backupAge,
            Interval.seconds(1)...Interval.seconds(3650 * 86_400),
            "Maximum age of the last successful backup. Applies once a backup has been taken."
        ),
        .duration(
            "consumer_idle",
            \.consumerIdle,
            Interval.seconds(1)...Interval.seconds(3650 * 86_400),
            zero: "no limit",
            """
            How long a named consumer may leave a message waiting. A consumer that is 100 or more messages behind is \
            allowed at most two minutes.
            """
        ),
        .number("error_ratio", \.errorRatio, 0...1, "Fraction of requests that may fail."),
        .number("send_error_ratio", \.sendErrorRatio, 0...1, "Fraction of writes to clients that may fail."),
        .number("churn_ratio", \.churnRatio, 0...1, "Fraction of connections that may close or reconnect per minute."),
    ]
}

extension ClusterConfiguration.Gateway {
    /// The entries of `rpc_routes`, split into their parts. The URL is empty if an entry has none.
    package var routes: [(key: String, url: String)] {
        rpcRoutes.map { entry in
            let key = entry.prefix { $0 != "=" }
            return (String(key), String(entry.dropFirst(key.count + 1)))
        }
    }
}
