import TestKit
import Testing

/// Three masters behind Redis mode: a Redis Cluster with a replica each, or independent servers.
struct RedisMasters {
    /// The masters, then their replicas.
    let servers: [RedisProcess]
    private let isCluster: Bool

    /// Runs nodes over new servers. `topology` is the value of `redis.topology`.
    static func run(_ topology: String, nodes: Int = 2, _ body: (RedisMasters, ContractDeployment) async throws -> Void)
        async throws
    {
        let masters = try await RedisMasters(isCluster: topology == "cluster")
        defer { for server in masters.servers { server.stop() } }
        var options = ContractDeployment.Kind.redis.options
        options.nodes = nodes
        options.redisPort = masters.servers[0].port
        let others = masters.servers.dropFirst().map { "127.0.0.1:\($0.port)" }
        options.redisKeys = "topology = '\(topology)'\nservers = \(others)"
        try await ContractDeployment.run(options) { try await body(masters, $0) }
    }

    private init(isCluster: Bool) async throws {
        let ports = freePorts(12)
        let common = ["--cluster-enabled", "yes", "--cluster-node-timeout", "3000", "--repl-diskless-sync-delay", "0"]
        self.isCluster = isCluster
        servers = try (0..<(isCluster ? 6 : 3)).map {
            try RedisProcess(port: ports[$0], isCluster ? common + ["--cluster-port", "\(ports[$0 + 6])"] : [])
        }
        try RedisProcess.start(servers)
        guard isCluster else { return }
        for index in servers.indices {
            if index < 3 {
                try cluster(index, "ADDSLOTSRANGE", "\(index * 5462)", "\(min(index * 5462 + 5461, 16383))")
            }
            for other in 0..<index { try cluster(index, "MEET", "127.0.0.1", "\(ports[other])", "\(ports[other + 6])") }
        }
        for index in 0..<3 { try await until { try cluster(index + 3, "REPLICATE", id(index)).hasPrefix("+OK") } }
        try await until { try servers.indices.allSatisfy { try cluster($0, "INFO").contains("cluster_state:ok") } }
    }

    @discardableResult
    func cluster(_ index: Int, _ words: String...) throws -> String { try servers[index].command(["CLUSTER"] + words) }

    func id(_ index: Int) throws -> String { strings(try cluster(index, "MYID")).joined() }

    private func strings(_ reply: String) -> [String] {
        reply.split(separator: "\r\n").filter { !$0.hasPrefix("$") && !$0.hasPrefix("*") }.map(String.init)
    }

    private func until(_ condition: () throws -> Bool) async throws {
        guard try await eventually(within: 60, condition) else { throw ClusterFailure("Redis Cluster does not settle") }
    }

    /// Moves every slot that has keys to the last master, and then kills that master.
    func reshardAndFailOver() async throws {
        guard isCluster else { return }
        for source in 0..<2 {
            let keys = strings(try servers[source].command(["KEYS", "*"]))
            for slot in Set(try keys.map { try cluster(source, "KEYSLOT", $0).filter(\.isNumber) }) {
                try cluster(2, "SETSLOT", slot, "IMPORTING", id(source))
                try cluster(source, "SETSLOT", slot, "MIGRATING", id(2))
                let moving = strings(try cluster(source, "GETKEYSINSLOT", slot, "1000"))
                try servers[source].command(
                    ["MIGRATE", "127.0.0.1", "\(servers[2].port)", "", "0", "5000", "KEYS"] + moving
                )
                for index in [2, source] { try cluster(index, "SETSLOT", slot, "NODE", id(2)) }
            }
        }
        try await until {
            try cluster(5, "SLOTS") == cluster(2, "SLOTS")
                && servers[5].command(["DBSIZE"]) == servers[2].command(["DBSIZE"])
        }
        servers[2].kill()
        try await until { try servers[5].command(["ROLE"]).contains("master") }
        try await until { try [0, 1, 5].allSatisfy { try cluster($0, "INFO").contains("cluster_state:ok") } }
    }
}
