/// A typical highly available Redis: a master and its replicas, with append-only files, and three Sentinels.
final class RedisReplication: RedisDeployment {
    static let masterName = "mymaster"
    private let binary: String
    private let workspace: Workspace
    private let fsync: RedisFsync
    private(set) var servers: [RedisServer] = []
    private(set) var sentinels: [(process: ServerProcess, port: UInt16)] = []

    init(binary: String, workspace: Workspace, fsync: RedisFsync, replicas: Int) throws {
        self.binary = binary
        self.workspace = workspace
        self.fsync = fsync
        try addServer(replicaOf: nil)
        for _ in 0..<replicas { try addServer(replicaOf: servers[0].port) }
        for (index, port) in try freePorts(count: 3).enumerated() {
            let directory = try workspace.subdirectory("sentinel-\(index + 1)")
            let file = try workspace.write(
                Self.sentinelFile(port: port, master: servers[0].port, directory: directory),
                to: "sentinel-\(index + 1)/sentinel.conf"
            )
            let process = try ServerProcess(
                name: "sentinel-\(index + 1)",
                arguments: [binary, file, "--sentinel"],
                logPath: "\(directory)/sentinel.log"
            )
            sentinels.append((process, port))
        }
    }

    /// The Sentinels' settings: quorum 2, down after 5 s, one replica syncs at a time, failover timeout 10 s.
    static func sentinelFile(port: UInt16, master: UInt16, directory: String) -> String {
        """
        port \(port)
        bind 127.0.0.1
        dir \(directory)
        sentinel monitor \(masterName) 127.0.0.1 \(master) 2
        sentinel down-after-milliseconds \(masterName) \(RedisServer.failureTimeout)
        sentinel parallel-syncs \(masterName) 1
        sentinel failover-timeout \(masterName) 10000

        """
    }

    /// Adds a replica of the current master.
    func addReplica() throws { try addServer(replicaOf: master().port) }

    private func addServer(replicaOf master: UInt16?) throws {
        servers.append(
            try RedisServer(
                binary: binary,
                workspace: workspace,
                name: "redis-\(servers.count + 1)",
                isAppendOnly: true,
                fsync: fsync,
                replicaOf: master
            )
        )
    }

    var settings: ClusterFile.Redis {
        ClusterFile.Redis(port: servers[0].port, sentinels: sentinels.map(\.port), waitReplicas: 1)
    }

    var processes: [ServerProcess] { servers.map(\.server) + sentinels.map(\.process) }

    /// Returns the master that the first answering Sentinel names.
    func master() throws -> RedisServer {
        for sentinel in sentinels {
            if let port = Self.masterPort(sentinel: sentinel.port),
                let found = servers.first(where: { $0.port == port })
            {
                return found
            }
        }
        return servers[0]
    }

    /// Returns the master's port according to one Sentinel, or nil if it does not answer.
    static func masterPort(sentinel port: UInt16) -> UInt16? {
        guard let link = try? RedisPipe(port: port, timeoutMilliseconds: 1000),
            let reply = try? link.call(["SENTINEL", "get-master-addr-by-name", masterName])
        else { return nil }
        return reply.last.flatMap { UInt16($0) }
    }

    /// All other servers must be synchronized replicas of the master, and all Sentinels must know this.
    func illness() -> String {
        guard let master = try? master(), let link = try? RedisPipe(port: master.port, timeoutMilliseconds: 1000),
            let info = try? link.call(["INFO", "replication"])
        else { return "no master" }
        let online = info.filter { $0.hasPrefix("slave") && $0.contains("state=online") }.count
        guard info.contains("role:master"), online == servers.count - 1 else {
            return "\(online) of \(servers.count - 1) replicas"
        }
        for sentinel in sentinels {
            guard let link = try? RedisPipe(port: sentinel.port, timeoutMilliseconds: 1000),
                let lines = try? link.call(["INFO", "sentinel"]),
                let line = lines.first(where: { $0.hasPrefix("master0:") })
            else { return "a Sentinel does not answer" }
            let wanted = "status=ok,address=127.0.0.1:\(master.port),slaves=\(servers.count - 1),sentinels=3"
            guard line.hasSuffix(wanted) else { return line }
        }
        return ""
    }
}
