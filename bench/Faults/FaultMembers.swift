import FoundationEssentials
import Primitives

/// Drains, removes and adds nodes under load.
extension FaultRound {
    /// Drains the victim until it is empty, and puts it back into service after a while.
    func drain(_ victim: Int, _ result: inout Result) throws {
        let node = scene.nodes[victim]
        let drained = try BackgroundTask {
            try MemberCommand.post("/drain", [node])
            return Clock.poll(seconds: FaultScene.timeout, every: 200) {
                NodeStatus.ask(node)?.drain.flatMap { $0.state == "empty" ? $0 : nil }
            }
        }.wait(load, seconds: 2 * FaultScene.timeout)
        result.drain = drained
        if let drained, drained.cut > 0 { result.findings.append("\(drained.cut) clients were cut off") }
        if drained == nil { result.findings.append("\(node.id) was not empty in time") }
        load.run(seconds: seconds) { false }
        result.whole = result.began..<Clock.instant()
        try BackgroundTask { try MemberCommand.post("/undrain", [node]) }.wait(load)
    }

    /// Removes the victim from the cluster. Returns after its process has exited by itself.
    func leave(_ victim: Int, _ result: inout Result) throws {
        let (node, server) = (scene.nodes[victim], scene.cluster.servers[victim])
        let others = scene.nodes.filter { $0.id != node.id }
        let before = try BackgroundTask { NodeStatus.first(of: others) }.wait(load)
        try BackgroundTask { try MemberCommand.post("/leave?node=\(node.id)", others) }.wait(load)
        load.run(seconds: FaultScene.timeout) { !server.isRunning }
        result.whole = result.began..<Clock.instant()
        guard !server.isRunning else { throw BenchError("\(node.id) did not leave: \(server.logTail(lines: 2))") }
        let after = try BackgroundTask { NodeStatus.first(of: others) }.wait(load)
        guard let before, let after else { return }
        result.placement = PlacementChange(
            from: before,
            to: after,
            seconds: (result.whole.upperBound - result.began).seconds
        )
    }

    /// Starts a node with the same name and an empty disk, which joins to replace the victim.
    func replace(_ victim: Int, _ result: inout Result) throws {
        let (nodes, node) = (scene.nodes, scene.nodes[victim])
        try? FileManager.default.removeItem(atPath: node.dataDirectory)
        try FileManager.default.createDirectory(atPath: node.dataDirectory, withIntermediateDirectories: true)
        try scene.cluster.servers[victim].start(adding: Newcomer.seeds(nodes.filter { $0.id != node.id }))
        let isSettled = try MemberCommand.settle(nodes, node.id, isMember: true, load)
        if isSettled { result.ready = (Clock.instant() - result.healed).seconds }
        if !isSettled { result.findings.append("the fresh \(node.id) did not get its replicas in time") }
        let (healed, limit) = (result.healed, FaultScene.timeout)
        load.run(seconds: limit) { load.isServed(node: victim, since: healed) }
        // The victim's clients have already moved to another node.
        if load.isServed(node: victim, since: healed) { result.served = 0 }
    }

    /// Adds a node. Returns when all nodes know it, and every node has exactly the replicas of the new placement.
    func join(_ result: inout Result) throws {
        guard let newcomer = scene.newcomer else { throw BenchError("there is no newcomer") }
        let nodes = scene.nodes
        let before = try BackgroundTask { NodeStatus.first(of: nodes) }.wait(load)
        let quiet = Clock.now()
        load.run(seconds: Self.quietSeconds) { false }
        result.began = Clock.instant()
        try newcomer.join(scene)
        let isSettled = try MemberCommand.settle(nodes + [newcomer.node], newcomer.node.id, isMember: true, load)
        result.whole = result.began..<Clock.instant()
        let after = try BackgroundTask { NodeStatus.first(of: nodes) }.wait(load)
        guard isSettled, let before, let after else {
            result.findings.append(
                "\(newcomer.node.id) did not get its replicas in time: \(newcomer.log(lines: 2))"
            )
            return
        }
        result.ready = (result.whole.upperBound - result.began).seconds
        var change = PlacementChange(
            from: before,
            to: after,
            seconds: (result.whole.upperBound - result.began).seconds
        )
        change.window = quiet..<result.began.nanoseconds
        result.placement = change
    }

    /// The duration of the measurement before a change, in seconds.
    private static let quietSeconds = 5.0
}

/// The effect of a change of members on the placement.
struct PlacementChange: Equatable, Sendable {
    /// The number of replicas that were placed on a new node, the total number of replicas, and the number of nodes.
    var moved: Int
    var replicas: Int
    var nodes: Int
    /// The number of replicas on the node that has the most.
    var most: Int
    var seconds: Double
    /// The period before the change in which publish latencies were measured for comparison.
    var window: Range<UInt64> = 0..<0

    init(from before: NodeStatus, to after: NodeStatus, seconds: Double) {
        var counts: [String: Int] = [:]
        moved = 0
        for partition in after.partitions {
            let earlier = before.partitions.first { $0.id == partition.id }?.replicas ?? []
            for replica in partition.replicas {
                counts[replica, default: 0] += 1
                if !earlier.contains(replica) { moved += 1 }
            }
        }
        replicas = counts.values.reduce(0, +)
        nodes = counts.count
        most = counts.values.max() ?? 0
        self.seconds = seconds
    }

    var share: Double { replicas == 0 ? 0 : Double(moved) / Double(replicas) }
    var mostToMean: Double { replicas == 0 ? 0 : Double(most * nodes) / Double(replicas) }
}

extension NodeStatus {
    static func first(of nodes: [ClusterFile.Node]) -> NodeStatus? {
        for node in nodes {
            if let status = ask(node), !status.partitions.isEmpty { return status }
        }
        return nil
    }

    /// Returns true if all nodes have the same placement and exactly the replicas that it gives them. With `isMember`,
    /// the node `name` must be a member with replicas, and otherwise it must be gone.
    ///
    /// Reads no further than the first status that is missing or unsettled.
    static func isSettled(_ statuses: some Sequence<NodeStatus?>, _ name: String, isMember: Bool) -> Bool {
        var previous: NodeStatus?
        return statuses.allSatisfy { status in
            guard let status else { return false }
            defer { previous = status }
            let isPlaced = status.partitions.contains { $0.replicas.contains(name) }
            return status.placementEpoch == (previous ?? status).placementEpoch && !status.partitions.isEmpty
                && isPlaced == isMember && status.nodes.contains { $0.name == name } == isMember
                && status.partitions.allSatisfy {
                    $0.owner != nil && $0.replicas.contains(status.node) == ($0.role != "none")
                }
        }
    }
}

/// Sends commands to the nodes' admin ports, and waits for their effects.
enum MemberCommand {
    /// Sends a command to the first node that accepts it. Retries for up to 30 s if it is refused.
    static func post(_ path: String, _ nodes: [ClusterFile.Node]) throws {
        var reason = ""
        let isTaken = Clock.wait(seconds: 30, every: 200) {
            for node in nodes {
                guard let answer = AdminPort.post(path, node) else { continue }
                if answer.status == 200 { return true }
                reason = String(decoding: answer.body, as: UTF8.self)
            }
            return false
        }
        if !isTaken { throw BenchError("POST \(path): \(reason.isEmpty ? "no answer" : reason)") }
    }

    /// Waits until the nodes have settled with or without the node `name`.
    static func settle(
        _ nodes: [ClusterFile.Node],
        _ name: String,
        isMember: Bool,
        _ load: FailoverLoad?
    ) throws -> Bool {
        let look = BackgroundTask {
            // A status costs milliseconds of CPU on both sides, which would show in the latency under test. So each
            // poll starts with the node at which the last one stopped, and usually asks no other.
            var lagging = 0
            return Clock.wait(seconds: FaultScene.timeout, every: 200) {
                let statuses = (lagging..<lagging + nodes.count).lazy.map { position in
                    lagging = position % nodes.count
                    return NodeStatus.ask(nodes[lagging])
                }
                return NodeStatus.isSettled(statuses, name, isMember: isMember)
            }
        }
        if let load { return try look.wait(load, seconds: 2 * FaultScene.timeout) }
        return try Clock.wait(seconds: 2 * FaultScene.timeout, every: 200) { look.isDone } && look.value()
    }
}

/// An additional node that joins the cluster and leaves it again.
final class Newcomer {
    let node: ClusterFile.Node
    private let arguments: [String]
    private let logPath: String
    private var server: ServerProcess?

    init(
        host: String,
        launcher: [String],
        cluster: VencejoCluster,
        binary: String,
        workspace: Workspace
    ) throws {
        let ports = try freePorts(count: 4)
        let id = "n\(cluster.file.nodes.count + 1)"
        node = ClusterFile.Node(
            id: id,
            host: host,
            gatewayPort: ports[0],
            meshPort: ports[1],
            gossipPort: ports[2],
            adminPort: ports[3],
            dataDirectory: try workspace.subdirectory("faults/\(id)")
        )
        var file = cluster.file
        file.nodes.append(node)
        let configuration = try workspace.write(file.text(), to: "faults/joins.toml")
        arguments =
            launcher + [binary, "serve", "--config", configuration, "--node", id] + Self.seeds(cluster.file.nodes)
        logPath = "\(workspace.path)/faults/\(id).log"
    }

    /// Returns the arguments with which a node joins the cluster of `nodes`.
    static func seeds(_ nodes: [ClusterFile.Node]) -> [String] {
        nodes.prefix(2).flatMap { ["--join", "\($0.host):\($0.gossipPort)"] }
    }

    /// The node, if it is running.
    var joined: [ClusterFile.Node] { server == nil ? [] : [node] }

    func log(lines: Int) -> String { server?.logTail(lines: lines) ?? "" }

    func join(_ scene: FaultScene) throws {
        server = try ServerProcess(name: node.id, arguments: arguments, logPath: logPath)
    }

    /// Removes the node from the cluster if it is running. With `load`, the load continues meanwhile.
    func leave(_ scene: FaultScene, _ load: FailoverLoad?) throws {
        guard let server else { return }
        let (nodes, id) = (scene.nodes, node.id)
        if let load {
            try BackgroundTask { try MemberCommand.post("/leave?node=\(id)", nodes) }.wait(load)
            load.run(seconds: FaultScene.timeout) { !server.isRunning }
        } else {
            try MemberCommand.post("/leave?node=\(id)", nodes)
            Clock.wait(seconds: FaultScene.timeout, every: 200) { !server.isRunning }
        }
        guard !server.isRunning else { throw BenchError("\(id) did not leave: \(log(lines: 2))") }
        self.server = nil
        guard try MemberCommand.settle(nodes, id, isMember: false, load) else {
            throw BenchError("\(id) has left, and the others did not get its replicas in time")
        }
        try removeData()
    }

    /// Kills the node and removes it from the cluster, after a cell that failed.
    func abandon(_ scene: FaultScene) {
        guard let server else { return }
        server.kill()
        self.server = nil
        try? MemberCommand.post("/forget?node=\(node.id)", scene.nodes)
        try? removeData()
    }

    private func removeData() throws {
        try FileManager.default.removeItem(atPath: node.dataDirectory)
        try FileManager.default.createDirectory(atPath: node.dataDirectory, withIntermediateDirectories: true)
    }
}
