import Primitives

extension ClusterConfiguration {
    /// `[[namespace]]`: settings for all rooms whose names begin with a prefix.
    package struct Namespace: Sendable, Equatable {
        /// Empty for the default settings.
        package var prefix = "" {
            didSet { prefixBytes = Array(prefix.utf8) }
        }
        /// `prefix` as UTF-8 bytes.
        package private(set) var prefixBytes: [UInt8] = []
        package var deliveryClass = DeliveryClass.guaranteed
        package var priority = Priority.normal
        /// The retention of each room. Ignored for best effort.
        package var retention = Retention()
        /// Messages that are older than this are not delivered. Zero turns this off.
        package var messageTTL = Interval.zero
        /// The name of an existing heartbeat profile.
        package var heartbeat = HeartbeatProfile.standard.name
        /// Maximum publications per second and connection. 0 for no limit.
        package var publishRate = 0
        /// Maximum number of publications in a burst.
        package var publishBurst = 200
        /// WebSockets in these rooms, and publications to them per second, in the whole cluster. 0 for no limit.
        package var clusterConnections = 0
        package var clusterPublishRate = 0
        /// Roles that may subscribe. If it is empty, `auth.default_access` decides.
        package var subscribeRoles: [String] = []
        /// Roles that may publish. If it is empty, `auth.default_access` decides.
        package var publishRoles: [String] = []
        /// Roles that may use shared cursors.
        package var sharedCursorRoles: [String] = []
        /// Whether clients without a token may subscribe.
        package var anonymousSubscribe = false
        /// Whether clients without a token may publish.
        package var anonymousPublish = false
        /// Whether publications are compressed (permessage-deflate) for clients that support it.
        package var compression = false
        /// Maximum payload of a publication in bytes, or 0 for `limits.max_size`. Use `maxPublicationBytes` instead.
        package var maxMessageSize = 0
        /// Whether clients and backends can ask who is in a room.
        package var presence = false
        /// Whether subscribers that ask for it are told who joins and leaves.
        package var joinLeave = false
        /// Whether all subscribers are told.
        package var forcesJoinLeave = false
        /// How long a consumer has to acknowledge a message before it gets it again. Zero turns this off.
        package var ackTimeout = Interval.zero
        /// How often a consumer gets a message before it goes to `deadLetterRoom`.
        package var maxAttempts = 5
        /// Empty: a message comes again until it is acknowledged.
        package var deadLetterRoom = ""
        /// The most bytes that a member may say of itself.
        package var presenceData = 0
        /// Whether the lifecycle room is told who joins and leaves.
        package var reportsMembers = false
        package var countsDeliveries = false
        /// Whether the rooms are tables.
        package var isKeyed = false
        /// Zero: keys stay until they are removed.
        package var keyTTL = Interval.zero
        package var maxKeys = 1_000_000
        package var clientKey = ClientKey.any
        package var coalesces = false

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
    static let settings: [Setting<Self>] = [
        .text(
            "prefix",
            \.prefix,
            limit: 255,
            mayBeEmpty: true,
            required: true,
            "Rooms whose name begins so; the longest prefix wins; empty: the default."
        ),
        .choice(
            "class",
            \.deliveryClass,
            "best_effort: ordered, not stored. guaranteed: acknowledged when a majority has it on disk, replayed. "
                + "retained: as guaranteed, for rooms whose own retention keeps them long."
        ),
        .choice("priority", \.priority, "Who goes first under load; each priority has queues of its own."),
        .group(
            "retention",
            \.retention,
            default: ClusterConfiguration.Retention(),
            ClusterConfiguration.Retention.settings,
            "How long publications stay readable; refused for best_effort."
        ),
        .duration(
            "message_ttl",
            \.messageTTL,
            .milliseconds(1)...(.seconds(30 * 86400)),
            zero: "never",
            "Age beyond which a publication is dropped and counted instead of being delivered late."
        ),
        .text(
            "heartbeat",
            \.heartbeat,
            limit: 64,
            "Heartbeat profile of connections that subscribe here, where it is tighter than the profile standard and "
                + "those of their other rooms."
        ),
        .integer(
            "publish_rate",
            \.publishRate,
            0...1_000_000,
            "Publications per second and connection into these rooms; more are refused. 0: unlimited."
        ),
        .integer("publish_burst", \.publishBurst, 1...1_000_000, "Publications that one connection may send at once."),
        .integer(
            "cluster_connections",
            \.clusterConnections,
            0...100_000_000,
            "WebSockets that are in any of these rooms, in the whole cluster. 0: unlimited."
        ),
        .integer(
            "cluster_publish_rate",
            \.clusterPublishRate,
            0...1_000_000,
            "Publications per second to these rooms by WebSocket and HTTP, in the whole cluster. 0: unlimited."
        ),
        .list(
            "subscribe_roles",
            \.subscribeRoles,
            "Roles that may subscribe and read history; empty: see auth.default_access. A client without a token has "
                + "the role \"anonymous\"."
        ),
        .list("publish_roles", \.publishRoles, "Roles that may publish; empty: see auth.default_access."),
        .list(
            "shared_cursor_roles",
            \.sharedCursorRoles,
            "Roles that may use a cursor together with other users; empty: see auth.default_access."
        ),
        .boolean(
            "anonymous_subscribe",
            \.anonymousSubscribe,
            "Clients without a token may subscribe and read history."
        ),
        .boolean(
            "anonymous_publish",
            \.anonymousPublish,
            "Clients without a token may publish; the server API needs auth.api_key otherwise."
        ),
        .boolean(
            "compression",
            \.compression,
            "Publications go compressed (permessage-deflate) to the clients that offer it, as browsers do."
        ),
        .size(
            "max_message_size",
            \.maxMessageSize,
            1...(64 << 20),
            zero: "the same as limits.max_size",
            "Largest payload of a publication; at most limits.max_size."
        ),
        .boolean("presence", \.presence, "Whoever may read a room can ask who is in it. Not in Redis mode."),
        .boolean(
            "join_leave",
            \.joinLeave,
            "Subscribers that ask for it are told who joins and leaves a room. Not in Redis mode."
        ),
        .boolean("force_push_join_leave", \.forcesJoinLeave, "With join_leave: all subscribers are told."),
        .size(
            "presence_data",
            \.presenceData,
            1...(16 << 10),
            zero: "none",
            "With presence: the most that a member may say of itself, such as that it is typing."
        ),
        .boolean("lifecycle", \.reportsMembers, "lifecycle.room is told who joins and leaves these rooms."),
        .duration(
            "ack_timeout",
            \.ackTimeout,
            .milliseconds(100)...(.seconds(86400)),
            zero: "never",
            "A consumer gets a message again that it has not acknowledged in this time, which doubles with each "
                + "attempt."
        ),
        .integer(
            "max_attempts",
            \.maxAttempts,
            1...1000,
            "Deliveries of a message before it goes to dead_letter_room."
        ),
        .text(
            "dead_letter_room",
            \.deadLetterRoom,
            limit: 255,
            mayBeEmpty: true,
            "Stored room that gets a message after its last attempt; empty: it comes again until it is acknowledged."
        ),
        .boolean("report", \.countsDeliveries, "Nodes count for each room what becomes of its messages."),
        .boolean("keyed", \.isKeyed, "The rooms are tables: each keeps the newest publication of each key."),
        .duration(
            "key_ttl",
            \.keyTTL,
            .milliseconds(100)...(.seconds(3650 * 86400)),
            zero: "never",
            "With keyed: a key is removed when it has not been set for this time."
        ),
        .integer("max_keys", \.maxKeys, 1...10_000_000, "With keyed: the most keys of a room."),
        .choice(
            "client_key",
            \.clientKey,
            "With keyed: a client sets any key, that of its connection, or that of its user."
        ),
        .boolean("coalesce", \.coalesces, "With keyed: a subscriber that is behind skips changes that are replaced."),
    ]
}

extension ClusterConfiguration.Retention {
    static let timeRange = Interval.seconds(1)...Interval.seconds(3650 * 86400)

    static let settings: [Setting<Self>] = [
        .duration("time", \.time, timeRange, zero: "unlimited", "Age of the oldest; default: log.retention_time."),
        .integer("count", \.count, 0...1_000_000_000, "Per room; 0: unlimited; default: log.retention_count."),
        .size(
            "bytes",
            \.bytes,
            1024...(1 << 44),
            zero: "unlimited",
            "Payload bytes per room; default: log.retention_bytes."
        ),
    ]
}

extension ClusterConfiguration.HeartbeatProfile {
    static let settings: [Setting<Self>] = [
        .duration(
            "ping_interval",
            \.pingInterval,
            .milliseconds(100)...(.seconds(30)),
            "Time between two pings of the server."
        ),
        .duration(
            "ping_timeout",
            \.pingTimeout,
            .milliseconds(100)...(.seconds(30)),
            "A connection whose pong takes longer is closed. Together with ping_interval at most 30s."
        ),
    ]
}
