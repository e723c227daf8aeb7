extension ClusterConfiguration {
    /// The key paths of the cluster-wide quotas that are set.
    package var clusterQuotaKeys: [String] {
        var quotas = [
            ("limits.cluster_connections_per_user", limits.clusterConnectionsPerUser),
            ("limits.cluster_publishes_per_user", limits.clusterPublishesPerUser),
        ]
        for (index, role) in roles.enumerated() {
            quotas += [
                ("role[\(index)].cluster_connections", role.clusterConnections),
                ("role[\(index)].cluster_connections_per_user", role.clusterConnectionsPerUser),
                ("role[\(index)].cluster_publishes_per_user", role.clusterPublishesPerUser),
            ]
        }
        for namespace in namespaces {
            quotas += [
                ("\(namespace.keyPath).cluster_connections", namespace.clusterConnections),
                ("\(namespace.keyPath).cluster_publish_rate", namespace.clusterPublishRate),
            ]
        }
        return quotas.filter { $0.1 > 0 }.map(\.0)
    }

    func validateQuotas(_ problems: inout ProblemList) {
        for key in clusterQuotaKeys where mode == .redis {
            problems.add(key, "Redis mode has no cluster-wide quotas; use limits per node, or backplane = \"cluster\"")
        }
    }
}
