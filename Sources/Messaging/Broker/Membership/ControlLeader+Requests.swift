import PeerProtocol
import Placement
import Primitives
import Raft

/// Requests of operators, and of nodes that want the cluster to remember something.
extension ControlLeader {
    static let unavailable = ControlReply.unavailable("this node does not lead the control group: try again")

    /// Proposes the requested change. The answer does not wait for the commit; `status` shows when the change is done.
    func decide(_ request: ControlRequest) -> ControlReply {
        guard replica.raft.role == .leader, replica.raft.hasCommittedInTerm, let placement = control.placement else {
            return ControlLeader.unavailable
        }
        guard replica.raft.appliedIndex == replica.raft.lastIndex else {
            if case .write = request { return .outdated }
            return ControlReply.isChanging
        }
        func answer(_ command: ControlCommand) -> ControlReply {
            propose(command) ? .accepted : .refused("the control group is busy: try again")
        }
        switch request {
        case .plan: return .plan(moves(to: nextTable(placement)))
        case .rebalance:
            let table = nextTable(placement)
            guard table.replicas != placement.replicas else { return .plan([]) }
            let reply = answer(place(table.replicas, for: nodesToPlaceOn))
            return reply == .accepted ? .plan(moves(to: table)) : reply
        case .move(let partition, let node):
            guard Int(partition.rawValue) < placement.replicas.count else {
                return .refused("there is no \(partition)")
            }
            guard let member = control.member(node), !member.isLeaving, context.isReachable(node) else {
                return .refused("\(node) cannot take the partition: it is unknown, leaving or unreachable")
            }
            var replicas = placement.replicas
            var list = replicas[Int(partition.rawValue)].filter { $0 != node }
            // If the node had no replica of the partition, it replaces the current owner in the list.
            if list.count == replicas[Int(partition.rawValue)].count { list.removeFirst() }
            replicas[Int(partition.rawValue)] = [node] + list
            guard replicas != placement.replicas else { return .refused("that node is already the preferred owner") }
            return answer(place(replicas, for: control.plannedFor))
        case .setLeaving(let node, let isLeaving):
            guard let member = control.member(node) else { return .refused("\(node) is not a node of this cluster") }
            guard member.isLeaving != isLeaving else { return .accepted }
            if isLeaving, !control.members.contains(where: { $0.id != node && !$0.isLeaving }) {
                return .refused("it is the last node: nobody could take its partitions")
            }
            return answer(.setLeaving(node, isLeaving))
        case .setWeight(let node, let weight):
            guard control.member(node) != nil else { return .refused("\(node) is not a node of this cluster") }
            guard (1...100).contains(weight) else { return .refused("the weight must be between 1 and 100") }
            return answer(.setWeight(node, Int(weight)))
        case .forget(let node):
            guard let member = control.member(node) else { return .notMember }
            if node == settings.node { return .refused("it leads the control group: let it leave") }
            if isThere(node), !member.isLeaving { return .refused("it is up: let it leave instead") }
            if isThere(node), placement.nodes.contains(node) {
                return .refused("it still has partitions: they move first")
            }
            if isThere(node), replica.raft.membership.isVoter(node) {
                return .refused("it still votes in the control group: another node takes its place first")
            }
            // A removed node is barred from returning with its old disk only if it was not leaving. This one died
            // before it had finished leaving, so the flag is cleared first.
            if !isThere(node), member.isLeaving { propose(.setLeaving(node, false)) }
            return answer(.remove(node))
        case .region(let request): return region.decide(request, change: answer)
        case .write(let change):
            // A fenced cluster copies nothing and still serves its old data, so an operator must be able to lock a user
            // out there.
            if !context.acceptsWrites, control.region?.role != .fenced,
                change.rows.contains(where: { RegionLeader.isCopied($0.name) })
            {
                let address = control.region?.peerAddress ?? ""
                return .refused(
                    "this cluster is a standby: write to the primary\(address.isEmpty ? "" : " at ")\(address)"
                )
            }
            guard change.revision == control.records.revision else { return .outdated }
            if let reason = control.records.refusal(of: change) { return .refused(reason) }
            return propose(.write(change)) ? .accepted : .outdated
        }
    }

    private func moves(to table: PlacementTable) -> [ControlReply.Move] {
        guard let placement = control.placement else { return [] }
        return zip(placement.replicas, table.replicas).enumerated().compactMap { row, lists in
            guard lists.0 != lists.1 else { return nil }
            return ControlReply.Move(partition: PartitionID(UInt32(row)), from: lists.0, to: lists.1)
        }
    }
}

extension ControlReply {
    /// The leader takes one change at a time. Callers compare the text, so it must not change.
    package static let isChanging = ControlReply.refused("another change is under way: try again")
}
