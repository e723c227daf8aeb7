import Primitives

extension ClusterConfiguration {
    /// `[keys]`: the keys of Redis clients, which have their own Raft groups.
    package struct Keys: Sendable, Equatable {
        package var partitions = 1
        package var sync = Sync.everysec
        package var ack = Ack.quorum
        package var maxMemory = 0
        package var maxMemoryPolicy = Eviction.noeviction
        package var waiterLease = Interval.seconds(5)
        package var replicaReadLag = Interval.zero
        package var scriptInstructions = 1_000_000_000

        package init() {}

        /// Who must have stored a write before it is answered.
        package enum Ack: String, CaseIterable, Sendable {
            case quorum
            case owner
        }

        /// Which keys are removed first if memory is short.
        package enum Eviction: String, CaseIterable, Sendable {
            case noeviction
            case allkeysLRU = "allkeys-lru"
            case allkeysLFU = "allkeys-lfu"
            case allkeysRandom = "allkeys-random"
            case volatileLRU = "volatile-lru"
            case volatileLFU = "volatile-lfu"
            case volatileRandom = "volatile-random"
            case volatileTTL = "volatile-ttl"
        }
    }

    /// `[resp]`: connections of Redis clients.
    package struct RESP: Sendable, Equatable {
        package var password = Secret("")
        package var maxClients = 10_000
        package var channelPrefix = ""
        package var maxPatterns = 1000
        package var maxPatternsPerNode = 0
        package var maxBulk = 30 << 20
        package var queryBuffer = 64 << 20
        package var outputBuffer = 256 << 20
        package var subscriberBuffer = 32 << 20
        package var timeout = Interval.zero
        package var sentinelMaster = "mymaster"
        package var replicaPortOffset = 0
        package var clusterRedirects = true
        package var socketMode = "600"
        package var announce: [AnnouncedAddress] = []

        /// Nil if `socketMode` is invalid.
        package var socketPermissions: UInt32? { UInt32(socketMode, radix: 8).flatMap { $0 <= 0o777 ? $0 : nil } }

        package init() {}
    }
}

extension ClusterConfiguration.Keys {
    static let settings: [Setting<Self>] = [
        .integer(
            "partitions",
            \.partitions,
            0...16384,
            """
            Number of partitions that share the 16384 hash slots evenly. Once the cluster exists, \
            only `vencejo restore --change-key-partitions` changes it. With 1, transactions and multi-key commands are \
            atomic, as in Redis. With more, their keys must be in the same slot. 0: no keys, only Pub/Sub.
            """
        ),
        .choice(
            "sync",
            \.sync,
            """
            When writes are synced to disk. `always`: on a majority, before they are acknowledged. `everysec`: once a \
            second, like `appendfsync everysec` in Redis; writes are lost only if a majority loses power within that \
            second. `never`: when the kernel decides.
            """
        ),
        .choice(
            "ack",
            \.ack,
            """
            When a write is acknowledged. `quorum`: once a majority of replicas has it. `owner`: once the owner has \
            written it, as in Redis. That is faster on slow networks, but the owner keeps a second copy of the keys in \
            memory, and unreplicated writes are lost if it fails.
            """
        ),
        .size(
            "max_memory",
            \.maxMemory,
            (1 << 20)...(1 << 44),
            zero: "unlimited",
            isRedisMemory: true,
            """
            Memory limit for the keys of each partition, as estimated by `used_memory` in `INFO`. Also accepts Redis \
            units such as `100mb` and `1gb`. `CONFIG SET` overrides this and `max_memory_policy` on all nodes, until \
            the value changes in a majority of their files.
            """
        ),
        .choice(
            "max_memory_policy",
            \.maxMemoryPolicy,
            """
            What happens at `max_memory`. `noeviction` rejects writes that need memory. The others evict the keys that \
            are least recently used (`lru`), least frequently used (`lfu`), `random` or closest to expiry (`ttl`), \
            from all keys (`allkeys`) or from those with a time to live (`volatile`). Rooms are never evicted.
            """
        ),
        .integer(
            "script_instructions",
            \.scriptInstructions,
            1_000_000...20_000_000_000,
            """
            Instructions after which a Lua script or function fails. A script may use 128 MiB of memory per billion, \
            and at least 128 MiB. BullMQ's `drain()` needs about 1.5 billion for a million jobs.
            """
        ),
        .duration(
            "replica_read_lag",
            \.replicaReadLag,
            .milliseconds(10)...(.seconds(10)),
            zero: "only the owner answers reads",
            "Lets a node answer reads from its own replica while that is at most this far behind the owner."
        ),
        .duration(
            "waiter_lease",
            \.waiterLease,
            .milliseconds(500)...(.seconds(600)),
            """
            How long a node may be unreachable before its clients' blocked commands (`BLPOP`, `XREAD BLOCK`) are \
            cancelled.
            """
        ),
    ]
}

extension ClusterConfiguration.RESP {
    static let settings: [Setting<Self>] = [
        .secret(
            "password",
            \.password,
            """
            Password for `AUTH` and `HELLO`. If it is empty, a node that listens beyond loopback refuses to start with \
            a `resp_port`, and its other Redis ports only serve users created with `ACL SETUSER`. Prefer setting \
            `VENCEJO_RESP_PASSWORD`.
            """
        ),
        .integer("max_clients", \.maxClients, 1...1_000_000, "Maximum Redis connections per node."),
        .text(
            "channel_prefix",
            \.channelPrefix,
            limit: 64,
            mayBeEmpty: true,
            """
            Maps rooms to Redis channels. With `app`, the room `lobby` is the channel `app:lobby`, \
            `gateway.broadcast_room` is the channel `app`, and all other channels are visible to Redis clients only. \
            Empty: a room and its channel have the same name. Use the same value on all nodes.
            """
        ),
        .integer(
            "max_patterns_per_node",
            \.maxPatternsPerNode,
            0...1_000_000,
            "Maximum distinct `PSUBSCRIBE` patterns across all shards of a node. 0: only `max_patterns` applies."
        ),
        .integer(
            "max_patterns",
            \.maxPatterns,
            1...100_000,
            "Maximum distinct `PSUBSCRIBE` patterns per shard. Every message is matched against all of them."
        ),
        .size(
            "max_bulk",
            \.maxBulk,
            1024...(512 << 20),
            "Maximum size of a command argument, like `proto-max-bulk-len` in Redis."
        ),
        .size(
            "query_buffer",
            \.queryBuffer,
            65536...(1 << 30),
            "Maximum unprocessed input per connection, like `client-query-buffer-limit` in Redis."
        ),
        .size(
            "output_buffer",
            \.outputBuffer,
            65536...(4 << 30),
            """
            Unread replies per connection, like `client-output-buffer-limit normal` in Redis. Above this, the next \
            command waits for the client to read, and after a minute without reading the connection is closed. A \
            single reply may be larger.
            """
        ),
        .size(
            "subscriber_buffer",
            \.subscriberBuffer,
            65536...(4 << 30),
            "Unread messages at which a subscriber is disconnected."
        ),
        .duration(
            "timeout",
            \.timeout,
            .seconds(1)...(.seconds(31_536_000)),
            zero: "never",
            "Close connections that send no command for this long, except subscribers."
        ),
        .text("sentinel_master", \.sentinelMaster, limit: 64, "Master name that Sentinel clients ask for."),
        .integer(
            "replica_port_offset",
            \.replicaPortOffset,
            0...65535,
            """
            For Sentinel clients that ask for a replica and reject a master, such as ioredis and redis-rb: each node \
            also listens on `resp_port` plus this offset, where it acts as a read-only replica. 0: such clients are \
            sent to `resp_port`, where every node is a master.
            """
        ),
        .text("socket_mode", \.socketMode, limit: 4, "Permissions of each node's `resp_socket`, in octal."),
        .boolean(
            "cluster_redirects",
            \.clusterRedirects,
            """
            How `cluster_port` handles keys that another node owns. `true`: redirect the client with `MOVED`. `false`: \
            forward the command.
            """
        ),
        .announce,
    ]
}
