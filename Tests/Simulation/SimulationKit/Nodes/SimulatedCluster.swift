import Broker
import DiskSimulation
import Placement
import Primitives
import Raft
import Rooms

/// The nodes of one region: brokers over real storage code on simulated disks, the network between them, and the faults
/// that strike them.
final class SimulatedCluster {
    unowned let simulation: Simulation
    let swarm: Swarm
    let seed: UInt64
    /// Empty if there is only one cluster.
    let name: String
    private(set) var nodes: [SimulatedNode] = []
    var network: Network
    private(set) lazy var oracle = Oracle(self)

    // One random generator per component, so that they do not affect each other.
    var networkRandom: Xoshiro256
    var diskRandom: Xoshiro256
    var faultRandom: Xoshiro256
    var sampleRandom: Xoshiro256

    var newestControl: ControlState?
    /// The closures that heal the active faults.
    var healers: [(id: Int, heal: () -> Void)] = []
    var nextHealer = 0
    /// The replica whose log on disk was altered (see `changeLog`).
    var changedLog: (node: NodeID, group: GroupID, upTo: LogIndex)?
    /// Set while a replica's latest digest has read changed entries. They may be gone by the time of the verdict.
    var changedDigest: (node: NodeID, group: GroupID)?
    /// The partitions of which a node has said that acknowledged entries may be missing.
    var reportedLosses: Set<PartitionID> = []
    /// A second process of the node whose disk may be corrupted.
    var clone: Clone?
    /// The one node whose disk may be corrupted: every partition keeps a quorum of sound replicas.
    let fragileNode: Int

    init(_ simulation: Simulation, _ swarm: Swarm, seed: UInt64, name: String) {
        self.simulation = simulation
        self.swarm = swarm
        self.seed = seed
        self.name = name
        var random = Xoshiro256(seed: seed)
        (networkRandom, diskRandom) = (random.split(), random.split())
        (faultRandom, sampleRandom) = (random.split(), random.split())
        fragileNode = random.pick(0...swarm.nodes - 1)
        network = Network(count: swarm.nodes + swarm.spares)
        nodes = (0..<network.count).map { SimulatedNode(of: self, index: $0) }
    }

    // MARK: What the clusters share

    var scenario: Scenario { simulation.scenario }
    var now: Instant { simulation.now }
    var trace: Trace { simulation.trace }
    var sometimes: SometimesCounts {
        get { simulation.sometimes }
        _modify { yield &simulation.sometimes }
    }

    func log(_ text: () -> String) { trace.line(now) { name.isEmpty ? text() : "\(name): \(text())" } }
    func fail(_ text: String) { simulation.fail(name.isEmpty ? text : "\(name): \(text)") }
    func after(_ interval: Interval, _ body: @escaping () -> Void) { simulation.after(interval, body) }

    func schedule(_ node: SimulatedNode, _ event: NodeEvent, after interval: Interval) {
        simulation.schedule(event, at: node, life: node.life, time: now + interval)
    }

    // MARK: Phases

    func begin() { for node in nodes where !node.isOutside { start(node) } }

    func beginFaults() {
        if swarm.restoresDisks { for node in nodes { takeImage(of: node) } }
        scheduleUpgrade()
        scheduleFault()
    }

    /// Ends all faults. If `isFinal`, `Fault.permanent` leaves some nodes broken.
    func heal(isFinal: Bool) {
        healEverything()
        let core = isFinal && scenario.has(.permanent) ? chooseCore() : Array(nodes.indices)
        log { "healing nodes \(core.map { $0 + 1 })" }
        for node in nodes {
            if !swarm.agreesOnTime { node.wallOffset = max(node.wallOffset, 0) }
            node.stalledUntil = .zero
            node.disk.faults.powerOffAt = nil
            node.disk.faults.failSyncAfter = nil
            node.disk.faults.capacity = nil
            if core.contains(node.index) {
                resume(node)
                if !node.isRunning { after(.milliseconds(10)) { [unowned self] in start(node) } }
            } else if !node.isOutside {
                abandon(node)
            }
        }
    }

    // MARK: State

    /// The cluster's role, according to the newest control state.
    var region: RegionState {
        latestControl?.region ?? RegionState(role: swarm.broker.region.startsAsStandby ? .standby : .primary)
    }

    /// The generation in which it is the primary, or nil if it is not.
    var primaryGeneration: UInt64? { region.role == .primary ? region.generation : nil }

    func node(_ id: NodeID) -> SimulatedNode { nodes[Int(id.rawValue) - 1] }

    /// The node that serves the partition, ignoring abandoned nodes.
    func owner(of partition: PartitionID) -> SimulatedNode? {
        nodes.first { node in
            node.isRunning && !node.isAbandoned && node.broker(of: GroupID(partition: partition)).isServing(partition)
        }
    }

    /// The partition's replicas according to its owner, except for abandoned nodes.
    func replicas(of partition: PartitionID) -> [SimulatedNode] {
        (owner(of: partition)?.raft(of: partition)?.membership.voters ?? []).map(node).filter { !$0.isAbandoned }
    }

    /// The newest head of the room among its replicas.
    func head(of room: RoomName) -> RoomHead? {
        let partition = swarm.partition(of: room)
        let states = replicas(of: partition).compactMap { $0.state(of: partition) }
        return states.max { $0.applied < $1.applied }?.head(of: room)
    }

    func lastOffset(of room: RoomName) -> UInt64 { (head(of: room)?.next ?? 1) - 1 }

    /// Every partition has an owner that is not abandoned, and so has the control group.
    var isServed: Bool {
        let core = nodes.filter { !$0.isOutside && !$0.isAbandoned }
        guard core.allSatisfy({ $0.isRunning && $0.brokers.allSatisfy { $0.placement != nil } }),
            core.contains(where: { $0.brokers[0].raftNode(.control)?.role == .leader })
        else { return false }
        return swarm.partitionIDs.allSatisfy { owner(of: $0) != nil }
    }

    /// Every partition has one owner, known to all, and all of its replicas have applied all of its log.
    var isQuiet: Bool {
        guard isPlaced else { return false }
        for node in nodes where !node.isAbandoned && !node.isOutside {
            guard node.isRunning, !node.isPaused, node.appends.isEmpty, node.jobs.isEmpty else { return false }
            guard node.brokers.allSatisfy(\.isReady) else { return false }
        }
        return swarm.partitionIDs.allSatisfy { partition in
            let members = replicas(of: partition)
            let rafts = members.compactMap { $0.raft(of: partition) }
            guard rafts.count == members.count, Set(rafts.map(\.lastIndex)).count == 1,
                rafts.allSatisfy({ $0.lastIndex == $0.appliedIndex && !$0.isFaulty })
            else { return false }
            return members.count { $0.broker(of: GroupID(partition: partition)).isServing(partition) } == 1
        }
    }

    /// How long the cluster may take to become quiet. A sweep or a snapshot that takes a round trip for each entry can
    /// last minutes, and the next may follow.
    var quietTimeout: Interval {
        .seconds(swarm.broker.moveBytes == 1 || swarm.broker.snapshotChunkBytes <= 1000 ? 600 : 120)
    }

    /// For error messages.
    func describe() -> String {
        var lines: [String] = []
        if !name.isEmpty {
            lines.append("\(name): \(region)")
            for copy in oracle.references.dropFirst().map(\.copy) {
                lines.append("  \(copy.mode) in revision \(copy.revision) at \(copy.position), \(copy.loadStart ?? 0)")
            }
        }
        for node in nodes {
            let state = node.isAbandoned ? "abandoned" : node.isPaused ? "paused" : node.isRunning ? "running" : "down"
            lines.append(
                "node \(node.id): \(state), doubt \(node.directory.doubt), \(node.appends.count) appends, "
                    + "\(node.jobs.count) jobs, \(node.brokers.first.map { "\($0.status().readiness)" } ?? "")"
            )
            if let job = node.jobs.first { lines.append("  the next job: \(job.request.summary)") }
            guard let broker = node.brokers.first else { continue }
            let members = broker.control.members.map { "\($0.id)\($0.isLeaving ? " leaving" : "")" }
            lines.append(
                "  control: version \(broker.control.version) level \(broker.control.featureLevel) members \(members) "
                    + "placement \(broker.placement?.version ?? 0) \(describe(broker.raftNode(.control)))"
            )
            for broker in node.brokers {
                for partition in broker.status().partitions {
                    lines.append(
                        "  \(partition.id): owner \(partition.owner.map { "\($0)" } ?? "none") t\(partition.term) "
                            + "serving \(broker.isServing(partition.id)) replicas \(partition.replicas) "
                            + describe(node.raft(of: partition.id))
                    )
                }
            }
        }
        return lines.joined(separator: "\n")
    }

    private func describe(_ raft: RaftNode?) -> String {
        guard let raft else { return "" }
        let membership = raft.membership
        return """
            \(raft.role) t\(raft.term) log \(raft.firstIndex)...\(raft.lastIndex) commit \(raft.commitIndex) \
            applied \(raft.appliedIndex) faulty \(raft.isFaulty) voters \(membership.voters) \
            outgoing \(membership.outgoing) learners \(membership.learners)
            """
    }
}
