import Primitives
import TOML

extension ClusterConfiguration {
    /// `[cluster]`: settings that all nodes must agree on.
    package struct Cluster: Sendable, Equatable {
        /// Nodes refuse peers with a different cluster name.
        package var name = "vencejo"
        /// The identity of the cluster. Empty: any.
        package var id = ""
        /// The value in the file. The actual mode is `ClusterConfiguration.mode`.
        package var mode = Mode.cluster
        package var backplane = Backplane.cluster
        /// A power of two, fixed when the cluster is created.
        package var partitions = 64
        /// The number of copies of each partition in cluster mode. Use `ClusterConfiguration.replicationFactor`
        /// instead.
        package var replicationFactor = 3
        /// The secret that nodes prove to know when they connect.
        package var secret = Secret(Cluster.sampleSecret)
        package var threads = ThreadCount.automatic
        /// Whether event loops may use io_uring to serve many sockets with one system call.
        package var ioUring = true
        /// Whether busy event loops look for input for a moment before they sleep.
        package var busyPolling = true
        /// A node that is away for this long loses its replicas to other nodes.
        package var replaceAfter = Interval.seconds(600)
        /// Maximum number of partitions that an event loop copies from or to other nodes at the same time.
        package var parallelSyncs = 1
        /// The most replicas that all shards of a node fill at the same time. 0: only the limit of each shard holds.
        package var parallelSyncsPerNode = 0
        /// Minimum time between the starts of two copies that an event loop receives.
        package var syncInterval = Interval.milliseconds(500)
        /// Maximum bytes per second that an event loop sends for copies.
        package var syncRate = 64 << 20
        /// A partition is hot if it has this share of its node's load, and this load in operations per second, for this
        /// long.
        package var hotShare = 0.5
        package var hotRate = 1000
        package var hotAfter = Interval.seconds(10)
        /// Whether the leader of the control group moves leaderships if the load of the nodes is uneven.
        package var autoBalance = false
        /// The leader of the control group does not raise the feature level above this.
        package var highestFeatureLevel = 65535

        package init() {}

        /// This secret is public, and therefore only accepted if all nodes listen on loopback.
        package static let sampleSecret = "change-me-before-leaving-loopback"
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
        /// The address that peers and clients connect to.
        package var host = "127.0.0.1"
        /// The address that the node listens on. Not empty after `load`.
        package var bind = ""
        /// The failure domain.
        package var zone = "default"
        /// Relative share of the partitions.
        package var weight = 1
        package var gatewayPort = 8000
        /// 0 turns the listener off.
        package var respPort = 6379
        /// Port for Redis Cluster clients. 0 turns the listener off.
        package var clusterPort = 0
        /// Port for Redis Sentinel clients. 0 turns the listener off.
        package var sentinelPort = 0
        package var meshPort = 7946
        /// For UDP and TCP. Not 0 after `load`.
        package var gossipPort = 0
        /// 0 turns the listener off.
        package var adminPort = 9000
        /// Relative to the working directory, unless absolute.
        package var dataDirectory = ""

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
        .text("name", \.name, limit: 64, "Label of the mesh; a node refuses peers of another name."),
        .text(
            "id",
            \.id,
            limit: 36,
            mayBeEmpty: true,
            "Which cluster this is, as `vencejo status` prints it. A node whose data directory is empty or belongs to "
                + "another cluster does not start then, and never founds a new cluster by mistake. Empty: not checked."
        ),
        .choice(
            "mode",
            \.mode,
            "cluster: the nodes below share all rooms by the built-in replicated log, with no Redis anywhere. "
                + "standalone: this node alone, with every feature but the reach across nodes. "
                + "redis: what backplane = \"redis\" makes of it; to be said there."
        ),
        .choice(
            "backplane",
            \.backplane,
            "What carries rooms from node to node. cluster: the built-in log. redis: an external Redis, see [redis]; "
                + "REDIS_ENABLED=true in the environment says the same."
        ),
        .integer(
            "partitions",
            \.partitions,
            1...16384,
            "Partitions of the rooms, each one replicated log; a power of two. Fixed when the cluster is created. "
                + "64 suits 5 nodes, 256 suits 30."
        ),
        .integer(
            "replication_factor",
            \.replicationFactor,
            1...7,
            "Copies of each partition; 3 survive the loss of any one node. At most the number of nodes. Standalone "
                + "mode uses 1."
        ),
        .secret(
            "secret",
            \.secret,
            "Shared by all nodes and proved by each on every mesh connection. The sample value is refused, like any "
                + "shorter than 16 bytes, when a node listens beyond loopback. Better set by VENCEJO_CLUSTER_SECRET."
        ),
        .threads,
        .boolean(
            "io_uring",
            \.ioUring,
            "Receive from and send to many connections by one system call where a measurement at the start finds that "
                + "faster; false: never."
        ),
        .boolean(
            "busy_polling",
            \.busyPolling,
            "Let busy event loops look for input for up to 50 us before they sleep. Not done with one processor or a "
                + "CPU limit."
        ),
        .duration(
            "replace_after",
            \.replaceAfter,
            .seconds(1)...(.seconds(604_800)),
            "A node that was away for so long is replaced: others get copies of what it kept. A restart or a short "
                + "outage should not move data."
        ),
        .integer(
            "parallel_syncs_per_node",
            \.parallelSyncsPerNode,
            0...1024,
            "New replicas that all shards of a node fill at the same time; 0: only parallel_syncs holds."
        ),
        .integer(
            "parallel_syncs",
            \.parallelSyncs,
            1...64,
            "Copies that an event loop fills or sends to a node at a time, as Redis's parallel-syncs."
        ),
        .duration(
            "sync_interval",
            \.syncInterval,
            .zero...(.seconds(60)),
            "Copies that an event loop fills begin no sooner after one of 1 MiB or more, and after a smaller one a "
                + "tenth to all of this later. Even empty ones cost syncs and changes of members and leaders, for "
                + "which live traffic waits."
        ),
        .size(
            "sync_rate",
            \.syncRate,
            65536...(10 << 30),
            "Bytes of copies that an event loop sends in a second at most, so that moves leave room for what is live."
        ),
        .number(
            "hot_share",
            \.hotShare,
            0.01...1,
            "A partition is hot when it has this part of its node's load or more, hot_rate or more, for hot_after."
        ),
        .integer(
            "hot_rate",
            \.hotRate,
            1...1_000_000_000,
            "Least load of a hot partition, and of a cluster whose nodes are compared: operations a second, a KiB of "
                + "payload counting as one."
        ),
        .duration(
            "hot_after",
            \.hotAfter,
            .seconds(1)...(.seconds(3600)),
            "How long a partition must be hot, or the load uneven, before it is told."
        ),
        .boolean(
            "auto_balance",
            \.autoBalance,
            "Give leaderships of the most loaded node to other replicas when it is more than 20 % above the mean. No "
                + "data moves; publishes to a partition wait for the moment of its transfer."
        ),
        .integer(
            "highest_feature_level",
            \.highestFeatureLevel,
            1...65535,
            "Formats of a later feature level are not used, even when all nodes know them. Once they are, older "
                + "programs cannot come back: hold the level while a new release is on trial."
        ),
    ]
}

extension Setting<ClusterConfiguration.Cluster> {
    fileprivate static let threads = Setting(
        key: "threads",
        type: "integer",
        allowed: "\"auto\" or 1...256",
        documentation: "Event loops per node; auto: the cores divided by the nodes of this file on the same host.",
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
        .text("id", \.id, limit: 64, required: true, "Name of the node: letters, digits, '.', '_' and '-'; unique."),
        .text("host", \.host, limit: 253, "Address at which peers and clients reach the node."),
        .text(
            "bind",
            \.bind,
            limit: 253,
            mayBeEmpty: true,
            "Address on which gateway, RESP and mesh listen, e.g. 0.0.0.0; empty: the same as host."
        ),
        .text("zone", \.zone, limit: 64, "Failure domain (rack, zone, site): replicas are spread over zones."),
        .integer(
            "weight",
            \.weight,
            1...100,
            "Relative share of the partitions, as virtual nodes are on a hash ring: weight 2 carries twice as many."
        ),
        .integer("gateway_port", \.gatewayPort, 1...65535, "WebSocket and HTTP clients."),
        .integer("resp_port", \.respPort, 0...65535, "Redis clients; 0: no listener."),
        .integer(
            "cluster_port",
            \.clusterPort,
            0...65535,
            "Redis clients that speak to a Redis Cluster; 0: no listener."
        ),
        .integer("sentinel_port", \.sentinelPort, 0...65535, "Redis clients that ask Sentinels; 0: no listener."),
        .integer("mesh_port", \.meshPort, 1...65535, "Other nodes."),
        .integer(
            "gossip_port",
            \.gossipPort,
            0...65535,
            "Gossip of other nodes, UDP and TCP; 0: mesh_port + 1."
        ),
        .integer("admin_port", \.adminPort, 0...65535, "Metrics, health and status, on [admin] host; 0: no listener."),
        .text(
            "data_dir",
            \.dataDirectory,
            limit: 1024,
            required: true,
            "Directory of the log and of the node's identity; relative to the working directory. One per node."
        ),
    ]
}
