import Cluster
import ClusterConfiguration
import Primitives
import RESP

/// A server that a node connects to at startup, other than the listed nodes.
struct RemoteService {
    let host: String
    private let port: Int
    private let setting: String
    /// A node can do without one of its Sentinels, replicas or seeds.
    private let isEssential: Bool

    static func all(in configuration: ClusterConfiguration) -> [RemoteService] {
        func list(_ setting: String, _ addresses: [String], port: Int, isEssential: Bool = false) -> [RemoteService] {
            addresses.compactMap { try? GossipSeed($0, defaultPort: port) }.map {
                RemoteService(host: $0.host, port: $0.port, setting: setting, isEssential: isEssential)
            }
        }
        if configuration.gossips {
            return list("gossip.seeds", configuration.gossipSeeds, port: configuration.nodes[0].gossipPort)
        }
        guard configuration.mode == .redis else { return [] }
        let redis = configuration.redis
        let others =
            list("redis.sentinels", redis.sentinels, port: 26379) + list("redis.replicas", redis.replicas, port: 6379)
            + list("redis.servers", redis.servers, port: 6379, isEssential: redis.topology == .sharded)
        guard redis.sentinels.isEmpty, let url = try? RedisURL(configuration.redisURL) else { return others }
        return [RemoteService(host: url.host, port: url.port, setting: "redis.url", isEssential: true)] + others
    }

    func finding(_ names: NameChecks) -> Finding {
        let (check, target) = (Check("network", setting), hostAndPort(host, port))
        guard names.addresses(host).contains(where: { (try? ProbeSocket(.tcp, connectedTo: $0, port)) != nil }) else {
            let fix = "Start the server, open its port to this machine, or correct \(setting)"
            return check(isEssential ? .failed : .warning, "cannot connect to \(target)", fix: fix)
        }
        return check(.ok, "\(target) accepts connections")
    }
}
