import Broker
import Primitives
import Raft

/// A replica whose log differs from the others', although all checksums are right.
extension SimulatedCluster {
    /// Alters a log on one node's disk, and waits until it matches the other replicas again. The node may be the owner.
    func changeLog() -> Bool {
        guard simulation.wait(quietTimeout, "the replicas catch up", { [unowned self] in isQuiet }) else {
            return false
        }
        func length(_ partition: PartitionID) -> UInt64 {
            // Entries that any replica has dropped are not compared.
            replicas(of: partition).map { $0.raft(of: partition).map { $0.lastIndex + 1 - $0.firstIndex } ?? 0 }.min()
                ?? 0
        }
        // It takes two replicas to outvote a third.
        let partitions = swarm.partitionIDs.filter { replicas(of: $0).count >= 3 }
        guard let partition = partitions.max(by: { length($0) < length($1) }), length(partition) > 0 else {
            return true
        }
        let members = replicas(of: partition)
        // Prefer an already damaged node, because two bad replicas could form a majority.
        let victim = members.first(where: \.wasTampered) ?? faultRandom.pick(members)
        // A replica that lacks an entry could not catch up from an altered term.
        let upTo = members.map { $0.raft(of: partition)?.lastIndex ?? 0 }.min() ?? 0
        changedLog = (victim.id, GroupID(partition: partition), upTo)
        log { "changed \(victim.id)'s log of partition \(partition)" }
        let isOver = simulation.wait(quietTimeout, "the changed log is replaced") { [unowned self] in
            guard changedLog != nil else { return true }
            // The altered entries may have expired instead.
            return members.contains { $0.raft(of: partition)?.firstIndex ?? 0 > upTo }
        }
        changedLog = nil
        return isOver && simulation.wait(quietTimeout, "the cluster is quiet after that") { [unowned self] in isQuiet }
    }

    func asChanged(_ entries: [Entry], of group: GroupID, at node: SimulatedNode) -> [Entry] {
        guard let changedLog, changedLog.group == group, changedLog.node == node.id else { return entries }
        if entries.contains(where: { $0.index <= changedLog.upTo }) { changedDigest = (node.id, group) }
        return entries.map { entry in
            var entry = entry
            // Owners that read their log do not look at the term, and can go on until the difference is found.
            if entry.index <= changedLog.upTo { entry.term += 1 }
            return entry
        }
    }

    /// A digest begins with the state, and then reads the log.
    func beginDigest(of group: GroupID, at node: SimulatedNode) {
        if changedDigest?.group == group, changedDigest?.node == node.id { changedDigest = nil }
    }

    /// The node whose replica a comparison may find to differ.
    func changedNode(in group: GroupID) -> NodeID? {
        if changedLog?.group == group { return changedLog?.node }
        return changedDigest?.group == group ? changedDigest?.node : nil
    }

    func logWasReplaced(_ group: GroupID, at node: SimulatedNode) {
        if let changedLog, changedLog.group == group, changedLog.node == node.id {
            self.changedLog = nil
            sometimes.note(.changedLogReplaced)
        }
    }
}
