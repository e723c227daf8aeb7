import TOML

/// Keeps `REDIS_ENABLED` and `REDIS_PUBSUB_ENABLED` from changing how several nodes share their rooms. Applications use
/// the same names, so the variables may not be meant for the nodes at all.
struct RedisSelection {
    private let environment: [String: String]
    private let fileNamesBackplane: Bool
    private let fileBackplane: ClusterConfiguration.Backplane
    private let fileRedis: ClusterConfiguration.Redis

    /// - Parameter configuration: the file's settings, before any variable is applied.
    init(_ environment: [String: String], file: [TOMLMember], _ configuration: ClusterConfiguration) {
        self.environment = environment
        fileNamesBackplane = file.has("backplane", in: "cluster")
        fileBackplane = configuration.cluster.backplane
        fileRedis = configuration.redis
    }

    /// - Parameter configuration: the settings with all variables applied.
    func check(_ configuration: ClusterConfiguration, _ problems: inout ProblemList) {
        guard configuration.cluster.backplane == .redis else { return }
        guard fileBackplane == .redis || environment[SettingVariables.name("cluster.backplane")] != nil else {
            guard fileNamesBackplane || configuration.describesCluster else { return }
            problems.add(
                variable: "REDIS_ENABLED",
                text: environment["REDIS_ENABLED"],
                "would take this node out of its cluster. If the variable is your application's, unset it or set "
                    + "VENCEJO_CLUSTER_BACKPLANE=cluster; for Redis mode, set cluster.backplane = \"redis\""
            )
            return
        }
        guard configuration.nodes.count > 1 else { return }
        for (name, isTurnedOff) in [
            ("REDIS_ENABLED", fileRedis.enabled && !configuration.redis.enabled),
            ("REDIS_PUBSUB_ENABLED", fileRedis.pubsubEnabled && !configuration.redis.pubsubEnabled),
        ] where isTurnedOff && environment["VENCEJO_" + name] == nil {
            problems.add(
                variable: name,
                text: environment[name],
                "would leave \(configuration.nodes.count) nodes that share no rooms. Unset it, or override it with "
                    + "VENCEJO_\(name), which may be true or false"
            )
        }
    }
}

extension ClusterConfiguration {
    /// Whether any setting only makes sense for a node among others.
    fileprivate var describesCluster: Bool {
        nodes.count > 1 || !gossip.seeds.isEmpty || !gossip.discovery.isEmpty || !cluster.id.isEmpty
            || cluster.secret.text != Cluster.sampleSecret || region.isEnabled
    }
}
