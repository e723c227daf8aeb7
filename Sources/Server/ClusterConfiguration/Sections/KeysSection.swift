import Primitives

extension ClusterConfiguration {
    /// `[keys]`: the keys of Redis clients, which have their own Raft groups.
    package struct Keys: Sendable, Equatable {
        /// Number of Raft groups that share the 16384 hash slots. 0 turns keys off.
        package var partitions = 1
        package var sync = Sync.everysec
        package var ack = Ack.quorum
        /// Maximum memory for the keys of a partition in bytes, or 0 for no limit.
        package var maxMemory = 0
        package var maxMemoryPolicy = Eviction.noeviction
        /// If a node is away for longer than this, commands of its clients that are waiting (BLPOP, XREAD BLOCK) are
        /// cancelled.
        package var waiterLease = Interval.seconds(5)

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
        /// The password for AUTH and HELLO. Empty for none.
        package var password = Secret("")
        package var maxClients = 10_000
        /// Channels `prefix:room` are rooms, and the channel `prefix` is the room for broadcasts. Empty: the name of a
        /// channel is that of its room.
        package var channelPrefix = ""
        /// Maximum number of different patterns in PSUBSCRIBE per event loop.
        package var maxPatterns = 1000
        /// The same for all shards together. 0: only the limit of each shard holds.
        package var maxPatternsPerNode = 0
        /// Maximum bytes of one argument (`proto-max-bulk-len`).
        package var maxBulk = 30 << 20
        /// Maximum bytes of unprocessed input per connection (`client-query-buffer-limit`).
        package var queryBuffer = 64 << 20
        /// Bytes of unread replies above which a connection has to read before its next command runs
        /// (`client-output-buffer-limit normal`).
        package var outputBuffer = 256 << 20
        /// Maximum bytes of unread messages per subscriber. Above that, it is disconnected.
        package var subscriberBuffer = 32 << 20
        /// Connections without input for this time are closed, except those of subscribers. Zero turns this off.
        package var timeout = Interval.zero
        /// The master name of this cluster for Sentinel clients.
        package var sentinelMaster = "mymaster"
        /// This offset is added to `resp_port` for a port on which the node acts as a replica for Sentinel clients. 0
        /// turns it off.
        package var replicaPortOffset = 0
        /// On the cluster ports: whether clients are redirected to the owner of a slot. If false, the node forwards
        /// their commands.
        package var clusterRedirects = true

        package init() {}
    }
}

extension ClusterConfiguration.Keys {
    static let settings: [Setting<Self>] = [
        .integer(
            "partitions",
            \.partitions,
            0...16384,
            "Raft groups that share the 16384 hash slots, a power of two, fixed when the cluster is created. 1: "
                + "commands on several keys and transactions are as atomic as in Redis. 0: no keys, only Pub/Sub."
        ),
        .choice(
            "sync",
            \.sync,
            "always: fsync on a majority before a write is acknowledged. everysec: written on a majority, fsync once a "
                + "second, as Redis with appendfsync everysec. never: when the kernel likes."
        ),
        .choice(
            "ack",
            \.ack,
            "quorum: a write is answered when a majority has it. owner: when the owner has written it, as Redis does; "
                + "what the others do not have yet is lost with the owner. Costs the owner a second state of the keys."
        ),
        .size(
            "max_memory",
            \.maxMemory,
            (1 << 20)...(1 << 44),
            zero: "unlimited",
            isRedisMemory: true,
            "Memory that the keys of each partition may take, as INFO's used_memory counts it; above it "
                + "max_memory_policy acts. Redis's units (100mb, 1gb) are understood too. CONFIG SET maxmemory changes "
                + "it at run time, until the file says something else."
        ),
        .choice(
            "max_memory_policy",
            \.maxMemoryPolicy,
            "noeviction: writes that need memory are refused. allkeys-lru: keys unused for long go first. "
                + "allkeys-lfu: keys that are seldom used. allkeys-random: any. volatile-lru, volatile-lfu, "
                + "volatile-random, volatile-ttl (least time to live first): only of the keys with a time to live."
        ),
        .duration(
            "waiter_lease",
            \.waiterLease,
            .milliseconds(500)...(.seconds(600)),
            "How long a node may be away before the waits of its clients (BLPOP, XREAD BLOCK) are given up."
        ),
    ]
}

extension ClusterConfiguration.RESP {
    static let settings: [Setting<Self>] = [
        .secret(
            "password",
            \.password,
            "What Redis clients say in AUTH or HELLO; empty: none, which a node that listens beyond loopback refuses. "
                + "Better set by VENCEJO_RESP_PASSWORD."
        ),
        .integer("max_clients", \.maxClients, 1...1_000_000, "Connections of Redis clients per node."),
        .text(
            "channel_prefix",
            \.channelPrefix,
            limit: 64,
            mayBeEmpty: true,
            "Redis clients know rooms as channels prefix:room, and gateway.broadcast_room as prefix. Empty: by the "
                + "room's name."
        ),
        .integer(
            "max_patterns_per_node",
            \.maxPatternsPerNode,
            0...1_000_000,
            "Different patterns of PSUBSCRIBE on all shards of a node together; 0: only max_patterns holds."
        ),
        .integer(
            "max_patterns",
            \.maxPatterns,
            1...100_000,
            "Different patterns of PSUBSCRIBE per event loop; every message is matched with all of them."
        ),
        .size("max_bulk", \.maxBulk, 1024...(512 << 20), "One argument of a command, as CONFIG's proto-max-bulk-len."),
        .size("query_buffer", \.queryBuffer, 65536...(1 << 30), "Input that one connection may have waiting."),
        .size(
            "output_buffer",
            \.outputBuffer,
            65536...(4 << 30),
            "Replies that one connection may leave unread before its next command runs. A single reply may be longer."
        ),
        .size(
            "subscriber_buffer",
            \.subscriberBuffer,
            65536...(4 << 30),
            "Messages that one subscriber may leave unread before it is cut off."
        ),
        .duration(
            "timeout",
            \.timeout,
            .seconds(1)...(.seconds(31_536_000)),
            zero: "never",
            "A connection that says nothing for so long is closed; subscribers are not."
        ),
        .text(
            "sentinel_master",
            \.sentinelMaster,
            limit: 64,
            "The name under which Sentinel clients find the cluster."
        ),
        .integer(
            "replica_port_offset",
            \.replicaPortOffset,
            0...65535,
            "Sentinel clients that want a replica are sent to resp_port plus so many, where a node says that it is one "
                + "and takes no writes. 0: to resp_port, where every node is a master, which some clients refuse."
        ),
        .boolean(
            "cluster_redirects",
            \.clusterRedirects,
            "On the cluster ports: true sends a client to the owner of a slot (MOVED), false does its work for it."
        ),
    ]
}
