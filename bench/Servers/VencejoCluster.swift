/// A running cluster of Vencejo nodes.
final class VencejoCluster {
    let file: ClusterFile
    private(set) var servers: [ServerProcess] = []
    /// Its directory is removed with it, so it has to live as long as the nodes.
    private let workspace: Workspace

    /// Returns the named program, or by default the one in the directory of this program. Returns nil if there is none.
    static func findBinary(_ named: String?) -> String? {
        if let named { return isExecutableFile(named) ? named : nil }
        guard let own = try? ownProgram(), let slash = own.lastIndex(of: "/") else { return nil }
        let candidate = "\(own[..<slash])/vencejo"
        return isExecutableFile(candidate) ? candidate : nil
    }

    /// Where a node runs.
    struct Place {
        var host = loopbackHost
        /// The command that starts the node's program there, such as nsenter.
        var launcher: [String] = []
        /// Nil for a directory in the workspace.
        var dataDirectory: String?
    }

    /// Starts `nodeCount` nodes, and waits until all of them are ready.
    init(
        name: String,
        nodeCount: Int,
        binary: String,
        workspace: Workspace,
        places: [Place] = [],
        hasRedisClients: Bool = false,
        redis: ClusterFile.Redis? = nil,
        threads: Int? = nil,
        adjust: (inout ClusterFile) -> Void = { _ in }
    ) throws {
        var nodes: [ClusterFile.Node] = []
        let ports = try freePorts(count: nodeCount * 5)
        for index in 0..<nodeCount {
            let place = index < places.count ? places[index] : Place()
            nodes.append(
                ClusterFile.Node(
                    id: "n\(index + 1)",
                    host: place.host,
                    gatewayPort: ports[index * 5],
                    meshPort: ports[index * 5 + 1],
                    gossipPort: ports[index * 5 + 4],
                    adminPort: ports[index * 5 + 2],
                    respPort: hasRedisClients ? ports[index * 5 + 3] : 0,
                    dataDirectory: try place.dataDirectory ?? workspace.subdirectory("\(name)/n\(index + 1)")
                )
            )
        }
        var file = ClusterFile(nodes: nodes, redis: redis)
        file.threads = threads
        adjust(&file)
        self.file = file
        self.workspace = workspace
        _ = try workspace.subdirectory(name)
        let configuration = try workspace.write(file.text(), to: "\(name)/cluster.toml")
        for (index, node) in nodes.enumerated() {
            let launcher = index < places.count ? places[index].launcher : []
            servers.append(
                try ServerProcess(
                    name: node.id,
                    arguments: launcher + [binary, "serve", "--config", configuration, "--node", node.id],
                    logPath: "\(workspace.path)/\(name)/\(node.id).log"
                )
            )
        }
        // Under valgrind, a large configuration takes minutes.
        for index in nodes.indices { try waitUntilReady(index, seconds: 300) }
    }

    func waitUntilReady(_ index: Int, seconds: Double) throws {
        let server = servers[index]
        let isReady = try Clock.wait(seconds: seconds, every: 50) {
            if AdminPort.isReady(file.nodes[index]) { return true }
            if server.isRunning { return false }
            throw BenchError("node \(server.name) exited during startup:\n\(server.logTail())")
        }
        guard isReady else { throw BenchError("node \(server.name) is not ready:\n\(server.logTail())") }
        // A node has several threads. Measuring a shell that waits for it would show no CPU time and no memory.
        guard server.threads().count != 1 else {
            throw BenchError("node \(server.name) is not the process that was started: a wrapper must use exec")
        }
    }

    /// Returns the port for Redis clients of a node that does not own the keys. In a cluster of one node, returns that
    /// node's port.
    func respPortBesideKeys() throws -> UInt16 {
        file.nodes[file.nodes.count > 1 ? (try ownerOfKeys() + 1) % file.nodes.count : 0].respPort
    }

    /// Returns the index of the node that owns the keys.
    func ownerOfKeys() throws -> Int {
        let owner = Clock.poll(seconds: 10, every: 50) {
            // The partitions of keys are numbered after those of rooms.
            AdminPort.owner(of: file.partitions, asking: file.nodes[0], nodes: file.nodes.map(\.id))
        }
        guard let owner else { throw BenchError("the keys have no owner") }
        return owner
    }

    func stop() { for server in servers { server.kill() } }

    func processorMicroseconds() -> [UInt64] { servers.map { $0.processorMicroseconds() } }
}
