import Glibc
import Primitives

/// The cluster in its namespaces, with the means to cause faults.
final class FaultScene {
    let cluster: VencejoCluster
    let network: FaultNetwork
    let workspace: Workspace
    /// Nil if this run has no disk faults.
    let disks: FaultDisks?
    var nodes: [ClusterFile.Node] { cluster.file.nodes }
    /// Nil if no node joins in this run.
    let newcomer: Newcomer?
    /// The time in which a node must come back, in seconds.
    static let timeout = 60.0

    init(nodeCount: Int, threads: Int, hasNewcomer: Bool, hasDisks: Bool, binary: String, workspace: Workspace) throws {
        let network = try FaultNetwork(nodes: nodeCount + (hasNewcomer ? 1 : 0))
        let disks = hasDisks ? try FaultDisks(nodes: nodeCount, workspace: workspace) : nil
        let places = try (0..<nodeCount).map { node in
            VencejoCluster.Place(
                host: network.hosts[node],
                launcher: try network.launcher(node),
                dataDirectory: try disks?.data(node)
            )
        }
        cluster = try VencejoCluster(
            name: "faults",
            nodeCount: nodeCount,
            binary: binary,
            workspace: workspace,
            places: places,
            threads: threads
        )
        newcomer =
            hasNewcomer
            ? try Newcomer(
                host: network.hosts[nodeCount],
                launcher: try network.launcher(nodeCount),
                cluster: cluster,
                binary: binary,
                workspace: workspace
            ) : nil
        self.network = network
        self.disks = disks
        self.workspace = workspace
    }

    /// Returns names of rooms, two for each node that owns partitions.
    func rooms(_ name: String, _ status: NodeStatus) -> [String] {
        var rooms: [String] = []
        var counts: [String: Int] = [:]
        for number in 0..<1000 where rooms.count < 2 * nodes.count {
            let room = "\(name)-\(number)"
            guard let owner = partition(of: room, status)?.owner, counts[owner, default: 0] < 2 else { continue }
            counts[owner, default: 0] += 1
            rooms.append(room)
        }
        return rooms
    }

    func partition(of room: String, _ status: NodeStatus) -> NodeStatus.Partition? {
        status.partition(of: room, cluster.file.partitions)
    }

    /// Returns the status of the first node that answers, starting with the last node.
    func status() throws -> NodeStatus {
        guard let status = NodeStatus.first(of: nodes.reversed()) else { throw BenchError("no node answers") }
        return status
    }

    /// Restarts nodes that have exited, and waits until all nodes are ready.
    func awaitReady() throws {
        for index in nodes.indices {
            if !cluster.servers[index].isRunning { try cluster.servers[index].start() }
        }
        for index in nodes.indices { try cluster.waitUntilReady(index, seconds: Self.timeout) }
    }

    /// Returns the node with the given role, and the measured room for which it was selected. `turn` selects the room.
    /// An owner or follower is preferably not the leader of the control group.
    func victim(_ role: FaultVictim, _ rooms: [String], turn: Int, _ status: NodeStatus) -> (node: Int, room: Int)? {
        func index(_ name: String?) -> Int? { name.flatMap { name in nodes.firstIndex { $0.id == name } } }
        if role == .newcomer { return (0, turn % rooms.count) }
        let leader = index(status.controlLeader)
        if role == .control { return leader.map { ($0, turn % rooms.count) } }
        var second: (node: Int, room: Int)?
        for step in rooms.indices {
            let room = (turn + step) % rooms.count
            guard let partition = partition(of: rooms[room], status), let owner = partition.owner else { continue }
            let candidates = role == .owner ? [owner] : partition.replicas.filter { $0 != owner }
            for candidate in candidates.compactMap(index) {
                if candidate != leader { return (candidate, room) }
                second = second ?? (candidate, room)
            }
        }
        return second
    }
}
