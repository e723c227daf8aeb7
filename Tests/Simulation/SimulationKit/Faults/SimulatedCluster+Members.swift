import Broker
import PeerProtocol
import Placement
import Primitives
import Raft

/// Nodes that join and leave a running cluster.
extension SimulatedCluster {
    /// The newest control state that any node has applied.
    var latestControl: ControlState? {
        for node in nodes where node.isRunning {
            let control = node.brokers[0].control
            // After a restore, the leader's state may be older than one that was seen before.
            let overrules = oracle.mayRewind && node.brokers[0].raftNode(.control)?.isCaughtUpLeader == true
            if control.version > newestControl?.version ?? 0 || overrules { newestControl = control }
        }
        return newestControl
    }

    /// What gossip would report: live nodes that do not belong to a cluster yet.
    var nodesSeen: [ClusterNode] {
        nodes.filter { node in
            node.isSpare && !node.isOutside && !node.isAbandoned && node.isRunning && !node.isPaused
                && node.brokers[0].placement == nil
        }
        .map { ClusterNode(id: $0.id, name: "n\($0.id)") }
    }

    /// Schedules a rolling upgrade to the current version.
    func scheduleUpgrade() {
        let old = nodes.filter { $0.supportedLevel < FeatureLevel.newest }
        for (place, node) in old.enumerated() {
            let time = swarm.faultPhase.nanoseconds / 2 * UInt64(place + 1) / UInt64(old.count)
            after(Interval(nanoseconds: time)) { [unowned self] in
                log { "node \(node.id) is upgraded" }
                node.supportedLevel = FeatureLevel.newest
                guard node.isRunning else { return }
                crash(node, .kill)
                restart(node, after: .milliseconds(50))
            }
        }
    }

    /// The control group has recorded its first members and their level.
    var isFounded: Bool { latestControl?.featureLevel ?? 0 >= FeatureLevel.oldestServed }

    /// All members run the current version, and the cluster has raised its feature level.
    var isUpgraded: Bool { latestControl?.featureLevel == FeatureLevel.newest }

    /// The next spare node asks to join.
    func join() {
        guard let node = nodes.first(where: { $0.isOutside && !$0.hasBelonged && !$0.isRunning }) else { return }
        node.isOutside = false
        node.recordsAtJoin = latestControl?.records ?? ClusterRecords()
        start(node)
    }

    /// Removes a member, but only if the cluster is larger than when it was formed.
    func leave() {
        guard let control = latestControl else { return }
        let members = control.members.filter { !$0.isLeaving }
        guard members.count > swarm.nodes else { return }
        request(.setLeaving(faultRandom.pick(members).id, true))
    }

    /// An operator moves a partition, changes a weight or rebalances.
    func rearrange() {
        guard let control = latestControl,
            let member = control.members.first.map({ _ in faultRandom.pick(control.members) })
        else { return }
        switch faultRandom.below(4) {
        case 0: request(.setWeight(member.id, UInt8(1 + faultRandom.below(3))))
        case 1: request(.rebalance)
        default: request(.move(PartitionID(UInt32(faultRandom.below(UInt64(swarm.allPartitions)))), member.id))
        }
    }

    /// Sends an operator's request to a random node, and ignores the reply.
    func request(_ request: ControlRequest) {
        let able = nodes.filter { $0.isRunning && !$0.isPaused && !$0.isAbandoned }
        guard !able.isEmpty else { return }
        log { "operator: \(request)" }
        let node = faultRandom.pick(able)
        node.brokers[0].requestControl(1, request)
        drain(node)
    }

    /// Kills a node that the control group has removed. It may never learn of that itself, since its peers refuse it.
    func stopIfRemoved(_ node: SimulatedNode) -> Bool {
        guard let control = latestControl, control.version > 0 else { return false }
        if control.member(node.id) != nil {
            if !node.hasBelonged, node.isSpare { sometimes.note(.nodeJoined) }
            node.hasBelonged = true
            return false
        }
        guard node.hasBelonged, !node.isOutside else { return false }
        log { "node \(node.id) is removed" }
        sometimes.note(.nodeLeft)
        node.isOutside = true
        crash(node, .kill)
        return true
    }

    /// All membership changes are complete: the placement table covers every remaining member, each group matches the
    /// table, no node has leftover replicas, and leaving nodes are gone.
    var isPlaced: Bool {
        guard let control = latestControl, let table = control.placement else { return false }
        let staying = control.members.filter { !$0.isLeaving }
        let (lost, live) = (staying.filter { isAbandoned($0.id) }, staying.filter { !isAbandoned($0.id) })
        let isPlanned = live.allSatisfy { member in
            control.plannedFor.contains { $0.id == member.id && $0.weight == member.weight }
        }
        // A lost node is eventually replaced, if enough nodes remain for all replicas.
        let isReplaced =
            swarm.broker.replaceAfter < SimulatedCluster.longAway && live.count >= control.replicationFactor
        let isPossible = control.plannedFor.allSatisfy { planned in
            live.contains { $0.id == planned.id } || !isReplaced && lost.contains { $0.id == planned.id }
        }
        guard isPlanned, isPossible else { return false }
        var mustWait = false
        for (row, members) in table.replicas.enumerated() {
            let partition = PartitionID(UInt32(row))
            guard let membership = owner(of: partition)?.raft(of: partition)?.membership else { return false }
            if members.contains(where: { isAbandoned($0) && !membership.voters.contains($0) }) {
                // The group keeps its current voters while it waits for a node that will never return.
                guard !isReplaced, !membership.isJoint else { return false }
                mustWait = true
                continue
            }
            guard membership == Membership(voters: members) else { return false }
            for node in nodes where node.isRunning && !node.isAbandoned {
                let raft = node.raft(of: partition)
                guard (raft != nil) == members.contains(node.id), raft == nil || raft?.membership == membership else {
                    return false
                }
            }
        }
        let running = nodes.filter { $0.isRunning && !$0.isAbandoned }
        guard running.allSatisfy({ $0.brokers[0].control.version == control.version }) else { return false }
        return mustWait || control.members.allSatisfy { !$0.isLeaving || isAbandoned($0.id) }
    }

    private func isAbandoned(_ id: NodeID) -> Bool { node(id).isAbandoned }

    /// Longer than any run, so that absent nodes are never replaced.
    static let longAway = Interval.seconds(600)
}

extension RaftNode {
    fileprivate var isCaughtUpLeader: Bool { hasCommittedInTerm && appliedIndex == commitIndex }
}
