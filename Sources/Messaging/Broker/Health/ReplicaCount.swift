import PeerProtocol
import Primitives
import Raft

/// Knows how many up-to-date replicas each group lacks. An operator who takes a node away while another one is still
/// being filled could remove the last complete replica.
///
/// Leaders count the replicas, and tell the other nodes when a number changes. Links deliver in order or are reset, and
/// a new link begins with all numbers of the sender, so nothing is repeated.
final class ReplicaCount {
    private let context: ShardContext
    /// What the newest leader of each group has said. Indexed by group.
    private var rows: [MissingReplicas?]

    init(_ context: ShardContext) {
        self.context = context
        rows = Array(repeating: nil, count: context.settings.allPartitions + 1)
    }

    /// The wanted numbers depend on the members.
    private var isCounted: Bool { context.control.isFounded }

    // MARK: Leaders

    /// Counts the replicas of all groups that this node leads. Called every `controlInterval`.
    func tick() {
        guard isCounted else { return }
        report(context.replicas.all.filter(recount))
    }

    /// This node has begun to serve the partition.
    func beganToServe(_ replica: Replica) { if isCounted, recount(replica) { report([replica]) } }

    /// The link to a node is new, so it knows nothing yet.
    func sendAll(_ node: NodeID) {
        let own = context.replicas.all.compactMap { replica in
            leads(replica) ? rows[replica.row].flatMap { $0.term == replica.raft.term ? $0 : nil } : nil
        }
        if isCounted, !own.isEmpty { context.transmit(.copies(own), to: node) }
    }

    private func leads(_ replica: Replica) -> Bool {
        replica.group == .control ? replica.raft.role == .leader : replica.isServing
    }

    /// Counts the replicas of the group. Returns true if the other nodes do not know the number yet.
    private func recount(_ replica: Replica) -> Bool {
        guard leads(replica) else { return false }
        let copies = replica.raft.upToDateVoters(within: context.settings.catchUpEntries) {
            context.isHeard($0) && !replica.isReplaying(at: $0)
        }
        // A joint membership still needs the old voters.
        let missing = max(replica.raft.membership.isJoint ? 1 : 0, wanted(of: replica.group) - copies)
        let row = MissingReplicas(group: replica.group, term: replica.raft.term, count: missing)
        guard rows[replica.row] != row else { return false }
        rows[replica.row] = row
        return true
    }

    private func report(_ replicas: [Replica]) {
        if !replicas.isEmpty { context.broadcast(.copies(replicas.compactMap { rows[$0.row] })) }
    }

    /// As many as the settings say, and no more than there are nodes to keep them.
    private func wanted(of group: GroupID) -> Int {
        let nodes = context.control.members.count { !$0.isLeaving }
        return min(group == .control ? Broker.controlVotersMax : context.control.replicationFactor, nodes)
    }

    // MARK: All nodes

    func receive(_ counts: [MissingReplicas]) {
        for count in counts {
            let row = Int(count.group.rawValue)
            guard row < rows.count, count.term >= rows[row]?.term ?? 0 else { continue }
            rows[row] = count
        }
    }

    /// The number of replicas that a partition lacks: all of them if it has no reachable owner. Nil until the members
    /// are known.
    func missing(of relay: Relay) -> Int? {
        let group = GroupID(partition: relay.partition)
        return missing(of: group, term: relay.owner == nil || relay.isOwnerSilent ? nil : relay.ownerTerm)
    }

    /// The same for the control group. Nil on the shards that do not have it.
    var missingOfControl: Int? {
        guard let raft = context.replicas.control?.raft else { return nil }
        return missing(of: .control, term: raft.leader.map(context.isHeard) == true ? raft.term : nil)
    }

    private func missing(of group: GroupID, term: Term?) -> Int? {
        guard isCounted else { return nil }
        guard let term, let row = rows[Int(group.rawValue)], row.term == term else { return wanted(of: group) }
        return row.count
    }
}
