import Hubs
import PeerProtocol
import Placement
import Primitives
import Raft

/// This node's part in the control group: it applies what the group has agreed on, asks its leader on behalf of
/// operators, and leaves the cluster. `ControlLeader` does the leader's work.
extension Broker {
    package static let controlVotersMax = 5

    /// This node has begun to lead the control group, or has ceased to.
    func controlRoleChanged(_ replica: Replica) {
        controlLeader = nil
        guard replica.raft.role == .leader else { return }
        let leader = ControlLeader(context, replica, memberships, leaderships)
        controlLeader = leader
        leader.begin()
    }

    func applyControl(_ entry: Entry) throws(DecodeError) {
        let command = try ControlCommand(decoding: entry.data)
        if case .recover(let recovery) = command {
            let lost = control.members.filter { recovery.lost.contains($0.id) }.map(\.name)
            outbox.events.append(.recovered(recovery, lost: lost))
        }
        guard control.apply(command) else { return }
        // Only this shard needs the records.
        if case .write = command { return outbox.decisions.append(.records(control.records)) }
        for (setting, made, wanted) in [
            ("cluster.partitions", control.partitions, settings.partitions),
            ("keys.partitions", control.keyPartitions, settings.keyPartitions),
        ] where made != wanted {
            outbox.decisions.append(
                .end(
                    .control,
                    index: entry.index,
                    reason: "the cluster was made with \(setting) = \(made), the file says \(wanted): set it back, "
                        + "the number is fixed at creation"
                )
            )
            return
        }
        controlChanged()
    }

    // MARK: Periodic work

    func tickControl() {
        tellSettings()
        controlLeader?.tick()
        expireControlRequests()
        leaveWhenEmpty()
    }

    /// Takes the nodes that gossip sees alive, and which of them ask to join. Members may have changed their addresses.
    /// A node that has left appears in neither list.
    ///
    /// - Parameter levels: the feature level that each node supports.
    package func onNodesSeen(_ nodes: [ClusterNode], joining: [NodeID], levels: [NodeID: UInt16]) {
        context.seen.update(nodes, joining: joining, levels: levels, members: control.members)
    }

    /// Tells each new control leader what this node's file says, and once more over each new link.
    private func tellSettings() {
        guard control.featureLevel >= FeatureLevel.sharedSettings, let replica = context.replicas.control,
            let leader = replica.raft.leader,
            let peer = peers.first(where: { $0.id == leader && $0.isUp })
        else { return }
        let term = replica.raft.term
        if let told = toldSettings, told == (leader, term, peer.upSince) { return }
        toldSettings = (leader, term, peer.upSince)
        context.send(.settings(settings.shared), to: leader)
    }

    // MARK: Operators' requests

    /// Sends a request to the control leader. The answer arrives in `outbox.controlReplies`. Call it only on the
    /// control group's shard.
    package func requestControl(_ token: UInt64, _ request: ControlRequest) {
        guard let replica = context.replicas.control else { return }
        guard replica.raft.role != .leader else {
            outbox.controlReplies.append((token, decide(request)))
            return
        }
        guard let leader = replica.raft.leader, isReachable(leader) else {
            outbox.controlReplies.append((token, .unavailable("no control leader: a majority of its voters is needed")))
            return
        }
        controlRequests.append((token, now + settings.requestTimeout))
        context.send(.controlRequest(token: token, request), to: leader)
    }

    func receiveControlRequest(_ token: UInt64, _ request: ControlRequest, from node: NodeID) {
        context.send(.controlReply(token: token, decide(request)), to: node)
    }

    func receiveControlReply(_ token: UInt64, _ reply: ControlReply) {
        if token == Broker.leaveToken { return receiveLeaveReply(reply) }
        guard let row = controlRequests.firstIndex(where: { $0.token == token }) else { return }
        controlRequests.remove(at: row)
        outbox.controlReplies.append((token, reply))
    }

    func expireControlRequests() {
        while let first = controlRequests.first, first.deadline <= now {
            controlRequests.removeFirst()
            outbox.controlReplies.append((first.token, .refused("the control leader did not answer: look, then retry")))
        }
    }

    private func decide(_ request: ControlRequest) -> ControlReply {
        controlLeader?.decide(request) ?? ControlLeader.unavailable
    }

    /// The token of this node's own request to be removed. No operator waits for its answer.
    private static let leaveToken: UInt64 = 0

    /// A removed node no longer receives control entries, and so never sees its own removal. The leader's answer tells
    /// it.
    private func receiveLeaveReply(_ reply: ControlReply) {
        guard reply == .notMember, control.member(settings.node)?.isLeaving == true, leftAt != .distantFuture else {
            return
        }
        leftAt = .distantFuture
        outbox.decisions.append(.leave)
    }

    /// A leaving node that has no replicas left asks the leader to remove it, and repeats this until it is removed.
    private func leaveWhenEmpty() {
        guard let own = control.member(settings.node) else {
            guard settings.shard == 0, control.version > 0, wasMember || !settings.isJoining else { return }
            // Waits for one interval first: after a restart, the node may still have to apply the entry that admitted
            // it again.
            if leftAt == nil { leftAt = now }
            if let since = leftAt, now - since >= settings.ownersInterval {
                leftAt = .distantFuture
                outbox.decisions.append(.leave)
            }
            return
        }
        guard leftAt != .distantFuture else { return }
        leftAt = nil
        wasMember = true
        guard own.isLeaving, context.replicas.isEmpty else {
            emptyShards.removeAll()
            return
        }
        guard settings.shard == 0 else { return outbox.shards.append((0, .emptied(shard: settings.shard))) }
        emptyShards.insert(0)
        guard emptyShards.count == settings.shards, let leader = context.replicas.control?.raft.leader,
            leader != settings.node
        else { return }
        context.send(.controlRequest(token: Broker.leaveToken, .forget(settings.node)), to: leader)
    }
}
