import Primitives

extension ClusterConfiguration {
    /// `[gateway]`: connections of clients.
    package struct Gateway: Sendable, Equatable {
        /// Maximum number of connections per listener that the kernel has completed and that are not accepted yet.
        package var listenBacklog = 4096
        /// A room that every connection joins automatically. Empty for none.
        package var broadcastRoom = "ws_broadcast"
        /// Proxies whose `X-Forwarded-For` names the client.
        package var trustedProxies = ["127.0.0.0/8", "::1"]
        /// These proxies name the client by the PROXY protocol instead.
        package var takesProxyHeaders = false
        /// The address of a backend that answers the `rpc` commands of clients. Empty: none.
        package var rpcURL = ""
        /// `KEY=URL`: the backend for methods that begin with `KEY:`.
        package var rpcRoutes: [String] = []

        package init() {}
    }

    /// `[admin]`: metrics, health and status.
    package struct Admin: Sendable, Equatable {
        /// The address that each node's admin port listens on.
        package var host = "127.0.0.1"
        /// What requests need, except those for metrics and health. Empty: nothing, unless there is a `readPassword`.
        package var password = Secret("")
        /// Another password, which does not permit commands. Empty: there is none.
        package var readPassword = Secret("")
        /// Certificate and key that commands show to the nodes. Empty: none.
        package var clientCertificate = ""
        package var clientKey = ""
        /// Roles in the tokens and certificates of operators. `operateRoles` permit commands, and `ownRoles` also those
        /// that nobody can undo.
        package var readRoles: [String] = []
        package var operateRoles: [String] = []
        package var ownRoles: [String] = []
        package var hasRoles: Bool { !readRoles.isEmpty || !operateRoles.isEmpty || !ownRoles.isEmpty }
        /// Requests from other machines must use TLS.
        package var needsTLS = false
        /// The file with what operators have done. Empty: none.
        package var auditLog = ""
        /// Another file, `auditLog` with the suffix `.rooms`, has who uses retained rooms.
        package var auditsRooms = true
        /// The audit log also has the requests that only read.
        package var auditsReads = false
        /// Another file, with the suffix `.denials`, has everything that is refused.
        package var auditsDenials = true
        /// Another file, with the suffix `.keys`, has the commands on keys with these prefixes.
        package var auditedKeys: [String] = []
        /// So many of the largest rooms have a metric.
        package var roomMetrics = 0
        /// With this size, another file is begun. So many of the earlier ones are kept.
        package var auditSize = 64 << 20
        package var auditFiles = 10
        package var logLevel = LogLevel.info
        package var logFormat = LogFormat.text

        /// Not everybody may do everything.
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
        /// Maximum time for a drain. Clients that are left then are disconnected.
        package var budget = Interval.seconds(30)
        /// The share of the budget over which clients are asked to leave.
        package var spread = 0.4

        package init() {}
    }

    /// `[auth]`: who may connect.
    package struct Auth: Sendable, Equatable {
        package var defaultAccess = DefaultAccess.allow
        /// Allows namespaces to admit clients without a token even if the gateway does not only listen on loopback.
        package var allowAnonymousOnPublic = false
        /// Patterns for the `Origin` of web pages that may connect. Empty allows all.
        package var origins: [String] = []
        /// The key of tokens that are signed by HS256, HS384 or HS512. Empty: there are none.
        package var tokenSecret = Secret("")
        /// A file with further keys for tokens, or its address. Empty: there is none.
        package var tokenKeys = ""
        /// What tokens must have in `aud` and `iss`. Empty: anything.
        package var tokenAudience = ""
        package var tokenIssuer = ""
        /// The claim with the client's roles.
        package var tokenRoles = "roles"
        /// The cookie that may have the token. Empty: none.
        package var tokenCookie = ""
        package var stage = Stage.connect
        /// The address of a backend that says who a client without a token is. Empty: none.
        package var connectURL = ""
        /// The fields of clients' requests that this backend gets.
        package var connectHeaders = ["Cookie", "Origin", "User-Agent", "X-Forwarded-For"]
        /// The fields that it gets from the `headers` of the connect command, as browsers cannot set others.
        package var emulatedHeaders = ["Authorization"]
        /// The field of a request in which a trusted proxy names the user. Empty: none.
        package var userHeader = ""
        /// The key that backends send to the server API. If empty, the server API only answers requests from loopback.
        package var apiKey = Secret("")
        /// Signs the requests of webhooks that have no secret of their own.
        package var webhookSecret = Secret("")
        /// How the server API reports errors.
        package var apiErrorMode = ErrorMode.transport

        /// What applies where the configuration grants nothing explicitly.
        package enum DefaultAccess: String, CaseIterable, Sendable {
            case allow, deny
        }

        package var deniesByDefault: Bool { defaultAccess == .deny }

        /// Until when a client has to show its token.
        package enum Stage: String, CaseIterable, Sendable {
            /// In the connect command of the client protocol.
            case connect
            /// In the request for the WebSocket.
            case upgrade
        }

        /// Clients have tokens.
        package var hasTokens: Bool { !tokenSecret.isEmpty || !tokenKeys.isEmpty }
        /// Somebody says who clients are.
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
        /// 95th percentile of the time from accept to the 101 response.
        package var handshakeP95 = Interval.milliseconds(250)
        /// 95th percentile of the time from an accepted publish to the socket write.
        package var messageP95 = Interval.milliseconds(500)
        /// 95th percentile of the time from ping to pong.
        package var pingP95 = Interval.milliseconds(30)
        /// Time until a client is connected again after its node has failed.
        package var clientRecovery = Interval.seconds(10)
        /// Time until the cluster is complete again after a node has failed.
        package var clusterRecovery = Interval.seconds(60)
        /// Share of requests that may fail.
        package var errorRatio = 0.001
        /// Share of sends that may fail.
        package var sendErrorRatio = 0.01
        /// Share of connections that may open or close per minute.
        package var churnRatio = 0.05

        package init() {}
    }
}

extension ClusterConfiguration.Gateway {
    static let settings: [Setting<Self>] = [
        .integer("listen_backlog", \.listenBacklog, 1...65535, "Connections waiting to be accepted, per listener."),
        .text(
            "broadcast_room",
            \.broadcastRoom,
            limit: 255,
            mayBeEmpty: true,
            "Room that every connection is in from the start, where its namespace lets it, and to which a message of "
                + "/ws without a room goes; empty: none."
        ),
        .text(
            "rpc_url",
            \.rpcURL,
            limit: 4096,
            mayBeEmpty: true,
            "Address of a backend that answers the rpc commands of clients, as by Centrifugo's RPC proxy; empty: none."
        ),
        .list(
            "rpc_routes",
            \.rpcRoutes,
            "Further backends, as \"KEY=URL\". Each answers the methods that begin with its routing key and a colon."
        ),
        .list(
            "trusted_proxies",
            \.trustedProxies,
            "Addresses and networks of proxies. Their X-Forwarded-For names the client for "
                + "limits.connections_per_address."
        ),
        .boolean(
            "proxy_protocol",
            \.takesProxyHeaders,
            "Trusted proxies begin each connection to gateway_port with the PROXY protocol, version 1 or 2."
        ),
    ]
}

extension ClusterConfiguration.Admin {
    static let settings: [Setting<Self>] = [
        .text(
            "host",
            \.host,
            limit: 253,
            "Address of every node's admin port. Keep it private."
        ),
        .boolean("tls", \.needsTLS, "Refuse requests from other machines that do not use TLS, with tls.certificates."),
        .secret(
            "password",
            \.password,
            "What commands and status requests to the admin port need; empty: nothing, unless there is a "
                + "read_password. Metrics and health never need it. Better set by VENCEJO_ADMIN_PASSWORD."
        ),
        .secret(
            "read_password",
            \.readPassword,
            "Another password for the admin port, which permits no commands; empty: there is none."
        ),
        .text(
            "client_certificate",
            \.clientCertificate,
            limit: 4096,
            mayBeEmpty: true,
            "PEM file with the certificate that commands such as vencejo status show to the admin ports; empty: none."
        ),
        .text("client_key", \.clientKey, limit: 4096, mayBeEmpty: true, "PEM file with the key of that certificate."),
        .list(
            "operate_roles",
            \.operateRoles,
            "Roles with which a token or certificate, checked as those of clients, permits commands at the admin port."
        ),
        .list(
            "own_roles",
            \.ownRoles,
            "Roles with which a token or certificate also permits removing nodes for good and changing gossip "
                + "keys; empty: the operate_roles."
        ),
        .list(
            "read_roles",
            \.readRoles,
            "Roles with which a token or certificate shows the status, and permits no commands."
        ),
        .text(
            "audit_log",
            \.auditLog,
            limit: 4096,
            mayBeEmpty: true,
            "File to which the node adds each command of an operator and each change of Redis users; empty: none."
        ),
        .boolean(
            "audit_rooms",
            \.auditsRooms,
            "Add who publishes to and reads rooms of the class retained to another file, whose name ends with .rooms."
        ),
        .boolean("audit_reads", \.auditsReads, "Also add requests that only read, except for health and metrics."),
        .boolean(
            "audit_denials",
            \.auditsDenials,
            "Add what is refused for lack of rights or for a limit to another file, whose name ends with .denials."
        ),
        .list(
            "audit_keys",
            \.auditedKeys,
            "Prefixes of keys whose use is added to another file, whose name ends with .keys."
        ),
        .size("audit_size", \.auditSize, 4096...(1 << 40), "Size at which the node begins another audit log."),
        .integer("audit_files", \.auditFiles, 1...1000, "Earlier audit logs that are kept."),
        .integer("room_metrics", \.roomMetrics, 0...1000, "The largest rooms whose clients /metrics counts by name."),
        .choice(
            "log_level",
            \.logLevel,
            "The least severe messages that nodes write to standard error. --log-level of vencejo serve comes first."
        ),
        .choice("log_format", \.logFormat, "text, or json for programs that collect logs: one object on each line."),
    ]
}

extension ClusterConfiguration.Drain {
    static let settings: [Setting<Self>] = [
        .duration(
            "budget",
            \.budget,
            .milliseconds(100)...(.seconds(3600)),
            zero: "at once",
            "From SIGTERM or vencejo drain to an empty node; clients that are left then are cut off. Leaderships may "
                + "take half of it."
        ),
        .number(
            "spread",
            \.spread,
            0...1,
            "Part of the budget over which clients are told to go, so that they do not arrive elsewhere together; few "
                + "of them go faster."
        ),
    ]
}

extension ClusterConfiguration.Auth {
    /// Returns false for texts that look like an origin but never match one, such as a bare host or a URL with a path.
    static func isOriginPattern(_ text: String) -> Bool {
        if text == "null" || text.hasPrefix("*") { return true }
        guard let scheme = text.firstRange(of: "://") else { return false }
        return !text[scheme.upperBound...].contains("/")
    }

    static let settings: [Setting<Self>] = [
        .choice(
            "default_access",
            \.defaultAccess,
            "allow: every user may use a namespace that lists no roles. deny (recommended): nobody may, the default "
                + "Redis user loses dangerous commands, and listeners beyond loopback need TLS."
        ),
        .boolean(
            "allow_anonymous_on_public",
            \.allowAnonymousOnPublic,
            "Without it, start-up is refused when a namespace admits anonymous clients and a node listens beyond "
                + "loopback."
        ),
        .list(
            "origins",
            \.origins,
            "Pages that may connect and publish, by their origin, e.g. \"https://example.org\"; \"*\" stands for any "
                + "text; empty: any page."
        ),
        .secret(
            "token_secret",
            \.tokenSecret,
            "Key of clients' tokens that are signed by HS256, HS384 or HS512; empty: none. Better set by "
                + "VENCEJO_AUTH_TOKEN_SECRET."
        ),
        .text(
            "token_keys",
            \.tokenKeys,
            limit: 4096,
            mayBeEmpty: true,
            "File with further keys of tokens, or its address (https://): a JWK set, or public keys in PEM. Read again "
                + "when it changes."
        ),
        .text(
            "token_audience",
            \.tokenAudience,
            limit: 255,
            mayBeEmpty: true,
            "What tokens must have in the claim aud; empty: anything."
        ),
        .text(
            "token_issuer",
            \.tokenIssuer,
            limit: 255,
            mayBeEmpty: true,
            "What tokens must have in the claim iss; empty: anything."
        ),
        .text(
            "token_roles",
            \.tokenRoles,
            limit: 255,
            "Claim with the client's roles; a point leads into an object, as in realm_access.roles."
        ),
        .text(
            "token_cookie",
            \.tokenCookie,
            limit: 255,
            mayBeEmpty: true,
            "Cookie in which pages may have their token; empty: none."
        ),
        .choice(
            "stage",
            \.stage,
            "Until when a client has to show its token: in the connect command, or already in the request for the "
                + "WebSocket."
        ),
        .text(
            "connect_url",
            \.connectURL,
            limit: 4096,
            mayBeEmpty: true,
            "Address of a backend that is asked who a client without a token is, as by Centrifugo's connect proxy; "
                + "empty: none."
        ),
        .list(
            "connect_headers",
            \.connectHeaders,
            "Header fields of clients' requests that auth.connect_url gets."
        ),
        .list(
            "emulated_headers",
            \.emulatedHeaders,
            "Header fields that auth.connect_url gets from the headers option of SDKs if the client's request does not "
                + "have them. Clients can write anything there."
        ),
        .text(
            "user_header",
            \.userHeader,
            limit: 255,
            mayBeEmpty: true,
            "Header field in which a proxy of gateway.trusted_proxies names the user, such as X-Forwarded-User; empty: "
                + "none."
        ),
        .secret(
            "api_key",
            \.apiKey,
            "What backends send to the server API, in X-API-Key or as Authorization: apikey; empty: it answers on "
                + "loopback only. Better set by VENCEJO_AUTH_API_KEY."
        ),
        .secret(
            "webhook_secret",
            \.webhookSecret,
            "Signs the requests of webhooks without a secret of their own. Better set by VENCEJO_AUTH_WEBHOOK_SECRET."
        ),
        .choice(
            "api_error_mode",
            \.apiErrorMode,
            "How the server API tells errors: by HTTP statuses, or as Centrifugo with status 200 and an error in the "
                + "body. Requests with Authorization: apikey get the latter, those with X-Centrifugo-Error-Mode: "
                + "transport the former, whatever is set here."
        ),
    ]
}

extension ClusterConfiguration.ServiceLevels {
    private static let range = Interval.milliseconds(1)...Interval.seconds(3600)

    static let settings: [Setting<Self>] = [
        .duration("handshake_p95", \.handshakeP95, range, "95th percentile from accept to the 101 reply."),
        .duration("message_p95", \.messageP95, range, "95th percentile from an accepted publish to the socket write."),
        .duration("ping_p95", \.pingP95, range, "95th percentile of ping to pong inside a region."),
        .duration("client_recovery", \.clientRecovery, range, "A client is back after its node died."),
        .duration("cluster_recovery", \.clusterRecovery, range, "The cluster is whole again after a node died."),
        .number("error_ratio", \.errorRatio, 0...1, "Part of requests that may fail."),
        .number("send_error_ratio", \.sendErrorRatio, 0...1, "Part of sends that may fail."),
        .number("churn_ratio", \.churnRatio, 0...1, "Part of connections that may close or reconnect per minute."),
    ]
}

extension ClusterConfiguration.Gateway {
    /// The entries of `rpc_routes`, taken apart. The address is empty if an entry has none.
    package var routes: [(key: String, url: String)] {
        rpcRoutes.map { entry in
            let key = entry.prefix { $0 != "=" }
            return (String(key), String(entry.dropFirst(key.count + 1)))
        }
    }
}
