/// The cluster.toml of a cluster under test. All nodes are on loopback or in their own network namespaces, and limits
/// that would only throttle a benchmark are off. All other settings have the server's defaults, so that the figures are
/// those of the product as shipped.
struct ClusterFile {
    /// For admin ports beyond loopback.
    static let adminPassword = "only good for benchmarks"

    struct Node {
        var id: String
        var host = loopbackHost
        var gatewayPort: UInt16
        var meshPort: UInt16
        /// 0: the port after `meshPort`.
        var gossipPort: UInt16 = 0
        var adminPort: UInt16
        /// The port for Redis clients. 0: none.
        var respPort: UInt16 = 0
        var regionPort: UInt16?
        var dataDirectory: String
    }

    /// The Redis that nodes in Redis mode use.
    struct Redis {
        var port: UInt16
        /// The ports of the Sentinels that know the master.
        var sentinels: [UInt16] = []
        var waitReplicas = 0
        /// With several masters, the ports besides `port`.
        var shards: (topology: BenchTopology, ports: [UInt16])?
    }

    var nodes: [Node]
    /// The Redis through which rooms are shared. Nil if the cluster itself does that.
    var redis: Redis?
    var partitions = 64
    /// The event loops of each node. Nil for the server's default.
    var threads: Int?
    var maxConnections = 19_000
    /// The share of `maxConnections` from which new clients are redirected to other nodes. 0: never.
    var redirectAbove = 0.0
    /// True if publications are compressed for clients that support it.
    var compresses = false
    /// The time after which messages expire. Nil: never.
    var retentionSeconds: Int?
    /// In seconds. Nil for the server's default.
    var heartbeat: (interval: Int, timeout: Int)?
    /// True if the control leader moves leaderships away from the most loaded node.
    var autoBalance = false
    /// True if an overloaded node sheds load by priority.
    var shedsLoad = false
    /// The lines of the `[region]` table.
    var region: String?
    /// More namespaces: a prefix, and the lines that make it special.
    var special: [(prefix: String, lines: String)] = []

    /// More lines of `[limits]`.
    var limits = ""
    /// More tables, with their headers.
    var tables = ""

    /// True if the load generator names the clients' users, as a trusted proxy does.
    var knowsUsers = false
    static let userHeader = "X-User"

    /// The secret of clients' tokens, which they send with the request for a WebSocket. Nil: there are no tokens.
    var tokenSecret: String?

    /// The prefix of rooms that are not stored.
    static let bestEffortPrefix = "be"

    /// Returns the name of a room of the given delivery class.
    static func room(_ name: String, bestEffort: Bool) -> String { bestEffort ? "\(bestEffortPrefix):\(name)" : name }

    func text() -> String {
        var out = """
            [cluster]
            name = "bench"
            mode = "cluster"
            backplane = "\(redis == nil ? "cluster" : "redis")"
            partitions = \(partitions)
            replication_factor = \(min(3, nodes.count))
            secret = "bench-on-loopback-only-0123456789"

            """
        if let threads { out += "threads = \(threads)\n" }
        if autoBalance { out += "auto_balance = true\n" }
        for (index, node) in nodes.enumerated() {
            out += """

                [[node]]
                id = "\(node.id)"
                host = "\(node.host)"
                zone = "z\(index + 1)"
                gateway_port = \(node.gatewayPort)
                resp_port = \(node.respPort)
                mesh_port = \(node.meshPort)
                gossip_port = \(node.gossipPort)
                admin_port = \(node.adminPort)
                data_dir = "\(node.dataDirectory)"

                """
            if let port = node.regionPort { out += "region_port = \(port)\n" }
        }
        for (prefix, deliveryClass) in [("", "guaranteed"), (Self.bestEffortPrefix, "best_effort")] {
            out += """

                [[namespace]]
                prefix = "\(prefix)"
                class = "\(deliveryClass)"
                publish_rate = 0
                publish_burst = 1000000
                anonymous_subscribe = true
                anonymous_publish = true
                compression = \(compresses)

                """
        }
        for (prefix, lines) in special {
            out +=
                "[[namespace]]\nprefix = \"\(prefix)\"\n\(lines)\n"
                + "anonymous_subscribe = true\nanonymous_publish = true\n"
        }
        if let region { out += "\n[region]\n\(region)\n" }
        if let redis {
            let sentinels = redis.sentinels.map { "\"127.0.0.1:\($0)\"" }.joined(separator: ", ")
            out += """

                [redis]
                url = "redis://127.0.0.1:\(redis.port)/0"
                sentinels = [\(sentinels)]
                sentinel_master = "\(RedisReplication.masterName)"
                wait_replicas = \(redis.waitReplicas)

                """
            if let (topology, ports) = redis.shards {
                out += "topology = \"\(topology.rawValue)\"\nservers = \(ports.map { "127.0.0.1:\($0)" })\n"
            }
        }
        if nodes.contains(where: { $0.host != loopbackHost }) {
            // The nodes are in network namespaces that are not connected to any other network.
            out += """

                [auth]
                allow_anonymous_on_public = true

                [admin]
                host = "0.0.0.0"
                password = "\(ClusterFile.adminPassword)"

                """
        }
        if let (interval, timeout) = heartbeat {
            out += "\n[heartbeat.standard]\nping_interval = \"\(interval)s\"\nping_timeout = \"\(timeout)s\"\n"
        }
        let auth = "\n[auth]\ndefault_access = \"allow\"\n"
        if knowsUsers { out += auth + "user_header = \"\(Self.userHeader)\"\norigins = [\"http://localhost\"]\n\n" }
        if let tokenSecret { out += auth + "token_secret = \"\(tokenSecret)\"\nstage = \"upgrade\"\n\n" }
        out += """

            [limits]
            \(shedsLoad ? "overload_delay = \"25ms\"" : "")
            max_connections = \(maxConnections)
            redirect_above = \(redirectAbove)
            \(limits)

            [log]
            retention_count = 0
            retention_bytes = 0

            """
        if let retentionSeconds { out += "retention_time = \"\(retentionSeconds)s\"\n" }
        return out + tables
    }
}
