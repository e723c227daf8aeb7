import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms

/// Why no recovery can be planned.
package enum RecoveryRefusal: Error, Equatable, Sendable, CustomStringConvertible {
    case noControlGroup
    case foreignReport(String, cluster: String)
    case notMember(String)
    case twoReports(String)
    case unknownNode(String, known: [String])
    case lostButReported(String)
    case unreported([String])

    package var description: String {
        switch self {
        case .noControlGroup:
            "no survivor has an intact replica of the control group: restore a backup of one data directory"
        case .foreignReport(let name, let cluster): "the report of \(name) is from another cluster, \"\(cluster)\""
        case .notMember(let name): "\(name) is not a node of this cluster according to the newest control log"
        case .twoReports(let name): "there are two reports of \(name)"
        case .unknownNode(let name, let known):
            "\(name) is not a node of this cluster: \(known.joined(separator: ", "))"
        case .lostButReported(let name): "\(name) is listed as lost, but its disk is here"
        case .unreported(let names):
            "\(names.joined(separator: ", ")): neither listed as lost (--lost) nor reported (--with)"
        }
    }
}

/// The plan for a cluster in which some groups have lost their majority for good. It is computed from the contents of
/// the survivors' disks, with the same result on each of them. Each node then carries it out on its own disk while it
/// is stopped.
///
/// A group without a majority continues from its most complete replica, by Raft's order of logs. Everything that a
/// survivor knows to be committed is in that replica's log: with the same last term, the longer log contains the other,
/// and with a higher one, it comes from a leader that had all that was committed before (leader completeness, Raft
/// 5.4.3).
///
/// The node with that replica appends a membership change to the log, after which it alone votes
/// (`MembershipChange.recover`). For a partition of rooms, it also appends a command that begins new epochs. The
/// entries have a term in which nobody has voted, and the whole log is marked as committed. Replicas of the group on
/// other survivors are discarded except for their votes: they could elect a leader among the old members, which would
/// commit entries that this node lacks. The new leader adds those nodes as learners and brings them up to date.
///
/// If any group is rewritten, the control group is too, and removes the lost nodes. Their disks could otherwise form a
/// majority of the old members if they returned.
///
/// This follows CockroachDB's loss of quorum recovery (collect, plan, apply), and etcd's `--force-new-cluster`, which
/// appends the membership change to the log.
package struct RecoveryPlan: Equatable, Sendable {
    package enum Outcome: Equatable, Sendable {
        /// A majority of the replicas is intact.
        case unchanged
        /// The group continues from this node's replica.
        case goesOn(NodeID)
        /// No survivor has an intact replica. The group starts empty on this node.
        case beginsEmpty(NodeID)
    }

    package struct Group: Equatable, Sendable {
        package var id: GroupID
        /// According to the most complete replica, or to the placement table if there is no replica.
        package var members: [NodeID]
        /// The most complete replica.
        package var copy: SurvivingReplica?
        /// The nodes with an intact replica, sorted.
        package var holders: [NodeID]
        package var outcome: Outcome
    }

    /// Sorted by id.
    package let groups: [Group]
    package let survivors: [ClusterNode]
    package let lost: [ClusterNode]
    /// From the most complete replica of the control group.
    package let control: ControlState
    /// The term of the appended entries. It is far above any term in which a lost node can have voted.
    package let term: Term

    /// The margin for elections that the lost nodes may have held after the survivors last heard from them.
    static let termsAhead: Term = 1 << 20

    /// Partitions that may have lost acknowledged messages or writes.
    package var partitions: [PartitionID] { groups.filter { $0.outcome != .unchanged }.compactMap(\.id.partition) }
    package var isEmpty: Bool { groups.allSatisfy { $0.outcome == .unchanged } }

    /// - Parameters:
    ///   - reports: one report of each survivor.
    ///   - names: the names of the nodes whose disks are lost for good. Nodes that an earlier recovery has removed may
    ///     be named again.
    package init(reports: [SurvivorReport], lost names: [String]) throws(RecoveryRefusal) {
        let reports = reports.sorted { $0.node < $1.node }
        for (index, report) in reports.enumerated() {
            guard report.cluster == reports[0].cluster else {
                throw .foreignReport(report.name, cluster: report.cluster)
            }
            if index > 0, reports[index - 1].node == report.node { throw .twoReports(report.name) }
        }
        guard let newest = RecoveryPlan.mostComplete(.control, reports) else { throw .noControlGroup }
        let control = newest.report.control
        guard let table = control.placement else { throw .noControlGroup }
        for report in reports where control.member(report.node) == nil { throw .notMember(report.name) }
        for name in names {
            if reports.contains(where: { $0.name == name }) { throw .lostButReported(name) }
            guard control.member(named: name) != nil || control.formerNodes.contains(where: { $0.name == name }) else {
                throw .unknownNode(name, known: control.members.map(\.name).sorted())
            }
        }
        lost = control.members.filter { names.contains($0.name) }
        survivors = control.members.filter { !names.contains($0.name) }
        let unreported = survivors.filter { node in !reports.contains { $0.node == node.id } }.map(\.name).sorted()
        guard unreported.isEmpty else { throw .unreported(unreported) }
        self.control = control
        var groups: [Group] = []
        var highest: Term = 0
        for number in 0...(control.partitions + control.keyPartitions) {
            let id = GroupID(rawValue: UInt32(number))
            let best = RecoveryPlan.mostComplete(id, reports)
            let holders = reports.filter { report in report.copies.contains { $0.group == id && $0.isSound } }
            var group = Group(
                id: id,
                members: best?.copy.memberships.last?.members
                    ?? id.partition.map { table.replicas(of: $0).sorted() } ?? [],
                copy: best?.copy,
                holders: holders.map(\.node),
                outcome: .beginsEmpty(newest.report.node)
            )
            if let best {
                let sound = group.holders.filter { node in !reports.contains { $0.node == node && $0.isDoubtful } }
                let hasMajority = best.copy.memberships.allSatisfy { $0.hasMajority(of: sound) }
                group.outcome = hasMajority ? .unchanged : .goesOn(best.report.node)
            }
            groups.append(group)
        }
        for copy in reports.flatMap(\.copies) { highest = max(highest, copy.term, copy.lastTerm) }
        if groups.contains(where: { $0.outcome != .unchanged }) { groups[0].outcome = .goesOn(newest.report.node) }
        self.groups = groups
        // Nodes ignore terms in the upper half of the range.
        term = min(highest, Term.max / 4) + RecoveryPlan.termsAhead
    }

    private static func mostComplete(
        _ group: GroupID,
        _ reports: [SurvivorReport]
    ) -> (report: SurvivorReport, copy: SurvivingReplica)? {
        var best: (report: SurvivorReport, copy: SurvivingReplica)?
        for report in reports {
            guard let copy = report.copies.first(where: { $0.group == group && $0.isSound }) else { continue }
            if best.map({ $0.copy.isLessComplete(than: copy) }) ?? true { best = (report, copy) }
        }
        return best
    }

    // MARK: The rewrite

    /// The changes on one node's disk: first the `discarded` groups are removed, then all `items` take effect together.
    package struct Rewrite: Sendable {
        package var discarded: [GroupID] = []
        package var items: [LogItem] = []
    }

    /// - Parameter random: generates the new epochs of the rooms.
    package func rewrite(
        of report: SurvivorReport,
        at time: Timestamp,
        random: inout Xoshiro256
    ) -> Rewrite {
        var rewrite = Rewrite()
        func discard(_ group: GroupID) {
            if report.copies.contains(where: { $0.group == group }) { rewrite.discarded.append(group) }
        }
        for group in groups {
            let last: LogIndex
            switch group.outcome {
            case .goesOn(report.node): last = group.copy?.lastIndex ?? 0
            case .beginsEmpty(report.node):
                last = 0
                discard(group.id)
            case .goesOn, .beginsEmpty:
                discard(group.id)
                continue
            case .unchanged: continue
            }
            var entries = [
                Entry(
                    term: term,
                    index: last + 1,
                    kind: .membership,
                    data: MembershipChange.recover(voters: [report.node]).encoded()
                )
            ]
            if let data = command(of: group.id, at: time, random: &random) {
                entries.append(Entry(term: term, index: last + 2, data: data))
            }
            let state = HardState(term: term, vote: report.node, commit: last + LogIndex(entries.count))
            rewrite.items.append(LogItem(group: group.id, hardState: state, entries: entries))
        }
        return rewrite
    }

    private func command(of group: GroupID, at time: Timestamp, random: inout Xoshiro256) -> [UInt8]? {
        guard let partition = group.partition else {
            let recovery = QuorumRecovery(time: time, lost: lost.map(\.id), partitions: partitions)
            return ControlCommand.recover(recovery).encoded()
        }
        // Clients hold no positions in keys, so there is no epoch to renew.
        guard Int(partition.rawValue) < control.partitions else { return nil }
        var batch = RoomEntryWriter(timestamp: time)
        batch.recover(epochSeed: random.next() | 1)
        return batch.bytes
    }
}

extension Membership {
    /// These nodes are enough to elect a leader and to commit.
    fileprivate func hasMajority(of nodes: [NodeID]) -> Bool {
        [voters, outgoing].allSatisfy { half in
            half.isEmpty || half.count { nodes.contains($0) } > half.count / 2
        } && !voters.isEmpty
    }
}
