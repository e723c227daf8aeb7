import Broker
import Primitives
import Raft
import Rooms

/// Most or all machines of a cluster are restored from last night's images, which were taken one after the other while
/// clients were at work. Acknowledged messages may be lost then, but only with a report and a new epoch.
struct MajorityRestore {
    private let cluster: SimulatedCluster
    private var simulation: Simulation { cluster.simulation }

    init(of cluster: SimulatedCluster) { self.cluster = cluster }

    func run() {
        for cluster in simulation.clusters { cluster.heal(isFinal: false) }
        // The operator has not changed members or roles since the images were taken.
        guard simulation.whileResting({ simulation.regions?.converge() != false }), awaitHealth("before the images")
        else { return }
        let placement = cluster.latestControl?.placement
        var members = cluster.nodes.filter { !$0.isOutside }
        cluster.faultRandom.shuffle(&members)
        let restored = members.prefix(cluster.faultRandom.pick([members.count / 2 + 1, members.count]))
        var ends: [(group: Int, index: Int, term: Term?)] = []
        for node in restored {
            simulation.run(for: cluster.faultRandom.milliseconds(1...200))
            node.image = nil
            cluster.takeImage(of: node)
            for partition in cluster.swarm.partitionIDs {
                guard let raft = node.raft(of: partition), raft.lastIndex > 0 else { continue }
                ends.append((Int(partition.rawValue) + 1, Int(raft.lastIndex), raft.term(at: raft.lastIndex)))
            }
        }
        // Then whole terms are lost.
        if cluster.faultRandom.chance(1, in: 2) {
            for node in members { cluster.die(node, .kill) }
            guard awaitHealth("after the images") else { return }
        }
        simulation.run(for: cluster.faultRandom.milliseconds(1...500))

        // A change that was under way may have removed one, or moved replicas whose votes the others would wait for.
        let images = restored.compactMap { $0.isOutside ? nil : $0.image }
        guard images.count == restored.count, cluster.latestControl?.placement == placement else { return }
        // Uncommitted entries that a later leader has replaced would come back under the ids of their replacements.
        simulation.examineLogs()
        for (group, index, term) in ends {
            let committed = cluster.oracle.references[group].log.prefix(index)
            guard let term, let last = committed.last else { continue }
            if committed.count == index ? last.term != term : last.term > term { return }
        }
        let rooms = cluster.swarm.rooms.filter { !cluster.swarm.mayEnd($0) }.map { RoomName($0) }
        let heads = rooms.map { cluster.head(of: $0) }
        for node in restored { cluster.crash(node, .kill) }
        cluster.reportedLosses = []
        simulation.acceptLoss()
        simulation.regions?.cutLink()
        cluster.oracle.allowRewind()
        for (node, image) in zip(restored, images) {
            node.restore(image)
            node.directory.overwriteFiles()
            cluster.restart(node, after: cluster.faultRandom.milliseconds(20...1500))
        }
        // The first leaders do not last.
        if cluster.swarm.faults.contains(.leaderChurn) { cluster.churn(until: cluster.now + .seconds(2)) }
        simulation.run(for: .seconds(2))
        guard awaitHealth("after the restore"), cluster.region.role == .primary else { return }
        simulation.run(for: cluster.swarm.broker.ownersInterval * 2)
        for case (let room, let former?) in zip(rooms, heads) { judge(room, former) }
    }

    /// Clients rest, because some seeds let replicas catch up more slowly than clients write.
    private func awaitHealth(_ when: String) -> Bool {
        simulation.whileResting {
            // A replica may only catch up once a webhook has worked off its backlog, one log entry per event.
            simulation.wait(.seconds(480), "the cluster is healthy \(when)") {
                cluster.isServed && cluster.isPlaced && cluster.isUpgraded
                    && cluster.nodes.allSatisfy { $0.isOutside || !$0.isInDoubt && !$0.isUnaware }
            }
        }
    }

    /// A room that has kept its epoch must have kept its messages, which the ledger checks.
    private func judge(_ room: RoomName, _ former: RoomHead) {
        guard former.next > 1, let head = cluster.head(of: room) else { return }
        guard head.epoch != former.epoch else { return simulation.sometimes.note(.lossAverted) }
        simulation.sometimes.note(.lossReported)
        // A leader that dies before it has committed new epochs takes its report with it.
        if !cluster.reportedLosses.contains(cluster.swarm.partition(of: room)), !cluster.scenario.has(.leaderChurn) {
            cluster.fail("\(room) has a new epoch, but no loss was reported")
        }
    }
}
