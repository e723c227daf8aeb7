/// A key store with three replicas, and the node that its clients connect to.
struct ReplicatedStore {
    enum Place: String, CaseIterable {
        /// The node that owns the keys, or the master.
        case owner
        /// A node that forwards commands to the owner.
        case other
    }

    private enum Servers {
        /// The master comes first.
        case peer([RedisServer])
        case vencejo(VencejoCluster)
    }

    let name: String
    let place: Place
    private let servers: Servers

    /// Starts a master with two replicas, and waits until both follow it.
    static func start(_ peer: Peer, isAppendOnly: Bool, _ workspace: Workspace) throws -> Self {
        var servers: [RedisServer] = []
        for number in 1...3 {
            servers.append(
                try RedisServer(
                    binary: peer.binary,
                    workspace: workspace,
                    name: "\(peer.name)-\(number)",
                    isAppendOnly: isAppendOnly,
                    replicaOf: servers.first?.port
                )
            )
        }
        let link = try RedisPipe(port: servers[0].port, timeoutMilliseconds: 30_000)
        _ = try link.call(["SET", "started", "1"])
        guard try link.call(["WAIT", "2", "20000"]) == ["2"] else {
            throw BenchError("the replicas of \(peer.name) did not sync:\n\(servers[1].server.logTail())")
        }
        return Self(name: peer.name, place: .owner, servers: .peer(servers))
    }

    /// Starts three nodes of each program, and returns a store for each binary and client location.
    static func start(_ programs: [Program], at places: [Place], threads: Int?, _ workspace: Workspace) throws -> [Self]
    {
        let clusters = try VencejoCluster.threeNodes("keys", of: programs, threads: threads, workspace)
        return zip(programs, clusters).flatMap { program, cluster in
            places.map { Self(name: program.label("vencejo"), place: $0, servers: .vencejo(cluster)) }
        }
    }

    var isPeer: Bool { if case .peer = servers { true } else { false } }

    var label: String { isPeer ? name : "\(name) at \(place == .owner ? "the owner" : "another node")" }

    /// Returns the port for clients, and the processes with the owner first and the clients' node next. The cluster is
    /// asked each time, because the keys may get another owner during a run.
    func locate() throws -> (port: UInt16, processes: [ServerProcess]) {
        switch servers {
        case .peer(let servers): return (servers[0].port, servers.map(\.server))
        case .vencejo(let cluster):
            let owner = try cluster.ownerOfKeys()
            let port = cluster.file.nodes[place == .owner ? owner : (owner + 1) % 3].respPort
            return (port, (0..<3).map { cluster.servers[(owner + $0) % 3] })
        }
    }
}

extension VencejoCluster {
    /// Starts a cluster for Redis clients of each program, and waits until the nodes have agreed on a feature level.
    static func threeNodes(_ name: String, of programs: [Program], threads: Int?, _ workspace: Workspace) throws
        -> [VencejoCluster]
    {
        let clusters = try programs.map { program in
            try VencejoCluster(
                name: program.directory(name),
                nodeCount: 3,
                binary: program.binary,
                workspace: workspace,
                hasRedisClients: true,
                threads: threads
            )
        }
        Clock.sleep(milliseconds: 2000)
        return clusters
    }
}
