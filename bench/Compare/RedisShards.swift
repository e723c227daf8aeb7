/// The Redis servers behind Redis mode.
enum BenchTopology: String, CaseIterable {
    case sentinel, cluster, sharded
}

/// Redis servers that nodes can use as their backplane, and whose masters can be killed.
protocol RedisDeployment: AnyObject {
    var settings: ClusterFile.Redis { get }
    var processes: [ServerProcess] { get }

    /// The next master to kill.
    func master() throws -> RedisServer
    /// Gives each master one more replica.
    func addReplica() throws
    /// What is still missing before a failover would be representative. Empty if nothing is.
    func illness() -> String
}

extension RedisDeployment {
    func awaitHealth(seconds: Double) throws {
        if Clock.wait(seconds: seconds, every: 100, until: { illness().isEmpty }) { return }
        throw BenchError("Redis is not ready after \(format(seconds)) s: \(illness())")
    }
}

/// Three masters with append-only files: a Redis Cluster with replicas, or independent servers without.
final class RedisShards: RedisDeployment {
    private static let masterCount = 3

    private let binary: String
    private let workspace: Workspace
    private let fsync: RedisFsync
    private let isCluster: Bool
    private var servers: [RedisServer] = []

    init(binary: String, workspace: Workspace, fsync: RedisFsync, isCluster: Bool) throws {
        self.binary = binary
        self.workspace = workspace
        self.fsync = fsync
        self.isCluster = isCluster
        for index in 0..<Self.masterCount {
            let server = try addServer()
            let (first, end) = (16384 * index / Self.masterCount, 16384 * (index + 1) / Self.masterCount)
            if isCluster { ask(server, "CLUSTER", "ADDSLOTSRANGE", "\(first)", "\(end - 1)") }
        }
        if isCluster { try addReplica() }
    }

    var settings: ClusterFile.Redis {
        ClusterFile.Redis(
            port: servers[0].port,
            waitReplicas: isCluster ? 1 : 0,
            shards: (isCluster ? .cluster : .sharded, servers.dropFirst().map(\.port))
        )
    }

    var processes: [ServerProcess] { servers.map(\.server) }
    private var masters: [RedisServer] { servers.filter { ask($0, "ROLE").first == "master" } }

    func master() throws -> RedisServer { masters.first ?? servers[0] }

    func addReplica() throws {
        guard isCluster else { throw BenchError("independent servers do not fail over") }
        for master in masters {
            let (replica, id) = (try addServer(), ask(master, "CLUSTER", "MYID").first ?? "")
            let hasMet = Clock.wait(seconds: 30, every: 50) { ask(replica, "CLUSTER", "REPLICATE", id) == ["OK"] }
            guard hasMet else { throw BenchError("\(replica.server.name) has not met its master") }
        }
    }

    func illness() -> String {
        guard isCluster else { return "" }
        for server in servers {
            let replicas = ask(server, "CLUSTER", "NODES").count { $0.contains("slave") && !$0.contains("fail") }
            guard replicas == servers.count - Self.masterCount,
                ask(server, "CLUSTER", "INFO").contains("cluster_state:ok"),
                !ask(server, "INFO", "replication").contains("master_link_status:down")
            else { return "\(server.server.name) does not see a complete cluster" }
        }
        return ""
    }

    private func addServer() throws -> RedisServer {
        let server = try RedisServer(
            binary: binary,
            workspace: workspace,
            name: "redis-\(servers.count + 1)",
            isAppendOnly: true,
            fsync: fsync,
            isClusterNode: isCluster
        )
        for other in servers where isCluster {
            ask(server, "CLUSTER", "MEET", "127.0.0.1", "\(other.port)", "\(other.busPort)")
        }
        servers.append(server)
        return server
    }

    /// Returns no lines if the server does not answer.
    @discardableResult
    private func ask(_ server: RedisServer, _ words: String...) -> [String] {
        (try? RedisPipe(port: server.port, timeoutMilliseconds: 5000).call(words)) ?? []
    }
}
