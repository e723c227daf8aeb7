import Broker
import Primitives
import Raft

/// Polls readiness like a load balancer. A node must not be ready before its Redis keys reflect every entry that was
/// committed when it started.
final class ReadinessProbe: Client {
    private var starts: [ObjectIdentifier: (life: UInt32, committed: LogIndex)] = [:]

    override func begin() {
        guard simulation.isFaultPhase else { return }
        for node in simulation.clusters.flatMap(\.nodes) where node.isRunning { probe(node) }
        simulation.after(.milliseconds(10)) { [unowned self] in begin() }
    }

    private func probe(_ node: SimulatedNode) {
        let group = GroupID(partition: PartitionID(UInt32(simulation.swarm.partitions)))
        var isReady: Bool { node.brokers.allSatisfy { $0.status().readiness == .ready } }
        guard let raft = node.brokers.lazy.compactMap({ $0.raftNode(group) }).first else { return }
        guard let start = starts[ObjectIdentifier(node)], start.life == node.life else {
            starts[ObjectIdentifier(node)] = (
                node.life, isReady || starts[ObjectIdentifier(node)] == nil ? 0 : raft.commitIndex
            )
            return
        }
        if raft.appliedIndex < min(start.committed, raft.commitIndex), !raft.isFaulty, isReady {
            simulation.fail("node \(node.id) is ready at entry \(raft.appliedIndex) of \(start.committed) of its keys")
        }
    }
}
