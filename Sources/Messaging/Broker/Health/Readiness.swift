import Hubs
import Primitives
import Raft

/// Judges whether this node can serve clients as well as the others. Only the node itself counts: what is wrong with a
/// partition or with the whole cluster is no better at another node, and must not take all of them out of a balancer at
/// once.
package struct Readiness {
    package enum Verdict: Equatable, Sendable {
        case ready
        /// The node has just started, and does not know all owners yet.
        case starting
        /// The node has just started, and is still applying the logs of this many partitions.
        case replaying(partitions: Int)
        /// The node reaches too few members of the cluster, itself included.
        case cutOff(reached: Int, members: Int)
        /// The node's links to most others lose packets, and those of most nodes do not.
        case lossy
        /// The node has not heard from the control group since it started.
        case unplaced
        /// The node refuses all publishes, because its in-flight budget is full and live owners do not answer.
        case stuck
    }

    private(set) var verdict = Verdict.unplaced
    private var hasStarted = false
    private var hasReplayed = false
    /// The last check found all owners known, and no replica replaying.
    private var wasCurrent = false
    /// What each replica had committed at the first such check.
    private var targets: [GroupID: LogIndex] = [:]
    private var isInTouchSince: Instant?

    /// After this time in touch with a majority, a partition without an owner is not this node's problem.
    private static let timeout = Interval.seconds(30)

    mutating func judge(_ context: ShardContext) {
        guard context.control.placement != nil else { return }
        let members = context.control.members
        let reached = members.count { context.isHeard($0.id) }
        guard reached > members.count / 2 else {
            isInTouchSince = nil
            verdict = .cutOff(reached: reached, members: members.count)
            return
        }
        if context.peers.isOwnNetworkLossy {
            verdict = .lossy
            return
        }
        if context.hub.inFlight.isFull, context.relays.all.contains(where: \.isStuck) {
            verdict = .stuck
            return
        }
        let since = isInTouchSince ?? context.now
        isInTouchSince = since
        hasStarted =
            hasStarted || context.now - since >= Readiness.timeout
            || !context.awaitsLevel && context.relays.all.allSatisfy { $0.owner != nil }
        verdict = hasStarted ? .ready : .starting
        if !hasReplayed { judgeReplay(context) }
    }

    /// Whether a replica may still have messages that were erased while its node was down. The snapshot that it is
    /// receiving would tell.
    private static func mayHaveErasures(_ replica: Replica, _ context: ShardContext) -> Bool {
        guard let purge = replica.purge, replica.roomOwner != nil, !replica.isFaulty,
            context.now - context.begunAt < timeout
        else {
            return false
        }
        return purge.isDue || replica.receiver.isReceiving
    }

    private mutating func judgeReplay(_ context: ShardContext) {
        let count = context.replicas.all.count { isReplaying($0) || Readiness.mayHaveErasures($0, context) }
        let isCurrent = hasStarted && count == 0 && context.hub.knowsCluster && !context.absence.isBehind
        if isCurrent, targets.isEmpty {
            for replica in context.replicas.all { targets[replica.group] = replica.withRaft { $0.commitIndex } }
        }
        // What a follower has missed arrives just after it has learned who leads, so two consecutive checks must pass.
        hasReplayed = isCurrent && (wasCurrent || context.peers.isEmpty)
        wasCurrent = isCurrent
        if !hasReplayed { verdict = count > 0 ? .replaying(partitions: count) : .starting }
    }

    /// A replica notices only after a moment that it is replaying, which may be later than the second check.
    private func isReplaying(_ replica: Replica) -> Bool {
        let target = targets[replica.group] ?? 0
        return replica.replay.isReplaying
            || !replica.isFaulty && replica.withRaft { $0.appliedIndex < min(target, $0.commitIndex) }
    }
}
