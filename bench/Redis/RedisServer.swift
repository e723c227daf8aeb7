/// When Redis syncs its append-only file to disk. Redis's default is every second.
enum RedisFsync: String, CaseIterable {
    case everysec
    case always
}

/// A redis-server under test, on a free port. By default without persistence, which Pub/Sub does not have either.
final class RedisServer {
    /// The milliseconds after which Sentinels and Redis Cluster give up on a master.
    static let failureTimeout = 5000

    let server: ServerProcess
    let port: UInt16
    /// For the cluster bus, if the server is a cluster node.
    let busPort: UInt16

    init(
        binary: String,
        workspace: Workspace,
        name: String = "redis",
        isAppendOnly: Bool = false,
        fsync: RedisFsync = .everysec,
        replicaOf master: UInt16? = nil,
        isClusterNode: Bool = false,
        launcher: [String] = []
    ) throws {
        let ports = try freePorts(count: 2)
        port = ports[0]
        busPort = ports[1]
        let directory = try workspace.subdirectory(name)
        var arguments = [
            binary, "--port", "\(port)", "--bind", "127.0.0.1", "--save", "", "--appendonly",
            isAppendOnly ? "yes" : "no", "--appendfsync", fsync.rawValue, "--maxclients", "19000",
            "--client-output-buffer-limit", "pubsub", "0", "0",
            // The initial sync to a replica starts immediately. By default, Redis waits 5 s for other replicas.
            "0", "--repl-diskless-sync-delay", "0", "--dir", directory,
        ]
        if isClusterNode {
            arguments += [
                "--cluster-enabled", "yes", "--cluster-port", "\(ports[1])",
                "--cluster-node-timeout", "\(Self.failureTimeout)",
            ]
        }
        if let master { arguments += ["--replicaof", "127.0.0.1 \(master)"] }
        server = try ServerProcess(name: name, arguments: launcher + arguments, logPath: "\(directory)/redis.log")
        try awaitAnswer()
    }

    /// Returns when the server accepts connections.
    func awaitAnswer() throws { try server.awaitAnswer(port: port) }
}
