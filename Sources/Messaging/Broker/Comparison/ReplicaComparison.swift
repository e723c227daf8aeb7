import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Finds replicas whose log or state differs from the others', for example after memory corruption, or after disks were
/// restored from images taken at different times.
///
/// The leader of a group asks all replicas for a digest at the same index, periodically. If the group is idle, its
/// newest index will do. Otherwise the leader appends a barrier entry, and replicas digest their state when they apply
/// it. A replica that differs from a majority is damaged, and gives up the leadership if it has it.
/// `ComparisonProgress` says which part of the log is read.
package final class ReplicaComparison {
    /// One comparison of a group's replicas.
    private struct Round {
        var term: Term
        var index: LogIndex
        var voters: [NodeID]
        var begun: Instant
        var deadline: Instant
        var digests: [(node: NodeID, digest: ReplicaDigest)] = []
    }

    private struct Row {
        var next: Instant
        var round: Round?
        /// The highest first entry of the replicas' logs in the last round. What is below is not needed any more.
        var first: LogIndex = 0
        var progress = ComparisonProgress()
        /// The group was not idle when it was last asked without a barrier.
        var needsBarrier = false
        /// Replicas differ, and no majority says which of them are right.
        var isOpen = false
        /// The majority differs from this node's replica, which must not lead any more.
        var resignsUntil: Instant?
        /// How often this replica has refused to replace committed entries.
        var refusals: UInt64 = 0
    }

    /// Groups that are compared at the same time.
    private static let maxConcurrent = 4

    /// More comparisons were due at the last tick than could begin.
    private(set) var isBehind = false

    private let context: ShardContext
    /// Indexed by group.
    private var rows: [Row]
    /// What was found since the start, by group and node.
    private(set) var differences: [ReplicaDifference] = []

    init(_ context: ShardContext) {
        self.context = context
        let count = UInt64(context.settings.allPartitions + 1)
        // Spread over the interval.
        rows = (0..<count).map { row in
            let part = context.settings.comparisonInterval.nanoseconds / count * (row + 1)
            return Row(next: context.now + Interval(nanoseconds: part))
        }
    }

    /// The groups whose replicas differ without a majority.
    var open: [GroupID] { context.replicas.all.filter { rows[$0.row].isOpen }.map(\.group) }

    // MARK: Rounds

    /// Begins and ends rounds. Called every `controlInterval`. Returns the replicas of this node that have turned out
    /// to be damaged.
    func tick() -> [Replica] {
        let damaged = context.replicas.all.filter { findsDamage(in: $0) }
        guard context.control.isFounded, !context.hasOldLevel else { return damaged }
        var due: [Replica] = []
        var free = ReplicaComparison.maxConcurrent
        for replica in context.replicas.all {
            let row = replica.row
            if replica.raft.role != .leader {
                (rows[row].round, rows[row].isOpen) = (nil, false)
            } else if let round = rows[row].round {
                free -= 1
                if replica.raft.term != round.term {
                    rows[row].round = nil
                } else if context.now >= round.deadline || !round.voters.allSatisfy(context.isHeard) {
                    judge(replica, round)
                }
            } else if rows[row].next <= context.now {
                due.append(replica)
            }
        }
        isBehind = due.count > max(0, free)
        due.sort { rows[$0.row].next < rows[$1.row].next }
        for replica in due.prefix(max(0, free)) { begin(replica) }
        return damaged
    }

    private func begin(_ replica: Replica) {
        let row = replica.row
        // If it cannot begin, it tries again soon.
        rows[row].next = context.now + .seconds(1)
        let membership = replica.raft.membership
        let voters = membership.voters.filter(context.isHeard)
        guard replica.raft.hasCommittedInTerm, !membership.isJoint, voters.count > 1, !replica.isTransferring
        else { return }
        let witnesses = voters.map { node in
            ComparisonProgress.Witness(node: node, since: context.peers.first { $0.id == node }?.upSince ?? .zero)
        }
        let start = rows[row].progress.start(
            among: witnesses,
            at: context.now,
            fullInterval: context.settings.scrubInterval
        )
        guard start <= replica.raft.lastIndex else {
            rows[row].next = context.now + context.settings.comparisonInterval
            return
        }
        let first = max(rows[row].first, replica.raft.firstIndex, start)
        var round = Round(
            term: replica.raft.term,
            index: replica.raft.lastIndex,
            voters: voters,
            begun: context.now,
            deadline: context.now + .seconds(3600)
        )
        if rows[row].needsBarrier || replica.raft.appliedIndex != round.index {
            var barrier = ByteWriter()
            barrier.writeVarint(first)
            guard case .accepted(_, let index) = replica.raft.proposeBarrier(barrier.bytes) else { return }
            round.index = index
            rows[row].round = round
            replica.scheduleWork()
        } else {
            rows[row].round = round
            let request = PeerMessage.digestRequest(replica.group, at: round.index, from: first)
            for voter in voters { context.send(request, to: voter) }
        }
        rows[row].needsBarrier = false
    }

    /// Takes a replica's digest. Its index is 0 if the replica was not where the leader believed it to be.
    func receive(_ digest: ReplicaDigest, from node: NodeID) {
        guard let replica = context.replicas[digest.group], var round = rows[replica.row].round,
            round.voters.contains(node), !round.digests.contains(where: { $0.node == node })
        else { return }
        guard digest.index == round.index else {
            // A late digest from an earlier round is ignored.
            guard digest.index == 0 else { return }
            rows[replica.row].round = nil
            rows[replica.row].needsBarrier = true
            rows[replica.row].next = context.now
            return
        }
        round.digests.append((node, digest))
        if node == context.settings.node {
            // The others need about as long for their logs.
            round.deadline = context.now + (context.now - round.begun) * 4 + .seconds(30)
        }
        rows[replica.row].round = round
        if round.digests.count == round.voters.count { judge(replica, round) }
    }

    // MARK: Judging

    /// What digests say about the replicas.
    package struct Verdict: Equatable {
        /// The nodes that differ from a majority of the voters.
        package var outvoted: [NodeID]
        /// Some differ, and no majority says which of them are right.
        package var isOpen = false
        /// The same, but not all logs reach back to the entries that differ. A later round can leave them out.
        package var isUnclear = false

        package init(outvoted: [NodeID] = []) { self.outvoted = outvoted }
    }

    /// Votes on the state, and on each block of the log. Only a replica that has a block can vote on it.
    package static func verdict(_ digests: [(node: NodeID, digest: ReplicaDigest)], voters: Int) -> Verdict {
        var verdict = Verdict()
        func vote(_ votes: [(node: NodeID, value: UInt64)]) {
            guard let first = votes.first, votes.contains(where: { $0.value != first.value }) else { return }
            for (_, value) in votes {
                let others = votes.filter { $0.value != value }
                guard votes.count - others.count > voters / 2 else { continue }
                for (node, _) in others where !verdict.outvoted.contains(node) { verdict.outvoted.append(node) }
                return
            }
            if votes.count == digests.count { verdict.isOpen = true } else { verdict.isUnclear = true }
        }
        vote(digests.map { ($0.node, $0.digest.state) })
        let logs = digests.map(\.digest.log)
        guard let first = logs.map(\.firstBlock).min(), logs.contains(where: { $0 != logs[0] }) else { return verdict }
        for block in first..<(first + LogIndex(logs.map(\.checksums.count).max() ?? 0)) {
            vote(digests.compactMap { row in row.digest.log[block].map { (row.node, UInt64($0)) } })
        }
        return verdict
    }

    private func judge(_ replica: Replica, _ round: Round) {
        let row = replica.row
        rows[row].round = nil
        rows[row].next = context.now + interval(of: replica)
        guard round.digests.count > 1 else { return }
        rows[row].first = round.digests.map(\.digest.first).max() ?? 0
        let voters = replica.raft.membership.voters.count
        let verdict = ReplicaComparison.verdict(round.digests, voters: voters)
        if verdict == Verdict(), round.digests.count == round.voters.count {
            rows[row].progress.foundEqual(upTo: round.index)
        }
        if verdict.isUnclear { rows[row].next = context.now + .seconds(1) }
        if verdict.isOpen, !rows[row].isOpen {
            let nodes = round.digests.map(\.node)
            context.output.events.append(.replicasDiffer(replica.group, nodes))
            for node in nodes where node != context.settings.node { note(replica.group, node) }
        }
        // If some voters did not answer, the ones that differed may simply be absent, so the finding stands.
        if verdict.isOpen || round.digests.count == voters { rows[row].isOpen = verdict.isOpen }
        for node in verdict.outvoted {
            note(replica.group, node)
            context.output.events.append(.replicaOutvoted(replica.group, node))
            if node == context.settings.node {
                rows[row].resignsUntil = context.now + .seconds(3)
            } else {
                context.send(.outvoted(replica.group, at: round.index), to: node)
            }
        }
    }

    private func note(_ group: GroupID, _ node: NodeID) {
        if let row = differences.firstIndex(where: { $0.group == group && $0.node == node }) {
            differences[row].count += 1
        } else {
            differences.append(ReplicaDifference(group: group, node: node, count: 1))
        }
    }

    /// A large state is digested less often: while that lasts, changes have to copy parts of it.
    private func interval(of replica: Replica) -> Interval {
        let size =
            switch replica.kind {
            case .control: 0
            case .rooms(let owner): owner.withState { ($0.roomCount + $0.scheduledCount) >> 12 + $0.tableBytes >> 24 }
            case .keys(let owner): owner.withState { $0.keyspace.keyBytes >> 28 }
            }
        return context.settings.comparisonInterval * UInt64(1 + size)
    }

    // MARK: This node's replicas

    /// Returns true when the replica has to be replaced.
    private func findsDamage(in replica: Replica) -> Bool {
        let row = replica.row
        if let until = rows[row].resignsUntil {
            if replica.raft.role == .leader, context.now < until, let successor = context.successor(of: replica) {
                if replica.raft.transferringTo == nil {
                    replica.raft.transferLeadership(to: successor.id)
                    replica.scheduleWork()
                }
                return false
            }
            rows[row].resignsUntil = nil
            return true
        }
        let refusals = replica.raft.anomalies.refusedTruncations
        defer { rows[row].refusals = refusals }
        guard refusals > rows[row].refusals else { return false }
        // The leader's log conflicts with entries that this replica has committed.
        note(replica.group, context.settings.node)
        context.output.events.append(.replicaOutvoted(replica.group, context.settings.node))
        return true
    }
}

/// How often a node's replica was found to differ from others.
package struct ReplicaDifference: Equatable, Sendable {
    package var group: GroupID
    package var node: NodeID
    package var count: UInt64
}
