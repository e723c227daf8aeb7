import Primitives

extension ClusterConfiguration {
    /// `[limits]`: limits for everything that clients or peers can make grow.
    package struct Limits: Sendable, Equatable {
        package var maxConnections = 50_000
        package var connectionsPerAddress = 0
        package var connectionsPerUser = 0
        package var upgradesPerSecond = 0
        package var publishesPerUser = 0
        package var upgradesPerAddress = 0
        package var publishesPerAddress = 0
        package var clusterConnectionsPerUser = 0
        package var clusterPublishesPerUser = 0
        package var redirectAbove = 0.0
        package var reservedShare = 0.0
        package var reservedRoles: [String] = []
        package var maxSize = 64 << 10
        package var maxQueue = 64
        package var writeLimit = 256 << 10
        package var writeMessages = 4096
        package var socketSendBuffer = 128 << 10
        package var socketReceiveBuffer = 0
        package var compressionWindowBits = 15
        package var compressionMemoryLevel = 8
        package var roomNameBytes = 255
        package var roomsPerConnection = 1024
        package var subscriptions = 2_000_000
        package var roomsPerPartition = 65_536
        package var roomsPerUser = 0
        package var cursorsPerUser = 0
        package var webhookBacklog = 256 << 20
        package var httpHead = 16 << 10
        package var httpBody = 1 << 20
        package var handshakeTimeout = Interval.seconds(10)
        package var idleTimeout = Interval.seconds(300)
        package var slowTimeout = Interval.seconds(60)
        package var closeTimeout = Interval.seconds(1)
        package var ackWindow = 256
        package var historyPage = 300
        package var pendingPublishes = 65_536
        package var pendingBytes = 0
        package var overloadDelay = Interval.zero
        package var producersPerRoom = 1024
        package var idempotencyWindow = Interval.seconds(300)
        package var idempotencyMemory = 256 << 20

        package init() {}
    }
}

extension ClusterConfiguration.Limits {
    static let settings: [Setting<Self>] = [
        .integer(
            "max_connections",
            \.maxConnections,
            1...10_000_000,
            """
            Maximum client connections per node. Additional ones are rejected with a reason. The node raises its \
            open-file limit to match, as far as the system allows.
            """
        ),
        .integer(
            "connections_per_address",
            \.connectionsPerAddress,
            0...1_000_000,
            """
            Maximum WebSockets per IPv4 address or IPv6 /64 network, on each node. Additional ones get HTTP 429. \
            Behind proxies, list them in `gateway.trusted_proxies`. 0: unlimited.
            """
        ),
        .integer(
            "connections_per_user",
            \.connectionsPerUser,
            0...1_000_000,
            """
            Maximum WebSockets per user, on each node. Additional ones get HTTP 429, or close code 3013 if the user is \
            identified after the upgrade. 0: unlimited.
            """
        ),
        .integer(
            "upgrades_per_second",
            \.upgradesPerSecond,
            0...1_000_000,
            """
            Rate limit for new WebSockets on each node. When thousands of clients reconnect together, the excess get \
            HTTP 503 and retry. 0: unlimited.
            """
        ).reloading,
        .integer(
            "publishes_per_user",
            \.publishesPerUser,
            0...1_000_000,
            "Rate limit on each node: publishes per second by one user, across all connections. 0: unlimited."
        ).reloading,
        .integer(
            "upgrades_per_address",
            \.upgradesPerAddress,
            0...1_000_000,
            "Rate limit on each node: new WebSockets per second from one address. 0: unlimited."
        ).reloading,
        .integer(
            "publishes_per_address",
            \.publishesPerAddress,
            0...1_000_000,
            """
            Rate limit on each node: WebSocket and HTTP publishes per second from one address. Backends with the API \
            key are exempt. 0: unlimited.
            """
        ).reloading,
        .integer(
            "cluster_connections_per_user",
            \.clusterConnectionsPerUser,
            0...1_000_000,
            "Cluster-wide quota of WebSockets per user (docs/operations/quotas.md). 0: unlimited."
        ),
        .integer(
            "cluster_publishes_per_user",
            \.clusterPublishesPerUser,
            0...1_000_000,
            "Cluster-wide quota of publishes per second for each user. 0: unlimited."
        ),
        .number(
            "redirect_above",
            \.redirectAbove,
            0...1,
            """
            Fraction of `max_connections` above which a node redirects new clients to nodes that it knows to be less \
            loaded (HTTP 307, or close code 3011 for Centrifugo SDKs). 1.0: only when full. 0.0: never. Use 0.0 behind \
            a load balancer: a full node then returns 503, and clients never see node addresses.
            """
        ),
        .number(
            "reserved_share",
            \.reservedShare,
            0...1,
            "Fraction of `max_connections` that is kept free for clients with one of the `reserved_roles`."
        ),
        .list("reserved_roles", \.reservedRoles, "Roles of the clients that may still connect to a nearly full node."),
        .size(
            "max_size",
            \.maxSize,
            128...(64 << 20),
            """
            Maximum size of a message from a client, or of each command in a frame. A larger one closes a WebSocket \
            with code 1009, and is rejected by the HTTP API. Redis clients may publish 4 MiB regardless of this \
            setting. JSON is measured as received: some libraries escape each Cyrillic letter as six bytes, such as \
            `\\u0436`.
            """
        ).reloading,
        .integer(
            "max_queue",
            \.maxQueue,
            1...65536,
            """
            Maximum requests in flight per connection. Beyond that, the node stops reading, and TCP applies \
            backpressure.
            """
        ),
        .size(
            "write_limit",
            \.writeLimit,
            (4 << 10)...(1 << 30),
            "Maximum output queued per connection, on top of the kernel's buffer. At least twice `max_size`."
        ),
        .integer("write_messages", \.writeMessages, 1...1_000_000, "Maximum outgoing messages queued per connection."),
        .size(
            "socket_send_buffer",
            \.socketSendBuffer,
            (4 << 10)...(64 << 20),
            zero: "the kernel's choice, which grows to megabytes",
            "Kernel send buffer of a client socket (SO_SNDBUF)."
        ),
        .size(
            "socket_receive_buffer",
            \.socketReceiveBuffer,
            (4 << 10)...(64 << 20),
            zero: "the kernel's choice",
            "Kernel receive buffer of a client socket (SO_RCVBUF)."
        ),
        .integer(
            "compression_window_bits",
            \.compressionWindowBits,
            9...15,
            "Window for compressing WebSocket messages, as a power of two. A client may negotiate a smaller one."
        ),
        .integer(
            "compression_memory_level",
            \.compressionMemoryLevel,
            1...9,
            "zlib's `memLevel` for compressing WebSocket messages. The memory is per shard, not per connection."
        ),
        .integer("room_name_bytes", \.roomNameBytes, 1...255, "Maximum length of a room name, in UTF-8 bytes."),
        .integer(
            "rooms_per_connection",
            \.roomsPerConnection,
            1...65536,
            """
            Maximum rooms that a connection may subscribe to. Its token, the connect hook and the HTTP API may add as \
            many again. The broadcast room and the personal room do not count.
            """
        ).reloading,
        .integer(
            "subscriptions",
            \.subscriptions,
            1...100_000_000,
            "Maximum subscriptions per node, across all connections."
        ),
        .integer(
            "rooms_per_partition",
            \.roomsPerPartition,
            16...10_000_000,
            """
            Maximum rooms in use per partition: those with messages, subscribers, idempotency keys, producers, named \
            cursors or rows. Beyond that, publishes to new rooms are rejected. Unused rooms make way for new ones.
            """
        ),
        .integer(
            "rooms_per_user",
            \.roomsPerUser,
            0...10_000_000,
            """
            Maximum stored rooms that a user may create in one partition. All clients without a token count as one \
            user; backends and Redis clients are exempt. 0: unlimited.
            """
        ),
        .integer(
            "cursors_per_user",
            \.cursorsPerUser,
            0...10_000,
            """
            Maximum named cursors that a user may create in one room. Users are counted as for `rooms_per_user`. 0: \
            unlimited.
            """
        ),
        .size(
            "webhook_backlog",
            \.webhookBacklog,
            (4 << 10)...(1 << 40),
            zero: "only what retention keeps",
            "Undelivered messages that a room keeps for a webhook, even beyond its retention."
        ),
        .size(
            "http_head",
            \.httpHead,
            1024...(1 << 20),
            """
            Maximum size of an HTTP request's line and headers, apart from a web client's rooms, positions and token. \
            Larger requests get HTTP 431.
            """
        ),
        .size(
            "http_body",
            \.httpBody,
            1024...(64 << 20),
            "Maximum size of an HTTP request body. Larger requests get HTTP 413."
        ),
        .duration(
            "handshake_timeout",
            \.handshakeTimeout,
            .milliseconds(100)...(.seconds(300)),
            "Close connections that are not usable this long after being accepted."
        ),
        .duration(
            "idle_timeout",
            \.idleTimeout,
            .milliseconds(500)...(.seconds(86400)),
            zero: "never",
            """
            Close connections that send nothing, not even a pong, for this long. Applies to HTTP connections between \
            requests, and to WebSockets as a fallback for heartbeats. Must exceed `ping_interval` + `ping_timeout` of \
            every heartbeat profile.
            """
        ),
        .duration(
            "slow_timeout",
            \.slowTimeout,
            .milliseconds(100)...(.seconds(3600)),
            "Close a client with code 3008 if it has messages queued and reads nothing for this long."
        ),
        .duration(
            "close_timeout",
            \.closeTimeout,
            .milliseconds(100)...(.seconds(60)),
            "How long a client has to answer a WebSocket close frame before it is disconnected."
        ),
        .integer(
            "ack_window",
            \.ackWindow,
            1...65536,
            "Maximum unacknowledged messages for each subscription that uses acknowledgements."
        ),
        .integer("history_page", \.historyPage, 1...10_000, "Maximum messages in one history or recovery reply."),
        .integer(
            "pending_publishes",
            \.pendingPublishes,
            1...10_000_000,
            "Maximum publishes awaiting acknowledgement per node. Additional ones get a temporary error."
        ),
        .size(
            "pending_bytes",
            \.pendingBytes,
            (1 << 20)...(1 << 36),
            zero: "a sixteenth of the node's memory, at most 1 GiB",
            "Maximum total size of a node's pending publishes. Backpressure slows clients down long before this."
        ),
        .duration(
            "overload_delay",
            \.overloadDelay,
            .milliseconds(1)...(.seconds(10)),
            zero: "never",
            """
            Shed load, lowest priority first, when messages keep waiting this long in queues. It has no effect if all \
            namespaces have the same `priority`. Keep it above twice the latency of a publish in an idle cluster.
            """
        ),
        .integer(
            "producers_per_room",
            \.producersPerRoom,
            1...1_000_000,
            "Producers that each room remembers in order to deduplicate retries."
        ),
        .duration(
            "idempotency_window",
            \.idempotencyWindow,
            .seconds(1)...(.seconds(7 * 86400)),
            "How long a room remembers an idempotency key, so that a retried publish takes effect only once."
        ),
        .size(
            "idempotency_memory",
            \.idempotencyMemory,
            (64 << 10)...(2 << 30),
            """
            Memory for the idempotency keys of backends in each partition, and as much for those of clients. A key \
            counts as its length plus 64 bytes. Beyond the limit, publishes with new keys get a temporary error.
            """
        ),
    ]
}
