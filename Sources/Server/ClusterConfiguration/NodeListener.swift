/// A port on which a node listens. What must hold for all ports is derived from `Kind`, so that the compiler points out
/// every place that must handle a new one.
package struct NodeListener: Sendable, Equatable {
    /// The raw value is the setting with the port.
    package enum Kind: String, CaseIterable, Sendable {
        case gateway = "gateway_port"
        case redis = "resp_port"
        case mesh = "mesh_port"
        case admin = "admin_port"
        case redisCluster = "cluster_port"
        case sentinel = "sentinel_port"
        case gossip = "gossip_port"
        case region = "region_port"
        case redisReplica = "resp_port + resp.replica_port_offset"
    }

    /// Who connects, which determines the credentials.
    package enum Audience: CaseIterable, Sendable {
        case nodes, webClients, redisClients, operators, otherRegion
    }

    package let kind: Kind
    package let host: String
    package let port: Int

    /// Other machines can reach it.
    package var isPublic: Bool { !ClusterConfiguration.Node.isLoopback(host) }

    package var audience: Audience {
        switch kind {
        case .gateway: .webClients
        case .redis, .redisCluster, .sentinel, .redisReplica: .redisClients
        case .mesh, .gossip: .nodes
        case .admin: .operators
        case .region: .otherRegion
        }
    }
}

extension ClusterConfiguration {
    /// All ports that the file gives to a node, whether or not its mode uses them.
    package func listeners(of node: Node) -> [NodeListener] {
        NodeListener.Kind.allCases.compactMap { kind in
            let port =
                switch kind {
                case .gateway: node.gatewayPort
                case .redis: node.respPort
                case .mesh: node.meshPort
                case .admin: node.adminPort
                case .redisCluster: node.clusterPort
                case .sentinel: node.sentinelPort
                case .gossip: gossips ? node.gossipPort : 0
                case .region: region.isEnabled ? node.regionPort : 0
                case .redisReplica: replicaPort(of: node)
                }
            let host = kind == .admin ? admin.host : node.bind.isEmpty ? node.host : node.bind
            return port == 0 ? nil : NodeListener(kind: kind, host: host, port: port)
        }
    }

    /// The ports that the nodes open in this mode.
    package var activeListeners: [NodeListener] {
        nodes.flatMap(listeners).filter { listener in
            switch listener.audience {
            case .nodes: mode == .cluster
            case .redisClients, .otherRegion: mode != .redis
            case .webClients, .operators: true
            }
        }
    }

    /// Whether the Redis user `default` is disabled, because the node has a public Redis port but no password.
    package func locksDefaultRedisUser(of node: Node) -> Bool {
        resp.password.isEmpty && mode != .redis
            && listeners(of: node).contains { $0.audience == .redisClients && $0.isPublic }
    }
}
