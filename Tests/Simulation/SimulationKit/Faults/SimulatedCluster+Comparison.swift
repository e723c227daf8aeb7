import Broker
import Primitives
import Raft

/// A replica whose log differs from the others', although all checksums are right.
extension Simulation {
    /// Alters a log on one node's disk, and waits until it matches the other replicas again. The node may be the owner.
    func changeLog() -> Bool {
        guard latestControl?.featureLevel ?? 1 >= FeatureLevel.replicaComparison else { return true }
        func length(_ partition: Int) -> UInt64 {
            // Entries that any replica has dropped are not compared.
            let group = GroupID(partition: PartitionID(UInt32(partition)))
            let rafts = replicas(of: partition).map { nodes[Int($0.rawValue) - 1].broker(of: group).raftNode(group) }
            return rafts.map { $0.map { $0.lastIndex + 1 - $0.firstIndex } ?? 0 }.min() ?? 0
        }
        guard let partition = (0..<swarm.allPartitions).max(by: { length($0) < length($1) }), length(partition) > 0
        else { return true }
        let members = replicas(of: partition)
        // Prefer an already damaged node, because two bad replicas could form a majority.
        let victim = members.first { nodes[Int($0.rawValue) - 1].wasTampered } ?? faultRandom.pick(members)
        let group = GroupID(partition: PartitionID(UInt32(partition)))
        changedLog = (victim, group)
        trace.line(now) { "changed \(victim)'s log of partition \(partition)" }
        let isOver = wait(.seconds(120), "the changed log is replaced") { [unowned self] in
            guard changedLog != nil else { return true }
            // Everything in it may have expired instead.
            guard let raft = nodes[Int(victim.rawValue) - 1].broker(of: group).raftNode(group) else { return false }
            return raft.firstIndex > raft.lastIndex
        }
        changedLog = nil
        return isOver && wait(.seconds(60), "the cluster is quiet after that") { [unowned self] in isQuiet }
    }

    func asChanged(_ entries: [Entry], of group: GroupID, at node: SimulatedNode) -> [Entry] {
        guard let changedLog, changedLog.group == group, changedLog.node == node.id else { return entries }
        return entries.map { entry in
            var entry = entry
            // Owners that read their log do not look at the term, and can go on until the difference is found.
            entry.term += 1
            return entry
        }
    }

    func logWasReplaced(_ group: GroupID, at node: SimulatedNode) {
        if let changedLog, changedLog.group == group, changedLog.node == node.id {
            self.changedLog = nil
            sometimes.note(.changedLogReplaced)
        }
    }
}
