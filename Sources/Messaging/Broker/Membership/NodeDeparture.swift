import PeerProtocol
import Primitives
import Raft

/// Takes a leaving node out of the cluster once it has no replicas, and notices when a node has been removed.
final class NodeDeparture {
    /// The token of this node's own request to be removed. No operator waits for its answer.
    static let token: UInt64 = 0

    /// The shards that have no replicas left, while the node is leaving.
    private var emptyShards: Set<Int> = []
    /// Since when the node has been missing from the members. `.distantFuture` once it has been told to stop.
    private var leftAt: Instant?
    /// True if this node has been a member at any time since it started. A joining node is not one until it is
    /// admitted.
    private var wasMember = false

    private let context: ShardContext

    init(_ context: ShardContext) { self.context = context }

    func noteEmpty(shard: Int) { emptyShards.insert(shard) }

    /// A removed node no longer receives control entries, and so never sees its own removal. The leader's answer tells
    /// it.
    func receive(_ reply: ControlReply) {
        guard reply == .notMember, context.control.member(context.settings.node)?.isLeaving == true,
            leftAt != .distantFuture
        else {
            return
        }
        leftAt = .distantFuture
        context.output.decisions.append(.leave)
    }

    /// A leaving node that has no replicas left asks the leader to remove it, and repeats this until it is removed.
    func tick() {
        guard let own = context.control.member(context.settings.node) else {
            guard context.settings.shard == 0, context.control.isFounded, wasMember || !context.settings.isJoining
            else { return }
            // Waits for one interval first: after a restart, the node may still have to apply the entry that admitted
            // it again.
            if leftAt == nil { leftAt = context.now }
            if let since = leftAt, context.now - since >= context.settings.ownersInterval {
                leftAt = .distantFuture
                context.output.decisions.append(.leave)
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
        guard context.settings.shard == 0 else {
            return context.output.shards.append((0, .emptied(shard: context.settings.shard)))
        }
        emptyShards.insert(0)
        guard emptyShards.count == context.settings.shards, let leader = context.replicas.control?.raft.leader,
            leader != context.settings.node
        else { return }
        context.send(.controlRequest(token: NodeDeparture.token, .forget(context.settings.node)), to: leader)
    }
}
