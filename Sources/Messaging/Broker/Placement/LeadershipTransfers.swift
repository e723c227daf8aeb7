import PeerProtocol
import Placement
import Primitives
import Raft

/// Hands leaderships to other nodes: back to the preferred owners, a few groups at a time, and all of them when the
/// node is drained, or its disk or its network has problems.
final class LeadershipTransfers {
    private struct Row {
        /// When the leadership may next be offered to the preferred owner. The interval grows with each offer that
        /// fails.
        var nextReturn = Instant.zero
        var returnAttempts = 0
        /// The preferred owner that `nextReturn` and `returnAttempts` are about.
        var preferred: NodeID?
        /// When the leadership may next be offered to another node, while this node gives up its leaderships.
        var nextHandOver = Instant.zero
        /// The leader that told this node to take over.
        var giver: NodeID?
    }

    /// The most transfers in flight at a time. Each transfer pauses the publishes of its partition for a moment, and
    /// all of them use the other nodes' disks.
    private static let maxConcurrent = 8
    /// A transfer that has not led to a new leader within this time is repeated.
    private static let interval = Interval.seconds(1)
    /// Leadership is only given to a follower that is at most this many entries behind, because publishes wait during a
    /// transfer.
    private static let entriesBehind: LogIndex = 64

    private let context: ShardContext
    /// Indexed by group.
    private var rows: [Row]
    /// The node is being drained.
    private var hasResigned = false
    /// Whether the other nodes were last told that this node takes leaderships.
    private(set) var isEligible = true
    private var diskHealthySince = Instant.zero

    init(_ context: ShardContext) {
        self.context = context
        rows = Array(repeating: Row(), count: context.settings.allPartitions + 1)
    }

    var mayLead: Bool { context.disk == .well && !hasResigned && !context.peers.isOwnNetworkLossy }

    func tick() {
        announceEligibility()
        if !mayLead { handOver() }
    }

    // MARK: Draining

    /// The node is being drained. It hands over its leaderships, a few groups at a time, and no longer campaigns by
    /// itself.
    func resign() {
        guard !hasResigned else { return }
        hasResigned = true
        announceEligibility()
        for row in rows.indices { rows[row].nextHandOver = context.now }
        handOver()
    }

    /// Cancels `resign`. The node may lead again, and other nodes return the leaderships for which it is preferred.
    func standAgain() {
        guard hasResigned else { return }
        hasResigned = false
        announceEligibility()
    }

    /// The number of groups that this node leads and that another node could take over immediately.
    var left: Int { context.replicas.all.count { $0.raft.role == .leader && context.successor(of: $0) != nil } }

    /// Tells the other nodes whether this node takes leaderships. Only shard 0 does this.
    ///
    /// After a problem with its disk, the node takes no leaderships until the disk has been healthy for `settleIn`.
    /// Such a problem often returns soon, and each time all leaderships would move.
    private func announceEligibility() {
        let mayStand = mayLead && (isEligible || context.now - diskHealthySince >= context.settings.settleIn)
        guard context.settings.shard == 0, mayStand != isEligible else { return }
        isEligible = mayStand
        context.broadcast(.standing(mayLead: mayStand))
    }

    /// Runs on every tick while the node may not lead.
    private func handOver() {
        let led = context.replicas.all.filter { $0.raft.role == .leader }
        var inFlight = led.count { rows[$0.row].nextHandOver > context.now }
        for replica in led where rows[replica.row].nextHandOver <= context.now {
            guard inFlight < LeadershipTransfers.maxConcurrent else { return }
            guard let target = context.successor(of: replica), !replica.isReplaying(at: target.id),
                target.match + LeadershipTransfers.entriesBehind >= replica.raft.lastIndex
            else { continue }
            give(replica, to: target.id)
            inFlight += 1
        }
    }

    private func give(_ replica: Replica, to node: NodeID) {
        rows[replica.row].nextHandOver = context.now + LeadershipTransfers.interval
        replica.transferLeadership(to: node)
    }

    /// The condition of the disk has changed. While the disk is unhealthy, the node hands its leaderships to nodes
    /// whose disks are, and does not campaign by itself. Nothing is acknowledged in the meantime that is not durable
    /// here.
    func diskChanged() {
        if context.disk == .well {
            diskHealthySince = context.now
        } else {
            // All groups at once, because the disk may fail completely at any time.
            for replica in context.replicas.all where replica.raft.role == .leader {
                if let target = context.successor(of: replica) { give(replica, to: target.id) }
            }
        }
        announceEligibility()
    }

    // MARK: Preferred owners

    /// Notes the leader that told this node to take over the group.
    func noteGiver(_ node: NodeID, of replica: Replica) { rows[replica.row].giver = node }

    /// The node has begun to serve a partition. `isNew` is true if another node served it before.
    func gained(_ replica: Replica, isNew: Bool) {
        if isNew {
            let preferred = preferredOwner(of: replica)
            prefer(preferred, for: replica)
            // The preferred owner has just given the leadership away and does not want it back soon, unless it goes
            // down and returns.
            if let giver = rows[replica.row].giver, giver == preferred {
                rows[replica.row].nextReturn = context.now + context.settings.rebalanceInterval * 30
            }
        }
        rows[replica.row].giver = nil
    }

    /// The node may lead again, or has gone down. In both cases, it gets its leaderships back without delay once it can
    /// take them, including those that it is still handing over.
    func expect(_ node: NodeID) {
        for row in rows.indices {
            if rows[row].giver == node { rows[row].giver = nil }
            if rows[row].preferred == node { rows[row].nextReturn = min(rows[row].nextReturn, context.now) }
        }
    }

    private func prefer(_ node: NodeID?, for replica: Replica) {
        rows[replica.row].preferred = node
        rows[replica.row].returnAttempts = 0
        rows[replica.row].nextReturn = context.now
    }

    private func preferredOwner(of replica: Replica) -> NodeID? {
        guard let partition = replica.group.partition else { return nil }
        return context.control.placement?.replicas[Int(partition.rawValue)].first
    }

    /// Returns leaderships to preferred owners that have caught up, a few at a time.
    ///
    /// A leader that does not serve yet waits: it may have got the partition by a move that it has not heard of.
    func returnLeaderships() {
        guard mayLead else { return }
        var moves = 0
        for replica in context.replicas.all where replica.raft.role == .leader && replica.isServing && moves < 4 {
            guard let preferred = preferredOwner(of: replica) else { continue }
            if preferred != rows[replica.row].preferred { prefer(preferred, for: replica) }
            guard preferred != context.settings.node, rows[replica.row].nextReturn <= context.now,
                context.peers.contains(where: {
                    $0.id == preferred && $0.mayTakeOver && context.hasSettledIn($0)
                        && !context.peers.isNetworkLossy(at: $0)
                }),
                replica.raft.membership.voters.contains(preferred), !replica.isReplaying(at: preferred),
                let progress = replica.raft.status().peers.first(where: { $0.id == preferred }),
                progress.match + LeadershipTransfers.entriesBehind >= replica.raft.lastIndex
            else { continue }
            // A node that follows but cannot win the election must not interrupt the partition again and again.
            let interval = context.settings.rebalanceInterval
            let backoff = Backoff(first: interval * 4, longest: interval * 256)
            rows[replica.row].nextReturn = context.now + backoff.pause(doubled: rows[replica.row].returnAttempts)
            rows[replica.row].returnAttempts += 1
            replica.transferLeadership(to: preferred)
            moves += 1
        }
    }
}
