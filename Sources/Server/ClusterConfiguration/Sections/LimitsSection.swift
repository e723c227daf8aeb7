import Primitives

extension ClusterConfiguration {
    /// `[limits]`: limits for everything that clients or peers can make grow.
    package struct Limits: Sendable, Equatable {
        /// Maximum number of client connections per node.
        package var maxConnections = 50_000
        /// WebSockets per address and per user. 0: any number.
        package var connectionsPerAddress = 0
        package var connectionsPerUser = 0
        /// New WebSockets of a node, and publications of a user at a node, per second. 0: any number.
        package var upgradesPerSecond = 0
        package var publishesPerUser = 0
        /// New WebSockets and publications of an address at a node, per second. 0: any number.
        package var upgradesPerAddress = 0
        package var publishesPerAddress = 0
        /// WebSockets of a user, and publications per second, in the whole cluster. 0: any number.
        package var clusterConnectionsPerUser = 0
        package var clusterPublishesPerUser = 0
        /// If more than this share of them is used, new clients are redirected to nodes with room. 0 turns redirects
        /// off.
        package var redirectAbove = 0.0
        /// Maximum bytes of one message from a client.
        package var maxSize = 64 << 10
        /// Maximum number of unanswered requests per connection.
        package var maxQueue = 64
        /// Maximum bytes of queued output per connection.
        package var writeLimit = 256 << 10
        /// Maximum number of queued outgoing messages per connection.
        package var writeMessages = 4096
        /// SO_SNDBUF of client sockets. 0 uses the kernel's default.
        package var socketSendBuffer = 128 << 10
        /// SO_RCVBUF of client sockets. 0 uses the kernel's default.
        package var socketReceiveBuffer = 0
        package var roomNameBytes = 255
        /// Maximum number of rooms that one connection can subscribe to.
        package var roomsPerConnection = 128
        /// Maximum number of subscriptions of all connections of a node.
        package var subscriptions = 2_000_000
        /// Maximum number of rooms with state per partition.
        package var roomsPerPartition = 65_536
        /// Stored rooms that one user may create in a partition, and named cursors in a room. 0: any number.
        package var roomsPerUser = 0
        package var cursorsPerUser = 0
        /// Bytes of undelivered messages that a room keeps for a webhook, even beyond its retention.
        package var webhookBacklog = 256 << 20
        /// Maximum bytes of the head of an HTTP request.
        package var httpHead = 16 << 10
        /// Maximum bytes of the body of an HTTP request.
        package var httpBody = 1 << 20
        /// Maximum time from accept until the connection is usable.
        package var handshakeTimeout = Interval.seconds(10)
        /// Maximum time without any input from the client, including pongs. Zero turns this off.
        package var idleTimeout = Interval.seconds(300)
        /// Maximum time without progress of a client's outgoing queue.
        package var slowTimeout = Interval.seconds(60)
        /// Maximum time to wait for the client's part of a close.
        package var closeTimeout = Interval.seconds(1)
        /// Maximum number of unacknowledged publications per subscription.
        package var ackWindow = 256
        /// Maximum number of publications in one history or recovery reply.
        package var historyPage = 300
        /// Maximum number of unacknowledged publishes of all clients of a node.
        package var pendingPublishes = 65_536
        /// Maximum bytes of them. 0 follows the node's memory.
        package var pendingBytes = 0
        /// Maximum number of producers that are remembered per room.
        package var producersPerRoom = 1024
        /// How long the message ids of producers are remembered.
        package var idempotencyWindow = Interval.seconds(300)
        /// Maximum number of message ids that are remembered per room.
        package var idempotencyEntries = 10_000

        package init() {}
    }
}

extension ClusterConfiguration.Limits {
    static let settings: [Setting<Self>] = [
        .integer(
            "max_connections",
            \.maxConnections,
            1...10_000_000,
            "Client connections per node; one more is refused."
        ),
        .integer(
            "connections_per_address",
            \.connectionsPerAddress,
            0...1_000_000,
            "WebSockets of one IPv4 address, or of one IPv6 network (/64), per node; 0: any number. Behind proxies, "
                + "name them in gateway.trusted_proxies."
        ),
        .integer(
            "connections_per_user",
            \.connectionsPerUser,
            0...1_000_000,
            "WebSockets of one user per node; 0: any number."
        ),
        .integer(
            "upgrades_per_second",
            \.upgradesPerSecond,
            0...1_000_000,
            "New WebSockets per second and node; further clients are told to come back later; 0: any number."
        ),
        .integer(
            "publishes_per_user",
            \.publishesPerUser,
            0...1_000_000,
            "Publications of one user per second and node, from all connections together; 0: any number."
        ),
        .integer(
            "upgrades_per_address",
            \.upgradesPerAddress,
            0...1_000_000,
            "New WebSockets of one address per second and node; 0: any number."
        ),
        .integer(
            "publishes_per_address",
            \.publishesPerAddress,
            0...1_000_000,
            "Publications of one address per second and node, without those with the API key; 0: any number."
        ),
        .integer(
            "cluster_connections_per_user",
            \.clusterConnectionsPerUser,
            0...1_000_000,
            "WebSockets of one user in the whole cluster; 0: any number."
        ),
        .integer(
            "cluster_publishes_per_user",
            \.clusterPublishesPerUser,
            0...1_000_000,
            "Publications of one user per second in the whole cluster; 0: any number."
        ),
        .number(
            "redirect_above",
            \.redirectAbove,
            0...1,
            "Part of max_connections from which on new clients are sent to nodes with room, as far as other nodes' "
                + "loads are known; 1: when max_connections are there; 0: nobody is sent elsewhere."
        ),
        .size(
            "max_size",
            \.maxSize,
            128...(64 << 20),
            "Largest inbound client message; a larger one closes with 1009."
        ),
        .integer(
            "max_queue",
            \.maxQueue,
            1...65536,
            "Requests of one connection that wait for their answer; beyond it reading stops and TCP pushes back."
        ),
        .size(
            "write_limit",
            \.writeLimit,
            (4 << 10)...(1 << 30),
            "Outbound bytes waiting per connection, beyond the kernel's buffer; at least twice max_size."
        ),
        .integer("write_messages", \.writeMessages, 1...1_000_000, "Outbound messages waiting per connection."),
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
        .integer("room_name_bytes", \.roomNameBytes, 1...255, "Longest room name in UTF-8 bytes."),
        .integer(
            "rooms_per_connection",
            \.roomsPerConnection,
            1...65536,
            "Rooms that one connection may subscribe to."
        ),
        .integer("subscriptions", \.subscriptions, 1...100_000_000, "Subscriptions of all connections of a node."),
        .integer(
            "rooms_per_partition",
            \.roomsPerPartition,
            16...10_000_000,
            "Rooms with state in one partition; beyond it a publish to a new room is refused."
        ),
        .integer(
            "rooms_per_user",
            \.roomsPerUser,
            0...10_000_000,
            "Stored rooms that one user may create in one partition; 0: any number."
        ),
        .integer(
            "cursors_per_user",
            \.cursorsPerUser,
            0...10_000,
            "Named cursors that one user may create in one room; 0: any number."
        ),
        .size(
            "webhook_backlog",
            \.webhookBacklog,
            (4 << 10)...(1 << 40),
            zero: "only what retention keeps",
            "Undelivered messages that a room keeps for a webhook, even beyond its retention."
        ),
        .size("http_head", \.httpHead, 1024...(1 << 20), "Head of an HTTP request; a larger one gets 431."),
        .size("http_body", \.httpBody, 1024...(64 << 20), "Body of an HTTP request; a larger one gets 413."),
        .duration(
            "handshake_timeout",
            \.handshakeTimeout,
            .milliseconds(100)...(.seconds(300)),
            "From accept to a usable connection; a slower one is closed."
        ),
        .duration(
            "idle_timeout",
            \.idleTimeout,
            .milliseconds(500)...(.seconds(86400)),
            zero: "never",
            "A connection that sends nothing, pongs included, is closed: an HTTP connection between two "
                + "requests, and a "
                + "WebSocket as a last resort behind its heartbeat; longer than every heartbeat profile's interval and "
                + "timeout together."
        ),
        .duration(
            "slow_timeout",
            \.slowTimeout,
            .milliseconds(100)...(.seconds(3600)),
            "A client that takes nothing while messages wait for it is closed after this, with code 3008."
        ),
        .duration(
            "close_timeout",
            \.closeTimeout,
            .milliseconds(100)...(.seconds(60)),
            "A client that does not answer a close is cut off after this."
        ),
        .integer(
            "ack_window",
            \.ackWindow,
            1...65536,
            "Unacknowledged publications per subscription of a guaranteed room."
        ),
        .integer("history_page", \.historyPage, 1...10_000, "Publications in one history or recovery reply."),
        .integer(
            "pending_publishes",
            \.pendingPublishes,
            1...10_000_000,
            "Publishes of a whole node that wait for their acknowledgement; beyond it a publish is refused for now."
        ),
        .size(
            "pending_bytes",
            \.pendingBytes,
            (1 << 20)...(1 << 36),
            zero: "a sixteenth of the node's memory, at most 1 GiB",
            "Bytes of these publishes. Clients are read more slowly long before it is reached."
        ),
        .integer("producers_per_room", \.producersPerRoom, 1...1_000_000, "Idempotent producers remembered per room."),
        .duration(
            "idempotency_window",
            \.idempotencyWindow,
            .seconds(1)...(.seconds(7 * 86400)),
            "How long a message id is remembered, so that a repeated publish takes effect once."
        ),
        .integer("idempotency_entries", \.idempotencyEntries, 1...10_000_000, "Message ids remembered per room."),
    ]
}
