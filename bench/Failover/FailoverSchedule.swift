import Primitives
import Synchronization

/// Repeats these steps while the load continues: wait, kill a node, restart it, wait until it is ready.
struct FailoverSchedule {
    struct Fault {
        var node: Int
        /// True if the node owned the partition of the selected room. False if the owner was unknown and the node was
        /// selected by rotation.
        var wasOwner: Bool
        var killed: Instant
        var restarted: Instant
        var ready: Instant?
    }

    var kills: Int
    var settle: Double
    var restartAfter: Double
    /// The time that a restarted node has to become ready, in seconds.
    var timeout = 60.0

    /// Kills the owners of the rooms, one after the other.
    func run(_ load: FailoverLoad, _ cluster: VencejoCluster) throws -> [Fault] {
        var progress = Progress()
        defer { progress.finish() }
        try load.start()
        var faults: [Fault] = []
        for kill in 0..<kills {
            progress.show("kill \(kill + 1) of \(kills)", Double(kill) / Double(kills))
            load.run(seconds: settle) { false }
            let room = load.roomNumbers[kill % load.roomNumbers.count].name
            faults.append(try strike(ownerOf: room, orNode: kill % cluster.servers.count, load, cluster))
        }
        load.run(seconds: settle) { false }
        return faults
    }

    /// Kills the owner of a room and restarts it. If no node knows the owner, kills the node `turn`.
    func strike(
        ownerOf room: String,
        orNode turn: Int,
        _ load: FailoverLoad,
        _ cluster: VencejoCluster
    ) throws -> Fault {
        let owner = owner(of: room, cluster)
        let victim = owner ?? turn
        // Asking for the owner has blocked the load for a moment. This must not count as a silence of the cluster.
        load.run(seconds: 0.2) { false }
        var fault = Fault(
            node: victim,
            wasOwner: owner != nil,
            killed: Clock.instant(),
            restarted: .zero,
            ready: nil
        )
        cluster.servers[victim].strike()
        load.run(seconds: restartAfter) { false }
        try cluster.servers[victim].start()
        fault.restarted = Clock.instant()
        let probe = ReadinessProbe(cluster.file.nodes[victim], timeout: timeout)
        load.run(seconds: timeout) { probe.isReady }
        if probe.isReady { fault.ready = Clock.instant() }
        return fault
    }

    private func owner(of room: String, _ cluster: VencejoCluster) -> Int? {
        for node in cluster.file.nodes {
            let owner = AdminPort.owner(
                of: room,
                asking: node,
                nodes: cluster.file.nodes.map(\.id),
                partitions: cluster.file.partitions
            )
            if let owner { return owner }
        }
        return nil
    }
}

/// Checks on a separate thread whether a node is ready, so that a slow answer does not block the load.
final class ReadinessProbe: Sendable {
    private let state = Atomic<Bool>(false)

    init(_ node: ClusterFile.Node, timeout: Double) {
        startThread { [self] in
            state.store(Clock.wait(seconds: timeout, every: 20) { AdminPort.isReady(node) }, ordering: .releasing)
        }
    }

    var isReady: Bool { state.load(ordering: .acquiring) }
}
