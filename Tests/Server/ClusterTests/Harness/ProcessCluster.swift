import Admin
import AdminClient
import ClusterConfiguration
import Foundation
import Glibc
import Locks
import Primitives
import TestKit
import Testing
import VencejoClient

@testable import vencejo

/// Nodes as real processes on loopback, with their own configuration and data directories. Created by `run`, which
/// leaves nothing behind: no process, no file, no mount.
final class ProcessCluster: Sendable {
    struct Node: Sendable {
        var id: String
        var gateway: Int
        var mesh: Int
        var gossip: Int
        var admin: Int
        /// The ports for plain Redis, Redis Cluster and Sentinel clients. 0 disables one.
        var resp: Int
        var respCluster: Int
        var sentinel: Int
        var data: String
        var zone: String
        var host = "127.0.0.1"
        var url: String { "ws://127.0.0.1:\(gateway)/connection/websocket" }
    }

    /// What differs between tests.
    struct Options: Sendable {
        var nodes = 3
        /// How many nodes, counted from the first, found the cluster (nil: all). The others join later.
        var founders: Int?
        /// `cluster`, `standalone`, `redis`, for which `run` starts a server, or `shim`: the server is a cluster.
        var mode = "cluster"
        /// The address of an externally managed server.
        var redisPort: Int?
        /// Settings for `[redis]`.
        var redisKeys = ""
        /// Passed to redis-server.
        var redisArguments: [String] = []
        var partitions = 8
        var secret = "a-secret-of-the-tests-only"
        /// TOML after `[cluster]`'s own settings. Nodes have several shards, as on real servers.
        var clusterKeys = ProcessCluster.usualShards
        /// TOML of further sections.
        var sections = ""
        /// Where each node keeps its data; nil = in the test's directory.
        var dataDirectories: [Int: String] = [:]
        /// Same zone for all nodes.
        var zones = ["a", "b", "c", "d", "e"]
        var minFreeDisk = "0"
        var hasRedisClients = false
        /// For the Redis keyspace.
        var keyPartitions = 1
        var environment: [String: String] = [:]
        var logLevel = "info"
    }

    /// The shard count of each node, from a list such as "96,3". The last number applies to all further nodes.
    private static let shards = (ProcessInfo.processInfo.environment["VENCEJO_TEST_SHARDS"] ?? "3")
        .components(separatedBy: ",")
    private static let usualShards = "threads = " + shards[shards.count - 1]

    private struct Running {
        var child: ChildProcess?
        var lines: [String] = []
    }

    let directory: String
    let options: Options
    let nodes: [Node]
    /// In Redis mode.
    let redis: RedisProcess?
    let configurationPath: String
    private let running: Lock<[Running]>

    private init(_ options: Options) throws {
        self.options = options
        directory =
            FileManager.default.temporaryDirectory.path
            + "/vencejo-test-\(getpid())-\(UInt32.random(in: 0 ... .max))"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        configurationPath = directory + "/cluster.toml"
        let ports = freePorts(options.nodes * 7)
        var nodes: [Node] = []
        for index in 0..<options.nodes {
            nodes.append(
                Node(
                    id: "n\(index + 1)",
                    gateway: ports[index * 7],
                    mesh: ports[index * 7 + 1],
                    gossip: ports[index * 7 + 6],
                    admin: ports[index * 7 + 2],
                    resp: options.hasRedisClients ? ports[index * 7 + 3] : 0,
                    respCluster: options.hasRedisClients ? ports[index * 7 + 4] : 0,
                    sentinel: options.hasRedisClients ? ports[index * 7 + 5] : 0,
                    data: options.dataDirectories[index] ?? "\(directory)/data/n\(index + 1)",
                    zone: options.zones[index % options.zones.count]
                )
            )
        }
        self.nodes = nodes
        let needsServer = options.mode == "redis" && options.redisPort == nil
        redis = needsServer ? try RedisProcess(port: freePort(), options.redisArguments) : nil
        running = Lock(nodes.map { _ in Running() })
        try toml().write(toFile: configurationPath, atomically: true, encoding: .utf8)
    }

    /// The founding nodes.
    var founders: [Node] { Array(nodes.prefix(options.founders ?? nodes.count)) }

    /// The configuration file. `secret` and `nodes` may differ for one that joins, or that must be refused.
    func toml(secret: String? = nil, nodes: [Node]? = nil) -> String {
        var text = """
            [cluster]
            name = "test"
            mode = "\(options.mode == "redis" ? "cluster" : options.mode)"
            backplane = "\(options.mode == "redis" ? "redis" : "cluster")"
            partitions = \(options.partitions)
            replication_factor = \(min(3, options.nodes))
            secret = "\(secret ?? options.secret)"
            \(options.clusterKeys)

            """
        for node in nodes ?? founders {
            text += """
                [[node]]
                id = "\(node.id)"
                host = "\(node.host)"
                zone = "\(node.zone)"
                gateway_port = \(node.gateway)
                resp_port = \(node.resp)
                cluster_port = \(node.respCluster)
                sentinel_port = \(node.sentinel)
                mesh_port = \(node.mesh)
                gossip_port = \(node.gossip)
                admin_port = \(node.admin)
                data_dir = "\(node.data)"

                """
        }
        let namespaces = [
            ("", "guaranteed"), ("best:", "best_effort"), ("ws_broadcast", "best_effort"), ("kept:", "retained"),
        ]
        for (prefix, deliveryClass) in namespaces {
            text += """
                [[namespace]]
                prefix = "\(prefix)"
                class = "\(deliveryClass)"
                publish_rate = 0
                anonymous_subscribe = true
                anonymous_publish = true

                """
        }
        if let port = options.redisPort ?? redis?.port {
            text += """
                [redis]
                url = "redis://127.0.0.1:\(port)/0"
                retry_max = "500ms"
                probe_interval = "500ms"
                \(options.redisKeys)

                """
        }
        return text + """
            [log]
            wal_file_size = "4MiB"
            min_free_disk = \(options.minFreeDisk)
            \(options.keyPartitions == 1 ? "" : "[keys]\npartitions = \(options.keyPartitions)")
            \(options.sections)
            """
    }

    // MARK: Lifecycle

    /// Runs `body` with a cluster that is not started yet. Whatever happens, its processes are killed and its files
    /// deleted afterwards; when `body` throws or records an issue, the nodes' last lines are printed.
    static func run(
        _ options: Options = Options(),
        _ body: (ProcessCluster) async throws -> Void
    ) async throws {
        if options.mode == "shim" {
            return try await run(redisClients()) { base in
                try await base.startAndAwaitReady()
                var over = options
                over.mode = "redis"
                over.redisPort = base.nodes[1].resp
                try await run(over, body)
            }
        }
        let cluster = try ProcessCluster(options)
        do {
            try cluster.redis?.start()
            try await body(cluster)
        } catch {
            await cluster.end(showingLogs: true)
            throw error
        }
        await cluster.end(showingLogs: false)
    }

    private func end(showingLogs: Bool) async {
        for index in nodes.indices { _ = await kill(index) }
        redis?.stop()
        if showingLogs { printLogs(25) }
        if ProcessInfo.processInfo.environment["VENCEJO_TEST_KEEP"] == nil {
            try? FileManager.default.removeItem(atPath: directory)
        } else {
            print("kept: \(directory)")
        }
    }

    /// Prints the last lines of every node.
    func printLogs(_ count: Int) {
        for (index, node) in nodes.enumerated() {
            for line in log(index).suffix(count) { print("\(node.id) | \(line)") }
        }
    }

    /// Starts one node. `arguments` replace `serve --node … --config …` when given, `program` the one under test.
    @discardableResult
    func start(
        _ index: Int,
        environment: [String: String] = [:],
        arguments: [String]? = nil,
        program: String? = nil
    ) throws -> ChildProcess {
        var environment = environment
        if index < Self.shards.count - 1, options.clusterKeys.hasPrefix(Self.usualShards) {
            environment.merge(["VENCEJO_CLUSTER_THREADS": Self.shards[index]]) { own, _ in own }
        }
        let child = try launch(
            arguments
                ?? [
                    "serve", "--node", nodes[index].id, "--config", configurationPath, "--log-level", options.logLevel,
                ],
            environment: environment,
            program: program
        ) { line in
            self.running.withLock { running in
                if running[index].lines.count >= 20_000 { running[index].lines.removeFirst(10_000) }
                running[index].lines.append(line)
            }
        }
        running.withLock { $0[index].child = child }
        return child
    }

    /// Starts a node whose file lists only itself. It joins through the gossip address of `seed`.
    @discardableResult
    func start(_ index: Int, join seed: Int, secret: String? = nil) throws -> ChildProcess {
        let path = "\(directory)/\(nodes[index].id).toml"
        try toml(secret: secret, nodes: [nodes[index]]).write(toFile: path, atomically: true, encoding: .utf8)
        return try start(
            index,
            arguments: [
                "serve", "--config", path, "--log-level", options.logLevel, "--join", "127.0.0.1:\(nodes[seed].gossip)",
            ]
        )
    }

    /// Starts `vencejo` with any arguments; it dies with this process.
    func launch(
        _ arguments: [String],
        environment: [String: String] = [:],
        program: String? = nil,
        onLine: @escaping @Sendable (String) -> Void
    ) throws -> ChildProcess {
        var (arguments, environment) = (arguments, environment)
        // Redis mode insists on a choice.
        let key = "VENCEJO_AUTH_DEFAULT_ACCESS"
        if program == nil, options.mode == "redis", !options.sections.contains("default_access") {
            environment[key] = environment[key] ?? options.environment[key] ?? "closed"
        }
        if arguments.first == "serve" { arguments.append("--stop-with-input") }
        return try ChildProcess.start(
            try program ?? Executable.vencejo(),
            arguments,
            environment: Executable.environment(options.environment.merging(environment) { $1 }),
            onLine: onLine
        )
    }

    func startAll() throws { for index in nodes.indices { try start(index) } }

    /// Starts all nodes and waits until they are ready.
    func startAndAwaitReady(within seconds: Double = 60) async throws {
        try startAll()
        try await awaitReady(within: seconds)
    }

    func child(_ index: Int) -> ChildProcess? { running.withLock { $0[index].child } }

    /// kill -9; returns when the process is gone.
    @discardableResult
    func kill(_ index: Int) async -> ChildProcess.Exit? {
        guard let child = child(index) else { return nil }
        child.signal(SIGKILL)
        let exit = await child.wait()
        running.withLock { $0[index].child = nil }
        return exit
    }

    /// Sends SIGTERM and returns the exit status.
    @discardableResult
    func stop(_ index: Int) async -> ChildProcess.Exit? {
        guard let child = child(index) else { return nil }
        child.signal(SIGTERM)
        let exit = await child.wait()
        running.withLock { $0[index].child = nil }
        return exit
    }

    /// On a busy machine, a process may answer some more requests before the thread that received the signal runs.
    func pause(_ index: Int) {
        guard let child = child(index) else { return }
        child.signal(SIGSTOP)
        for _ in 0..<2000 {
            let state = try? String(contentsOfFile: "/proc/\(child.pid)/stat", encoding: .utf8)
            guard state?.contains(") T ") == false else { return }
            usleep(1000)
        }
    }

    func resume(_ index: Int) { child(index)?.signal(SIGCONT) }

    /// The node's whole output, across restarts.
    func log(_ index: Int) -> [String] { running.withLock { $0[index].lines } }

    // MARK: Queries

    func admin(_ index: Int) -> AdminClient { AdminClient(host: "127.0.0.1", port: nodes[index].admin) }

    func status(_ index: Int) async throws -> StatusReport { try await admin(index).status() }

    /// Waits until these nodes (default: all) are ready and know an owner for every partition. Fails immediately if a
    /// node exits.
    func awaitReady(_ indices: [Int]? = nil, within seconds: Double = 60) async throws {
        let seconds = seconds * Executable.slowdown
        var reason = ""
        // Regular checks of a ready node would look like a load balancer's, and delay its drain.
        var ready: Set<Int> = []
        let isReady = try await eventually(within: seconds) {
            let awaited = indices ?? Array(nodes.indices)
            for index in awaited {
                if let exit = child(index)?.exit {
                    let last = log(index).suffix(2).joined(separator: " ↵ ")
                    throw ClusterFailure("\(nodes[index].id) exited with \(exit): \(last)")
                }
            }
            // A status is expensive, so nobody is asked for one until all are ready.
            for index in awaited where !ready.contains(index) {
                guard let text = await admin(index).unreadiness() else {
                    ready.insert(index)
                    continue
                }
                reason = "\(nodes[index].id): \(text)"
                return false
            }
            for index in awaited {
                guard let row = try? await status(index).partitions.first(where: { $0.owner == nil }) else { continue }
                reason = "\(nodes[index].id): partition \(row.id) has no owner"
                return false
            }
            return true
        }
        if !isReady { throw ClusterFailure("not ready within \(seconds) s: \(reason)") }
    }

    /// For `Options.sections`: a starved node keeps its partitions. One that is killed still loses them at once.
    static let patientFailover =
        "[raft]\nelection_ms = 5000\ncontrol_election_ms = 5000\n[liveness]\nsuspect_ms = 4000\n"

    /// Waits until ownership has stopped moving. The first elections may be won by others than the preferred owners.
    func awaitPreferredOwners() async throws {
        let isSettled = try await eventually(within: 120 * Executable.slowdown) {
            for index in nodes.indices {
                guard let partitions = try? await status(index).partitions else { return false }
                if partitions.contains(where: { $0.owner != $0.replicas.first }) { return false }
            }
            return true
        }
        if !isSettled { throw ClusterFailure("some partitions did not reach their preferred owners") }
    }

    func partition(of room: String) -> Int {
        Int(HashSlot.slot(of: Array(room.utf8))) * options.partitions / Int(HashSlot.count)
    }

    /// The index of the room's owner in the highest term that any node reports, or nil if there is none.
    func owner(of room: String, asking: [Int]? = nil) async -> Int? {
        // A paused node should not delay the answer, but on a busy machine all nodes may be slow.
        if let found = await owner(of: room, asking: asking, timeout: .milliseconds(800)) { return found }
        return await owner(of: room, asking: asking, timeout: .seconds(10))
    }

    private func owner(of room: String, asking: [Int]?, timeout: Interval) async -> Int? {
        var best: (term: UInt64, owner: String)?
        for index in asking ?? Array(nodes.indices) where child(index) != nil {
            guard let report = try? await admin(index).status(timeout: timeout) else { continue }
            guard let row = report.partitions.first(where: { $0.id == partition(of: room) }), let owner = row.owner
            else { continue }
            if best.map({ row.term > $0.term }) ?? true { best = (row.term, owner) }
        }
        return best.flatMap { found in nodes.firstIndex { $0.id == found.owner } }
    }

    /// A connected client whose first choice is node `index`; `alone` disables failover.
    func client(_ index: Int, alone: Bool = false, _ change: (inout ClientSettings) -> Void = { _ in }) async throws
        -> VencejoClient
    {
        var settings = ClientSettings()
        settings.backoffMilliseconds = 20...500
        change(&settings)
        let order = alone ? [index] : nodes.indices.map { (index + $0) % nodes.count }
        return try await VencejoClient.connect(order.map { nodes[$0].url }, settings: settings)
    }

    /// The sum of a metric's samples, or of those with `label`. Nil if the node has none.
    func metric(_ name: String, of index: Int, label: String = "") async throws -> Double? {
        // A scrape visits every shard, which takes seconds if there are many on a busy machine.
        let values = try await admin(index).get("/metrics", timeout: .seconds(30)).text.split(separator: "\n")
            .filter { $0.hasPrefix(name + "{") && (label.isEmpty || $0.contains(label)) }.compactMap {
                $0.split(separator: " ").last.flatMap(Double.init)
            }
        return values.isEmpty ? nil : values.reduce(0, +)
    }

    /// One request to the node's gateway.
    func post(
        _ index: Int,
        _ path: String,
        _ body: String,
        headers: [(name: String, value: String)] = [],
        within seconds: Int = 20
    ) async throws -> HTTPExchange.Response {
        try await HTTPExchange.send(
            "POST",
            host: "127.0.0.1",
            port: nodes[index].gateway,
            path: path,
            headers: [("Content-Type", "application/json")] + headers,
            body: Array(body.utf8),
            timeout: .seconds(.init(seconds))
        )
    }
}

/// These take precedence over the methods with a default timeout, which a node on a busy machine can exceed.
extension AdminClient {
    func get(_ path: String) async throws -> HTTPExchange.Response { try await get(path, timeout: .seconds(20)) }

    func status() async throws -> StatusReport { try await status(timeout: .seconds(20)) }

    func unreadiness() async -> String? {
        do {
            let response = try await get("/health/ready")
            return response.status == 200 ? nil : response.text
        } catch {
            return AdminClient.explain(error)
        }
    }
}

/// Why a cluster did not do what a test needs.
struct ClusterFailure: Error, CustomStringConvertible {
    let description: String
    init(_ description: String) { self.description = description }
}

/// The program under test.
enum Executable {
    /// Stretches the time that programs get to become ready or to exit.
    static let slowdown: Double = ProcessInfo.processInfo.environment["VENCEJO_SANITIZED"] == nil ? 1 : 3

    /// `VENCEJO_BIN`, else the one that was built with these tests.
    static func vencejo() throws -> String {
        if let named = ProcessInfo.processInfo.environment["VENCEJO_BIN"] { return named }
        let root = Checkout.root
        var candidates = [URL(fileURLWithPath: ClusterSupervisor.ownExecutable).deletingLastPathComponent().path]
        for argument in CommandLine.arguments {
            candidates.append(URL(fileURLWithPath: argument).deletingLastPathComponent().path)
        }
        candidates += ["\(root)/.build/debug", "\(root)/.build/release"]
        for folder in candidates where FileManager.default.isExecutableFile(atPath: folder + "/vencejo") {
            return folder + "/vencejo"
        }
        throw ClusterFailure("no vencejo next to the tests; build it or set VENCEJO_BIN")
    }

    /// This process's environment without the variables that a node would read as settings or a proxy, plus `more`.
    static func environment(_ more: [String: String] = [:]) -> [String: String] {
        ProcessInfo.processInfo.environment
            .filter { !$0.key.hasPrefix("VENCEJO_") && !$0.key.lowercased().hasSuffix("_proxy") }
            .merging(more) { $1 }
    }

    /// Runs a program to completion, and returns its output and exit status.
    static func run(
        _ executable: String,
        _ arguments: [String],
        environment: [String: String] = environment(),
        within seconds: Double = 60
    ) async throws -> (exit: ChildProcess.Exit, lines: [String]) {
        let lines = Lines()
        let child = try ChildProcess.start(executable, arguments, environment: environment) { lines.append($0) }
        guard try await eventually(within: seconds * slowdown, { child.exit != nil }) else {
            child.signal(SIGKILL)
            _ = await child.wait()
            throw ClusterFailure("\(executable) \(arguments) did not exit: \(lines.all.suffix(5))")
        }
        return (await child.wait(), lines.all)
    }

    /// Runs `vencejo` to completion.
    static func run(_ arguments: [String], environment: [String: String] = [:], within seconds: Double = 60)
        async throws -> (exit: ChildProcess.Exit, lines: [String])
    {
        try await run(
            vencejo(),
            arguments,
            environment: Executable.environment(environment),
            within: seconds
        )
    }
}

/// Lines collected from a thread.
final class Lines: Sendable {
    private let list = Lock<[String]>([])
    func append(_ line: String) { list.withLock { $0.append(line) } }
    var all: [String] { list.withLock { $0 } }
    func contains(_ text: String) -> Bool { all.contains { $0.contains(text) } }
}
