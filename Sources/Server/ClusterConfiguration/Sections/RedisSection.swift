import Primitives
import RESP
import TOML

extension ClusterConfiguration {
    /// How rooms are shared between nodes.
    package enum Backplane: String, CaseIterable, Sendable {
        /// Through the built-in replicated log.
        case cluster
        /// Through an external Redis.
        case redis
    }

    /// Which channels a node in Redis mode subscribes to.
    package enum RedisSubscription: String, CaseIterable, Sendable {
        case pattern, channels
    }

    /// How the Redis servers share the rooms.
    package enum RedisLayout: String, CaseIterable, Sendable {
        case single, cluster, sharded
    }

    /// `[redis]`: the external Redis of `backplane = "redis"`.
    package struct Redis: Sendable, Equatable {
        package var enabled = true
        package var pubsubEnabled = true
        package var url = Secret(Redis.defaultURL)
        package var topology = RedisLayout.single
        package var servers: [String] = []
        package var channelPrefix = "chat_system"
        package var subscribe = RedisSubscription.pattern
        package var poolMinimum = 0
        package var poolSize = 10
        package var maxConnections = 50
        package var socketTimeout = Interval.seconds(5)
        package var connectTimeout = Interval.seconds(5)
        package var retryOnTimeout = true
        package var retryAttempts = 3
        package var retryBase = Interval.milliseconds(100)
        package var retryCeiling = Interval.seconds(30)
        package var probeInterval = Interval.seconds(5)
        package var streamReaders = 1
        package var waitReplicas = 0
        package var waitTimeout = Interval.seconds(1)
        package var replicas: [String] = []
        package var sentinels: [String] = []
        package var sentinelMaster = "mymaster"
        package var sentinelUser = ""
        package var sentinelPassword = Secret("")
        package var tlsAuthorities = ""
        package var tlsCertificate = ""
        package var tlsKey = ""
        package var tlsServerName = ""

        package init() {}

        package static let defaultURL = "redis://localhost:6379/0"

        /// The hosts and ports in a list such as `sentinels`, or nil if one of them is not `host:port`.
        package static func addresses(_ list: [String]) -> [(host: String, port: Int)]? {
            var addresses: [(host: String, port: Int)] = []
            for address in list {
                guard let parsed = try? RedisURL("redis://\(address)"), address.contains(":"), parsed.user.isEmpty,
                    parsed.password.isEmpty, !address.contains("/"), !address.contains("?")
                else { return nil }
                addresses.append((parsed.host, parsed.port))
            }
            return addresses
        }

        /// The host name that certificates may be for, instead of the address of their server. A cluster's seed already
        /// gets the login and names all other servers, so its certificate is good for them too.
        package var tlsAlias: String? {
            guard tlsServerName.isEmpty else { return tlsServerName }
            guard topology == .cluster, let seed = try? RedisURL(url.text), IPAddress(seed.host) == nil else {
                return nil
            }
            return seed.host
        }

        /// Number of connections outside of the pool: for publishing, for subscriptions, the stream readers, and one
        /// that waits for replicas.
        package var dedicatedConnections: Int { 2 + streamReaders + (waitReplicas > 0 ? 1 : 0) }
    }

    /// The actual mode of the node. A node works alone if its backplane is a Redis that is turned off.
    package var mode: Mode {
        guard cluster.backplane == .redis else { return cluster.mode }
        return isRedisOff ? .standalone : .redis
    }

    /// The file describes nodes that share their rooms through Redis, and this has been turned off.
    package var isRedisOff: Bool { cluster.backplane == .redis && !redisPubSubEnabled }

    /// Whether Redis is used at all.
    package var redisEnabled: Bool { cluster.backplane == .redis && redis.enabled }
    /// Whether rooms are shared through Redis.
    package var redisPubSubEnabled: Bool { redisEnabled && redis.pubsubEnabled }
    /// The same file in Redis mode, for a cluster whose rooms are still in the Redis that it describes.
    package func overRedis() throws(ConfigurationError) -> ClusterConfiguration {
        var changed = self
        changed.cluster.mode = .cluster
        changed.cluster.backplane = .redis
        changed.redis.enabled = true
        changed.redis.pubsubEnabled = true
        var problems = ProblemList(source: path)
        changed.redis.readParameters(&problems)
        changed.validateRedis(&problems)
        guard problems.problems.isEmpty else { throw ConfigurationError(problems: problems.problems) }
        return changed
    }

    /// The URL of the Redis server.
    package var redisURL: String { redis.url.text }
}

extension ClusterConfiguration.Redis {
    static let settings: [Setting<Self>] = [
        .boolean(
            "enabled",
            \.enabled,
            """
            With `false`, nodes do not connect to Redis and run on their own, as in standalone mode. Variable: \
            `REDIS_ENABLED`, which cannot separate the nodes of one file.
            """
        ),
        .boolean(
            "pubsub_enabled",
            \.pubsubEnabled,
            """
            With `false`, messages stay on their node, and Redis is only used for health checks and statistics. \
            Variable: `REDIS_PUBSUB_ENABLED`, which defaults to false if only the environment selects Redis.
            """
        ),
        .secret(
            "url",
            \.url,
            """
            `redis://[[user]:password@]host[:port][/database]`, or `rediss://` for TLS. Query parameters mean the same \
            as in redis-py, and override the other settings. The URL is never printed. Variable: `REDIS_URL`.
            """
        ),
        .choice(
            "topology",
            \.topology,
            """
            `single`: one master, with or without Sentinel. `cluster`: Redis Cluster. `sharded`: independent servers \
            that share the rooms by consistent hashing. Connection limits apply to each master.
            """
        ),
        .list(
            "servers",
            \.servers,
            """
            Servers besides the one in `url`, as `host:port`, with the same login. For `cluster`, more nodes to ask \
            for the slot map. For `sharded`, all other servers, spelled identically on every node.
            """
        ),
        .text(
            "channel_prefix",
            \.channelPrefix,
            limit: 64,
            """
            Channel for `gateway.broadcast_room`. Other rooms use the channel `<prefix>:<room>`, and all Redis keys \
            start with `<prefix>:`. Variable: `REDIS_CHANNEL_PREFIX`.
            """
        ),
        .choice(
            "subscribe",
            \.subscribe,
            """
            `pattern`: each node receives all rooms through one subscription to `<prefix>:*`. `channels`: each node \
            subscribes to the rooms that have local subscribers, as it always does on Redis Cluster.
            """
        ),
        .integer("pool_min", \.poolMinimum, 0...1000, "Connections that the pool opens in advance."),
        .integer(
            "pool_size",
            \.poolSize,
            1...1000,
            "Connections that the pool keeps open. Variable: `REDIS_POOL_SIZE`."
        ),
        .integer(
            "max_connections",
            \.maxConnections,
            4...10_000,
            """
            Maximum connections, pooled and dedicated. If all are busy, a request waits for up to `socket_timeout`. \
            Variable: `REDIS_MAX_CONNECTIONS`.
            """
        ),
        .duration(
            "socket_timeout",
            \.socketTimeout,
            Interval.milliseconds(10)...Interval.seconds(300),
            "How long to wait for a reply, or for a pooled connection. Variable: `REDIS_SOCKET_TIMEOUT`, in seconds."
        ),
        .duration(
            "connect_timeout",
            \.connectTimeout,
            Interval.milliseconds(10)...Interval.seconds(300),
            "How long to wait for a new connection."
        ),
        .boolean(
            "retry_on_timeout",
            \.retryOnTimeout,
            """
            Resend a message after a timeout. Clients of other nodes may then receive a best-effort message twice. \
            With `false`, only this node's clients receive it. Variable: `REDIS_RETRY_ON_TIMEOUT`.
            """
        ),
        .integer(
            "retry_attempts",
            \.retryAttempts,
            0...100,
            """
            Retries after a failure before the circuit breaker opens and the node serves its rooms locally for a \
            while. Variable: `REDIS_RETRY_ATTEMPTS`.
            """
        ),
        .duration(
            "retry_base",
            \.retryBase,
            Interval.milliseconds(1)...Interval.seconds(60),
            "Initial backoff between attempts. It roughly doubles each time, with jitter."
        ),
        .duration(
            "retry_max",
            \.retryCeiling,
            Interval.milliseconds(1)...Interval.seconds(3600),
            "Maximum backoff between attempts."
        ),
        .duration(
            "probe_interval",
            \.probeInterval,
            Interval.milliseconds(100)...Interval.seconds(3600),
            """
            How often a node sends itself a message through Redis. If it does not arrive within `socket_timeout`, the \
            node reconnects.
            """
        ),
        .integer(
            "stream_readers",
            \.streamReaders,
            1...16,
            """
            Connections that block in `XREAD` for guaranteed and retained rooms. Use more if a node has many thousands \
            of them.
            """
        ),
        .integer(
            "wait_replicas",
            \.waitReplicas,
            0...100,
            """
            Redis replicas that must have a guaranteed message before it is acknowledged (`WAIT`). 0: do not wait, so \
            a Redis failover may lose the most recently acknowledged messages.
            """
        ),
        .duration(
            "wait_timeout",
            \.waitTimeout,
            Interval.milliseconds(1)...Interval.seconds(60),
            """
            Timeout for `WAIT`. A publish that has reached too few replicas by then is reported as having an unknown \
            outcome.
            """
        ),
        .list(
            "replicas",
            \.replicas,
            """
            Without Sentinels: other servers that may become the master, as `host:port`. Nodes use whichever of these \
            and `url` is the master.
            """
        ),
        .list(
            "sentinels",
            \.sentinels,
            """
            Sentinels that track the master, as `host:port`. List at least three. Empty: connect to the server in \
            `url`.
            """
        ),
        .text("sentinel_master", \.sentinelMaster, limit: 255, "Name under which the Sentinels know the master."),
        .text(
            "sentinel_user",
            \.sentinelUser,
            limit: 255,
            mayBeEmpty: true,
            "User for `sentinel_password`. Empty: the default user."
        ),
        .secret("sentinel_password", \.sentinelPassword, "Password of the Sentinels themselves. Empty: none."),
        .text(
            "tls_ca_file",
            \.tlsAuthorities,
            limit: 4096,
            mayBeEmpty: true,
            "PEM file with the CAs to trust for `rediss://`, which also applies to Sentinels. Empty: the system's CAs."
        ),
        .text(
            "tls_cert_file",
            \.tlsCertificate,
            limit: 4096,
            mayBeEmpty: true,
            "PEM file with this node's client certificate, if the server requires one. Empty: none."
        ),
        .text(
            "tls_key_file",
            \.tlsKey,
            limit: 4096,
            mayBeEmpty: true,
            "PEM file with the private key for `tls_cert_file`."
        ),
        .text(
            "tls_server_name",
            \.tlsServerName,
            limit: 253,
            mayBeEmpty: true,
            """
            Host name that the certificates of servers and Sentinels may be for, instead of the address that a node \
            connects to. Empty: the host name in `url` for `topology = "cluster"`, and otherwise none.
            """
        ),
    ]

    // MARK: Parameters of the URL

    /// Maps the names of redis-py's URL parameters to settings.
    private static let parameters: [(name: String, key: String)] = [
        ("socket_timeout", "socket_timeout"), ("socket_connect_timeout", "connect_timeout"),
        ("retry_on_timeout", "retry_on_timeout"), ("max_connections", "max_connections"),
        ("ssl_ca_certs", "tls_ca_file"), ("ssl_certfile", "tls_cert_file"), ("ssl_keyfile", "tls_key_file"),
    ]
    /// Parameters that only concern redis-py's own objects, or that are always in effect here.
    private static let ignored: Set<String> = [
        "client_name", "decode_responses", "encoding", "encoding_errors", "health_check_interval", "lib_name",
        "lib_version", "protocol", "retry_on_error", "socket_keepalive", "timeout",
    ]

    /// Applies the parameters of the URL. As in redis-py, they take precedence over other settings.
    mutating func readParameters(_ problems: inout ProblemList) {
        // If the whole URL is invalid, the validation reports it later.
        guard let url = try? RedisURL(url.text) else { return }
        for parameter in url.parameters {
            if Self.ignored.contains(parameter.name) { continue }
            if ["ssl_cert_reqs", "ssl_check_hostname"].contains(parameter.name) {
                guard ["none", "false", "0", "no"].contains(parameter.value.lowercased()) else { continue }
                let name = parameter.name
                problems.add(
                    "redis.url",
                    "has \(name): certificates are always verified; tls_ca_file sets the CA"
                )
                continue
            }
            guard let key = Self.parameters.first(where: { $0.name == parameter.name })?.key,
                let setting = Self.settings.first(where: { $0.key == key })
            else {
                let known = Self.parameters.map(\.name).joined(separator: ", ")
                problems.add("redis.url", "has an unknown parameter; there are db, username, password, \(known)")
                continue
            }
            let value = Self.value(parameter.value, of: setting, key)
            guard let refusal = setting.assign(value, &self) else { continue }
            problems.add("redis.url", "has a \(parameter.name) that \(refusal.reason)")
        }
    }

    // MARK: Environment

    /// Environment variables of servers built on `RedisWebSocketManager`, a Python class that relays WebSocket messages
    /// through Redis, and the settings that they correspond to.
    private static let variables: [(name: String, key: String)] = [
        ("REDIS_ENABLED", "enabled"), ("REDIS_PUBSUB_ENABLED", "pubsub_enabled"), ("REDIS_URL", "url"),
        ("REDIS_POOL_SIZE", "pool_size"), ("REDIS_SOCKET_TIMEOUT", "socket_timeout"),
        ("REDIS_MAX_CONNECTIONS", "max_connections"), ("REDIS_CHANNEL_PREFIX", "channel_prefix"),
        ("REDIS_RETRY_ON_TIMEOUT", "retry_on_timeout"), ("REDIS_RETRY_ATTEMPTS", "retry_attempts"),
    ]

    /// Applies these variables. `REDIS_ENABLED=true` selects Redis as the backplane, where `RedisSelection` allows
    /// that. Other variables then have the same defaults as in those servers: Pub/Sub is off unless
    /// `REDIS_PUBSUB_ENABLED` turns it on.
    static func apply(
        _ environment: [String: String],
        to configuration: inout ClusterConfiguration,
        _ problems: inout ProblemList
    ) {
        for (name, key) in variables {
            guard let text = environment[name], let setting = settings.first(where: { $0.key == key }) else { continue }
            guard let refusal = setting.assign(value(text, of: setting, key), &configuration.redis) else { continue }
            problems.add(variable: name, text: setting.isSecret ? nil : text, refusal.reason)
        }
        guard environment["REDIS_ENABLED"] != nil, configuration.redis.enabled,
            configuration.cluster.backplane == .cluster, environment[SettingVariables.name("cluster.backplane")] == nil
        else { return }
        configuration.cluster.backplane = .redis
        if environment["REDIS_PUBSUB_ENABLED"] == nil { configuration.redis.pubsubEnabled = false }
    }

    /// Parses values as they are usually written for these servers: `true`, `True` or `1`, and seconds as a number
    /// without a unit, with or without a fraction.
    private static func value(_ text: String, of setting: Setting<Self>, _ key: String) -> TOMLNode {
        if setting.type == "boolean" {
            switch text.lowercased() {
            case "true", "1", "yes", "on": return .boolean(true)
            case "false", "0", "no", "off", "": return .boolean(false)
            default: return .string(text)
            }
        }
        if key == "socket_timeout" || key == "connect_timeout", let seconds = Double(text), seconds >= 0,
            seconds < 1_000_000
        {
            return .string("\(Int(seconds * 1000))ms")
        }
        return setting.parse(text)
    }
}

extension ClusterConfiguration {
    func validateRedis(_ problems: inout ProblemList) {
        guard cluster.backplane == .redis else { return }
        if cluster.mode == .standalone {
            problems.add("cluster.backplane", value: .string("redis"), "a standalone node has no backplane")
        }
        guard redisEnabled else { return }
        do throws(RedisURL.Malformed) {
            let isTLS = try RedisURL(redis.url.text).isTLS
            let files = [redis.tlsAuthorities, redis.tlsCertificate, redis.tlsKey]
            if !isTLS, !files.allSatisfy(\.isEmpty) {
                problems.add("redis.url", "must begin with rediss:// when tls_ca_file or tls_cert_file is given")
            }
            if !isTLS, !redis.tlsServerName.isEmpty {
                problems.add("redis.url", "must begin with rediss:// when tls_server_name is given")
            }
            if redis.tlsCertificate.isEmpty != redis.tlsKey.isEmpty {
                problems.add("redis.tls_cert_file", "needs tls_key_file, and vice versa")
            }
        } catch {
            problems.add("redis.url", error.reason)
        }
        let name = redis.tlsServerName
        if !name.isEmpty, HostText.refusal(name) != nil || IPAddress(name) != nil {
            problems.add("redis.tls_server_name", value: .string(name), "must be a host name, without a port")
        }
        validateRedisTopology(&problems)
        let lists = [("sentinels", redis.sentinels), ("replicas", redis.replicas), ("servers", redis.servers)]
        for (key, list) in lists where Redis.addresses(list) == nil {
            problems.add("redis.\(key)", value: .array(list.map(TOMLNode.string)), "must be host:port each")
        }
        if !redis.sentinels.isEmpty, !redis.replicas.isEmpty {
            problems.add("redis.replicas", "must be empty if redis.sentinels is set")
        }
        if redis.maxConnections <= redis.dedicatedConnections {
            problems.add(
                "redis.max_connections",
                value: .integer(redis.maxConnections),
                "must be more than the backplane's own connections, \(redis.dedicatedConnections)"
            )
        }
        if redis.poolSize > redis.maxConnections {
            problems.add(
                "redis.pool_size",
                value: .integer(redis.poolSize),
                "must be at most redis.max_connections, \(redis.maxConnections)"
            )
        }
        if redis.poolMinimum > redis.poolSize {
            problems.add(
                "redis.pool_min",
                value: .integer(redis.poolMinimum),
                "must be at most redis.pool_size, \(redis.poolSize)"
            )
        }
        if redis.retryCeiling < redis.retryBase {
            problems.add(
                "redis.retry_max",
                value: .string(SettingText.duration(redis.retryCeiling)),
                "must be at least redis.retry_base, \(SettingText.duration(redis.retryBase))"
            )
        }
    }

    private func validateRedisTopology(_ problems: inout ProblemList) {
        guard redis.topology != .single else {
            if !redis.servers.isEmpty { problems.add("redis.servers", #"needs topology = "cluster" or "sharded""#) }
            return
        }
        for (key, list) in [("redis.sentinels", redis.sentinels), ("redis.replicas", redis.replicas)]
        where !list.isEmpty {
            problems.add(key, #"only applies to topology = "single": remove it"#)
        }
        if redis.topology == .sharded {
            if redis.servers.isEmpty { problems.add("redis.servers", "must list the servers besides redis.url") }
            return
        }
        if let url = try? RedisURL(redis.url.text), url.database != 0 {
            problems.add("redis.url", "must use database 0, the only one in Redis Cluster")
        }
        if redis.channelPrefix.contains("{") {
            problems.add("redis.channel_prefix", "must not contain {, which starts a hash tag in Redis Cluster")
        }
    }

    /// Valid but questionable settings of Redis mode.
    var redisWarnings: [String] {
        guard redisEnabled else { return [] }
        var warnings: [String] = []
        if redis.topology == .cluster, redis.servers.isEmpty {
            warnings.append("redis.servers is empty, so a starting node finds the Redis Cluster only through redis.url")
        }
        if (1...2).contains(redis.sentinels.count) {
            warnings.append(
                "redis.sentinels: \(redis.sentinels.count) cannot form a quorum if one fails; list at least 3"
            )
        }
        if redisPubSubEnabled, redis.waitReplicas == 0, namespaces.contains(where: { $0.deliveryClass != .bestEffort })
        {
            warnings.append(
                "backplane = \"redis\": guaranteed rooms are as durable as this Redis's appendonly file and its "
                    + "asynchronous replication; a failover may lose the most recently acknowledged messages "
                    + "(redis.wait_replicas)"
            )
        }
        return warnings
    }
}
