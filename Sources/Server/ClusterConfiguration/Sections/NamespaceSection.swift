import Primitives

extension ClusterConfiguration {
    /// `[[namespace]]`: settings for all rooms whose names begin with a prefix.
    package struct Namespace: Sendable, Equatable {
        package var prefix = "" {
            didSet { prefixBytes = Array(prefix.utf8) }
        }
        /// `prefix` as UTF-8 bytes.
        package private(set) var prefixBytes: [UInt8] = []
        package var deliveryClass = DeliveryClass.guaranteed
        package var storesRedisPublishes = true
        /// True for the namespace with the empty prefix that a file gets if it has none.
        package internal(set) var isImplied = false
        package var priority = Priority.normal
        package var retention = Retention()
        package var messageTTL = Interval.zero
        package var heartbeat = HeartbeatProfile.standard.name
        package var publishRate = 0
        package var publishBurst = 200
        package var clusterConnections = 0
        package var clusterPublishRate = 0
        package var subscribeRoles: [String] = []
        package var publishRoles: [String] = []
        package var sharedCursorRoles: [String] = []
        package var anonymousSubscribe = false
        package var anonymousPublish = false
        package var compression = false
        package var hasDeltas = false
        /// Maximum payload of a publication in bytes, or 0 for `limits.max_size`. Use `maxPublicationBytes` instead.
        package var maxMessageSize = 0
        package var presence = false
        package var joinLeave = false
        package var forcesJoinLeave = false
        package var ackTimeout = Interval.zero
        package var maxAttempts = 5
        package var countsDisconnects = true
        package var deadLetterRoom = ""
        package var presenceData = 0
        package var leaveDelay = Interval.zero
        package var keepsReadMarkers = false
        package var allowsPrefixes = false
        package var reportsMembers = false
        package var countsDeliveries = false
        package var isKeyed = false
        package var keyTTL = Interval.zero
        package var maxKeys = 1_000_000
        package var clientKey = ClientKey.any
        package var coalesces = false
        package var isEditable = false
        package var allowsClientEdits = false
        package var maxFoldedSize = 1 << 20
        package var subscribeURL = ""
        package var subRefreshURL = ""
        package var publishURL = ""
        package var recoveryMode = RecoveryMode.stream
        package var autoCacheRecover = false

        /// The only role of clients without a token.
        package static let anonymousRole = "anonymous"

        package init() {}
        package init(prefix: String) {
            self.prefix = prefix
            prefixBytes = Array(prefix.utf8)
        }

        /// How messages name the namespace.
        package var keyPath: String { "namespace[prefix \(SettingText.quote(prefix))]" }

        /// Maximum payload of a publication in bytes.
        package func maxPublicationBytes(limits: Limits) -> Int {
            maxMessageSize == 0 ? limits.maxSize : maxMessageSize
        }

        /// Whether the room's name begins with the prefix. There may be another namespace with a longer matching
        /// prefix.
        package func governs(_ room: some Collection<UInt8>) -> Bool { room.starts(with: prefixBytes) }
    }

    /// The delivery guarantees of a room. `docs/reference/semantics.md` defines them exactly.
    package enum DeliveryClass: String, CaseIterable, Sendable {
        /// The room's owner puts messages in order. They are not stored.
        case bestEffort = "best_effort"
        /// Messages are acknowledged when a majority has them on disk, and can be replayed.
        case guaranteed
        /// Like `guaranteed`, for rooms whose messages are kept for a long time.
        case retained
    }

    /// What a recovering subscriber receives: all messages that it has missed, or the latest.
    package enum RecoveryMode: String, CaseIterable, Sendable {
        case stream, cache
    }

    /// Which key a client sets or removes in a keyed room.
    package enum ClientKey: String, CaseIterable, Sendable {
        case any
        case clientID = "client_id"
        case userID = "user_id"
    }

    /// Which messages are served first if there is not enough capacity for all.
    package enum Priority: String, CaseIterable, Sendable, Comparable {
        case critical, high, normal, low

        /// 0 is the highest priority.
        package var rank: Int {
            switch self {
            case .critical: 0
            case .high: 1
            case .normal: 2
            case .low: 3
            }
        }

        /// The smaller value is more urgent.
        package static func < (a: Priority, b: Priority) -> Bool { a.rank < b.rank }
    }

    /// How long the messages of a room are kept. They are removed as soon as one of the limits is reached. Zero turns a
    /// limit off.
    package struct Retention: Sendable, Equatable {
        package var time = Interval.seconds(24 * 3600)
        package var count = 100_000
        package var bytes = 64 << 20

        package init() {}
    }

    /// `[heartbeat.<name>]`: how often a connection is checked.
    package struct HeartbeatProfile: Sendable, Equatable {
        package var name: String
        package var pingInterval: Interval
        package var pingTimeout: Interval

        package init(name: String, pingInterval: Interval, pingTimeout: Interval) {
            self.name = name
            self.pingInterval = pingInterval
            self.pingTimeout = pingTimeout
        }

        package static let standard = HeartbeatProfile(
            name: "standard",
            pingInterval: .seconds(15),
            pingTimeout: .seconds(10)
        )
        /// Sorted by name.
        package static let builtIn = [
            HeartbeatProfile(name: "critical", pingInterval: .seconds(5), pingTimeout: .seconds(5)),
            HeartbeatProfile(name: "relaxed", pingInterval: .seconds(20), pingTimeout: .seconds(10)),
            standard,
        ]

        /// Every profile must detect a dead connection within this time.
        package static let longestDetection = Interval.seconds(30)
        /// The maximum time until this profile detects a dead connection.
        package var detection: Interval { pingInterval + pingTimeout }
    }
}

extension Interval {
    /// The sum of two intervals, or the maximum if that is exceeded.
    static func + (a: Interval, b: Interval) -> Interval {
        let (sum, overflow) = a.nanoseconds.addingReportingOverflow(b.nanoseconds)
        return Interval(nanoseconds: overflow ? .max : sum)
    }
}

extension ClusterConfiguration.Namespace {
    static let settings: [Setting<Self>] = records.map(\.reloading)

    private static let records: [Setting<Self>] = [
        .text(
            "prefix",
            \.prefix,
            limit: 255,
            mayBeEmpty: true,
            required: true,
            "Prefix of the room names. The empty prefix covers all rooms that no other namespace matches."
        ),
        .choice(
            "class",
            \.deliveryClass,
            """
            Delivery class (docs/reference/semantics.md). `best_effort`: ordered but not stored, so disconnected \
            subscribers miss messages. `guaranteed`: acknowledged once a majority of replicas has it on disk, and \
            replayed after a reconnect. `retained`: the same, meant for rooms with a long `retention`; the audit log \
            can record who uses them.
            """
        ),
        .boolean(
            "store_redis_publishes",
            \.storesRedisPublishes,
            """
            Store everything that Redis clients publish to these rooms. `false`: a channel that only Redis clients use \
            is plain Pub/Sub, as it is if no namespace matches (docs/redis/connecting.md).
            """
        ),
        .choice("priority", \.priority, "Under overload, higher priorities are sent first, and lower ones are shed."),
        .group(
            "retention",
            \.retention,
            default: ClusterConfiguration.Retention(),
            ClusterConfiguration.Retention.settings
        ),
        .duration(
            "message_ttl",
            \.messageTTL,
            .milliseconds(1)...(.seconds(30 * 86400)),
            zero: "never",
            "Age at which a message is dropped and counted instead of being delivered late."
        ),
        .text(
            "heartbeat",
            \.heartbeat,
            limit: 64,
            """
            Heartbeat profile for connections that subscribe to these rooms. The strictest profile among a \
            connection's rooms applies, and one that is more lenient than `standard` has no effect.
            """
        ),
        .integer(
            "publish_rate",
            \.publishRate,
            0...1_000_000,
            """
            Rate limit: publishes per second to these rooms from one connection. Additional ones get error 111 (HTTP \
            429). For untrusted human users, 100 with a burst of 200 works well. 0: unlimited, which load tests need \
            if they publish tens of thousands per second over one connection.
            """
        ),
        .integer(
            "publish_burst",
            \.publishBurst,
            1...1_000_000,
            "Publishes that a connection may send in a burst before `publish_rate` applies."
        ),
        .integer(
            "cluster_connections",
            \.clusterConnections,
            0...100_000_000,
            "Cluster-wide quota of WebSockets in any of these rooms (docs/operations/quotas.md). 0: unlimited."
        ),
        .integer(
            "cluster_publish_rate",
            \.clusterPublishRate,
            0...1_000_000,
            "Cluster-wide quota of publishes per second to these rooms, over WebSocket and HTTP combined. 0: unlimited."
        ),
        .list(
            "subscribe_roles",
            \.subscribeRoles,
            """
            Roles that may subscribe and read history. Roles come from tokens; clients without one have the role \
            `anonymous`. The role `*` means every user, and an empty list nobody. If `auth.default_access` is \
            `allow`, an empty list means every user, and `*` is an ordinary role.
            """
        ),
        .list("publish_roles", \.publishRoles, "Roles that may publish, with the same rules as `subscribe_roles`."),
        .list(
            "shared_cursor_roles",
            \.sharedCursorRoles,
            """
            Roles that may share a cursor with other users. Empty: nobody, or every reader where \
            `auth.default_access` leaves rooms open.
            """
        ),
        .boolean(
            "anonymous_subscribe",
            \.anonymousSubscribe,
            "Let clients without a token subscribe and read history. Otherwise they get error 103 (HTTP 403)."
        ),
        .boolean(
            "anonymous_publish",
            \.anonymousPublish,
            """
            Let clients without a token publish. Otherwise they get error 103 (HTTP 403), and the HTTP API requires \
            `auth.api_key`. Backends with that key may always publish.
            """
        ),
        .text(
            "subscribe_url",
            \.subscribeURL,
            limit: 4096,
            mayBeEmpty: true,
            """
            URL of a backend that authorizes subscriptions and other reads, like Centrifugo's subscribe proxy \
            (docs/web/backend-hooks.md). Empty: none.
            """
        ),
        .text(
            "sub_refresh_url",
            \.subRefreshURL,
            limit: 4096,
            mayBeEmpty: true,
            """
            URL of a backend that extends expiring subscriptions, like Centrifugo's sub refresh proxy. Empty: clients \
            refresh their own tokens.
            """
        ),
        .text(
            "publish_url",
            \.publishURL,
            limit: 4096,
            mayBeEmpty: true,
            """
            URL of a backend that accepts, changes or rejects each message from a client, like Centrifugo's publish \
            proxy. Empty: none.
            """
        ),
        .choice(
            "force_recovery_mode",
            \.recoveryMode,
            """
            What a recovering subscriber receives: every message that it has missed (`stream`), or only the latest \
            (`cache`).
            """
        ),
        .boolean(
            "auto_cache_recover",
            \.autoCacheRecover,
            "Send the latest message to every new subscriber, even if it does not ask for recovery. Implies `cache`."
        ),
        .boolean(
            "compression",
            \.compression,
            """
            Compress messages (permessage-deflate) for clients that support it, as browsers do. Each message is \
            compressed once for all of them, and longer ones shrink more. `bench encodings` measures the savings \
            and the CPU cost.
            """
        ),
        .boolean(
            "delta",
            \.hasDeltas,
            """
            Send only what has changed since the room's previous message, to SDKs that subscribe with \
            `delta: "fossil"`. Ignored in Redis mode.
            """
        ),
        .size(
            "max_message_size",
            \.maxMessageSize,
            1...(64 << 20),
            zero: "the same as limits.max_size",
            """
            Maximum payload size, up to `limits.max_size`. Larger messages get error 107 (HTTP 413). With 0, Redis \
            clients may publish at least 4 MiB.
            """
        ),
        .boolean(
            "presence",
            \.presence,
            "Let backends and a room's readers query who is in it (docs/web/presence.md). Not available in Redis mode."
        ),
        .boolean(
            "join_leave",
            \.joinLeave,
            "Send join and leave events to subscribers that request them. Not available in Redis mode."
        ),
        .boolean("force_push_join_leave", \.forcesJoinLeave, "With `join_leave`: send the events to all subscribers."),
        .size(
            "presence_data",
            \.presenceData,
            1...(16 << 10),
            zero: "none",
            "With `presence`: maximum size of the data that a member may set, such as a typing indicator."
        ),
        .duration(
            "leave_delay",
            \.leaveDelay,
            .milliseconds(100)...(.seconds(300)),
            zero: "none",
            """
            With `presence` or `join_leave`: list users instead of connections, and keep each for this long after \
            their last connection has left. A few seconds cover a page reload or a node's restart.
            """
        ),
        .boolean(
            "read_markers",
            \.keepsReadMarkers,
            "Keep each user's read marker, and count unread messages (docs/web/sidebar.md). Not in Redis mode."
        ),
        .boolean(
            "prefix_subscriptions",
            \.allowsPrefixes,
            """
            Let clients follow and list all rooms under a prefix that they may read (docs/web/sidebar.md). They then \
            learn those rooms' names. Not available in Redis mode.
            """
        ),
        .boolean("lifecycle", \.reportsMembers, "Publish joins and leaves in these rooms to `lifecycle.room`."),
        .duration(
            "ack_timeout",
            \.ackTimeout,
            .milliseconds(100)...(.seconds(86400)),
            zero: "never",
            """
            Redeliver a message that a consumer has not acknowledged within this time, which doubles with each \
            attempt. With `0s`, it is redelivered only when the consumer subscribes again.
            """
        ),
        .integer(
            "max_attempts",
            \.maxAttempts,
            1...1000,
            "Failed deliveries after which a message goes to `dead_letter_room` and the consumer moves on."
        ),
        .boolean(
            "count_disconnects",
            \.countsDisconnects,
            "Count a failed attempt if a consumer leaves without having acknowledged any message."
        ),
        .text(
            "dead_letter_room",
            \.deadLetterRoom,
            limit: 255,
            mayBeEmpty: true,
            "Stored room that receives messages after their last attempt. Empty: redeliver until acknowledged."
        ),
        .boolean(
            "report",
            \.countsDeliveries,
            "Count delivery outcomes per room, for `POST /api/report`. Not available in Redis mode."
        ),
        .boolean(
            "keyed",
            \.isKeyed,
            """
            Make each room a table that keeps the newest message per row key (docs/web/keyed-rooms.md). Not available \
            in Redis mode.
            """
        ),
        .duration(
            "key_ttl",
            \.keyTTL,
            .milliseconds(100)...(.seconds(3650 * 86400)),
            zero: "never",
            "With `keyed`: remove rows that have not been set for this long."
        ),
        .integer("max_keys", \.maxKeys, 1...10_000_000, "With `keyed`: maximum rows per room."),
        .choice(
            "client_key",
            \.clientKey,
            """
            With `keyed`: which row key a client writes: `any`, its connection's ID (`client_id`) or its user's ID \
            (`user_id`).
            """
        ),
        .boolean(
            "coalesce",
            \.coalesces,
            "With `keyed`: let a lagging subscriber skip changes that later ones have superseded."
        ),
        .boolean(
            "editable",
            \.isEditable,
            """
            Let backends edit, append to and remove messages, and readers ask for them folded (docs/web/editing.md). \
            Redis mode refuses these requests.
            """
        ),
        .boolean("client_edits", \.allowsClientEdits, "With `editable`: let users change the messages they have sent."),
        .size(
            "max_folded_size",
            \.maxFoldedSize,
            1...(16 << 20),
            "With `editable`: maximum payload of a message after an edit or an append."
        ),
    ]
}

extension ClusterConfiguration.Retention {
    static let timeRange = Interval.seconds(1)...Interval.seconds(3650 * 86400)

    static let settings: [Setting<Self>] = [
        .duration(
            "time",
            \.time,
            timeRange,
            zero: "unlimited",
            "Maximum age of a room's messages. Inherited from `log.retention_time` if omitted."
        ),
        .integer(
            "count",
            \.count,
            0...1_000_000_000,
            "Maximum messages per room. 0: unlimited. Inherited from `log.retention_count` if omitted."
        ),
        .size(
            "bytes",
            \.bytes,
            1024...(1 << 44),
            zero: "unlimited",
            "Maximum payload bytes per room. Inherited from `log.retention_bytes` if omitted."
        ),
    ]
}

extension ClusterConfiguration.HeartbeatProfile {
    static let settings: [Setting<Self>] = records.map(\.reloading)

    private static let records: [Setting<Self>] = [
        .duration(
            "ping_interval",
            \.pingInterval,
            .milliseconds(100)...(.seconds(30)),
            "Time between the server's pings."
        ),
        .duration(
            "ping_timeout",
            \.pingTimeout,
            .milliseconds(100)...(.seconds(30)),
            """
            Close a connection whose pong takes longer than this. Together with `ping_interval` it may be at most 30 \
            s, so that no dead connection goes unnoticed for longer.
            """
        ),
    ]
}
