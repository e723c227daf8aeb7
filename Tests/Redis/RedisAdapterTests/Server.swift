import TestKit
import Testing

/// The kinds of server that the adapter is tested against. It must behave the same with both.
enum Server: String, CaseIterable, CustomTestStringConvertible {
    case redis = "redis-server"
    /// Real nodes of Vencejo, with their key partition in a log on disk.
    case vencejo = "Vencejo"

    var testDescription: String { rawValue }

    /// The kinds that this machine can run.
    static var here: [Server] { RedisProcess.isInstalled ? allCases : [.vencejo] }

    /// Creates a server without starting it.
    func make(password: String = "") throws -> RedisProcess {
        switch self {
        case .redis: try RedisProcess(port: freePort(), password.isEmpty ? [] : ["--requirepass", password])
        case .vencejo: try RedisProcess.vencejoNodes(password: password)[0]
        }
    }

    /// Starts them, runs `body`, and stops them whatever happens.
    static func run(_ servers: [RedisProcess], _ body: () async throws -> Void) async throws {
        defer { for server in servers { server.stop() } }
        try RedisProcess.start(servers)
        try await body()
    }

    /// Runs `body` with a server of its own.
    func run(password: String = "", _ body: (RedisProcess) async throws -> Void) async throws {
        let server = try make(password: password)
        try await Server.run([server]) { try await body(server) }
    }

    /// Runs `body` with a redis-server and its replica, or with a cluster of three nodes.
    func runReplicated(_ body: ([RedisProcess]) async throws -> Void) async throws {
        switch self {
        case .redis:
            let master = try make()
            let replica = try RedisProcess(
                port: freePort(),
                ["--replicaof", "127.0.0.1 \(master.port)", "--repl-diskless-sync-delay", "0"]
            )
            try await Server.run([master, replica]) {
                let isLinked = try await eventually {
                    try replica.command(["INFO", "replication"]).contains("master_link_status:up")
                }
                #expect(isLinked)
                try await body([master, replica])
            }
        case .vencejo:
            let nodes = try RedisProcess.vencejoNodes(3)
            try await Server.run(nodes) { try await body(nodes) }
        }
    }

    /// Runs `body` with three Sentinels that know each other and the replicas. A node of Vencejo is one itself.
    func runSentinels(of nodes: [RedisProcess], _ body: ([RedisProcess]) async throws -> Void) async throws {
        guard self == .redis else { return try await body(nodes) }
        let files = try TemporaryDirectory()
        defer { withExtendedLifetime(files) {} }
        var sentinels: [RedisProcess] = []
        for _ in 0..<3 {
            let port = freePort()
            let text = """
                sentinel monitor mymaster 127.0.0.1 \(nodes[0].port) 2
                sentinel down-after-milliseconds mymaster 1000
                sentinel parallel-syncs mymaster 1
                sentinel failover-timeout mymaster 10000

                """
            sentinels.append(try RedisProcess(port: port, [files.write(text, to: "\(port).conf"), "--sentinel"]))
        }
        try await Server.run(sentinels) {
            let isAgreed = try await eventually(within: 60) {
                try sentinels.allSatisfy {
                    let said = try $0.command(["SENTINEL", "MASTER", "mymaster"])
                    return said.contains("num-other-sentinels\r\n$1\r\n2") && said.contains("num-slaves\r\n$1\r\n1")
                }
            }
            #expect(isAgreed, "the Sentinels have found each other and the replica")
            try await body(sentinels)
        }
    }
}
