import ClusterConfiguration
import Testing

@Suite struct RedisSelectionTests {
    private static let three = (1...3).map { "[[node]]\nid = 'n\($0)'\nhost = '192.0.2.\($0)'\ndata_dir = 'd'\n" }
        .joined()
    private static let one = "cluster.replication_factor = 1\n[[node]]\nid = 'n1'\ndata_dir = 'd'\n"

    private func mode(_ toml: String, _ environment: [String: String]) throws -> ClusterConfiguration.Mode {
        try ClusterConfiguration.load(text: toml, path: "r.toml", environment: environment, for: .command).mode
    }

    private func refused(_ toml: String, _ environment: [String: String]) -> [String]? {
        #expect(throws: ConfigurationError.self) { try mode(toml, environment) }?.problems.map(\.keyPath)
    }

    @Test(
        "an application's REDIS_ENABLED does not take a node out of its cluster",
        arguments: [
            three, "gossip.seeds = ['a:7947']\n" + one, "gossip.discovery = 'peers'\n" + one,
            "cluster.secret = 'a secret for the tests only'\n" + one, "cluster.backplane = 'cluster'\n" + one,
        ]
    )
    func cluster(_ toml: String) throws {
        #expect(refused(toml, ["REDIS_ENABLED": "true"]) == ["REDIS_ENABLED"])
        #expect(refused(toml, ["REDIS_ENABLED": "true", "REDIS_PUBSUB_ENABLED": "true"]) == ["REDIS_ENABLED"])
        #expect(try mode(toml, ["REDIS_ENABLED": "true", "VENCEJO_CLUSTER_BACKPLANE": "cluster"]) == .cluster)
    }

    @Test("nodes that name Redis as their backplane share it, whatever REDIS_ENABLED=true implies")
    func named() throws {
        #expect(try mode(Self.three, ["REDIS_ENABLED": "true", "VENCEJO_CLUSTER_BACKPLANE": "redis"]) == .redis)
    }

    @Test(
        "only Vencejo's own variables separate the nodes of Redis mode",
        arguments: ["REDIS_ENABLED", "REDIS_PUBSUB_ENABLED"]
    )
    func redisMode(_ name: String) throws {
        let toml = "cluster.backplane = 'redis'\n" + Self.three
        #expect(refused(toml, [name: "false"]) == [name])
        #expect(try mode(toml, [name: "false", "VENCEJO_" + name: "true"]) == .redis)
        #expect(try mode(toml, ["VENCEJO_" + name: "false"]) == .standalone)
    }
}
