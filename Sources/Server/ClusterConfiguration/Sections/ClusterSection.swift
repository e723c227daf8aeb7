import Primitives
import TOML

extension ClusterConfiguration {
    /// `[cluster]`: settings that all nodes must agree on.
    package struct Cluster: Sendable, Equatable {
        package var name = "vencejo"
        package var id = ""
        /// The value in the file. The actual mode is `ClusterConfiguration.mode`.
        package var mode = Mode.cluster
        package var backplane = Backplane.cluster
        package var partitions = 64
        /// The number of replicas of each partition in cluster mode. Use `ClusterConfiguration.replicationFactor`
        /// instead.
        package var replicationFactor = 3
        package var secret = Secret(Cluster.sampleSecret)
        package var secondarySecret = Secret("")
        package var threads = ThreadCount.automatic
        package var ioUring = true
        package var busyPolling = true
        package var replaceAfter = Interval.seconds(600)
        package var parallelSyncs = 1
        package var parallelSyncsPerNode = 0
        package var syncInterval = Interval.milliseconds(500)
        package var syncRate = 64 << 20
        package var hotShare = 0.5
        package var hotRate = 1000
        package var hotAfter = Interval.seconds(10)
        package var autoBalance = false
        package var highestFeatureLevel = 65535

        package init() {}

        /// The secrets that the node accepts, with their settings. It uses the first one itself.
        package var secrets: [(key: String, value: Secret)] {
            [("cluster.secret", secret)]
                + (secondarySecret.isEmpty ? [] : [("cluster.secondary_secret", secondarySecret)])
        }

        /// This secret is public, and therefore only accepted if all nodes listen on loopback.
        package static let sampleSecret = "change-me-before-leaving-loopback"

        /// Whether `id` is unset or names this cluster. Letter case and hyphens do not matter.
        package func accepts(id other: String) -> Bool {
            id.isEmpty || id.lowercased().filter(\.isHexDigit) == other.lowercased().filter(\.isHexDigit)
        }
    }

    /// How a node shares its rooms with others.
    package enum Mode: String, CaseIterable, Sendable {
        /// With the other nodes of the file, through the built-in replicated log.
        case cluster
        /// Not at all: a single node with the same features.
        case standalone
        /// Through an external Redis.
        case redis
    }

    /// The number of event loops of a node.
    package enum ThreadCount: Sendable, Equatable {
        /// The cores of the machine, divided by the number of nodes that the file has on it, but at least 1.
        case automatic
        /// 1...256.
        case count(Int)

        package static let max = 256
    }

    /// `[[node]]`: one node of the cluster.
    package struct Node: Sendable, Equatable {
        package var id = ""
        package var host = "127.0.0.1"
        /// The address that the node listens on. Not empty after `load`.
        package var bind = ""
        package var zone = "default"
        package var weight = 1
        package var gatewayPort = 8000
        package var respPort = 6379
        package var clusterPort = 0
        package var sentinelPort = 0
        package var meshPort = 7946
        /// For UDP and TCP. Not 0 after `load`.
        package var gossipPort = 0
        package var regionPort = Region.defaultPort
        package var adminPort = 9000
        package var dataDirectory = ""
        package var respSocket = ""

        package init() {}

        /// Whether the node can only be reached from this machine.
        package var isLoopback: Bool { Node.isLoopback(bind.isEmpty ? host : bind) }

        package static func isLoopback(_ host: String) -> Bool {
            host == "localhost" || IPAddress(host)?.isLoopback == true
        }

        /// Equal for all nodes on the same machine.
        var machine: String { Node.machine(of: host) }

        static func machine(of host: String) -> String { isLoopback(host) ? "127.0.0.1" : host }
    }
}

extension ClusterConfiguration.Cluster {
    static let settings: [Setting<Self>] = [
        .text(
            "name",
            \.name,
            limit: 64,
            "Name of the cluster. Nodes reject connections from a cluster with a different name."
        ),
        .text(
            "id",
            \.id,
            limit: 36,
            mayBeEmpty: true,
            """
            ID of the cluster, as shown by `vencejo status`. Set it once the cluster is in use: a node then refuses to \
            found a new cluster, or to start with another cluster's data directory. Without it, nodes with a wrong \
            `data_dir` or a missing disk can form a new, empty cluster. Empty: not checked.
            """
        ),
        .choice(
            "mode",
            \.mode,
            """
            `cluster`: the nodes share all rooms through the built-in replicated log. `standalone`: each node runs on \
            its own, with every feature that does not need other nodes. To use Redis mode, set `backplane`; `redis` as \
            the mode only gives an error that says so.
            """
        ),
        .choice(
            "backplane",
            \.backplane,
            """
            How messages travel between nodes. `cluster`: through the built-in log. `redis`: through the external \
            server configured in `[redis]`. `REDIS_ENABLED=true` also selects `redis`, but only for a single node \
            whose file describes no cluster (docs/redis/redis-mode.md).
            """
        ),
        .integer(
            "partitions",
            \.partitions,
            1...16384,
            """
            Number of partitions for rooms, each with its own replicated log. Must be a power of two, and cannot \
            change once the cluster exists. More partitions spread rooms more evenly. Plan for about ten per node at \
            the largest size you expect: 64 suits 5 nodes, 256 suits 30.
            """
        ),
        .integer(
            "replication_factor",
            \.replicationFactor,
            1...7,
            """
            Replicas of each partition. 3 tolerate the loss of one node, 5 the loss of two. A cluster with fewer nodes \
            keeps fewer replicas and adds more as it grows. Without gossip, it must not exceed the number of nodes. \
            Standalone mode uses 1.
            """
        ),
        .secret(
            "secret",
            \.secret,
            """
            Shared secret that authenticates every connection between nodes. A node that listens beyond loopback \
            refuses to start with the default, which is public, or with fewer than 16 bytes. Prefer setting \
            `VENCEJO_CLUSTER_SECRET`.
            """
        ).reloading,
        .secret(
            "secondary_secret",
            \.secondarySecret,
            "Also accepted from other nodes, while you rotate `secret` (docs/operations/tls.md#rotating-secrets)."
        ).reloading,
        .threads,
        .boolean(
            "io_uring",
            \.ioUring,
            """
            Allow io_uring, which serves many connections with one system call. Each node benchmarks it at startup and \
            uses it only if it is faster. Containers usually block io_uring, which is harmless.
            """
        ),
        .boolean(
            "busy_polling",
            \.busyPolling,
            """
            Let a busy shard poll for input for up to 120 µs before sleeping. Clients that wait for each reply get it \
            at least 10 µs sooner. This uses more CPU time, but yields to any thread that needs it. Has no effect on a \
            node that starts with a single CPU or with a CPU limit, as many containers do.
            """
        ),
        .duration(
            "replace_after",
            \.replaceAfter,
            .seconds(1)...(.seconds(604_800)),
            """
            How long a node may be down before its replicas are rebuilt on other nodes. Keep it longer than a restart \
            or a brief outage, so that these move no data.
            """
        ),
        .integer(
            "parallel_syncs_per_node",
            \.parallelSyncsPerNode,
            0...1024,
            """
            Limit on the new replicas that all shards of a node sync concurrently, which makes the cost independent of \
            the number of shards. 0: only `parallel_syncs` applies.
            """
        ),
        .integer(
            "parallel_syncs",
            \.parallelSyncs,
            1...64,
            """
            New replicas that one shard receives, or sends to another node, concurrently. Corresponds to \
            `parallel-syncs` in Redis.
            """
        ),
        .duration(
            "sync_interval",
            \.syncInterval,
            .zero...(.seconds(60)),
            """
            Minimum time between the starts of two replica syncs on a shard, if the first had 1 MiB or more. After a \
            smaller one the pause shrinks proportionally, down to a tenth: even an empty replica costs fsyncs, \
            membership changes and leader changes, which delay clients.
            """
        ),
        .size(
            "sync_rate",
            \.syncRate,
            65536...(10 << 30),
            """
            Rate limit for the data that a shard sends to new replicas, in bytes per second. Lower it if syncing slows \
            down clients. The control group is exempt.
            """
        ),
        .number(
            "hot_share",
            \.hotShare,
            0.01...1,
            """
            Fraction of its node's load at which a partition is reported as hot, provided that it also reaches \
            `hot_rate` and stays there for `hot_after`. See `vencejo hot`.
            """
        ),
        .integer(
            "hot_rate",
            \.hotRate,
            1...1_000_000_000,
            """
            Minimum load for a partition to be hot, and for a cluster to be checked for imbalance. Load is operations \
            per second, with each KiB of payload counting as one more operation.
            """
        ),
        .duration(
            "hot_after",
            \.hotAfter,
            .seconds(1)...(.seconds(3600)),
            "How long a partition must be hot, or the load uneven, before it is reported."
        ),
        .boolean(
            "auto_balance",
            \.autoBalance,
            """
            When a node's load stays more than 20 % above the mean for `hot_after`, transfer one leadership every 15 s \
            to nodes that already have a replica, until the excess is below 15 %. No data moves, but publishes to a \
            partition pause briefly during its transfer, and manual moves may be undone. `false` only reports the \
            imbalance.
            """
        ),
        .integer(
            "highest_feature_level",
            \.highestFeatureLevel,
            Int(FeatureLevel.oldestServed)...65535,
            ifLower: "this version serves no lower level. Remove the pin, and upgrade to 0.6.0 first, until "
                + "`vencejo status` shows feature level 6. Or remove it, stop all nodes, and then start them all on "
                + "this version",
            """
            Highest feature level that the cluster may use. A release can introduce formats that older versions cannot \
            read. The cluster enables them as soon as all nodes support them, which rules out a downgrade. To try a \
            release first, pin this to the level shown by `vencejo status`, and remove it once you are keeping the \
            release.
            """
        ),
    ]
}

extension Setting<ClusterConfiguration.Cluster> {
    fileprivate static let threads = Setting(
        key: "threads",
        type: "integer",
        allowed: "\"auto\" or 1...256",
        documentation: """
            Shards per node, each a thread with an event loop. `auto` divides the CPU cores among the nodes in the \
            file that share a host, and stays within the node's CPU affinity and cgroup CPU quota.
            """,
        render: {
            switch $0.threads {
            case .automatic: "\"auto\""
            case .count(let count): String(count)
            }
        },
        assign: { node, section in
            switch node {
            case .string("auto"): section.threads = .automatic
            case .integer(let count) where (1...ClusterConfiguration.ThreadCount.max).contains(count):
                section.threads = .count(count)
            default: return Refusal(reason: "must be \"auto\" or 1...256")
            }
            return nil
        },
        parse: { text in Int(text).map(TOMLNode.integer) ?? SettingText.value(text) }
    )
}

extension ClusterConfiguration.Node {
    static let settings: [Setting<Self>] = [
        .text("id", \.id, limit: 64, required: true, "Unique name of the node: letters, digits, `.`, `_` and `-`."),
        .text(
            "host",
            \.host,
            limit: 253,
            "Host name or IP address at which clients and other nodes reach this node, without a port."
        ),
        .text(
            "bind",
            \.bind,
            limit: 253,
            mayBeEmpty: true,
            """
            Address to listen on for clients and other nodes, such as `0.0.0.0` for all interfaces. Empty: the same as \
            `host`.
            """
        ),
        .text(
            "zone",
            \.zone,
            limit: 64,
            "Failure domain: a rack, zone or site. The replicas of a partition are spread across zones."
        ),
        .integer(
            "weight",
            \.weight,
            1...100,
            """
            Relative share of the partitions, like virtual nodes on a hash ring: weight 2 gets twice as many as weight \
            1. `vencejo weight` overrides this.
            """
        ),
        .integer("gateway_port", \.gatewayPort, 1...65535, "Port for WebSocket and HTTP clients."),
        .integer("resp_port", \.respPort, 0...65535, "Port for Redis clients. 0: disabled."),
        .integer(
            "cluster_port",
            \.clusterPort,
            0...65535,
            """
            Port for Redis clients that expect a Redis Cluster. Traffic between nodes uses `mesh_port` instead. 0: \
            disabled.
            """
        ),
        .text(
            "resp_socket",
            \.respSocket,
            limit: 107,
            mayBeEmpty: true,
            "Path of a Unix socket that serves Redis clients like `resp_port`. Empty: disabled."
        ),
        .integer(
            "sentinel_port",
            \.sentinelPort,
            0...65535,
            "Port for Redis clients that ask a Sentinel for the master. 0: disabled."
        ),
        .integer("mesh_port", \.meshPort, 1...65535, "Port for connections from other nodes."),
        .integer(
            "gossip_port",
            \.gossipPort,
            0...65535,
            "UDP and TCP port for gossip between nodes. 0: `mesh_port` + 1."
        ),
        .integer(
            "region_port",
            \.regionPort,
            1...65535,
            "Port for the other region's nodes, if `region.peers` is set."
        ),
        .integer(
            "admin_port",
            \.adminPort,
            0...65535,
            "Port for metrics, health checks, status and commands, bound to `admin.host`. 0: disabled."
        ),
        .text(
            "data_dir",
            \.dataDirectory,
            limit: 1024,
            required: true,
            """
            Directory for the node's log and identity, absolute or relative to the working directory. Each node needs \
            its own.
            """
        ),
    ]
}
